// The value of `INTERVAL amount unit`. An amount of any kind is first turned into text, as in TiDB, and the text is then read.
import type { Warning } from '../../types/context.js'
import { trimSpace } from '../../types/convert.js'
import { parseDecimal } from '../../types/decimal-text.js'
import { Decimal } from '../../types/decimal.js'
import type { FieldType, Kind } from '../../types/field-type.js'
import { formatReal } from '../../types/real.js'
import { truncatedValue, wrongValue } from '../../types/time-check.js'
import { exceedsInt64 } from '../../types/time-parse.js'
import { int64Max, int64Min, type Bytes, type Int } from '../../types/values.js'

/** The length of one unit of an interval field, such as one year or one hour. */
interface Step {
  readonly months: bigint
  readonly micros: bigint
}

export interface Unit {
  /** The fields of the interval, from the largest field to the smallest. A compound unit has several. */
  readonly steps: readonly Step[]
  /** The interval has a time part, which turns a DATE into a DATETIME. */
  readonly hasClock: boolean
}

const inMonths = (months: bigint): Step => ({ months, micros: 0n })
const inMicros = (micros: bigint): Step => ({ months: 0n, micros })
const microsPerDay = 86_400_000_000n
const microsecond = inMicros(1n)
const second = inMicros(1_000_000n)
const fields: Readonly<Record<string, Step>> = {
  YEAR: inMonths(12n),
  MONTH: inMonths(1n),
  DAY: inMicros(microsPerDay),
  HOUR: inMicros(3_600_000_000n),
  MINUTE: inMicros(60_000_000n),
  SECOND: second,
  MICROSECOND: microsecond,
  QUARTER: inMonths(3n),
  WEEK: inMicros(7n * microsPerDay),
}
const fieldNames = Object.keys(fields)
const compoundNames = [
  'YEAR_MONTH',
  'DAY_HOUR',
  'DAY_MINUTE',
  'DAY_SECOND',
  'DAY_MICROSECOND',
  'HOUR_MINUTE',
  'HOUR_SECOND',
  'HOUR_MICROSECOND',
  'MINUTE_SECOND',
  'MINUTE_MICROSECOND',
  'SECOND_MICROSECOND',
]

export const units: ReadonlyMap<string, Unit> = new Map(
  [...fieldNames, ...compoundNames].map(name => {
    const [first = '', last = first] = name.split('_')
    const steps = Object.values(fields).slice(fieldNames.indexOf(first), fieldNames.indexOf(last) + 1)
    return [name, { steps, hasClock: steps.some(({ micros }) => micros > 0n && micros < microsPerDay) }]
  }),
)

/**
 * A parsed interval. It has months, or days and microseconds, but never both. A number that is too large to be exact overflows every
 * date.
 */
export interface Interval {
  readonly months: number
  readonly days: number
  readonly micros: number
  /** The warning from turning the amount into text. It is reported even if the date is NULL. */
  readonly amountProblem: Warning | undefined
  /** The warning from reading the text. The numbers hold what could be read. */
  readonly problem: Warning | undefined
  /** The interval's unit is MICROSECOND. */
  readonly isInMicros: boolean
}

interface Amount {
  readonly text: string
  readonly problem?: Warning | undefined
}
interface Reading {
  readonly counts: readonly bigint[]
  readonly steps: readonly Step[]
  readonly problem?: Warning | undefined
}

const isSeconds = ({ steps }: Unit): boolean => steps.length === 1 && steps[0] === second

function stringAmount(input: Bytes, unit: Unit): Amount {
  if (unit.steps.length > 1) return { text: input }
  if (isSeconds(unit)) {
    const { value, problem } = parseDecimal(input)
    return { text: value.toString(), problem: problem === undefined ? undefined : truncatedValue('DECIMAL', input) }
  }
  const trimmed = trimSpace(input)
  const text = /^[+-]?\d+/.exec(trimmed)?.[0] ?? '0'
  return { text, problem: text === trimmed ? undefined : truncatedValue('DECIMAL', trimmed) }
}

