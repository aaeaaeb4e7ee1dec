import type { Refusal } from '../../common/flow/waiting-request.js'
import type { Ts } from '../../common/ids.js'

interface Ends {
  readonly run: () => void
  readonly refuse: (refusal: Refusal) => void
}

/**
 * The pessimistic lock requests that wait for admission. A rollback never waits, and leaves no record. If it overtook such a request, that
 * would then take a lock which nobody releases. So a rollback first starts the requests of its transaction, which restores their order.
 */
export class QueuedLocks {
  readonly #byTransaction = new Map<Ts, Set<Ends>>()

  /** @returns what the queue calls in place of `ends`. It does nothing if the request has been started meanwhile. */
  add(startTs: Ts, ends: Ends): Ends {
    const queued = this.#byTransaction.get(startTs) ?? new Set<Ends>()
    this.#byTransaction.set(startTs, queued.add(ends))
    const take = (): boolean => {
      const isQueued = queued.delete(ends)
      if (isQueued && queued.size === 0) this.#byTransaction.delete(startTs)
      return isQueued
    }
    return {
      run: () => {
        if (take()) ends.run()
      },
      refuse: refusal => {
        if (take()) ends.refuse(refusal)
      },
    }
  }

  start(startTs: Ts): void {
    const queued = this.#byTransaction.get(startTs)
    if (queued === undefined) return
    this.#byTransaction.delete(startTs)
    for (const ends of queued) {
      queued.delete(ends)
      ends.run()
    }
  }
}
