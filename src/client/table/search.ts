/** Finds the result of a statement: reads the partial results, and merges them. The caller applies the limit. */
import type { ResultChunk } from '../../wire/query-messages.js'
import type { ReadSet } from '../txn/read-set.js'
import type { PlannedStatement } from './access-path.js'
import { branchesOf } from './branches.js'
import { extremesOf } from './extremes.js'
import { untilFirstExpiry } from './live-rows.js'
import { comparatorOf, GroupMerger, mergedWith, Sorter } from './merging.js'
import { rowsOf } from './result-chunks.js'
import { recordingAll, serializableRows } from './serializable-rows.js'
import { checkedChunk, Sources } from './sources.js'
import type { Aggregation, Statement } from './statement.js'
import { resultPlan } from './store-plan.js'
import { readUniqueRow } from './unique-row.js'
import type { Cell } from './values.js'

type Pages = AsyncGenerator<Cell[][], void>

export interface Search {
  /** That of a serializable transaction. */
  readonly readSet: ReadSet | undefined
  readonly bufferRows: number
}

/** The rows may have further cells after those of the statement's fields. */
export function searchRows(sources: Sources, search: Search): Pages {
  const extremes = extremesOf(sources, sources.own.length > 0)
  if (extremes !== undefined) return extremeRows(sourcesOf(sources, extremes), search)
  const read = (from: Sources): Pages => wholeRows(from, search)
  // A locking query only finds candidates here, and returns their latest versions.
  return sources.statement.locking === undefined ? untilFirstExpiry(sources, search.readSet, read) : read(sources)
}

const sourcesOf = ({ run, own }: Sources, planned: readonly PlannedStatement[]): Sources[] =>
  planned.map(({ statement, path }) => new Sources(run, statement, path, own))

/** Reads through one path, or through one for each branch. */
function wholeRows(sources: Sources, search: Search): Pages {
  const { statement, own } = sources
  const planned = branchesOf(sources, own.length > 0)
  const branches = planned && sourcesOf(sources, planned)
  if (statement.aggregation !== undefined) return aggregatedRows(branches ?? [sources], statement.aggregation, search)
  return branches === undefined ? rowsThrough(sources, search) : unitedRows(statement, branches, search)
}

function rowsThrough(sources: Sources, { readSet, bufferRows }: Search): Pages {
  const read = (from: Sources): Pages => plainRows(from, bufferRows)
  return readSet === undefined ? read(sources) : serializableRows(sources, readSet, read)
}

async function* extremeRows(extremes: readonly Sources[], search: Search): Pages {
  const cells: Cell[] = []
  for (const sources of extremes) cells.push(await firstCell(searchRows(sources, search)))
  yield [cells]
}

async function firstCell(pages: Pages): Promise<Cell> {
  for await (const [row] of pages) if (row !== undefined) return row[0]!
  return null
}

/** With an order, it sorts the first rows of all branches. */
async function* unitedRows({ fields, orderBy, limit }: Statement, branches: readonly Sources[], search: Search): Pages {
  if (orderBy.length === 0) {
    for (const sources of branches) yield* rowsThrough(sources, search)
    return
  }
  const terms = [...fields.values(), ...orderBy.map(({ term }) => term)]
  const keys = orderBy.map(({ descending }, at) => ({ offset: fields.size + at, descending }))
  const sorter = new Sorter(keys, limit, search.bufferRows)
  for (const { run, statement, path, own } of branches) {
    const withKeys = { ...statement, fields: new Map(terms.map((term, at) => [String(at), term])) }
    let found = 0
    for await (const rows of rowsThrough(new Sources(run, withKeys, path, own), search)) {
      sorter.add(rows)
      if ((found += rows.length) >= limit) break
    }
  }
  yield sorter.sorted()
}

async function* plainRows(sources: Sources, bufferRows: number): Pages {
  const {
    statement,
    statement: { fields, orderBy, limit },
    path,
  } = sources
  const hasOwnRows = sources.own.some(({ value }) => value !== undefined)
  const isScanOrder = path.direction !== undefined && !path.looksUpRows
  const isSorted = orderBy.length > 0 && (!isScanOrder || hasOwnRows)
  const terms = [...fields.values(), ...(isSorted ? orderBy.map(({ term }) => term) : [])]
  const types = terms.map(({ type }) => type)
  const keys = orderBy.map(({ descending }, at) => ({ offset: fields.size + at, descending }))
  const unique = readUniqueRow(sources, terms)
  if (unique !== undefined) return yield isSorted ? (await unique).sort(comparatorOf(keys)) : await unique
  async function* decoded(pages: AsyncIterable<readonly ResultChunk[]>, sortsPages = false): Pages {
    for await (const chunks of pages) {
      const rows = chunks.flatMap(chunk => rowsOf(checkedChunk(chunk, types)))
      yield sortsPages ? rows.sort(comparatorOf(keys)) : rows
    }
  }
  const sorted = async (pages: AsyncIterable<readonly ResultChunk[]>): Promise<Cell[][]> => {
    const sorter = new Sorter(keys, limit, bufferRows)
    for await (const rows of decoded(pages)) sorter.add(rows)
    return sorter.sorted()
  }
  const plan = resultPlan(statement, path, isSorted)
  const merged = path.merge === undefined || path.looksUpRows ? undefined : sources.mergedRows(terms)
  if (!isSorted) return yield* merged ?? decoded(sources.pages(plan))
  if (path.direction === undefined) return yield await sorted(sources.pages(plan))
  // The scan delivers the order, so a limit ends it early. Only the transaction's own rows have to be sorted in advance.
  const own = hasOwnRows
    ? await sorted(sources.ownPages(resultPlan(statement, { ...path, direction: undefined }, true)))
    : []
  yield* mergedWith(merged ?? decoded(sources.storedPages(plan), path.looksUpRows), own, keys)
}

/** @param branches  those of one statement */
async function* aggregatedRows(
  branches: readonly Sources[],
  { aggregates, orderBy }: Aggregation,
  { readSet, bufferRows }: Search,
): Pages {
  const keyTypes = [...branches[0]!.statement.fields.values()].map(({ type }) => type)
  const groups = new GroupMerger([...aggregates.values()], keyTypes, bufferRows)
  for (const branch of branches) {
    const sources = readSet === undefined ? branch : recordingAll(branch, readSet)
    for await (const chunks of sources.pages(resultPlan(sources.statement, sources.path, false)))
      for (const chunk of chunks) groups.add(checkedChunk(chunk, groups.types))
  }
  yield orderBy.length === 0 ? groups.rows() : groups.rows().sort(comparatorOf(orderBy))
}
