/** `karst bench scale-out` on real processes: the throughput of 12 stores over that of 3. bench/README.md describes the method. */
import { usableCores } from '../../src/runtime/process/cpu-limit.js'
import { wait, withDefaults, type Bench } from '../harness/bench.js'
import type { BenchOptions } from '../harness/options.js'
import { say, step } from '../harness/progress.js'
import { printSection } from '../harness/section.js'
import { patientElections } from '../systems/karst-cluster.js'
import type { LoadJob } from './clients.js'
import { openCpuCaps, pinToCores, type CpuCaps } from './cpu-caps.js'
import { addNode, idleCost, tsoCeiling } from './extras.js'
import { measure, operatorsSince, placementOf, spreadLoad } from './measure.js'
import { NodeCluster } from './node-cluster.js'
import { awaitRest, splitAndScatter } from './placement.js'
import { sectionOf, type Results, type SizeResult } from './report.js'
import { growthCapFactor, rows, uncappedCoresMin, type Row } from './rows.js'

const storesPerNode = { small: 1, large: 4 }
/** Under gets the clients take as much CPU time as the 15 stores, and the machine must keep idle time. */
const shareOfMachine = 0.03
/** `records` is for each store. */
const defaults = { seconds: 14, rounds: 9, records: 4_000 }
/** A store that runs code for the first time has this multiple of its cap. Compiling takes seconds of CPU time, and would stall it. */
const coldCapFactor = 4
const coldSecondsMax = 40
/** PD needs `seconds` to measure the stores and start to improve a placement. It may take several such passes. */
const rest = { seconds: 25, secondsMax: 180 }
const firstMovesSecondsMax = 60
/** A store reports every 5 s on the last 5 s, so PD has figures from without the caps for this long after they are set. */
const staleReportSeconds = 11
/** Under their caps the stores run other code, such as that for slow requests, and compile it for about this long. */
const cappedWarmUpSeconds = 60

/** @param parts  names from `scaleOutParts` */
export async function runScaleOut(bench: Bench, parts: readonly string[]): Promise<void> {
  const run = new ScaleOut(bench)
  await run.run(parts).finally(() => printSection(bench, sectionOf(run.results)))
}

function shareOf({ storeCpu, capWith }: BenchOptions): number | undefined {
  if (capWith === 'none') return undefined
  const isLarge = usableCores() >= uncappedCoresMin && capWith === undefined
  return storeCpu ?? (isLarge ? undefined : Math.min(1, Number((shareOfMachine * usableCores()).toFixed(3))))
}

export class ScaleOut {
  readonly results: Results
  readonly #options: BenchOptions
  readonly #caps: CpuCaps | undefined
  readonly #clusters: NodeCluster[] = []

  constructor(readonly bench: Bench) {
    this.#options = withDefaults(bench, defaults).options
    const share = shareOf(bench.options)
    const caps = (this.#caps = share === undefined ? undefined : openCpuCaps(bench, share))
    this.results = { cap: caps && { share: share!, method: caps.method }, rows: [], failed: 0 }
  }

  async run(parts: readonly string[]): Promise<void> {
    const { results } = this
    const { signal } = this.bench
    const measured = rows.filter(row => parts.includes(row.name))
    const large = await this.#start(storesPerNode.large)
    if (parts.includes('idle')) results.idle = await step('measuring idle stores', () => idleCost(large, signal))
    if (parts.includes('tso')) results.tso = await step('requesting timestamps', () => tsoCeiling(large, signal))
    if (measured.length === 0 && !parts.includes('add-node')) return
    const small = await this.#start(storesPerNode.small)
    for (const row of measured) results.rows.push({ row, sizes: await this.#compare(row, small, large) })
    if (parts.includes('add-node')) await this.#grow(small, parts.includes('put'))
  }

  async #stopLoads(): Promise<void> {
    const counts = await Promise.all(this.#clusters.map(({ clients }) => clients.stop()))
    const failedBefore = this.results.failed
    this.results.failed = counts.reduce((sum, { failed }) => sum + failed, 0)
    this.results.firstError = counts.find(({ failed }) => failed > 0)?.firstError
    if (this.results.failed > failedBefore) say(`${this.results.failed - failedBefore} operations failed`)
  }

  #cap(pids: readonly number[], factor = 1): void {
    this.#caps?.set(pids, factor * this.results.cap!.share)
  }
  #pin(pids: readonly number[], first = 0): void {
    if (this.#caps !== undefined) pinToCores(pids, first)
  }
  #sleep(seconds: number): Promise<void> {
    return wait(this.bench, 1_000 * seconds)
  }

  #start(stores: number): Promise<NodeCluster> {
    return step(`starting ${3 * stores} stores`, async () => {
      const cluster = await NodeCluster.start(this.bench, {
        storesPerNode: stores,
        settings: this.#caps === undefined ? [] : [patientElections],
        clients: Math.ceil(3 * stores * (this.results.cap?.share ?? 1)),
      })
      this.bench.teardown(() => this.#caps?.set(cluster.storePids, undefined))
      this.#clusters.push(cluster)
      this.#pin(cluster.storePids)
      return cluster
    })
  }

  /** The keys and the requests in flight grow with the cluster. */
  #job({ stores }: NodeCluster, row: Row): LoadJob {
    const { keyspace, records, inFlight } = this.#options
    const perStore = this.bench.isGiven('inFlight') ? inFlight[0]! : row.inFlight
    return { row: row.name, keyspace, records: records * stores.length, inFlight: perStore * stores.length }
  }

