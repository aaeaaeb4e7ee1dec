/**
 * MurmurHash3 x64 128. TiDB looks values up in ANALYZE's sketches, so the hash must be the same. ANALYZE hashes every value of a region
 * within one request's timeout, for which the murmur-hash package, with an array for each step and a result in hex, is too slow.
 */
import type { Bytes } from '../types/values.js'

/** A 64-bit integer in two signed halves. Its operations wrap around, and work in place. */
class Word {
  constructor(
    public high: number,
    public low: number,
  ) {}

  get value(): bigint {
    return (BigInt(this.high >>> 0) << 32n) | BigInt(this.low >>> 0)
  }

  set(high: number, low: number): this {
    this.high = high | 0
    this.low = low | 0
    return this
  }

  xor(high: number, low: number): this {
    return this.set(this.high ^ high, this.low ^ low)
  }

  add(high: number, low: number): this {
    const sum = (this.low + low) | 0
    return this.set(this.high + high + (sum >>> 0 < low >>> 0 ? 1 : 0), sum)
  }

  multiply(high: number, low: number): this {
    const product = Math.imul(this.low, low)
    // The double's error is below 2^12, and the exact difference is a multiple of 2^32, so rounding restores it.
    const carry = (((this.low >>> 0) * (low >>> 0) - (product >>> 0)) * 2 ** -32 + 0.5) | 0
    return this.set(Math.imul(this.high, low) + Math.imul(this.low, high) + carry, product)
  }

  /** Rotates left by 1 to 31 bits. */
  rotate(bits: number): this {
    return this.set((this.high << bits) | (this.low >>> (32 - bits)), (this.low << bits) | (this.high >>> (32 - bits)))
  }

  finalize(): this {
    this.xor(0, this.high >>> 1).multiply(0xff51afd7 | 0, 0xed558ccd | 0)
    this.xor(0, this.high >>> 1).multiply(0xc4ceb9fe | 0, 0x1a85ec53)
    return this.xor(0, this.high >>> 1)
  }
}

export interface Hash {
  readonly first: Word
  readonly second: Word
}

const c1 = new Word(0x87c37b91 | 0, 0x114253d5)
const c2 = new Word(0x4cf5ad43, 0x2745937f)

/** Reads four bytes in little-endian order, with zeros from `end` on. */
function int32At(bytes: Bytes, start: number, end: number): number {
  let value = 0
  for (let at = Math.min(start + 4, end) - 1; at >= start; at--) value = (value << 8) | bytes.charCodeAt(at)
  return value
}

/** Hashes the first `length` bytes. */
export function hashOf(bytes: Bytes, length = bytes.length): Hash {
  const first = new Word(0, 0)
  const second = new Word(0, 0)
  const key = new Word(0, 0)
  for (let at = 0; at < length; at += 16) {
    const isWholeBlock = at + 16 <= length
    key
      .set(int32At(bytes, at + 4, length), int32At(bytes, at, length))
      .multiply(c1.high, c1.low)
      .rotate(31)
      .multiply(c2.high, c2.low)
    first.xor(key.high, key.low)
    if (isWholeBlock) first.rotate(27).add(second.high, second.low).multiply(0, 5).add(0, 0x52dce729)
    key.set(int32At(bytes, at + 12, length), int32At(bytes, at + 8, length)).multiply(c2.high, c2.low)
    key.set(key.low, key.high).rotate(1).multiply(c1.high, c1.low)
    second.xor(key.high, key.low)
    if (isWholeBlock) second.rotate(31).add(first.high, first.low).multiply(0, 5).add(0, 0x38495ab5)
  }
  second.xor(0, length)
  first.xor(0, length).add(second.high, second.low)
  second.add(first.high, first.low).finalize()
  first.finalize().add(second.high, second.low)
  second.add(first.high, first.low)
  return { first, second }
}
