import type { FieldType, Kind } from '../types/field-type.js'
import type { Value } from '../types/values.js'

/** An expression of a plan, before it is checked and compiled. */
export type Expression = ColumnExpression | ConstantExpression | CallExpression

export interface ColumnExpression {
  readonly node: 'column'
  readonly type: FieldType
  /** Position in the output of the executor below. */
  readonly offset: number
}

export interface ConstantExpression {
  readonly node: 'constant'
  readonly type: FieldType
  /** The representation of `value`. An ENUM, SET or BIT constant is an `int`. */
  readonly kind: Kind
  readonly value: Value | null
}

export interface CallExpression {
  readonly node: 'call'
  readonly type: FieldType
  /** A name in the function registry. The names are those of TiDB's `ScalarFuncSig`, such as `PlusInt`. */
  readonly signature: string
  readonly args: readonly Expression[]
  /** The expression converts a branch of a UNION, where a negative value becomes unsigned zero. */
  readonly inUnion?: boolean
}
