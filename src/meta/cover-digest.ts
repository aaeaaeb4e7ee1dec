/**
 * A digest that shows whether key ranges cover a span, without listing them.
 *
 * It is the XOR of a hash of each range's start and end, so the border between two adjacent ranges cancels out. If only the span's own
 * start and end are left, a chain of ranges leads from one to the other, and every key of the span is in one of them. The converse does
 * not hold: ranges that overlap may cover the span and still give another digest.
 */
import type { KeyRange } from '../common/keys/key-range.js'
import { intersection, isBeforeEnd, overlaps } from '../common/keys/key-range.js'

const wordsPerDigest = 4
const bytesPerWord = 4
const finalRounds = 6

/** The ranges of a list that alternates between start and end keys. */
export const rangesOf = (keys: readonly Uint8Array[]): KeyRange[] =>
  Array.from({ length: keys.length >>> 1 }, (_, at) => ({ start: keys[2 * at]!, end: keys[2 * at + 1]! }))

export const keysOf = (ranges: readonly KeyRange[]): Uint8Array[] => ranges.flatMap(({ start, end }) => [start, end])

/** The indexes of the spans that share a key with the range. @param spans  ascending and disjoint */
export function spansAt(spans: readonly KeyRange[], range: KeyRange): number[] {
  let [first, behind] = [0, spans.length]
  while (first < behind) {
    const middle = (first + behind) >>> 1
    if (isBeforeEnd(range.start, spans[middle]!.end)) behind = middle
    else first = middle + 1
  }
  const found: number[] = []
  for (let at = first; at < spans.length && overlaps(spans[at]!, range); at++) found.push(at)
  return found
}

/** A digest of 128 bits for each of several spans. The hash is part of the wire protocol. */
export class CoverDigests {
  readonly #spans: readonly KeyRange[]
  readonly #salt: readonly [number, number]
  readonly #words: DataView

  /**
   * @param spans  ascending and disjoint
   * @param salt  selects the hash function; digests are comparable only if it is equal
   */
  constructor(spans: readonly KeyRange[], salt: bigint) {
    this.#spans = spans
    this.#salt = [Number(BigInt.asIntN(32, salt)), Number(BigInt.asIntN(32, salt >> 32n))]
    this.#words = new DataView(new ArrayBuffer(spans.length * wordsPerDigest * bytesPerWord))
  }

  /** A view of all digests. */
  get bytes(): Uint8Array {
    return new Uint8Array(this.#words.buffer)
  }

  /** Adds the part of the range that lies in each span. */
  add(range: KeyRange): void {
    for (const at of spansAt(this.#spans, range)) {
      const part = intersection(this.#spans[at]!, range)
      if (part === undefined) continue
      this.#addBorder(at, part.start, 0)
      this.#addBorder(at, part.end, part.end.length === 0 ? 1 : 0)
    }
  }

  /** Adds the ranges of another instance with the same spans and salt. Bytes of another length are ignored. */
  merge(other: Uint8Array): void {
    const { bytes } = this
    if (other.length === bytes.length) for (let at = 0; at < bytes.length; at++) bytes[at]! ^= other[at]!
  }

  /** For each span, whether the ranges are shown to cover it. */
  covered(): boolean[] {
    const whole = new CoverDigests(this.#spans, 0n)
    whole.merge(this.bytes)
    for (const [at, { start, end }] of this.#spans.entries()) {
      this.#addBorder(at, start, 0, whole.#words)
      this.#addBorder(at, end, end.length === 0 ? 1 : 0, whole.#words)
    }
    const [{ bytes }, size] = [whole, wordsPerDigest * bytesPerWord]
    return this.#spans.map((_span, at) => bytes.subarray(at * size, (at + 1) * size).every(byte => byte === 0))
  }

  /**
   * Hashes a key with two of ChaCha's quarter rounds for each byte (RFC 8439, section 2.1).
   * @param tag  1 for the end of all keys, which must not cancel their start
   */
  #addBorder(span: number, key: Uint8Array, tag: 0 | 1, words = this.#words): void {
    let [a, b] = this.#salt
    let c = key.length
    let d = 0x6b61_7273 + tag
    for (let round = 0; round < 2 * key.length + finalRounds; round++) {
      if (round % 2 === 0 && round < 2 * key.length) a ^= key[round >>> 1]!
      a = (a + b) | 0
      d = rotated(d ^ a, 16)
      c = (c + d) | 0
      b = rotated(b ^ c, 12)
      a = (a + b) | 0
      d = rotated(d ^ a, 8)
      c = (c + d) | 0
      b = rotated(b ^ c, 7)
    }
    for (const [word, value] of [a, b, c, d].entries()) {
      const offset = (span * wordsPerDigest + word) * bytesPerWord
      words.setInt32(offset, words.getInt32(offset) ^ value)
    }
  }
}

const rotated = (word: number, bits: number): number => (word << bits) | (word >>> (32 - bits))
