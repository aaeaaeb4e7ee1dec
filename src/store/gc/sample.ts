import { assert } from '../../common/assert.js'
import { goldenRatio } from '../../common/golden-ratio.js'

export interface SampleLimits {
  /** For all streams together. */
  readonly bytesMax: number
  readonly streamItemsMax: number
}

/** A full sample is thinned to this share of its limit, so that thinning is rare. */
const thinnedShare = 3 / 4

/** One of the streams of a `Sample`, which alone reads and writes these fields. */
export interface Stream<T> {
  items: { readonly item: T; readonly rank: number }[]
  /** The items of the stream since it was last drained, kept or not. */
  length: number
  /** The rank of the stream's latest item, in [0, 1). */
  rank: number
  /** The share of the stream that is kept: the items with a lower rank. */
  share: number
}

export interface Drained<T> {
  readonly items: readonly T[]
  /** The number of the stream's items that each sampled one stands for. */
  readonly weight: number
  /** The items of the stream, kept or not. */
  readonly length: number
}

/**
 * A deterministic, evenly spread sample of any number of streams of unknown length, within one limit. It holds every item until a limit
 * is exceeded. Each stream has its own sampling rate, and those with the most items are thinned first, so a busy stream does not
 * displace the others. With more streams than items, some streams keep nothing, and the items of the others weigh more.
 */
export class Sample<T> {
  readonly #limits: SampleLimits
  readonly #bytesOf: (item: T) => number
  /** The streams whose length is not 0. */
  readonly #streams = new Set<Stream<T>>()
  #bytes = 0
  #firstRank = 0

  constructor(limits: SampleLimits, bytesOf: (item: T) => number) {
    this.#limits = limits
    this.#bytesOf = bytesOf
  }

  /** A stream needs no closing, but the sample holds it until it is drained. */
  newStream(): Stream<T> {
    const rank = this.#firstRank
    // Streams start at different ranks. Otherwise thinning would empty all the short ones, or none.
    this.#firstRank = (rank + Math.SQRT2) % 1
    return { items: [], length: 0, rank, share: 1 }
  }

  /** Call it once for each item of the stream. @returns true: pass that item to `add` */
  takesNext(stream: Stream<T>): boolean {
    if (stream.length++ === 0) this.#streams.add(stream)
    stream.rank += goldenRatio
    if (stream.rank >= 1) stream.rank -= 1
    return stream.rank < stream.share
  }

  add(stream: Stream<T>, item: T): void {
    stream.items.push({ item, rank: stream.rank })
    this.#bytes += this.#bytesOf(item)
    if (stream.items.length > this.#limits.streamItemsMax) this.#halve(stream)
    if (this.#bytes > this.#limits.bytesMax) this.#thin()
  }

  /** Removes and returns a stream's items. */
  drain(stream: Stream<T>): Drained<T> {
    const drained = { items: stream.items.map(({ item }) => item), weight: 1 / stream.share, length: stream.length }
    stream.share = 1
    stream.length = 0
    this.#streams.delete(stream)
    stream.items.length = 0
    for (const item of drained.items) this.#bytes -= this.#bytesOf(item)
    return drained
  }

  /** It goes by the expected number of a stream's items. The actual number depends on their ranks, and would bias the weights. */
  #thin(): void {
    const bytesAim = thinnedShare * this.#limits.bytesMax
    let most = 0
    for (const { length, share } of this.#streams) most = Math.max(most, length * share)
    for (; ; most /= 2) {
      assert(most > 0, 'the bytes of a sample belong to its streams')
      for (const stream of this.#streams) {
        if (stream.length * stream.share > most / 2) this.#halve(stream)
        if (this.#bytes <= bytesAim) return
      }
    }
  }

  #halve(stream: Stream<T>): void {
    stream.share /= 2
    if (stream.items.length === 0) return
    for (const { item, rank } of stream.items) if (rank >= stream.share) this.#bytes -= this.#bytesOf(item)
    stream.items = stream.items.filter(({ rank }) => rank < stream.share)
  }
}
