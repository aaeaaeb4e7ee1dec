/** What clients see while PD moves regions. The size of the data is --records times --value-bytes. */
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { defaultScheduleConfig } from '../../src/pd/core/schedule/config.js'
import { spreadOf } from '../../src/sim/pd-model/model.js'
import type { StoreStatus } from '../../src/wire/schedule-messages.js'
import { eachRound, type Bench } from '../harness/bench.js'
import { buildShim } from '../harness/fault-io.js'
import type { BenchOptions } from '../harness/options.js'
import { pause } from '../harness/processes.js'
import { signalCaps } from '../scale-out/cpu-caps.js'
import { MovingCluster, type MovingPlan } from '../systems/moving-cluster.js'
import { Rng, ScrambledZipf } from '../workloads/zipf.js'

const regionBytesMax = 16 << 20
const regionsMin = 64
/** The unused CPU time that a capped event loop may keep. */
const hotSpotSavedMs = 20

/** YCSB-B over regions of 16 MiB; smaller ones where there would be too few to balance. */
export function ycsbB({ records, valueBytes, theta, seed }: BenchOptions): MovingPlan {
  const zipf = new ScrambledZipf(records, theta, new Rng(seed))
  const kib = Math.max(64, Math.floor(Math.min(regionBytesMax, (records * valueBytes) / regionsMin) / 1_024))
  return {
    settings: [`coprocessor.region-split-size=${kib}KiB`],
    nextRecord: () => zipf.next(),
    writeShare: 0.05,
  }
}

/** Within 10 %, or within PD's tolerance, which is more for few regions. The table shows what it came to. */
function isBalanced(stores: readonly StoreStatus[]): boolean {
  const isClose = (counts: readonly number[]): boolean =>
    Math.max(...counts) - Math.min(...counts) <= defaultScheduleConfig.tolerantRegions
  const leaders = stores.map(store => store.leaders)
  return (
    stores.every(store => store.state === 'serving' && store.leaders > 0) &&
    (spreadOf(leaders) <= 0.1 || isClose(leaders)) &&
    (spreadOf(stores.map(store => store.regionBytes)) <= 0.1 || isClose(stores.map(store => store.regions)))
  )
}

/** Until so many stores are balanced. @returns the time left that PD told half way, beside what it took */
export async function untilBalanced(cluster: MovingCluster, count: number): Promise<string> {
  const seen = { reported: '', atMs: 0, lastMs: 0 }
  await cluster.until('the stores are balanced', stores => {
    const progress = stores.find(store => store.progress !== undefined)?.progress
    if (progress !== undefined) seen.lastMs = performance.now()
    if (progress !== undefined && progress.percent >= 50 && seen.reported === '') {
      seen.reported = `at ${progress.percent} % PD estimated ${progress.secondsLeft} s left`
      seen.atMs = seen.lastMs
    }
    return stores.length === count && isBalanced(stores)
  })
  return seen.reported === ''
    ? 'no progress was seen'
    : `${seen.reported}; it took ${((seen.lastMs - seen.atMs) / 1_000).toFixed(1)} s`
}

export async function runRebalance(bench: Bench): Promise<void> {
  const cluster = await MovingCluster.start(bench, ycsbB(bench.options))
  const [{ processes }, { pd }] = [cluster, cluster.connection]
  await cluster.phase('leaders spread', () => untilBalanced(cluster, 3))
  await cluster.steady('quiet')
  processes.launch(processes.stores[3]!)
  const added = await cluster.phase('a store is added', () => untilBalanced(cluster, 4))
  await pd.putStore({ ...(await pd.getStores())[0]!, state: 'offline' })
  const removed = await cluster.phase('a store is removed', () => untilBalanced(cluster, 3))
  cluster.report([`added: ${added}`, `removed: ${removed}`, await cluster.audit()])
}

export async function runRolling(bench: Bench): Promise<void> {
  const cluster = await MovingCluster.start(bench, { ...ycsbB(bench.options), writeShare: 0.5, members: 3 })
  const { karst, processes } = cluster
  await cluster.phase('leaders spread', () => untilBalanced(cluster, 3))
  await cluster.steady('quiet')
  for (const _ of eachRound(bench, 'rolling')) {
    await cluster.phase('PD members', () => karst.restartInTurn(processes.members))
    await cluster.phase('stores', () => karst.restartInTurn(processes.stores.slice(0, 3)))
  }
  cluster.report(['each node gets SIGTERM and is restarted; the next one follows when /ready succeeds'])
}

export async function runHotSpot(bench: Bench): Promise<void> {
  const { records, theta, seed, storeCpu, seconds } = bench.options
  const zipf = new ScrambledZipf(records, theta, new Rng(seed))
  // Not scrambled: the hot records are neighbours, in one region.
  const cluster = await MovingCluster.start(bench, { nextRecord: () => zipf.nextRank(), writeShare: 0.05 })
  const { karst } = cluster
  const requests = async (): Promise<string> =>
    (await karst.connection.pd.getScheduling()).stores.map(store => store.requests).join('/')
  if (storeCpu !== undefined) {
    const caps = signalCaps(hotSpotSavedMs)
    bench.teardown(() => caps.close())
    caps.set(karst.storePids, storeCpu, true)
  }
  // So that "before" is as warm as "afterwards".
  await karst.schedule('pause', 'all')
  await cluster.phase('warm-up, PD paused', () => pause(15_000))
  await cluster.steady('hot spot')
  const before = await requests()
  await karst.schedule('resume', 'all')
  await cluster.phase('PD rebalancing', () => pause(Math.max(30_000, 105_000 - 2_000 * seconds)))
  await cluster.steady('afterwards')
  cluster.report([`requests/s by store: ${before}, then ${await requests()}`])
}

export async function runSlowStore(bench: Bench): Promise<void> {
  const { options } = bench
  const control = (folder: string): string => join(folder, 'disk-control')
  const firstStore: MovingPlan['firstStore'] = folder => ({
    environment: { LD_PRELOAD: buildShim(folder), KARST_SHIM_CONTROL: control(folder) },
  })
  const cluster = await MovingCluster.start(bench, { ...ycsbB(options), writeShare: 0.5, firstStore })
  await cluster.phase('leaders spread', () => untilBalanced(cluster, 3))
  await cluster.phase('quiet', () => pause(1_000 * Math.min(30, options.seconds)))
  const { storeId } = await cluster.karst.storeOf(cluster.processes.stores[0]!)
  const leadersOf = (stores: readonly StoreStatus[]): number => stores.find(store => store.storeId === storeId)!.leaders
  writeFileSync(control(cluster.processes.folder), 'syncDelayMs 50\n')
  await cluster.phase('+50 ms, until evicted', () =>
    cluster.until('the slow store leads nothing', stores => leadersOf(stores) === 0),
  )
  const untilMs = performance.now() + 1_000 * options.seconds
  let most = 0
  await cluster.phase('+50 ms, afterwards', () =>
    cluster.until('the time is over', stores => {
      most = Math.max(most, leadersOf(stores))
      return performance.now() >= untilMs
    }),
  )
  cluster.report([`afterwards the slow store led ${most} regions at most`])
}
