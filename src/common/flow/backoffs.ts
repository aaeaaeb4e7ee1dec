/**
 * An exponential back-off: `baseMs`, doubled that many times, up to `capMs`.
 * @param jitter  a random number from 0 to 1, which leaves between half and all of the delay
 */
export const backoffMs = (baseMs: number, capMs: number, doublings: number, jitter = 1): number =>
  (Math.min(capMs, baseMs * 2 ** Math.min(doublings, 30)) * (1 + jitter)) / 2

interface Failure {
  count: number
  untilMs: number
  why: string
}

/** Exponential backoff per key. A key's backoff resets when it succeeds, or has not failed for a long time. */
export class Backoffs<Key> {
  readonly #failures = new Map<Key, Failure>()

  constructor(
    readonly msMin: number,
    readonly msMax: number,
  ) {}

  get size(): number {
    return this.#failures.size
  }

  /** @param leastMs  the minimum wait that the other side requested */
  failed(key: Key, why: string, nowMs: number, leastMs = 0): void {
    const count = (this.#failures.get(key)?.count ?? 0) + 1
    const waitMs = Math.min(this.msMax, Math.max(leastMs, backoffMs(this.msMin, this.msMax, count - 1)))
    this.#failures.set(key, { count, untilMs: nowMs + waitMs, why })
  }

  succeeded(key: Key): void {
    this.#failures.delete(key)
  }

  isPaused(key: Key, nowMs: number): boolean {
    return nowMs < (this.#failures.get(key)?.untilMs ?? -Infinity)
  }

  /** Describes why the key is paused, for messages; undefined if it is not. */
  reason(key: Key, nowMs: number): string | undefined {
    const failure = this.#failures.get(key)
    if (failure === undefined || failure.untilMs <= nowMs) return undefined
    const times = failure.count === 1 ? '' : ` (${failure.count} times)`
    return `${failure.why}${times}; next attempt in ${Math.ceil((failure.untilMs - nowMs) / 1_000)} s`
  }

  /** Forgets the failures whose backoff ended long ago. */
  expire(nowMs: number): void {
    for (const [key, { untilMs }] of this.#failures) if (nowMs - untilMs >= this.msMax) this.#failures.delete(key)
  }
}