  /** Creates the regions and records, starts the load, and lets PD spread it. @returns the seconds that PD took */
  async #spread(cluster: NodeCluster, row: Row): Promise<number | undefined> {
    const [{ signal }, job] = [this.bench, this.#job(cluster, row)]
    const hasRecords = job.row !== 'txn' && this.results.rows.some(done => done.row.name !== 'txn')
    this.#caps?.set(cluster.storePids, undefined)
    if (!hasRecords) {
      await splitAndScatter(cluster, job, text => say(`${cluster.stores.length} stores: ${text}`), signal)
      await cluster.clients.fill(job)
    }
    this.#cap(cluster.storePids, hasRecords ? 1 : coldCapFactor)
    // With the larger caps the machine can be the limit, so that no store is busy enough for PD to continue.
    const timer = setTimeout(() => {
      this.#cap(cluster.storePids)
    }, 1_000 * coldSecondsMax)
    const seconds = await spreadLoad(cluster, job, signal).finally(() => {
      clearTimeout(timer)
    })
    if (!hasRecords) await awaitRest(cluster, 2, firstMovesSecondsMax, signal)
    this.#cap(cluster.storePids)
    return seconds
  }

  /**
   * Continues the load without caps, so that the stores finish compiling. They then compete for the cores, which PD would take for
   * differences in load, so it is paused meanwhile. The time is in proportion to the number of stores.
   */
  async #warmUp(cluster: NodeCluster, row: Row): Promise<void> {
    await cluster.admin.schedule('pause', 'all')
    this.#caps?.set(cluster.storePids, undefined)
    const seconds = this.bench.isGiven('warmUp') ? this.#options.warmUp : row.warmUpSeconds
    await this.#sleep((seconds * cluster.stores.length) / (3 * storesPerNode.large))
    this.#cap(cluster.storePids)
    if (this.#caps !== undefined) await this.#sleep(staleReportSeconds)
    await cluster.admin.schedule('resume', 'all')
  }

  /**
   * Both clusters are measured at the same time, so that they see the same machine. The load never pauses: a store that resumes runs
   * other code and compiles it, which takes a minute under a cap.
   */
  async #compare(row: Row, small: NodeCluster, large: NodeCluster): Promise<readonly [SizeResult, SizeResult]> {
    const { signal } = this.bench
    const both = <T>(work: (cluster: NodeCluster) => Promise<T>): Promise<[T, T]> =>
      Promise.all([work(small), work(large)])
    const spread = await step(`${row.about}: PD spreads the load`, () => both(one => this.#spread(one, row)))
    await step(`${row.about}: warming up`, () => this.#warmUp(large, row).then(() => this.#warmUp(small, row)))
    await step(`${row.about}: PD settles`, async () => {
      if (this.#caps !== undefined)
        await this.#sleep(this.bench.isGiven('warmUp') ? this.#options.warmUp : cappedWarmUpSeconds)
      await both(cluster => awaitRest(cluster, rest.seconds, rest.secondsMax, signal))
    })
    const startedMs = performance.now()
    const sizes = await step(`${row.about}: measuring`, () =>
      both(
        async (cluster): Promise<SizeResult> => ({
          stores: cluster.stores.length,
          inFlight: this.#job(cluster, row).inFlight,
          spreadSeconds: spread[cluster === small ? 0 : 1],
          placement: await placementOf(cluster),
          windows: await measure(cluster, this.#options, this.results.cap?.share, signal),
          operators: await operatorsSince(cluster, startedMs),
        }),
      ),
    )
    await this.#stopLoads()
    return sizes
  }

  /** The load is that of the larger cluster from the start, so that the node is the only change. */
  async #grow(cluster: NodeCluster, hasRunPuts: boolean): Promise<void> {
    const { signal } = this.bench
    const puts = rows[0]!
    const own = this.#job(cluster, puts)
    const job = { ...own, inFlight: own.inFlight * (1 + storesPerNode.small / cluster.stores.length) }
    await step('raw puts before adding a node', async () => {
      if (!hasRunPuts) await this.#spread(cluster, puts)
      await cluster.clients.start(job)
      await this.#warmUp(cluster, puts)
      this.#cap(cluster.storePids, growthCapFactor)
      await awaitRest(cluster, rest.seconds, rest.secondsMax, signal)
    })
    this.results.growth = await step('adding a node', () =>
      addNode(
        cluster,
        pids => {
          this.#pin(pids, cluster.stores.length - pids.length)
          this.#cap(pids, growthCapFactor)
        },
        signal,
      ),
    )
    await this.#stopLoads()
  }
}
