// A plan carries no column names, so an overflow error quotes the values of the operands.
import {
  strict,
  vectorized,
  type Call,
  type Evaluate,
  type Family,
  type Operand,
  type Signature,
} from '../../expr/signature.js'
import { newNumberVector, newVector, setValue, type Selection, type Vector } from '../../expr/vector.js'
import type { Context } from '../../types/context.js'
import { incorrectValue, outOfRange } from '../../types/convert.js'
import { scaleMax, type Decimal } from '../../types/decimal.js'
import { SqlError } from '../../types/errors.js'
import { isUnsigned } from '../../types/field-type.js'
import { formatRealInMessage } from '../../types/real.js'
import { int64Max, int64Min, toInt, uint64Max, wrapInt, type Int } from '../../types/values.js'

type Operator = '+' | '-' | '*'

const overflow = (typeName: string, expression: string): SqlError =>
  new SqlError(1690, outOfRange(typeName, expression))
const hasUnsignedOperand = ({ args }: Call): boolean => args.some(arg => isUnsigned(arg.type))

/** @throws SqlError if the value is out of range */
function checkedInt(value: bigint, unsigned: boolean, describe: () => string): Int {
  if (unsigned ? value >= 0n && value <= uint64Max : value >= int64Min && value <= int64Max) return toInt(value)
  throw overflow(unsigned ? 'BIGINT UNSIGNED' : 'BIGINT', describe())
}

function checkedReal(value: number, left: number, operator: string, right: number): number {
  if (Number.isFinite(value)) return value
  throw overflow('DOUBLE', `(${formatRealInMessage(left)} ${operator} ${formatRealInMessage(right)})`)
}

/** The results that doubles give exactly. Adding `zero` turns -0 into 0 for integers, and changes nothing for reals. */
interface Range {
  readonly lowest: number
  readonly highest: number
  readonly zero: number
}
const signedRange: Range = { lowest: -Number.MAX_SAFE_INTEGER, highest: Number.MAX_SAFE_INTEGER, zero: 0 }
const unsignedRange: Range = { ...signedRange, lowest: 0 }
const realRange: Range = { lowest: -Number.MAX_VALUE, highest: Number.MAX_VALUE, zero: -0 }

/** Computes a batch in `Float64Array`s. @returns false if a result is outside the range */
function computeNumbers(
  operator: Operator,
  left: Vector<number>,
  right: Vector<number>,
  range: Range,
  { rows, count }: Selection,
  out: Vector<number>,
): boolean {
  const { values: leftValues, nulls: leftNulls } = left
  const { values: rightValues, nulls: rightNulls } = right
  const { values, nulls } = out
  const { lowest, highest, zero } = range
  const multiplies = operator === '*'
  const sign = operator === '-' ? -1 : 1
  for (let at = 0; at < count; at++) {
    const row = rows[at]!
    const value =
      (multiplies ? leftValues[row]! * rightValues[row]! : leftValues[row]! + sign * rightValues[row]!) + zero
    const isNull = leftNulls[row]! | rightNulls[row]!
    if (!(value >= lowest && value <= highest) && isNull === 0) return false
    values[row] = value
    nulls[row] = isNull
  }
  return true
}

/** Tries a batch in doubles, and repeats it with `exact` if an operand or a result does not fit. */
function bindOperator<T extends Int>(
  operator: Operator,
  call: Call<readonly [Operand<T>, Operand<T>]>,
  range: Range,
  exact: (left: T, right: T) => T,
): Evaluate<T> {
  const {
    context: { batchRows },
    args: [first, second],
  } = call
  const numbers = newNumberVector(batchRows)
  let mixed = range === realRange ? (numbers as Vector<T>) : undefined
  return (batch, selection) => {
    const left = first.evaluate(batch, selection)
    const right = second.evaluate(batch, selection)
    if (
      left.values instanceof Float64Array &&
      right.values instanceof Float64Array &&
      computeNumbers(operator, left as Vector<number>, right as Vector<number>, range, selection, numbers)
    )
      return numbers as Vector<T>
    mixed ??= newVector<T>(batchRows)
    for (let at = 0; at < selection.count; at++) {
      const row = selection.rows[at]!
      setValue(
        mixed,
        row,
        (left.nulls[row]! | right.nulls[row]!) === 1 ? null : exact(left.values[row]!, right.values[row]!),
      )
    }
    return mixed
  }
}

const apply = (operator: Operator, left: number, right: number): number =>
  operator === '+' ? left + right : operator === '-' ? left - right : left * right

function exactInt(operator: Operator, left: Int, right: Int, unsigned: boolean): Int {
  if (typeof left === 'number' && typeof right === 'number') {
    const value = apply(operator, left, right) + 0
    if (Number.isSafeInteger(value) && (value >= 0 || !unsigned)) return value
  }
  const a = BigInt(left)
  const b = BigInt(right)
  return checkedInt(
    operator === '+' ? a + b : operator === '-' ? a - b : a * b,
    unsigned,
    () => `(${left} ${operator} ${right})`,
  )
}

