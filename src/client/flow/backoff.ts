import type { Random } from '../../common/env.js'
import { backoffMs } from '../../common/flow/backoffs.js'
import type { RetryPauses } from './retry-pauses.js'

/**
 * The back-off for each cause of a retry. It doubles from `baseMs` to `capMs`. The kinds and most values are client-go's. A region
 * without a leader and an unreachable store wait at most 100 ms: an election takes less than a second, and a longer wait would delay
 * failover.
 */
export const backoffKinds = {
  noLeader: { baseMs: 2, capMs: 100, jitter: 'equal' },
  storeLost: { baseMs: 50, capMs: 100, jitter: 'equal' },
  regionMiss: { baseMs: 2, capMs: 500, jitter: 'none' },
  epochBehind: { baseMs: 2, capMs: 500, jitter: 'equal' },
  busy: { baseMs: 20, capMs: 2000, jitter: 'equal' },
  stale: { baseMs: 2, capMs: 1000, jitter: 'none' },
  readIndex: { baseMs: 2, capMs: 500, jitter: 'equal' },
  notInitialized: { baseMs: 2, capMs: 1000, jitter: 'none' },
  diskFull: { baseMs: 500, capMs: 5000, jitter: 'equal' },
  pd: { baseMs: 50, capMs: 1000, jitter: 'equal' },
  undetermined: { baseMs: 2, capMs: 500, jitter: 'equal' },
  lock: { baseMs: 2, capMs: 100, jitter: 'equal' },
  conflict: { baseMs: 2, capMs: 200, jitter: 'equal' },
} as const satisfies Record<string, { baseMs: number; capMs: number; jitter: 'none' | 'equal' }>

export type BackoffKind = keyof typeof backoffKinds

/** The back-off state of one request. It has no deadline: the caller compares each delay with the time that is left. */
export class Backoff {
  readonly #random: Random
  /** Created at the first retry. Every transaction has a back-off, and few use it. */
  #times: Map<BackoffKind, number> | undefined
  readonly #retries: RetryPauses | undefined

  constructor(random: Random, retries?: RetryPauses) {
    this.#random = random
    this.#retries = retries
  }

  /** How often `nextMs` was called for this kind. */
  times(kind: BackoffKind): number {
    return this.#times?.get(kind) ?? 0
  }

  /** Records a retry without a delay. */
  atOnce(kind: BackoffKind): 0 {
    this.#retries?.add(kind, 0)
    return 0
  }

  /** @param leastMs  the minimum delay that the server requested; jitter never goes below it */
  nextMs(kind: BackoffKind, leastMs = 0): number {
    const { baseMs, capMs, jitter } = backoffKinds[kind]
    const times = this.times(kind)
    this.#times ??= new Map()
    this.#times.set(kind, times + 1)
    const waitMs = backoffMs(baseMs, capMs, times, jitter === 'none' ? 1 : this.#random.float())
    const pauseMs = Math.max(waitMs, leastMs + (leastMs > 0 ? (this.#random.float() * leastMs) / 2 : 0))
    this.#retries?.add(kind, pauseMs)
    return pauseMs
  }
}
