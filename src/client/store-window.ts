import { transportLimits } from '../transport/limits.js'
import { Fifo } from './fifo.js'

/** The limit of requests in flight is just below a channel's own limit, which leaves room for pings. */
const inFlightMax = transportLimits.requestsInFlightMax - 384

/**
 * Limits the requests in flight to one store. Further calls wait in order, each until its own deadline. If they retried with a
 * back-off instead, the retries of a large burst would keep the event loop from reading the responses.
 */
export class StoreWindow {
  readonly #waiting = new Fifo<() => void>()
  #inFlight = 0

  get inFlight(): number {
    return this.#inFlight
  }
  get isFull(): boolean {
    return this.#inFlight >= inFlightMax
  }

  /** @param resume  called when a slot is free; it need not use the slot */
  wait(resume: () => void): void {
    this.#waiting.push(resume)
  }

  enter(): void {
    this.#inFlight++
  }

  leave(): void {
    this.#inFlight--
    while (!this.isFull) {
      const resume = this.#waiting.shift()
      if (resume === undefined) return
      resume()
    }
  }
}
