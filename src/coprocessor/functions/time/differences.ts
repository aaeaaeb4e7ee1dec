// DATEDIFF and TIMESTAMPDIFF. They compare calendar fields, whatever the time zone.
import { strict, type Family } from '../../expr/signature.js'
import { secondsPerDay } from '../../types/calendar.js'
import type { Context } from '../../types/context.js'
import { reject, wrongValue } from '../../types/time-check.js'
import type { Time } from '../../types/time.js'
import { toInt, type Int } from '../../types/values.js'
import { dayNumber } from './day-count.js'

/** Reports each date that lacks a month or a day. */
function areWhole(context: Context, times: readonly Time[]): boolean {
  const partial = times.filter(time => time.hasZeroInDate)
  for (const time of partial) reject(context, wrongValue('datetime', time.toString()))
  return partial.length === 0
}

const monthsPerUnit: ReadonlyMap<string, number> = new Map([
  ['YEAR', 12],
  ['QUARTER', 3],
  ['MONTH', 1],
])
const microsPerUnit: ReadonlyMap<string, bigint> = new Map(
  Object.entries({
    WEEK: 7e6 * secondsPerDay,
    DAY: 1e6 * secondsPerDay,
    HOUR: 3600e6,
    MINUTE: 60e6,
    SECOND: 1e6,
    MICROSECOND: 1,
  }).map(([unit, micros]) => [unit, BigInt(micros)]),
)

function wholeMonths(earlier: Time, later: Time): number {
  const rest = later.day - earlier.day || later.secondOfDay - earlier.secondOfDay || later.micro - earlier.micro
  return 12 * (later.year - earlier.year) + later.month - earlier.month - (rest < 0 ? 1 : 0)
}

/** The number of whole units between two times, rounded toward zero. */
function unitsBetween(unit: string, start: Time, end: Time): Int {
  const seconds = (dayNumber(end) - dayNumber(start)) * secondsPerDay + end.secondOfDay - start.secondOfDay
  const micros = BigInt(seconds) * 1_000_000n + BigInt(end.micro - start.micro)
  const months = monthsPerUnit.get(unit)
  const unitMicros = microsPerUnit.get(unit)
  if (months === undefined) return unitMicros === undefined ? 0 : toInt(micros / unitMicros)
  return micros < 0n ? 0 - Math.trunc(wholeMonths(end, start) / months) : Math.trunc(wholeMonths(start, end) / months)
}

export const differences: Family = {
  DateDiff: strict(
    ['time', 'time'],
    'int',
    ({ context }) =>
      (end, start) =>
        (!end.hasZeroInDate && !start.hasZeroInDate) || areWhole(context, [end, start])
          ? dayNumber(end) - dayNumber(start)
          : null,
  ),
  TimestampDiff: strict(
    ['string', 'time', 'time'],
    'int',
    ({ context }) =>
      (unit, start, end) =>
        areWhole(context, [start, end]) ? unitsBetween(unit, start, end) : null,
  ),
}
