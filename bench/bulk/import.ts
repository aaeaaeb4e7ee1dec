/** TiDB's IMPORT INTO and LOAD DATA, of the same CSV files into two equal tables. */
import { createHash } from 'node:crypto'
import { createReadStream, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import type { Connection } from 'mysql2/promise'
import { usableCores } from '../../src/server/process/cpu-limit.js'
import { TidbProcess, tidbProgram } from '../../src/server/tidb/tidb-process.js'
import { BenchError } from '../harness/figures.js'
import { inParallel } from '../harness/processes.js'
import type { NodeCluster } from '../scale-out/node-cluster.js'
import { timed, type Timing } from './timing.js'

export interface ImportPlan {
  readonly cluster: NodeCluster
  readonly folder: string
  readonly rows: number
  readonly signal: AbortSignal
  readonly step: <T>(what: string, work: () => Promise<T>) => Promise<T>
}

/** LOAD DATA writes each file in one transaction. */
export const rowsPerFile = 50_000
/** Enough to keep the cores busy while some sessions wait for a commit. */
export const loadSessions = (): number => 2 * Math.ceil(usableCores())
const columns = '(id BIGINT PRIMARY KEY, k INT, s VARCHAR(40), KEY k (k))'
const [factor, modulus] = [7_919, 1_000_003]

/** @returns the files, and what `totals` must find */
function writeFiles(folder: string, rows: number): { readonly files: readonly string[]; readonly expected: string } {
  const files: string[] = []
  let sum = 0n
  for (let first = 0; first < rows; first += rowsPerFile) {
    const ids = Array.from({ length: Math.min(rowsPerFile, rows - first) }, (_, at) => first + at)
    const path = join(folder, `rows.${String(files.length).padStart(6, '0')}.csv`)
    writeFileSync(path, ids.map(id => `${id},${id * factor % modulus},${createHash('md5').update(String(id)).digest('hex')}\n`).join(''))
    files.push(path)
    sum += BigInt(ids.reduce((total, id) => total + id, 0))
  }
  return { files, expected: [rows, sum, rows].join() }
}

/** Checks every row against the formula that produced it, through the table and through its index. @throws BenchError */
async function checkTable(sql: Connection, table: string, expected: string): Promise<void> {
  const isRight = `k = id * ${factor} % ${modulus}`
  for (const [hint, condition] of [['USE INDEX ()', `${isRight} AND s = MD5(id)`], ['USE INDEX (k)', isRight]]) {
    const [found] = await sql.query(`SELECT COUNT(*), SUM(id), SUM(${condition}) FROM ${table} ${hint}`)
    if (String(found) !== expected) throw new BenchError(`table ${table} with ${hint} has the totals ${String(found)}, not ${expected}`)
  }
}

export async function measureImport({ cluster, folder, rows, signal, step }: ImportPlan): Promise<readonly [Timing, Timing]> {
  const mysql = await import('mysql2/promise').then(module => module.default, () => undefined)
  if (mysql === undefined) throw new BenchError('the part import needs the package mysql2')
  // IMPORT INTO must not look for the metadata service of a cloud.
  process.env['AWS_EC2_METADATA_DISABLED'] = 'true'
  const tidb = await TidbProcess.spawn({ program: await tidbProgram(), pd: [cluster.pdAddress], folder: join(folder, 'tidb') })
  const sessions: Connection[] = []
  const kill = (): void => { void tidb.kill() }
  signal.addEventListener('abort', kill)
  try {
    const { files, expected } = writeFiles(folder, rows)
    await step('starting TiDB', () => tidb.ready())
    while (sessions.length < loadSessions()) {
      const session = await mysql.createConnection({ host: '127.0.0.1', port: tidb.port, user: 'root', database: 'test', rowsAsArray: true })
      sessions.push(session.on('error', () => { /* A lost connection also fails the next query. */ }))
    }
    const sql = sessions[0]!
    // Otherwise the statistics of the first table would be collected while the second one is measured.
    await sql.query('SET GLOBAL tidb_enable_auto_analyze = OFF')
    const measure = async (what: string, table: string, work: () => Promise<unknown>): Promise<Timing> => {
      await sql.query(`CREATE TABLE ${table} ${columns}`)
      const timing = await step(what, () => timed(cluster, folder, work, [tidb.pid!]))
      await step('checking the table', () => checkTable(sql, table, expected))
      return timing
    }
    const imported = await measure('IMPORT INTO', 'imported', () =>
      sql.query(`IMPORT INTO imported FROM ${sql.escape(join(folder, 'rows.*.csv'))} WITH thread = ${Math.ceil(usableCores())}`))
    const free = [...sessions]
    const loaded = await measure('LOAD DATA', 'loaded', () => inParallel(files.length, sessions.length, async at => {
      const session = free.pop()!
      const statement = 'LOAD DATA LOCAL INFILE \'rows.csv\' INTO TABLE loaded FIELDS TERMINATED BY \',\''
      await session.query({ sql: statement, infileStreamFactory: () => createReadStream(files[at]!) })
      free.push(session)
    }))
    return [loaded, imported]
  } finally {
    signal.removeEventListener('abort', kill)
    for (const session of sessions) session.destroy()
    await tidb.kill()
  }
}