function decimalAmount(value: Decimal, unit: Unit): Amount {
  const text = value.displayed().toString()
  if (unit.steps.length > 1 || isSeconds(unit)) return { text }
  const rounded = value.toBigInt()
  if (rounded >= int64Min && rounded <= int64Max) return { text: String(rounded) }
  return { text: String(rounded < 0n ? int64Min : int64Max), problem: truncatedValue('DECIMAL', text) }
}

function amountOf(value: Int | Bytes | Decimal, { kind, type }: { kind: Kind; type: FieldType }, unit: Unit): Amount {
  if (typeof value === 'string') return stringAmount(value, unit)
  if (value instanceof Decimal) return decimalAmount(value, unit)
  if (kind !== 'real' || typeof value !== 'number') return { text: String(value) }
  return {
    text:
      type.decimals >= 0 && Math.abs(value) < 1e21 ? value.toFixed(Math.min(type.decimals, 100)) : formatReal(value),
  }
}

const clipped = (digits: string): bigint => (exceedsInt64(digits) ? int64Max : BigInt(digits))

/** Parses the amount of a single-unit interval. SECOND keeps a fraction; other units round it, with a warning. */
function readSimple(text: string, unit: Unit): Reading {
  const [, sign = '', digits = '', fraction = ''] = /^([+-]?)(\d*)\.?(\d{0,6})/.exec(text)!
  const micros = BigInt(fraction.padEnd(6, '0'))
  const signed = (count: bigint): bigint => (sign === '-' ? -count : count)
  const isReadable = digits !== '' && (!exceedsInt64(digits) || text === String(int64Min))
  const problem = isReadable ? undefined : wrongValue('datetime', text)
  if (isSeconds(unit)) return { counts: [clipped(digits), micros].map(signed), steps: [second, microsecond], problem }
  // Reproduce TiDB's message, whose format string lacks an argument.
  const rounding = fraction === '' ? undefined : truncatedValue(text.slice(0, 64), '%!s(MISSING)')
  return {
    counts: [signed(clipped(digits) + (micros >= 500_000n ? 1n : 0n))],
    steps: unit.steps,
    problem: problem ?? rounding,
  }
}

/** Parses a compound interval such as DAY_SECOND. If numbers are missing, the largest fields are omitted. A leading sign applies to all. */
function readCompound(text: string, unit: Unit): Reading {
  const runs: string[] = []
  for (const [digits] of text.matchAll(/\d+/g)) {
    if (runs.push(digits) > unit.steps.length) return { counts: [], steps: [], problem: wrongValue('datetime', text) }
  }
  const steps = unit.steps.slice(unit.steps.length - runs.length)
  const sign = trimSpace(text).startsWith('-') ? -1n : 1n
  const counts = runs.map((digits, at) => sign * clipped(steps[at] === microsecond ? digits.padEnd(6, '0') : digits))
  return { counts, steps, problem: runs.some(exceedsInt64) ? wrongValue('datetime', text) : undefined }
}

export function intervalOf(
  value: Int | Bytes | Decimal,
  operand: { kind: Kind; type: FieldType },
  unit: Unit,
): Interval {
  const amount = amountOf(value, operand, unit)
  const { counts, steps, problem } =
    unit.steps.length > 1 ? readCompound(amount.text, unit) : readSimple(amount.text, unit)
  const total = (field: keyof Step): bigint => counts.reduce((sum, count, at) => sum + count * steps[at]![field], 0n)
  const micros = total('micros')
  return {
    months: Number(total('months')),
    days: Number(micros / microsPerDay),
    micros: Number(micros % microsPerDay),
    amountProblem: amount.problem,
    problem,
    isInMicros: unit.steps[0] === microsecond,
  }
}
