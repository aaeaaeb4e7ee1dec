// Values that depend on the store's clock.
import type { Signature } from '../../expr/signature.js'
import { secondsPerDay } from '../../types/calendar.js'
import type { Context } from '../../types/context.js'
import type { Duration } from '../../types/duration.js'
import { MysqlType } from '../../types/field-type.js'
import { zoneOf } from '../../types/time-zone.js'
import { Time } from '../../types/time.js'

export const volatile = (signature: Signature): Signature => ({ ...signature, isVolatile: true })

/** @returns a function that reads the time in the session's zone, rounded to `fsp` digits */
export function sessionClock(context: Context): (fsp: number) => Time {
  const zone = zoneOf(context.session)
  return fsp => {
    const unit = 10 ** (6 - fsp)
    const micros = Math.round((context.host.wallMs() * 1000) / unit) * unit
    const instant = Math.floor(micros / 1e6)
    return Time.fromSeconds(instant + zone.offsetAt(instant), micros - instant * 1e6, MysqlType.datetime, fsp)
  }
}

/** @returns a function that adds a TIME to the start of today. The day is the same for all rows of a task. */
export function onToday(context: Context): (duration: Duration, fsp: number) => Time {
  const now = sessionClock(context)
  let midnight: number | undefined
  return ({ nanos }, fsp) => {
    midnight ??= Math.floor(now(6).seconds / secondsPerDay) * secondsPerDay
    const seconds = Math.floor(nanos / 1e9)
    return Time.fromSeconds(midnight + seconds, Math.floor((nanos - seconds * 1e9) / 1000), MysqlType.datetime, fsp)
  }
}
