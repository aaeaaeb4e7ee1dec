import type { Operand } from '../expr/signature.js'
import type { FieldType } from '../types/field-type.js'
import { noRows } from './executor.js'
import type { Executor, Rows } from './executor.js'

/** Evaluates a list of expressions for each row of its input. */
export class ProjectionExecutor implements Executor {
  readonly schema: readonly FieldType[]

  constructor(
    readonly input: Executor,
    readonly operands: readonly Operand[],
  ) {
    this.schema = operands.map(({ type }) => type)
  }

  next(rowsWanted: number): Rows | undefined {
    const rows = this.input.next(rowsWanted)
    if (rows === undefined) return undefined
    if (rows.selection.count === 0) return noRows
    // Evaluate all columns at once. Evaluating on demand would repeat the warnings of a column that is read twice.
    const columns = this.operands.map(operand => operand.evaluate(rows.batch, rows.selection))
    return { batch: { column: offset => columns[offset]! }, selection: rows.selection }
  }
}
