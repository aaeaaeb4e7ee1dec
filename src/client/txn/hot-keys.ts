import { textKey } from '../../common/encoding/bytes.js'
import type { LockInfo } from '../../common/keys/key-error.js'
import type { Deadline } from './calls.js'

/** How long a store queues one prewrite or flush. The client then checks whether the lock's holder is still alive. */
const queueMs = 200
/** The store must respond before the deadline, or the outcome of the request would be unknown. */
const responseMs = 100

/**
 * Detects keys whose lock passes from one transaction to the next while an operation retries. A store gives such a key straight to the
 * next waiter in its queue, so a request that only retries never finds it free.
 */
export class HotKeys {
  readonly #lastLocks = new Map<string, LockInfo>()
  readonly #hot = new Set<string>()

  get size(): number {
    return this.#hot.size
  }

  /** Records the locks that blocked a request. @returns one of them that is on a hot key */
  add(locks: readonly LockInfo[]): LockInfo | undefined {
    let found: LockInfo | undefined
    for (const lock of locks) {
      const key = textKey(lock.key)
      const last = this.#lastLocks.get(key) ?? lock
      this.#lastLocks.set(key, lock)
      const isQueued = lock.lockType === 'PessimisticLock' || last.lockType === 'PessimisticLock'
      if (isQueued && last.lockVersion !== lock.lockVersion) this.#hot.add(key)
      if (this.#hot.has(key)) found ??= lock
    }
    return found
  }
}

/** The `waitMs` of a prewrite or flush that joins the queue of a hot key. */
export const queueMsWithin = ({ atMs }: Deadline, nowMs: number): number =>
  Math.max(0, Math.min(queueMs, Math.floor(atMs - nowMs) - responseMs))
