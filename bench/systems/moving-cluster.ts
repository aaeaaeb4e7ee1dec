import { randomBytes } from 'node:crypto'
import { spreadOf } from '../../src/sim/pd-model/model.js'
import type { ProcessCluster } from '../../src/verify/process-cluster.js'
import type { StoreStatus } from '../../src/wire/schedule-messages.js'
import type { Bench } from '../harness/bench.js'
import { BenchError } from '../harness/figures.js'
import type { BenchOptions } from '../harness/options.js'
import { inParallel, loadWhile, pause } from '../harness/processes.js'
import { say } from '../harness/progress.js'
import type { Cells } from '../harness/section.js'
import { Rng } from '../workloads/rng.js'
import { keyOf } from '../workloads/workloads.js'
import { anyDiskUsage, KarstCluster, untilReady, type ClusterPlan } from './karst-cluster.js'

const waitMsMax = 3_600_000
const fillBatchBytes = 256 << 10
const writeShare = 0.05

export interface Failure {
  readonly phase: string
  readonly error: unknown
}

/** Three stores, a fourth that may be started, and a load that is measured phase by phase while PD moves regions. */
export class MovingCluster {
  /** One for each phase. */
  readonly rows: Cells[] = []
  /** The requests of the load that have failed. */
  readonly failures: Failure[] = []
  readonly processes: ProcessCluster
  readonly options: BenchOptions
  readonly #noise: Buffer
  readonly #rng: Rng

  private constructor(readonly karst: KarstCluster) {
    this.processes = karst.processes
    this.options = karst.bench.options
    this.#noise = randomBytes((1 << 20) + this.options.valueBytes)
    this.#rng = new Rng(this.options.seed)
  }

  static async start(bench: Bench, plan: ClusterPlan): Promise<MovingCluster> {
    const pdSettings = [...anyDiskUsage, ...(plan.pdSettings ?? [])]
    const karst = await KarstCluster.prepare(bench, { ...plan, stores: 4, pdSettings })
    const { processes } = karst
    karst.launch(processes.members)
    karst.launch(processes.stores.slice(0, 3))
    await untilReady(processes.pd)
    const cluster = new MovingCluster(karst)
    await cluster.until(
      'three stores have the region',
      stores => stores.filter(store => store.regions > 0).length === 3,
    )
    return cluster
  }

  /** Always the same for a record, so that the load does not change the data. */
  #valueOf(record: number): Uint8Array {
    const from = (record * 7_919) % (1 << 20)
    return this.#noise.subarray(from, from + this.options.valueBytes)
  }

  /** Writes all records. @param order  the record to write at each position; default: ascending */
  async fill(inFlight: number, order = (position: number): number => position): Promise<void> {
    const { records, valueBytes } = this.options
    const batch = Math.min(1_000, Math.ceil(fillBatchBytes / valueBytes))
    await inParallel(Math.ceil(records / batch), inFlight, async index => {
      if (this.karst.bench.signal.aborted) return
      const first = index * batch
      const pairs = Array.from({ length: Math.min(batch, records - first) }, (_, at) => order(first + at)).map(
        record => ({ key: keyOf(record), value: this.#valueOf(record) }),
      )
      await this.karst.client.raw.batchPut(pairs, { timeoutMs: 60_000, retryUndetermined: true })
    })
  }

  /** Reads all data, and compares each row with what was written. @returns that in words @throws BenchError */
  async audit(): Promise<string> {
    let record = 0
    for await (const { key, value } of this.karst.client.raw.scan()) {
      const isSame = Buffer.from(key).toString() === keyOf(record) && Buffer.compare(value, this.#valueOf(record)) === 0
      if (!isSame)
        throw new BenchError(`the data has changed at ${keyOf(record)}: found ${Buffer.from(key).toString()}`)
      record++
    }
    if (record !== this.options.records) throw new BenchError(`${record} of ${this.options.records} rows are left`)
    return `verified: all ${record} rows are unchanged`
  }

  /** @throws BenchError */
  async until(what: string, isSo: (stores: readonly StoreStatus[]) => boolean): Promise<void> {
    for (const untilMs = performance.now() + waitMsMax; ; await pause(250)) {
      if (isSo((await this.karst.connection.pd.getScheduling()).stores.filter(store => store.state !== 'removed')))
        return
      if (this.karst.bench.signal.aborted || performance.now() > untilMs)
        throw new BenchError(`timed out after an hour waiting for: ${what}`)
    }
  }

  /** Runs the load for as long as `work` takes: a row of the table. */
  async phase<T>(name: string, work: () => Promise<T>): Promise<T> {
    const { options } = this
    const { raw } = this.karst.client
    const request = (): Promise<unknown> => {
      const record = this.#rng.below(options.records)
      const response =
        Math.random() < writeShare ? raw.put(keyOf(record), this.#valueOf(record)) : raw.get(keyOf(record))
      response.catch((error: unknown) => this.failures.push({ phase: name, error }))
      return response
    }
    let result!: T
    say(name)
    const load = await loadWhile(options.inFlight[0]!, request, async () => (result = await work()))
    const stores = (await this.karst.connection.pd.getScheduling()).stores.filter(store => store.state !== 'removed')
    const row = {
      phase: name,
      seconds: load.seconds.toFixed(1),
      'ops/s': load.perSecond.toFixed(0),
      'p50 ms': load.p50.toFixed(2),
      'p99 ms': load.p99.toFixed(2),
      errors: String(load.failed),
      leaders: stores.map(store => store.leaders).join('/'),
      regions: stores.map(store => store.regions).join('/'),
      data: `±${(100 * spreadOf(stores.map(store => store.regionBytes))).toFixed(1)} %`,
    }
    this.rows.push(row)
    say([...Object.values(row), load.firstError ?? ''].join('  '))
    return result
  }
}
