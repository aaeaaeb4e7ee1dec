import type { Compiler } from '../expr/compile.js'
import type { Operand } from '../expr/signature.js'
import type { Aggregate } from '../plan/plan.js'
import { PlanError, SqlError } from '../types/errors.js'
import { FieldFlag, MysqlType, fieldType, isUnsigned, kindOf, type FieldType } from '../types/field-type.js'
import { hybridText } from '../types/hybrid.js'
import { comparatorOf, type Comparator } from '../types/order.js'
import { toInt, uint64Max, wrapInt, type Int } from '../types/values.js'
import {
  Count,
  First,
  Fold,
  IntSum,
  NullableSum,
  RealSum,
  bitFold,
  decimalSum,
  extremum,
  type Accumulator,
} from './accumulators.js'
import type { HeldValues } from './held-values.js'

export interface CompiledAggregate {
  readonly argument: Operand
  readonly outputs: readonly FieldType[]
  readonly newAccumulator: (held: HeldValues) => Accumulator
}

const countType = fieldType(MysqlType.longLong)
const bitsType = fieldType(MysqlType.longLong, { flags: FieldFlag.unsigned })
const bitOperations = {
  bitAnd: (held: HeldValues) => bitFold(uint64Max, (left, right) => left & right, held),
  bitOr: (held: HeldValues) => bitFold(0, (left, right) => left | right, held),
  bitXor: (held: HeldValues) => bitFold(0, (left, right) => left ^ right, held),
}

/** @throws PlanError */
export function compileAggregate(
  aggregate: Aggregate,
  schema: readonly FieldType[],
  compiler: Compiler,
): CompiledAggregate {
  const { name, type } = aggregate
  if (name === 'min' || name === 'max' || name === 'first') {
    const argument = compiler.compile(aggregate.argument, schema, kindOf(type))
    const outputs = [type.members.length === 0 ? { ...type, members: argument.type.members } : type]
    if (name === 'first') return { argument, outputs, newAccumulator: held => new First(held) }
    const compare = extremumOrder(outputs[0]!)
    return { argument, outputs, newAccumulator: held => extremum(compare, name === 'max' ? 1 : -1, held) }
  }
  const argument = compiler.compile(aggregate.argument, schema)
  if (name === 'count') return { argument, outputs: [countType], newAccumulator: held => new Count(held) }
  if (name === 'sum' || name === 'avg') return compileSum(argument, type, name === 'avg', compiler)
  if (name === 'sumInt') return compileIntSum(argument, type)
  const integers = compiler.cast(
    argument,
    fieldType(MysqlType.longLong, { flags: argument.type.flags & FieldFlag.unsigned }),
  )
  return { argument: integers, outputs: [bitsType], newAccumulator: bitOperations[name] }
}

function compileIntSum(argument: Operand, type: FieldType): CompiledAggregate {
  if (argument.kind !== 'int' || kindOf(type) !== 'int') {
    throw new PlanError(
      `SUM_INT needs an integer argument and result, not the kinds ${argument.kind} and ${kindOf(type)}`,
    )
  }
  const unsigned = isUnsigned(type)
  const add = (sum: Int | null, value: Int): Int => {
    const total = toInt(BigInt(sum ?? 0) + BigInt(value))
    if (wrapInt(total, unsigned) === total) return total
    throw new SqlError(1690, `BIGINT${unsigned ? ' UNSIGNED' : ''} value is out of range in '(${sum ?? 0} + ${value})'`)
  }
  return { argument, outputs: [type], newAccumulator: held => new Fold<Int>(null, add, held) }
}

function compileSum(input: Operand, type: FieldType, withCount: boolean, compiler: Compiler): CompiledAggregate {
  const kind = kindOf(type)
  if (kind !== 'real' && kind !== 'decimal')
    throw new PlanError(`the result of a sum must be a decimal or a double, not of kind ${kind}`)
  const addsIntegers = kind === 'decimal' && input.kind === 'int'
  const newSum = (held: HeldValues): Accumulator =>
    addsIntegers ? new IntSum(held) : kind === 'real' ? new RealSum(held) : decimalSum(held)
  return {
    argument: addsIntegers
      ? input
      : compiler.cast(input, fieldType(kind === 'real' ? MysqlType.double : MysqlType.decimal)),
    outputs: withCount ? [countType, type] : [type],
    newAccumulator: held => new NullableSum(newSum(held), withCount, held),
  }
}

/** ENUM and SET sort by number, but MIN and MAX compare their text. */
function extremumOrder(type: FieldType): Comparator<unknown> {
  if (type.type !== MysqlType.enum && type.type !== MysqlType.set) return comparatorOf(type)
  const compare = comparatorOf(type, 'string')
  return (left, right) => compare(hybridText(left as Int, type), hybridText(right as Int, type))
}
