import { assert } from '../assert.js'
import { copyBytes, fromUtf8, utf8 } from './bytes.js'
import { StorageError } from '../errors.js'
import { unboxed } from '../ids.js'

/** Data whose format version is above the newest one that this release reads. */
export class NewerFormatError extends StorageError {
  constructor(what: string, found: number, newest: number) {
    super('corruption', `${what} has format version ${found}, but this release reads up to version ${newest}`)
  }
}

/** How integers are encoded. `varint`: little-endian base-128, for PD's records. `wide`: eight bytes little-endian, for a store's. */
export type NumberForm = 'varint' | 'wide'

/** Encodes small persistent records, deterministically. Strings and byte strings are prefixed with their length. */
export class ByteWriter {
  readonly #isWide: boolean
  #bytes = new Uint8Array(128)
  #length = 0

  constructor(numbers: NumberForm) {
    this.#isWide = numbers === 'wide'
  }

  #reserve(count: number): void {
    const needed = this.#length + count
    if (needed <= this.#bytes.length) return
    const grown = new Uint8Array(Math.max(needed, this.#bytes.length * 2))
    grown.set(this.#bytes.subarray(0, this.#length))
    this.#bytes = grown
  }

  u8(value: number): this {
    this.#reserve(1)
    this.#bytes[this.#length++] = value
    return this
  }

  /** A whole number in [0, 2^53). */
  uint(value: number): this {
    assert(Number.isSafeInteger(value) && value >= 0, () => `not an unsigned whole number: ${value}`)
    if (this.#isWide) return this.u64(BigInt(value))
    this.#reserve(8)
    let rest = value
    while (rest >= 128) {
      this.#bytes[this.#length++] = (rest % 128) | 0x80
      rest = Math.floor(rest / 128)
    }
    this.#bytes[this.#length++] = rest
    return this
  }

  u64(value: bigint): this {
    this.#reserve(8)
    new DataView(this.#bytes.buffer).setBigUint64(this.#length, value, true)
    this.#length += 8
    return this
  }

  bytes(value: Uint8Array): this {
    this.uint(value.length)
    this.#reserve(value.length)
    this.#bytes.set(value, this.#length)
    this.#length += value.length
    return this
  }

  text(value: string): this {
    return this.bytes(utf8(value))
  }

  /** @returns owned bytes */
  finish(): Uint8Array {
    return copyBytes(this.#bytes.subarray(0, this.#length))
  }
}

/** Decodes what ByteWriter wrote. Anything else throws StorageError('corruption') with a message that names `what`. */
export class ByteReader {
  readonly #source: Uint8Array
  readonly #what: string
  readonly #isWide: boolean
  #at = 0

  constructor(source: Uint8Array, what: string, numbers: NumberForm) {
    this.#source = source
    this.#what = what
    this.#isWide = numbers === 'wide'
  }

  #fail(why: string): never {
    throw new StorageError('corruption', `${this.#what}: ${why} at byte ${this.#at}`)
  }

  u8(): number {
    const value = this.#source[this.#at]
    if (value === undefined) this.#fail('ends too early')
    this.#at++
    return value
  }

  uint(): number {
    const value = this.#isWide ? Number(this.u64()) : this.#varint()
    if (!Number.isSafeInteger(value)) this.#fail('number out of range')
    return unboxed(value)
  }

  #varint(): number {
    let value = 0
    for (let scale = 1; Number.isSafeInteger(value); scale *= 128) {
      const byte = this.u8()
      value += (byte & 0x7f) * scale
      if (byte < 0x80) break
    }
    return value
  }

  u64(): bigint {
    if (this.#at + 8 > this.#source.length) this.#fail('ends too early')
    const value = new DataView(this.#source.buffer, this.#source.byteOffset).getBigUint64(this.#at, true)
    this.#at += 8
    return value
  }

  /** @returns owned bytes */
  bytes(): Uint8Array {
    const length = this.uint()
    if (this.#at + length > this.#source.length) this.#fail('ends too early')
    this.#at += length
    return copyBytes(this.#source.subarray(this.#at - length, this.#at))
  }

  text(): string {
    return fromUtf8(this.bytes())
  }

  /** @returns the version that was found, in [1, newest] */
  version(newest: number): number {
    const found = this.u8()
    if (found > newest) throw new NewerFormatError(this.#what, found, newest)
    if (found < 1) this.#fail(`version ${found}, this program reads up to ${newest}`)
    return found
  }

  choice<T>(choices: readonly T[]): T {
    const found = choices[this.u8()]
    if (found === undefined) this.#fail('unknown choice')
    return found
  }

  get isAtEnd(): boolean {
    return this.#at === this.#source.length
  }

  end(): void {
    if (this.#at !== this.#source.length) this.#fail(`${this.#source.length - this.#at} bytes too many`)
  }
}
