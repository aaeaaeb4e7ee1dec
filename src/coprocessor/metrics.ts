import { Histogram } from '../common/metrics/histogram.js'
import type { CoprocessorResult } from './api.js'

type Outcome = 'ok' | 'cache_hit' | 'locked' | 'busy' | 'deadline' | 'error'

function outcomeOf(result: CoprocessorResult): Outcome {
  if (result.ok) return result.value.kind === 'data' ? 'ok' : result.value.kind === 'cacheHit' ? 'cache_hit' : 'locked'
  return result.error.kind === 'ServerIsBusy' ? 'busy' : result.error.kind === 'DeadlineExceeded' ? 'deadline' : 'error'
}

/** The coprocessor's counters for /metrics. */
export class CoprocessorMetrics {
  readonly #outcomes: Record<Outcome, number> = { ok: 0, cache_hit: 0, locked: 0, busy: 0, deadline: 0, error: 0 }
  readonly #durations = new Histogram()
  #processMs = 0
  #rows = 0
  #responseBytes = 0

  record(result: CoprocessorResult, ms: number): void {
    this.#outcomes[outcomeOf(result)]++
    this.#durations.observe(ms)
    if (!result.ok || result.value.kind !== 'data') return
    const { details, data } = result.value
    this.#processMs += details.processMs
    this.#rows += details.rows
    this.#responseBytes += data.length
  }

  metrics(): Record<string, number> {
    return {
      ...Object.fromEntries(
        Object.entries(this.#outcomes).map(([name, sum]) => [`coprocessor_requests_total{outcome="${name}"}`, sum]),
      ),
      ...this.#durations.metrics('coprocessor_request_seconds'),
      coprocessor_process_seconds_total: this.#processMs / 1_000,
      coprocessor_scanned_rows_total: this.#rows,
      coprocessor_response_bytes_total: this.#responseBytes,
    }
  }
}
