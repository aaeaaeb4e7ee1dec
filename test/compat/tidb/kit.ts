/** TiDB servers for the compatibility checks: on a default cluster of real processes, and on unistore as the reference. */
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import mysql from 'mysql2/promise'
import type { Connection } from '../../../src/client/connect/connection.js'
import { TidbProcess, tidbProgram } from '../../../src/supervisor/tidb-process.js'
import { connectTo } from '../../../src/verify/cluster-access.js'
import { ProcessCluster, type ProcessClusterOptions } from '../../../src/verify/process-cluster.js'
import { untilWhole } from '../../e2e/kit.js'

export type Sql = mysql.Connection
/** Values as the server sends them in the text protocol, one character per byte. */
export type Row = (string | null)[]

export function connectSql(tidb: Pick<TidbProcess, 'port'>, database = 'test', user = 'root'): Promise<Sql> {
  return mysql
    .createConnection({
      host: '127.0.0.1',
      port: tidb.port,
      user,
      database,
      charset: 'utf8mb4_bin',
      rowsAsArray: true,
      multipleStatements: true,
      connectTimeout: 60_000,
      typeCast: field => field.buffer()?.toString('latin1') ?? null,
    })
    .then(connection =>
      connection.on('error', () => {
        /* A lost connection also fails the next query. */
      }),
    )
}

export async function rows(sql: Sql, query: string, values?: unknown[]): Promise<Row[]> {
  const [result] = await sql.query(query, values)
  return Array.isArray(result) ? (result as unknown as Row[]) : []
}

export const scalar = async (sql: Sql, query: string): Promise<string | null | undefined> =>
  (await rows(sql, query))[0]?.[0]

/** Everything that one check starts. `close` stops it. The folder stays if KARST_KEEP is set or a check failed. */
export class Testbed {
  readonly folder = mkdtempSync(join(tmpdir(), 'karst-tidb-'))
  readonly servers: TidbProcess[] = []
  cluster: ProcessCluster | undefined
  connection: Connection | undefined

  /** Runs `body`, and closes the testbed however it ends. */
  static async run(body: (testbed: Testbed) => Promise<void>): Promise<void> {
    const testbed = new Testbed()
    let hasPassed = false
    try {
      await body(testbed)
      if (testbed.cluster?.crashes.length) throw new Error(testbed.cluster.crashes.map(crash => crash.text).join('\n'))
      hasPassed = true
    } finally {
      await testbed.close(!hasPassed)
    }
  }

  /** PD and three stores with default settings, unless the options say otherwise. */
  async startCluster(options: Partial<ProcessClusterOptions> = {}): Promise<ProcessCluster> {
    await tidbProgram()
    const cluster = (this.cluster = await ProcessCluster.start({ folder: this.folder, stores: 3, ...options }))
    await untilWhole(cluster, (this.connection = connectTo(cluster.pdAddresses, 30_000)))
    return cluster
  }

  /** TiDB on the cluster, which is started first if there is none. */
  async startTidb(flags: readonly string[] = []): Promise<TidbProcess> {
    return await this.startTidbOn((this.cluster ?? (await this.startCluster())).pdAddresses, flags)
  }

  startUnistore(flags: readonly string[] = []): Promise<TidbProcess> {
    return this.startTidbOn(undefined, flags)
  }

  /** @param pd  undefined for unistore */
  async startTidbOn(pd: readonly string[] | undefined, flags: readonly string[]): Promise<TidbProcess> {
    const folder = mkdtempSync(join(this.folder, 'tidb-'))
    const tidb = await TidbProcess.spawn({ program: await tidbProgram(), folder, flags, ...(pd && { pd }) })
    this.servers.push(tidb)
    return await tidb.ready()
  }

  async close(keep = false): Promise<void> {
    await Promise.all(this.servers.map(tidb => tidb.kill()))
    this.connection?.close()
    await this.cluster?.close()
    if (keep || process.env['KARST_KEEP'] !== undefined) console.log(`# logs and data are in ${this.folder}`)
    else rmSync(this.folder, { recursive: true, force: true })
  }
}
