import { ResponseSlabs } from '../common/encoding/byte-slab.js'

const slab = new ResponseSlabs()
const word = new BigUint64Array(1)
const halves = new Uint32Array(word.buffer)
const digits = new Uint8Array(10)

/** Writes protobuf from the end to the start, so that the length of a nested message is known when its header is written. */
// Hot path: measure changes with client-go raw get, client-go transactions.
export class BackwardWriter {
  readonly #bytes: Uint8Array
  at: number

  /** @param bytesMax  an upper bound of the message's size */
  constructor(readonly bytesMax: number) {
    this.#bytes = slab.take(bytesMax)
    this.at = bytesMax
  }

  get written(): Uint8Array {
    return this.#bytes.subarray(this.at)
  }

  /** Writes a varint field, unless it is zero, which proto3 omits. */
  number(field: number, value: number | bigint): void {
    if (value <= 0) return
    this.varint(value)
    this.#varint(field << 3, 0)
  }

  /** An item of a repeated field, which is written even if it is false. */
  flag(field: number, isSet: boolean): void {
    this.#varint(isSet ? 1 : 0, 0)
    this.#varint(field << 3, 0)
  }

  /** Writes a bytes field, unless it is empty, which proto3 omits. */
  bytes(field: number, value: Uint8Array): void {
    if (value.length > 0) this.item(field, value)
  }

  /** An item of a repeated field, which is written even if it is empty. */
  item(field: number, value: Uint8Array): void {
    const end = this.at
    this.encoded(value)
    this.wrap(field, end)
  }

  /** Fields that are already encoded. */
  encoded(fields: Uint8Array): void {
    this.#bytes.set(fields, (this.at -= fields.length))
  }

  /** Like `encoded`, that many times. */
  repeated(fields: Uint8Array, count: number): void {
    const length = count * fields.length
    this.at -= length
    Buffer.from(this.#bytes.buffer, this.#bytes.byteOffset + this.at, length).fill(fields)
  }

  /** Makes a nested message, or a packed field, of all that was written since `at` was `end`. */
  wrap(field: number, end: number): void {
    this.#varint(end - this.at, 0)
    this.#varint((field << 3) | 2, 0)
  }

  /** An item of a packed field. */
  varint(value: number | bigint): void {
    if (typeof value === 'number') return this.#varint(value >>> 0, Math.floor(value / 2 ** 32))
    word[0] = value
    this.#varint(halves[0]!, halves[1]!)
  }

  #varint(low: number, high: number): void {
    let count = 0
    for (; high > 0 || low > 0x7f; high >>>= 7) {
      digits[count++] = low | 0x80
      low = ((low >>> 7) | (high << 25)) >>> 0
    }
    this.#bytes[--this.at] = low
    while (count > 0) this.#bytes[--this.at] = digits[--count]!
  }
}
