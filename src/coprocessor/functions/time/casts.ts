// Casts to and from dates and times, except those with JSON.
import { strict, type Call, type Family, type Operand } from '../../expr/signature.js'
import { fspOf } from '../../types/calendar.js'
import type { Warning } from '../../types/context.js'
import { clockOf, durationFromInteger, parseDuration } from '../../types/duration-parse.js'
import { Duration } from '../../types/duration.js'
import { MysqlType, isUnsigned, type FieldType } from '../../types/field-type.js'
import { fitDecimal, fitString } from '../../types/fit.js'
import { formatReal } from '../../types/real.js'
import { checkTime, dateRules, reject, roundTime, wrongValue } from '../../types/time-check.js'
import { parseTime, timeFromInteger, timeFromNumberText } from '../../types/time-parse.js'
import { zoneOf } from '../../types/time-zone.js'
import { Time } from '../../types/time.js'
import { decodeUtf8, wrapInt, type Bytes, type Int } from '../../types/values.js'
import { onToday, volatile } from './now.js'

type Target = Pick<Call, 'context' | 'type'>

const timeTypeOf = ({ type }: FieldType): number =>
  type === MysqlType.date || type === MysqlType.timestamp
    ? type
    : type === MysqlType.newDate
      ? MysqlType.date
      : MysqlType.datetime

/** Completes a cast to a time: returns NULL after a parse problem, and drops the time of day for a DATE. */
function accept({ context, type }: Target, parsed: Time | Warning): Time | null {
  if (!(parsed instanceof Time)) return reject(context, parsed)
  return timeTypeOf(type) === MysqlType.date ? parsed.toDate() : parsed
}

export function stringToTime(target: Target): (text: Bytes) => Time | null {
  const rules = dateRules(target.context)
  return text => {
    const parsed = parseTime(text, timeTypeOf(target.type), fspOf(target.type.decimals), rules)
    if (parsed instanceof Time) {
      return accept(target, parsed.isZero && !rules.allowsZeroDate ? wrongValue('datetime', parsed.toString()) : parsed)
    }
    if (!parsed.isBadNumber) return accept(target, parsed)
    return accept(target, { code: 8034, message: `Incorrect datetime value: '${decodeUtf8(text.slice(0, 512))}'` })
  }
}

function numberTextToTime(target: Target): (text: string) => Time | null {
  const rules = dateRules(target.context)
  return text => accept(target, timeFromNumberText(text, timeTypeOf(target.type), fspOf(target.type.decimals), rules))
}

function intToTime(call: Call): (value: Int) => Time | null {
  const type = timeTypeOf(call.type)
  const rules = dateRules(call.context)
  if (call.args[0]!.type.type === MysqlType.year) {
    return year =>
      year === 0 ? Time.zero(MysqlType.date) : new Time(Number(year) & 0x3fff, 0, 0, 0, 0, 0, 0, MysqlType.datetime, 0)
  }
  return value => {
    if (value === 0) return Time.zero(type)
    const parsed = timeFromInteger(wrapInt(value, false), rules)
    if (!(parsed instanceof Time)) return accept(call, parsed)
    const time = parsed.withType(type, fspOf(call.type.decimals))
    return accept(call, checkTime(time, rules) ?? time)
  }
}

function timeToTime(target: Target): (time: Time) => Time | null {
  const type = timeTypeOf(target.type)
  const rules = dateRules(target.context)
  return time => {
    const converted = time.type === type ? time : time.withType(type)
    const problem = converted === time ? undefined : checkTime(converted, rules)
    return accept(target, problem ?? roundTime(converted, fspOf(target.type.decimals), rules.zone))
  }
}

/** Casts a TIME to a time on today's date. As in TiDB, a DATE keeps the time of day, although it does not display it. */
export function durationToTime({ context, type }: Target): (duration: Duration) => Time | null {
  const rules = dateRules(context)
  const today = onToday(context)
  return duration => {
    const time = today(duration, 6).withType(timeTypeOf(type))
    const problem = checkTime(time, rules)
    return problem === undefined ? roundTime(time, fspOf(type.decimals), rules.zone) : reject(context, problem)
  }
}