const intOperator = (operator: Operator, givesUnsigned: (call: Call) => boolean): Signature =>
  vectorized(['int', 'int'], 'int', call => {
    const unsigned = givesUnsigned(call)
    return bindOperator<Int>(operator, call, unsigned ? unsignedRange : signedRange, (a, b) =>
      exactInt(operator, a, b, unsigned),
    )
  })

const realOperator = (operator: Operator): Signature =>
  vectorized(['real', 'real'], 'real', call =>
    bindOperator<number>(operator, call, realRange, (left, right) =>
      checkedReal(apply(operator, left, right), left, operator, right),
    ),
  )

function checkedDecimal(value: Decimal, left: Decimal, operator: string, right: Decimal): Decimal {
  const limited = value.limited()
  if (limited === undefined) throw overflow('DECIMAL', `(${left.toString()} ${operator} ${right.toString()})`)
  return limited
}

const decimalSum = (operator: '+' | '-'): Signature =>
  strict(['decimal', 'decimal'], 'decimal', () => (left, right) => {
    const sum = operator === '+' ? left.add(right) : left.subtract(right)
    if (checkedDecimal(sum, left, operator, right) !== sum)
      throw new SqlError(1265, "Data truncated for column '%s' at row %d")
    return sum
  })

function quotient(context: Context, left: Decimal, right: Decimal): Decimal {
  const exact = left.divide(right, context.session.divPrecisionIncrement)
  const limited = checkedDecimal(exact, left, '/', right)
  if (limited !== exact) context.truncated(1292, incorrectValue('DECIMAL', limited.displayed().toString()))
  return limited
}

const modInt = strict(['int', 'int'], 'int', ({ context }) => (left, right) => {
  if (right === 0) return context.dividedByZero()
  return typeof left === 'number' && typeof right === 'number'
    ? (left % right) + 0
    : toInt(BigInt(left) % BigInt(right))
})

export const arithmetic: Family = {
  PlusInt: intOperator('+', hasUnsignedOperand),
  // NO_UNSIGNED_SUBTRACTION shows only in the type of the result.
  MinusInt: intOperator('-', ({ type }) => isUnsigned(type)),
  MultiplyInt: intOperator('*', hasUnsignedOperand),
  // TiDB reads a negative operand as its 64-bit complement here.
  MultiplyIntUnsigned: strict(
    ['int', 'int'],
    'int',
    () => (left, right) => exactInt('*', wrapInt(left, true), wrapInt(right, true), true),
  ),
  PlusReal: realOperator('+'),
  MinusReal: realOperator('-'),
  MultiplyReal: realOperator('*'),
  PlusDecimal: decimalSum('+'),
  MinusDecimal: decimalSum('-'),
  MultiplyDecimal: strict(
    ['decimal', 'decimal'],
    'decimal',
    () => (left, right) => checkedDecimal(left.multiply(right), left, '*', right),
  ),

  DivideReal: strict(
    ['real', 'real'],
    'real',
    ({ context }) =>
      (left, right) =>
        right === 0 ? context.dividedByZero() : checkedReal(left / right, left, '/', right),
  ),
  DivideDecimal: strict(['decimal', 'decimal'], 'decimal', ({ context, type }) => (left, right) => {
    if (right.isZero) return context.dividedByZero()
    const value = quotient(context, left, right)
    const scale = Math.min(type.decimals, scaleMax)
    return value.scale < scale ? value.round(scale).limited()! : value
  }),
  IntDivideInt: strict(['int', 'int'], 'int', call => {
    const unsigned = hasUnsignedOperand(call)
    return (left, right) => {
      if (right === 0) return call.context.dividedByZero()
      if (typeof left === 'number' && typeof right === 'number') {
        const value = (left - (left % right)) / right + 0
        if (value >= 0 || !unsigned) return value
      }
      return checkedInt(BigInt(left) / BigInt(right), unsigned, () => `(${left}, ${right})`)
    }
  }),
  IntDivideDecimal: strict(['decimal', 'decimal'], 'int', call => {
    const unsigned = hasUnsignedOperand(call)
    return (left, right) => {
      if (right.isZero) return call.context.dividedByZero()
      const describe = (): string => `(${left.displayed().toString()} DIV ${right.displayed().toString()})`
      return checkedInt(quotient(call.context, left, right).toBigInt('down'), unsigned, describe)
    }
  }),

  ModInt: modInt,
  ModIntSignedSigned: modInt,
  ModIntSignedUnsigned: modInt,
  ModIntUnsignedSigned: modInt,
  ModIntUnsignedUnsigned: modInt,
  ModReal: strict(
    ['real', 'real'],
    'real',
    ({ context }) =>
      (left, right) =>
        right === 0 ? context.dividedByZero() : left % right,
  ),
  ModDecimal: strict(
    ['decimal', 'decimal'],
    'decimal',
    ({ context }) =>
      (left, right) =>
        right.isZero ? context.dividedByZero() : left.remainder(right),
  ),

  UnaryMinusInt: strict(
    ['int'],
    'int',
    () => value => (typeof value === 'number' ? 0 - value : checkedInt(-value, false, () => `-${value}`)),
  ),
  UnaryMinusReal: strict(['real'], 'real', () => value => -value),
  UnaryMinusDecimal: strict(['decimal'], 'decimal', () => value => value.negate()),
}
