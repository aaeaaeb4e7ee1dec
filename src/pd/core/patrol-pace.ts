const roundMsMin = 1_000
/** While nothing changes, a patrol of a thousand regions starts every 5 s, and one of any number at least once a minute. */
const restMsPerRegion = 5
const restMsMax = 60_000
/** The size of an idle patrol's steps, if it needs several. It takes one step a second, because each starts by examining all stores. */
const restRegionsPerStep = 1_000

/**
 * Paces PD's patrol of all regions. While its inputs change, it restarts every second at full speed. Otherwise it would find
 * nothing new, and repeats slowly, only for conditions that depend on time.
 */
export class PatrolPace {
  #sampledAtMs = -Infinity
  #begunAtMs = -Infinity
  #seen = ''
  #hasChanged = false
  #isUrgent = false

  constructor(readonly regionsPerStep: number) {}

  /** Whether a change has been seen that no finished patrol has covered yet. */
  isHurried(isUnderWay: boolean): boolean {
    return this.#hasChanged || (this.#isUrgent && isUnderWay)
  }

  /**
   * Call it once per tick.
   * @param circumstances  returns a fingerprint of the patrol's inputs; called once a second
   * @returns how many regions to check now
   */
  step(nowMs: number, regions: number, isUnderWay: boolean, circumstances: () => string): number {
    const isSampling = nowMs - this.#sampledAtMs >= roundMsMin
    if (isSampling) {
      const seen = circumstances()
      this.#hasChanged ||= seen !== this.#seen
      this.#seen = seen
      this.#sampledAtMs = nowMs
    }
    if (!isUnderWay) {
      const isDue = this.#hasChanged || nowMs - this.#begunAtMs >= Math.min(restMsMax, restMsPerRegion * regions)
      if (!isSampling || !isDue) return 0
      this.#begunAtMs = nowMs
      this.#isUrgent = this.#hasChanged
      this.#hasChanged = false
    }
    if (this.#isUrgent || this.#hasChanged || regions <= this.regionsPerStep) return this.regionsPerStep
    return isSampling ? restRegionsPerStep : 0
  }
}
