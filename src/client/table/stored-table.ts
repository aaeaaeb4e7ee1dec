/**
 * A table's record in the catalog, which is JSON in one of two formats.
 *
 * A table that is not alterable has the first, in which an index's id is its position. An alterable table has the second, which keeps the
 * definition in the field `table`. It also lists one required column, `refusedColumn`, which nobody declares. That column makes a client
 * up to 0.5.0, which checks no format number, refuse the table instead of damaging its indexes.
 */
import { fromUtf8 } from '../../common/encoding/bytes.js'
import { KarstError } from '../errors.js'
import type { Transaction } from '../txn/transaction.js'
import { catalogKey } from './keys.js'
import { bytesOf } from './values.js'

export interface StoredIndex {
  readonly name: string
  readonly id: number
  readonly columns: readonly string[]
  readonly isUnique: boolean
  /** False while the index is built: writers maintain it, and queries do not use it. */
  readonly isReady: boolean
}

export interface StoredTable {
  readonly id: number
  /** A column's id is its position plus one. */
  readonly columns: readonly (readonly [name: string, spec: string])[]
  readonly primaryKey: readonly string[]
  /** In the order of their ids. */
  readonly indexes: readonly StoredIndex[]
  readonly isAlterable: boolean
  /** Index ids are never reused. */
  readonly lastIndexId: number
  /** The ids of dropped indexes whose keys have not all been deleted yet. */
  readonly droppedIndexIds: readonly number[]
  /** The latest complete indexes that were dropped, which definitions may still declare. A drop by 0.6.0 added none. */
  readonly formerIndexes?: readonly StoredIndex[]
  /** The table was dropped. Its record is deleted after its keys. */
  readonly isDropped: boolean
}

interface FirstFormat extends Pick<StoredTable, 'id' | 'columns' | 'primaryKey'> {
  readonly format?: undefined
  readonly indexes: readonly (readonly [name: string, columns: readonly string[], isUnique: boolean])[]
}

const format = 2
const refusedColumn = ['(format)', `${format}, which needs a client of karst 0.6.0 or later`]

/** The record of a table whose indexes are those that it was created with. */
export const newTable = ({ id, columns, primaryKey, indexes }: FirstFormat, isAlterable: boolean): StoredTable => ({
  id,
  columns,
  primaryKey,
  indexes: indexes.map(([name, names, isUnique], at) => ({
    name,
    id: at + 1,
    columns: names,
    isUnique,
    isReady: true,
  })),
  isAlterable,
  lastIndexId: indexes.length,
  droppedIndexIds: [],
  isDropped: false,
})

/** @throws KarstError with the code Unsupported */
export function decodeTable(name: string, record: Uint8Array): StoredTable {
  const found = JSON.parse(fromUtf8(record)) as FirstFormat | { readonly format: number; readonly table: StoredTable }
  if (found.format === undefined) return newTable(found, false)
  if (found.format === format) return found.table
  throw new KarstError(
    'Unsupported',
    `table ${name} has format ${found.format}, and this client knows ${format}: upgrade it`,
  )
}

export function encodeTable(table: StoredTable): string {
  const { id, columns, primaryKey, indexes, isAlterable } = table
  if (isAlterable) return JSON.stringify({ id, columns: [refusedColumn], format, table })
  return JSON.stringify({ id, columns, primaryKey, indexes: indexes.map(one => [one.name, one.columns, one.isUnique]) })
}

export async function readTable(txn: Transaction, name: string): Promise<StoredTable | undefined> {
  const record = await txn.get(bytesOf(catalogKey(name)))
  return record && decodeTable(name, record)
}

/**
 * A transaction that calls this must write none of the table's keys. Committing writers read the record while they hold locks on those,
 * so the two could wait for each other.
 */
export function writeTable(txn: Transaction, name: string, table: StoredTable): void {
  txn.put(bytesOf(catalogKey(name)), encodeTable(table))
}
