import { mergeFigures } from '../common/figures.js'
import { Histogram } from '../common/histogram.js'

/** The retries of one client by their cause, each with the back-off before it. */
export class RetryPauses {
  readonly #byCause = new Map<string, Histogram>()

  add(cause: string, pauseMs: number): void {
    const histogram = this.#byCause.get(cause) ?? new Histogram()
    this.#byCause.set(cause, histogram)
    histogram.observe(pauseMs)
  }

  metrics(): Record<string, number> {
    return mergeFigures(Array.from(this.#byCause, ([cause, histogram]) => histogram.figures('client_retry_seconds', `cause="${cause}"`)))
  }
}
