/**
 * The keys of tables, in TiDB's encoding, as strings with one character per byte:
 *
 *   t <table id> _r <primary key>                           a row
 *   t <table id> _i <index id> <columns> <primary key>      an index entry
 *   t <table id> _u <index id> <columns>                    the claim on a value of a unique index
 */
import { encodeBytes } from '../../common/encoding/memcomparable.js'
import type { Column, Index, Schema } from './schema.js'
import { bytesOf, latin1Of } from './values.js'
import type { Cell } from './values.js'

/** The table id of the catalog: above the ids that TiDB assigns. */
const catalogId = 2 ** 50
export const firstTableId = catalogId + 1

const word = Buffer.alloc(8)

function orderedInteger(value: number | bigint): string {
  word.writeBigInt64BE(BigInt(value))
  word[0]! ^= 0x80
  return word.toString('latin1')
}

export function orderedDouble(value: number): string {
  word.writeDoubleBE(value)
  if (value >= 0) word[0]! |= 0x80
  else for (let at = 0; at < 8; at++) word[at] = ~word[at]!
  return word.toString('latin1')
}

export function readOrderedDouble(encoded: string): number {
  word.write(encoded, 'latin1')
  if (word[0]! >= 0x80) word[0]! &= 0x7f
  else for (let at = 0; at < 8; at++) word[at] = ~word[at]!
  return word.readDoubleBE()
}

function datum({ type }: Column, cell: Cell): string {
  if (cell === null) return '\x00'
  if (typeof cell === 'string') return `\x01${latin1Of(encodeBytes(bytesOf(cell)))}`
  return type === 'double' ? `\x05${orderedDouble(cell as number)}` : `\x03${orderedInteger(cell)}`
}

export const lastTableIdKey = `t${orderedInteger(catalogId)}_n`
export const catalogKey = (name: string): string =>
  `t${orderedInteger(catalogId)}_m${Buffer.from(name).toString('latin1')}`

/** The first string above all that start with `prefix`. Empty if there is none. */
export function prefixEnd(prefix: string): string {
  let last = prefix.length - 1
  while (last >= 0 && prefix[last] === '\xff') last--
  return last < 0 ? '' : prefix.slice(0, last) + String.fromCharCode(prefix.charCodeAt(last) + 1)
}

/** A half-open key range: [start, end). */
export interface KeyRange {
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
    this.prefix = `t${orderedInteger(id)}${index === undefined ? '_r' : `_i${orderedInteger(index.id)}`}`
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

  /** @returns undefined if the index is not unique, or if a value is null */
  claimOf(cellOf: (column: Column) => Cell): string | undefined {
    if (this.index?.isUnique !== true || this.index.columns.some(column => cellOf(column) === null)) return undefined
    return `${this.prefix.slice(0, 10)}u${this.prefix.slice(11)}${this.index.columns.map(column => datum(column, cellOf(column))).join('')}`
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
