import type { Rows } from '../executors/executor.js'
import type { Selection, StoredStrings, Vector } from '../expr/vector.js'
import { decimalChunkBytes, writeDecimalChunk } from '../types/decimal-codec.js'
import type { Decimal } from '../types/decimal.js'
import type { Duration } from '../types/duration.js'
import { MysqlType, kindOf, type FieldType } from '../types/field-type.js'
import { hybridText } from '../types/hybrid.js'
import { encodeJson } from '../types/json-codec.js'
import type { Json } from '../types/json.js'
import type { TimeZone } from '../types/time-zone.js'
import type { Time } from '../types/time.js'
import type { Bytes, Int } from '../types/values.js'
import { setInt64, type ByteWriter } from './byte-writer.js'
import { DatumFlag, datumWriterOf, writeFloats, type ValueWriter } from './datum-writer.js'

/** Appends the `rows_data` of one `tipb.Chunk`. */
export type RowEncoder = (out: ByteWriter, rows: Rows) => void

/** `TypeDefault`: datums, row after row. */
export function datumEncoder(types: readonly FieldType[], zone: TimeZone): RowEncoder {
  const writers = types.map(type => datumWriterOf(type, zone))
  return (out, { batch, selection }) => {
    const columns = types.map((_, offset) => batch.column(offset, selection))
    for (let at = 0; at < selection.count; at++) {
      const row = selection.rows[at]!
      for (let offset = 0; offset < columns.length; offset++) {
        const { values, nulls } = columns[offset]!
        if (nulls[row] === 1) out.byte(DatumFlag.null)
        else writers[offset]!(out, values[row] as never)
      }
    }
  }
}

/** `TypeChunk`: TiDB's in-memory columns, little-endian. */
export function chunkEncoder(types: readonly FieldType[]): RowEncoder {
  const writers = types.map(columnWriterOf)
  return (out, { batch, selection }) => {
    for (let offset = 0; offset < writers.length; offset++) {
      const write = writers[offset]!
      const stored = write === columnWriters.string ? batch.storedStrings?.(offset) : undefined
      if (stored !== undefined) {
        writeNulls(out, stored.nulls, selection)
        copyStrings(out, stored, selection)
        continue
      }
      const vector = batch.column(offset, selection)
      writeNulls(out, vector.nulls, selection)
      write(out, vector, selection)
    }
  }
}

/** A call into the runtime costs about as much as copying this many bytes in a loop. */
const loopBytesMax = 256

function copyStrings(out: ByteWriter, { heap, bounds, nulls }: StoredStrings, { rows, count }: Selection): void {
  let bytes = 0
  for (let at = 0; at < count; at++) {
    const row = rows[at]!
    if (nulls[row] === 0) bytes += bounds[2 * row + 1]! - bounds[2 * row]!
  }
  const offsets = out.reserve(8 * (count + 1) + bytes)
  const start = offsets + 8 * (count + 1)
  const { view, buffer } = out
  let to = start
  view.setFloat64(offsets, 0)
  for (let at = 0; at < count; at++) {
    const row = rows[at]!
    let from = bounds[2 * row]!
    const end = nulls[row] === 0 ? bounds[2 * row + 1]! : from
    if (end - from > loopBytesMax) {
      buffer.set(new Uint8Array(heap.buffer, heap.byteOffset + from, end - from), to)
      to += end - from
    } else {
      for (; from + 4 <= end; from += 4, to += 4) view.setInt32(to, heap.getInt32(from, true), true)
      while (from < end) view.setUint8(to++, heap.getUint8(from++))
    }
    view.setUint32(offsets + 8 * (at + 1), to - start, true)
    view.setUint32(offsets + 8 * (at + 1) + 4, 0)
  }
}

type ColumnWriter = (out: ByteWriter, vector: Vector<unknown>, selection: Selection) => void

function writeNulls(out: ByteWriter, nulls: Uint8Array, { rows, count }: Selection): void {
  let nullCount = 0
  for (let at = 0; at < count; at++) nullCount += nulls[rows[at]!]!
  const header = out.reserve(nullCount === 0 ? 8 : 8 + ((count + 7) >> 3))
  out.view.setUint32(header, count, true)
  out.view.setUint32(header + 4, nullCount, true)
  if (nullCount === 0) return
  out.zeroFrom(header + 8)
  const bitmap = out.buffer
  for (let at = 0; at < count; at++) bitmap[header + 8 + (at >> 3)]! |= (nulls[rows[at]!]! ^ 1) << (at & 7)
}

const fixedWidth =
  (width: number, set: (view: DataView, at: number, value: never) => void): ColumnWriter =>
  (out, { values, nulls }, { rows, count }) => {
    const start = out.reserve(width * count)
    out.zeroFrom(start)
    for (let at = 0; at < count; at++)
      if (nulls[rows[at]!] === 0) set(out.view, start + width * at, values[rows[at]!] as never)
  }

const variableWidth =
  (write: ValueWriter): ColumnWriter =>
  (out, { values, nulls }, { rows, count }) => {
    const offsets = out.reserve(8 * (count + 1))
    const start = out.length
    out.zeroFrom(offsets)
    for (let at = 0; at < count; at++) {
      if (nulls[rows[at]!] === 0) write(out, values[rows[at]!] as never)
      out.view.setUint32(offsets + 8 * (at + 1), out.length - start, true)
    }
  }

const floats = fixedWidth(4, (view, at, value: number) => view.setFloat32(at, value, true))
const columnWriters = {
  int: fixedWidth(8, (view, at, value: Int) => setInt64(view, at, value, true)),
  real: fixedWidth(8, (view, at, value: number) => view.setFloat64(at, value, true)),
  decimal: fixedWidth(decimalChunkBytes, (view, at, value: Decimal) => writeDecimalChunk(value, view, at)),
  duration: fixedWidth(8, (view, at, { nanos }: Duration) => setInt64(view, at, nanos, true)),
  time: fixedWidth(8, (view, at, value: Time) => {
    view.setUint32(at, value.coreLow, true)
    view.setUint32(at + 4, value.coreHigh, true)
  }),
  string: variableWidth((out, value: Bytes) => out.bytes(value)),
  json: variableWidth((out, value: Json) => out.bytes(encodeJson(value))),
  vector: variableWidth(writeFloats),
}

function columnWriterOf(type: FieldType): ColumnWriter {
  switch (type.type) {
    case MysqlType.float:
      return floats
    case MysqlType.bit:
      return variableWidth((out, value: Int) => out.bytes(hybridText(value, type)))
    case MysqlType.enum:
    case MysqlType.set:
      return variableWidth((out, value: Int) => {
        out.int64(value, true)
        out.bytes(hybridText(value, type))
      })
    default:
      return columnWriters[kindOf(type)]
  }
}
