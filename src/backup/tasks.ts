import { setTimeout as sleep } from 'node:timers/promises'
import { TokenBucket } from '../common/flow/token-bucket.js'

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

/** One store's waiting work items, with the next one last, and its number of running tasks. */
interface Queue {
  readonly waiting: number[]
  running: number
}

function queuesOf(stores: readonly number[]): Queue[] {
  const queues = new Map([...new Set(stores)].map((store): [number, Queue] => [store, { waiting: [], running: 0 }]))
  for (let index = stores.length - 1; index >= 0; index--) queues.get(stores[index]!)!.waiting.push(index)
  return [...queues.values()]
}

/**
 * The queue of the store with the fewest tasks. Among equally busy stores, the one with the most work left goes first, so that they
 * finish together.
 */
const idlest = (queues: readonly Queue[]): Queue | undefined =>
  queues
    .filter(({ waiting }) => waiting.length > 0)
    .sort((left, right) => left.running - right.running || right.waiting.length - left.waiting.length)[0]

/** Runs tasks in parallel at a limited rate. The first failure stops the others at their next `pace`. */
export class Tasks {
  readonly #options: WorkOptions
  readonly #progress: { done: number; total: number; bytes: number }
  /** The number of tasks that run at a time. */
  readonly lanes: number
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

  /**
   * Rejects only when no task is running any more.
   * @param storeOf  the store that an item keeps busy. The next item is one of the store that has the fewest tasks.
   */
  async run<Item, Value>(
    items: readonly Item[],
    task: (item: Item, index: number) => Promise<Value>,
    storeOf: (item: Item) => number = () => 0,
  ): Promise<Value[]> {
    const values = new Array<Value>(items.length)
    const queues = queuesOf(items.map(storeOf))
    await Promise.all(
      Array.from({ length: this.lanes }, async () => {
        try {
          for (let queue; (queue = idlest(queues)) !== undefined; queue.running--) {
            const index = queue.waiting.pop()!
            queue.running++
            await this.pace(0)
            values[index] = await task(items[index]!, index)
            this.#progress.done++
            this.#options.onProgress?.(this.#progress)
          }
        } catch (error) {
          this.#failure ??= { error }
        }
      }),
    )
    if (this.#failure !== undefined) throw this.#failure.error
    return values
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
