/**
 * A table's record in the catalog, which is JSON in one of three formats.
 *
 * A table that is not alterable has the first, in which an index's id is its position. An alterable table has the second, which keeps the
 * definition in the field `table`. It also lists one required column, `refusedColumn`, which nobody declares. That column makes a client
 * up to 0.5.0, which checks no format number, refuse the table instead of damaging its indexes.
 *
 * A table whose rows expire has the third. It differs from the second only in its number, which makes a client up to 0.8.0 refuse it.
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
  /** The column at whose time a row expires. */
  readonly expiresAt?: string | undefined
  /** Index ids are never reused. */
  readonly lastIndexId: number
  /** The ids of dropped indexes whose keys have not all been deleted yet. */
  readonly droppedIndexIds: readonly number[]
  /** The latest complete indexes that were dropped, which definitions may still declare. A drop by 0.6.0 added none. */
  readonly formerIndexes?: readonly StoredIndex[]
  /** The table was dropped. Its record is deleted after its keys. */
  readonly isDropped: boolean
  /** The tables that have replaced this one (copy-mark.ts). Clients up to 0.8.0 ignore them. */
  readonly copiedTo?: readonly { readonly name: string; readonly id: number }[] | undefined
}

interface FirstFormat extends Pick<StoredTable, 'id' | 'columns' | 'primaryKey' | 'expiresAt'> {
  readonly format?: undefined
  readonly copiedTo?: StoredTable['copiedTo']
  readonly indexes: readonly (readonly [name: string, columns: readonly string[], isUnique: boolean])[]
}

const formats = {
  alterable: { format: 2, columns: [['(format)', '2, which needs a client of karst 0.6.0 or later']] },
  expiring: { format: 3, columns: [['(format)', '3, which needs a client of karst 0.9.0 or later']] },
} as const

/** The record of a table whose indexes are those that it was created with. */
export const newTable = (
  { id, columns, primaryKey, indexes, expiresAt }: FirstFormat,
  isAlterable: boolean,
): StoredTable => ({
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
  ...(expiresAt !== undefined && { expiresAt }),
  lastIndexId: indexes.length,
  droppedIndexIds: [],
  isDropped: false,
})

/** @throws KarstError with the code Unsupported */
export function decodeTable(name: string, record: Uint8Array): StoredTable {
  const found = JSON.parse(fromUtf8(record)) as FirstFormat | { readonly format: number; readonly table: StoredTable }
  if (found.format === undefined) return { ...newTable(found, false), copiedTo: found.copiedTo }
  if (Object.values(formats).some(({ format }) => format === found.format)) return found.table
  throw new KarstError(
    'Unsupported',
    `table ${name} has format ${found.format}, and this client knows up to ${formats.expiring.format}: upgrade it`,
  )
}

export function encodeTable(table: StoredTable): string {
  const { id, columns, primaryKey, indexes, isAlterable } = table
  const later = table.expiresAt === undefined ? isAlterable && formats.alterable : formats.expiring
  if (later) return JSON.stringify({ id, columns: later.columns, format: later.format, table })
  const listed = indexes.map(one => [one.name, one.columns, one.isUnique])
  return JSON.stringify({ id, columns, primaryKey, indexes: listed, copiedTo: table.copiedTo })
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
