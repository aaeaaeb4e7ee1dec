/** The two sides of `--vs tikv`. The same code loads and drives both, through TiKV's protocol alone. */
import type { CertificateFiles } from '../../src/security/test-authority.js'
import type { TidbProcess } from '../../src/supervisor/tidb-process.js'
import { residentMib } from '../harness/memory-watch.js'
import type { Cell, Driver, RunSettings, System } from '../harness/subject.js'
import { baselineClient, statementClient, statementDriver } from '../sql/driver.js'
import { findStatement, loadQueue } from '../sql/statements.js'
import { GrpcSystem } from '../systems/grpc-system.js'
import { querySql } from '../systems/sql-query.js'
import { loadSysbench, sysbenchDriver } from '../systems/tidb-system.js'
import { tpccTables, type Tpcc } from '../systems/tpcc.js'
import { isTxn } from '../workloads/workloads.js'
import { spreadLeaders } from './leaders.js'

export interface Cluster {
  readonly pd: readonly string[]
  /** Of PD and the stores. */
  readonly pids: readonly number[]
  stop(): Promise<void>
}

/** CPU time and memory are those of PD and the stores. TiDB is the same program on both sides, and does not count. */
export abstract class Side implements System {
  abstract readonly drivers: readonly Driver[]
  readonly #loaded = new Set<string>()

  constructor(
    readonly name: string,
    readonly cluster: Cluster,
    readonly tls?: CertificateFiles,
  ) {}

  /** Cells with the same name use the same data. */
  protected abstract dataOf(cell: Cell): string
  protected abstract load(cell: Cell, settings: RunSettings): Promise<void>

  serverPids(): readonly number[] {
    return this.cluster.pids
  }
  serverMib(): number {
    return this.cluster.pids.reduce((sum, pid) => sum + residentMib(pid), 0)
  }

  /** Loads the data of a cell, unless an earlier cell has. */
  async prepare(cell: Cell, settings: RunSettings): Promise<void> {
    if (this.#loaded.has(this.dataOf(cell))) return
    await this.load(cell, settings)
    await spreadLeaders(this.cluster.pd[0]!, settings.signal, this.tls)
    this.#loaded.add(this.dataOf(cell))
  }

  /** The data is written by `prepare`, which knows the cell. */
  preload(): Promise<void> {
    return Promise.resolve()
  }

  /** The clients count a missing value as a failure. */
  audit(): Promise<undefined> {
    return Promise.resolve(undefined)
  }

  async stop(): Promise<void> {
    await this.cluster.stop()
  }
}

/** client-go with API V1. */
export class GoSide extends Side {
  readonly drivers: readonly Driver[]
  readonly #client: GrpcSystem

  constructor(name: string, cluster: Cluster, regions: number, tls?: CertificateFiles) {
    super(name, cluster, tls)
    this.#client = GrpcSystem.at(cluster.pd, { api: 1, regions }, name, tls)
    this.drivers = this.#client.drivers
  }

  protected dataOf({ work }: Cell): string {
    return isTxn(work) ? 'txn' : 'raw'
  }
  protected async load(cell: Cell, settings: RunSettings): Promise<void> {
    await this.#client.prepare(cell, settings)
  }
}

const isTpcc = ({ work }: Cell): boolean => work.name === 'tpcc'

/** sysbench, go-tpc and the statements on one TiDB server. */
export class SqlSide extends Side {
  readonly drivers: readonly Driver[]

  constructor(
    name: string,
    cluster: Cluster,
    readonly tidb: TidbProcess,
    readonly tpcc: Tpcc,
    hasBaselines: boolean,
  ) {
    super(name, cluster)
    this.drivers = [
      { ...sysbenchDriver(tidb.port), skips: cell => (cell.work.name.startsWith('oltp_') ? undefined : '') },
      statementDriver(tidb.port, statementClient),
      ...(hasBaselines ? [statementDriver(tidb.port, baselineClient)] : []),
      {
        client: 'go-tpc',
        sharing: 'separate',
        skips: cell => (isTpcc(cell) ? undefined : ''),
        run: (cell, { seconds }) => tpcc.run(cell.inFlight, seconds),
      },
    ]
  }

  protected dataOf(cell: Cell): string {
    return isTpcc(cell) ? 'tpcc' : (findStatement(cell.work.name)?.data ?? 'sysbench')
  }

  protected async load(cell: Cell, settings: RunSettings): Promise<void> {
    const { port } = await this.tidb.ready()
    // An automatic ANALYZE would run during some rounds and not others.
    await querySql(port, 'set global tidb_enable_auto_analyze = off', settings.signal)
    if (this.dataOf(cell) === 'queue') return await loadQueue(sql => querySql(port, sql, settings.signal))
    await (isTpcc(cell) ? this.tpcc.load() : loadSysbench(port, settings))
    await querySql(port, `analyze table ${isTpcc(cell) ? tpccTables.join() : 'test.sbtest1'}`, settings.signal)
  }

  override async stop(): Promise<void> {
    await this.tidb.kill()
    await super.stop()
  }
}
