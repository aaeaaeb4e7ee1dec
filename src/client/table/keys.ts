/**
 * The keys of tables, in TiDB's encoding, as strings with one character per byte:
 *
 *   t <table id> _r <primary key>                           a row
 *   t <table id> _i <index id> <columns> <primary key>      an index entry
 *   t <table id> _u <index id> <columns>                    the claim on a value of a unique index
 *   t <table id> _p <index id>                              the progress of an index's build
 *   t <table id> _c <source's table id>                     the progress of a copy
 *   t <catalog's id> _e <expiry> <the row's key>            an entry of the expiry queue, whose value is the table's name
 */
import { decodeBytes } from '../../common/encoding/memcomparable.js'
import { expiryQueuePrefix } from '../../meta/expiry-queue.js'
import { InvalidArgumentError } from '../errors.js'
import type { Column, Index, Schema } from './schema.js'
import { bytesOf, latin1Of, narrowed, type Cell } from './values.js'

/** The table id of the catalog: above the ids that TiDB assigns. */
export const catalogId = 2 ** 50

const word = Buffer.alloc(8)
const double = new DataView(new ArrayBuffer(8))

/** Eight bytes, most significant first. For so few, a Buffer's conversions cost several times as much. */
const wordText = (high: number, low: number): string =>
  String.fromCharCode(
    high >>> 24,
    (high >>> 16) & 255,
    (high >>> 8) & 255,
    high & 255,
    low >>> 24,
    (low >>> 16) & 255,
    (low >>> 8) & 255,
    low & 255,
  )

/** The padding and the marker of a text's last group, by the number of its bytes in that group. */
const groupEnds = Array.from({ length: 8 }, (_, count) => '\0'.repeat(8 - count) + String.fromCharCode(0xf7 + count))

/** `encodeBytes` for a string with one character per byte. */
function orderedText(text: string): string {
  let encoded = ''
  let at = 0
  for (; at + 8 <= text.length; at += 8) encoded += `${text.slice(at, at + 8)}\xff`
  return encoded + text.slice(at) + groupEnds[text.length - at]!
}

function orderedInteger(value: number | bigint): string {
  if (typeof value === 'number') return wordText(Math.floor(value / 2 ** 32) ^ (1 << 31), value | 0)
  word.writeBigInt64BE(BigInt(value))
  word[0]! ^= 0x80
  return word.toString('latin1')
}

function readOrderedInteger(encoded: string): Cell {
  word.write(encoded, 'latin1')
  word[0]! ^= 0x80
  return narrowed(word.readBigInt64BE())
}

export function orderedDouble(value: number): string {
  double.setFloat64(0, value)
  const high = double.getInt32(0)
  const low = double.getInt32(4)
  return value >= 0 ? wordText(high | (1 << 31), low) : wordText(~high, ~low)
}

export function readOrderedDouble(encoded: string): number {
  const isPositive = encoded.charCodeAt(0) >= 0x80
  for (let at = 0; at < 8; at++)
    double.setUint8(at, encoded.charCodeAt(at) ^ (isPositive ? (at === 0 ? 0x80 : 0) : 0xff))
  return double.getFloat64(0)
}

export function datum({ type }: Column, cell: Cell): string {
  if (cell === null) return '\x00'
  if (typeof cell === 'string') return `\x01${orderedText(cell)}`
  return type === 'double' ? `\x05${orderedDouble(cell as number)}` : `\x03${orderedInteger(cell)}`
}

/** @returns the first value in a part of a key, and its encoded length */
function readDatum(encoded: string): readonly [Cell, number] {
  const flag = encoded[0]
  const number = encoded.slice(1, 9)
  if (flag === '\x00') return [null, 1]
  if (flag === '\x03' && number.length === 8) return [readOrderedInteger(number), 9]
  if (flag === '\x05' && number.length === 8) return [readOrderedDouble(number), 9]
  const found = flag === '\x01' ? decodeBytes(bytesOf(encoded.slice(1))) : undefined
  if (found === undefined) throw new InvalidArgumentError('the table has a key that is not one of its rows or entries')
  return [latin1Of(found.plain), 1 + found.taken]
}

