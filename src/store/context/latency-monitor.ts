import type { Clock } from '../../common/env.js'

/** The latency is the median over this many seconds. */
const windowSeconds = 5
/** A latency is reported only if at least this many seconds of the window had a measurement. */
const measuredSecondsMin = 3

/**
 * Measures the latency of one kind of disk operation. Each second contributes its fastest operation: a busy event loop or a
 * large batch slows some operations, but a bad disk slows all. An operation that does not complete counts with its age.
 */
export class LatencyMonitor {
  readonly #clock: Clock
  /** The start times of the operations in progress, which complete in order. */
  readonly #begunAtMs: number[] = []
  #fastestMs = Infinity
  readonly #seconds: number[] = []

  constructor(clock: Clock) {
    this.#clock = clock
  }

  // Hot path: measure changes with bench put.
  begin(): void {
    this.#begunAtMs.push(this.#clock.monotonicMs())
  }

  /** Ends the oldest operation. @returns its duration in ms */
  end(): number {
    const ms = this.#clock.monotonicMs() - this.#begunAtMs.shift()!
    this.#fastestMs = Math.min(this.#fastestMs, ms)
    return ms
  }

  get isMeasuring(): boolean {
    return this.#begunAtMs.length > 0
  }

  endSecond(): void {
    const [oldestMs = -Infinity] = this.#begunAtMs
    this.#seconds.push(this.#fastestMs < Infinity ? this.#fastestMs : this.#clock.monotonicMs() - oldestMs)
    if (this.#seconds.length > windowSeconds) this.#seconds.shift()
    this.#fastestMs = Infinity
  }

  /** The latest second's value; Infinity if it had no operation. */
  get lastMs(): number {
    return this.#seconds.at(-1) ?? Infinity
  }

  /** The latency, or 0 if there were too few operations to measure it. */
  get ms(): number {
    const measured = this.#seconds.filter(ms => ms < Infinity).sort((left, right) => left - right)
    return measured.length < measuredSecondsMin ? 0 : Math.max(0.001, measured[(measured.length - 1) >> 1]!)
  }
}
