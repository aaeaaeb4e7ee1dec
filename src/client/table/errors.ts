/** The errors of tables that can change. */
import { shareClasses } from '../copies.js'
import { InvalidArgumentError, KarstError } from '../errors.js'
import { RetryableTxnError } from '../txn/errors.js'
import { describe, type Value } from './values.js'

/** The values of some columns of a row, by name. */
export type NamedValues = Readonly<Record<string, Value>>

export const valuesText = (values: NamedValues): string =>
  Object.entries(values)
    .map(([name, value]) => `${name} ${describe(value)}`)
    .join(', ')

/** Adds to an error which row has caused it. @param rowIndex  undefined if the call did not get an array of rows */
export function atRow<Failure>(error: Failure, rowIndex: number | undefined): Failure {
  if (rowIndex === undefined || !(error instanceof KarstError)) return error
  const message = `${rowPrefix(rowIndex)}${error.message}`
  // An uncaught error prints its stack, which begins with a copy of the message.
  return Object.assign(error, { rowIndex, message, stack: error.stack?.replace(error.message, () => message) })
}

export const rowPrefix = (rowIndex: number): string => `rows[${rowIndex}]: `

/** The table was created, or an index was added or dropped, while this transaction was running. Nothing was written. */
export class TableChangedError extends RetryableTxnError {
  override readonly name = 'TableChangedError'
  constructor(readonly table: string) {
    super('TableChanged', `the definition of table ${table} changed after this transaction began: run it again`)
  }
}

/** The table was dropped. A `Table` never refers to a later table of the same name. */
export class TableDroppedError extends KarstError {
  override readonly name = 'TableDroppedError'
  constructor(
    readonly table: string,
    text = 'was dropped: call openTable to use a new table of that name',
  ) {
    super('TableDropped', `table ${table} ${text}`)
  }
}

/** Two rows that a unique index cannot hold together. */
export interface Duplicate {
  /** Their values in the index's columns. */
  readonly values: NamedValues
  /** Their primary keys. */
  readonly keys: readonly [NamedValues, NamedValues]
}

/** `addIndex` has failed for good, and the table does not have the index. */
export class IndexBuildError extends KarstError {
  override readonly name = 'IndexBuildError'
  /** @param duplicates  the first ones that the build found, if they are the reason */
  constructor(
    readonly table: string,
    readonly index: string,
    reason: string,
    readonly duplicates: readonly Duplicate[] = [],
  ) {
    super('IndexBuild', `index ${index} was not added to table ${table}: ${reason}`)
  }
}

/** `page` cannot continue from this cursor. It is an InvalidArgumentError, and has that class's `code`. */
export class InvalidCursorError extends InvalidArgumentError {
  constructor(readonly reason: 'damaged' | 'otherQuery') {
    super(
      reason === 'damaged'
        ? 'the cursor is damaged: pass the next of the previous page unchanged, or start at the first page'
        : 'the cursor belongs to another query, or the indexes have changed its order: use the same table, conditions and order ' +
            'for every page, or start at the first page',
    )
  }
}

shareClasses({ InvalidCursorError, TableChangedError, TableDroppedError, IndexBuildError })
