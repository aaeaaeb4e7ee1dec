/** Observations of a cluster under load. */
import { setTimeout as sleep } from 'node:timers/promises'
import { BenchError, sumOf } from '../harness/figures.js'
import type { BenchOptions } from '../harness/options.js'
import { cpuSeconds } from '../harness/processes.js'
import { metricsOf } from '../systems/karst-cluster.js'
import type { LoadJob } from './clients.js'
import { eventLoopCpuMs, machineTicks } from './cpu-caps.js'
import type { NodeCluster } from './node-cluster.js'
import { regionsOf } from './placement.js'

/** What a cluster did in one window of time. */
export interface Window {
  readonly perSecond: number
  readonly p99Ms: number
  /** The operations that failed, and the regions that were created by splits. */
  readonly failed: number
  readonly splits: number
  /** Each store's CPU time as a share of its cap; without caps, its event loop's as a share of a core. */
  readonly storeShares: readonly number[]
  /** The share of all cores' time that was idle. */
  readonly idleShare: number
  /** Per operation. */
  readonly storeCpuUs: number
  readonly pdCpuUs: number
  readonly clientCpuUs: number
  readonly requests: number
  readonly raftMessages: number
  readonly raftFrames: number
  readonly syncs: number
}

/**
 * A failed operation may have waited for its timeout, and a split stalls its region and invalidates the clients' routes. A saved result
 * may lack both counts.
 */
export const isValidRound = ({ failed = 0, splits = 0 }: Partial<Window>): boolean => failed === 0 && splits === 0

export interface StartedOperator {
  readonly name: string
  /** The scheduler that started it. */
  readonly by: string
  readonly seconds: number
}

const counters = {
  requests: 'transport_requests_total',
  raftMessages: 'raft_messages_sent_total',
  raftFrames: 'transport_raft_frames_sent_total',
  syncs: 'raft_log_syncs_total',
} as const
type Counter = keyof typeof counters

/** Includes threads that have exited. */
const cpuMs = (pid: number): number => 1_000 * cpuSeconds(pid)

async function readCounters({
  stores,
  clients,
}: NodeCluster): Promise<{ readonly done: number; readonly of: (name: Counter) => number }> {
  const pages = await Promise.all(stores.map(metricsOf))
  const of = (name: Counter): number => sumOf(pages.map(page => page(counters[name])))
  return { done: (await clients.count()).done, of }
}

/** Reading /metrics stalls a capped store, which then compiles code for seconds. The windows begin after that. */
const afterMetricsSeconds = 8

interface Rounds extends Pick<BenchOptions, 'rounds' | 'seconds'> {
  /** The time before the first window. */
  readonly leadSeconds?: number
}

/** Measures consecutive windows. The stores' counters are read before the first and after the last, so all windows share their means. */
export async function measure(
  cluster: NodeCluster,
  { rounds, seconds, leadSeconds = Math.min(seconds, afterMetricsSeconds) }: Rounds,
  cap: number | undefined,
  signal: AbortSignal,
): Promise<Window[]> {
  const { clients, storePids, pdPid } = cluster
  const read = async () => ({
    ...(await clients.count()),
    atMs: performance.now(),
    ticks: machineTicks(),
    storesMs: storePids.map(cpuMs),
    loopsMs: storePids.map(eventLoopCpuMs),
    pdMs: cpuMs(pdPid),
    clientsMs: sumOf(clients.pids.map(cpuMs)),
    regionIds: new Set((await regionsOf(cluster)).map(region => region.regionId)),
  })
  cluster.checkStores()
  const first = await readCounters(cluster)
  const readings: Awaited<ReturnType<typeof read>>[] = []
  for (let round = 0; round <= rounds; round++) {
    await sleep(1_000 * (round === 0 ? leadSeconds : seconds), undefined, { signal })
    readings.push(await read())
    cluster.checkStores()
  }
  const last = await readCounters(cluster)
  const each = (name: Counter): number => (last.of(name) - first.of(name)) / (last.done - first.done)
  return readings.slice(1).map((after, round) => {
    const before = readings[round]!
    const [done, ms] = [after.done - before.done, after.atMs - before.atMs]
    if (done === 0)
      throw new BenchError(`no operation completed in ${seconds} s: ${after.firstError ?? 'none failed either'}`)
    const usedMs = (of: 'storesMs' | 'loopsMs'): number[] => after[of].map((total, at) => total - before[of][at]!)
    return {
      perSecond: (1_000 * done) / ms,
      p99Ms: after.p99Ms,
      failed: after.failed - before.failed,
      splits: [...after.regionIds].filter(id => !before.regionIds.has(id)).length,
      storeShares: usedMs(cap === undefined ? 'loopsMs' : 'storesMs').map(used => used / ms / (cap ?? 1)),
      idleShare: (after.ticks.idle - before.ticks.idle) / (after.ticks.all - before.ticks.all),
      storeCpuUs: (1_000 * sumOf(usedMs('storesMs'))) / done,
      pdCpuUs: (1_000 * (after.pdMs - before.pdMs)) / done,
      clientCpuUs: (1_000 * (after.clientsMs - before.clientsMs)) / done,
      requests: each('requests'),
      raftMessages: each('raftMessages'),
      raftFrames: each('raftFrames'),
      syncs: each('syncs'),
    }
  })
}

const placementSecondsMax = 90
/** Hot regions are reported with the stores' heartbeats, so until then PD may still list those of the previous load. */
const reportSeconds = 6

/** The cluster's regions, and the requests per second that each store leads. */
export async function placementOf(
  cluster: NodeCluster,
): Promise<{ readonly regions: number; readonly requests: readonly number[] }> {
  const hot = await cluster.admin.connection.pd.getHotRegions()
  const requests = cluster.stores.map(({ storeId }) =>
    sumOf(hot.filter(one => one.storeId === storeId).map(one => one.reads + one.writes)),
  )
  return { regions: (await regionsOf(cluster)).length, requests }
}

/**
 * Starts the load, and waits until every store leads half the mean load or more. The requests in flight grow with the number of stores
 * that serve them, because one store would take too long to respond to all.
 * @returns the seconds that this took; undefined if it did not happen
 */
export async function spreadLoad(cluster: NodeCluster, job: LoadJob, signal: AbortSignal): Promise<number | undefined> {
  const loadFor = (stores: number): Promise<void> =>
    cluster.clients.start({ ...job, inFlight: (job.inFlight * stores) / cluster.stores.length })
  const startedMs = performance.now()
  await loadFor(1)
  await sleep(1_000 * (reportSeconds - 1), undefined, { signal })
  for (;;) {
    await sleep(1_000, undefined, { signal })
    const [{ requests }, seconds] = [await placementOf(cluster), (performance.now() - startedMs) / 1_000]
    const isSpread = Math.min(...requests) > sumOf(requests) / requests.length / 2
    const isOver = isSpread || seconds >= placementSecondsMax
    await loadFor(isOver ? requests.length : sumOf(requests) / Math.max(1, ...requests))
    if (isOver) return isSpread ? seconds : undefined
  }
}

/** The operators that PD has started since a time of `performance.now()`, oldest first. `seconds` counts from that time. */
export async function operatorsSince({ admin }: NodeCluster, sinceMs: number): Promise<readonly StartedOperator[]> {
  const records = await admin.connection.pd.getOperators([])
  const passedMs = performance.now() - sinceMs
  return records
    .map(({ name, by, startedMsAgo }) => ({ name, by, seconds: Math.round((passedMs - startedMsAgo) / 1_000) }))
    .filter(({ seconds }) => seconds >= 0)
    .sort((left, right) => left.seconds - right.seconds)
}
