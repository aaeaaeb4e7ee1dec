/** What a program declares about a table, and the types that follow from it. */
import type { ColumnType, ColumnValues } from './values.js'

/** A type, followed by `?` if the column may be null. */
export type ColumnSpec = ColumnType | `${ColumnType}?`
export type ColumnSpecs = Readonly<Record<string, ColumnSpec>>

export interface IndexDefinition<Name extends string = string> {
  readonly columns: readonly Name[]
  /** No two rows may have the same values in these columns, unless one of the values is null. */
  readonly unique?: boolean
}

export interface TableDefinition<Columns extends ColumnSpecs = ColumnSpecs, Key extends keyof Columns = keyof Columns> {
  readonly name: string
  readonly columns: Columns
  /** The columns of the primary key, by which stored rows are ordered. */
  readonly primaryKey: readonly Key[]
  readonly indexes?: Readonly<Record<string, IndexDefinition<keyof Columns & string>>>
}

export type Flat<T> = { -readonly [Name in keyof T]: T[Name] } & unknown
type NullableNames<Row> = { [Name in keyof Row]: null extends Row[Name] ? Name : never }[keyof Row]

export type RowOf<Columns extends ColumnSpecs> = Flat<{
  [Name in keyof Columns]: Columns[Name] extends `${infer Type extends ColumnType}?`
    ? ColumnValues[Type] | null
    : ColumnValues[Columns[Name] & ColumnType]
}>

/** A row to insert. Nullable columns may be left out. */
export type NewRow<Row> = Flat<Omit<Row, NullableNames<Row>> & Partial<Pick<Row, NullableNames<Row>>>>

export interface Column {
  readonly name: string
  readonly id: number
  readonly type: ColumnType
  readonly isNullable: boolean
}
export interface Index {
  readonly name: string
  readonly id: number
  readonly columns: readonly Column[]
  readonly isUnique: boolean
}

/** A checked definition, with the ids that the catalog has assigned. */
export interface Schema {
  readonly name: string
  readonly id: number
  readonly columns: readonly Column[]
  readonly primaryKey: readonly Column[]
  readonly indexes: readonly Index[]
}

export const tableLimits = {
  columnsMax: 1_024,
  indexesMax: 64,
  keyColumnsMax: 16,
  nameLengthMax: 255,
  /** The most values and operators in one expression. */
  expressionSizeMax: 20_000,
  expressionDepthMax: 500,
} as const
