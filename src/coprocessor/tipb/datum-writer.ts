import { encodeDecimal } from '../types/decimal-codec.js'
import type { Decimal } from '../types/decimal.js'
import type { Duration } from '../types/duration.js'
import { MysqlType, isHybrid, isUnsigned, kindOf, type FieldType } from '../types/field-type.js'
import { encodeJson } from '../types/json-codec.js'
import type { Json } from '../types/json.js'
import type { TimeZone } from '../types/time-zone.js'
import type { Time } from '../types/time.js'
import { wrapInt, type Bytes, type Int } from '../types/values.js'
import type { ByteWriter } from './byte-writer.js'

/** The first byte of a value in TiDB's datum encoding. */
export const DatumFlag = {
  null: 0,
  bytes: 1,
  compactBytes: 2,
  int: 3,
  uint: 4,
  float: 5,
  decimal: 6,
  duration: 7,
  varint: 8,
  uvarint: 9,
  json: 10,
  vector: 20,
} as const

/** Appends a value that is not NULL. */
export type ValueWriter = (out: ByteWriter, value: never) => void

/** @param isFixedWidth  integers and times take eight bytes, as in keys, and not a varint */
export function datumWriterOf(type: FieldType, zone: TimeZone, isFixedWidth = false): ValueWriter {
  const writeUnsigned = isFixedWidth ? writeUint : writeUvarint
  switch (kindOf(type)) {
    case 'int':
      return isUnsigned(type) || isHybrid(type) ? writeUnsigned : isFixedWidth ? writeInt : writeVarint
    case 'real':
      return writeFloat
    case 'string':
      return writeCompactBytes
    case 'decimal':
      return (out, value: Decimal) => {
        out.byte(DatumFlag.decimal)
        out.array(encodeDecimal(value))
      }
    case 'time':
      return (out, value: Time) =>
        writeUnsigned(out, (type.type === MysqlType.timestamp ? zone.toUtc(value) : value).toPacked())
    case 'duration':
      return (out, { nanos }: Duration) => writeInt(out, nanos, DatumFlag.duration)
    case 'json':
      return (out, value: Json) => {
        out.byte(DatumFlag.json)
        out.bytes(encodeJson(value))
      }
    case 'vector':
      return (out, value: Float32Array) => {
        out.byte(DatumFlag.vector)
        writeFloats(out, value)
      }
  }
}

export function writeVarint(out: ByteWriter, value: Int): void {
  out.byte(DatumFlag.varint)
  out.signedVarint(value)
}

function writeUvarint(out: ByteWriter, value: Int): void {
  out.byte(DatumFlag.uvarint)
  out.varint(wrapInt(value, true))
}

function writeInt(out: ByteWriter, value: Int, flag: number = DatumFlag.int): void {
  out.byte(flag)
  out.int64(value, false)
  out.buffer[out.length - 8]! ^= 0x80
}

function writeUint(out: ByteWriter, value: Int): void {
  out.byte(DatumFlag.uint)
  out.int64(value, false)
}

function writeFloat(out: ByteWriter, value: number): void {
  out.byte(DatumFlag.float)
  const at = out.reserve(8)
  out.view.setFloat64(at, value)
  if (value >= 0) out.buffer[at]! |= 0x80
  else for (let index = at; index < at + 8; index++) out.buffer[index]! ^= 0xff
}

export function writeCompactBytes(out: ByteWriter, value: Bytes): void {
  out.byte(DatumFlag.compactBytes)
  out.signedVarint(value.length)
  out.bytes(value)
}

export function writeFloats(out: ByteWriter, values: Float32Array): void {
  const at = out.reserve(4 + 4 * values.length)
  out.view.setUint32(at, values.length, true)
  values.forEach((value, index) => out.view.setFloat32(at + 4 + 4 * index, value, true))
}
