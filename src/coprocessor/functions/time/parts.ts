// Functions that take a date or a time apart.
import { nullable, strict } from '../../expr/signature.js'
import type { Family, Signature } from '../../expr/signature.js'
import type { Context } from '../../types/context.js'
import { dateRules, reject, wrongValue } from '../../types/time-check.js'
import type { Time } from '../../types/time.js'
import { dayNumber, dayOfYear, weekOf, weekday } from './day-count.js'
import { monthNames } from './format.js'

const rejectDate = (context: Context, time: Time): null => reject(context, wrongValue('datetime', time.toString()))

/** A function that needs both a month and a day. */
const ofWholeDate = (compute: (time: Time) => number): Signature =>
  strict(['time'], 'int', ({ context }) => time => time.hasZeroInDate ? rejectDate(context, time) : compute(time))

export const parts: Family = {
  Year: strict(['time'], 'int', () => time => time.year),
  Month: strict(['time'], 'int', () => time => time.month),
  DayOfMonth: strict(['time'], 'int', () => time => time.day),
  DayOfWeek: ofWholeDate(time => weekday(time) + 1),
  DayOfYear: ofWholeDate(dayOfYear),
  WeekOfYear: ofWholeDate(time => weekOf(time, 3).week),
  WeekWithMode: nullable(['time', 'int'], 'int', ({ context }) => (time, mode) => {
    if (time?.hasZeroInDate === true) return rejectDate(context, time)
    return time === null || mode === null ? null : weekOf(time, typeof mode === 'bigint' ? Number(mode & 7n) : mode).week
  }),
  WeekWithoutMode: { ...ofWholeDate(time => weekOf(time, 0).week), note: 'mode 0 only: TiDB does not send default_week_format' },

  'Date': strict(['time'], 'time', ({ context }) => {
    const { allowsZeroDate } = dateRules(context)
    return time => time.isZero && !allowsZeroDate ? rejectDate(context, time) : time.toDate()
  }),
  MonthName: strict(['time'], 'string', ({ context }) => {
    const { allowsZeroDate } = dateRules(context)
    return time => time.isZero && !allowsZeroDate ? rejectDate(context, time) : monthNames[time.month - 1] ?? null
  }),
  DateDiff: strict(['time', 'time'], 'int', ({ context }) => (end, start) => {
    if (!end.hasZeroInDate && !start.hasZeroInDate) return dayNumber(end) - dayNumber(start)
    for (const time of [end, start]) if (time.hasZeroInDate) rejectDate(context, time)
    return null
  }),

  Hour: strict(['duration'], 'int', () => duration => duration.hour),
  Minute: strict(['duration'], 'int', () => duration => duration.minute),
  Second: strict(['duration'], 'int', () => duration => duration.second),
  MicroSecond: strict(['duration'], 'int', () => duration => duration.micro),
  TimeToSec: strict(['duration'], 'int', () => ({ nanos, wholeSeconds }) => nanos < 0 ? 0 - wholeSeconds : wholeSeconds),
}
