import type { Clock } from '../../common/env.js'

/** The figure is the median of so many seconds … */
const windowSeconds = 5
/** … if at least so many of them had something to measure. */
const measuredSecondsMin = 3

/**
 * How long one kind of work on the disk takes. Of each second the fastest piece counts: a busy event loop or a large batch makes some
 * of them slow, a bad disk all. Work that does not end counts with its age.
 */
export class LatencyWatch {
  readonly #clock: Clock
  /** Of the work under way, which ends in the order in which it began. */
  readonly #begunAtMs: number[] = []
  #fastestMs = Infinity
  readonly #seconds: number[] = []

  constructor(clock: Clock) { this.#clock = clock }

  // hot path: bench put
  begin(): void { this.#begunAtMs.push(this.#clock.monotonicMs()) }

  /** @returns how long it took, in ms */
  end(): number {
    const ms = this.#clock.monotonicMs() - this.#begunAtMs.shift()!
    this.#fastestMs = Math.min(this.#fastestMs, ms)
    return ms
  }

  get isMeasuring(): boolean { return this.#begunAtMs.length > 0 }

  endSecond(): void {
    const [oldestMs = -Infinity] = this.#begunAtMs
    this.#seconds.push(this.#fastestMs < Infinity ? this.#fastestMs : this.#clock.monotonicMs() - oldestMs)
    if (this.#seconds.length > windowSeconds) this.#seconds.shift()
    this.#fastestMs = Infinity
  }

  /** 0: there was too little work to tell. */
  get ms(): number {
    const measured = this.#seconds.filter(ms => ms < Infinity).sort((left, right) => left - right)
    return measured.length < measuredSecondsMin ? 0 : Math.max(0.001, measured[(measured.length - 1) >> 1]!)
  }
}
