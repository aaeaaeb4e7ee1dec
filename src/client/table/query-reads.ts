/** Records the rows that a query reads without the serializable check, so that no write hides a change of them (txn/plain-reads.ts). */
import { textKey } from '../../common/encoding/bytes.js'
import type { OpenScan, PlainReads } from '../txn/plain-reads.js'
import { ReadSet } from '../txn/read-set.js'
import { prefixEnd } from './keys.js'
import { wireKeyOf, type Sources } from './sources.js'
import type { Statement } from './statement.js'
import type { Cell } from './values.js'

/** The number of all rows tells nothing about any one of them. */
const countsAll = ({ aggregation, conditions, fields }: Statement): boolean =>
  aggregation !== undefined &&
  conditions.length + fields.size === 0 &&
  [...aggregation.aggregates.values()].every(({ argument }) => argument.kind === 'constant')

const offsetOf = ({ fields }: Statement, name: string): number =>
  [...fields.values()].findIndex(term => term.kind === 'column' && term.column.name === name)

/** Only a result with every column can replace an earlier read of its row. */
export const hasAllColumns = (statement: Statement): boolean =>
  statement.hidesResults !== true && statement.layout.columns.every(({ name }) => offsetOf(statement, name) >= 0)

/** @returns a function from a result to the wire key of its row; undefined if results lack a column of the primary key */
export function rowKeysOf({ statement, run }: Sources): ((row: readonly Cell[]) => Uint8Array) | undefined {
  const { primaryKey, rows: order } = statement.layout
  const offsets = primaryKey.map(({ name }) => offsetOf(statement, name))
  if (offsets.includes(-1)) return undefined
  return row =>
    wireKeyOf(
      run.keyspace,
      order.keyOf(column => row[offsets[primaryKey.indexOf(column)]!]!),
    )
}

export interface Recording {
  readonly reads: PlainReads
  readonly open: OpenScan
  /** The transaction can lock rows while the query is open. */
  readonly isPessimistic: boolean
}

/**
 * A query has read the rows that it returns. If it scans the primary key to the end, it has also read that the other rows of its ranges
 * are absent or do not match. If the result lacks a column of the primary key, it may come from any row that the query can reach.
 */
export async function* recordingReads(
  pages: AsyncIterable<Cell[][]>,
  sources: Sources,
  { reads, open, isPessimistic }: Recording,
): AsyncGenerator<Cell[][], void> {
  const { statement, path, run } = sources
  const { rows: order } = statement.layout
  if (countsAll(statement)) return yield* pages
  const isPrimary = path.order === order
  const covered = new ReadSet()
  const returned = new ReadSet()
  const isShown = (name: string): boolean => covered.has(name) && !returned.has(name)
  const recordRanges = (): void => {
    for (const range of isPrimary ? path.ranges : [{ start: order.prefix, end: prefixEnd(order.prefix) }]) {
      const start = wireKeyOf(run.keyspace, range.start)
      const end = wireKeyOf(run.keyspace, range.end)
      reads.onRangeRead(start, end)
      if (isPessimistic) covered.addRange(start, end)
    }
    open.onKeys(isShown, name => covered.has(name))
  }
  const keyOf = rowKeysOf(sources)
  if (keyOf === undefined) {
    recordRanges()
    for await (const rows of pages) {
      open.onKeys(isShown)
      open.onPage(() => open.onKeys(isShown))
      yield rows
    }
    return
  }
  // The ranges of a scan without a limit hold all its rows, so those need not be recorded one by one.
  const isWhole = isPrimary && statement.limit === Infinity
  const isComplete = hasAllColumns(statement)
  if (isWhole) recordRanges()
  let wanted = statement.limit
  for await (const rows of pages) {
    for (const row of isWhole && !isPessimistic ? [] : rows.slice(0, wanted)) {
      const key = keyOf(row)
      if (!isWhole) reads.onRead(key)
      if (isPessimistic) returned.addKey(key)
      open.onRow(textKey(key), isComplete)
    }
    open.onPage(at => open.onRow(textKey(keyOf(rows[at]!)), isComplete))
    wanted -= rows.length
    yield rows
  }
  if (isWhole) open.onKeys(isShown)
  else if (isPrimary && wanted > 0) recordRanges()
}
