/** Turns a verified FlatBuffers plan into the plan that the executors check and run. */
import type { PlanExpression, PlanNode, PlanStep, QueryPlan, ValueType } from '../../wire/query-messages.js'
import type { Expression } from '../plan/expression.js'
import type { Aggregate, Plan, Step } from '../plan/plan.js'
import { selectSession } from '../types/context.js'
import { PlanError } from '../types/errors.js'
import { fieldType, kindOf, MysqlType, type FieldType } from '../types/field-type.js'
import { bytesOf, int64Max, int64Min, toInt, type Value } from '../types/values.js'

/** utf8mb4_0900_bin: ordered by code point, without padding. */
const textCollation = -309

const types: Readonly<Record<ValueType, FieldType>> = {
  integer: fieldType(MysqlType.longLong),
  real: fieldType(MysqlType.double),
  decimal: fieldType(MysqlType.decimal, { decimals: 0 }),
  text: fieldType(MysqlType.longBlob, { collation: textCollation, charset: 'utf8mb4' }),
  bytes: fieldType(MysqlType.longBlob),
}

const aggregateNames: readonly Aggregate['name'][] = ['count', 'sum', 'min', 'max']

function constantOf({ type, value }: PlanNode): Value | null {
  if (value === undefined) return null
  const text = bytesOf(value)
  if (type === 'text' || type === 'bytes') return text
  if (type === 'real' && text !== '' && Number.isFinite(Number(text))) return Number(text)
  if (type === 'integer' && /^-?\d{1,19}$/.test(text) && BigInt(text) >= int64Min && BigInt(text) <= int64Max)
    return toInt(BigInt(text))
  throw new PlanError(`${JSON.stringify(text.slice(0, 40))} is not a constant of type ${type}`)
}

function expressionOf({ nodes }: PlanExpression): Expression {
  const stack: Expression[] = []
  for (const node of nodes) {
    const { kind, number, signature = '' } = node
    const type = types[node.type]
    if (kind === 'column') {
      stack.push({ node: kind, type, offset: number })
    } else if (kind === 'constant') {
      stack.push({ node: kind, type, kind: kindOf(type), value: constantOf(node) })
    } else {
      if (number > stack.length)
        throw new PlanError(`a call has ${number} arguments, but only ${stack.length} values precede it`)
      const args = stack.splice(stack.length - number)
      // LIKE takes its character set from the type of the call.
      stack.push({
        node: kind,
        type: signature === 'LikeSig' ? { ...type, collation: textCollation } : type,
        signature,
        args,
      })
    }
  }
  if (stack.length !== 1) throw new PlanError(`an expression has ${stack.length} values instead of one`)
  return stack[0]!
}

function aggregateOf(given: PlanExpression): Aggregate {
  const name = aggregateNames.find(one => one === given.aggregate)
  if (name === undefined) throw new PlanError(`the aggregate ${String(given.aggregate?.slice(0, 40))} is not supported`)
  const argument = expressionOf(given)
  const isExactSum = name === 'sum' && kindOf(argument.type) === 'int'
  return { name, argument, type: name === 'count' ? types.integer : isExactSum ? types.decimal : argument.type }
}

function stepOf({ kind: step, expressions: given, aggregates, limit }: PlanStep): Step {
  const expressions = given.map(expressionOf)
  switch (step) {
    case 'filter':
      return { step, conditions: expressions }
    case 'projection':
      return { step, expressions }
    case 'aggregation':
      return { step, aggregates: aggregates.map(aggregateOf), groupBy: expressions, isInputGrouped: false }
    case 'limit':
      return { step, limit, partitionBy: [] }
    case 'topN': {
      const orderBy = expressions.map((expression, at) => ({ expression, descending: given[at]!.descending }))
      return { step, limit, orderBy, partitionBy: [] }
    }
  }
}

/** @throws PlanError */
export function planOf({ isIndex, descending, columns: given, steps }: QueryPlan): Plan {
  const columns = given.map(({ id, type, isHandle }) => ({ id, type: types[type], isHandle, defaultValue: '' }))
  const common = { columns, descending, primaryColumnIds: [] }
  const last = steps.findLast(({ kind }) => kind === 'projection' || kind === 'aggregation')
  const width =
    last === undefined
      ? columns.length
      : last.expressions.length + (last.kind === 'aggregation' ? last.aggregates.length : 0)
  return {
    session: selectSession,
    steps: steps.map(stepOf),
    outputOffsets: Array.from({ length: width }, (_, offset) => offset),
    scan: isIndex
      ? { kind: 'index', ...common, unique: false }
      : { kind: 'table', ...common, primaryPrefixColumnIds: [] },
  }
}
