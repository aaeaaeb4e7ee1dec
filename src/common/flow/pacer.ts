import type { Env, Timer } from '../env.js'

/** Runs a job on request: at once for the first few requests, and then once in an interval. Requests that wait share one run. */
export class Pacer {
  readonly #env: Env
  readonly #burst: number
  readonly #run: () => void
  /** When the whole burst is available again. */
  #restedAtMs = Number.NEGATIVE_INFINITY
  #timer: Timer | undefined

  /** @param burst  the most runs without a wait between them */
  constructor(env: Env, burst: number, run: () => void) {
    this.#env = env
    this.#burst = burst
    this.#run = run
  }

  request(intervalMs: number): void {
    if (this.#timer !== undefined) return
    const nowMs = this.#env.clock.monotonicMs()
    const waitMs = this.#restedAtMs - (this.#burst - 1) * intervalMs - nowMs
    this.#restedAtMs = Math.max(this.#restedAtMs, nowMs) + intervalMs
    if (waitMs <= 0) return this.#run()
    this.#timer = this.#env.setTimer(waitMs, () => {
      this.#timer = undefined
      this.#run()
    })
  }

  /** Drops the run that waits. */
  cancel(): void {
    this.#timer?.cancel()
    this.#timer = undefined
  }
}
