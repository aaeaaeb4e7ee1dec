/** Arithmetic in the proleptic Gregorian calendar. It involves no time zone. */

export const secondsPerDay = 86_400

export const isLeapYear = (year: number): boolean => year % 4 === 0 && (year % 100 !== 0 || year % 400 === 0)

export const daysInMonth = (year: number, month: number): number =>
  month === 2 ? (isLeapYear(year) ? 29 : 28) : 30 + ((month + (month >> 3)) & 1)

// Both conversions count years from March, which puts the leap day last, in eras of 400 years.
const daysPerEra = 146_097
const epochDayOfEra = 719_468

/** Days since 1970-01-01. A month or day outside its range carries over, so day 0 is the last day of the month before. */
export function epochDay(year: number, month: number, day: number): number {
  const months = year * 12 + month - 3
  const years = Math.floor(months / 12)
  const leapDays = Math.floor(years / 4) - Math.floor(years / 100) + Math.floor(years / 400)
  return years * 365 + leapDays + Math.floor((153 * (months - years * 12) + 2) / 5) + day - 1 - epochDayOfEra
}

export interface CalendarDate {
  readonly year: number
  readonly month: number
  readonly day: number
}

export function dateOfEpochDay(days: number): CalendarDate {
  const era = Math.floor((days + epochDayOfEra) / daysPerEra)
  const dayOfEra = (days + epochDayOfEra - era * daysPerEra) | 0
  const yearOfEra =
    ((dayOfEra - ((dayOfEra / 1460) | 0) + ((dayOfEra / 36_524) | 0) - ((dayOfEra / 146_096) | 0)) / 365) | 0
  const dayOfYear = dayOfEra - (365 * yearOfEra + (yearOfEra >> 2) - ((yearOfEra / 100) | 0))
  const sinceMarch = ((5 * dayOfYear + 2) / 153) | 0
  return {
    year: (era * 400 + yearOfEra + (sinceMarch < 10 ? 0 : 1)) | 0,
    month: sinceMarch < 10 ? sinceMarch + 3 : sinceMarch - 9,
    day: dayOfYear - (((153 * sinceMarch + 2) / 5) | 0) + 1,
  }
}

/** A number with leading zeros. */
export const padded = (value: number, width = 2): string => String(value).padStart(width, '0')

/** A point and the first `fsp` digits of the microseconds, or nothing if `fsp` is 0. */
export const fractionText = (micro: number, fsp: number): string =>
  fsp > 0 ? `.${padded(micro, 6).slice(0, fsp)}` : ''

/** The digits of the fraction for a type's `decimals`, which may be unspecified or too large. */
export const fspOf = (decimals: number): number => Math.min(Math.max(decimals, 0), 6)
