/**
 * The spans of a store's report as one byte string. PD gets a span for every region every few seconds, so it neither decodes them on
 * arrival nor creates an object for each. schemas/log_backup.fbs has the layout.
 */
import { ByteWriter } from '../common/encoding/byte-codec.js'
import { emptyBytes } from '../common/encoding/bytes.js'
import { limits } from '../common/flow/limits.js'
import { ts } from '../common/ids.js'
import { tsZero, writeU64 } from '../common/keys/ts-codec.js'
import type { CheckpointSpan } from '../wire/log-backup-messages.js'

const tsBytes = 8
/** A span has three fields, each with two lengths. */
const spanBytesMin = 6
/** The most bytes that a report's fields may have when they are unpacked. Without a limit, a small report could fill PD's memory. */
export const unpackedBytesMax = 4 * limits.frameBytesMax

export const unpackedBytesOf = (spans: readonly CheckpointSpan[]): number =>
  spans.reduce((sum, { start, end }) => sum + start.length + end.length + tsBytes, 0)

export function packSpans(spans: readonly CheckpointSpan[]): Uint8Array {
  const writer = new ByteWriter('varint').uint(spans.length)
  const write = (field: Uint8Array, previous: Uint8Array): void => {
    let shared = 0
    while (shared < field.length && field[shared] === previous[shared]) shared++
    writer.uint(shared).uint(field.length - shared)
    for (let at = shared; at < field.length; at++) writer.u8(field[at]!)
  }
  let previous: CheckpointSpan | undefined
  let previousTime = emptyBytes
  for (const span of spans) {
    const time = span.ts === previous?.ts ? previousTime : new Uint8Array(tsBytes)
    writeU64(time, 0, span.ts)
    write(span.start, previous?.start ?? emptyBytes)
    write(span.end, previous?.end ?? emptyBytes)
    write(time, previousTime)
    previous = span
    previousTime = time
  }
  return writer.finish()
}

/** A key that is overwritten in place. */
export class KeyBuffer {
  /** Its size is a multiple of four. */
  view = new DataView(new ArrayBuffer(32))
  length = 0

  /** Keeps the bytes that fit. */
  resize(length: number): void {
    if (length > this.view.byteLength) {
      const grown = new Uint8Array(4 * Math.ceil(length / 2))
      grown.set(new Uint8Array(this.view.buffer))
      this.view = new DataView(grown.buffer)
    }
    this.length = length
  }

  copy({ view: source, length }: KeyBuffer): void {
    this.resize(length)
    for (let at = 0; at < length; at += 4) this.view.setInt32(at, source.getInt32(at, true), true)
  }

  compare(other: KeyBuffer): number {
    const left = this.view
    const right = other.view
    const length = Math.min(this.length, other.length)
    let at = 0
    while (at + 4 <= length && left.getInt32(at, true) === right.getInt32(at, true)) at += 4
    for (; at < length; at++) {
      const difference = left.getUint8(at) - right.getUint8(at)
      if (difference !== 0) return difference
    }
    return this.length - other.length
  }
}

/** Reads packed spans one by one. A malformed or oversized report ends at its last valid span, which can only lower a checkpoint. */
export class SpanReader {
  /** The current span, after `next` has returned true. */
  readonly start = new KeyBuffer()
  readonly end = new KeyBuffer()
  ts = tsZero
  /** The number of spans, as the report states it. */
  readonly count: number
  readonly #time = new KeyBuffer()
  readonly #bytes: Uint8Array
  #at = 0
  #unpackedBytes = 0

  constructor(packed: Uint8Array) {
    this.#bytes = packed
    this.count = Math.min(this.#readNumber(), Math.floor(packed.length / spanBytesMin))
  }

  /** @returns false at the end, after which it must not be called */
  next(): boolean {
    if (!this.#readField(this.start) || !this.#readField(this.end)) return false
    const timeAt = this.#at
    if (!this.#readField(this.#time) || this.#time.length !== tsBytes) return false
    // An unchanged timestamp is only its two lengths.
    if (this.#at > timeAt + 2) this.ts = ts(this.#time.view.getBigUint64(0))
    return true
  }

  #readField(field: KeyBuffer): boolean {
    const shared = this.#readNumber()
    const added = this.#readNumber()
    if (shared > field.length || this.#at + added > this.#bytes.length) return false
    this.#unpackedBytes += shared + added
    if (this.#unpackedBytes > unpackedBytesMax) return false
    field.resize(shared + added)
    const { view } = field
    for (let at = 0; at < added; at++) view.setUint8(shared + at, this.#bytes[this.#at + at]!)
    this.#at += added
    return true
  }

  /** @returns more than any report's size if the number is cut off or too long */
  #readNumber(): number {
    let value = 0
    for (let shift = 0; shift < 28 && this.#at < this.#bytes.length; shift += 7) {
      const byte = this.#bytes[this.#at++]!
      value |= (byte & 0x7f) << shift
      if (byte < 0x80) return value
    }
    return 1 << 28
  }
}
