// Functions that take a date or a time apart.
import { nullable, strict, vectorized } from '../../expr/signature.js'
import type { Family, Signature } from '../../expr/signature.js'
import { newVector, setValue, valueAt } from '../../expr/vector.js'
import type { Batch, Selection } from '../../expr/vector.js'
import type { Context } from '../../types/context.js'
import type { Duration } from '../../types/duration.js'
import { SqlError } from '../../types/errors.js'
import { dateRules, reject, wrongValue } from '../../types/time-check.js'
import type { Time } from '../../types/time.js'
import { dayNumber, dayOfYear, weekOf, weekday } from './day-count.js'
import { monthNames } from './format.js'

const rejectDate = (context: Context, time: Time): null => reject(context, wrongValue('datetime', time.toString()))

/** A function that needs both a month and a day. */
const ofWholeDate = (compute: (time: Time) => number): Signature =>
  strict(['time'], 'int', ({ context }) => time => time.hasZeroInDate ? rejectDate(context, time) : compute(time))

/** As in TiDB, the result is NULL for a row whose argument fails. After a failure the batch is therefore repeated row by row. */
const clockField = (field: (duration: Duration) => number): Signature => vectorized(['duration'], 'int', ({ args: [input] }) => {
  const out = newVector<number>()
  const tryRows = (batch: Batch, selection: Selection): boolean => {
    try {
      const durations = input.evaluate(batch, selection)
      for (const row of selection.rows.subarray(0, selection.count)) {
        const duration = valueAt(durations, row)
        setValue(out, row, duration === null ? null : field(duration))
      }
      return true
    } catch (error) {
      if (error instanceof SqlError) return false
      throw error
    }
  }
  return (batch, selection) => {
    if (tryRows(batch, selection)) return out
    for (const row of selection.rows.subarray(0, selection.count)) {
      // One row is not repeated, or nested calls would take exponential time.
      if (selection.count === 1 || !tryRows(batch, { rows: Uint16Array.of(row), count: 1 })) out.nulls[row] = 1
    }
    return out
  }
})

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

  Hour: clockField(duration => duration.hour),
  Minute: clockField(duration => duration.minute),
  Second: clockField(duration => duration.second),
  MicroSecond: clockField(duration => duration.micro),
  TimeToSec: strict(['duration'], 'int', () => ({ nanos, wholeSeconds }) => nanos < 0 ? 0 - wholeSeconds : wholeSeconds),
}
