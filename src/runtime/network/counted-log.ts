import type { Env, LogFields } from '../../common/env.js'

/** The most log lines per second. Beyond `repeated` only new causes are logged, so that a retrying client cannot hide another's failure. */
const linesMax = { repeated: 10, all: 20 }

/** A rate-limited log for an event that clients can trigger at will. `count` includes the events that were not logged. */
export class CountedLog {
  count = 0
  #sinceMs = -Infinity
  /** The fields of this second's lines, without their addresses. */
  #causes: string[] = []
  #skipped = 0

  constructor(
    readonly log: Env['log'],
    readonly event: string,
    readonly nowMs = (): number => performance.now(),
  ) {}

  add(fields: LogFields): void {
    this.count++
    if (this.nowMs() - this.#sinceMs >= 1_000) [this.#sinceMs, this.#causes] = [this.nowMs(), []]
    const cause = Object.values({ ...fields, remote: '' }).join()
    if (this.#causes.length >= (this.#causes.includes(cause) ? linesMax.repeated : linesMax.all))
      return void this.#skipped++
    this.#causes.push(cause)
    this.log('warn', this.event, this.#skipped === 0 ? fields : { ...fields, skipped: this.#skipped })
    this.#skipped = 0
  }
}

export const refusalLog = (env: Env): CountedLog => new CountedLog(env.log.bind(env), 'security.refused')
