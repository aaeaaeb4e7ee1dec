import type { Clock } from '../../common/env.js'

/** A thread that is always late, and yet runs for less than this share of the time, is not delayed by its own work. */
const starvedShare = 0.5

/** Measures how late a store's ticks are. It needs no timer of its own, and a store without ticks is unmeasured. */
export class LoopWatch {
  readonly #clock: Clock
  #leastMs = Infinity
  #mostMs = 0
  #polledAtMs = -Infinity
  #cpuMs = 0
  /** Whether the thread mostly did not run before the last poll. False if the clock cannot measure that. */
  isStarved = false

  constructor(clock: Clock) {
    this.#clock = clock
  }

  onTick(delayMs: number): void {
    this.#leastMs = Math.min(this.#leastMs, delayMs)
    this.#mostMs = Math.max(this.#mostMs, delayMs)
  }

  /**
   * The range of the delays since the last call, or 0 to Infinity without ticks. A store rates itself by the least, because a large
   * request or a garbage collection delays only some ticks. It reports the most, so that it gets no leaders if it is nearly as slow.
   */
  poll(): { readonly leastMs: number; readonly mostMs: number } {
    const [nowMs, cpuMs = Infinity] = [this.#clock.monotonicMs(), this.#clock.cpuMs?.()]
    this.isStarved = cpuMs - this.#cpuMs < starvedShare * (nowMs - this.#polledAtMs)
    this.#polledAtMs = nowMs
    this.#cpuMs = cpuMs
    const delays =
      this.#leastMs === Infinity
        ? { leastMs: 0, mostMs: Infinity }
        : { leastMs: Math.round(this.#leastMs), mostMs: Math.round(this.#mostMs) }
    this.#leastMs = Infinity
    this.#mostMs = 0
    return delays
  }
}
