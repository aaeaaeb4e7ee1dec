import { textKey } from '../../common/encoding/bytes.js'
import type { Row } from '../../common/encoding/rows.js'
import type { Ts } from '../../common/ids.js'
import { limits } from '../../common/flow/limits.js'
import type { KeyRange } from '../../common/keys/key-range.js'
import { wirePrefixBytes } from '../../rawkv/codec.js'
import type { OwnScan } from './own-writes.js'
import type { WriteBuffer } from './write-buffer.js'

/** Beyond this size of keys and bounds, neighbours are joined into ranges. That can only add conflicts. */
export const readSetBytesMax = 4 << 20

/** `has` sorts the spans again once this many have been added. */
const unsortedMax = 256

/** Wire keys and ranges of them. The ranges are sorted and disjoint, and hold none of the keys. */
export interface CheckedReads {
  readonly keys: readonly Uint8Array[]
  readonly ranges: readonly KeyRange[]
}

/** A range of wire keys, with one character for each byte. */
interface Span {
  start: string
  end: string
}

function bytesOf(text: string): Uint8Array {
  const bytes = new Uint8Array(text.length)
  for (let at = 0; at < text.length; at++) bytes[at] = text.charCodeAt(at)
  return bytes
}

/** What a transaction has read from its snapshot: wire keys, present or absent, and ranges of them. */
export class ReadSet {
  readonly #bytesMax: number
  readonly #keys = new Set<string>()
  readonly #shared = new Set<string>()
  #spans: Span[] = []
  /** This many of the first spans are sorted and disjoint. */
  #sortedCount = 0
  #bytes = 0
  /** The caller wrote `serializable`, so a feature that skips the check is refused. */
  isRequested = false
  /** The first of the rows that were read to expire. The reads do not hold from then on. */
  expiry: { readonly atMs: number; readonly table: string } | undefined

  constructor(bytesMax = readSetBytesMax) {
    this.#bytesMax = bytesMax
  }

  addKey(key: Uint8Array): void {
    const name = textKey(key)
    if (this.#keys.has(name)) return
    this.#keys.add(name)
    this.#grow(name.length)
  }

  /** Adds a key that many transactions read and hardly any writes, such as a table's definition. A retry must not lock it. */
  addShared(key: Uint8Array): void {
    this.#shared.add(textKey(key))
    this.addKey(key)
  }

  expiresAt(atMs: number, table: string): void {
    if (atMs < (this.expiry?.atMs ?? Infinity)) this.expiry = { atMs, table }
  }

  isShared(key: Uint8Array): boolean {
    return this.#shared.size > 0 && this.#shared.has(textKey(key))
  }

  addRange(start: Uint8Array, end: Uint8Array): void {
    this.#addSpan(textKey(start), textKey(end))
  }

  /** @param name  a wire key, with one character for each byte */
  has(name: string): boolean {
    if (this.#keys.has(name)) return true
    if (this.#spans.length - this.#sortedCount > unsortedMax) {
      this.#spans = merged(this.#spans)
      this.#sortedCount = this.#spans.length
    }
    const spans = this.#spans
    for (let at = this.#sortedCount; at < spans.length; at++)
      if (spans[at]!.start <= name && name < spans[at]!.end) return true
    for (let [low, high] = [0, this.#sortedCount]; low < high;) {
      const middle = (low + high) >>> 1
      if (spans[middle]!.end <= name) low = middle + 1
      else if (spans[middle]!.start > name) high = middle
      else return true
    }
    return false
  }

  /** Records the range that each page covers. It ends at the page's last row, or at the limit's, until the scan is exhausted. */
  async *scanning(pages: AsyncIterable<Row[]>, scan: OwnScan): AsyncGenerator<Row[], void, undefined> {
    const start = textKey(scan.start)
    const end = textKey(scan.end)
    let left = scan.limit
    for await (const rows of pages) {
      const last = start.slice(0, wirePrefixBytes) + textKey(rows[Math.min(left, rows.length) - 1]!.key)
      if (scan.isReverse) this.#addSpan(last, end)
      else this.#addSpan(start, `${last}\0`)
      yield rows
      if ((left -= rows.length) <= 0) return
    }
    this.#addSpan(start, end)
  }

  /**
   * The reads that the commit must check. A prewrite checks its key from the snapshot on, unless the key was locked at a later timestamp.
   * An insert that was deleted again leaves no lock, so it counts as a read of the key's absence.
   */
  unprotected(buffer: WriteBuffer, readTs: Ts): CheckedReads {
    const names = new Set(this.#keys)
    for (const { key, op, forUpdateTs } of buffer.all()) {
      if (forUpdateTs === undefined && op === 'CheckNotExists') names.add(textKey(key))
      else if (forUpdateTs === undefined || forUpdateTs <= readTs) names.delete(textKey(key))
    }
    const spans = merged(this.#spans)
    let at = 0
    const isOutside = (name: string): boolean => {
      while (at < spans.length && spans[at]!.end <= name) at++
      return at === spans.length || name < spans[at]!.start
    }
    return {
      keys: [...names].sort().filter(isOutside).map(bytesOf),
      ranges: spans.map(({ start, end }) => ({ start: bytesOf(start), end: bytesOf(end) })),
    }
  }

  #addSpan(start: string, end: string): void {
    if (start >= end) return
    const span = withShortBounds(start, end)
    this.#spans.push(span)
    this.#grow(span.start.length + span.end.length)
  }

  #grow(bytes: number): void {
    if ((this.#bytes += bytes) <= this.#bytesMax) return
    let spans = merged([...this.#spans, ...Array.from(this.#keys, key => ({ start: key, end: `${key}\0` }))])
    while (spans.length > 1 && sizeOf(spans) > this.#bytesMax / 2) spans = halved(spans)
    this.#keys.clear()
    this.#spans = spans
    this.#sortedCount = spans.length
    this.#bytes = sizeOf(spans)
  }
}

/** A query's bound may be longer than any key, which a store refuses. The result holds the span. */
function withShortBounds(start: string, end: string): Span {
  const { keyBytesMax } = limits
  if (end.length <= keyBytesMax) return { start: start.slice(0, keyBytesMax), end }
  let last = keyBytesMax - 1
  while (end[last] === '\xff') last--
  return { start: start.slice(0, keyBytesMax), end: end.slice(0, last) + String.fromCharCode(end.charCodeAt(last) + 1) }
}

const sizeOf = (spans: readonly Span[]): number =>
  spans.reduce((sum, { start, end }) => sum + start.length + end.length, 0)

/** Sorts the spans, and unites those that overlap or touch. */
function merged(spans: readonly Span[]): Span[] {
  const result: Span[] = []
  for (const { start, end } of [...spans].sort((left, right) => (left.start < right.start ? -1 : 1))) {
    const last = result.at(-1)
    if (last === undefined || last.end < start) result.push({ start, end })
    else if (last.end < end) last.end = end
  }
  return result
}

/** Closes the narrower half of the gaps: those whose two sides share the longest prefix. */
function halved(spans: readonly Span[]): Span[] {
  const shared = spans.slice(1).map(({ start }, gap) => {
    const { end } = spans[gap]!
    let length = 0
    while (length < end.length && end[length] === start[length]) length++
    return length
  })
  const narrowest = [...shared.keys()].sort((left, right) => shared[right]! - shared[left]!)
  const closed = new Set(narrowest.slice(0, Math.ceil(shared.length / 2)))
  const result: Span[] = []
  for (const [at, span] of spans.entries()) {
    if (closed.has(at - 1)) result.at(-1)!.end = span.end
    else result.push({ ...span })
  }
  return result
}
