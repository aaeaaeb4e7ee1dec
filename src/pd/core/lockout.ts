import type { StoreId } from '../../common/ids.js'

/** A store that searches asks all members at once: if it can reach the leader, it has done so within this time of the report. */
const searchMs = 1_500
/** Older requests and searches say nothing of the present. */
const recentMs = 10_000

/** Of one leadership: which stores look for the leader at other members, and never arrive? Times are monotonic ms. */
export class Lockout {
  readonly #heardAtMs = new Map<StoreId, number>()
  readonly #searches = new Map<StoreId, { readonly firstMs: number; readonly lastMs: number }>()

  /** Any request of the store has come to the leader. */
  heard(store: StoreId, nowMs: number): void {
    this.#heardAtMs.set(store, nowMs)
    this.#searches.delete(store)
  }

  /** Another member reports that the store has asked it who leads. */
  searches(store: StoreId, nowMs: number): void {
    if (nowMs - (this.#heardAtMs.get(store) ?? -Infinity) < searchMs) return
    this.#searches.set(store, { firstMs: this.#searches.get(store)?.firstMs ?? nowMs, lastMs: nowMs })
  }

  /** Stores that have searched in vain for some time. */
  count(nowMs: number): number {
    for (const [store, { lastMs }] of this.#searches) if (nowMs - lastMs > recentMs) this.#searches.delete(store)
    return [...this.#searches.values()].filter(({ firstMs }) => nowMs - firstMs >= searchMs).length
  }

  /** Are they more than those that are served? A minority moves nothing: it would only lock others out. */
  isMajority(nowMs: number): boolean {
    const count = this.count(nowMs)
    return count > 0 && count > [...this.#heardAtMs].filter(([store, atMs]) => nowMs - atMs < recentMs && !this.#searches.has(store)).length
  }
}
