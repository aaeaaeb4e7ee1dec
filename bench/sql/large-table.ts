/** sysbench's table with millions of rows. `IMPORT INTO` loads it without transactions, which sysbench's own inserts would need. */
import { rmSync } from 'node:fs'
import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { newFolder, type Bench } from '../harness/bench.js'
import { querySql } from '../systems/sql-query.js'
import { Rng } from '../workloads/rng.js'

/** About the keys and values of a row and of its index entry, as TiDB encodes them. */
export const tableRowBytes = 250

const columns =
  "(id int not null primary key, k int not null default 0, c char(120) not null default '', pad char(60) not null default '', key k_1 (k))"
/** A prime above any number of rows, so its multiples visit every remainder. */
const stride = 2_654_435_761
const chunkRows = 10_000
/** sysbench's strings are groups of 11 random digits, with dashes between them. `c` has ten groups, and `pad` five. */
const groupBytes = 12
const poolGroups = 1 << 20

/** The rows as CSV. `k` has each value from 1 to `records` once. */
export function* csvOf(records: number, seed: number): Generator<string> {
  const rng = new Rng(seed)
  const pool = Buffer.alloc(groupBytes * poolGroups, '-')
  for (let at = 0; at < pool.length; at++) if (at % groupBytes < groupBytes - 1) pool[at] = 0x30 + rng.below(10)
  const groups = (count: number): string => {
    const start = groupBytes * rng.below(poolGroups - count)
    return pool.toString('latin1', start, start + groupBytes * count - 1)
  }
  let remainder = 0
  for (let first = 1; first <= records; first += chunkRows) {
    yield Array.from({ length: Math.min(chunkRows, records - first + 1) }, (_, at) => {
      remainder = (remainder + stride) % records
      return `${first + at},${remainder + 1},${groups(10)},${groups(5)}\n`
    }).join('')
  }
}

/** Creates `test.sbtest1`, with `--records` rows in `--regions` regions. */
export async function importTable(bench: Bench, port: number): Promise<void> {
  const { records, regions, seed } = bench.options
  const query = (sql: string): Promise<unknown> => querySql(port, sql, bench.signal)
  const path = join(newFolder(bench, 'csv'), 'rows.csv')
  await writeFile(path, csvOf(records, seed), { signal: bench.signal })
  const starts = Array.from({ length: regions }, (_, at) => `(${1 + Math.floor((at * records) / regions)})`)
  await query(`create table test.sbtest1 ${columns}`)
  await query(`split table test.sbtest1 by ${starts.join()}`)
  const options = "checksum_table = 'off', disable_tikv_import_mode"
  await query(`import into test.sbtest1 from '${path.replace(/['\\]/g, '\\$&')}' with ${options}`)
  rmSync(path)
}

/** The keys and values of the table and its index, as the stores count them. */
export async function tableBytesOf(port: number, signal: AbortSignal): Promise<number> {
  const [totals] = await querySql(port, 'admin checksum table test.sbtest1', signal)
  return Number(totals!.at(-1))
}
