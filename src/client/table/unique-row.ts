/**
 * Reads the row that a query names by its primary key or by a unique index, with the requests of `get` and `scan`. A plan would cost
 * several times as much, because a store has to pass it to a worker thread and compile it there.
 */
import { limits } from '../../common/flow/limits.js'
import { pageRange } from '../txn/snapshot-reads.js'
import { prefixEnd } from './keys.js'
import { isExact, matches, predicateOf, type Predicate } from './predicate.js'
import type { Column } from './schema.js'
import { wireKeyOf, type Sources } from './sources.js'
import { filtersOf } from './statement.js'
import { StoredRow } from './stored-row.js'
import type { Term } from './term.js'
import { latin1Of, type Cell } from './values.js'

type CellOf = (column: Column) => Cell

/**
 * @param terms  the cells of each result
 * @returns undefined if the query names no single row, or has an expression that only a store can evaluate. The transaction's own rows
 *   are tested too, so there can be several results, in no particular order
 */
export function readUniqueRow(sources: Sources, terms: readonly Term[]): Promise<Cell[][]> | undefined {
  const { uniqueKey } = sources.path
  if (uniqueKey === undefined || uniqueKey.length > limits.keyBytesMax) return undefined
  const columns = terms.flatMap(term => (term.kind === 'column' ? [term.column] : []))
  const predicate = predicateOf(filtersOf(sources.statement))
  return columns.length === terms.length && isExact(predicate)
    ? matchingRows(sources, uniqueKey, predicate, columns)
    : undefined
}

async function matchingRows(
  sources: Sources,
  uniqueKey: string,
  predicate: Predicate,
  columns: readonly Column[],
): Promise<Cell[][]> {
  const rows = sources.own.flatMap(({ value }) => (value === undefined ? [] : [StoredRow.decode(value).get]))
  const stored = await (sources.path.order.index === undefined ? storedRow : indexedRow)(sources, uniqueKey)
  if (stored !== undefined) rows.push(stored)
  return rows.filter(cellOf => matches(predicate, cellOf)).map(cellOf => columns.map(cellOf))
}

/** @returns undefined also if the transaction has its own version of the row */
async function storedRow({ run, own }: Sources, key: string): Promise<CellOf | undefined> {
  const wire = wireKeyOf(run.keyspace, key)
  if (own.some(write => Buffer.compare(write.key, wire) === 0)) return undefined
  const { value } = await run.reads.get(wire, run.deadline())
  return value && StoredRow.decode(value).get
}

async function indexedRow(sources: Sources, prefix: string): Promise<CellOf | undefined> {
  const { run, path, statement } = sources
  const range = { start: wireKeyOf(run.keyspace, prefix), end: wireKeyOf(run.keyspace, prefixEnd(prefix)) }
  for await (const [found] of run.reads.pages(pageRange(range, false, true, 1), run.deadline)) {
    const entry = path.order.cellsOf(latin1Of(found!.key))
    if (!path.looksUpRows) return entry
    sources.onLookUp?.([entry])
    return await storedRow(sources, statement.layout.rows.keyOf(entry))
  }
  return undefined
}
