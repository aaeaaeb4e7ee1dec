import { setTimeout as sleep } from 'node:timers/promises'
import { TokenBucket } from '../common/flow/token-bucket.js'
import { inLanes } from './log/log-folder.js'

export interface WorkOptions {
  readonly concurrency: number
  /** The limit on concurrent tasks per store, when stores do the work. If set, `concurrency` limits only the command's own tasks. */
  readonly tasksPerStore?: number | undefined
  /** The rate limit in bytes of uncompressed rows, over all tasks. 0: no limit. */
  readonly bytesPerSecond: number
  /** The rate limit leaves out the rows that stores read or write themselves. */
  readonly isRateOfCommand?: boolean
  readonly onProgress?: ((progress: Progress) => void) | undefined
  /** Stops the work after the requests in flight. It can be resumed. */
  readonly signal?: AbortSignal
}

export interface Progress {
  readonly done: number
  readonly total: number
  readonly bytes: number
}

/** The items of one call of `run`. */
interface Batch {
  readonly start: (index: number) => Promise<void>
  readonly finish: () => void
  left: number
}

/** One store's waiting work items, with the next one last, and its number of running tasks. */
interface Queue {
  waiting: { readonly batch: Batch; readonly index: number }[]
  running: number
}

const batchesAtOnceMax = 64

/**
 * The queue of the store with the fewest tasks. Among equally busy stores, the one with the most work left goes first, so that they
 * finish together.
 */
function idlest(queues: Iterable<Queue>): Queue | undefined {
  let best: Queue | undefined
  for (const queue of queues) {
    if (queue.waiting.length === 0) continue
    if (best === undefined || (queue.running - best.running || best.waiting.length - queue.waiting.length) < 0)
      best = queue
  }
  return best
}

/** Runs tasks in parallel at a limited rate. The first failure stops the others at their next `pace`. */
export class Tasks {
  readonly #options: WorkOptions
  readonly #progress: { done: number; total: number; bytes: number }
  /** The number of tasks that run at a time. */
  readonly lanes: number
  #busyLanes = 0
  readonly #queues = new Map<number, Queue>()
  readonly #waiting: (() => void)[] = []
  #inCommand = 0
  readonly #bucket = new TokenBucket(() => this.#options.bytesPerSecond)
  #failure: { readonly error: unknown } | undefined

  /** @param stores  the number of stores that do the work, if they do */
  constructor(options: WorkOptions, total: number, stores = 0) {
    this.#options = options
    this.lanes = Math.max(options.concurrency, (options.tasksPerStore ?? 0) * stores)
    this.#progress = { done: 0, total, bytes: 0 }
  }

  /** Corrects the total, once more is known about it. */
  expect(more: number): void {
    this.#progress.total += more
  }

  /**
   * Works through a list that is too long to hold. `work` loads one batch and passes its items to `run`. As many batches are in memory
   * as keep the lanes busy. Rejects only when no work is running any more.
   */
  async inBatches<Source>(
    sources: readonly Source[],
    work: (source: Source, index: number) => Promise<void>,
  ): Promise<void> {
    const meanItems = Math.max(1, this.#progress.total / Math.max(1, sources.length))
    const atOnce = Math.min(batchesAtOnceMax, 1 + Math.ceil((2 * this.lanes) / meanItems))
    await inLanes(sources.entries(), atOnce, ([index, source]) =>
      work(source, index).catch((error: unknown) => {
        this.#failure ??= { error }
        throw this.#failure.error
      }),
    )
  }

  /**
   * Calls that overlap share the lanes. Rejects only when none of its tasks is running any more.
   * @param storeOf  the store that an item keeps busy. The next item is one of the store that has the fewest tasks.
   */
  async run<Item, Value>(
    items: readonly Item[],
    task: (item: Item, index: number) => Promise<Value>,
    storeOf: (item: Item, index: number) => number = () => 0,
  ): Promise<Value[]> {
    const values = new Array<Value>(items.length)
    const start = async (index: number): Promise<void> => {
      values[index] = await task(items[index]!, index)
    }
    if (items.length > 0)
      await new Promise<void>(finish => {
        this.#enqueue({ start, finish, left: items.length }, items.map(storeOf))
        for (let idle = this.lanes - this.#busyLanes; idle > 0; idle--) void this.#work()
      })
    if (this.#failure !== undefined) throw this.#failure.error
    return values
  }

  #enqueue(batch: Batch, stores: readonly number[]): void {
    const added = new Map<number, Queue['waiting']>([...new Set(stores)].map(store => [store, []]))
    for (let index = stores.length - 1; index >= 0; index--) added.get(stores[index]!)!.push({ batch, index })
    for (const [store, items] of added) {
      const queue = this.#queues.get(store) ?? { waiting: [], running: 0 }
      queue.waiting = items.concat(queue.waiting)
      this.#queues.set(store, queue)
    }
  }

  /** One lane. After a failure it drops the waiting items. It never rejects. */
  async #work(): Promise<void> {
    this.#busyLanes++
    for (let queue; (queue = idlest(this.#queues.values())) !== undefined; queue.running--) {
      const { batch, index } = queue.waiting.pop()!
      queue.running++
      try {
        if (this.#failure === undefined) {
          await this.pace(0)
          await batch.start(index)
          this.#progress.done++
          this.#options.onProgress?.(this.#progress)
        }
      } catch (error) {
        this.#failure ??= { error }
      }
      if (--batch.left === 0) batch.finish()
    }
    this.#busyLanes--
  }

  /** Runs the part of a task that holds rows in the command's memory. */
  async inCommand<Value>(work: () => Promise<Value>): Promise<Value> {
    if (this.#inCommand < this.#options.concurrency) this.#inCommand++
    else
      await new Promise<void>(resolve => {
        this.#waiting.push(resolve)
      })
    try {
      await this.pace(0)
      return await work()
    } finally {
      const next = this.#waiting.shift()
      if (next === undefined) this.#inCommand--
      else next()
    }
  }

  /** Like `pace`, for bytes that stores have moved. */
  paceStores(bytes: number): Promise<void> {
    if (this.#options.isRateOfCommand !== true) return this.pace(bytes)
    this.#progress.bytes += bytes
    return this.pace(0)
  }

  /** Counts bytes that were moved, and waits until the rate allows more. */
  async pace(bytes: number): Promise<void> {
    const { onProgress, signal } = this.#options
    this.#progress.bytes += bytes
    onProgress?.(this.#progress)
    if (this.#options.bytesPerSecond > 0) await this.#wait(bytes)
    signal?.throwIfAborted()
    if (this.#failure !== undefined) throw this.#failure.error
  }

  async #wait(bytes: number): Promise<void> {
    const nowMs = performance.now()
    this.#bucket.take(bytes, nowMs)
    const untilMs = nowMs + this.#bucket.waitMs(nowMs)
    while (untilMs > performance.now() && this.#options.signal?.aborted !== true)
      await sleep(Math.min(200, untilMs - performance.now()))
  }
}
