import protobuf from 'protobufjs/minimal.js'
import { arrayOf, type Bytes, type Int } from '../types/values.js'

/** Writes the fields of a protobuf message by number. */
export class MessageWriter {
  readonly #writer = protobuf.Writer.create()

  /** Writes an integer field of any width. The value must not be negative. */
  int(field: number, value: Int): this {
    const bits =
      typeof value === 'number'
        ? value
        : { low: Number(value & 0xffffffffn), high: Number(value >> 32n), unsigned: true }
    this.#writer.uint32(field << 3).uint64(bits as number)
    return this
  }

  ints(field: number, values: Iterable<Int>): this {
    for (const value of values) this.int(field, value)
    return this
  }

  /** Writes a bytes field. A `Uint8Array` value must not be modified until `finish`. */
  bytes(field: number, value: Uint8Array | Bytes): this {
    this.#writer.uint32((field << 3) | 2).bytes(typeof value === 'string' ? arrayOf(value) : value)
    return this
  }

  message(field: number, write: (message: this) => void): this {
    this.#writer.uint32((field << 3) | 2).fork()
    write(this)
    this.#writer.ldelim()
    return this
  }

  /** @returns bytes that own their `ArrayBuffer` */
  finish(): Uint8Array {
    const bytes = this.#writer.finish()
    return bytes.length === bytes.buffer.byteLength ? bytes : new Uint8Array(bytes)
  }
}
