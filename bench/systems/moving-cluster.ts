import { randomBytes } from 'node:crypto'
import { join, resolve } from 'node:path'
import { openConnection, type Connection } from '../../src/client/connect/connection.js'
import { noLog } from '../../src/runtime/process/logging.js'
import { spreadOf } from '../../src/sim/pd-model/model.js'
import { ProcessCluster, type LaunchOptions } from '../../src/verify/process-cluster.js'
import type { StoreStatus } from '../../src/wire/schedule-messages.js'
import { BenchError, figuresOf } from '../harness/figures.js'
import { describe, machineFacts } from '../harness/machine.js'
import type { BenchOptions } from '../harness/options.js'
import { inParallel, pause, temporaryFolder } from '../harness/processes.js'
import { asTable, markdownTable } from '../harness/report.js'
import type { RunContext } from '../harness/run-context.js'
import { keyOf } from '../workloads/workloads.js'
import { untilReady } from './karst-cluster.js'

const waitMsMax = 3_600_000
const fillBatchBytes = 256 << 10
const heads = ['phase', 'seconds', 'ops/s', 'p50 ms', 'p99 ms', 'errors', 'leaders', 'regions', 'data']

export interface MovingPlan {
  /** Of all stores. */
  readonly flags: readonly string[]
  readonly pdFlags?: readonly string[]
  /** Of PD. Default 1. */
  readonly members?: number
  readonly firstStore?: (folder: string) => LaunchOptions
  /** The load: which record is next, and how many of the requests write. */
  readonly nextRecord: () => number
  readonly writeShare: number
  /** The story calls `fill` itself. */
  readonly startsEmpty?: boolean
}

/** Three stores with data, a fourth that may be started, and a load that is measured phase by phase while PD moves regions. */
export class MovingCluster {
  readonly #rows: string[][] = []
  readonly #noise: Buffer

  private constructor(
    readonly processes: ProcessCluster,
    readonly connection: Connection,
    readonly plan: MovingPlan,
    readonly options: BenchOptions,
    readonly context: RunContext,
  ) {
    this.#noise = randomBytes((1 << 20) + options.valueBytes)
  }

  /** Prints the phases, and the lines that `story` returns. */
  static async run(
    options: BenchOptions,
    context: RunContext,
    plan: MovingPlan,
    story: (cluster: MovingCluster) => Promise<readonly string[]>,
  ): Promise<void> {
    const machine = describe(machineFacts(resolve(options.dir)))
    const folder = join(resolve(options.dir), `karst-${process.pid}`)
    // All stores share one disk, whose other contents are not what is measured.
    const pdFlags = [
      '--set',
      'schedule.low-space-ratio=1',
      '--set',
      'schedule.high-space-ratio=1',
      ...(plan.pdFlags ?? []),
    ]
    const processes = await ProcessCluster.prepare({
      folder,
      stores: 4,
      members: plan.members ?? 1,
      flags: plan.flags,
      pdFlags,
    })
    const data = temporaryFolder(folder)
    const connection = openConnection({
      name: 'bench',
      log: noLog,
      pdAddresses: processes.pdAddresses,
      keyspace: options.keyspace,
    })
    try {
      for (const member of processes.members) processes.launch(member)
      for (const node of processes.stores.slice(0, 3))
        processes.launch(node, node.index === 0 ? plan.firstStore?.(folder) : undefined)
      await untilReady(processes.pd)
      const cluster = new MovingCluster(processes, connection, plan, options, context)
      await cluster.until(
        'three stores have the region',
        stores => stores.filter(store => store.regions > 0).length === 3,
      )
      if (plan.startsEmpty !== true) await cluster.fill(0)
      const lines = (await story(cluster)).join('\n')
      context.print(`${asTable(heads, cluster.#rows)}\n${lines}\n${machine}`)
      if (options.markdown)
        context.print(
          `\n### ${machine}\n\n    ${context.command}\n\n${markdownTable(heads, cluster.#rows)}\n\n${lines}\n`,
        )
    } finally {
      connection.close()
      await processes.close()
      data.remove()
    }
  }

