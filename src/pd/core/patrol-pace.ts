const roundMsMin = 1_000
/** While nothing changes: a walk over a thousand regions begins every 5 s, over any number each minute. */
const restMsPerRegion = 5
const restMsMax = 60_000
/** Of such a walk, if it needs several steps. It takes one a second, for each begins with a look at all stores. */
const restRegionsPerStep = 1_000

/**
 * How fast PD walks over all regions: again each second, at full speed, while something changes that the walk depends on. Otherwise it
 * would find what it has found, and is repeated slowly, for what time alone brings.
 */
export class PatrolPace {
  #askedAtMs = -Infinity
  #begunAtMs = -Infinity
  #seen = ''
  #hasNews = false
  #isUrgent = false

  constructor(readonly regionsPerStep: number) {}

  /**
   * Once a tick.
   * @param circumstances  the same text for as long as they are the same; asked once a second
   * @returns how many regions to look at now
   */
  step(nowMs: number, regions: number, isUnderWay: boolean, circumstances: () => string): number {
    const isAsking = nowMs - this.#askedAtMs >= roundMsMin
    if (isAsking) {
      const seen = circumstances()
      this.#hasNews ||= seen !== this.#seen
      this.#seen = seen
      this.#askedAtMs = nowMs
    }
    if (!isUnderWay) {
      const isDue = this.#hasNews || nowMs - this.#begunAtMs >= Math.min(restMsMax, restMsPerRegion * regions)
      if (!isAsking || !isDue) return 0
      this.#begunAtMs = nowMs
      this.#isUrgent = this.#hasNews
      this.#hasNews = false
    }
    if (this.#isUrgent || this.#hasNews || regions <= this.regionsPerStep) return this.regionsPerStep
    return isAsking ? restRegionsPerStep : 0
  }
}
