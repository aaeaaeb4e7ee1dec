// FROM_UNIXTIME and UNIX_TIMESTAMP, in the session's time zone.
import { strict, vectorized, type Call, type Family } from '../../expr/signature.js'
import { Decimal } from '../../types/decimal.js'
import { MysqlType } from '../../types/field-type.js'
import { zoneOf, type TimeZone } from '../../types/time-zone.js'
import { Time } from '../../types/time.js'
import { formatTime } from './format.js'
import { tolerant } from './tolerant.js'

/** 3001-01-18 23:59:59 UTC, the end of MySQL's range. */
const instantMax = 32_536_771_199
/** A local time that a clock change skipped maps to the instant of that change, if it is at most this far away. */
const gapSecondsMax = 4 * 3600

const digitsOf = ({ type: { decimals } }: Call): number => (decimals < 0 || decimals > 6 ? 6 : decimals)

function fromUnixTime(call: Call): (seconds: Decimal) => Time | null {
  const zone = zoneOf(call.context.session)
  const fsp = digitsOf(call)
  return seconds => {
    if (seconds.isNegative || seconds.toBigInt('down') > instantMax) return null
    const micros = seconds.round(fsp).round(6).unscaled
    const instant = Number(micros / 1_000_000n)
    return Time.fromSeconds(instant + zone.offsetAt(instant), Number(micros % 1_000_000n), MysqlType.datetime, fsp)
  }
}

/** @returns the instant of the change that skipped `time`, or 0 */
function changeAround(time: Time, zone: TimeZone): number {
  const near = zone.instantOf(time.seconds)
  let before = near - gapSecondsMax - 1
  let after = near + gapSecondsMax
  const offset = zone.offsetAt(before)
  if (zone.offsetAt(after) === offset) return 0
  while (after - before > 1) {
    const middle = Math.floor((before + after) / 2)
    if (zone.offsetAt(middle) === offset) before = middle
    else after = middle
  }
  return after
}

const isInRange = (instant: number): boolean => instant >= 1 && instant <= instantMax

export const unixTime: Family = {
  FromUnixTime1Arg: strict(['decimal'], 'time', fromUnixTime),
  FromUnixTime2Arg: strict(['decimal', 'string'], 'string', call => {
    const timeOf = fromUnixTime(call)
    return (seconds, pattern) => {
      const time = timeOf(seconds)
      return time && formatTime(time, pattern, call.context.host)
    }
  }),
  UnixTimestampInt: vectorized(['time'], 'int', ({ context, args: [input] }) => {
    const zone = zoneOf(context.session)
    return tolerant(
      context,
      input,
      time => {
        const instant = zone.shows(time) ? zone.instantOf(time.seconds) : time.isValid ? changeAround(time, zone) : 0
        return isInRange(instant) ? instant : 0
      },
      ({ code }) => (code === 1292 ? 0 : null),
    )
  }),
  // As in TiDB, this form gives 0 for a skipped time.
  UnixTimestampDec: vectorized(['time'], 'decimal', call => {
    const zone = zoneOf(call.context.session)
    const digits = digitsOf(call)
    return tolerant(call.context, call.args[0], time => {
      const instant = zone.shows(time) ? zone.instantOf(time.seconds) : 0
      return isInRange(instant)
        ? new Decimal(BigInt(instant) * 1_000_000n + BigInt(time.micro), 6).round(digits, 'down')
        : Decimal.zero
    })
  }),
}
