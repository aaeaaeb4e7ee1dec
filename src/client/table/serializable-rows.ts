/**
 * Records what a query of a serializable transaction depends on: its ranges of the table or of an index, and the rows that it looks up.
 *
 * If the rows come in the order of that key, the ranges count only up to the last row delivered. Otherwise `first()` would conflict with
 * every append. A limit without an order may return any rows, so such a query gets the key's order.
 */
import type { ReadSet } from '../txn/read-set.js'
import { sortedPartsOf } from './access-path.js'
import { catalogKey, type TextRange } from './keys.js'
import type { Column } from './schema.js'
import { Sources, wireKeyOf, type OnLookUp } from './sources.js'
import type { Statement } from './statement.js'
import { columnTerm } from './term.js'
import type { Cell } from './values.js'

type Pages = AsyncGenerator<Cell[][], void>
type CellOf = (column: Column) => Cell

/** @param read  runs a query. The rows may have further cells after those of the statement's fields */
export function serializableRows(sources: Sources, readSet: ReadSet, read: (sources: Sources) => Pages): Pages {
  const { locking, orderBy, limit } = sources.statement
  // The rows that it skips are being changed, so a check of its ranges would hardly ever pass.
  if (locking?.skipLocked === true) return read(sources)
  const direction = sources.path.direction ?? (orderBy.length === 0 && limit < Infinity ? 'asc' : undefined)
  if (direction === undefined) return read(recordingAll(sources, readSet))
  recordIndex(sources, readSet)
  return orderedRows(sources, direction, readSet, read)
}

/** Records the ranges of a query that reads them whole. @returns sources that also record the rows that they look up */
export function recordingAll(sources: Sources, readSet: ReadSet): Sources {
  const { statement, path, run } = sources
  recordIndex(sources, readSet)
  for (const { start, end } of path.ranges)
    readSet.addRange(wireKeyOf(run.keyspace, start), wireKeyOf(run.keyspace, end))
  const onLookUp: OnLookUp = entries => {
    for (const cellOf of entries) readSet.addKey(wireKeyOf(run.keyspace, statement.layout.rows.keyOf(cellOf)))
  }
  return new Sources(run, statement, path, sources.own, onLookUp)
}

/** Once an index is dropped, writers no longer maintain it, and its ranges would not show their changes. */
function recordIndex({ statement: { layout }, path, run }: Sources, readSet: ReadSet): void {
  if (layout.isAlterable && path.order.index !== undefined)
    readSet.addShared(wireKeyOf(run.keyspace, catalogKey(layout.name)))
}

async function* orderedRows(
  { statement, path, run, own }: Sources,
  direction: 'asc' | 'desc',
  readSet: ReadSet,
  read: (sources: Sources) => Pages,
): Pages {
  const { sequence } = path
  const descending = direction === 'desc'
  const covered = new Covered({ statement, path, run }, descending, readSet)
  // The whole key breaks ties and is returned, so a page's last row tells how far the scan has come.
  const fields = [...statement.fields.values(), ...sequence.map(columnTerm)]
  const keyed: Statement = {
    ...statement,
    fields: new Map(fields.map((term, at) => [String(at), term])),
    orderBy: sequence.map(column => ({ term: columnTerm(column), descending })),
  }
  let wanted = statement.limit
  try {
    for await (const rows of read(new Sources(run, keyed, { ...path, direction }, own, covered.onLookUp))) {
      const taken = rows.slice(0, wanted)
      // A locking query searches more rows than it needs, and takes them one by one.
      for (const page of statement.locking === undefined ? [taken] : taken.map(row => [row])) {
        const last = page.at(-1)
        if (last === undefined) continue
        covered.through(column => last[statement.fields.size + sequence.indexOf(column)]!)
        yield page
      }
      if ((wanted -= taken.length) === 0) return
    }
  } catch (error) {
    // An error, such as an overflow, can depend on any row.
    covered.through(undefined)
    throw error
  }
  covered.through(undefined)
}

/** Adds the part of a query that precedes a row in scan order to the read set. */
class Covered {
  /** For each sorted part, the ranges that are not recorded whole. The next one in scan order is last. */
  readonly #parts: readonly { readonly prefix: string; readonly ranges: TextRange[] }[]
  /** The positions of the latest page of index entries, with the keys of their rows, as far as they are not recorded. */
  #lookedUp: { readonly entry: string; readonly row: string }[] = []

  constructor(
    readonly sources: Pick<Sources, 'statement' | 'path' | 'run'>,
    readonly descending: boolean,
    readonly readSet: ReadSet,
  ) {
    this.#parts = sortedPartsOf(sources.path).map(({ prefix, ranges }) => ({
      prefix,
      ranges: descending ? [...ranges] : ranges.toReversed(),
    }))
  }

  /** The next page is read only when the last one has not sufficed. */
  readonly onLookUp: OnLookUp = entries => {
    const { statement, path } = this.sources
    this.#addRows(undefined)
    this.#lookedUp = entries
      .map(cellOf => ({ entry: this.#encoded(path.sequence, cellOf), row: statement.layout.rows.keyOf(cellOf) }))
      .reverse()
  }

  /** @param last  undefined: all of the query */
  through(last: CellOf | undefined): void {
    const { order, sequence, merge } = this.sources.path
    this.#addRows(last && this.#encoded(sequence, last))
    // A merge has come equally far in each part.
    const suffix = last && this.#encoded(order.columns.slice(merge?.columns), last)
    for (const { prefix, ranges } of this.#parts) this.#addRanges(ranges, suffix && prefix + suffix)
  }

  #encoded(columns: readonly Column[], cellOf: CellOf): string {
    return columns.map(column => this.sources.path.order.part(column, cellOf(column))).join('')
  }

  #addRanges(ranges: TextRange[], through: string | undefined): void {
    const { descending } = this
    for (let next = ranges.at(-1); next !== undefined; next = ranges.at(-1)) {
      const { start, end } = next
      if (through !== undefined && (descending ? through > start : through < end))
        return descending ? this.#addRange(through, end) : this.#addRange(start, `${through}\0`)
      this.#addRange(start, end)
      ranges.pop()
    }
  }

  #addRows(through: string | undefined): void {
    for (let next = this.#lookedUp.at(-1); next !== undefined; next = this.#lookedUp.at(-1)) {
      if (through !== undefined && (this.descending ? next.entry < through : next.entry > through)) return
      this.readSet.addKey(wireKeyOf(this.sources.run.keyspace, next.row))
      this.#lookedUp.pop()
    }
  }

  #addRange(start: string, end: string): void {
    const { keyspace } = this.sources.run
    if (start < end) this.readSet.addRange(wireKeyOf(keyspace, start), wireKeyOf(keyspace, end))
  }
}
