const roundMsMin = 1_000
/** While nothing changes: a thousand regions are looked at every 3 s, and any number every 20 s. */
const restMsPerRegion = 3
const restMsMax = 20_000

/**
 * When a walk over all regions begins again: each second while something changes that it depends on. Otherwise it would find what it has
 * found, and is repeated only for what time alone brings.
 */
export class PatrolPace {
  #askedAtMs = -Infinity
  #begunAtMs = -Infinity
  #seen = ''

  /** @param circumstances  the same text for as long as they are the same; asked once a second */
  begins(nowMs: number, regions: number, circumstances: () => string): boolean {
    if (nowMs - this.#askedAtMs < roundMsMin) return false
    this.#askedAtMs = nowMs
    const seen = circumstances()
    if (seen === this.#seen && nowMs - this.#begunAtMs < Math.min(restMsMax, restMsPerRegion * regions)) return false
    this.#seen = seen
    this.#begunAtMs = nowMs
    return true
  }
}
