/** `karst bench scale-out` on real processes: the throughput of 12 stores over that of 3. bench/README.md describes the method. */
import { join, resolve } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { usableCores } from '../../src/runtime/process/cpu-limit.js'
import { describe, machineFacts } from '../harness/machine.js'
import type { BenchOptions } from '../harness/options.js'
import { withDefaults, type RunContext } from '../harness/run-context.js'
import { printSection } from '../harness/section.js'
import type { LoadJob } from './clients.js'
import { openCpuCaps, pinToCores, type CpuCaps } from './cpu-caps.js'
import { addNode, idleCost, tsoCeiling } from './extras.js'
import { measure, operatorsSince, placementOf, spreadLoad } from './measure.js'
import { NodeCluster } from './node-cluster.js'
import { awaitRest, splitAndScatter } from './placement.js'
import { sectionOf, verdictOf, type Results, type SizeResult } from './report.js'
import { growthCapFactor, rows, uncappedCoresMin, type Row } from './rows.js'
import { stepReporter, type ReportStep } from './steps.js'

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
/** Work that takes 80 ms on a whole core, such as a full garbage collection, stalls a capped store for the default election timeout. */
export const patientElections = 'raftstore.raft-election-timeout-ticks=50'

export type ScaleOutOptions = BenchOptions & { readonly capWith?: 'cgroup' | 'signals' | 'none' }

/** @param parts  names from `scaleOutParts` */
export async function runScaleOut(
  parts: readonly string[],
  options: ScaleOutOptions,
  context: RunContext,
): Promise<void> {
  const facts = describe(machineFacts(resolve(options.dir)))
  const run = new ScaleOut(options, context)
  try {
    await run.run(parts)
  } finally {
    // The parts that have finished are reported even if a later one fails or is interrupted.
    printSection(sectionOf(run.results), facts, options, context)
    await run.close()
  }
  if (run.hasFailed) process.exitCode = 1
}

function shareOf({ storeCpu, capWith }: ScaleOutOptions): number | undefined {
  if (capWith === 'none') return undefined
  const isLarge = usableCores() >= uncappedCoresMin && capWith === undefined
  return storeCpu ?? (isLarge ? undefined : Math.min(1, Number((shareOfMachine * usableCores()).toFixed(3))))
}

export class ScaleOut {
  readonly results: Results
  readonly #options: ScaleOutOptions
  readonly #context: RunContext
  readonly #caps: CpuCaps | undefined
  readonly #clusters: NodeCluster[] = []
  readonly #report = stepReporter()

  constructor(options: ScaleOutOptions, context: RunContext) {
    this.#options = withDefaults(options, defaults, context)
    this.#context = context
    const share = shareOf(options)
    const caps = (this.#caps =
      share === undefined || options.capWith === 'none' ? undefined : openCpuCaps(share, options.capWith))
    this.results = { cap: caps && { share: share!, method: caps.method }, rows: [], failed: 0 }
  }

  get hasFailed(): boolean {
    const { failed, growth, rows: measured } = this.results
    const isStuck = growth !== undefined && growth.seconds === undefined
    return failed > 0 || isStuck || !measured.every(row => verdictOf(row).isMet)
  }

  async run(parts: readonly string[]): Promise<void> {
    const { results } = this
    const { signal } = this.#context
    const measured = rows.filter(row => parts.includes(row.name))
    const large = await this.#start(storesPerNode.large)
    if (parts.includes('idle')) results.idle = await this.#step('measuring idle stores', () => idleCost(large, signal))
    if (parts.includes('tso')) results.tso = await this.#step('requesting timestamps', () => tsoCeiling(large, signal))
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
    if (this.results.failed > failedBefore)
      process.stderr.write(`${this.results.failed - failedBefore} operations failed\n`)
  }

  async close(): Promise<void> {
    for (const cluster of this.#clusters) {
      this.#caps?.set(cluster.storePids, undefined)
      await cluster.stop()
    }
    this.#caps?.close()
  }

