/** Counts the bytes that one read or write holds, against the limits of a request and against its ticket. */
import type { Ticket } from './admission.js'
import { ApiError } from './errors.js'
import { apiLimits } from './limits.js'

export class Budget {
  #resultBytes = 0
  #workBytes = 0
  #taken = 0

  constructor(readonly ticket: Ticket) {}

  /** Counts a result of a read or a check. @throws ApiError */
  readonly countResult = (bytes: number): void => {
    const { resultBytesMax } = apiLimits
    if ((this.#resultBytes += bytes) > resultBytesMax)
      throw new ApiError('LimitExceeded', `the results have more than ${resultBytesMax} bytes: split the request`)
    this.#take()
  }

  /** Counts what a request fetches from the stores or buffers, which can far exceed the body and the results. @throws ApiError */
  readonly countWork = (bytes: number): void => {
    const { workBytesMax } = apiLimits
    if ((this.#workBytes += bytes) > workBytesMax) {
      const advice = 'split the request, narrow its queries, or lower their limits'
      throw new ApiError('LimitExceeded', `the queries and writes need more than ${workBytesMax} bytes: ${advice}`)
    }
    this.#take()
  }

  /** Each attempt of a transaction reuses what the earlier ones have taken. */
  beginAttempt(): void {
    this.#resultBytes = this.#workBytes = 0
  }

  #take(): void {
    const more = Math.max(0, this.#resultBytes + this.#workBytes - this.#taken)
    this.ticket.take('bytes', more)
    this.#taken += more
  }
}
