import { Decimal, powerOfTen, wordDigits, wordsFor, wordsMax } from './decimal.js'
import { int64Max, int64Min } from './values.js'

/** `truncated`: text or fraction digits were dropped. `noDigits`: the text does not start with a number. */
export type ParseProblem = 'truncated' | 'overflow' | 'noDigits' | 'badExponent'
export interface ParsedDecimal {
  readonly value: Decimal
  readonly problem?: ParseProblem | undefined
}

const digitsMax = wordsMax * wordDigits
const mantissaPattern = /^[ \t]*([+-]?)(\d*)(?:\.(\d*))?/
const exponentPattern = /^[\t-\r ]*([+-]?\d+)[\t-\r ]*/
const blankPattern = /^[\t-\r ]*$/

/** Reads the longest prefix that is a number, as MySQL does. */
export function parseDecimal(text: string): ParsedDecimal {
  const [prefix, sign, whole = '', fraction = ''] = mantissaPattern.exec(text)!
  if (whole === '' && fraction === '') return { value: Decimal.zero, problem: 'noDigits' }
  const scale = Math.min(fraction.length, Math.max(wordsMax - wordsFor(whole.length), 0) * wordDigits)
  const value = new Decimal(BigInt(`${sign}0${whole.slice(-digitsMax)}${fraction.slice(0, scale)}`), scale)
  const problem = whole.length > digitsMax ? 'overflow' : scale < fraction.length ? 'truncated' : undefined
  const rest = text.slice(prefix.length)
  if (rest[0] === 'e' || rest[0] === 'E') return withExponent({ value, problem }, rest.slice(1))
  return { value, problem: blankPattern.test(rest) ? problem : 'truncated' }
}

/** Parses text that is known to be a number. */
export const decimalOf = (text: string): Decimal => parseDecimal(text).value

/** Converts a double to a decimal, using the shortest digits that identify the double. */
export function decimalFromReal(value: number): ParsedDecimal {
  return Number.isSafeInteger(value) ? { value: Decimal.fromInt(value) } : parseDecimal(value.toExponential())
}

function withExponent({ value, problem: earlier }: ParsedDecimal, text: string): ParsedDecimal {
  const match = exponentPattern.exec(text)
  if (match === null) return { value, problem: 'truncated' }
  const problem = match[0].length < text.length ? 'truncated' : earlier
  const exponent = Number(match[1])
  if (Math.abs(exponent) >= 2 ** 64) return { value: Decimal.zero, problem: 'badExponent' }
  const outOfRange = exponent > int64Max || exponent < int64Min
  if (exponent >= 2 ** 30) return overflow(value.isNegative && !outOfRange)
  if (exponent < -(2 ** 30)) return { value: Decimal.zero, problem: 'truncated' }
  if (exponent === 0 || problem === 'overflow') return { value, problem }
  const shifted = shift(value, exponent)
  return { value: shifted.value, problem: shifted.problem ?? problem }
}

const overflow = (negative: boolean): ParsedDecimal => ({
  value: Decimal.largest(digitsMax, 0, negative),
  problem: 'overflow',
})

function shift(value: Decimal, exponent: number): ParsedDecimal {
  if (value.isZero) return { value: Decimal.zero }
  const integerDigits = value.magnitude.toString().length - value.scale + exponent
  if (integerDigits > digitsMax) return overflow(value.isNegative)
  if (integerDigits <= -digitsMax) return { value: Decimal.zero, problem: 'truncated' }
  const scale = value.scale - exponent
  const exact =
    scale < 0 ? new Decimal(value.unscaled * powerOfTen(-scale), 0) : new Decimal(value.unscaled, scale).normalized()
  const scaleLeft = (wordsMax - wordsFor(Math.max(integerDigits, 0))) * wordDigits
  return exact.scale <= scaleLeft ? { value: exact } : { value: exact.round(scaleLeft), problem: 'truncated' }
}
