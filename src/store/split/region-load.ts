import { compareBytes, copyBytes } from '../../common/bytes.js'
import type { Random } from '../../common/env.js'
import type { Flow } from '../../wire/schedule-messages.js'

/** Keys kept of one second. */
const samplesMax = 20
/** Where the sides of a border differ by more than this share of the load, it is none. */
const imbalanceMax = 0.25
/** The flow is the average of so many seconds. */
const flowSeconds = 5

/**
 * What is asked of one region that is led here: how often, and where. A region that is asked too much for long is cut where about half of
 * the load is on each side (TiKV: load-based splitting, AutoSplitController).
 */
export class RegionLoad {
  /** Requests in the second that runs. */
  #requests = 0
  /** In the last whole one. */
  perSecond = 0
  /** The writes among both. */
  #writes = 0
  #writesBefore = 0
  /** How many seconds in a row there were too many. */
  #hotSeconds = 0
  #replicaReadSeconds = 0
  #sampled: Uint8Array[] = []
  readonly #keys: Uint8Array[] = []
  /** Since the region was first asked, and as that was at the end of each of the last seconds. */
  readonly #total = { reads: 0, writes: 0, writtenBytes: 0 }
  #marks: (Flow & { readonly atMs: number; readonly version: number })[] = []
  flow: Flow = { reads: 0, writes: 0, writtenBytes: 0 }

  // hot path: bench get, bench put
  /** @param key  of a request, or where its range begins; borrowed */
  count(key: Uint8Array, random: Random, writtenBytes = 0): void {
    if (writtenBytes === 0) this.#total.reads++
    else {
      this.#total.writes++
      this.#writes++
    }
    this.#total.writtenBytes += writtenBytes
    const requests = ++this.#requests
    // Each of the second is as likely to be among the samples (Vitter's algorithm R).
    const place = requests <= samplesMax ? requests - 1 : random.below(requests)
    if (place < samplesMax) this.#sampled[place] = copyBytes(key)
  }

  /**
   * A second is over.
   * @param hotMin  so many requests a second are too many
   * @param secondsMin  for so long
   * @returns where to cut; undefined: it need not be, or cannot
   */
  endSecond(hotMin: number, secondsMin: number): Uint8Array | undefined {
    this.perSecond = this.#requests
    this.#writesBefore = this.#writes
    this.#requests = this.#writes = 0
    if (this.#replicaReadSeconds > 0) this.#replicaReadSeconds--
    const sampled = this.#sampled
    this.#sampled = []
    if (this.perSecond < hotMin) {
      this.#hotSeconds = 0
      this.#keys.length = 0
      return undefined
    }
    this.#keys.push(...sampled)
    if (++this.#hotSeconds < secondsMin) return undefined
    this.#hotSeconds = 0
    const border = fairBorder(this.#keys.splice(0))
    if (border === undefined) return undefined
    // A load that moves through the keys in order has already passed the border, so a split would not divide it.
    const below = sampled.filter(key => compareBytes(key, border) < 0).length
    return below > 0 && below < sampled.length ? border : undefined
  }

  /** Once a second. @param version  of the region's epoch: what was asked before a split was asked of other keys, too */
  average(atMs: number, version: number): void {
    const last = { ...this.#total, atMs, version }
    this.#marks = [...this.#marks.filter(mark => mark.version === version).slice(-flowSeconds), last]
    const first = this.#marks[0]!
    const rate = (of: keyof Flow): number => Math.round((last[of] - first[of]) * 1_000 / Math.max(1, atMs - first.atMs))
    this.flow = { reads: rate('reads'), writes: rate('writes'), writtenBytes: rate('writtenBytes') }
  }

  /** A follower has asked which entry it needs for a read. */
  onReplicaRead(): void { this.#replicaReadSeconds = flowSeconds }

  /** It has `writesMin` writes a second, and no follower is waiting for a commit. */
  isStreaming(writesMin: number): boolean {
    return Math.max(this.#writes, this.#writesBefore) >= writesMin && this.#replicaReadSeconds === 0
  }

  get isIdle(): boolean { return this.perSecond === 0 && this.#requests === 0 }
}

/** @returns the key with as many others below as at or above it, nearly; undefined: a few keys have it all */
export function fairBorder(keys: Uint8Array[]): Uint8Array | undefined {
  keys.sort(compareBytes)
  let best: Uint8Array | undefined
  let bestImbalance = imbalanceMax
  for (let at = 1; at < keys.length; at++) {
    if (compareBytes(keys[at - 1]!, keys[at]!) === 0) continue
    const imbalance = Math.abs(keys.length - 2 * at) / keys.length
    if (imbalance > bestImbalance) continue
    best = keys[at]
    bestImbalance = imbalance
  }
  return best
}