  #step<T>(what: string, work: () => Promise<T>): Promise<T> {
    this.#report(what)
    return work()
  }

  #cap(pids: readonly number[], factor = 1): void {
    this.#caps?.set(pids, factor * this.results.cap!.share)
  }
  #pin(pids: readonly number[], first = 0): void {
    if (this.#caps !== undefined) pinToCores(pids, first)
  }
  #sleep(seconds: number): Promise<void> {
    return sleep(1_000 * seconds, undefined, { signal: this.#context.signal })
  }

  #start(stores: number): Promise<NodeCluster> {
    const { dir, set = [], keyspace, seed, valueBytes } = this.#options
    return this.#step(`starting ${3 * stores} stores`, async () => {
      const cluster = await NodeCluster.start({
        folder: join(resolve(dir), `karst-${process.pid}-${stores}`),
        storesPerNode: stores,
        keyspace,
        seed,
        valueBytes,
        settings: [...(this.#caps === undefined ? [] : [patientElections]), ...set],
        clients: Math.ceil(3 * stores * (this.results.cap?.share ?? 1)),
      })
      this.#clusters.push(cluster)
      this.#pin(cluster.storePids)
      return cluster
    })
  }

  /** The keys and the requests in flight grow with the cluster. */
  #job({ stores }: NodeCluster, row: Row): LoadJob {
    const { keyspace, records, inFlight } = this.#options
    const perStore = this.#context.isGiven('inFlight') ? inFlight[0]! : row.inFlight
    return { row: row.name, keyspace, records: records * stores.length, inFlight: perStore * stores.length }
  }

  /** Creates the regions and records, starts the load, and lets PD spread it. @returns the seconds that PD took */
  async #spread(cluster: NodeCluster, row: Row): Promise<number | undefined> {
    const [{ signal }, job] = [this.#context, this.#job(cluster, row)]
    const hasRecords = job.row !== 'txn' && this.results.rows.some(done => done.row.name !== 'txn')
    this.#caps?.set(cluster.storePids, undefined)
    if (!hasRecords) {
      const report: ReportStep = text => {
        this.#report(`${cluster.stores.length} stores: ${text}`)
      }
      await splitAndScatter(cluster, job, report, signal)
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
    await this.#schedule(cluster, 'pause')
    this.#caps?.set(cluster.storePids, undefined)
    const seconds = this.#context.isGiven('warmUp') ? this.#options.warmUp : row.warmUpSeconds
    await this.#sleep((seconds * cluster.stores.length) / (3 * storesPerNode.large))
    this.#cap(cluster.storePids)
    if (this.#caps !== undefined) await this.#sleep(staleReportSeconds)
    await this.#schedule(cluster, 'resume')
  }

  async #schedule({ admin }: NodeCluster, action: 'pause' | 'resume'): Promise<void> {
    await admin.connection.pd.changeScheduling({ action, scheduler: 'all' })
  }

  /**
   * Both clusters are measured at the same time, so that they see the same machine. The load never pauses: a store that resumes runs
   * other code and compiles it, which takes a minute under a cap.
   */
  async #compare(row: Row, small: NodeCluster, large: NodeCluster): Promise<readonly [SizeResult, SizeResult]> {
    const { signal } = this.#context
    const both = <T>(work: (cluster: NodeCluster) => Promise<T>): Promise<[T, T]> =>
      Promise.all([work(small), work(large)])
    const spread = await this.#step(`${row.about}: PD spreads the load`, () => both(one => this.#spread(one, row)))
    await this.#step(`${row.about}: warming up`, () => this.#warmUp(large, row).then(() => this.#warmUp(small, row)))
    await this.#step(`${row.about}: PD settles`, async () => {
      if (this.#caps !== undefined)
        await this.#sleep(this.#context.isGiven('warmUp') ? this.#options.warmUp : cappedWarmUpSeconds)
      await both(cluster => awaitRest(cluster, rest.seconds, rest.secondsMax, signal))
    })
    const startedMs = performance.now()
    const sizes = await this.#step(`${row.about}: measuring`, () =>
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
    const { signal } = this.#context
    const puts = rows[0]!
    const own = this.#job(cluster, puts)
    const job = { ...own, inFlight: own.inFlight * (1 + storesPerNode.small / cluster.stores.length) }
    await this.#step('raw puts before adding a node', async () => {
      if (!hasRunPuts) await this.#spread(cluster, puts)
      await cluster.clients.start(job)
      await this.#warmUp(cluster, puts)
      this.#cap(cluster.storePids, growthCapFactor)
      await awaitRest(cluster, rest.seconds, rest.secondsMax, signal)
    })
    this.results.growth = await this.#step('adding a node', () =>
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
