// Reads a TIME from text or a number.
import type { Warning } from './context.js'
import { outOfRange, trimSpace } from './convert.js'
import { Duration, durationNanosMax } from './duration.js'
import { MysqlType } from './field-type.js'
import { truncatedValue, type DateRules } from './time-check.js'
import { exceedsInt64, microsOf, parseTime, timeFromInteger } from './time-parse.js'
import { fspOfText } from './time-split.js'
import { Time } from './time.js'
import type { Bytes, Int } from './values.js'

/** The result of parsing a duration. Despite a problem there may be a value, which was clipped or read from a prefix. */
export interface ParsedDuration {
  readonly value: Duration | null
  readonly problem?: Warning
}

export const clockOf = (time: Time): Duration => new Duration(time.secondOfDay * 1e9 + time.micro * 1000, time.fsp)

const space = String.raw`[\t-\r \x85\xa0]`
const colon = `${space}*:${space}*`
/** The minutes and seconds of a TIME. A colon without a number after it makes the text invalid, unless the seconds were read. */
const afterHours = String.raw`(?:${colon}(\d+)(?:${colon}(\d+)|(?!\d|${space}*:))|(?!\d|${space}*:))`
const signPattern = new RegExp(`^-?${space}*`)
const withDays = new RegExp(String.raw`^(\d+)${space}+(\d+)${afterHours}`)
const withColon = new RegExp(String.raw`^()(\d+)(?=${space}*:)${afterHours}`)
const fractionPattern = new RegExp(String.raw`^${space}*(?:\.(\d*))?`)
const punctuation = String.raw`[!-#%-*,-/:;?@[-\]_{}\xa1\xa7\xab\xb6\xb7\xbb\xbf]`
const datetimePattern = new RegExp(String.raw`^(?:\d{12}(?:\d\d)?(?!\d)|\d+${punctuation}\d+${punctuation}\d+[ T])`)

interface Clock {
  readonly hours: number
  readonly minutes: number
  readonly seconds: number
  readonly length: number
}

/** `D h[:m[:s]]`, `h:m[:s]` or `hhmmss` at the start of the text. */
function leadingClock(text: Bytes): Clock | undefined {
  for (const pattern of [withDays, withColon]) {
    const [whole, days = '', hours = '', minutes = '', seconds = ''] = pattern.exec(text) ?? []
    if (whole === undefined || [days, hours, minutes, seconds].some(exceedsInt64)) continue
    return {
      hours: Number(days) * 24 + Number(hours),
      minutes: Number(minutes),
      seconds: Number(seconds),
      length: whole.length,
    }
  }
  const digits = /^\d+/.exec(text)?.[0]
  if (digits === undefined || exceedsInt64(digits)) return undefined
  const { length } = digits
  return {
    hours: Number(digits.slice(0, -4)),
    minutes: Number(digits.slice(-4, -2)),
    seconds: Number(digits.slice(-2)),
    length,
  }
}

function matchDuration(text: Bytes, fsp: number): { value: Duration; isExact: boolean } | undefined {
  const unsigned = text.replace(signPattern, '')
  const clock = leadingClock(unsigned)
  if (clock === undefined) return undefined
  const [tail, fraction = ''] = fractionPattern.exec(unsigned.slice(clock.length))!
  const isWhole = clock.length + tail.length === unsigned.length
  // Twelve characters or more may be a DATETIME, so no prefix of them counts.
  if ((!isWhole && unsigned.length >= 12) || clock.minutes > 59 || clock.seconds > 59) return undefined
  const nanos = (clock.hours * 3600 + clock.minutes * 60 + clock.seconds) * 1e9 + microsOf(fraction, fsp) * 1000
  const value = new Duration(Math.min(nanos, durationNanosMax) * (text.startsWith('-') ? -1 : 1), fsp)
  return { value, isExact: isWhole && nanos <= durationNanosMax }
}

export function parseDuration(input: Bytes, fsp: number, rules: DateRules): ParsedDuration {
  const text = trimSpace(input)
  const match = matchDuration(text, fsp)
  if (match?.isExact === true) return { value: match.value }
  if (!datetimePattern.test(text)) return { value: match?.value ?? null, problem: truncatedValue('time', input) }
  const time = parseTime(text, MysqlType.datetime, fspOfText(text), rules)
  return time instanceof Time
    ? { value: clockOf(time).round(fsp) }
    : { value: null, problem: truncatedValue('time', input) }
}

/** Converts a number to a duration: from hhmmss, or from the clock of a valid YYMMDDhhmmss or YYYYMMDDhhmmss. */
export function durationFromInteger(value: Int, fsp: number, rules: DateRules): Duration | Warning {
  const digits = Math.abs(Number(value))
  if (digits > 8_385_959) {
    const time =
      value >= 1e10 ? timeFromInteger(value, { ...rules, allowsZeroInDate: false, allowsInvalidDay: false }) : undefined
    return time instanceof Time
      ? clockOf(time).round(fsp)
      : { code: 1690, message: outOfRange('Duration', String(value)) }
  }
  const minutes = Math.floor(digits / 100) % 100
  const seconds = digits % 100
  if (minutes > 59 || seconds > 59) return truncatedValue('time', String(digits))
  return new Duration((Math.floor(digits / 10_000) * 3600 + minutes * 60 + seconds) * (value < 0 ? -1e9 : 1e9), fsp)
}
