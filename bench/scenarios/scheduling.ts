/** What clients see while PD moves regions. The size of the data is --records times --value-bytes. */
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { defaultScheduleConfig } from '../../src/pd/core/schedule/config.js'
import { spreadOf } from '../../src/sim/pd-model/model.js'
import type { StoreStatus } from '../../src/wire/schedule-messages.js'
import { buildShim } from '../harness/fault-io.js'
import { limitCpu } from '../harness/cpu-share.js'
import { BenchError } from '../harness/figures.js'
import { untilReady } from '../systems/karst-cluster.js'
import { MovingCluster, type MovingPlan } from '../systems/moving-cluster.js'
import type { BenchOptions } from '../harness/options.js'
import { pause } from '../harness/processes.js'
import type { RunContext } from '../harness/run-context.js'
import { Rng, ScrambledZipf } from '../workloads/zipf.js'

const regionBytesMax = 16 << 20
const regionsMin = 64

/** YCSB-B over regions of 16 MiB; smaller ones where there would be too few to balance. */
export function ycsbB({ records, valueBytes, theta, seed }: BenchOptions): MovingPlan {
  const zipf = new ScrambledZipf(records, theta, new Rng(seed))
  const kib = Math.max(64, Math.floor(Math.min(regionBytesMax, (records * valueBytes) / regionsMin) / 1_024))
  return {
    flags: ['--set', `coprocessor.region-split-size=${kib}KiB`],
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

export async function runRebalance(options: BenchOptions, context: RunContext): Promise<void> {
  await MovingCluster.run(options, context, ycsbB(options), async cluster => {
    const {
      processes,
      connection: { pd },
    } = cluster
    await cluster.phase('leaders spread', () => untilBalanced(cluster, 3))
    await cluster.steady('quiet')
    processes.launch(processes.stores[3]!)
    const added = await cluster.phase('a store is added', () => untilBalanced(cluster, 4))
    await pd.putStore({ ...(await pd.getStores())[0]!, state: 'offline' })
    const removed = await cluster.phase('a store is removed', () => untilBalanced(cluster, 3))
    return [`added: ${added}`, `removed: ${removed}`, await cluster.audit()]
  })
}

export async function runRolling(options: BenchOptions, context: RunContext): Promise<void> {
  await MovingCluster.run(options, context, { ...ycsbB(options), writeShare: 0.5, members: 3 }, async cluster => {
    const { processes } = cluster
    await cluster.phase('leaders spread', () => untilBalanced(cluster, 3))
    await cluster.steady('quiet')
    for (let round = 0; round < options.rounds; round++) {
      for (const [name, nodes] of [
        ['PD members', processes.members],
        ['stores', processes.stores.slice(0, 3)],
      ] as const) {
        await cluster.phase(name, async () => {
          for (const node of nodes) {
            if ((await processes.stop(node)) !== 0)
              throw new BenchError(`${node.kind} ${node.index} did not stop cleanly:\n${processes.tail(node)}`)
            processes.launch(node)
            await untilReady(node)
          }
        })
      }
    }
    return ['each node gets SIGTERM and is restarted; the next one follows when /ready succeeds']
  })
}

export async function runHotSpot(options: BenchOptions, context: RunContext): Promise<void> {
  const zipf = new ScrambledZipf(options.records, options.theta, new Rng(options.seed))
  // Not scrambled: the hot records are neighbours, in one region.
  await MovingCluster.run(
    options,
    context,
    { flags: [], nextRecord: () => zipf.nextRank(), writeShare: 0.05 },
    async cluster => {
      const { pd } = cluster.connection
      const requests = async (): Promise<string> =>
        (await pd.getScheduling()).stores.map(store => store.requests).join('/')
      const stores = cluster.processes.stores.flatMap(node => node.child ?? [])
      const endLimit = options.storeCpu === undefined ? undefined : limitCpu(stores, options.storeCpu)
      try {
        // So that "before" is as warm as "afterwards".
        await pd.changeScheduling({ action: 'pause', scheduler: 'all' })
        await cluster.phase('warm-up, PD paused', () => pause(15_000))
        await cluster.steady('hot spot')
        const before = await requests()
        await pd.changeScheduling({ action: 'resume', scheduler: 'all' })
        await cluster.phase('PD rebalancing', () => pause(Math.max(30_000, 105_000 - 2_000 * options.seconds)))
        await cluster.steady('afterwards')
        return [`requests/s by store: ${before}, then ${await requests()}`]
      } finally {
        endLimit?.()
      }
    },
  )
}

export async function runSlowStore(options: BenchOptions, context: RunContext): Promise<void> {
  const control = (folder: string): string => join(folder, 'disk-control')
  const firstStore: MovingPlan['firstStore'] = folder => ({
    environment: { LD_PRELOAD: buildShim(folder), KARST_SHIM_CONTROL: control(folder) },
  })
  await MovingCluster.run(options, context, { ...ycsbB(options), writeShare: 0.5, firstStore }, async cluster => {
    await cluster.phase('leaders spread', () => untilBalanced(cluster, 3))
    await cluster.phase('quiet', () => pause(1_000 * Math.min(30, options.seconds)))
    const id = await cluster.storeIdAt(0)
    const leadersOf = (stores: readonly StoreStatus[]): number => stores.find(store => store.storeId === id)!.leaders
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
    return [`afterwards the slow store led ${most} regions at most`]
  })
}
