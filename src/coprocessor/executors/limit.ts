import { newSelection } from '../expr/vector.js'
import type { FieldType } from '../types/field-type.js'
import { grownBatchSize, noRows, type Executor, type Rows } from './executor.js'
import type { Runs } from './runs.js'

/** Keeps the first rows of its input, and then stops reading. */
export class LimitExecutor implements Executor {
  readonly schema: readonly FieldType[]
  #remaining: number

  constructor(
    readonly input: Executor,
    limit: number,
  ) {
    this.schema = input.schema
    this.#remaining = limit
  }

  next(rowsWanted: number): Rows | undefined {
    const rows = this.#remaining === 0 ? undefined : this.input.next(Math.min(rowsWanted, this.#remaining))
    if (rows === undefined) return undefined
    const count = Math.min(rows.selection.count, this.#remaining)
    this.#remaining -= count
    return { batch: rows.batch, selection: { rows: rows.selection.rows, count } }
  }
}

/** Keeps the first rows, and the rest of the run of equal keys in which they end. */
export class TiesLimitExecutor implements Executor {
  readonly schema: readonly FieldType[]
  #remaining: number
  #isEnded: boolean
  #batchSize = 0

  constructor(
    readonly input: Executor,
    limit: number,
    readonly ties: Runs,
  ) {
    this.schema = input.schema
    this.#remaining = limit
    this.#isEnded = limit === 0
  }

  next(rowsWanted: number): Rows | undefined {
    if (this.#isEnded) return undefined
    const rows = this.input.next(
      (this.#batchSize = grownBatchSize(this.#batchSize, Math.min(rowsWanted, this.#remaining + 1))),
    )
    if (rows === undefined) return undefined
    const { count } = rows.selection
    if (count === 0) return noRows
    const nextRun = this.ties.find(rows).starts.subarray(0, count).indexOf(1, this.#remaining)
    this.#remaining = Math.max(0, this.#remaining - count)
    this.#isEnded = nextRun >= 0
    return this.#isEnded ? { batch: rows.batch, selection: { rows: rows.selection.rows, count: nextRun } } : rows
  }
}

/** Keeps the first rows of each partition. */
export class PartitionLimitExecutor implements Executor {
  readonly schema: readonly FieldType[]
  readonly #kept = newSelection().rows
  #remaining = 0
  #batchSize = 0

  constructor(
    readonly input: Executor,
    readonly limit: number,
    readonly partitions: Runs,
  ) {
    this.schema = input.schema
  }

  next(rowsWanted: number): Rows | undefined {
    const rows = this.input.next((this.#batchSize = grownBatchSize(this.#batchSize, rowsWanted)))
    if (rows === undefined) return undefined
    if (rows.selection.count === 0) return noRows
    const { starts } = this.partitions.find(rows)
    let count = 0
    for (let at = 0; at < rows.selection.count; at++) {
      if (starts[at] === 1) this.#remaining = this.limit
      if (this.#remaining-- > 0) this.#kept[count++] = rows.selection.rows[at]!
    }
    return { batch: rows.batch, selection: { rows: this.#kept, count } }
  }
}
