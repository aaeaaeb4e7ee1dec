// Functions that make a date, a time or a period from numbers or from the clock.
import { strict, type Family } from '../../expr/signature.js'
import { fspOf, padded } from '../../types/calendar.js'
import { parseDuration } from '../../types/duration-parse.js'
import { SqlError } from '../../types/errors.js'
import { formatRealInMessage } from '../../types/real.js'
import { dateRules } from '../../types/time-check.js'
import { fullYear } from '../../types/time-parse.js'
import { wrapInt, type Int } from '../../types/values.js'
import { dateOfDayNumber, dayNumber } from './day-count.js'
import { sessionClock, volatile } from './now.js'

const periodYear = (year: bigint): bigint => (year < 100n ? BigInt(fullYear(Number(year))) : year)

/** Months since year 0 of a period, which is YYMM or YYYYMM. */
function monthsOfPeriod(value: Int, functionName: string): bigint {
  const period = BigInt(wrapInt(value, false))
  const month = period % 100n
  if (month < 1n || month > 12n) throw new SqlError(1210, `Incorrect arguments to ${functionName}`)
  return periodYear(period / 100n) * 12n + month - 1n
}

export const construct: Family = {
  FromDays: strict(['int'], 'time', () => days => {
    const date = dateOfDayNumber(Number(days))
    return date.year > 9999 ? null : date
  }),

  MakeDate: strict(['int', 'int'], 'time', () => (year, day) => {
    if (day <= 0 || year < 0 || year > 9999) return null
    const date = dateOfDayNumber(dayNumber({ year: fullYear(Number(year)), month: 1, day: 1 }) + Number(day) - 1)
    return date.isZero || date.year > 9999 ? null : date
  }),

  MakeTime: strict(['int', 'int', 'real'], 'duration', ({ context, type }) => {
    const rules = dateRules(context)
    return (hour, minute, second) => {
      if (minute < 0 || minute > 59 || second < 0 || second >= 60) return null
      const hours = Math.abs(Number(hour))
      const text =
        hours > 838 || (hours === 838 && minute === 59 && second > 59)
          ? `${hour < 0 ? '-' : ''}838:59:59`
          : `${padded(Number(hour))}:${padded(Number(minute))}:${formatRealInMessage(second)}`
      const { value, problem } = parseDuration(text, fspOf(type.decimals), rules)
      if (problem !== undefined) throw new SqlError(problem.code, problem.message)
      return value
    }
  }),

  // Like MySQL, it computes in unsigned 64 bits.
  PeriodAdd: strict(['int', 'int'], 'int', () => (period, count) => {
    const months = BigInt.asUintN(64, monthsOfPeriod(period, 'period_add') + BigInt(count))
    return months === 0n ? 0 : wrapInt(periodYear(months / 12n) * 100n + (months % 12n) + 1n, false)
  }),
  PeriodDiff: strict(
    ['int', 'int'],
    'int',
    () => (end, start) => wrapInt(monthsOfPeriod(end, 'period_diff') - monthsOfPeriod(start, 'period_diff'), false),
  ),

  SysDateWithoutFsp: volatile(
    strict([], 'time', ({ context }) => {
      const now = sessionClock(context)
      return () => now(0)
    }),
  ),
  SysDateWithFsp: volatile(
    strict(['int'], 'time', ({ context }) => {
      const now = sessionClock(context)
      return fsp => now(fspOf(Number(fsp)))
    }),
  ),
}
