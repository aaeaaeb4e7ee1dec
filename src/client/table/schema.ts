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
  /**
   * Create the table so that its indexes can be added and dropped, and it can be dropped itself. Its transactions read its definition
   * and always commit in two phases. Default false.
   */
  readonly alterable?: boolean
  /** A timestamp column. From that time on a row is absent, and the cluster deletes it. A row with null there does not expire. */
  readonly expiresAt?: keyof Columns & string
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
  /** False while the index is built. */
  readonly isReady: boolean
}

/** A checked definition, with the ids that the catalog has assigned. */
export interface Schema {
  readonly name: string
  readonly id: number
  readonly isAlterable: boolean
  /** The columns that the program declares. An index may have others. */
  readonly columns: readonly Column[]
  readonly primaryKey: readonly Column[]
  readonly indexes: readonly Index[]
  readonly expiresAt?: Column | undefined
}

export const tableLimits = {
  columnsMax: 1_024,
  indexesMax: 64,
  keyColumnsMax: 16,
  nameLengthMax: 255,
  /** The most values and operators in one expression. */
  expressionSizeMax: 20_000,
  expressionDepthMax: 500,
  /** The lists of several key columns multiply. Beyond this many ranges, the later columns are only filtered. */
  rangesMax: 20_000,
  /** The most values of `in` lists whose rows are merged in order, at a request each. With more, all their rows are read and sorted. */
  mergedValuesMax: 64,
  /** The most alternatives of `or` for which a query uses several indexes. */
  alternativesMax: 16,
  /** The largest size that `page` takes, and the most characters of its cursor. */
  pageRowsMax: 10_000,
  cursorLengthMax: 16_384,
  /** A batch of `addIndex` and the like has at most this many rows, and ends with the row that takes it to this many bytes. */
  batchRowsMax: 4_096,
  batchBytes: 4 << 20,
  /** The most duplicates that `addIndex` reports, and the most problems that `check` reports. */
  findingsMax: 100,
} as const
