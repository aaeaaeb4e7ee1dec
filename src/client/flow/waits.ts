import type { Env, Timer } from '../../common/env.js'
import type { AbortListeners } from '../../transport/outgoing/abort-listeners.js'
import { AbortedError, givenMsOf, TimeoutError, type TimeLimit } from '../errors.js'

interface Limit extends TimeLimit {
  readonly atMs: number
  readonly signal: AbortSignal | undefined
}

interface Wait {
  readonly limit: Limit
  readonly obstacle: string
  readonly reject: (error: Error) => void
  onAbort: (() => void) | undefined
}

/** Puts deadlines on promises. All waits share one timer, because every transaction waits once or twice for a timestamp. */
// Hot path: measure changes with bench txn.
export class Waits {
  readonly #env: Env
  readonly #aborts: AbortListeners
  readonly #waits = new Set<Wait>()
  #timer: Timer | undefined
  #timerAtMs = Infinity

  constructor(env: Env, aborts: AbortListeners) {
    this.#env = env
    this.#aborts = aborts
  }

  /**
   * Waits for work that has a different deadline, or none, but no longer than `limit`. The work itself is not stopped.
   * @param obstacle  names the work in the TimeoutError
   */
  within<T>(work: Promise<T>, limit: Limit, obstacle: string): Promise<T> {
    return new Promise((resolve, reject) => {
      const wait: Wait = { limit, obstacle, reject, onAbort: undefined }
      this.#waits.add(wait)
      if (limit.atMs < this.#timerAtMs) this.#arm(limit.atMs)
      work.then(
        value => {
          this.#end(wait)
          resolve(value)
        },
        (error: unknown) => {
          this.#fail(wait, error as Error)
        },
      )
      const { signal } = limit
      if (signal === undefined) return
      const onAbort = (): void => {
        this.#fail(wait, new AbortedError({ cause: signal.reason }))
      }
      if (signal.aborted) onAbort()
      else this.#aborts.add(signal, (wait.onAbort = onAbort))
    })
  }

  #fail(wait: Wait, error: Error): void {
    this.#end(wait)
    wait.reject(error)
  }

  #end(wait: Wait): void {
    if (!this.#waits.delete(wait)) return
    if (wait.onAbort !== undefined) this.#aborts.remove(wait.limit.signal!, wait.onAbort)
    if (this.#waits.size === 0) this.#arm(Infinity)
  }

  #arm(atMs: number): void {
    this.#timer?.cancel()
    this.#timerAtMs = atMs
    this.#timer =
      atMs === Infinity
        ? undefined
        : this.#env.setTimer(Math.max(0, atMs - this.#env.clock.monotonicMs()), this.#expire)
  }

  readonly #expire = (): void => {
    const dueMs = Math.max(this.#timerAtMs, this.#env.clock.monotonicMs())
    let nextMs = Infinity
    for (const wait of this.#waits) {
      if (wait.limit.atMs <= dueMs) this.#fail(wait, new TimeoutError(givenMsOf(wait.limit), wait.obstacle))
      else nextMs = Math.min(nextMs, wait.limit.atMs)
    }
    this.#arm(nextMs)
  }
}
