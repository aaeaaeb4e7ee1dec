/** A table's columns as the commands use them, and its rows as JSON. */
import { columnsOf } from '../../client/table/catalog.js'
import type { Column, TableDefinition } from '../../client/table/schema.js'
import type { Table } from '../../client/table/table.js'
import { jsonOf } from '../../client/table/text-forms.js'
import { describe, type JsonData, type Value } from '../../client/table/values.js'

export type Row = Record<string, Value>
export type AnyTable = Table<Row, string>

export class Shape {
  readonly name: string
  readonly columns: readonly Column[]
  readonly primaryKey: readonly Column[]
  /** The most keys that a row has: its own, its index entries and claims, and its entry in the expiry queue. */
  readonly keysPerRow: number
  readonly #byName: ReadonlyMap<string, Column>

  constructor({ name, columns, primaryKey, indexes = {}, expiresAt }: TableDefinition) {
    this.keysPerRow = Object.values(indexes).reduce(
      (keys, { unique }) => keys + (unique === true ? 2 : 1),
      expiresAt === undefined ? 1 : 2,
    )
    this.name = name
    this.columns = columnsOf({ columns: Object.entries(columns) })
    this.#byName = new Map(this.columns.map(column => [column.name, column]))
    this.primaryKey = primaryKey.map(one => this.#byName.get(one)!)
  }

  find(name: string): Column | undefined {
    return this.#byName.get(name)
  }

  noColumnText(name: string): string {
    return `table ${this.name} has no column ${describe(name)}; its columns are ${namesOf(this.columns).join(', ')}`
  }

  keyOf(row: Row): Row {
    return Object.fromEntries(this.primaryKey.map(({ name }) => [name, row[name]!]))
  }
}

export const namesOf = (columns: readonly Column[]): string[] => columns.map(({ name }) => name)

export const rowJson = (columns: readonly Column[], row: Row): Record<string, JsonData> =>
  Object.fromEntries(columns.map(({ name, type }) => [name, jsonOf(type, row[name]!)]))
