import type { StoreId } from '../../../common/ids.js'
import { backoffMs } from '../../../common/flow/backoffs.js'

/** After the second failure in a row, PD waits this long, and twice as long after each further one. */
const waitMsMin = 10_000
const waitMsMax = 600_000
/** An eviction cannot wait as long as balancing can. */
const urgentWaitMsMax = 30_000
/** The transfers of one scheduling round fail together, and count as one failure. */
const sameRoundMs = 3_000

/**
 * Keeps schedulers from choosing again and again a target that does not take the leaders. A store refuses a target that it knows to be
 * degraded, even if PD knows of no cause. Failures are counted for each pair, because the source may be the one at fault.
 */
export class TransferRefusals {
  readonly #failures = new Map<StoreId, Map<StoreId, { readonly count: number; readonly atMs: number }>>()

  failed(from: StoreId, to: StoreId, nowMs: number): void {
    if (!this.#failures.has(from)) this.#failures.set(from, new Map())
    const ofSource = this.#failures.get(from)!
    const { count = 0, atMs = -Infinity } = ofSource.get(to) ?? {}
    if (nowMs - atMs >= sameRoundMs)
      ofSource.set(to, { count: nowMs - atMs > 2 * waitMsMax ? 1 : count + 1, atMs: nowMs })
  }

  succeeded(from: StoreId, to: StoreId): void {
    this.#failures.get(from)?.delete(to)
  }

  refusal(from: StoreId | undefined, to: StoreId, nowMs: number, isUrgent: boolean): string | undefined {
    const failure = from === undefined ? undefined : this.#failures.get(from)?.get(to)
    if (failure === undefined || failure.count < 2) return undefined
    const waitMs = backoffMs(waitMsMin, isUrgent ? urgentWaitMsMax : waitMsMax, failure.count - 2)
    const leftMs = failure.atMs + waitMs - nowMs
    return leftMs <= 0
      ? undefined
      : `store ${to} took no leader from store ${from} in ${failure.count} attempts; the next is in ${Math.ceil(leftMs / 1_000)} s`
  }

  forget(store: StoreId): void {
    this.#failures.delete(store)
    for (const ofSource of this.#failures.values()) ofSource.delete(store)
  }
}
