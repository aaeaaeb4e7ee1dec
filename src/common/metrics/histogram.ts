const firstBoundLog2Us = 4
const boundCount = 22

/** Upper bounds of the buckets of every latency histogram: 16 µs, doubling up to 33.6 s. Part of the protocol (`StoreVitals`). */
export const bucketBoundsMs: readonly number[] = Array.from(
  { length: boundCount },
  (_, at) => 2 ** (firstBoundLog2Us + at) / 1_000,
)
const firstBoundMs = bucketBoundsMs[0]!
const lastBoundMs = bucketBoundsMs[boundCount - 1]!
const boundLabels = [...bucketBoundsMs.map(ms => String(Math.round(ms * 1_000) / 1e6)), '+Inf']

/** A histogram of durations since the process started. */
export interface Latencies {
  /** `buckets[i]` counts durations in (bucketBoundsMs[i - 1], bucketBoundsMs[i]]. The last bucket counts all longer ones. */
  readonly buckets: readonly number[]
  readonly count: number
  readonly sumMs: number
}

/** A latency histogram with the buckets of `bucketBoundsMs`. */
export class Histogram {
  readonly #buckets = new Float64Array(boundCount + 1)
  #sumMs = 0

  // Hot path: measure changes with bench put.
  observe(ms: number, times = 1): void {
    const at =
      ms <= firstBoundMs
        ? 0
        : ms > lastBoundMs
          ? boundCount
          : 32 - firstBoundLog2Us - Math.clz32(Math.ceil(ms * 1_000) - 1)
    this.#buckets[at]! += times
    this.#sumMs += ms * times
  }

  read(): Latencies {
    const buckets = Array.from(this.#buckets)
    return { buckets, count: sumOf(buckets), sumMs: this.#sumMs }
  }

  /**
   * The histogram as Prometheus series. A labelled one has none before its first observation, because most kinds never occur.
   * @param name  ends in `_seconds`
   * @param labels  such as `kind="RawGet"`
   */
  metrics(name: string, labels = ''): Record<string, number> {
    if (labels !== '' && !this.#buckets.some(count => count > 0)) return {}
    const metrics: Record<string, number> = {}
    let below = 0
    this.#buckets.forEach((inBucket, at) => {
      metrics[`${name}_bucket{${labels && `${labels},`}le="${boundLabels[at]}"}`] = below += inBucket
    })
    const braced = labels && `{${labels}}`
    metrics[`${name}_sum${braced}`] = this.#sumMs / 1_000
    metrics[`${name}_count${braced}`] = below
    return metrics
  }
}

const sumOf = (counts: readonly number[]): number => counts.reduce((sum, count) => sum + count, 0)

/** The observations between two readings. A count that decreased means a restart, and then all of `now` is new. */
export function bucketsSince(now: readonly number[], before: readonly number[] = []): readonly number[] {
  const added = now.map((count, at) => count - (before[at] ?? 0))
  return added.some(count => count < 0) ? now : added
}

/** Adds up the buckets of several request kinds or stores. */
export function mergeBuckets(all: readonly (readonly number[])[]): readonly number[] {
  return Array.from({ length: boundCount + 1 }, (_, at) => sumOf(all.map(buckets => buckets[at] ?? 0)))
}

/**
 * Estimates a quantile by interpolating inside its bucket, like Prometheus' `histogram_quantile`. It never exceeds the last bound.
 * @param quantile  0 to 1
 * @returns undefined if there are no observations
 */
export function quantileMs(buckets: readonly number[], quantile: number): number | undefined {
  const total = sumOf(buckets)
  if (total === 0) return undefined
  let rank = quantile * total
  for (const [at, upperMs] of bucketBoundsMs.entries()) {
    const [count = 0, lowerMs = 0] = [buckets[at], bucketBoundsMs[at - 1]]
    if (count > 0 && rank <= count) return lowerMs + ((upperMs - lowerMs) * rank) / count
    rank -= count
  }
  return lastBoundMs
}
