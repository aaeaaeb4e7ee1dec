import type { Operand } from '../expr/signature.js'
import { batchRowsMax, newSelection, type Selection, type Vector } from '../expr/vector.js'
import type { FieldType } from '../types/field-type.js'
import type { Executor, Rows } from './executor.js'

/** Keeps the rows for which every condition is true. */
export class FilterExecutor implements Executor {
  readonly schema: readonly FieldType[]
  readonly #kept = newSelection()
  #droppedRows = 0

  /** @param conditions  integers or reals, where zero and NULL are false */
  constructor(
    readonly input: Executor,
    readonly conditions: readonly Operand[],
  ) {
    this.schema = input.schema
  }

  next(rowsWanted: number): Rows | undefined {
    // Batches double while no row matches. A batch that was only short, as at the end of a cached one, is no reason to read ahead.
    const rows = this.input.next(Math.min(batchRowsMax, Math.max(rowsWanted, this.#droppedRows)))
    if (rows === undefined) return undefined
    let { selection } = rows
    const inputRows = selection.count
    for (const condition of this.conditions) {
      if (selection.count === 0) break
      const truth = condition.evaluate(rows.batch, selection)
      const count =
        truth.values instanceof Float64Array
          ? keepNonZero(truth.values, truth.nulls, selection, this.#kept.rows)
          : keepTrue(truth, selection, this.#kept.rows)
      selection = { rows: this.#kept.rows, count }
    }
    this.#droppedRows += inputRows - selection.count
    return { batch: rows.batch, selection }
  }
}

/** Keeps the rows whose value is not zero. It does not branch on the data, because the processor could not predict that. */
function keepNonZero(values: Float64Array, nulls: Uint8Array, { rows, count }: Selection, kept: Uint16Array): number {
  let keptCount = 0
  for (let at = 0; at < count; at++) {
    const row = rows[at]!
    kept[keptCount] = row
    keptCount += +(values[row] !== 0) & (nulls[row]! ^ 1)
  }
  return keptCount
}

function keepTrue({ values, nulls }: Vector<unknown>, { rows, count }: Selection, kept: Uint16Array): number {
  let keptCount = 0
  for (let at = 0; at < count; at++) {
    const row = rows[at]!
    if (nulls[row] === 0 && values[row] !== 0) kept[keptCount++] = row
  }
  return keptCount
}
