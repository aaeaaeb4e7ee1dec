import type { Bytes, Int } from '../types/values.js'

/** A growing buffer for encoded rows. */
export class ByteWriter {
  view: DataView
  length = 0

  /** @param allocate  is called before each growth, and may refuse it by throwing */
  constructor(
    readonly allocate: (bytes: number) => void,
    public buffer: Buffer = Buffer.allocUnsafe(1024),
  ) {
    this.view = new DataView(buffer.buffer, buffer.byteOffset, buffer.length)
  }

  /** Appends uninitialized bytes, which may replace `buffer` and `view`. @returns their offset */
  reserve(count: number): number {
    const at = this.length
    this.length += count
    if (this.length > this.buffer.length) {
      const size = Math.max(this.length, 2 * this.buffer.length)
      this.allocate(size - this.buffer.length)
      const buffer = Buffer.allocUnsafe(size)
      this.buffer.copy(buffer, 0, 0, at)
      this.buffer = buffer
      this.view = new DataView(buffer.buffer, buffer.byteOffset, buffer.length)
    }
    return at
  }

  /** Clears what was reserved from an offset on. A Buffer's own `fill` checks its arguments at length. */
  zeroFrom(at: number): void {
    Uint8Array.prototype.fill.call(this.buffer, 0, at, this.length)
  }

  byte(value: number): void {
    const at = this.reserve(1)
    this.buffer[at] = value
  }

  array(bytes: Uint8Array): void {
    const at = this.reserve(bytes.length)
    this.buffer.set(bytes, at)
  }

  bytes(text: Bytes): void {
    const at = this.reserve(text.length)
    const { buffer } = this
    // Copy short texts in a loop, because a call into Node costs about as much as copying 24 bytes.
    if (text.length > 24) buffer.write(text, at, 'latin1')
    else for (let index = 0; index < text.length; index++) buffer[at + index] = text.charCodeAt(index)
  }

  /** The low 64 bits in two's complement. */
  int64(value: Int, isLittleEndian: boolean): void {
    const at = this.reserve(8)
    setInt64(this.view, at, value, isLittleEndian)
  }

  /** LEB128 of a value that is not negative. */
  varint(value: Int): void {
    let rest = value
    for (; typeof rest === 'bigint'; rest = rest > 0xffffffffn ? rest >> 7n : Number(rest >> 7n)) {
      if (rest < 0x80n) return this.byte(Number(rest))
      this.byte(Number(rest & 0x7fn) | 0x80)
    }
    for (; rest >= 0x80; rest = Math.floor(rest / 0x80)) this.byte((rest & 0x7f) | 0x80)
    this.byte(rest)
  }

  /** Writes a signed varint: zigzag, then LEB128. */
  signedVarint(value: Int): void {
    if (typeof value === 'number' && Math.abs(value) < 2 ** 52) this.varint(value < 0 ? -2 * value - 1 : 2 * value)
    else this.varint(BigInt.asUintN(64, (BigInt(value) << 1n) ^ (BigInt.asIntN(64, BigInt(value)) >> 63n)))
  }

  /** The bytes written so far, valid until the next write. */
  get written(): Buffer {
    return this.buffer.subarray(0, this.length)
  }
}

export function setInt64(view: DataView, at: number, value: Int, isLittleEndian: boolean): void {
  if (typeof value === 'bigint') return view.setBigInt64(at, value, isLittleEndian)
  view.setInt32(isLittleEndian ? at : at + 4, value | 0, isLittleEndian)
  view.setInt32(isLittleEndian ? at + 4 : at, Math.floor(value / 2 ** 32) | 0, isLittleEndian)
}