/** @param keepsInexact  a clipped or partly read value is the result; otherwise that is NULL */
export function stringToDuration({ context, type }: Target, keepsInexact = true): (text: Bytes) => Duration | null {
  const rules = dateRules(context)
  return text => {
    const { value, problem } = parseDuration(text, fspOf(type.decimals), rules)
    if (problem === undefined) return value
    reject(context, problem)
    return keepsInexact ? value : null
  }
}

/** A TIME shows as many digits as the type of its expression has. */
const asDeclared = (duration: Duration, { type }: Operand): Duration =>
  duration.fsp === fspOf(type.decimals) ? duration : new Duration(duration.nanos, fspOf(type.decimals))

const via =
  <From, Step, To>(first: (value: From) => Step, second: (value: Step) => To) =>
  (value: From): To =>
    second(first(value))

export const casts: Family = {
  CastIntAsTime: strict(['int'], 'time', intToTime),
  CastRealAsTime: strict(['real'], 'time', call => {
    const convert = numberTextToTime(call)
    return value => (Object.is(value, 0) ? Time.zero(MysqlType.datetime) : convert(formatReal(value)))
  }),
  CastDecimalAsTime: strict(['decimal'], 'time', call => via(String, numberTextToTime(call))),
  CastStringAsTime: strict(['string'], 'time', stringToTime),
  CastTimeAsTime: strict(['time'], 'time', timeToTime),
  CastDurationAsTime: volatile(strict(['duration'], 'time', durationToTime)),

  CastIntAsDuration: strict(['int'], 'duration', ({ context, type }) => {
    const rules = dateRules(context)
    return value => {
      const parsed = durationFromInteger(wrapInt(value, false), fspOf(type.decimals), rules)
      return parsed instanceof Duration ? parsed : reject(context, parsed)
    }
  }),
  CastRealAsDuration: strict(['real'], 'duration', call =>
    via((value: number) => formatReal(value), stringToDuration(call, false)),
  ),
  CastDecimalAsDuration: strict(['decimal'], 'duration', call => via(String, stringToDuration(call, false))),
  CastStringAsDuration: strict(['string'], 'duration', call => stringToDuration(call)),
  CastTimeAsDuration: strict(
    ['time'],
    'duration',
    ({ type }) =>
      time =>
        clockOf(time).round(fspOf(type.decimals)),
  ),
  CastDurationAsDuration: strict(
    ['duration'],
    'duration',
    ({ type }) =>
      ({ nanos }) =>
        new Duration(nanos, 9).round(fspOf(type.decimals)),
  ),

  CastTimeAsInt: strict(['time'], 'int', ({ context }) => {
    const zone = zoneOf(context.session)
    return time => roundTime(time, 0, zone).toInteger()
  }),
  CastTimeAsReal: strict(['time'], 'real', () => time => time.toNumber()),
  CastTimeAsDecimal: strict(
    ['time'],
    'decimal',
    ({ context, type }) =>
      time =>
        fitDecimal(context, time.toDecimal(), type),
  ),
  CastTimeAsString: strict(
    ['time'],
    'string',
    ({ context, type }) =>
      time =>
        fitString(context, time.toString(), type),
  ),

  // A cast to YEAR depends on today's date.
  CastDurationAsInt: volatile(
    strict(['duration'], 'int', ({ context, type, args: [input] }) => {
      if (type.type !== MysqlType.year)
        return value => wrapInt(asDeclared(value, input).round(0).toNumber(), isUnsigned(type))
      const today = onToday(context)
      return value => today(value, 0).year
    }),
  ),
  CastDurationAsReal: strict(
    ['duration'],
    'real',
    ({ args: [input] }) =>
      value =>
        asDeclared(value, input).toNumber(),
  ),
  CastDurationAsDecimal: strict(
    ['duration'],
    'decimal',
    ({ context, type, args: [input] }) =>
      value =>
        fitDecimal(context, asDeclared(value, input).toDecimal(), type),
  ),
  CastDurationAsString: strict(
    ['duration'],
    'string',
    ({ context, type, args: [input] }) =>
      value =>
        fitString(context, asDeclared(value, input).toString(), type),
  ),
}
