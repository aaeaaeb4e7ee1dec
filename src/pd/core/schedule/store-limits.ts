import type { StoreId } from '../../../common/ids.js'

/** A region of this size or more costs one token. A smaller one costs proportionally less, but at least `costMin`. */
const wholeRegionBytes = 96 << 20
const costMin = 1 / 100
/** Unused tokens accumulate for this long. */
const burstMs = 2_000

type Way = 'add' | 'remove'

/** Rate limits on adding and removing replicas: one token bucket per store and direction. A new limit takes effect at once. */
export class StoreLimits {
  readonly #debts: Record<Way, Map<StoreId, { readonly regions: number; readonly atMs: number }>> = {
    add: new Map(),
    remove: new Map(),
  }

  /** @param limitOf  in regions per minute */
  constructor(readonly limitOf: (store: StoreId) => number) {}

  refusal(store: StoreId, way: Way, nowMs: number): string | undefined {
    return this.#debt(store, way, nowMs) <= 0
      ? undefined
      : `store ${store} is at its limit of ${this.limitOf(store)} regions a minute`
  }

  /** Repairs take tokens without checking the limit first, so the debt is capped at one region. */
  take(store: StoreId, way: Way, regionBytes: number, nowMs: number): void {
    const cost = Math.max(costMin, Math.min(1, regionBytes / wholeRegionBytes))
    this.#debts[way].set(store, { regions: Math.min(1, this.#debt(store, way, nowMs) + cost), atMs: nowMs })
  }

  #debt(store: StoreId, way: Way, nowMs: number): number {
    const perMs = this.limitOf(store) / 60_000
    const { regions, atMs } = this.#debts[way].get(store) ?? { regions: 0, atMs: -Infinity }
    return Math.max(-burstMs * perMs, regions - (nowMs - atMs) * perMs)
  }
}
