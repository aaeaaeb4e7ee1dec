import { BenchError, type LoadFigures } from '../harness/figures.js'
import type { BenchOptions } from '../harness/options.js'
import { cpuSecondsOf, inParallel, pause } from '../harness/processes.js'
import { clientTarget, valueMaker, type LoadTarget } from '../systems/client-target.js'
import type { KarstCluster } from '../systems/karst-cluster.js'
import { runLoad } from '../workloads/load.js'
import { keyOf, type Operation } from '../workloads/workloads.js'
import { Rng } from '../workloads/rng.js'
import { fewRegions } from './parts.js'

export type KeyMode = 'raw' | 'txn'
export type Work = 'get' | 'put' | 'txn-write-2'
export type Reach = 'few' | 'all'

export interface LoadCost extends LoadFigures {
  readonly messagesPerOperation: number
  /** The CPU time of PD and the stores for one operation. */
  readonly serverCpuUs: number
}

/** On average. Gets on few regions read as many keys as those on all, so that the engine's caches favour neither. */
const readKeysPerRegion = 8
/** So many that transactions on few regions do not conflict either. */
const writtenKeysPerRegion = 1_000_000
const setUpLanes = 64
const transferLanes = 256
const setUpMsMax = 600_000
/** Longer than a region stays awake by default. */
const settleMsMax = 8_000
const settlePollMs = 600
const messagesMetric = 'raft_messages_sent_total'

const keyIn = (region: number, at: number): string => `${keyOf(region)}/${at}`

/** A cluster whose raw or transactional keys are split into `--regions` regions, and the loads on it. */
export class SpreadCluster {
  readonly options: BenchOptions
  readonly #rng: Rng
  readonly #makeValue: () => Uint8Array
  readonly #target: LoadTarget
  readonly #regions: Readonly<Record<Reach, readonly number[]>>

  constructor(
    readonly cluster: KarstCluster,
    readonly mode: KeyMode,
  ) {
    const { regions, seed, valueBytes } = (this.options = cluster.bench.options)
    this.#rng = new Rng(seed)
    this.#makeValue = valueMaker(valueBytes, '', seed)
    this.#target = clientTarget(cluster.client, this.#makeValue)
    this.#regions = {
      few: Array.from({ length: fewRegions }, (_, at) => Math.floor((at * regions) / fewRegions)),
      all: Array.from({ length: regions }, (_, at) => at),
    }
  }

  /** Creates the regions, balances their leaders, and writes the keys that gets read. */
  async prepare(): Promise<void> {
    const { cluster, mode } = this
    const boundaries = this.#regions.all.slice(1).map(keyOf)
    await (mode === 'raw' ? cluster.split(boundaries) : cluster.splitTxns(boundaries))
    // One store leads most regions after the splits, and PD moves only a few leaders at a time.
    await cluster.dealLeadersOnce(this.#regions.all.map(keyOf), mode, transferLanes)
    await cluster.leadersSpread()
    await cluster.dealLeaders(this.#regions.few.map(keyOf), mode)
    if (mode === 'txn') return
    for (const regions of Object.values(this.#regions))
      await inParallel(regions.length, setUpLanes, async index => {
        const rowAt = (_: unknown, at: number) => [keyIn(regions[index]!, at), this.#makeValue()] as const
        const rows = Array.from({ length: this.#readKeysIn(regions) }, rowAt)
        await cluster.client.raw.batchPut(rows, { timeoutMs: setUpMsMax, retryUndetermined: true })
      })
  }

  #readKeysIn(regions: readonly number[]): number {
    return Math.ceil((readKeysPerRegion * this.options.regions) / regions.length)
  }

  /** Uses every region once. Afterwards each has a leader, and the client has its route. */
  async visitRegions(): Promise<void> {
    const keys = this.#regions.all.map(keyOf)
    if (this.mode === 'raw') return await this.cluster.writeEach(keys)
    await inParallel(keys.length, setUpLanes, async at => {
      await this.cluster.client.snapshot().get(keys[at]!, { timeoutMs: setUpMsMax })
    })
  }

  async measureLoad(work: Work, reach: Reach): Promise<LoadCost> {
    const { warmUp, seconds, inFlight } = this.options
    const operate = (): Promise<void> => this.#target.run(this.#operation(work, this.#regions[reach]))
    const load = { inFlight: inFlight[0]!, signal: this.cluster.bench.signal }
    await this.#settle()
    if (warmUp > 0) await runLoad(operate, { ...load, seconds: warmUp })
    const { result, messages, cpuUs } = await this.#metered(() => runLoad(operate, { ...load, seconds }))
    const { operations, firstError } = result
    if (operations === 0) throw new BenchError(`no ${work} succeeded: ${firstError}`)
    return { ...result, messagesPerOperation: messages / operations, serverCpuUs: cpuUs / operations }
  }

  #operation(work: Work, regions: readonly number[]): Operation {
    const region = regions[this.#rng.below(regions.length)]!
    if (work === 'get') return { kind: 'get', key: keyIn(region, this.#rng.below(this.#readKeysIn(regions))) }
    const at = this.#rng.below(writtenKeysPerRegion)
    if (work === 'put') return { kind: 'put', key: keyIn(region, at) }
    return { kind: 'txn', does: 'write', keys: [keyIn(region, at), keyIn(region, at + 1)] }
  }

  /** Lets the regions that the last load woke become quiet, so that the next measurement does not count their heartbeats. */
  async #settle(): Promise<void> {
    const untilMs = performance.now() + settleMsMax
    while (performance.now() < untilMs) {
      const { messages } = await this.#metered(() => pause(settlePollMs))
      if (messages === 0) return
    }
  }

  /** What the servers spend during `work`. The CPU time excludes that of serving the metrics. */
  async #metered<T>(work: () => Promise<T>): Promise<{ result: T; messages: number; cpuUs: number }> {
    const { cluster } = this
    const messagesBefore = await cluster.sumOf(messagesMetric)
    const cpuBefore = cpuSecondsOf(cluster.pids)
    const result = await work()
    const cpuUs = 1e6 * (cpuSecondsOf(cluster.pids) - cpuBefore)
    cluster.bench.signal.throwIfAborted()
    cluster.throwIfCrashed()
    return { result, messages: (await cluster.sumOf(messagesMetric)) - messagesBefore, cpuUs }
  }
}
