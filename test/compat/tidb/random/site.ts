/**
 * The servers of `tidb random`. karst runs in this process, because a server process cannot be given knobs (src/common/knobs.ts).
 * TiDB's bootstrap is slow, so all seeds share the cluster, and its one store restarts with other knobs for each group of seeds.
 */
import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import type { Knobs } from '../../../../src/common/knobs.js'
import { SafePointDelay } from '../../../../src/pd/core/safe-point-delay.js'
import { startCluster, type Cluster } from '../../../../src/server/cluster.js'
import type { TidbProcess } from '../../../../src/supervisor/tidb-process.js'
import { DrawnKnobs } from '../../../../src/sim/drawn-knobs.js'
import { connectSql, type Testbed } from '../kit.js'
import { numberCount } from './tables.js'

/** `plain` and `cached` run on karst, without and with TiDB's coprocessor cache. `reference` runs on unistore. */
export type Servers = Readonly<Record<'plain' | 'cached' | 'reference', TidbProcess>>

const prepared = `set global tidb_gc_enable = off, global tidb_enable_auto_analyze = off, global tidb_enable_dist_task = off,
    global tidb_enable_stmt_summary = off, global tidb_stats_load_sync_wait = 0, global tidb_ddl_reorg_worker_cnt = 1, cte_max_recursion_depth = ${numberCount};
  replace into mysql.tidb values ('tikv_gc_safe_point', '20000101-00:00:00.000 +0000', 'tidb_snapshot needs this row');
  create table numbers (i bigint primary key);
  insert into numbers with recursive n(i) as (select 0 union all select i + 1 from n where i + 1 < ${numberCount}) select i from n;
  create table copies (copy bigint, position bigint auto_increment, line varbinary(99), primary key (copy, position) clustered)`

/** A restart costs seconds: TiDB has to reconnect, and new coprocessor workers compile their code again. */
const seedsPerDraw = 10

export class Site {
  /** Why a node has stopped by itself. */
  readonly fatal: string[] = []
  /** PD's knobs, and those that all nodes must agree on. They hold for the whole run. */
  readonly #clusterKnobs: DrawnKnobs
  /** Undefined during TiDB's bootstrap. */
  #storeKnobs: DrawnKnobs | undefined
  cluster!: Cluster
  servers!: Servers

  private constructor(clusterSeed: number) {
    this.#clusterKnobs = new DrawnKnobs(clusterSeed)
  }

  static async run(testbed: Testbed, clusterSeed: number, body: (site: Site) => Promise<void>): Promise<void> {
    const site = new Site(clusterSeed)
    // While TiDB polls the GC safe point, stores would enforce a new one only 100 s later, long after the end of the seed.
    SafePointDelay.prototype.polled = () => {}
    site.cluster = await startCluster(
      {
        stores: 1,
        dataDir: join(testbed.folder, 'karst'),
        // The regions of earlier seeds are merged, so that a restart does not get slower.
        pdConfig: { 'replication.max-replicas': 1, 'schedule.split-merge-interval': '10s' },
        storeConfig: { 'raftstore.pd-store-heartbeat-tick-interval': '250ms' },
        onFatal: (node, error) => site.fatal.push(`${node} stopped: ${error.stack}`),
      },
      node => site.#knobsOf(node),
    )
    try {
      await site.#startServers(testbed)
      await body(site)
    } finally {
      await Promise.all(testbed.servers.map(tidb => tidb.kill()))
      await site.cluster.close()
    }
  }

  #knobsOf(node: string): Knobs {
    return {
      of: knob => {
        const drawn = knob.scope === 'cluster' || node.startsWith('pd') ? this.#clusterKnobs : this.#storeKnobs
        return drawn?.forNode(node).of(knob) ?? knob.usual
      },
    }
  }

  async #startServers(testbed: Testbed): Promise<void> {
    const flags = (name: string, cacheMebibytes: number): string[] => {
      const path = join(testbed.folder, `${name}.toml`)
      const cache = `capacity-mb = ${cacheMebibytes}.0\nadmission-min-process-ms = 0`
      writeFileSync(path, `split-table = false\n[tikv-client.copr-cache]\n${cache}\n`)
      return [`--config=${path}`]
    }
    const { pdAddresses } = this.cluster
    const [plain, reference] = await Promise.all([
      testbed.startTidbOn(pdAddresses, flags('plain', 0)),
      testbed.startUnistore(flags('reference', 0)),
    ])
    for (const tidb of [plain, reference]) {
      const sql = await connectSql(tidb)
      // unistore cannot ingest files. Its queries take the simplest path.
      if (tidb === reference)
        await sql.query('set global tidb_ddl_enable_fast_reorg = off, global tidb_enable_paging = off')
      await sql.query(prepared)
      await sql.end()
    }
    this.servers = { plain, reference, cached: await testbed.startTidbOn(pdAddresses, flags('cached', 100)) }
  }

  /**
   * Gives the store the knobs of the seed's group, so that a replay of one seed has the same.
   * @param mustRestart  even if it has them already
   */
  async prepareStore(seed: number, mustRestart: boolean): Promise<void> {
    const group = Math.floor(seed / seedsPerDraw)
    if (this.#storeKnobs?.seed === group && !mustRestart) return
    await this.cluster.killStore(0)
    this.#storeKnobs = new DrawnKnobs(group)
    await this.cluster.startStore(0)
  }

  /** The CPU time that this process and the TiDB servers have used. */
  get cpuSeconds(): number {
    const ticks = [process, ...Object.values(this.servers)].flatMap(({ pid }) =>
      readFileSync(`/proc/${pid}/stat`, 'utf8').replace(/.*\) /, '').split(' ').slice(11, 13),
    )
    return ticks.reduce((sum, count) => sum + Number(count), 0) / 100
  }

  /** The knobs that do not have their usual values. */
  get limits(): string[] {
    return [...this.#clusterKnobs.describe(), ...(this.#storeKnobs?.describe() ?? [])]
  }
}
