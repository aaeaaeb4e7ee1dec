import type { Operand } from '../expr/signature.js'
import { PickedColumns } from '../expr/vector.js'
import type { FieldType } from '../types/field-type.js'
import { noRows, type Executor, type Rows } from './executor.js'

/** Evaluates a list of expressions for each row of its input. */
export class ProjectionExecutor implements Executor {
  readonly schema: readonly FieldType[]
  /** Set if every expression is a column of the input. */
  readonly #offsets: readonly number[] | undefined

  constructor(
    readonly input: Executor,
    readonly operands: readonly Operand[],
  ) {
    this.schema = operands.map(({ type }) => type)
    const offsets = operands.map(({ offset }) => offset ?? -1)
    this.#offsets = offsets.includes(-1) ? undefined : offsets
  }

  next(rowsWanted: number): Rows | undefined {
    const rows = this.input.next(rowsWanted)
    if (rows === undefined) return undefined
    if (rows.selection.count === 0) return noRows
    if (this.#offsets !== undefined)
      return { batch: new PickedColumns(rows.batch, this.#offsets), selection: rows.selection }
    // Evaluate all columns at once. Evaluating on demand would repeat the warnings of a column that is read twice.
    const columns = this.operands.map(operand => operand.evaluate(rows.batch, rows.selection))
    return { batch: { column: offset => columns[offset]! }, selection: rows.selection }
  }
}
