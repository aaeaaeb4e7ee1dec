/**
 * A digest that shows whether key ranges cover a span, without listing them.
 *
 * It is the XOR of a hash of each range's start and end, so the border between two adjacent ranges cancels out. If only the span's own
 * start and end are left, a chain of ranges leads from one to the other, and every key of the span is in one of them. The converse does
 * not hold: ranges that overlap may cover the span and still give another digest.
 */
import { concatBytes } from '../common/encoding/bytes.js'
import { type KeyRange, intersection, isBeforeEnd, overlaps } from '../common/keys/key-range.js'

const digestBytes = 16

/** The ranges of a list that alternates between start and end keys. */
export const rangesOf = (keys: readonly Uint8Array[]): KeyRange[] =>
  Array.from({ length: keys.length >>> 1 }, (_, at) => ({ start: keys[2 * at]!, end: keys[2 * at + 1]! }))

export const keysOf = (ranges: readonly KeyRange[]): Uint8Array[] => ranges.flatMap(({ start, end }) => [start, end])

/** The indexes of the spans that share a key with the range. @param spans  ascending and disjoint */
export function spansAt(spans: readonly KeyRange[], range: KeyRange): number[] {
  let first = 0
  let behind = spans.length
  while (first < behind) {
    const middle = (first + behind) >>> 1
    if (isBeforeEnd(range.start, spans[middle]!.end)) behind = middle
    else first = middle + 1
  }
  const found: number[] = []
  for (let at = first; at < spans.length && overlaps(spans[at]!, range); at++) found.push(at)
  return found
}

/** Passed in, because this module is pure. */
export type Sha256 = (bytes: Uint8Array) => Uint8Array

/** A digest of 128 bits for each of several spans. The hash is part of the wire protocol. */
export class CoverDigests {
  /** All digests. */
  readonly bytes: Uint8Array
  readonly #spans: readonly KeyRange[]
  readonly #salt = new Uint8Array(8)
  readonly #sha256: Sha256

  /**
   * @param spans  ascending and disjoint
   * @param salt  selects the hash function; digests are comparable only if it is equal
   */
  constructor(spans: readonly KeyRange[], salt: bigint, sha256: Sha256) {
    this.bytes = new Uint8Array(spans.length * digestBytes)
    this.#spans = spans
    this.#sha256 = sha256
    new DataView(this.#salt.buffer).setBigUint64(0, salt)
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
    const rest = Uint8Array.from(this.bytes)
    return this.#spans.map(({ start, end }, at) => {
      this.#addBorder(at, start, 0, rest)
      this.#addBorder(at, end, end.length === 0 ? 1 : 0, rest)
      return rest.subarray(at * digestBytes, (at + 1) * digestBytes).every(byte => byte === 0)
    })
  }

  /** @param tag  1 for the end of all keys, which must not cancel their start */
  #addBorder(span: number, key: Uint8Array, tag: 0 | 1, digests = this.bytes): void {
    const hash = this.#sha256(concatBytes(this.#salt, Uint8Array.of(tag), key))
    for (let at = 0; at < digestBytes; at++) digests[span * digestBytes + at]! ^= hash[at]!
  }
}
