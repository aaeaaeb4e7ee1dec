/** The two sides of `--vs tikv`. The same code loads and drives both, through TiKV's protocol alone. */
import type { CertificateFiles } from '../../src/security/test-authority.js'
import type { TidbProcess } from '../../src/supervisor/tidb-process.js'
import type { Cell, Driver, RunSettings, System } from '../harness/subject.js'
import { baselineClient, statementClient, statementDriver } from '../sql/driver.js'
import { findStatement, loadQueue } from '../sql/statements.js'
import { GoClient } from '../systems/go-client.js'
import { querySql } from '../systems/sql-query.js'
import { loadSysbench, sysbenchDriver } from '../systems/tidb-system.js'
import { tpccTables, type Tpcc } from '../systems/tpcc.js'
import { isTxn } from '../workloads/workloads.js'
import { spreadLeaders } from './leaders.js'

export interface Cluster {
  readonly pd: readonly string[]
  /** Of PD and the stores. */
  readonly pids: readonly number[]
}

/** CPU time and memory are those of PD and the stores. TiDB is the same program on both sides, and does not count. */
export interface Side extends System {
  readonly cluster: Cluster
  readonly tpcc?: Tpcc
  readonly sqlPort?: number
  /** Loads the data of a cell, unless an earlier cell has. */
  prepare(cell: Cell, settings: RunSettings): Promise<void>
}

/** @param dataOf  cells with the same name use the same data */
function sideOf(
  name: string,
  cluster: Cluster,
  dataOf: (cell: Cell) => string,
  load: Side['prepare'],
  tls?: CertificateFiles,
): Omit<Side, 'drivers'> {
  const loaded = new Set<string>()
  return {
    name,
    cluster,
    serverPids: () => cluster.pids,
    prepare: async (cell, settings) => {
      if (loaded.has(dataOf(cell))) return
      await load(cell, settings)
      await spreadLeaders(cluster.pd[0]!, settings.signal, tls)
      loaded.add(dataOf(cell))
    },
  }
}

/** client-go with API V1. */
export function goSide(name: string, cluster: Cluster, regions: number, tls?: CertificateFiles): Side {
  const client = new GoClient({ address: cluster.pd.join(), tls }, regions)
  const dataOf = ({ work }: Cell): string => (isTxn(work) ? 'txn' : 'raw')
  const load: Side['prepare'] = (cell, settings) =>
    client.load(cell, settings, () => spreadLeaders(cluster.pd[0]!, settings.signal, tls))
  return { ...sideOf(name, cluster, dataOf, load, tls), drivers: [client] }
}

/** The driver that runs a cell, and not its baseline. */
export const driverOf = ({ drivers }: System, cell: Cell): Driver => drivers.find(one => one.runs?.(cell) ?? true)!

const isTpcc = ({ work }: Cell): boolean => work.name === 'tpcc'

/**
 * sysbench, go-tpc and the statements on one TiDB server.
 * @param loadTable  loads sysbench's table in place of sysbench
 */
export function sqlSide(
  name: string,
  cluster: Cluster,
  tidb: TidbProcess,
  tpcc: Tpcc,
  hasBaselines: boolean,
  loadTable?: () => Promise<void>,
): Side {
  const dataOf = (cell: Cell): string => (isTpcc(cell) ? 'tpcc' : (findStatement(cell.work.name)?.data ?? 'sysbench'))
  const load: Side['prepare'] = async (cell, settings) => {
    const { port } = await tidb.ready()
    // An automatic ANALYZE would run during some rounds and not others.
    await querySql(port, 'set global tidb_enable_auto_analyze = off', settings.signal)
    if (loadTable !== undefined) return await loadTable()
    if (dataOf(cell) === 'queue') return await loadQueue(sql => querySql(port, sql, settings.signal))
    await (isTpcc(cell) ? tpcc.load() : loadSysbench(port, settings))
    await querySql(port, `analyze table ${isTpcc(cell) ? tpccTables.join() : 'test.sbtest1'}`, settings.signal)
  }
  const drivers: Driver[] = [
    sysbenchDriver(tidb.port),
    statementDriver(tidb.port, statementClient),
    ...(hasBaselines ? [statementDriver(tidb.port, baselineClient)] : []),
    { client: 'go-tpc', runs: isTpcc, run: (cell, { seconds }) => tpcc.run(cell.inFlight, seconds) },
  ]
  return { ...sideOf(name, cluster, dataOf, load), drivers, tpcc, sqlPort: tidb.port }
}
