import type { Isolation } from '../../src/client/txn/txn-options.js'
import { equalBytes, utf8 } from '../../src/common/encoding/bytes.js'
import { tlsEnvironment } from '../../src/security/command-tls.js'
import type { Bench } from '../harness/bench.js'
import type { LoadFigures } from '../harness/figures.js'
import { inParallel } from '../harness/processes.js'
import { forkProgram, request } from '../harness/programs.js'
import type { Cell, Driver, RunSettings, System } from '../harness/subject.js'
import { isTxn, keyOf, stampBytes } from '../workloads/workloads.js'
import { Rng } from '../workloads/rng.js'
import type { ClientJob } from './client-main.js'
import { valueMaker } from './client-target.js'
import { KarstCluster, type ClusterPlan } from './karst-cluster.js'

const preloadBatchKeys = 1_000
const preloadBytesMax = 256 << 10
const preloadLanes = 4
const auditKeys = 1_000

export interface SystemPlan extends ClusterPlan {
  /** The addresses of a cluster that runs already. */
  readonly pd?: readonly string[] | undefined
  /** Of the TypeScript client. Default: snapshot isolation, which is the only one of TiKV. */
  readonly isolation?: Isolation
}

function startClient({ bench, pd, keyspace, own }: KarstCluster, isolation: Isolation = 'snapshot'): Driver {
  const env = { ...process.env, ...(own?.tls && tlsEnvironment(own.tls)) }
  const args = [pd.join(), String(keyspace), isolation]
  const child = forkProgram(bench, new URL('./client-main.js', import.meta.url), args, { env })
  return {
    client: 'TypeScript',
    run: ({ work, inFlight }, { signal: _, ...settings }) =>
      request(child, { ...settings, work: work.name, inFlight } satisfies ClientJob),
  }
}

export class KarstSystem implements System {
  #hasTxnRecords = false

  private constructor(
    readonly name: string,
    readonly cluster: KarstCluster,
    readonly drivers: readonly Driver[],
  ) {}

  static async start(bench: Bench, plan: SystemPlan = {}): Promise<KarstSystem> {
    const cluster = await (plan.pd === undefined ? KarstCluster.start(bench, plan) : KarstCluster.at(bench, plan.pd))
    const system = new KarstSystem(plan.name ?? 'karst', cluster, [startClient(cluster, plan.isolation)])
    if (plan.pd !== undefined) bench.teardown(() => system.#hasTxnRecords && system.#removeTxnRecords())
    return system
  }

  /** This system, and its cluster with a client that uses snapshot isolation. Both then work on the same regions and versions. */
  withSnapshotClient(): System[] {
    const other: System = {
      name: 'snapshot',
      drivers: [startClient(this.cluster)],
      serverPids: () => this.serverPids(),
      prepare: (...cell) => this.prepare(...cell),
    }
    return [this, other]
  }

  serverPids(): readonly number[] {
    return this.cluster.pids
  }

  /** Cuts the raw records into `--regions` regions, and spreads their leaders. */
  async preload(settings: RunSettings): Promise<void> {
    const { records, regions } = this.cluster.bench.options
    await inBatches(settings, pairs =>
      this.cluster.client.raw.batchPut(pairs, { timeoutMs: 30_000, retryUndetermined: true }),
    )
    if (regions === 1) return
    const starts = Array.from({ length: regions }, (_, at) => keyOf(Math.floor((at * records) / regions)))
    await this.cluster.split(starts.slice(1))
    await this.cluster.dealLeaders(starts)
  }

  /** Reads keys back: as many carry the stamp of the run as puts at random must have hit. */
  async audit(cell: Cell, settings: RunSettings, figures: LoadFigures): Promise<string | undefined> {
    if (cell.work.name !== 'put') return undefined
    const { records } = settings
    const rng = new Rng(settings.seed + 1)
    const keys = Array.from({ length: Math.min(auditKeys, records) }, () => keyOf(rng.below(records)))
    const values = await this.cluster.client.raw.batchGet(keys, { timeoutMs: 20_000 })
    const stamp = utf8(settings.stamp)
    const hits = values.filter(value => value !== undefined && equalBytes(value.subarray(0, stampBytes), stamp)).length
    return hitsAreEnough(hits, keys.length, figures.operations, records)
      ? undefined
      : `${figures.operations} puts were acknowledged, but of ${keys.length} keys read back only ${hits} carry their value`
  }

  /** Transactions have keys of their own. */
  async #writeTxnRecords(settings: RunSettings): Promise<void> {
    const { records } = settings
    this.#hasTxnRecords = true
    await inBatches(settings, pairs =>
      this.cluster.client.transact(txn => pairs.forEach(([key, value]) => txn.put(key, value)), { withinMs: 60_000 }),
    )
    const starts = [0, 1, 2].map(third => keyOf(Math.floor((records * third) / 3)))
    await this.cluster.splitTxns(starts.slice(1))
    // Regions that share a leading store also share its batches, so PD's choice would skew a comparison.
    if (this.cluster.own !== undefined) await this.cluster.dealLeaders([...new Set(starts)], 'txn')
  }

  async #removeTxnRecords(): Promise<void> {
    const { client } = this.cluster.connection
    for (let isDone = false; !isDone;) {
      await client.transact(async txn => {
        const rows = await txn.scan({ prefix: 'user' }, { limit: preloadBatchKeys, keysOnly: true }).toArray()
        for (const { key } of rows) txn.delete(key)
        isDone = rows.length < preloadBatchKeys
      })
    }
  }

  async prepare(cell: Cell, settings: RunSettings): Promise<void> {
    if (isTxn(cell.work) && !this.#hasTxnRecords) await this.#writeTxnRecords(settings)
  }
}

/** Of `written` puts on random keys a share of 1 - (1 - 1/records)^written is hit; five deviations are allowed for. */
export function hitsAreEnough(hits: number, asked: number, written: number, records: number): boolean {
  const share = 1 - (1 - 1 / records) ** written
  return hits >= asked * share - 5 * Math.sqrt(asked * share * (1 - share)) - 1
}

/** Passes all records to `write`. */
async function inBatches(
  settings: RunSettings,
  write: (pairs: (readonly [string, Uint8Array])[]) => Promise<void>,
): Promise<void> {
  const { records, valueBytes, stamp, seed, signal } = settings
  const makeValue = valueMaker(valueBytes, stamp, seed)
  const batchKeys = Math.max(1, Math.min(preloadBatchKeys, Math.floor(preloadBytesMax / valueBytes)))
  await inParallel(Math.ceil(records / batchKeys), preloadLanes, async batch => {
    const first = batch * batchKeys
    const length = Math.min(batchKeys, records - first)
    if (!signal.aborted) await write(Array.from({ length }, (_, at) => [keyOf(first + at), makeValue()] as const))
  })
}
