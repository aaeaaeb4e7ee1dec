import type { Env } from '../common/env.js'

/** A persistent failure is logged again after this time. */
const againMs = 60_000

/**
 * Logs the connection state of one address, which may be redialled many times. A failure is logged when it is new, periodically
 * while it lasts, and when it ends. All other attempts are logged at debug level.
 */
export class LinkLog {
  readonly #env: Env
  #reason = ''
  #loggedAtMs = Number.NEGATIVE_INFINITY
  #failures = 0
  #isLogged = false

  constructor(
    env: Env,
    readonly address: string,
  ) {
    this.#env = env
  }

  failed(event: string, reason: string): void {
    const nowMs = this.#env.clock.monotonicMs()
    const isDue = reason !== this.#reason || nowMs - this.#loggedAtMs >= againMs
    this.#failures++
    if (isDue) {
      this.#reason = reason
      this.#loggedAtMs = nowMs
      this.#isLogged = true
    }
    this.#env.log(isDue ? 'warn' : 'debug', event, { remote: this.address, reason, failures: this.#failures })
  }

  ready(): void {
    if (this.#failures === 0) return
    this.#env.log(this.#isLogged ? 'info' : 'debug', 'transport.connects-again', {
      remote: this.address,
      failures: this.#failures,
    })
    this.#failures = 0
    this.#isLogged = false
  }
}
