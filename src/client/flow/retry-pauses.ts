import { mergeMetrics } from '../../common/metrics/merge-metrics.js'
import { Histogram } from '../../common/metrics/histogram.js'

/** A histogram of one client's back-off delays for each cause of a retry. */
export class RetryPauses {
  readonly #byCause = new Map<string, Histogram>()

  add(cause: string, pauseMs: number): void {
    const histogram = this.#byCause.get(cause) ?? new Histogram()
    this.#byCause.set(cause, histogram)
    histogram.observe(pauseMs)
  }

  metrics(): Record<string, number> {
    return mergeMetrics(
      Array.from(this.#byCause, ([cause, histogram]) => histogram.metrics('client_retry_seconds', `cause="${cause}"`)),
    )
  }
}
