// Reads a DATE, DATETIME or TIMESTAMP from text or a number. Each function returns the value or the problem.
import type { Warning } from './context.js'
import { trimSpace } from './convert.js'
import { MysqlType } from './field-type.js'
import {
  checkTime,
  isRepresentable,
  nextSecond,
  truncatedValue,
  unknownError,
  wrongFields,
  wrongValue,
  type DateRules,
} from './time-check.js'
import { fieldsOf, splitDateText, type DateText, type ZoneSuffix } from './time-split.js'
import { Time } from './time.js'
import { decodeUtf8, int64Max, type Bytes, type Int } from './values.js'

export const fullYear = (year: number): number => (year < 70 ? year + 2000 : year < 100 ? year + 1900 : year)

/** The microseconds of a fraction, rounded to `fsp` digits. A carry gives 1,000,000. */
export function microsOf(digits: string, fsp: number): number {
  return Math.floor((Number(digits.slice(0, fsp + 1).padEnd(fsp + 1, '0')) + 5) / 10) * 10 ** (6 - fsp)
}

export const exceedsInt64 = (digits: string): boolean =>
  digits.length > 18 && (Number(digits) > 1e19 || BigInt(digits) > int64Max)

/** Whether the text has the form of a date without a time. */
export function isDateText(text: Bytes): boolean {
  const count = fieldsOf(text).length
  return count === 3 || (count === 1 && [5, 6, 8].includes(trimSpace(text).length))
}

/** The parsed fields of a time, from year to second. Omitted fields are zero. */
interface Fields {
  readonly values: number[]
  readonly hasSeconds: boolean
}

const canonical = /^(\d{4})-(\d\d)-(\d\d)(?: (\d\d):(\d\d):(\d\d)(?:\.(\d+))?)?$/

export function parseTime(text: Bytes, type: number, fsp: number, rules: DateRules): Time | Warning {
  const usual = canonical.exec(text)
  if (usual !== null) {
    const values = [1, 2, 3, 4, 5, 6].map(group => Number(usual[group] ?? 0))
    return checked(assemble(text, { values, hasSeconds: true }, usual[7] ?? '', fsp, rules), type, rules)
  }
  const parts = splitDateText(text)
  if (parts.hasTail) rules.warn(truncatedValue('datetime', text))
  const fields = parts.fields.length === 1 ? compactFields(text, parts, rules) : separateFields(text, parts, rules)
  if ('code' in fields) return fields
  const time = assemble(text, fields, parts.fraction, fsp, rules)
  if (parts.zone === undefined || !(time instanceof Time)) return checked(time, type, rules)
  // Reproduce TiDB's message, which is a malformed format string.
  if (!fields.hasSeconds) return { code: 1292, message: `datetime%!(EXTRA string=${decodeUtf8(text.slice(0, 512))})` }
  return checked(inSessionZone(text, time, parts.zone, rules), type, rules)
}

function separateFields(text: Bytes, { fields, fraction }: DateText, rules: DateRules): Fields | Warning {
  if (fields.length < 3) return wrongValue('datetime', text)
  if (fields.length > 6) rules.warn(truncatedValue('datetime', text))
  const values: number[] = []
  for (const field of fields.slice(0, 6)) {
    const flaw = !/^\d+$/.test(field) ? 'invalid syntax' : exceedsInt64(field) ? 'value out of range' : undefined
    if (flaw !== undefined)
      return {
        code: unknownError,
        message: `strconv.Atoi: parsing ${JSON.stringify(field.slice(0, 128))}: ${flaw}`,
        isBadNumber: true,
      }
    values.push(Number(field))
  }
  if (fields[0]!.length <= 2 && (fraction !== '' || values.some(value => value !== 0))) values[0] = fullYear(values[0]!)
  return { values, hasSeconds: values.length === 6 }
}

const digitPairs = (digits: string): number[] =>
  (digits.match(/..?/gs) ?? []).map(pair => (/^\d/.test(pair) ? parseInt(pair, 10) : NaN))

