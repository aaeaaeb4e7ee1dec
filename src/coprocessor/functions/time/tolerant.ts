import type { Evaluate, Operand } from '../../expr/signature.js'
import { newVector, setValue, valueAt, type Batch, type Selection } from '../../expr/vector.js'
import type { Context } from '../../types/context.js'
import { SqlError } from '../../types/errors.js'

/**
 * For the functions that in TiDB give a value for a row whose argument fails. After a failure the batch is repeated row by row.
 * @param failed  the result of such a row
 */
export function tolerant<In, Out>(
  context: Context,
  input: Operand<In>,
  compute: (value: In) => Out,
  failed: (error: SqlError) => Out | null = () => null,
): Evaluate<Out> {
  const out = newVector<Out>(context.batchRows)
  const tryRows = (batch: Batch, selection: Selection): SqlError | undefined => {
    try {
      const values = input.evaluate(batch, selection)
      for (const row of selection.rows.subarray(0, selection.count)) {
        const value = valueAt(values, row)
        setValue(out, row, value === null ? null : compute(value))
      }
      return undefined
    } catch (error) {
      if (error instanceof SqlError) return error
      throw error
    }
  }
  return (batch, selection) => {
    const batchError = tryRows(batch, selection)
    if (batchError === undefined) return out
    for (const row of selection.rows.subarray(0, selection.count)) {
      // Do not retry a batch of one row, or nested calls would take exponential time.
      const error = selection.count === 1 ? batchError : tryRows(batch, { rows: Uint16Array.of(row), count: 1 })
      if (error !== undefined) setValue(out, row, failed(error))
    }
    return out
  }
}
