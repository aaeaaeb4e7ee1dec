import { Duration } from './duration.js'
import { SqlError } from './errors.js'
import { MysqlType } from './field-type.js'
import { Time } from './time.js'

// The same type as in values.ts, which cannot be imported here because it imports this file.
type Bytes = string
type Int = number | bigint

/** The type byte of TiDB's binary JSON format. */
export const JsonType = {
  object: 1,
  array: 3,
  literal: 4,
  int: 9,
  unsigned: 10,
  double: 11,
  string: 12,
  opaque: 13,
  date: 14,
  datetime: 15,
  timestamp: 16,
  duration: 17,
} as const

/** An array or object starts with its count and size. Key entries (offset, length) and value entries (type, offset) follow. */
export const headerBytes = 8
export const keyEntryBytes = 6
export const valueEntryBytes = 5

const scratch = Buffer.alloc(12)

export const uint16At = (data: Bytes, at: number): number => data.charCodeAt(at) | (data.charCodeAt(at + 1) << 8)
export const uint32At = (data: Bytes, at: number): number => uint16At(data, at) + uint16At(data, at + 2) * 0x10000
const uint32 = (value: number): Bytes =>
  String.fromCharCode(value & 0xff, (value >> 8) & 0xff, (value >> 16) & 0xff, value >>> 24)

/** A JSON value, read in place from its binary form. Each accessor is valid only for the types that it names. */
export class Json {
  /** @param at  where the body starts in `data`. It identifies a value within its document. */
  constructor(
    readonly type: number,
    readonly data: Bytes,
    readonly at = 0,
  ) {}

  get isArray(): boolean {
    return this.type === JsonType.array
  }
  get isObject(): boolean {
    return this.type === JsonType.object
  }
  get isContainer(): boolean {
    return this.isArray || this.isObject
  }

  /** Length of the body in bytes. */
  get size(): number {
    switch (this.type) {
      case JsonType.object:
      case JsonType.array:
        return uint32At(this.data, this.at + 4)
      case JsonType.literal:
        return 1
      case JsonType.string:
      case JsonType.opaque:
        return this.#content()[1] - this.at
      case JsonType.duration:
        return 12
      default:
        return 8
    }
  }

