/** Saturates a simulated cluster with one workload, and measures consecutive windows of virtual time. */
import type { KarstClient } from '../../../src/client/client.js'
import { sumOf } from '../../harness/figures.js'
import type { ReportStep } from '../../harness/progress.js'
import { clientTarget, valueMaker } from '../../systems/client-target.js'
import type { TxnOperation } from '../../workloads/workloads.js'
import { workloadOf, type RowName } from '../rows.js'
import type { Placement } from './balancing.js'
import { countsBy, requestsIn, type Counts } from './charges.js'
import type { SimulatedCluster } from './cluster.js'

export interface LoadPlan {
  readonly row: RowName
  /** Of the whole cluster. */
  readonly records: number
  readonly inFlight: number
  readonly valueBytes: number
  /** The operations in flight start over the first half of the warm-up. */
  readonly warmUpMs: number
  readonly roundMs: number
  readonly rounds: number
}

/** What a cluster did in one window of time. */
export interface Window {
  readonly perSecond: number
  /** The regions that were created by splits. */
  readonly splits: number
  /** The share of the time in which each store's core was busy. */
  readonly storeShares: readonly number[]
  /** Per operation. */
  readonly storeCpuUs: number
  readonly requests: number
  readonly raftMessages: number
  readonly raftFrames: number
  readonly syncs: number
}

export interface SimulatedSize {
  readonly stores: number
  readonly inFlight: number
  readonly windows: readonly Window[]
  readonly leaders: readonly number[]
  readonly peers: number
  readonly roundMs: number
  /** All rounds as one window. */
  readonly whole: Window
  /** The rate that a long run would reach. See `sustainedRate`. */
  readonly sustained: number
  /** The busiest PD member's share of its core. */
  readonly pdShare: number
  /** The share of the requests to which a store responded with an error, so that the client repeated them. */
  readonly refusedShare: number
  /** Per operation. */
  readonly timestamps: number
  /** From the start of the load until its last operation has ended. */
  readonly failed: number
  readonly firstError: string | undefined
}

/** The first writes reach the lazy followers within this time. That work would otherwise fall into the first round of gets. */
const settleMs = 100

type Reading = ReturnType<Load['read']>

/**
 * Keys are uniform, so the stores that lead the most regions get the most requests. In a short window they only build up a queue, while
 * the others keep their rate. In a long run all requests in flight would end up in that queue. This is the rate at which it stops growing.
 *
 * @param leaders  the regions that each store leads
 */
export function sustainedRate(
  { perSecond, storeShares }: Pick<Window, 'perSecond' | 'storeShares'>,
  requests: readonly number[],
  leaders: readonly number[],
): number {
  const most = Math.max(...leaders)
  const ofFullest = (values: readonly number[]): number => sumOf(values.filter((_value, at) => leaders[at] === most))
  const capacity = ofFullest(requests) / ofFullest(storeShares)
  const demand = (sumOf(requests) * most) / sumOf(leaders)
  return perSecond * Math.min(1, capacity / demand)
}

export async function measureLoad(
  cluster: SimulatedCluster,
  placement: Placement,
  plan: LoadPlan,
  report: ReportStep,
): Promise<SimulatedSize> {
  const load = new Load(cluster, placement, plan)
  await cluster.complete(() => load.touchRegions())
  if (plan.row === 'get') await cluster.advance(settleMs)
  load.start()
  await cluster.advance(plan.warmUpMs)
  const readings = [load.read()]
  for (let round = 1; round <= plan.rounds; round++) {
    await cluster.advance(plan.roundMs)
    readings.push(load.read())
    const { perSecond } = load.windowOf(readings.at(-2)!, readings.at(-1)!)
    report(`round ${round}/${plan.rounds}: ${perSecond.toFixed(0)} ops/s`)
  }
  await cluster.complete(() => load.stop())
  const first = readings[0]!
  const last = readings.at(-1)!
  const ms = last.atMs - first.atMs
  const whole = load.windowOf(first, last)
  const requests = last.stores.map(({ counts }, at) => requestsIn(counts) - requestsIn(first.stores[at]!.counts))
  return {
    stores: cluster.stores.length,
    inFlight: plan.inFlight,
    leaders: placement.leaders,
    peers: placement.peers,
    roundMs: plan.roundMs,
    windows: readings.slice(1).map((after, at) => load.windowOf(readings[at]!, after)),
    whole,
    sustained: sustainedRate(whole, requests, placement.leaders),
    pdShare: Math.max(...last.membersMs.map((busyMs, at) => busyMs - first.membersMs[at]!)) / ms,
    refusedShare: (last.refused - first.refused) / sumOf(requests),
    timestamps: (last.timestamps - first.timestamps) / (last.done - first.done),
    failed: load.errors.length,
    firstError: load.errors[0],
  }
}