/** Decodes the part of a key that follows its prefix. @throws InvalidArgumentError */
export function readDatums(encoded: string, columns: readonly Column[]): (column: Column) => Cell {
  const cells = new Map<number, Cell>()
  let rest = encoded
  for (const { id } of columns) {
    const [cell, length] = readDatum(rest)
    cells.set(id, cell)
    rest = rest.slice(length)
  }
  return ({ id }) => cells.get(id) ?? null
}

type IndexKeyKind = 'i' | 'u' | 'p'

export const tablePrefix = (tableId: number): string => `t${orderedInteger(tableId)}`
export const rowsPrefix = (tableId: number): string => `${tablePrefix(tableId)}_r`
export const indexPrefix = (tableId: number, kind: IndexKeyKind, indexId: number): string =>
  `${tablePrefix(tableId)}_${kind}${orderedInteger(indexId)}`
export const copyKey = (tableId: number, sourceId: number): string =>
  `${tablePrefix(tableId)}_c${orderedInteger(sourceId)}`

export const lastTableIdKey = `t${orderedInteger(catalogId)}_n`
export const catalogKey = (name: string): string =>
  `t${orderedInteger(catalogId)}_m${Buffer.from(name).toString('latin1')}`

/** A row's entry in the expiry queue. @returns undefined if the row never expires */
export const queueKey = (expiryMs: number, rowKey: string): string | undefined =>
  expiryMs === Infinity ? undefined : expiryQueuePrefix + orderedInteger(expiryMs) + rowKey
export const rowKeyInQueue = (entry: string): string => entry.slice(expiryQueuePrefix.length + 8)

/** The first string above all that start with `prefix`. Empty if there is none. */
export function prefixEnd(prefix: string): string {
  let last = prefix.length - 1
  while (last >= 0 && prefix[last] === '\xff') last--
  return last < 0 ? '' : prefix.slice(0, last) + String.fromCharCode(prefix.charCodeAt(last) + 1)
}

/** A half-open key range: [start, end). */
export interface TextRange {
  readonly start: string
  readonly end: string
}

/** The keys of a table's rows, or of one of its indexes. */
export class KeyOrder {
  readonly prefix: string
  /** The columns that the key holds and sorts by. */
  readonly columns: readonly Column[]
  /** The key is a single integer, which is stored without a type flag. */
  readonly isHandle: boolean

  constructor(
    { id, primaryKey }: Schema,
    readonly index?: Index,
  ) {
    this.prefix = index === undefined ? rowsPrefix(id) : indexPrefix(id, 'i', index.id)
    this.columns = [...new Set([...(index?.columns ?? []), ...primaryKey])]
    this.isHandle =
      index === undefined && primaryKey.length === 1 && ['integer', 'bigint'].includes(primaryKey[0]!.type)
  }

  get name(): string {
    return this.index?.name ?? 'primary'
  }

  /** Encodes one column of the key. @param cell  must not be null if the key is an integer handle */
  part(column: Column, cell: Cell): string {
    return this.isHandle ? orderedInteger(cell as number | bigint) : datum(column, cell)
  }

  keyOf(cellOf: (column: Column) => Cell): string {
    let key = this.prefix
    for (const column of this.columns) key += this.part(column, cellOf(column))
    return key
  }

  /** Decodes a key. @param columns  those that it holds @throws InvalidArgumentError */
  cellsOf(key: string, columns = this.columns): (column: Column) => Cell {
    return readDatums(`${this.isHandle ? '\x03' : ''}${key.slice(this.prefix.length)}`, columns)
  }

  /** The prefix of the index's keys of one kind. */
  prefixOf(kind: IndexKeyKind): string {
    return `${this.prefix.slice(0, 10)}${kind}${this.prefix.slice(11)}`
  }

  /** @returns undefined if the index is not unique, or if a value is null */
  claimOf(cellOf: (column: Column) => Cell): string | undefined {
    if (this.index?.isUnique !== true || this.index.columns.some(column => cellOf(column) === null)) return undefined
    return this.prefixOf('u') + this.index.columns.map(column => datum(column, cellOf(column))).join('')
  }
}

/** A table with the keys of its rows and indexes. */
export interface Layout extends Schema {
  readonly rows: KeyOrder
  readonly entries: readonly KeyOrder[]
}

export const layoutOf = (schema: Schema): Layout => ({
  ...schema,
  rows: new KeyOrder(schema),
  entries: schema.indexes.map(index => new KeyOrder(schema, index)),
})
