// Which dates a statement accepts, and TiDB's words for those that it does not. A problem is a value here, because a column of bad dates
// would otherwise build an exception for every row.
import { padded, secondsPerDay } from './calendar.js'
import { SqlMode, StatementFlag, type Context, type Warning } from './context.js'
import { incorrectValue } from './convert.js'
import { SqlError } from './errors.js'
import { MysqlType } from './field-type.js'
import { zoneOf, type TimeZone } from './time-zone.js'
import { Time } from './time.js'
import type { Bytes } from './values.js'

export interface DateRules {
  readonly zone: TimeZone
  /** Whether the date 0000-00-00 is valid. */
  readonly allowsZeroDate: boolean
  /** Whether a zero month or day, as in 2010-00-01, is valid. */
  readonly allowsZeroInDate: boolean
  /** Whether a day beyond the end of its month, as in 2010-02-31, is valid. */
  readonly allowsInvalidDay: boolean
  /** Reports a problem that is only a warning, whatever the kind of statement. */
  readonly warn: (warning: Warning) => void
}

export function dateRules(context: Context): DateRules {
  const allowsZeroInDate = context.hasFlag(StatementFlag.ignoreZeroInDate)
  // TiDB 8.5 does not send sql_mode, but it clears this flag for DML only if NO_ZERO_DATE is on.
  const impliesNoZeroDate =
    !allowsZeroInDate && context.hasFlag(StatementFlag.inInsert | StatementFlag.inUpdateOrDelete)
  return {
    zone: zoneOf(context.session),
    allowsZeroInDate,
    allowsZeroDate: !impliesNoZeroDate && !context.hasMode(SqlMode.noZeroDate),
    allowsInvalidDay: context.hasMode(SqlMode.allowInvalidDates),
    warn: ({ code, message }) => context.warn(code, message),
  }
}

/** The code of a problem that fails every kind of statement. */
export const unknownError = 1105

/** Reports a problem as the statement's flags say. @returns the result, if the statement tolerates the problem */
export function reject(context: Context, { code, message }: Warning): null {
  if (code === unknownError) throw new SqlError(code, message)
  context.truncated(code, message)
  return null
}

export const truncatedValue = (typeName: string, text: Bytes): Warning => ({
  code: 1292,
  message: incorrectValue(typeName, text),
})

export const wrongValue = (typeName: 'datetime' | 'time', text: Bytes): Warning => ({
  code: 1292,
  message: incorrectValue(typeName, text).replace('Truncated incorrect', 'Incorrect'),
})

/** The error for fields that do not name an instant. */
export const wrongFields = ({ year, month, day, hour, minute, second, micro }: Time): Warning =>
  wrongValue('time', `{${year} ${month} ${day} ${hour} ${minute} ${second} ${micro}}`)

/** Whether each field fits its bits in the stored form. */
export const isRepresentable = ({ year, month, day, hour, minute, second }: Time): boolean =>
  year < 16_384 && month < 16 && day < 32 && hour < 32 && minute < 64 && second < 64

const datetimeMax = new Time(9999, 12, 31, 23, 59, 59, 999_999, MysqlType.datetime, 6)

/** @returns the reason why the value is not one of its type, if there is one */
export function checkTime(time: Time, rules: DateRules): Warning | undefined {
  if (time.type !== MysqlType.timestamp) return checkDate(time, rules) ?? checkClock(time)
  if (time.isZero) return undefined
  const instant = rules.zone.shows(time) ? rules.zone.instantOf(time.seconds) : 0
  return instant >= 1 && instant < 2 ** 31 ? undefined : wrongFields(time)
}

function checkDate(time: Time, rules: DateRules): Warning | undefined {
  const { year, month, day } = time
  if (year === 0 && month === 0 && day === 0) return undefined
  if (time.hasZeroInDate && !rules.allowsZeroInDate) return wrongValue('datetime', time.toDate().toString())
  if (time.compare(datetimeMax) > 0) return wrongFields(time)
  const isDayAccepted = day <= 28 || month === 0 || rules.allowsInvalidDay || time.toDate().isValid
  return month <= 12 && isDayAccepted ? undefined : wrongValue('datetime', `${year}-${month}-${day}`)
}

function checkClock({ hour, minute, second }: Time): Warning | undefined {
  const wrong = hour >= 24 ? hour : minute >= 60 ? minute : second >= 60 ? second : undefined
  return wrong === undefined ? undefined : wrongValue('time', padded(wrong))
}

/** The next whole second on the zone's clocks, which must show `time`. */
export function nextSecond(time: Time, zone: TimeZone, fsp: number): Time {
  const instant = zone.instantOf(time.seconds) + 1
  return Time.fromSeconds(instant + zone.offsetAt(instant), 0, time.type, fsp)
}

/** Rounds to `fsp` digits. @throws SqlError if that carries into the day of an invalid date */
export function roundTime(time: Time, fsp: number, zone: TimeZone): Time {
  const { year, month, day, type } = time
  if (type === MysqlType.date || time.fsp === fsp || time.isZero) return time
  const unit = 10 ** (6 - fsp)
  const micro = Math.round(time.micro / unit) * unit
  if (micro < 1e6) return new Time(year, month, day, time.hour, time.minute, time.second, micro, type, fsp)
  if (zone.shows(time)) return nextSecond(time, zone, fsp)
  if (time.secondOfDay + 1 >= secondsPerDay) throw new SqlError(1292, wrongValue('time', time.toString()).message)
  const { hour, minute, second } = Time.fromSeconds(time.secondOfDay + 1, 0, type, fsp)
  return new Time(year, month, day, hour, minute, second, 0, type, fsp)
}