class Load {
  readonly errors: string[] = []
  readonly #cluster: SimulatedCluster
  readonly #keys: readonly string[]
  readonly #plan: LoadPlan
  readonly #makeValue: () => Uint8Array
  readonly #lanes: Promise<void>[] = []
  #done = 0
  #isRunning = true

  constructor(cluster: SimulatedCluster, { keys }: Placement, plan: LoadPlan) {
    this.#cluster = cluster
    this.#keys = keys
    this.#plan = plan
    this.#makeValue = valueMaker(plan.valueBytes, 'scale-out', cluster.plan.seed)
  }

  /** Each client writes to each region once. That fills its routes, opens all connections, and wakes the idle regions. */
  async touchRegions(): Promise<void> {
    for (const { client } of this.#cluster.clients) {
      const write = (key: string): Promise<unknown> =>
        this.#plan.row === 'txn' ? this.#update(client, { keys: [key] }) : client.raw.put(key, this.#makeValue())
      await Promise.all(this.#keys.map(write))
    }
  }

  start(): void {
    const { clients, random } = this.#cluster
    const { inFlight, warmUpMs } = this.#plan
    for (const [at, { client, env }] of clients.entries()) {
      const operate = this.#operationOf(client, at)
      for (let lane = at; lane < inFlight; lane += clients.length)
        env.setTimer((random.float() * warmUpMs) / 2, () => this.#lanes.push(this.#repeat(operate)))
    }
  }

  async stop(): Promise<void> {
    this.#isRunning = false
    await Promise.all(this.#lanes)
  }

  /** A charge does not depend on the rows, so none are loaded. Gets read the one key of each region that has been written. */
  #operationOf(client: KarstClient, index: number): () => Promise<unknown> {
    const { random, plan } = this.#cluster
    const { row, records } = this.#plan
    const target = clientTarget(client, this.#makeValue)
    if (row === 'get') return () => target.run({ kind: 'get', key: random.pick(this.#keys)! })
    const next = workloadOf(row).make({ records, seed: 1_000 * plan.seed + index, scanRows: 1 })
    return row === 'put' ? () => target.run(next()) : () => this.#update(client, next() as TxnOperation)
  }

  #update(client: KarstClient, { keys, commit }: Pick<TxnOperation, 'keys' | 'commit'>): Promise<unknown> {
    return client.transact(async txn => {
      await txn.batchGet(keys)
      for (const key of keys) txn.put(key, this.#makeValue())
    }, commit)
  }

  async #repeat(operate: () => Promise<unknown>): Promise<void> {
    while (this.#isRunning) {
      try {
        await operate()
        this.#done++
      } catch (error) {
        // The row is invalid now. An operation that fails at once would otherwise be repeated for ever, at one virtual time.
        this.errors.push(String(error))
        return
      }
    }
  }

  read() {
    const { scheduler, stores, members, timestamps } = this.#cluster
    const metrics = stores.flatMap(({ assembly }) => Object.entries(assembly.metrics()))
    const total = (name: string): number =>
      sumOf(metrics.flatMap(([one, value]) => (one.startsWith(name) ? value : [])))
    return {
      atMs: scheduler.now,
      done: this.#done,
      timestamps,
      refused: total('request_errors_total') + total('admission_refused_total'),
      splits: total('region_splits_total'),
      stores: stores.map(({ core }) => ({ busyMs: core.busyMs, counts: { ...core.counts } })),
      membersMs: members.map(core => core.busyMs),
    }
  }

  windowOf(before: Reading, after: Reading): Window {
    const ms = after.atMs - before.atMs
    const done = after.done - before.done
    const busyMs = after.stores.map((store, at) => store.busyMs - before.stores[at]!.busyMs)
    const totalOf = ({ stores }: Reading): Counts => countsBy(work => sumOf(stores.map(({ counts }) => counts[work])))
    const from = totalOf(before)
    const to = totalOf(after)
    const each = countsBy(work => (to[work] - from[work]) / done)
    return {
      perSecond: (1_000 * done) / ms,
      splits: after.splits - before.splits,
      storeShares: busyMs.map(used => used / ms),
      storeCpuUs: (1_000 * sumOf(busyMs)) / done,
      requests: requestsIn(each),
      raftMessages: each.raftMessage,
      raftFrames: each.frame,
      syncs: each.sync,
    }
  }
}
