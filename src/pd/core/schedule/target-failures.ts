/** Keeps schedulers from choosing again and again a target that does not take what they send it. */
import { storeId, type StoreId } from '../../../common/ids.js'
import { backoffMs } from '../../../common/flow/backoffs.js'

/** The operators of one scheduling round fail together, and count as one failure. */
const sameRoundMs = 3_000
const transferWaitMs = { min: 10_000, max: 600_000 }
/** An eviction cannot wait as long as balancing can. */
const urgentWaitMsMax = 30_000
/** The longest wait for a target of replicas, in operator timeouts. */
const moveTimeoutsMax = 6
const anySource = storeId(0)

/** Counts the failures in a row of each pair of stores. After the second the wait is `min`, and it doubles with each further one. */
class Failures {
  readonly #failures = new Map<StoreId, Map<StoreId, { readonly count: number; readonly atMs: number }>>()

  constructor(readonly waitMs: { readonly min: number; readonly max: number }) {}

  failed(from: StoreId, to: StoreId, nowMs: number): void {
    if (!this.#failures.has(from)) this.#failures.set(from, new Map())
    const ofSource = this.#failures.get(from)!
    const { count = 0, atMs = -Infinity } = ofSource.get(to) ?? {}
    if (nowMs - atMs >= sameRoundMs)
      ofSource.set(to, { count: nowMs - atMs > 2 * this.waitMs.max ? 1 : count + 1, atMs: nowMs })
  }

  succeeded(from: StoreId, to: StoreId): void {
    this.#failures.get(from)?.delete(to)
  }

  /** @returns the end of a refusal's text, while the pair waits */
  waitText(from: StoreId, to: StoreId, nowMs: number, waitMsMax = this.waitMs.max): string | undefined {
    const failure = this.#failures.get(from)?.get(to)
    if (failure === undefined || failure.count < 2) return undefined
    const leftMs = failure.atMs + backoffMs(this.waitMs.min, waitMsMax, failure.count - 2) - nowMs
    return leftMs <= 0 ? undefined : `in ${failure.count} attempts; the next is in ${Math.ceil(leftMs / 1_000)} s`
  }

  forget(store: StoreId): void {
    this.#failures.delete(store)
    for (const ofSource of this.#failures.values()) ofSource.delete(store)
  }
}

/**
 * A store refuses a target that it knows to be degraded, even if PD knows of no cause. Failures are counted for each pair, because the
 * source may be the one at fault.
 */
export class TransferFailures extends Failures {
  constructor() {
    super(transferWaitMs)
  }

  refusal(from: StoreId | undefined, to: StoreId, nowMs: number, isUrgent: boolean): string | undefined {
    const text = from === undefined ? undefined : this.waitText(from, to, nowMs, isUrgent ? urgentWaitMsMax : undefined)
    return text && `store ${to} took no leader from store ${from} ${text}`
  }
}

/**
 * A move times out if the target cannot reach one of the region's stores. Each attempt copies the region and may move its leader.
 * Failures are counted for the target alone, because a move involves all stores of its region.
 */
export class MoveFailures {
  readonly #failures: Failures

  constructor(operatorTimeoutMs: number) {
    this.#failures = new Failures({ min: operatorTimeoutMs, max: moveTimeoutsMax * operatorTimeoutMs })
  }

  failed(to: StoreId, nowMs: number): void {
    this.#failures.failed(anySource, to, nowMs)
  }

  /** Also when a move to it has succeeded. */
  forget(to: StoreId): void {
    this.#failures.succeeded(anySource, to)
  }

  refusal(to: StoreId, nowMs: number): string | undefined {
    const text = this.#failures.waitText(anySource, to, nowMs)
    return text && `store ${to} took no replica ${text}`
  }
}
