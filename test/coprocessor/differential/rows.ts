/** The contents of rows, and their keys and values in TiDB's encoding. Keys and values are strings with one character per byte. */
import { indexKey, keyDatum, rowKey, rowV1, rowV2, tableRange, type Cell as StoredCell } from '../tidb-rows.js'
import { allColumns, kindCount, type Column, type Contents, type Query, type TableShape } from './plan.js'

export type Cell = null | number | bigint | string
export type Cells = Readonly<Record<Column, Cell>>
export interface Row {
  readonly number: number
  readonly cells: Cells
  readonly stored: string
}
export interface KeyRange {
  readonly start: string
  readonly end: string
}

export const textOf = (bytes: Uint8Array): string =>
  Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length).toString('latin1')
export const bytesOf = (text: string): Buffer => Buffer.from(text, 'latin1')

export const columnIdOf = (column: Column): number => allColumns.indexOf(column) + 1
export const indexId = 1
/** The value of an entry of an index that is not unique. */
export const indexValue = '0'

function hash(number: number, salt: number, purpose: number): number {
  const mixed = Math.imul((number + 1) ^ Math.imul(salt * 8 + purpose, 0x9e3779b1), 0x85ebca6b)
  return Math.imul(mixed ^ (mixed >>> 15), 0xc2b2ae35) >>> 8
}

/** A text that differs from that of any other row or version, all along its length. */
export function bodyOf(number: number, { salt, sizes }: Contents): string {
  const size = sizes[hash(number, salt, 0) % sizes.length]!
  return ''.padEnd(size, `${String.fromCharCode(97 + (hash(number, salt, 1) % 26))}${number}.${salt} `)
}

export const idOf = ({ firstId, idStep }: TableShape, number: number): number => firstId + number * idStep

/** Names ascend with the row number and vary in length. Where the key also has the id, four rows share a name. */
export function nameOf({ primaryKey }: TableShape, number: number): string {
  const ordinal = primaryKey.length > 1 ? number >> 2 : number
  return String(ordinal).padStart(5, '0') + 'x'.repeat((ordinal * 7) % 13)
}

/** The first key above all that start with `key`, as TiDB computes the end of a point range. */
function prefixNext(key: string): string {
  const bytes = bytesOf(key)
  for (let at = bytes.length - 1; (bytes[at] = (bytes[at]! + 1) & 0xff) === 0;) at--
  return textOf(bytes)
}

export class Table {
  /** Encoded keys and their parts. Encoding them for each read would take longer than the read. */
  readonly #rowKeys: Record<number, string> = {}
  readonly #handles: Record<number, string> = {}
  readonly #kindKeys: Record<string, string> = {}

  /** @param isTyped  a value has format 2 and repeats the primary key, as karst's client writes and reads it */
  constructor(
    readonly id: number,
    readonly shape: TableShape,
    readonly isTyped: boolean,
  ) {}

  get hasIntHandles(): boolean {
    return this.shape.primaryKey[0] === 'id'
  }

  /** All rows and index entries. */
  get range(): KeyRange {
    const { start, end } = tableRange(this.id)
    return { start: textOf(start), end: textOf(end) }
  }

  /** Some rows have no stored column at all, since TiDB does not repeat the primary key in the value. */
  rowOf(number: number, contents: Contents): Row {
    const draw = (purpose: number, bound: number): number => hash(number, contents.salt, purpose) % bound
    const isInKey = (column: Column): boolean => this.shape.primaryKey.some(one => one === column)
    const isEmpty = draw(2, 12) === 0
    const cells: Record<Column, Cell> = {
      ...this.#keyCells(number),
      kind: draw(3, 7) === 0 ? null : draw(4, kindCount),
      // Sums of quarters are exact in any order.
      price: draw(5, 5) === 0 ? null : draw(5, 401) / 4,
      wide: draw(6, 16) === 0 ? 2n ** 60n + BigInt(number) : BigInt(draw(6, 1_000) - 500),
      body: draw(7, 16) === 0 ? null : bodyOf(number, contents),
    }
    const stored: Record<number, StoredCell> = {}
    for (const column of allColumns) {
      const cell = cells[column]
      if (isEmpty && !isInKey(column)) cells[column] = null
      else if (!isInKey(column) || this.isTyped)
        stored[columnIdOf(column)] = column === 'price' && cell !== null ? { real: Number(cell) } : cell
    }
    return { number, cells, stored: textOf(contents.format === 1 && !this.isTyped ? rowV1(stored) : rowV2(stored)) }
  }

  rowKey(number: number): string {
    return (this.#rowKeys[number] ??= textOf(
      rowKey(this.id, this.hasIntHandles ? idOf(this.shape, number) : this.#handle(number)),
    ))
  }

  entryKey({ number, cells }: Row): string {
    const handle = (this.#handles[number] ??= this.#handle(number)
      .map(cell => textOf(keyDatum(cell)))
      .join(''))
    return this.kindKey(cells.kind) + handle
  }

  /** The start of the index entries with this value. */
  kindKey(kind: Cell): string {
    return (this.#kindKeys[String(kind)] ??= textOf(indexKey(this.id, indexId, [kind])))
  }

  keyRanges({ usesIndex, ranges }: Pick<Query, 'usesIndex' | 'ranges'>): KeyRange[] {
    if (ranges === undefined) {
      const start = textOf(usesIndex ? indexKey(this.id, indexId) : rowKey(this.id))
      return [{ start, end: prefixNext(start) }]
    }
    return ranges.map(([from, to]) => {
      const keyOf = (at: number): string => (usesIndex ? this.kindKey(at) : this.rowKey(at))
      return { start: keyOf(from), end: to === from + 1 ? prefixNext(keyOf(from)) : keyOf(to) }
    })
  }

  #keyCells(number: number): { id: number; name: string } {
    return { id: idOf(this.shape, number), name: nameOf(this.shape, number) }
  }

  #handle(number: number): StoredCell[] {
    const cells = this.#keyCells(number)
    return this.shape.primaryKey.map(column => cells[column])
  }
}
