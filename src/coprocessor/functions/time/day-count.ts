// MySQL's numbering of days and weeks.
import { dateOfEpochDay, epochDay, type CalendarDate } from '../../types/calendar.js'
import { MysqlType } from '../../types/field-type.js'
import { Time } from '../../types/time.js'

const epochDayNumber = 719_528
const modulo7 = (value: number): number => ((value % 7) + 7) % 7

/** TO_DAYS. For MySQL, year 0 is not a leap year. */
export const dayNumber = ({ year, month, day }: CalendarDate): number =>
  epochDay(year, month, day) + epochDayNumber + (year < 0 || (year === 0 && month <= 2) ? 1 : 0)

/** FROM_DAYS. It is the zero date in year 0 and from the middle of March 10000. */
export function dateOfDayNumber(days: number): Time {
  if (days <= 365 || days >= 3_652_500) return Time.zero(MysqlType.date)
  const { year, month, day } = dateOfEpochDay(days - epochDayNumber)
  return new Time(year, month, day, 0, 0, 0, 0, MysqlType.date, 0)
}

const newYear = (year: number): number => dayNumber({ year, month: 1, day: 1 })

export const dayOfYear = (date: CalendarDate): number => dayNumber(date) - newYear(date.year) + 1

/** The day of the week, with 0 for Sunday. */
export const weekday = ({ year, month, day }: CalendarDate): number => modulo7(epochDay(year, month, day) + 4)

/** The week of a date under one of WEEK's eight modes, and the year that the week belongs to. */
export function weekOf(date: CalendarDate, mode: number): { year: number; week: number } {
  const startsOnMonday = (mode & 1) !== 0
  const hasWeekZero = (mode & 2) === 0
  // Week 1 is either the first that has four days in the year, or the first that starts in it.
  const daysBeforeMax = startsOnMonday === ((mode & 4) === 0) ? 3 : 0
  const weekOne = (year: number): number => {
    const daysBefore = modulo7(newYear(year) + (startsOnMonday ? 5 : 6))
    return newYear(year) - daysBefore + (daysBefore > daysBeforeMax ? 7 : 0)
  }
  const day = dayNumber(date)
  const year = hasWeekZero
    ? date.year
    : day < weekOne(date.year)
      ? date.year - 1
      : day < weekOne(date.year + 1)
        ? date.year
        : date.year + 1
  return { year, week: Math.floor((day - weekOne(year)) / 7) + 1 }
}
