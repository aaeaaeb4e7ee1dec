import type { StoreId } from '../../../common/ids.js'
import { TokenBucket } from '../../../common/flow/token-bucket.js'

/** A region of this size or more costs one token. A smaller one costs proportionally less, but at least `costMin`. */
const wholeRegionBytes = 96 << 20
const costMin = 1 / 100
/** Unused tokens accumulate for this long. */
const burstMs = 2_000

type Way = 'add' | 'remove'

/** Rate limits on adding and removing replicas: one token bucket per store and direction. A new limit takes effect at once. */
export class StoreLimits {
  readonly #buckets: Record<Way, Map<StoreId, TokenBucket>> = { add: new Map(), remove: new Map() }

  /** @param limitOf  in regions per minute */
  constructor(readonly limitOf: (store: StoreId) => number) {}

  refusal(store: StoreId, way: Way, nowMs: number): string | undefined {
    return (this.#buckets[way].get(store)?.tokens(nowMs) ?? 0) >= 0
      ? undefined
      : `store ${store} is at its limit of ${this.limitOf(store)} regions a minute`
  }

  /** Repairs take tokens without checking the limit first, so the debt is capped at one region. */
  take(store: StoreId, way: Way, regionBytes: number, nowMs: number): void {
    const cost = Math.max(costMin, Math.min(1, regionBytes / wholeRegionBytes))
    const bucket = this.#buckets[way].get(store) ?? new TokenBucket(() => this.limitOf(store) / 60, burstMs)
    this.#buckets[way].set(store, bucket)
    bucket.take(cost, nowMs, 1)
  }
}
