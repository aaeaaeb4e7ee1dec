/** Records the rows that a query reads in a pessimistic transaction, for the warning about lost updates (txn/plain-reads.ts). */
import type { PlainReads } from '../txn/plain-reads.js'
import { prefixEnd } from './keys.js'
import { wireKeyOf } from './sources.js'
import type { Sources } from './sources.js'
import type { Cell } from './values.js'

/** If the result lacks a column of the primary key, any row in the query's ranges may have been read. */
export async function* recordingReads(
  pages: AsyncIterable<Cell[][]>,
  { statement, path, own, run: { keyspace } }: Sources,
  reads: PlainReads,
): AsyncGenerator<Cell[][], void> {
  const { primaryKey, rows: order } = statement.layout
  const terms = [...statement.fields.values()]
  const offsets = primaryKey.map(column => terms.findIndex(term => term.kind === 'column' && term.column === column))
  if (offsets.includes(-1)) {
    const ranges = path.order === order ? path.ranges : [{ start: order.prefix, end: prefixEnd(order.prefix) }]
    for (const [at, { start, end }] of ranges.entries())
      reads.onRangeRead(wireKeyOf(keyspace, start), wireKeyOf(keyspace, end), at === 0 ? own : [])
    return yield* pages
  }
  let wanted = statement.limit
  for await (const rows of pages) {
    for (const row of rows.slice(0, wanted)) {
      const key = order.keyOf(column => row[offsets[primaryKey.indexOf(column)]!]!)
      reads.onRead(wireKeyOf(keyspace, key))
    }
    wanted -= rows.length
    yield rows
  }
}
