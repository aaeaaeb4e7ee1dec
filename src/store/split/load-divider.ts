import { compareBytes, copyBytes, equalBytes } from '../../common/encoding/bytes.js'
import type { Random } from '../../common/env.js'
import type { RequestRange } from '../../common/keys/request-range.js'
import { loadSharesMax, loadSplitSecondsMax } from '../../wire/schedule-messages.js'

/** Candidate split keys are collected in whole seconds, until there are `enough` or `secondsMax` have passed. */
const candidates = { enough: 512, max: 2_048, secondsMax: 2 }
/** Requests are counted until the split's smallest part has `perPart` of them, which measures its load to within a few percent. */
const counting = { perPart: 1_500, secondsMin: 2, requestsMin: 50 }
/** A split key is used only if each part gets at least this share of the load that was requested for it. */
const partShareMin = 0.5

/**
 * Finds the keys that divide a region's requests in given proportions. It collects keys as candidates, pauses for a second, and
 * counts the later requests between them. Load that moves through the keys in order has passed all candidates by then, so it counts
 * as one hot key, and no split is made for it.
 */
export class LoadDivider {
  readonly #shares: readonly number[]
  readonly #random: Random
  readonly #boundaryOf: (sampled: Uint8Array) => Uint8Array | undefined
  #phase: 'collecting' | 'pausing' | 'counting' = 'collecting'
  #keys: Uint8Array[] = []
  /** Element i is the number of requests for keys in [keys[i - 1], keys[i]). */
  #counts = new Float64Array(0)
  #requests = 0
  #seconds = 0
  #countedSeconds = 0

  /** @param boundaryOf  turns a requested key into a valid split key, if there is one */
  constructor(shares: readonly number[], random: Random, boundaryOf: (sampled: Uint8Array) => Uint8Array | undefined) {
    const valid = shares.slice(0, loadSharesMax).filter(share => share > 0)
    const sum = valid.reduce((total, share) => total + share, 0)
    this.#shares = valid.map(share => share / sum)
    this.#random = random
    this.#boundaryOf = boundaryOf
  }

  /** @param range  borrowed */
  count(range: RequestRange): void {
    if (this.#phase === 'counting') {
      this.#counts[this.#placeOf(this.#keyOf(range))]!++
      this.#requests++
    } else if (this.#phase === 'collecting' && this.#keys.length < candidates.max)
      this.#keys.push(copyBytes(this.#keyOf(range)))
  }

  /** @returns the split keys, ascending and possibly fewer than requested; undefined while sampling continues */
  endSecond(): readonly Uint8Array[] | undefined {
    this.#seconds++
    if (this.#phase === 'counting') {
      const isPrecise =
        ++this.#countedSeconds >= counting.secondsMin && this.#requests * Math.min(...this.#shares) >= counting.perPart
      return isPrecise || this.#seconds >= loadSplitSecondsMax ? this.#splitKeys() : undefined
    }
    if (this.#phase === 'pausing') {
      const keys = this.#keys.flatMap(key => this.#boundaryOf(key) ?? []).sort(compareBytes)
      this.#keys = keys.filter((key, at) => at === 0 || !equalBytes(key, keys[at - 1]!))
      this.#counts = new Float64Array(this.#keys.length + 1)
      this.#phase = 'counting'
    } else if (this.#keys.length >= candidates.enough || this.#seconds >= candidates.secondsMax) this.#phase = 'pausing'
    return undefined
  }

  #keyOf({ start, keys }: RequestRange): Uint8Array {
    const all = keys?.()
    return all === undefined ? start : all[this.#random.below(all.length)]!
  }

  /** The number of candidates up to and including the key. */
  #placeOf(key: Uint8Array): number {
    let low = 0
    let high = this.#keys.length
    while (low < high) {
      const middle = (low + high) >> 1
      if (compareBytes(this.#keys[middle]!, key) <= 0) low = middle + 1
      else high = middle
    }
    return low
  }

  /** For each requested boundary, takes the nearest candidate that leaves enough load on both sides. */
  #splitKeys(): readonly Uint8Array[] {
    if (this.#requests < counting.requestsMin) return []
    let sum = 0
    const below = this.#keys.map((_, at) => (sum += this.#counts[at]!) / this.#requests)
    const chosen: Uint8Array[] = []
    let wanted = 0
    let reached = 0
    for (const [part, share] of this.#shares.slice(0, -1).entries()) {
      wanted += share
      const least = reached + partShareMin * share
      const most = 1 - partShareMin * this.#shares[part + 1]!
      let best: number | undefined
      for (const [at, load] of below.entries()) {
        if (
          load >= least &&
          load <= most &&
          (best === undefined || Math.abs(load - wanted) <= Math.abs(below[best]! - wanted))
        )
          best = at
      }
      if (best === undefined) continue
      chosen.push(this.#keys[best]!)
      reached = below[best]!
    }
    return chosen
  }
}
