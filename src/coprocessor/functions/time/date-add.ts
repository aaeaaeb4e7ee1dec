// DATE_ADD and DATE_SUB: one signature for each kind of date, kind of amount and direction.
import { nullable, type Call, type Family, type Signature } from '../../expr/signature.js'
import { daysInMonth, fspOf, secondsPerDay } from '../../types/calendar.js'
import type { Context, Warning } from '../../types/context.js'
import { outOfRange } from '../../types/convert.js'
import type { Decimal } from '../../types/decimal.js'
import { Duration, durationNanosMax } from '../../types/duration.js'
import { PlanError, SqlError } from '../../types/errors.js'
import { MysqlType, type Kind } from '../../types/field-type.js'
import { dateRules, reject, wrongFields, wrongValue, type DateRules } from '../../types/time-check.js'
import { isDateText, parseTime, timeFromInteger } from '../../types/time-parse.js'
import { Time } from '../../types/time.js'
import { int64Min, toInt, wrapInt, type Bytes, type Int, type Values } from '../../types/values.js'
import { intervalOf, units, type Interval, type Unit } from './interval.js'
import { onToday, volatile } from './now.js'

const amountKinds = { String: 'string', Int: 'int', Real: 'real', Decimal: 'decimal' } as const
type AmountKind = (typeof amountKinds)[keyof typeof amountKinds]

const overflow = (typeName: string): Warning => ({
  code: 1441,
  message: `Datetime function: ${typeName} field overflow`,
})
const daysMax = 10_000 * 365

/** Adds an interval to a time, or subtracts it. A day beyond the end of the target month becomes that month's last day. */
function shifted(time: Time, { months, days, micros }: Interval, sign: number, type: number, fsp: number): Time {
  if (months !== 0) {
    const total = time.year * 12 + time.month - 1 + sign * months
    const year = Math.floor(total / 12)
    const month = total - year * 12 + 1
    return new Time(
      year,
      month,
      Math.min(time.day, daysInMonth(year, month)),
      time.hour,
      time.minute,
      time.second,
      time.micro,
      type,
      fsp,
    )
  }
  const micro = time.micro + sign * micros
  const carry = Math.floor(micro / 1e6)
  return Time.fromSeconds(time.seconds + sign * days * secondsPerDay + carry, micro - carry * 1e6, type, fsp)
}

function addToTime(
  context: Context,
  time: Time,
  interval: Interval,
  sign: number,
  unit: Unit,
  fsp: number,
): Time | null {
  if (interval.problem !== undefined) reject(context, interval.problem)
  if (!time.isValid) return reject(context, wrongFields(time))
  const isDate = time.type === MysqlType.date && !unit.hasClock
  const sum = shifted(time, interval, sign, isDate ? MysqlType.date : MysqlType.datetime, isDate ? 0 : fsp)
  if (Math.abs(interval.days) > daysMax || sum.year < 0 || sum.year > 9999) return reject(context, overflow('datetime'))
  return sum.year > 0 ? sum : new Time(0, 0, 0, sum.hour, sum.minute, sum.second, sum.micro, sum.type, sum.fsp)
}

/** Only the interval has to be in the range of TIME, not the sum. For the unit MICROSECOND, TiDB's limit is a thousandth of that range. */
function addToDuration(
  context: Context,
  { nanos }: Duration,
  interval: Interval,
  sign: number,
  fsp: number,
): Duration | null {
  const step = (interval.days * secondsPerDay * 1e6 + interval.micros) * 1000
  const stepMax = interval.isInMicros ? durationNanosMax / 1000 : durationNanosMax + 1e9 - 1
  const sum = nanos + sign * step
  if (interval.months !== 0 || Math.abs(step) > stepMax || !Number.isSafeInteger(sum))
    return reject(context, overflow('time'))
  return interval.problem === undefined ? new Duration(sum, fsp) : reject(context, interval.problem)
}

function unitNamed(name: Bytes): Unit {
  const unit = units.get(name) ?? units.get(name.toUpperCase())
  if (unit === undefined) throw new PlanError(`the interval unit "${name.slice(0, 64)}" is unknown`)
  return unit
}

/** Adds an interval to a date. `interval` is null for a NULL amount; the date is still parsed then, for its warnings. */
type Add<From extends Kind, To extends Kind> = (
  date: Values[From],
  interval: Interval | null,
  unit: Unit,
) => Values[To] | null

