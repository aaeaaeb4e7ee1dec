import protobuf from 'protobufjs/minimal.js'
import { PlanError } from '../types/errors.js'
import type { Bytes } from '../types/values.js'

const WireType = { varint: 0, fixed64: 1, delimited: 2, fixed32: 5 } as const

/** Bounds the heap that decoding takes. A node of an expression has about five fields, in 50 bytes. */
const fieldsMax = 1 << 24

/** What the readers of one request share. */
class RequestReader extends protobuf.Reader {
  fieldCount = 0
  readonly decoded = new Map<unknown, Map<Bytes, unknown>>()

  countField(): void {
    if (++this.fieldCount > fieldsMax)
      throw new PlanError(`the request has more than ${fieldsMax} fields: use a shorter statement`)
  }
}

/** Walks the fields of one protobuf message. Unlike a generated decoder, it lets the caller limit depth and build the plan in one pass. */
export class MessageReader {
  /** The number of the current field. */
  field = 0
  #wireType = 0
  #start = 0
  #end: number

  private constructor(
    private readonly reader: RequestReader,
    private readonly buffer: Buffer,
    private readonly first: number,
    private readonly limit: number,
  ) {
    this.#end = first
  }

  static of(data: Uint8Array): MessageReader {
    const buffer = Buffer.from(data.buffer, data.byteOffset, data.length)
    return new MessageReader(new RequestReader(buffer), buffer, 0, buffer.length)
  }

  /** Moves to the next field. @returns false at the end of the message */
  next(): boolean {
    if (this.#end === this.limit) return false
    this.reader.countField()
    const tagEnd = this.#varintEnd(this.#end, this.limit)
    const tag = this.#uint32(this.#end, tagEnd)
    this.field = tag >>> 3
    this.#wireType = tag & 7
    this.#start = tagEnd
    switch (this.#wireType) {
      case WireType.varint:
        this.#end = this.#varintEnd(tagEnd, this.limit)
        break
      case WireType.fixed64:
        this.#end = tagEnd + 8
        break
      case WireType.fixed32:
        this.#end = tagEnd + 4
        break
      case WireType.delimited:
        this.#start = this.#varintEnd(tagEnd, this.limit)
        this.#end = this.#start + this.#uint32(tagEnd, this.#start)
        break
      default:
        throw this.#malformed()
    }
    if (this.#end > this.limit) throw this.#malformed()
    return true
  }

  /** Whether the current field is empty or the number 0. */
  get isZero(): boolean {
    if (this.#wireType === WireType.delimited) return this.#start === this.#end
    return this.buffer.subarray(this.#start, this.#end).every(byte => byte === 0)
  }

  int32(): number {
    this.#value(WireType.varint)
    return this.#uint32(this.#start, this.#end) | 0
  }

  bool(): boolean {
    return this.int32() !== 0
  }
  double(): number {
    return this.#value(WireType.fixed64).double()
  }

  /** Reads an int64 as a number: exact up to 2^53, which covers ids and flags. A larger limit or size only needs to stay large. */
  int64(): number {
    return numberOf(this.#value(WireType.varint).int64(), false)
  }
  uint64(): number {
    return numberOf(this.#value(WireType.varint).uint64(), true)
  }

  /** Appends one element of a repeated integer field, or all elements if it is packed. */
  appendInts(list: number[]): void {
    if (this.#wireType !== WireType.delimited) {
      list.push(this.int64())
      return
    }
    for (let at = this.#start; at < this.#end;) {
      const end = this.#varintEnd(at, this.#end)
      this.reader.countField()
      list.push(numberOf(this.#at(at).int64(), false))
      at = end
    }
  }

  bytes(): Bytes {
    this.#value(WireType.delimited)
    return this.buffer.toString('latin1', this.#start, this.#end)
  }

  /** A view of the whole message that this reader was opened on, whatever has been read of it. */
  get encoded(): Buffer {
    return this.buffer.subarray(this.first, this.limit)
  }

  /** Returns a reader for the nested message in the current field. It stays valid when this reader moves on. */
  message(): MessageReader {
    this.#value(WireType.delimited)
    return new MessageReader(this.reader, this.buffer, this.#start, this.#end)
  }

  /** A reader of the fields that are left. */
  fork(): MessageReader {
    return new MessageReader(this.reader, this.buffer, this.#end, this.limit)
  }

  /** Decodes the current field, or returns what equal bytes of this request were decoded to. */
  shared<T>(decode: (message: MessageReader) => T): T {
    const known = this.reader.decoded.get(decode) ?? new Map<Bytes, unknown>()
    const bytes = this.bytes()
    if (!known.has(bytes)) this.reader.decoded.set(decode, known.set(bytes, decode(this.message())))
    return known.get(bytes) as T
  }

  #value(wireType: number): protobuf.Reader {
    if (this.#wireType !== wireType) throw this.#malformed()
    return this.#at(this.#start)
  }

  #at(position: number): protobuf.Reader {
    this.reader.pos = position
    return this.reader
  }

  /** The library's `uint32` assumes that a varint of more than five bytes has ten. */
  #uint32(start: number, end: number): number {
    return end - start <= 5 ? this.#at(start).uint32() : this.#at(start).uint64().low >>> 0
  }

  #varintEnd(start: number, limit: number): number {
    for (let at = start; at < limit && at < start + 10; at++) if (this.buffer[at]! < 0x80) return at + 1
    throw this.#malformed()
  }

  #malformed(): PlanError {
    return new PlanError(`the request is not a valid tipb message near byte ${this.#start}`)
  }
}

const numberOf = ({ low, high }: protobuf.Long, unsigned: boolean): number =>
  (unsigned ? high >>> 0 : high | 0) * 2 ** 32 + (low >>> 0)
