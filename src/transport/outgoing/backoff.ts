import type { Env } from '../../common/env.js'
import { backoffMs } from '../../common/flow/backoffs.js'
import { transportLimits } from '../limits.js'

/** The delay before redialling: none after a stable connection, then 50 ms doubling up to 2 s, less a random jitter of up to half. */
export class Backoff {
  #failures = 0
  #notBeforeMs = 0
  readonly #env: Env

  constructor(env: Env) {
    this.#env = env
  }

  /** The time to wait before the next dial; 0 to dial now. */
  waitMs(): number {
    return Math.max(0, this.#notBeforeMs - this.#env.clock.monotonicMs())
  }

  /** @param aliveMs how long the connection was established; 0 if it never was */
  onDown(aliveMs: number): void {
    const { backoffMsMin, backoffMsMax, stableMs } = transportLimits
    if (aliveMs >= stableMs) {
      this.#failures = 0
      this.#notBeforeMs = 0
      return
    }
    const delayMs = backoffMs(backoffMsMin, backoffMsMax, this.#failures++, this.#env.random.float())
    this.#notBeforeMs = this.#env.clock.monotonicMs() + delayMs
  }
}
