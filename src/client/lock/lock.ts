import { limitArguments } from '../surplus-arguments.js'
import type { Contender } from './contender.js'
import type { Fence } from '../fencing/fence.js'

/**
 * A distributed lock that this process has acquired. The client renews it until `release`.
 *
 * A process can be paused for longer than any lease, and then acts before it learns that it has lost the lock. So pass the lock as the
 * `fence` of each transaction that needs it: `client.transact(body, { fence: lock })`.
 */
export class Lock implements Fence {
  readonly name: string
  /** The fencing token. Each holder of a lock has a higher one than all earlier holders. */
  readonly token: bigint
  readonly #contender: Contender

  /** @internal */
  constructor(contender: Contender) {
    this.name = contender.name
    this.token = contender.token
    this.#contender = contender
  }

  /**
   * Aborts when the lock is released or may be lost, with a LockLostError as its reason. If renewals fail, it aborts a fifth of `ttlMs`
   * before another client can take the lock, provided that this process is running.
   */
  get signal(): AbortSignal {
    return this.#contender.signal
  }

  /** Whether the lease is still running, by this process's monotonic clock. It may end before the next statement. */
  get isHeld(): boolean {
    return !this.signal.aborted
  }

  /** Aborts `signal`, and passes the lock to the next waiter. Idempotent, and never rejects: a lock that cannot be released expires. */
  release(): Promise<void> {
    return this.#contender.leave()
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.release()
  }

  /** A `fence` for another process. */
  toJSON(): { readonly name: string; readonly token: string } {
    return { name: this.name, token: String(this.token) }
  }
}

limitArguments(Lock, 'rejects', { release: 0 })
