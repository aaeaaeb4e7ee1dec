// Conversions among integers, reals, decimals and strings, with MySQL's warnings. `fit.ts` then applies the limits of a result type.
import { StatementFlag, type Context } from './context.js'
import { decimalFromReal, parseDecimal, type ParseProblem } from './decimal-text.js'
import type { Decimal } from './decimal.js'
import { formatRealInMessage, roundToEven } from './real.js'
import { decodeUtf8, int64Max, int64Min, toInt, uint64Max, wrapInt, type Bytes, type Int } from './values.js'

const quotedCharactersMax = 128

/** The text of warning 1292. */
export function incorrectValue(typeName: string, text: Bytes): string {
  const characters = Array.from(decodeUtf8(text.slice(0, 4 * quotedCharactersMax)))
  return `Truncated incorrect ${typeName} value: '${characters.slice(0, quotedCharactersMax).join('')}'`
}

/** The text of error 1690. */
export const outOfRange = (typeName: string, expression: string): string =>
  `${typeName} value is out of range in '${expression}'`

// Unicode's white space in UTF-8.
const space = String.raw`(?:[\t-\r ]|\xc2[\x85\xa0]|\xe1\x9a\x80|\xe2\x80[\x80-\x8a\xa8\xa9\xaf]|\xe2\x81\x9f|\xe3\x80\x80)`
const leadingSpace = new RegExp(`^${space}`)
const trailingSpace = new RegExp(`${space}$`)
const isGraphic = (code: number): boolean => code > 0x20 && code < 0x80

/** Removes white space from both ends, in linear time. */
export function trimSpace(text: Bytes): Bytes {
  let start = 0
  let end = text.length
  while (start < end && !isGraphic(text.charCodeAt(start))) {
    const match = leadingSpace.exec(text.slice(start, start + 3))
    if (match === null) break
    start += match[0].length
  }
  while (start < end && !isGraphic(text.charCodeAt(end - 1))) {
    const match = trailingSpace.exec(text.slice(Math.max(start, end - 3), end))
    if (match === null) break
    end -= match[0].length
  }
  return text.slice(start, end)
}

const integerPattern = /^[+-]?\d+/
const realPattern = /^[+-]?(?:\d+(?:\.\d*)?|\.\d+)(?:[eE][+-]?\d+)?/
/** Matches an unfinished exponent or number before a NUL byte, which ends the text. */
const unfinishedPattern = /^(?:[eE][+-]?|[+-]?\.?)\0/

/** The longest prefix of trimmed text that is a real number, or '0'. Reports anything that follows it. */
function realPrefix(context: Context, text: Bytes): string {
  const prefix = realPattern.exec(text)?.[0] ?? ''
  if (prefix !== '' && prefix.length === text.length) return prefix
  const rest = text.slice(prefix.length)
  const endsAtNul =
    rest[0] === '\0' || (unfinishedPattern.test(rest) && /^[eE]/.test(rest) === (prefix !== '') && !/[eE]/.test(prefix))
  if (prefix === '' || !endsAtNul) context.truncated(1292, incorrectValue('DOUBLE', endsAtNul ? '' : text))
  return prefix === '' ? '0' : prefix
}

/** @param isCast  CAST and implicit conversions accept the empty string without a warning; a JSON string does not */
export function stringToReal(context: Context, input: Bytes, isCast = true): number {
  const text = trimSpace(input)
  if (text === '' && isCast) return 0
  const value = Number(realPrefix(context, text))
  if (Number.isFinite(value)) return value
  context.truncated(1292, incorrectValue('DOUBLE', text))
  return Math.sign(value) * Number.MAX_VALUE
}

/** Digits of any length, as a value that is exact within 64 bits and out of range otherwise. */
function integerOf(digits: string): Int {
  const value = Number(digits)
  if (Number.isSafeInteger(value)) return value + 0
  return Math.abs(value) > 1e20 ? BigInt(Math.sign(value) * 1e20) : BigInt(digits.replace(/^([+-]?)0+/, '$1'))
}

