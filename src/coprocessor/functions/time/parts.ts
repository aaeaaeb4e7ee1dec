// Functions that take a date or a time apart.
import { nullable, strict, vectorized, type Family, type Signature } from '../../expr/signature.js'
import type { Context } from '../../types/context.js'
import type { Duration } from '../../types/duration.js'
import { dateRules, reject, wrongValue } from '../../types/time-check.js'
import type { Time } from '../../types/time.js'
import { dayOfYear, weekOf, weekday } from './day-count.js'
import { monthNames } from './format.js'
import { tolerant } from './tolerant.js'

const rejectDate = (context: Context, time: Time): null => reject(context, wrongValue('datetime', time.toString()))

/** Builds a date function that rejects dates with a zero month or day. */
const ofWholeDate = (compute: (time: Time) => number): Signature =>
  strict(
    ['time'],
    'int',
    ({ context }) =>
      time =>
        time.hasZeroInDate ? rejectDate(context, time) : compute(time),
  )

/** As in TiDB, the result is NULL for a row whose argument fails. */
const clockField = (field: (duration: Duration) => number): Signature =>
  vectorized(['duration'], 'int', ({ context, args: [input] }) => tolerant(context, input, field))

export const parts: Family = {
  Year: strict(['time'], 'int', () => time => time.year),
  Month: strict(['time'], 'int', () => time => time.month),
  DayOfMonth: strict(['time'], 'int', () => time => time.day),
  DayOfWeek: ofWholeDate(time => weekday(time) + 1),
  DayOfYear: ofWholeDate(dayOfYear),
  WeekOfYear: ofWholeDate(time => weekOf(time, 3).week),
  WeekWithMode: nullable(['time', 'int'], 'int', ({ context }) => (time, mode) => {
    if (time?.hasZeroInDate === true) return rejectDate(context, time)
    return time === null || mode === null
      ? null
      : weekOf(time, typeof mode === 'bigint' ? Number(mode & 7n) : mode).week
  }),
  WeekWithoutMode: {
    ...ofWholeDate(time => weekOf(time, 0).week),
    note: 'mode 0 only: TiDB does not send default_week_format',
  },

  Date: strict(['time'], 'time', ({ context }) => {
    const { allowsZeroDate } = dateRules(context)
    return time => (time.isZero && !allowsZeroDate ? rejectDate(context, time) : time.toDate())
  }),
  MonthName: strict(['time'], 'string', ({ context }) => {
    const { allowsZeroDate } = dateRules(context)
    return time => (time.isZero && !allowsZeroDate ? rejectDate(context, time) : (monthNames[time.month - 1] ?? null))
  }),

  Hour: clockField(duration => duration.hour),
  Minute: clockField(duration => duration.minute),
  Second: clockField(duration => duration.second),
  MicroSecond: clockField(duration => duration.micro),
  TimeToSec: strict(
    ['duration'],
    'int',
    () =>
      ({ nanos, wholeSeconds }) =>
        nanos < 0 ? 0 - wholeSeconds : wholeSeconds,
  ),
}
