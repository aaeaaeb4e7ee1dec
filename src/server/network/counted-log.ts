import type { Env, LogFields } from '../../common/env.js'

const linesPerSecond = 10

/** A rate-limited log for an event that clients can trigger at will. `count` includes the events that were not logged. */
export class CountedLog {
  count = 0
  #sinceMs = -Infinity
  #lines = 0
  #skipped = 0

  constructor(readonly log: Env['log'], readonly event: string) {}

  add(fields: LogFields): void {
    this.count++
    if (performance.now() - this.#sinceMs >= 1_000) [this.#sinceMs, this.#lines] = [performance.now(), 0]
    if (++this.#lines > linesPerSecond) return void this.#skipped++
    this.log('warn', this.event, this.#skipped === 0 ? fields : { ...fields, skipped: this.#skipped })
    this.#skipped = 0
  }
}

export const refusalLog = (env: Env): CountedLog => new CountedLog(env.log.bind(env), 'security.refused')
