/** Records the rows that a query reads without the serializable check, so that no write hides a change of them (txn/plain-reads.ts). */
import { textKey } from '../../common/encoding/bytes.js'
import type { PlainReads } from '../txn/plain-reads.js'
import { prefixEnd } from './keys.js'
import { wireKeyOf } from './sources.js'
import type { Sources } from './sources.js'
import type { Statement } from './statement.js'
import type { Cell } from './values.js'

/** The number of all rows tells nothing about any one of them. */
const countsAll = ({ aggregation, conditions, fields }: Statement): boolean =>
  aggregation !== undefined &&
  conditions.length + fields.size === 0 &&
  [...aggregation.aggregates.values()].every(({ argument }) => argument.kind === 'constant')

/**
 * A query has read the rows that it returns. If it scans the primary key to the end, it has also read that the other rows of its ranges
 * are absent or do not match. If the result lacks a column of the primary key, it may come from any row that the query can reach.
 */
export async function* recordingReads(
  pages: AsyncIterable<Cell[][]>,
  { statement, path, run: { keyspace } }: Sources,
  reads: PlainReads,
): AsyncGenerator<Cell[][], void> {
  const { primaryKey, rows: order } = statement.layout
  if (countsAll(statement)) return yield* pages
  const isPrimary = path.order === order
  const recordRanges = (): void => {
    for (const { start, end } of isPrimary ? path.ranges : [{ start: order.prefix, end: prefixEnd(order.prefix) }])
      reads.onRangeRead(wireKeyOf(keyspace, start), wireKeyOf(keyspace, end))
  }
  const terms = [...statement.fields.values()]
  const offsets = primaryKey.map(column => terms.findIndex(term => term.kind === 'column' && term.column === column))
  if (offsets.includes(-1)) {
    recordRanges()
    return yield* pages
  }
  const onRow = reads.beginScan()
  // The ranges of a scan without a limit hold all its rows, so those need not be recorded one by one.
  const isWhole = isPrimary && statement.limit === Infinity
  if (isWhole) recordRanges()
  let wanted = statement.limit
  for await (const rows of pages) {
    for (const row of isWhole && !reads.hasLocks ? [] : rows.slice(0, wanted)) {
      const key = wireKeyOf(
        keyspace,
        order.keyOf(column => row[offsets[primaryKey.indexOf(column)]!]!),
      )
      if (!isWhole) reads.onRead(key)
      onRow(textKey(key))
    }
    wanted -= rows.length
    yield rows
  }
  if (isPrimary && !isWhole && wanted > 0) recordRanges()
}
