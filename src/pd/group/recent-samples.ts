/** A condition counts once it has affected three of the last five samples, so one pause or lost packet changes nothing. */
export const recentCount = 5

/** The median of the last `recentCount` samples, in which missing ones count as 0. */
export const recentMedian = (samples: readonly number[]): number =>
  samples.slice(-recentCount).sort((left, right) => right - left)[recentCount >> 1] ?? 0

/** The latest measurements of one duration. */
export class RecentSamples {
  readonly #samples: number[] = []

  get median(): number {
    return recentMedian(this.#samples)
  }

  get longest(): number {
    return Math.max(0, ...this.#samples)
  }

  /** The second longest. It shows a slowdown one sample earlier than the median does, and still ignores a single pause. */
  get high(): number {
    return [...this.#samples].sort((left, right) => right - left)[1] ?? 0
  }

  add(ms: number): void {
    if (this.#samples.push(ms) > recentCount) this.#samples.shift()
  }
}