function signatureOf<From extends Kind, To extends Kind>(
  from: From,
  by: AmountKind,
  to: To,
  bind: (call: Call) => Add<From, To>,
): Signature {
  return nullable([from, by, 'string'], to, call => {
    const [, amountOperand, { constant }] = call.args
    if (constant !== undefined && constant.value !== null) unitNamed(constant.value)
    const add = bind(call)
    // Cache the last interval, because the amount is nearly always a constant.
    let last: { amount: unknown; unit: Unit; interval: Interval } | undefined
    return (date, amount, unitName) => {
      if (unitName === null) return null
      const unit = unitNamed(unitName)
      if (amount === null) return date === null ? null : add(date, null, unit)
      if (last?.amount !== amount || last.unit !== unit)
        last = { amount, unit, interval: intervalOf(amount, amountOperand, unit) }
      if (last.interval.amountProblem !== undefined) reject(call.context, last.interval.amountProblem)
      return date === null ? null : add(date, last.interval, unit)
    }
  })
}

function dateOfString(text: Bytes, rules: DateRules, unit: Unit): Time | Warning {
  const time = parseTime(text, !unit.hasClock && isDateText(text) ? MysqlType.date : MysqlType.datetime, 6, rules)
  return time instanceof Time && !rules.allowsZeroDate && (time.year === 0 || time.hasZeroInDate)
    ? wrongValue('datetime', text)
    : time
}

const dateOfInt = (value: Int, rules: DateRules): Time | Warning => timeFromInteger(wrapInt(value, false), rules)

function withMicros(time: Time | Warning, micro: number): Time | Warning {
  if (!(time instanceof Time) || time.type === MysqlType.date) return time
  return new Time(time.year, time.month, time.day, time.hour, time.minute, time.second, micro, time.type, 6)
}

const dateOfReal = (value: number, rules: DateRules): Time | Warning =>
  withMicros(
    timeFromInteger(Math.abs(value) < 2 ** 63 ? toInt(BigInt(Math.trunc(value))) : int64Min, rules),
    Math.round((value % 1) * 1e6),
  )

function dateOfDecimal(value: Decimal, rules: DateRules): Time | Warning {
  const whole = value.toBigInt('down')
  if (whole !== BigInt.asIntN(64, whole)) throw new SqlError(1690, outOfRange('%s', '%s'))
  return withMicros(timeFromInteger(toInt(whole), rules), Number(value.round(6, 'down').unscaled % 1_000_000n))
}

/** Builds the DATE_ADD or DATE_SUB variant for a date that is given as a string or a number. Its result is a string. */
function asText<From extends Kind>(
  from: From,
  by: AmountKind,
  sign: number,
  read: (value: Values[From], rules: DateRules, unit: Unit) => Time | Warning,
): Signature {
  return signatureOf(from, by, 'string', ({ context }) => {
    const rules = dateRules(context)
    return (value, interval, unit) => {
      const time = read(value, rules, unit)
      if (!(time instanceof Time)) return reject(context, time)
      const sum = interval && addToTime(context, time, interval, sign, unit, 0)
      return sum && (sum.micro === 0 ? sum : sum.withType(sum.type, 6)).toString()
    }
  })
}

function signaturesFor(prefix: string, sign: number, amountName: string, by: AmountKind): Family {
  return {
    [`${prefix}String${amountName}`]: asText('string', by, sign, dateOfString),
    [`${prefix}Int${amountName}`]: asText('int', by, sign, dateOfInt),
    [`${prefix}Real${amountName}`]: asText('real', by, sign, dateOfReal),
    [`${prefix}Decimal${amountName}`]: asText('decimal', by, sign, dateOfDecimal),
    [`${prefix}Datetime${amountName}`]: signatureOf(
      'time',
      by,
      'time',
      ({ context, type }) =>
        (time, interval, unit) =>
          interval && addToTime(context, time, interval, sign, unit, fspOf(type.decimals)),
    ),
    [`${prefix}Duration${amountName}`]: signatureOf(
      'duration',
      by,
      'duration',
      ({ context, type }) =>
        (duration, interval) =>
          interval && addToDuration(context, duration, interval, sign, fspOf(type.decimals)),
    ),
    [`${prefix}Duration${amountName}Datetime`]: volatile(
      signatureOf('duration', by, 'time', ({ context, type }) => {
        const today = onToday(context)
        return (duration, interval, unit) =>
          interval && addToTime(context, today(duration, 6), interval, sign, unit, fspOf(type.decimals))
      }),
    ),
  }
}

export const dateAdd: Family = Object.fromEntries(
  Object.entries(amountKinds).flatMap(([name, kind]) =>
    Object.entries({ ...signaturesFor('AddDate', 1, name, kind), ...signaturesFor('SubDate', -1, name, kind) }),
  ),
)