  get body(): Bytes {
    return this.data.slice(this.at, this.at + this.size)
  }
  get literal(): boolean | null {
    return this.data[this.at] === '\0' ? null : this.data[this.at] === '\x01'
  }
  /** The content of a string or of an opaque value. */
  get bytes(): Bytes {
    return this.data.slice(...this.#content())
  }
  /** The `MysqlType` of an opaque value. */
  get opaqueType(): number {
    return this.data.charCodeAt(this.at)
  }

  /** The value of an int, unsigned or double. */
  get number(): Int {
    const body = this.#fixed()
    if (this.type === JsonType.double) return body.readDoubleLE()
    if (body.readUInt32LE(4) === 0) return body.readUInt32LE()
    const value = this.type === JsonType.int ? body.readBigInt64LE() : body.readBigUInt64LE()
    return Number.isSafeInteger(Number(value)) ? Number(value) : value
  }

  /** A date, datetime or timestamp. The format does not store its precision. */
  time(fsp: number): Time {
    const type =
      this.type === JsonType.date
        ? MysqlType.date
        : this.type === JsonType.datetime
          ? MysqlType.datetime
          : MysqlType.timestamp
    return Time.fromCoreWords(uint32At(this.data, this.at + 4), uint32At(this.data, this.at)).withType(type, fsp)
  }

  get duration(): Duration {
    return new Duration(Number(this.#fixed().readBigInt64LE()), Math.min(uint32At(this.data, this.at + 8), 6))
  }

  /** The number of elements of an array, or members of an object. */
  get count(): number {
    return uint32At(this.data, this.at)
  }

  /** An element of an array, or the value of a member. Members are sorted by the bytes of their keys. */
  child(index: number): Json {
    const entry = this.at + headerBytes + (this.isObject ? this.count * keyEntryBytes : 0) + index * valueEntryBytes
    const type = this.data.charCodeAt(entry)
    return new Json(type, this.data, type === JsonType.literal ? entry + 1 : this.at + uint32At(this.data, entry + 1))
  }

  key(index: number): Bytes {
    const entry = this.at + headerBytes + index * keyEntryBytes
    const start = this.at + uint32At(this.data, entry)
    return this.data.slice(start, start + uint16At(this.data, entry + 4))
  }

  children(): Json[] {
    return Array.from({ length: this.count }, (_, index) => this.child(index))
  }
  members(): Map<Bytes, Json> {
    return new Map(this.children().map((child, index) => [this.key(index), child]))
  }

  member(key: Bytes): Json | undefined {
    for (let low = 0, high = this.count; low < high;) {
      const middle = (low + high) >>> 1
      const found = this.key(middle)
      if (found === key) return this.child(middle)
      if (found < key) low = middle + 1
      else high = middle
    }
    return undefined
  }

  #fixed(): Buffer {
    for (let byte = 0; byte < 8; byte++) scratch[byte] = this.data.charCodeAt(this.at + byte)
    return scratch
  }

  #content(): [start: number, end: number] {
    let at = this.type === JsonType.opaque ? this.at + 1 : this.at
    let length = 0
    for (let scale = 1, byte = 128; byte >= 128 && scale < 2 ** 64; scale *= 128) {
      byte = this.data.charCodeAt(at++)
      length += (byte & 127) * scale
    }
    return [at, at + length]
  }
}

export const jsonNull = new Json(JsonType.literal, '\0')
export const jsonBoolean = (value: boolean): Json => new Json(JsonType.literal, value ? '\x01' : '\x02')

function int64(value: Int): Bytes {
  if (typeof value === 'number') return uint32(value >>> 0) + uint32(Math.floor(value / 2 ** 32))
  return scratch.toString('latin1', 0, scratch.writeBigUInt64LE(BigInt.asUintN(64, value)))
}

function counted(bytes: Bytes): Bytes {
  let prefix = ''
  let rest = bytes.length
  for (; rest >= 128; rest >>>= 7) prefix += String.fromCharCode((rest & 127) | 128)
  return prefix + String.fromCharCode(rest) + bytes
}

export const jsonInt = (value: Int, unsigned = false): Json =>
  new Json(unsigned ? JsonType.unsigned : JsonType.int, int64(value))
export const jsonDouble = (value: number): Json =>
  new Json(JsonType.double, scratch.toString('latin1', 0, scratch.writeDoubleLE(value)))
export const jsonString = (text: Bytes): Json => new Json(JsonType.string, counted(text))
export const jsonOpaque = (type: number, bytes: Bytes): Json =>
  new Json(JsonType.opaque, String.fromCharCode(type) + counted(bytes))
export const jsonDuration = ({ nanos, fsp }: Duration): Json => new Json(JsonType.duration, int64(nanos) + uint32(fsp))

export function jsonTime({ coreHigh, coreLow, type }: Time): Json {
  const jsonType =
    type === MysqlType.datetime ? JsonType.datetime : type === MysqlType.timestamp ? JsonType.timestamp : JsonType.date
  return new Json(jsonType, uint32(coreLow & ~15) + uint32(coreHigh))
}

/** The largest array or object that is built, in bytes. It equals TiDB's default `max_allowed_packet`. */
export const jsonBytesMax = 64 << 20

function container(type: number, keys: readonly Bytes[], values: readonly Json[]): Json {
  let end = headerBytes + keys.length * keyEntryBytes + values.length * valueEntryBytes
  const parts = [uint32(values.length), '']
  for (const key of keys) {
    if (key.length > 0xffff)
      throw new SqlError(8129, 'TiDB does not yet support JSON objects with the key length >= 65536')
    parts.push(uint32(end) + uint32(key.length).slice(0, 2))
    end += key.length
  }
  const bodies: Bytes[] = []
  for (const value of values) {
    const isInline = value.type === JsonType.literal
    parts.push(String.fromCharCode(value.type) + (isInline ? `${value.body}\0\0\0` : uint32(end)))
    if (isInline) continue
    bodies.push(value.body)
    end += value.size
  }
  if (end > jsonBytesMax)
    throw new SqlError(1301, `A JSON value of ${end} bytes is larger than the limit of ${jsonBytesMax} bytes`)
  parts[1] = uint32(end)
  return new Json(type, parts.concat(keys, bodies).join(''))
}

export const jsonArray = (elements: readonly Json[]): Json => container(JsonType.array, [], elements)

export function jsonObject(members: ReadonlyMap<Bytes, Json>): Json {
  const keys = [...members.keys()].sort()
  return container(
    JsonType.object,
    keys,
    keys.map(key => members.get(key)!),
  )
}

/** The deepest nesting of arrays and objects that parsing and the JSON functions produce, as in TiDB. */
export const jsonDepthMax = 100
export const tooDeep = (): SqlError => new SqlError(3157, 'The JSON document exceeds the maximum depth.')

/** @throws SqlError if a value lies inside more than `jsonDepthMax` arrays and objects */
export function checkDepth(json: Json, depth = 0): Json {
  if (depth > jsonDepthMax) throw tooDeep()
  if (json.isContainer) for (let index = 0; index < json.count; index++) checkDepth(json.child(index), depth + 1)
  return json
}

const blobTypes: readonly number[] = [
  MysqlType.tinyBlob,
  MysqlType.mediumBlob,
  MysqlType.longBlob,
  MysqlType.blob,
  MysqlType.string,
  MysqlType.varString,
  MysqlType.varchar,
]

/** The result of JSON_TYPE. */
export function jsonTypeName(json: Json): string {
  switch (json.type) {
    case JsonType.object:
      return 'OBJECT'
    case JsonType.array:
      return 'ARRAY'
    case JsonType.literal:
      return json.literal === null ? 'NULL' : 'BOOLEAN'
    case JsonType.int:
      return 'INTEGER'
    case JsonType.unsigned:
      return 'UNSIGNED INTEGER'
    case JsonType.double:
      return 'DOUBLE'
    case JsonType.string:
      return 'STRING'
    case JsonType.opaque:
      return blobTypes.includes(json.opaqueType) ? 'BLOB' : json.opaqueType === MysqlType.bit ? 'BIT' : 'OPAQUE'
    case JsonType.date:
      return 'DATE'
    case JsonType.duration:
      return 'TIME'
    default:
      return 'DATETIME'
  }
}
