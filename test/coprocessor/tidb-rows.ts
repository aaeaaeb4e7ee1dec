/** TiDB's keys and row formats, written independently of the decoders under test. */
import { encodeBytes } from '../../src/common/encoding/memcomparable.js'

/** A number is a signed integer, and a string is its Latin-1 bytes. */
export type Cell =
  | null
  | number
  | bigint
  | string
  | { readonly unsigned: bigint }
  | { readonly real: number }
  /** A decimal (6), JSON (10) or vector (20), already encoded. */
  | { readonly flag: number; readonly payload: Uint8Array }
export type Cells = Readonly<Record<number, Cell>>

export const bytes = (...parts: readonly (Uint8Array | string | number)[]): Buffer =>
  Buffer.concat(
    parts.map(part =>
      typeof part === 'string' ? Buffer.from(part, 'latin1') : typeof part === 'number' ? Uint8Array.of(part) : part,
    ),
  )

export const bigEndian = (value: bigint): Buffer =>
  Buffer.from(BigInt.asUintN(64, value).toString(16).padStart(16, '0'), 'hex')
export const orderedInt = (value: number | bigint): Buffer => bigEndian(BigInt(value) ^ (1n << 63n))
const littleEndian = (value: number | bigint, width: number): Buffer =>
  bigEndian(BigInt(value)).reverse().subarray(0, width)

export const varint = (value: bigint): Buffer =>
  value < 128n ? bytes(Number(value)) : bytes(Number(value & 127n) | 128, varint(value >> 7n))
const signedVarint = (value: bigint): Buffer => varint(BigInt.asUintN(64, (value << 1n) ^ (value >> 63n)))

function orderedReal(value: number): Buffer {
  const bits = new BigUint64Array(Float64Array.of(value).buffer)[0]!
  return bigEndian(value >= 0 ? bits | (1n << 63n) : ~bits)
}

/** The form of a datum in a key. */
export function keyDatum(cell: Cell): Buffer {
  if (cell === null) return bytes(0)
  if (typeof cell === 'string') return bytes(1, encodeBytes(bytes(cell)))
  if (typeof cell !== 'object') return bytes(3, orderedInt(cell))
  if ('unsigned' in cell) return bytes(4, bigEndian(cell.unsigned))
  return 'real' in cell ? bytes(5, orderedReal(cell.real)) : bytes(cell.flag, cell.payload)
}

/** The form of a datum in row format 1, in a default value and in a response. */
export function valueDatum(cell: Cell): Buffer {
  if (typeof cell === 'string') return bytes(2, signedVarint(BigInt(cell.length)), cell)
  if (typeof cell !== 'object') return bytes(8, signedVarint(BigInt(cell)))
  return cell !== null && 'unsigned' in cell ? bytes(9, varint(cell.unsigned)) : keyDatum(cell)
}

export const rowV1 = (cells: Cells): Buffer =>
  Object.keys(cells).length === 0
    ? bytes(0)
    : bytes(...Object.entries(cells).flatMap(([id, cell]) => [valueDatum(Number(id)), valueDatum(cell)]))

function compactValue(cell: NonNullable<Cell>): Buffer {
  if (typeof cell === 'string') return bytes(cell)
  if (typeof cell !== 'object')
    return littleEndian(cell, [1, 2, 4, 8].find(width => BigInt.asIntN(8 * width, BigInt(cell)) === BigInt(cell))!)
  if ('unsigned' in cell)
    return littleEndian(cell.unsigned, [1, 2, 4, 8].find(width => cell.unsigned >> BigInt(8 * width) === 0n)!)
  return 'real' in cell ? orderedReal(cell.real) : bytes(cell.payload)
}

export function rowV2(cells: Cells): Buffer {
  const ids = Object.keys(cells).map(Number)
  const present = ids.filter(id => cells[id] !== null)
  const nulls = ids.filter(id => cells[id] === null)
  const values = present.map(id => compactValue(cells[id]!))
  let end = 0
  const ends = values.map(value => (end += value.length))
  const isLarge = end > 0xffff || ids.some(id => id > 255)
  return bytes(
    0x80,
    isLarge ? 1 : 0,
    littleEndian(present.length, 2),
    littleEndian(nulls.length, 2),
    ...[...present, ...nulls].map(id => littleEndian(id, isLarge ? 4 : 1)),
    ...ends.map(at => littleEndian(at, isLarge ? 4 : 2)),
    ...values,
  )
}

/** @param handle  an integer, or the columns of a clustered primary key. Without it, the prefix of the table's rows. */
export const rowKey = (table: number, handle: number | bigint | readonly Cell[] = []): Buffer =>
  bytes('t', orderedInt(table), '_r', ...(typeof handle === 'object' ? handle.map(keyDatum) : [orderedInt(handle)]))

/** @param cells  the index columns, and for a non-unique entry the handle */
export const indexKey = (table: number, index: number, cells: readonly Cell[] = []): Buffer =>
  bytes('t', orderedInt(table), '_i', orderedInt(index), ...cells.map(keyDatum))

/** All rows and index entries of a table. */
export const tableRange = (table: number): { readonly start: Buffer; readonly end: Buffer } => ({
  start: bytes('t', orderedInt(table)),
  end: bytes('t', orderedInt(table + 1)),
})
