import type { MetricValues } from '../runtime/metrics/exposition.js'
import type { Capacities } from './limits.js'
import type { RouteName } from './routes.js'

const boundsMs = [1, 2, 5, 10, 25, 50, 100, 250, 1_000, 5_000, Infinity]

/** Counts requests. No series names a caller or a keyspace, because every caller may read them. */
export class RequestMetrics {
  readonly #counts = new Map<string, number>()
  readonly #times = {
    read: { sumMs: 0, buckets: boundsMs.map(() => 0) },
    write: { sumMs: 0, buckets: boundsMs.map(() => 0) },
  }

  record(route: RouteName, status: number, tookMs: number): void {
    const series = `api_requests_total{route="${route}",status="${status}"}`
    this.#counts.set(series, (this.#counts.get(series) ?? 0) + 1)
    if (route !== 'read' && route !== 'write') return
    const times = this.#times[route]
    times.sumMs += tookMs
    for (const [at, boundMs] of boundsMs.entries()) if (tookMs <= boundMs) times.buckets[at]!++
  }

  values(used: Capacities): MetricValues {
    const values = Object.fromEntries(this.#counts)
    for (const [route, { sumMs, buckets }] of Object.entries(this.#times)) {
      for (const [at, boundMs] of boundsMs.entries()) {
        const bound = boundMs === Infinity ? '+Inf' : boundMs / 1_000
        values[`api_request_seconds_bucket{route="${route}",le="${bound}"}`] = buckets[at]!
      }
      values[`api_request_seconds_sum{route="${route}"}`] = sumMs / 1_000
      values[`api_request_seconds_count{route="${route}"}`] = buckets.at(-1)!
    }
    return {
      ...values,
      api_requests_in_progress: used.requests,
      api_watches: used.watches,
      api_held_bytes: used.bytes,
      api_watch_bytes: used.watchBytes,
    }
  }
}
