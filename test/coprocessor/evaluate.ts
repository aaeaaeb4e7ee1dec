// Evaluates one function call in every way that a plan can, and checks that the ways agree.
import assert from 'node:assert/strict'
import { Compiler } from '../../src/coprocessor/expr/compile.js'
import type { Family } from '../../src/coprocessor/expr/signature.js'
import {
  batchRowsMax,
  firstRows,
  newVector,
  setValue,
  valueAt,
  type Batch,
  type Selection,
  type Vector,
} from '../../src/coprocessor/expr/vector.js'
import type { CallExpression, ConstantExpression, Expression } from '../../src/coprocessor/plan/expression.js'
import {
  Context,
  SqlMode,
  StatementFlag,
  selectSession,
  type Host,
  type Session,
  type Warning,
} from '../../src/coprocessor/types/context.js'
import { decimalOf } from '../../src/coprocessor/types/decimal-text.js'
import { SqlError } from '../../src/coprocessor/types/errors.js'
import { FieldFlag, MysqlType, fieldType, kindOf, type FieldType } from '../../src/coprocessor/types/field-type.js'
import { encodeUtf8, toInt, type Int, type Value } from '../../src/coprocessor/types/values.js'

export const types = {
  int: fieldType(MysqlType.longLong),
  uint: fieldType(MysqlType.longLong, { flags: FieldFlag.unsigned }),
  real: fieldType(MysqlType.double),
  decimal: fieldType(MysqlType.decimal),
  text: fieldType(MysqlType.varString, { charset: 'utf8mb4', collation: -46 }),
  binary: fieldType(MysqlType.varString, { flags: FieldFlag.binary }),
} as const

export const strictDml: Session = {
  ...selectSession,
  flags: StatementFlag.inUpdateOrDelete,
  sqlMode: SqlMode.strictTransTables + SqlMode.errorForDivisionByZero,
}
/** DML with an empty sql_mode. */
export const lenientDml: Session = {
  ...selectSession,
  flags: (selectSession.flags ^ StatementFlag.inSelect) | strictDml.flags,
}

export const testHost: Host = {
  checkpoint() {},
  allocate() {},
  wallMs: () => 0,
  randomBytes: count => new Uint8Array(count),
}

export const literal = (type: FieldType, value: Value | null): ConstantExpression => ({
  node: 'constant',
  type,
  kind: kindOf(type),
  value,
})
export const int = (value: Int | null): ConstantExpression =>
  literal(types.int, value === null ? null : toInt(BigInt(value)))
export const uint = (value: Int | null): ConstantExpression => ({ ...int(value), type: types.uint })
export const real = (value: number | null): ConstantExpression => literal(types.real, value)
export const decimal = (digits: string | null): ConstantExpression =>
  literal(types.decimal, digits === null ? null : decimalOf(digits))
export const text = (value: string | null, type = types.text): ConstantExpression =>
  literal(type, value === null ? null : encodeUtf8(value))
export const column = (offset: number, type: FieldType): Expression => ({ node: 'column', offset, type })
export const call = (signature: string, type: FieldType, ...args: Expression[]): CallExpression => ({
  node: 'call',
  signature,
  type,
  args,
})

/** `value` is undefined exactly when there is an `error`. */
export interface Outcome {
  readonly value?: Value | null
  readonly error?: Warning
  readonly warnings: readonly Warning[]
}
export interface RowsOutcome {
  readonly values: readonly (Value | null)[]
  readonly error?: Warning
  readonly warnings: readonly Warning[]
}
type Row = readonly (Value | null)[]

export class Evaluator {
  readonly #signatures

  constructor(
    families: readonly Family[],
    readonly host = testHost,
  ) {
    this.#signatures = new Map(families.flatMap(family => Object.entries(family)))
  }

  /** Evaluates an expression over one batch. `values` has an entry for each selected row. */
  rows(
    expression: Expression,
    schema: readonly FieldType[],
    rows: readonly Row[],
    session = selectSession,
    selection?: Selection,
  ): RowsOutcome {
    const context = new Context(session, this.host)
    const columns = schema.map((_, offset) => vectorOf(rows.map(row => row[offset] ?? null)))
    const batch: Batch = { column: offset => columns[offset]! }
    const selected = selection ?? firstRows(rows.length)
    try {
      const result = new Compiler(context, this.#signatures).compile(expression, schema).evaluate(batch, selected)
      const values = Array.from(selected.rows.subarray(0, selected.count), row => valueAt(result, row) as Value | null)
      return { values, warnings: context.warnings }
    } catch (error) {
      if (!(error instanceof SqlError)) throw error
      return { values: [], error: { code: error.code, message: error.message }, warnings: context.warnings }
    }
  }

  /**
   * Evaluates an expression of literals as it is, and then with its literals read from columns: all of them, only the first, between
   * NULL rows, and as the last row of a full batch. Messages may name an operand, so only codes have to agree.
   */
  evaluate(expression: Expression, session = selectSession): Outcome {
    const {
      values: [value],
      error,
      warnings,
    } = this.rows(expression, [], [[]], session)
    const expected = { value, error: error?.code, warnings: warnings.map(({ code }) => code) }
    for (const columnsMax of [Infinity, 1]) {
      const literals: ConstantExpression[] = []
      const overColumns = withColumns(expression, literals, () => literals.length < columnsMax)
      const schema = literals.map(({ type }) => type)
      const row = literals.map(each => each.value)
      const check = (way: string, outcome: RowsOutcome, at: number): void =>
        assert.deepEqual(
          { value: outcome.values[at], error: outcome.error?.code, warnings: outcome.warnings.map(({ code }) => code) },
          expected,
          `${way}, the outcome differs from that over constants`,
        )
      check('over columns', this.rows(overColumns, schema, [row], session), 0)
      if (columnsMax === 1) break
      const nullRow = this.rows(overColumns, schema, [[]], session)
      if (nullRow.error === undefined && nullRow.warnings.length === 0) {
        check('between NULL rows', this.rows(overColumns, schema, [[], row, []], session), 1)
      }
      const last = { rows: Uint16Array.of(batchRowsMax - 1), count: 1 }
      check(
        'as the one selected row of a batch',
        this.rows(overColumns, schema, new Array<Row>(batchRowsMax).fill(row), session, last),
        0,
      )
    }
    return error === undefined ? { value: value!, warnings } : { error, warnings }
  }

  /** The outcome in one line, such as `12`, `NULL warning 1365` or `error 1690`. */
  show(expression: Expression, session = selectSession, format: (value: Value) => string = String): string {
    const { value, error, warnings } = this.evaluate(expression, session)
    if (error !== undefined) return `error ${error.code}`
    return [value === null ? 'NULL' : format(value!), ...warnings.map(({ code }) => `warning ${code}`)].join(' ')
  }
}

/** A NULL row holds another row's value, as it may in a reused vector. */
function vectorOf(values: readonly (Value | null)[]): Vector<unknown> {
  const vector = newVector<unknown>()
  const stale = values.find(value => value !== null)
  values.forEach((value, row) => {
    vector.values[row] = stale
    setValue(vector, row, value)
  })
  return vector
}

/** Replaces the chosen literals with columns. @param literals  receives them, by offset */
export function withColumns(
  expression: Expression,
  literals: ConstantExpression[],
  chooses: (literal: ConstantExpression) => boolean,
): Expression {
  if (expression.node === 'call')
    return { ...expression, args: expression.args.map(arg => withColumns(arg, literals, chooses)) }
  if (expression.node === 'column' || !chooses(expression) || expression.kind !== kindOf(expression.type))
    return expression
  return column(literals.push(expression) - 1, expression.type)
}
