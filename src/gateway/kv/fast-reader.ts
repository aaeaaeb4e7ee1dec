/**
 * The protobuf reader of the fast path. It reports all malformed input as `unusual`, so any other exception from parsing
 * is a bug. The library's reader throws plain Errors and RangeErrors, which cannot be told from bugs.
 */
import { readUint64 } from '../../kvproto/proto-codec.js'

/** Thrown to leave a command to the general path. There is one instance, because a stack trace is expensive. */
export const unusual = new Error('not a command for the fast path')

export function giveUp(): never {
  throw unusual
}

/** The tag of a field with that wire type. */
export const varint = (field: number): number => field << 3
export const delimited = (field: number): number => (field << 3) | 2

const varintBytesMax = 10

export class FastReader {
  // `declare` avoids the call of a field initializer for each command.
  declare readonly buf: Uint8Array
  declare readonly len: number
  declare pos: number

  constructor(bytes: Uint8Array, start = 0, end = bytes.length) {
    this.buf = bytes
    this.len = end
    this.pos = start
  }

  /** Reads a tag, a length, a boolean or an enum. A value of more than 28 bits, such as a negative enum, is unusual. */
  small(): number {
    if (this.pos < this.len && this.buf[this.pos]! < 0x80) return this.buf[this.pos++]!
    const value = this.#shortVarint()
    return value < 0 ? giveUp() : value
  }

  uint64(): bigint {
    return readUint64(this) ?? giveUp()
  }

  /** Reads a uint64 as a number, which is rounded if it is not a safe integer. */
  number(): number {
    const value = this.#shortVarint()
    return value < 0 ? Number(this.uint64()) : value
  }

  /** Reads the length of a delimited field. @returns the position behind the field */
  end(): number {
    const end = this.small() + this.pos
    return end > this.len ? giveUp() : end
  }

  /** @returns a view of the input */
  bytes(): Uint8Array {
    const end = this.end()
    const view = this.buf.subarray(this.pos, end)
    this.pos = end
    return view
  }

  /** Skips the value of a varint or delimited field. A field of another wire type is unusual. */
  skip(tag: number): void {
    const type = tag & 7
    this.pos = type === 2 ? this.end() : type === 0 ? this.#varintEnd() : giveUp()
  }

  #varintEnd(): number {
    const end = Math.min(this.pos + varintBytesMax, this.len)
    for (let at = this.pos; at < end; at++) if (this.buf[at]! < 0x80) return at + 1
    return giveUp()
  }

  /** @returns -1, without moving, unless the input has a varint of up to four bytes here */
  #shortVarint(): number {
    const { buf, len } = this
    for (let at = this.pos, shift = 0, value = 0; at < len && shift < 28; shift += 7) {
      const byte = buf[at++]!
      value |= (byte & 0x7f) << shift
      if (byte >= 0x80) continue
      this.pos = at
      return value
    }
    return -1
  }
}
