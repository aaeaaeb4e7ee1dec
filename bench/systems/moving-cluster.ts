import { randomBytes } from 'node:crypto'
import type { Connection } from '../../src/client/connect/connection.js'
import { spreadOf } from '../../src/sim/pd-model/model.js'
import type { ProcessCluster } from '../../src/verify/process-cluster.js'
import type { StoreStatus } from '../../src/wire/schedule-messages.js'
import type { Bench } from '../harness/bench.js'
import { BenchError } from '../harness/figures.js'
import type { BenchOptions } from '../harness/options.js'
import { inParallel, loadWhile, pause } from '../harness/processes.js'
import { say } from '../harness/progress.js'
import { printSection, tableOf, type Cells, type Table } from '../harness/section.js'
import { keyOf } from '../workloads/workloads.js'
import { anyDiskUsage, KarstCluster, untilReady, type ClusterPlan } from './karst-cluster.js'

const waitMsMax = 3_600_000
const fillBatchBytes = 256 << 10

export interface MovingPlan extends ClusterPlan {
  /** The load: which record is next, and how many of the requests write. */
  readonly nextRecord: () => number
  readonly writeShare: number
  /** Gets the error of each request of the load that fails. */
  readonly onError?: (phase: string, error: unknown) => void
}

/** Three stores, a fourth that may be started, and a load that is measured phase by phase while PD moves regions. */
export class MovingCluster {
  readonly #rows: Cells[] = []
  readonly #noise: Buffer
  readonly processes: ProcessCluster
  readonly connection: Connection
  readonly options: BenchOptions

  private constructor(
    readonly karst: KarstCluster,
    readonly plan: MovingPlan,
  ) {
    this.processes = karst.processes
    this.connection = karst.connection
    this.options = karst.bench.options
    this.#noise = randomBytes((1 << 20) + this.options.valueBytes)
  }

  static async start(bench: Bench, plan: MovingPlan): Promise<MovingCluster> {
    const pdSettings = [...anyDiskUsage, ...(plan.pdSettings ?? [])]
    const karst = await KarstCluster.prepare(bench, { ...plan, stores: 4, pdSettings })
    const { processes } = karst
    karst.launch(processes.members)
    karst.launch(processes.stores.slice(0, 3))
    await untilReady(processes.pd)
    const cluster = new MovingCluster(karst, plan)
    await cluster.until(
      'three stores have the region',
      stores => stores.filter(store => store.regions > 0).length === 3,
    )
    return cluster
  }

  /** Prints the phases. */
  report(notes: readonly string[], ...more: readonly Table[]): void {
    const { bench } = this.karst
    printSection(bench, { ...tableOf(this.#rows), more, notes, figures: { report: bench.lines } })
  }

  /** Always the same for a record, so that the load does not change the data. */
  #valueOf(record: number): Uint8Array {
    const from = (record * 7_919) % (1 << 20)
    return this.#noise.subarray(from, from + this.options.valueBytes)
  }

  /**
   * Writes all records.
   * @param order  the record to write at each position; default: ascending
   * @returns the latency of the slowest batch, and when each tenth of the records was written, in ms
   */
  async fill(
    inFlight: number,
    order = (position: number): number => position,
  ): Promise<{ slowestMs: number; tenthsMs: number[] }> {
    const { records, valueBytes } = this.options
    const batch = Math.min(1_000, Math.ceil(fillBatchBytes / valueBytes))
    const fromMs = performance.now()
    const tenthsMs = [] as number[]
    let slowestMs = 0
    let written = 0
    await inParallel(Math.ceil(records / batch), inFlight, async index => {
      if (this.karst.bench.signal.aborted) return
      const first = index * batch
      const startMs = performance.now()
      const pairs = Array.from({ length: Math.min(batch, records - first) }, (_, at) => order(first + at)).map(
        record => ({ key: keyOf(record), value: this.#valueOf(record) }),
      )
      await this.connection.client.raw.batchPut(pairs, { timeoutMs: 60_000, retryUndetermined: true })
      slowestMs = Math.max(slowestMs, performance.now() - startMs)
      written += pairs.length
      while (10 * written >= (tenthsMs.length + 1) * records) tenthsMs.push(performance.now() - fromMs)
    })
    return { slowestMs, tenthsMs }
  }

  /** Reads all data, and compares each row with what was written. @returns that in words @throws BenchError */
  async audit(): Promise<string> {
    let record = 0
    for await (const { key, value } of this.connection.client.raw.scan()) {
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
      if (isSo((await this.connection.pd.getScheduling()).stores.filter(store => store.state !== 'removed'))) return
      if (this.karst.bench.signal.aborted || performance.now() > untilMs)
        throw new BenchError(`timed out after an hour waiting for: ${what}`)
    }
  }

  /** Runs the load for as long as `work` takes: a row of the table. */
  async phase<T>(name: string, work: () => Promise<T>): Promise<T> {
    const [{ plan, options }, { raw }] = [this, this.karst.client]
    const request = (): Promise<unknown> => {
      const record = plan.nextRecord()
      const response =
        Math.random() < plan.writeShare ? raw.put(keyOf(record), this.#valueOf(record)) : raw.get(keyOf(record))
      if (plan.onError !== undefined) response.catch((error: unknown) => plan.onError?.(name, error))
      return response
    }
    let result!: T
    say(name)
    const load = await loadWhile(options.inFlight[0]!, request, async () => (result = await work()))
    const stores = (await this.connection.pd.getScheduling()).stores.filter(store => store.state !== 'removed')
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
    this.#rows.push(row)
    say([...Object.values(row), load.firstError ?? ''].join('  '))
    return result
  }
}
