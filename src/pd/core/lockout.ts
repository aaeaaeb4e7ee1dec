import type { StoreId } from '../../common/ids.js'

/** A store that looks for the leader asks all members at once. If it can reach the leader, it does so within this time of the report. */
const searchMs = 1_500
/** A store's requests and its searches for the leader are ignored once they are this old. */
const recentMs = 10_000

interface Search {
  readonly firstMs: number
  readonly lastMs: number
  /** The store has reached this leader through another member, which it does only if the direct path fails. */
  readonly isForwarded: boolean
}

/** Detects stores that look for this leader at other members but cannot reach it. It covers one leadership; times are monotonic ms. */
export class Lockout {
  readonly #contactAtMs = new Map<StoreId, number>()
  readonly #searches = new Map<StoreId, Search>()

  /** Records that a request from the store reached the leader. One that came through another member counts as a search. */
  onContact(store: StoreId, nowMs: number, isForwarded = false): void {
    if (isForwarded) return this.searches(store, nowMs, true)
    this.#contactAtMs.set(store, nowMs)
    this.#searches.delete(store)
  }

  /** Records another member's report that the store asked it for the leader. */
  searches(store: StoreId, nowMs: number, isForwarded = false): void {
    if (nowMs - (this.#contactAtMs.get(store) ?? -Infinity) < searchMs) return
    const known = this.#searches.get(store)
    isForwarded ||= known?.isForwarded === true
    this.#searches.set(store, { firstMs: known?.firstMs ?? nowMs, lastMs: nowMs, isForwarded })
  }

  /** The number of stores that have been searching without success for a while. One search proves nothing: it may predate the election. */
  count(nowMs: number): number {
    for (const [store, { lastMs }] of this.#searches) if (nowMs - lastMs > recentMs) this.#searches.delete(store)
    return [...this.#searches.values()].filter(
      ({ firstMs, lastMs, isForwarded }) => (isForwarded ? nowMs : lastMs) - firstMs >= searchMs,
    ).length
  }

  /** Whether more stores are locked out than served. A minority does not justify a transfer, which would only lock others out. */
  isMajority(nowMs: number): boolean {
    const count = this.count(nowMs)
    return (
      count > 0 &&
      count >
        [...this.#contactAtMs].filter(([store, atMs]) => nowMs - atMs < recentMs && !this.#searches.has(store)).length
    )
  }
}
