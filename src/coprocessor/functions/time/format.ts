// DATE_FORMAT.
import { strict, type Family } from '../../expr/signature.js'
import { padded } from '../../types/calendar.js'
import type { Host } from '../../types/context.js'
import { reject, wrongValue } from '../../types/time-check.js'
import type { Time } from '../../types/time.js'
import { decodeUtf8, encodeUtf8, type Bytes } from '../../types/values.js'
import { dayOfYear, weekOf, weekday } from './day-count.js'

export const monthNames = [
  'January',
  'February',
  'March',
  'April',
  'May',
  'June',
  'July',
  'August',
  'September',
  'October',
  'November',
  'December',
]
const dayNames = ['Sunday', 'Monday', 'Tuesday', 'Wednesday', 'Thursday', 'Friday', 'Saturday']

const hour12 = ({ hour }: Time): number => hour % 12 || 12
const meridiem = ({ hour }: Time): string => (hour < 12 ? 'AM' : 'PM')
const ordinal = (day: number): string =>
  `${day}${(day < 11 || day > 13 ? ['th', 'st', 'nd', 'rd'][day % 10] : undefined) ?? 'th'}`
const weekYear = (time: Time, mode: number): string => padded(weekOf(time, mode).year >>> 0, 4)

const specifiers: Readonly<Record<string, (time: Time) => string | number>> = {
  Y: time => padded(time.year, 4),
  y: time => padded(time.year, 4).slice(2),
  M: time => monthNames[time.month - 1] ?? '',
  b: time => monthNames[time.month - 1]?.slice(0, 3) ?? '',
  m: time => padded(time.month),
  c: time => time.month,
  D: time => ordinal(time.day),
  d: time => padded(time.day),
  e: time => time.day,
  j: time => padded(dayOfYear(time), 3),
  W: time => dayNames[weekday(time)]!,
  a: time => dayNames[weekday(time)]!.slice(0, 3),
  w: weekday,
  U: time => padded(weekOf(time, 0).week),
  u: time => padded(weekOf(time, 1).week),
  V: time => padded(weekOf(time, 2).week),
  v: time => padded(weekOf(time, 3).week),
  X: time => weekYear(time, 2),
  x: time => weekYear(time, 3),
  H: time => padded(time.hour),
  k: time => time.hour,
  h: time => padded(hour12(time)),
  I: time => padded(hour12(time)),
  l: hour12,
  p: meridiem,
  i: time => padded(time.minute),
  S: time => padded(time.second),
  s: time => padded(time.second),
  f: time => padded(time.micro, 6),
  T: time => `${padded(time.hour)}:${padded(time.minute)}:${padded(time.second)}`,
  r: time => `${padded(hour12(time))}:${padded(time.minute)}:${padded(time.second)} ${meridiem(time)}`,
}

/** The most that a pattern can grow: `%r` turns two bytes into eleven. */
const growthMax = 6
const bytesPerCheckpoint = 4096

export function formatTime(time: Time, pattern: Bytes, host: Host): Bytes {
  host.allocate(pattern.length * growthMax)
  // Invalid UTF-8 in the pattern becomes U+FFFD.
  const text = encodeUtf8(decodeUtf8(pattern))
  let result = ''
  for (let at = 0, checkedAt = 0; ; at += 2) {
    const start = at
    at = text.indexOf('%', start)
    if (at < 0) return result + text.slice(start)
    const letter = text[at + 1] ?? ''
    result += `${text.slice(start, at)}${specifiers[letter]?.(time) ?? letter}`
    if (at - checkedAt < bytesPerCheckpoint) continue
    host.checkpoint()
    checkedAt = at
  }
}

export const format: Family = {
  DateFormatSig: strict(['time', 'string'], 'string', ({ context }) => (time, pattern) => {
    if (pattern === '0') return pattern
    if (time.hasZeroInDate) {
      return time.toInteger() === 0 && time.fsp === 0 ? null : reject(context, wrongValue('datetime', time.toString()))
    }
    return formatTime(time, pattern, context.host)
  }),
}
