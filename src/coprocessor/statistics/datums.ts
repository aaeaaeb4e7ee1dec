import type { Rows } from '../executors/executor.js'
import { ByteWriter } from '../tipb/byte-writer.js'
import { DatumFlag, datumWriterOf, type ValueWriter } from '../tipb/datum-writer.js'
import { collationOf } from '../types/collation.js'
import type { Host } from '../types/context.js'
import { encodeDecimal, encodedDecimalBytes } from '../types/decimal-codec.js'
import type { Decimal } from '../types/decimal.js'
import { DecodeError } from '../types/errors.js'
import { kindOf, type FieldType } from '../types/field-type.js'
import { utc } from '../types/time-zone.js'
import type { Bytes } from '../types/values.js'

export const nullDatum: Bytes = '\0'

/** Writes a value as a row stores it. A decimal has the precision of its column, so that equal values have equal bytes. */
export function storedDatumWriter(type: FieldType, isFixedWidth: boolean): ValueWriter {
  const { length, decimals } = type
  const write = datumWriterOf(type, utc, isFixedWidth)
  if (kindOf(type) !== 'decimal' || length < 1 || length > 65 || decimals < 0 || decimals > length) return write
  return (out, value: Decimal) => {
    if (value.integerDigits > length - decimals || value.scale > decimals) return write(out, value as never)
    out.byte(DatumFlag.decimal)
    out.array(encodeDecimal(value, length, decimals))
  }
}

/** Writes a value as an index key holds it. */
export function keyDatumWriter(type: FieldType): ValueWriter {
  if (kindOf(type) !== 'string') return storedDatumWriter(type, true)
  const { sortKey } = collationOf(type.collation)
  return (out, value: Bytes) => {
    const key = sortKey(value)
    out.byte(DatumFlag.bytes)
    for (let at = 0; at <= key.length; at += 8) {
      const group = key.slice(at, at + 8)
      out.bytes(group.padEnd(8, '\0'))
      out.byte(0xf7 + group.length)
    }
  }
}

/** The encoded values of one column of a batch. */
export function encodeColumn({ batch, selection }: Rows, offset: number, write: ValueWriter, host: Host): Bytes[] {
  host.checkpoint()
  const { values, nulls } = batch.column(offset, selection)
  const out = new ByteWriter(host.allocate)
  const ends = Array.from({ length: selection.count }, (_, row) => {
    if (nulls[row] === 1) out.byte(DatumFlag.null)
    else write(out, values[row] as never)
    return out.length
  })
  const all = out.written.toString('latin1')
  return ends.map((end, row) => all.slice(ends[row - 1] ?? 0, end))
}

/** @returns the end of the datum that starts at `at` in a key @throws DecodeError */
export function keyDatumEnd(key: Uint8Array, at: number): number {
  let end = at + 1
  switch (key[at]) {
    case DatumFlag.null:
      break
    case DatumFlag.int:
    case DatumFlag.uint:
    case DatumFlag.float:
    case DatumFlag.duration:
      end += 8
      break
    case DatumFlag.decimal:
      end += encodedDecimalBytes(key, end)
      break
    case DatumFlag.bytes:
      do end += 9
      while (key[end - 1] === 0xff)
      break
    default:
      end = Infinity
  }
  if (end > key.length) throw new DecodeError(`a key of ${key.length} bytes has no valid column value at byte ${at}`)
  return end
}
