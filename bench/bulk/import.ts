/** TiDB's IMPORT INTO and LOAD DATA, of the same CSV files into two equal tables. */
import { createHash } from 'node:crypto'
import { appendFileSync, createReadStream } from 'node:fs'
import { join } from 'node:path'
import type { Connection } from 'mysql2/promise'
import { usableCores } from '../../src/runtime/process/cpu-limit.js'
import { newFolder } from '../harness/bench.js'
import { BenchError } from '../harness/figures.js'
import { step } from '../harness/progress.js'
import type { NodeCluster } from '../scale-out/node-cluster.js'
import { openSql } from '../systems/sql-query.js'
import { startTidb } from '../systems/tidb-system.js'
import { timed, type Moved } from './timing.js'

/** Of one LOAD DATA statement, which is one transaction. */
export const rowsPerLoad = 5_000
const rowsPerFile = 50 * rowsPerLoad
/** LOAD DATA starts no statement after this multiple of IMPORT INTO's time. It only slows down as its index grows. */
const loadTimeFactor = 3
/** Enough to keep the cores busy while some sessions wait for a commit. */
export const loadSessions = (): number => 2 * Math.ceil(usableCores())
const columns = '(id BIGINT PRIMARY KEY, k INT, s VARCHAR(40), KEY k (k))'
const [factor, modulus] = [7_919, 1_000_003]

/** The rows of one LOAD DATA statement. Both offsets are inclusive. */
interface Slice {
  readonly path: string
  readonly start: number
  readonly end: number
}

function writeFiles(folder: string, rows: number): Slice[] {
  const slices: Slice[] = []
  for (let first = 0; first < rows; first += rowsPerLoad) {
    const ids = Array.from({ length: Math.min(rowsPerLoad, rows - first) }, (_, at) => first + at)
    const text = ids
      .map(id => `${id},${(id * factor) % modulus},${createHash('md5').update(String(id)).digest('hex')}\n`)
      .join('')
    const path = join(folder, `rows.${String(Math.floor(first / rowsPerFile)).padStart(6, '0')}.csv`)
    const start = first % rowsPerFile === 0 ? 0 : slices.at(-1)!.end + 1
    appendFileSync(path, text)
    slices.push({ path, start, end: start + text.length - 1 })
  }
  return slices
}

/** Checks every row against the formula that produced it, through the table and through its index. @throws BenchError */
async function checkTable(sql: Connection, table: string, rows: number): Promise<void> {
  const expected = [rows, (BigInt(rows) * BigInt(rows - 1)) / 2n, rows].join()
  const isRight = `k = id * ${factor} % ${modulus}`
  for (const [hint, condition] of [
    ['USE INDEX ()', `${isRight} AND s = MD5(id)`],
    ['USE INDEX (k)', isRight],
  ]) {
    const [found] = await sql.query(`SELECT COUNT(*), SUM(id), SUM(${condition}) FROM ${table} ${hint}`)
    if (String(found) !== expected)
      throw new BenchError(`table ${table} with ${hint} has the totals ${String(found)}, not ${expected}`)
  }
}

/** @returns how many of the slices it has loaded, from the first on */
async function load(sessions: readonly Connection[], slices: readonly Slice[], secondsMax: number): Promise<number> {
  const sql = "LOAD DATA LOCAL INFILE 'rows.csv' INTO TABLE loaded FIELDS TERMINATED BY ','"
  const untilMs = performance.now() + 1_000 * secondsMax
  let next = 0
  await Promise.all(
    sessions.map(async session => {
      while (next < slices.length && performance.now() < untilMs) {
        const { path, start, end } = slices[next++]!
        await session.query({ sql, infileStreamFactory: () => createReadStream(path, { start, end }) })
      }
    }),
  )
  return next
}

export async function measureImport(cluster: NodeCluster): Promise<readonly [Moved, Moved]> {
  const { bench, pd } = cluster.admin
  const [{ rows }, folder] = [bench.options, newFolder(bench, 'csv')]
  const tidb = await startTidb(bench, { pd })
  const slices = writeFiles(folder, rows)
  await step('starting TiDB', () => tidb.ready())
  const sessions: Connection[] = []
  bench.teardown(() => sessions.forEach(session => session.destroy()))
  while (sessions.length < loadSessions()) sessions.push(await openSql(tidb.port, bench.signal, 'test'))
  const sql = sessions[0]!
  // Otherwise the statistics of the first table would be collected while the second one is measured.
  await sql.query('SET GLOBAL tidb_enable_auto_analyze = OFF')
  const measure = async (what: string, table: string, work: () => Promise<number>): Promise<Moved> => {
    await sql.query(`CREATE TABLE ${table} ${columns}`)
    let amount = 0
    const timing = await step(what, () => timed(cluster, async () => (amount = await work()), [tidb.pid!]))
    await step('checking the table', () => checkTable(sql, table, amount))
    return { ...timing, amount }
  }
  const imported = await measure('IMPORT INTO', 'imported', async () => {
    await sql.query(
      `IMPORT INTO imported FROM ${sql.escape(join(folder, 'rows.*.csv'))} WITH thread = ${Math.ceil(usableCores())}`,
    )
    return rows
  })
  const loaded = await measure('LOAD DATA', 'loaded', async () =>
    Math.min(rows, rowsPerLoad * (await load(sessions, slices, loadTimeFactor * imported.seconds))),
  )
  return [loaded, imported]
}
