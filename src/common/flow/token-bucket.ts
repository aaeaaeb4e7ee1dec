/** By default a bucket saves this much unused time, so that late timers do not lower the rate. */
export const burstMsDefault = 100

/**
 * The rate limiter of every rate setting. The caller passes the time, and does the waiting. A bucket starts full. A
 * caller may take more than it holds, which puts it into debt. A new rate takes effect at once, also for a debt.
 * A caller whose debts must keep their cost when its rate changes uses milliseconds as tokens.
 */
export class TokenBucket {
  readonly #perSecond: () => number
  readonly #burstMs: () => number
  /** The balance at `#atMs`. */
  #tokens = Infinity
  #atMs = 0

  /**
   * @param perSecond  the rate at which tokens are added; 0: no limit
   * @param burstMs  the bucket holds the tokens of this much time
   */
  constructor(perSecond: () => number, burstMs: number | (() => number) = burstMsDefault) {
    this.#perSecond = perSecond
    this.#burstMs = typeof burstMs === 'number' ? () => burstMs : burstMs
  }

  /** The balance, which is negative in debt, and Infinity without a limit. */
  tokens(nowMs: number): number {
    const perMs = this.#perSecond() / 1_000
    if (perMs === 0) return Infinity
    return Math.min(this.#burstMs() * perMs, this.#tokens + (nowMs - this.#atMs) * perMs)
  }

  /** @param debtMax  debt above this amount is forgiven */
  take(amount: number, nowMs: number, debtMax = Infinity): void {
    this.#tokens = Math.max(-debtMax, this.tokens(nowMs) - amount)
    this.#atMs = nowMs
  }

  /** The time until the bucket is out of debt. */
  waitMs(nowMs: number): number {
    const tokens = this.tokens(nowMs)
    return tokens >= 0 ? 0 : (-1_000 * tokens) / this.#perSecond()
  }
}
