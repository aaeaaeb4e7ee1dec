/** TiDB sends `(a, b) IN ((1, 2), …)` as `a = 1 AND b = 2 OR …`. As a filter's condition, such a list becomes one look-up per row. */
import type { Compiler } from '../expr/compile.js'
import type { Operand } from '../expr/signature.js'
import { newNumberVector } from '../expr/vector.js'
import type { CallExpression, ColumnExpression, Expression } from '../plan/expression.js'
import type { FieldType, Kind } from '../types/field-type.js'
import { hashKeyOf, type HashKey } from '../types/order.js'
import type { Value } from '../types/values.js'

/** The equality functions that a tuple list may use. JSON's is excluded, because it has no hash key. */
const equalities: ReadonlyMap<string, Kind> = new Map([
  ['EQInt', 'int'],
  ['EQReal', 'real'],
  ['EQDecimal', 'decimal'],
  ['EQString', 'string'],
  ['EQTime', 'time'],
  ['EQDuration', 'duration'],
])

/** A column of a tuple list. `type` is the comparison's type, which carries the collation. */
interface ComparedColumn {
  readonly column: ColumnExpression
  readonly kind: Kind
  readonly type: FieldType
}
interface Equality extends ComparedColumn {
  readonly value: Value
}

export interface TupleList {
  readonly columns: readonly ComparedColumn[]
  readonly tuples: readonly (readonly Value[])[]
}

/** The operands of nested calls of one binary operator, from left to right. */
function operandsOf(root: Expression, signature: string): Expression[] {
  const operands: Expression[] = []
  for (const open = [root]; open.length > 0;) {
    const next = open.pop()!
    if (next.node === 'call' && next.signature === signature && next.args.length === 2)
      open.push(next.args[1]!, next.args[0]!)
    else operands.push(next)
  }
  return operands
}

function equalityOf({ signature, type, args }: CallExpression): Equality | undefined {
  const kind = equalities.get(signature)
  const [column, constant] = args[0]?.node === 'column' ? args : args.toReversed()
  if (args.length !== 2 || column?.node !== 'column' || constant?.node !== 'constant') return undefined
  return constant.kind === kind && constant.value !== null ? { column, kind, type, value: constant.value } : undefined
}

const areAlike = (left: ComparedColumn, right: ComparedColumn): boolean =>
  left.column.offset === right.column.offset && left.kind === right.kind && left.type.collation === right.type.collation

/** @returns undefined unless every term compares the same columns, in the same way, with constants that are not NULL */
export function tupleListOf(condition: Expression, tuplesMin: number): TupleList | undefined {
  const terms = operandsOf(condition, 'LogicalOr')
  if (terms.length < tuplesMin) return undefined
  let columns: readonly Equality[] | undefined
  const tuples: Value[][] = []
  for (const term of terms) {
    const parts = operandsOf(term, 'LogicalAnd').map(part => (part.node === 'call' ? equalityOf(part) : undefined))
    if (!parts.every(part => part !== undefined)) return undefined
    const first = (columns ??= parts)
    if (parts.length !== first.length || !parts.every((part, at) => areAlike(part, first[at]!))) return undefined
    tuples.push(parts.map(({ value }) => value))
  }
  return { columns: columns!, tuples }
}

/** Compiles a tuple list into a hash lookup. It gives 0 where SQL gives NULL, which a filter treats alike. @throws PlanError */
export function compileTupleList(
  { columns, tuples }: TupleList,
  schema: readonly FieldType[],
  compiler: Compiler,
): Operand {
  const operands = columns.map(({ column, kind }) => compiler.compile(column, schema, kind))
  const hashKeys = columns.map(({ type, kind }) => hashKeyOf(type, kind))
  // Each column numbers its values, and a tuple is the list of those numbers.
  const numbers = columns.map(() => new Map<HashKey, number>())
  const listed = new Set(
    tuples.map(tuple =>
      tuple
        .map((value, at) => {
          const known = numbers[at]!
          const key = hashKeys[at]!(value)
          if (!known.has(key)) known.set(key, known.size)
          return known.get(key)
        })
        .join(),
    ),
  )
  const out = newNumberVector(compiler.context.batchRows)
  return {
    type: columns[0]!.type,
    kind: 'int',
    evaluate: (batch, selection) => {
      const inputs = operands.map(operand => operand.evaluate(batch, selection))
      for (const row of selection.rows.subarray(0, selection.count)) {
        const tuple = inputs.map(({ values, nulls }, at) =>
          nulls[row] === 1 ? undefined : numbers[at]!.get(hashKeys[at]!(values[row])),
        )
        out.values[row] = +(!tuple.includes(undefined) && listed.has(tuple.join()))
      }
      return out
    },
  }
}
