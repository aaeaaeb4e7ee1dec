import type { Ts } from '../../common/ids.js'
import { tsZero } from '../../common/keys/ts-codec.js'

/** client-go refuses all reads once its copy of the safe point is 90 s old, so after this long every such client knows the new one. */
export const publishMs = 100_000
/** client-go polls every 10 s, so a new PD leader has seen all such clients after this long. */
const firstPollMs = 12_000
/** Safe points that are published within one slot share an entry, which bounds the queue at about 100 entries. */
const slotMs = 1_000

/**
 * Delays the safe point that stores enforce while any client polls the published one. Such a client then reports its own typed error
 * (client-go's ErrGCTooEarly) instead of a store's refusal. Without such clients there is no delay. Times are monotonic.
 */
export class SafePointDelay {
  readonly #inherited: Ts
  readonly #sinceMs: number
  readonly #queue: { ts: Ts; readonly slotEndMs: number }[] = []
  #enforced = tsZero
  #polledAtMs = Number.NEGATIVE_INFINITY

  /** @param inherited  the safe point at the start of this leadership; the previous leader may have published it a moment ago */
  constructor(inherited: Ts, nowMs: number) {
    this.#inherited = inherited
    this.#sinceMs = nowMs
  }

  polled(nowMs: number): void {
    this.#polledAtMs = nowMs
  }

  /** @returns the safe point to send to stores. It may be below one that they know, in which case they keep the higher. */
  enforced(published: Ts, nowMs: number): Ts {
    const last = this.#queue.at(-1)
    if (published > (last?.ts ?? this.#enforced)) {
      if (last !== undefined && nowMs < last.slotEndMs) last.ts = published
      else this.#queue.push({ ts: published, slotEndMs: nowMs + slotMs })
    }
    const isPolled = nowMs - this.#polledAtMs < publishMs
    if (!isPolled && published === this.#inherited && nowMs - this.#sinceMs < firstPollMs) return this.#enforced
    while (this.#queue.length > 0 && (!isPolled || nowMs - this.#queue[0]!.slotEndMs >= publishMs))
      this.#enforced = this.#queue.shift()!.ts
    return this.#enforced
  }
}
