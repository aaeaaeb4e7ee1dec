import type { Batch } from '../expr/vector.js'
import type { Context } from '../types/context.js'
import type { FieldType } from '../types/field-type.js'
import type { Bytes } from '../types/values.js'

/** Column ids that stand for a part of the key, not for a stored column. */
export const PseudoColumn = { handle: -1, partitionId: -2, physicalTableId: -3 } as const

export interface ScanColumn {
  readonly id: number
  readonly type: FieldType
  /** The column is the table's integer primary key, so its value is the row's handle. */
  readonly isHandle: boolean
  /** One encoded datum: the value for a row that was written before the column existed. Empty if there is none. */
  readonly defaultValue: Bytes
}

export interface TableScan {
  readonly kind: 'table'
  readonly columns: readonly ScanColumn[]
  readonly descending: boolean
  /** The columns of a clustered primary key, in key order. Empty if the table has integer handles. */
  readonly primaryColumnIds: readonly number[]
  /** Every key ends with an integer handle, so a range of one handle is a look-up. Default: the scan reads that handle. */
  readonly hasIntHandles?: boolean
  /** The primary key columns of which the key holds only a prefix. */
  readonly primaryPrefixColumnIds: readonly number[]
}

export interface IndexScan {
  readonly kind: 'index'
  /** The index columns in key order, then optionally the handle columns, the partition id and the physical table id. */
  readonly columns: readonly ScanColumn[]
  readonly descending: boolean
  readonly unique: boolean
  /** The columns of a clustered primary key, in key order. Empty if the table has integer handles. */
  readonly primaryColumnIds: readonly number[]
}

/** Undecoded pairs in ascending order, as two `string` columns: the key without any keyspace prefix, and the value. */
export interface PairScan {
  readonly kind: 'pairs'
}

export type Scan = TableScan | IndexScan | PairScan

/** Rows 0 to `count - 1`. Column `n` has the representation `kindOf(columns[n].type)`, and a TIMESTAMP is in the session's time zone. */
export interface ScanBatch extends Batch {
  readonly count: number
}

/** The visible rows of a request's key ranges. The code that opens a source also closes it. */
export interface RowSource {
  /**
   * Errors, such as a lock in the way or a `DecodeError`, pass through the executors unchanged.
   * @param rowsMax  1 to `batchRowsMax`
   * @returns the next rows, or undefined at the end. A batch may be short, or empty after a long run of invisible versions.
   */
  next(rowsMax: number): ScanBatch | undefined
  /** The number of rows delivered so far from each of the request's ranges. */
  rangeCounts(): readonly number[]
}

/** Called at most once per task, after the whole plan has been checked. */
export type OpenSource = (scan: Scan, context: Context) => RowSource