  /** Always the same for a record, so that the load does not change the data. */
  #valueOf(record: number): Uint8Array {
    const from = (record * 7_919) % (1 << 20)
    return this.#noise.subarray(from, from + this.options.valueBytes)
  }

  /**
   * Writes all records from this one on.
   * @param order  the record to write at each position; default: ascending
   * @returns the latency of the slowest batch, and when each tenth of the records was written, in ms
   */
  async fill(
    from: number,
    inFlight = 1,
    order = (position: number): number => position,
  ): Promise<{ slowestMs: number; tenthsMs: number[] }> {
    const { records, valueBytes } = this.options
    const batch = Math.min(1_000, Math.ceil(fillBatchBytes / valueBytes))
    const [fromMs, tenthsMs] = [performance.now(), [] as number[]]
    let [slowestMs, written] = [0, 0]
    await inParallel(Math.ceil((records - from) / batch), inFlight, async index => {
      if (this.context.signal.aborted) return
      const [first, startMs] = [from + index * batch, performance.now()]
      const pairs = Array.from({ length: Math.min(batch, records - first) }, (_, at) => order(first + at)).map(
        record => ({ key: keyOf(record), value: this.#valueOf(record) }),
      )
      await this.connection.client.raw.batchPut(pairs, { timeoutMs: 60_000, retryUndetermined: true })
      slowestMs = Math.max(slowestMs, performance.now() - startMs)
      written += pairs.length
      while (10 * written >= (tenthsMs.length + 1) * (records - from)) tenthsMs.push(performance.now() - fromMs)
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

  async storeIdAt(index: number): Promise<number | undefined> {
    return (await this.connection.pd.getStores()).find(store => store.address === this.processes.stores[index]?.address)
      ?.storeId
  }

  /** @throws BenchError */
  async until(what: string, isSo: (stores: readonly StoreStatus[]) => boolean): Promise<void> {
    for (const untilMs = performance.now() + waitMsMax; ; await pause(250)) {
      if (isSo((await this.connection.pd.getScheduling()).stores.filter(store => store.state !== 'removed'))) return
      if (this.context.signal.aborted || performance.now() > untilMs)
        throw new BenchError(`timed out after an hour waiting for: ${what}`)
    }
  }

  /** Runs the load for as long as `work` takes: a row of the table. */
  async phase<T>(name: string, work: () => Promise<T>): Promise<T> {
    const {
      options,
      plan,
      connection: {
        client: { raw },
        pd,
      },
    } = this
    const [microseconds, errors, startMs] = [[] as number[], [] as string[], performance.now()]
    let isOver = false
    const loop = async (): Promise<void> => {
      while (!isOver) {
        const [record, fromMs] = [plan.nextRecord(), performance.now()]
        const request =
          Math.random() < plan.writeShare ? raw.put(keyOf(record), this.#valueOf(record)) : raw.get(keyOf(record))
        await request.then(
          () => microseconds.push(1_000 * (performance.now() - fromMs)),
          (error: unknown) => errors.push(String(error)),
        )
      }
    }
    const loops = Array.from({ length: this.context.isGiven('inFlight') ? options.inFlight[0]! : 16 }, loop)
    const result = await work().finally(() => {
      isOver = true
    })
    await Promise.all(loops)
    const run = {
      operations: microseconds.length,
      failed: errors.length,
      seconds: (performance.now() - startMs) / 1_000,
      cpuSeconds: 0,
    }
    const { seconds, perSecond, p50, p99 } = figuresOf(Float64Array.from(microseconds).sort(), run)
    const stores = (await pd.getScheduling()).stores.filter(store => store.state !== 'removed')
    const row = [
      name,
      seconds.toFixed(1),
      perSecond.toFixed(0),
      p50.toFixed(2),
      p99.toFixed(2),
      String(errors.length),
      stores.map(store => store.leaders).join('/'),
      stores.map(store => store.regions).join('/'),
      `±${(100 * spreadOf(stores.map(store => store.regionBytes))).toFixed(1)} %`,
    ]
    this.#rows.push(row)
    process.stderr.write(`${[...row, ...errors.slice(0, 1)].join('  ')}\n`)
    return result
  }

  async steady(name: string): Promise<void> {
    await this.phase(name, () => pause(1_000 * this.options.seconds))
  }
}