/** YYYYMMDD, YYYYMMDDhhmmss, or a prefix of YYMMDDhhmmss. After a date or the minutes, the "fraction" holds the missing fields. */
function compactFields(
  text: Bytes,
  { fields: [digits = ''], fraction, hasTail }: DateText,
  rules: DateRules,
): Fields | Warning {
  const { length } = digits
  if (length < 5 || length === 13 || length > 14) return wrongValue('time', text)
  const yearDigits = length === 8 || length === 14 ? 4 : 2
  const year = Number(digits.slice(0, yearDigits))
  const values = [yearDigits === 2 ? fullYear(year) : year, ...digitPairs(digits.slice(yearDigits))]
  const isMalformed = values.some(Number.isNaN)
  let isTruncated = hasTail
  if (values.length === 3 || values.length === 5) {
    isTruncated = fraction === '' ? isMalformed : fraction.length > 2 * (6 - values.length)
    values.push(...digitPairs(fraction.slice(0, 2 * (6 - values.length))))
  } else if (isMalformed && !hasTail) {
    return { code: unknownError, message: /[+-]$/.test(digits) ? 'unexpected EOF' : 'expected integer' }
  }
  if (isTruncated) rules.warn(truncatedValue('datetime', text))
  return { values: values.map(value => value || 0), hasSeconds: length > 10 }
}

function assemble(
  text: Bytes,
  { values, hasSeconds }: Fields,
  fraction: string,
  fsp: number,
  { zone }: DateRules,
): Time | Warning {
  const [year = 0, month = 0, day = 0, hour = 0, minute = 0, second = 0] = values
  const micro = hasSeconds && fraction !== '' ? microsOf(fraction, fsp) : 0
  const time = new Time(year, month, day, hour, minute, second, micro % 1e6, MysqlType.datetime, fsp)
  if (!isRepresentable(time)) return wrongValue('datetime', text)
  if (micro < 1e6) return time
  return zone.shows(time) ? nextSecond(time, zone, fsp) : wrongFields(time)
}

function inSessionZone(
  text: Bytes,
  time: Time,
  { sign, hours, minutes }: ZoneSuffix,
  { zone }: DateRules,
): Time | Warning {
  const offset = Number(hours) * 3600 + Number(minutes) * 60
  if (offset > 14 * 3600 || Number(minutes) > 59 || (sign === '-' && offset === 0)) return wrongValue('datetime', text)
  if (!time.isValid) return wrongFields(time)
  const instant = time.seconds - (sign === '-' ? -offset : offset)
  const local = Time.fromSeconds(instant + zone.offsetAt(instant), time.micro, time.type, time.fsp)
  return local.year < 0 ? wrongValue('datetime', text) : local
}

function checked(parsed: Time | Warning, type: number, rules: DateRules): Time | Warning {
  if (!(parsed instanceof Time)) return parsed
  const time = parsed.type === type ? parsed : parsed.withType(type)
  return checkTime(time, rules) ?? time
}

/** YYMMDD or YYYYMMDD gives a DATE, and either with hhmmss a DATETIME. */
export function timeFromInteger(value: Int, rules: DateRules): Time | Warning {
  if (value === 0) return Time.zero(MysqlType.date)
  const isDate = value <= 99_991_231
  const clock = isDate ? 0 : Number(value) % 1e6
  let date = isDate ? Number(value) : Math.floor(Number(value) / 1e6)
  const isShort = isDate ? date <= 991_231 : value <= 991_231_235_959
  const isInGap = isShort && date < 700_101 && date * 1e6 + clock > 691_231_235_959
  if (date < 101 || isInGap) return wrongValue('time', String(value))
  if (isShort) date += date < 700_101 ? 20_000_000 : 19_000_000
  const time = new Time(
    Math.floor(date / 10_000),
    Math.floor(date / 100) % 100,
    date % 100,
    Math.floor(clock / 10_000),
    Math.floor(clock / 100) % 100,
    clock % 100,
    0,
    isDate ? MysqlType.date : MysqlType.datetime,
    0,
  )
  return isRepresentable(time) ? (checkTime(time, rules) ?? time) : wrongValue('time', String(value))
}

/** Parses a time from the digits of a real or a decimal. */
export function timeFromNumberText(text: string, type: number, fsp: number, rules: DateRules): Time | Warning {
  if (text.startsWith('0.0')) return Time.zero(type)
  const [digits = '', fraction = ''] = text.split('.')
  const whole = /^\d{1,15}$/.test(digits) ? timeFromInteger(Number(digits), rules) : undefined
  if (!(whole instanceof Time)) return wrongValue('datetime', text)
  const values = [whole.year, whole.month, whole.day, whole.hour, whole.minute, whole.second]
  return checked(
    assemble(text, { values, hasSeconds: digits === '0' || digits.length >= 9 }, fraction, fsp, rules),
    type,
    rules,
  )
}
