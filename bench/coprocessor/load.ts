/** Bulk-loads the benchmark's table. Transactions would take several times as long as all the queries. */
import { ingestFile } from '../../src/backup/ingest-file.js'
import { Tasks } from '../../src/backup/tasks.js'
import { withLink } from '../../src/cli/backup/link.js'
import type { KeyOrder, Layout } from '../../src/client/table/keys.js'
import { present } from '../../src/client/table/row-writes.js'
import type { Column } from '../../src/client/table/schema.js'
import { wireKeyOf } from '../../src/client/table/sources.js'
import { StoredRow } from '../../src/client/table/stored-row.js'
import { PackedRows, type Row } from '../../src/common/encoding/rows.js'
import { say } from '../harness/progress.js'
import { fixed } from '../harness/section.js'
import { saleOf, type Sale } from './data.js'

const rowsPerPart = 20_000

export interface Load {
  readonly pd: readonly string[]
  readonly keyspace: number
  readonly layout: Layout
  readonly rows: number
  readonly signal: AbortSignal
}

// The notes are ASCII, so each value is its own cell.
const cellOf =
  (sale: Sale) =>
  ({ name }: Column) =>
    sale[name as keyof Sale]

/** The rows or the index entries at some positions of their key order. Parts that overlap would take much longer to ingest. */
function partsOf({ keyspace, layout, rows }: Load, order: KeyOrder): (first: number, end: number) => Row[] {
  if (order !== layout.rows) {
    const keys = Array.from({ length: rows }, (_, id) => order.keyOf(cellOf(saleOf(id)))).sort()
    return (first, end) => keys.slice(first, end).map(key => ({ key: wireKeyOf(keyspace, key), value: present }))
  }
  return (first, end) =>
    Array.from({ length: end - first }, (_, at) => {
      const row = new StoredRow()
      const cell = cellOf(saleOf(first + at))
      for (const column of layout.columns) row.set(column, cell(column))
      return { key: wireKeyOf(keyspace, order.keyOf(cell)), value: row.encode() }
    })
}

export async function loadSales(load: Load): Promise<void> {
  const { pd, layout, rows, signal } = load
  const orders = [layout.rows, ...layout.entries]
  const firsts = Array.from({ length: Math.ceil(rows / rowsPerPart) }, (_, part) => part * rowsPerPart)
  say(`writing ${fixed(rows)} rows`)
  await withLink({ pd, timeout: 600_000 }, async link => {
    const tasks = new Tasks({ concurrency: 2, bytesPerSecond: 0, signal }, firsts.length * orders.length)
    const commitTs = await link.pd.tso(1)
    for (const order of orders) {
      const partOf = partsOf(load, order)
      await tasks.run(firsts, async first => {
        const part = partOf(first, Math.min(first + rowsPerPart, rows))
        await ingestFile({ link, tasks, commitTs }, 'put', PackedRows.of(part))
      })
    }
  })
}
