import { setTimeout as sleep } from 'node:timers/promises'

export interface WorkOptions {
  readonly concurrency: number
  /** Of uncompressed rows, over all tasks. 0: no limit. */
  readonly bytesPerSecond: number
  readonly onProgress?: (progress: Progress) => void
  /** Stops the work after the requests in flight. It can be resumed. */
  readonly signal?: AbortSignal
}

export interface Progress { readonly done: number; readonly total: number; readonly bytes: number }

/** Runs tasks in parallel at a limited rate. The first failure stops the others at their next `pace`. */
export class Tasks {
  readonly #options: WorkOptions
  readonly #progress: { done: number; total: number; bytes: number }
  #nextMs = 0
  #failure: { readonly error: unknown } | undefined

  constructor(options: WorkOptions, total: number) {
    this.#options = options
    this.#progress = { done: 0, total, bytes: 0 }
  }

  /** Rejects only when no task is running any more. */
  async run<Item, Value>(items: readonly Item[], task: (item: Item, index: number) => Promise<Value>): Promise<Value[]> {
    const values = new Array<Value>(items.length)
    const queue = items.entries()
    await Promise.all(Array.from({ length: this.#options.concurrency }, async () => {
      try {
        for (const [index, item] of queue) {
          await this.pace(0)
          values[index] = await task(item, index)
          this.#progress.done++
          this.#options.onProgress?.(this.#progress)
        }
      } catch (error) {
        this.#failure ??= { error }
      }
    }))
    if (this.#failure !== undefined) throw this.#failure.error
    return values
  }

  /** Counts bytes that were moved, and waits until the rate allows more. */
  async pace(bytes: number): Promise<void> {
    const { bytesPerSecond, onProgress, signal } = this.#options
    this.#progress.bytes += bytes
    onProgress?.(this.#progress)
    if (bytesPerSecond > 0) {
      // A short pause is made up for, so that timer delays do not lower the rate.
      const untilMs = this.#nextMs = Math.max(this.#nextMs, performance.now() - 100) + bytes / bytesPerSecond * 1_000
      while (untilMs > performance.now() && signal?.aborted !== true) await sleep(Math.min(200, untilMs - performance.now()))
    }
    signal?.throwIfAborted()
    if (this.#failure !== undefined) throw this.#failure.error
  }
}