/** CAST of a string to SIGNED or UNSIGNED. It reads digits only, and wraps a value that fits the other signedness. */
export function stringToInt(context: Context, input: Bytes, unsigned: boolean): Int {
  const text = trimSpace(input)
  const prefix = integerPattern.exec(text)?.[0] ?? '0'
  const value = integerOf(prefix)
  const overflows = value < int64Min || value > uint64Max
  if (prefix !== text && (!overflows || context.toleratesTruncation))
    context.truncated(1292, incorrectValue('INTEGER', text))
  if (overflows) {
    const message = outOfRange(value < 0 ? 'BIGINT' : 'BIGINT UNSIGNED', prefix.replace('+', ''))
    context.overflowed(1690, message, { code: 1292, message: incorrectValue('INTEGER', text) })
    return wrapInt(value < 0 ? int64Min : uint64Max, unsigned)
  }
  if (unsigned && text.length > 1 && text[0] === '-') {
    context.warn(8031, "Cast to unsigned converted negative integer to it's positive complement")
  } else if (!unsigned && value > int64Max) {
    context.warn(8030, 'Cast to signed converted positive out-of-range integer to its negative complement')
  }
  return wrapInt(value, unsigned)
}

/** Reads a real number and rounds it, as for a JSON string. The result is in the signed range if negative, else in the unsigned one. */
export function stringToRoundedInt(context: Context, input: Bytes): Int {
  const text = trimSpace(input)
  const prefix = realPrefix(context, text)
  const value = parseDecimal(prefix).value.toBigInt()
  if (value >= int64Min && value <= uint64Max) return toInt(value)
  context.overflowed(1690, outOfRange(value < 0n ? 'BIGINT' : 'BIGINT UNSIGNED', prefix))
  return value < 0n ? int64Min : uint64Max
}

/** Reports the problem of `parseDecimal` or `decimalFromReal`, in the words that TiDB uses where it adds no detail. */
export function reportDecimalProblem(context: Context, problem: ParseProblem | undefined, text: Bytes): void {
  if (problem === 'noDigits') context.truncated(1292, incorrectValue('DECIMAL', text.replace(/^[ \t]*[+-]?/, '')))
  else if (problem === 'truncated') context.truncated(1265, "Data truncated for column '%s' at row %d")
  else if (problem === 'overflow') context.overflowed(1690, outOfRange('%s', '%s'))
  else if (problem === 'badExponent') context.truncated(8029, 'Bad Number')
}

export function stringToDecimal(context: Context, input: Bytes): Decimal {
  const text = trimSpace(input)
  const { value, problem } = parseDecimal(text)
  if (problem === 'truncated') context.truncated(1292, incorrectValue('DECIMAL', text))
  else reportDecimalProblem(context, problem, text)
  return value
}

export function realToDecimal(context: Context, real: number): Decimal {
  const { value, problem } = decimalFromReal(real)
  if (problem === 'overflow') {
    context.overflowed(1690, outOfRange('%s', '%s'), {
      code: 1292,
      message: incorrectValue('DECIMAL', formatRealInMessage(real)),
    })
  }
  return value
}

/** Converts a double to an integer: rounds half to even, and clips. A negative value wraps to unsigned, except in an INSERT. */
export function realToInt(context: Context, real: number, unsigned: boolean): Int {
  const rounded = roundToEven(real) + 0
  if (Number.isSafeInteger(rounded) && (rounded >= 0 || !unsigned)) return rounded
  const fits = unsigned ? rounded >= 0 && rounded < 2 ** 64 : Math.abs(rounded) <= 2 ** 63
  if (!fits) context.overflowed(1690, `constant ${formatRealInMessage(rounded)} overflows bigint`)
  if (rounded < 0 && unsigned && context.hasFlag(StatementFlag.inInsert)) return 0
  const highest = unsigned ? uint64Max : int64Max
  return wrapInt(rounded < int64Min ? int64Min : rounded > highest ? highest : toInt(BigInt(rounded)), unsigned)
}

/** Converts a decimal to an integer: rounds half up, and clips to the 64-bit range. */
export function decimalToInt(context: Context, decimal: Decimal, unsigned: boolean): Int {
  const value = decimal.toBigInt()
  const lowest = unsigned ? 0n : int64Min
  const highest = unsigned ? uint64Max : int64Max
  if (value >= lowest && value <= highest) return toInt(value)
  context.overflowed(1690, outOfRange('%s', '%s'), {
    code: 1292,
    message: incorrectValue('DECIMAL', decimal.displayed().toString()),
  })
  return toInt(value < lowest ? lowest : highest)
}
