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
import { Progress } from '../harness/progress.js'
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

/** The rows or the index entries of some sales, in key order. */
function entriesOf({ keyspace, layout }: Load, order: KeyOrder, sales: readonly Sale[]): Row[] {
  // The notes are ASCII, so each value is its own cell.
  const cellOf =
    (sale: Sale) =>
    ({ name }: Column) =>
      sale[name as keyof Sale]
  if (order !== layout.rows)
    return sales
      .map(sale => order.keyOf(cellOf(sale)))
      .sort()
      .map(key => ({ key: wireKeyOf(keyspace, key), value: present }))
  return sales.map(sale => {
    const [row, cell] = [new StoredRow(), cellOf(sale)]
    for (const column of layout.columns) row.set(column, cell(column))
    return { key: wireKeyOf(keyspace, order.keyOf(cell)), value: row.encode() }
  })
}

export async function loadSales(load: Load): Promise<void> {
  const { pd, layout, rows, signal } = load
  const orders = [layout.rows, ...layout.entries]
  const firsts = Array.from({ length: Math.ceil(rows / rowsPerPart) }, (_, part) => part * rowsPerPart)
  const bar = new Progress(rows * orders.length)
  await withLink({ pd, timeout: 600_000 }, async link => {
    const tasks = new Tasks({ concurrency: 2, bytesPerSecond: 0, signal }, firsts.length * orders.length)
    const commitTs = await link.pd.tso(1)
    for (const order of orders) {
      await tasks.run(firsts, async first => {
        const sales = Array.from({ length: Math.min(rowsPerPart, rows - first) }, (_, row) => saleOf(first + row))
        await ingestFile({ link, tasks, commitTs }, 'put', PackedRows.of(entriesOf(load, order, sales)))
        bar.end(sales.length)
        bar.begin(`writing ${fixed(rows)} rows`, 0)
      })
    }
  }).finally(() => {
    bar.close()
  })
}
