import { compareBytes, copyBytes } from '../../common/encoding/bytes.js'
import type { Random } from '../../common/env.js'
import type { Flow } from '../../wire/schedule-messages.js'

/** Keys sampled per second. */
const samplesMax = 20
/** A split key is rejected if its two sides differ by more than this share of the load. */
const imbalanceMax = 0.25
/** The flow is averaged over this many seconds. */
const flowSeconds = 5

/**
 * The requests per second above which a region is busy: its keys are sampled, and PD gets its load with every report. Requests that are
 * spread over thousands of regions cause neither.
 * @param hotMin  the rate at which a region is split
 */
export const busyPerSecond = (hotMin: number): number => Math.floor(hotMin / 30)

const noFlow: Flow = { reads: 0, writes: 0, writtenBytes: 0 }

/** The running totals at the end of a second. */
type Mark = Flow & { readonly atMs: number }

/**
 * The request rate and key distribution of one region that this store leads. A region that stays hot is split where about half
 * of the load falls on each side (TiKV: load-based splitting, AutoSplitController).
 */
export class RegionLoad {
  /** Requests in the current second. */
  #requests = 0
  /** Requests in the last full second. */
  perSecond = 0
  /** LoadSplits: the writes are too few to count as a stream. */
  hasLoneWrites = false
  /** Writes in the current second and in the last full one. */
  #writes = 0
  #writesBefore = 0
  /** The number of consecutive seconds above the split threshold. */
  #hotSeconds = 0
  #replicaReadSeconds = 0
  /** The requests of each second that are not sampled. */
  #unsampled: number
  readonly #sampled: Uint8Array[] = []
  readonly #keys: Uint8Array[] = []
  #totalReads = 0
  #totalWrites = 0
  #totalWrittenBytes = 0
  /** The totals of the last seconds in the region's epoch version, oldest first. */
  readonly #marks: Mark[] = []
  #version = 0
  #flowBefore: Flow = noFlow

  /** @param hotMin  the requests per second at which a region is hot */
  constructor(hotMin = 0) {
    this.#unsampled = busyPerSecond(hotMin)
  }

  // Hot path: measure changes with bench get, bench put.
  /** @param key  the request's key, or the start of its range; borrowed */
  count(key: Uint8Array, random: Random, writtenBytes = 0): void {
    if (writtenBytes === 0) this.#totalReads++
    else {
      this.#totalWrites++
      this.#writes++
    }
    this.#totalWrittenBytes += writtenBytes
    const requests = ++this.#requests - this.#unsampled
    if (requests <= 0) return
    // Reservoir sampling (Vitter's algorithm R): each request of this second is equally likely to be kept.
    const place = requests <= samplesMax ? requests - 1 : random.below(requests)
    if (place < samplesMax) this.#sampled[place] = copyBytes(key)
  }

  /**
   * Ends a second of sampling.
   * @param hotMin  the requests per second at which a region is hot
   * @param secondsMin  how long it must stay hot
   * @param seconds  the real length of this second, which a slow event loop stretches
   * @returns the split key, or undefined if a split is unnecessary or would not help
   */
  endSecond(hotMin: number, secondsMin: number, seconds = 1): Uint8Array | undefined {
    this.perSecond = Math.ceil(this.#requests / seconds)
    this.#writesBefore = this.#writes
    this.#requests = this.#writes = 0
    if (this.#replicaReadSeconds > 0) this.#replicaReadSeconds--
    this.#unsampled = busyPerSecond(hotMin)
    if (this.perSecond < hotMin) {
      if (this.#hotSeconds > 0) this.#keys.length = this.#hotSeconds = 0
      if (this.#sampled.length > 0) this.#sampled.length = 0
      return undefined
    }
    const sampled = this.#sampled.splice(0)
    this.#keys.push(...sampled)
    if (++this.#hotSeconds < secondsMin) return undefined
    this.#hotSeconds = 0
    const border = fairBorder(this.#keys.splice(0))
    if (border === undefined) return undefined
    // Do not split if the current samples all fall on one side, as they do for a sequential load that has passed the split key.
    const below = sampled.filter(key => compareBytes(key, border) < 0).length
    return below > 0 && below < sampled.length ? border : undefined
  }

  /** Call it once a second. @param version  the epoch version. Totals from before a split are dropped: they cover other keys. */
  average(atMs: number, version: number): void {
    const marks = this.#marks
    if (version !== this.#version && marks.length > 0) {
      this.#flowBefore = this.flow
      marks.length = 0
    }
    this.#version = version
    if (marks.length > flowSeconds) marks.shift()
    marks.push({ reads: this.#totalReads, writes: this.#totalWrites, writtenBytes: this.#totalWrittenBytes, atMs })
  }

  /** The rates of the last seconds. Right after a split the old rates stand for all parts, so that the store's total stays right. */
  get flow(): Flow {
    if (this.#marks.length < 2) return this.#flowBefore
    const first = this.#marks[0]!
    const last = this.#marks.at(-1)!
    const rate = (of: keyof Flow): number =>
      Math.round(((last[of] - first[of]) * 1_000) / Math.max(1, last.atMs - first.atMs))
    return { reads: rate('reads'), writes: rate('writes'), writtenBytes: rate('writtenBytes') }
  }

  /** Whether the region was written in the current second or in the last full one. */
  get isWritten(): boolean {
    return this.#writes + this.#writesBefore > 0
  }

  /** Records that a follower requested a read index. */
  onReplicaRead(): void {
    this.#replicaReadSeconds = flowSeconds
  }

  /** Whether the region gets `writesMin` writes per second, and no follower read is waiting for commits. */
  isStreaming(writesMin: number): boolean {
    return Math.max(this.#writes, this.#writesBefore) >= writesMin && this.#replicaReadSeconds === 0
  }

  get isIdle(): boolean {
    return this.perSecond === 0 && this.#requests === 0
  }
}

/** @returns the key that divides the samples most evenly, or undefined if a few keys carry all of the load */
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
