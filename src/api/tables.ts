/** Finds the table that a request names, and converts its rows from and to JSON. */
import QuickLRU from 'quick-lru'
import type { KarstClient } from '../client/client.js'
import { TableDroppedError } from '../client/table/errors.js'
import { catalogKey } from '../client/table/keys.js'
import { decodeTable } from '../client/table/stored-table.js'
import { listTables, openTable, type Table } from '../client/table/table.js'
import { jsonOf, TextFormError, valueOfJson } from '../client/table/text-forms.js'
import { bytesOf, describe, latin1Of, type ColumnType, type Value } from '../client/table/values.js'
import type { Source } from '../client/table/versions.js'
import { ApiError, invalid } from './errors.js'
import type { Shape } from './schemas.js'

export type Row = Record<string, Value>

/** The tables whose names begin with this are karst's own. */
export const ownTablePrefix = 'karst.'
const cachedMax = 256

const typeOfSpec = (spec: string): ColumnType => spec.replace('?', '') as ColumnType

export const jsonOfRow = (row: Readonly<Row>, typeOf: (column: string) => ColumnType): Shape<'Row'> =>
  Object.fromEntries(Object.entries(row).map(([name, value]) => [name, jsonOf(typeOf(name), value)]))

export class JsonTable {
  readonly #types: ReadonlyMap<string, ColumnType>
  readonly primaryKey: readonly string[]

  constructor(
    readonly table: Table<Row, string>,
    readonly id: number,
  ) {
    const { columns, primaryKey } = table.definition
    this.#types = new Map(Object.entries(columns).map(([name, spec]) => [name, typeOfSpec(spec)]))
    this.primaryKey = primaryKey
  }

  /** @throws ApiError */
  readonly typeOf = (column: string): ColumnType => {
    const type = this.#types.get(column)
    if (type === undefined) throw invalid(`table ${this.table.name} has no column ${describe(column)}`)
    return type
  }

  valueOf(column: string, json: unknown): Value {
    try {
      return valueOfJson(this.typeOf(column), json)
    } catch (error) {
      throw error instanceof TextFormError ? invalid(`column ${column}: ${error.message}`) : error
    }
  }

  rowOf(json: Shape<'Row'>): Row {
    return Object.fromEntries(Object.entries(json).map(([name, value]) => [name, this.valueOf(name, value)]))
  }

  /** The library takes a whole row for its key. Here the other columns would look like conditions. */
  keyOf(json: Shape<'Row'>): Row {
    const extra = Object.keys(json).find(name => !this.primaryKey.includes(name))
    if (extra === undefined) return this.rowOf(json)
    throw invalid(`${describe(extra)} is not in the primary key, which has ${this.primaryKey.join(', ')}`)
  }
}

/** The open tables of one keyspace. */
export class Tables {
  readonly #cached = new QuickLRU<string, { readonly record: string; readonly table: JsonTable }>({
    maxSize: cachedMax,
  })

  constructor(readonly client: KarstClient) {}

  /**
   * Each request reads the table's catalog record at its own snapshot. A server that missed a new column would leave it out of rows and
   * versions, so a check would overlook a change of that column.
   */
  async find(source: Source, name: string): Promise<JsonTable> {
    if (name.startsWith(ownTablePrefix))
      throw new ApiError('PermissionDenied', `the tables whose names begin with "${ownTablePrefix}" are reserved`)
    const key = bytesOf(catalogKey(name))
    const found = await source.get(key, { snapshot: true })
    if (found === undefined) throw new ApiError('NotFound', `the keyspace has no table ${describe(name)}`)
    const record = latin1Of(found)
    const cached = this.#cached.get(name)
    if (cached?.record === record) return cached.table

    const { id } = decodeTable(name, found)
    const table = new JsonTable(await openTable(this.client, name), id)
    // `openTable` finds the present table, which may have replaced that of the snapshot.
    const present = await this.client.snapshot().get(key)
    if (present === undefined || decodeTable(name, present).id !== id) throw new TableDroppedError(name, 'was dropped')
    this.#cached.set(name, { record, table })
    return table
  }

  async list(): Promise<Shape<'TablesResponse'>> {
    const definitions = (await listTables(this.client)).filter(({ name }) => !name.startsWith(ownTablePrefix))
    const tables = definitions.map(({ name, columns, primaryKey, indexes = {} }) => ({
      name,
      columns: Object.entries(columns).map(([column, spec]) => ({
        name: column,
        type: typeOfSpec(spec),
        isNullable: spec.endsWith('?'),
      })),
      primaryKey: [...primaryKey],
      indexes: Object.entries(indexes).map(([index, one]) => ({
        name: index,
        columns: [...one.columns],
        isUnique: one.unique === true,
      })),
    }))
    return { tables }
  }
}
