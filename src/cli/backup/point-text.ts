/** Reads the argument of `restore --to`. */
import { InvalidArgumentError } from 'commander'
import type { WantedPoint } from '../../backup/points/intervals.js'
import { composeTs, type Ts } from '../../common/ids.js'
import { tsMax } from '../../common/keys/ts-codec.js'
import { parseDurationMs } from '../../config/units.js'
import { temporal } from '../temporal.js'

export interface TypedPoint {
  readonly wanted: WantedPoint
  /** What was assumed, if the text has no zone or is relative to now. */
  readonly note?: string
  /** It depends on the present time. */
  readonly isRelative?: true
}

const logicalMax = 2 ** 18 - 1
const timePattern = /^(\d{4})[-/](\d\d?)[-/](\d\d?)(?:(?:T|\s+)(\d\d?):(\d\d)(?::(\d\d)(?:[.,](\d{1,9}))?)?)?\s*(\S*)$/i
const unitWords = /\s*(s)ec(?:ond)?s?|\s*(m)in(?:ute)?s?|\s*(h)ours?|\s*(d)ays?|\s*(w)eeks?|\s*(mo)nths?|\s*(y)ears?/g

const expected = (): InvalidArgumentError =>
  new InvalidArgumentError(
    "Expected a time such as '2027-01-05 14:03:07+01:00', '2027-01-05 14:03 Europe/Berlin' or '10m ago', a timestamp, or latest.",
  )

function atMs(ms: number): WantedPoint {
  if (!(ms > 0 && ms < 2 ** 46)) throw new InvalidArgumentError('The time is out of range.')
  return { fromTs: composeTs(ms, 0), toTs: composeTs(ms, logicalMax) }
}

/**
 * The name of this machine's zone, if it has one. Node ignores a `TZ` with rules, such as CET-1CEST, and would name the zone of
 * /etc/localtime instead. It takes an abbreviation for any of its meanings, such as BST for Bangladesh's time.
 */
export function zoneNameOf(tz: string | undefined): string | undefined {
  if (tz === undefined) return new Intl.DateTimeFormat().resolvedOptions().timeZone
  const name = tz.replace(/^:?(posix\/)?/, '')
  if (!/^(UTC$|GMT$|.+\/)/.test(name)) return undefined
  try {
    // Temporal corrects the case of a name, but the system takes a name in the wrong case for UTC.
    return new (temporal().ZonedDateTime)(0n, name).timeZoneId === name ? name : undefined
  } catch {
    return undefined
  }
}

/**
 * @param localZone  the zone of a time that names none. undefined: this machine's has no name
 * @throws InvalidArgumentError
 */
export function parsePoint(given: string, nowMs: number, localZone: string | undefined): TypedPoint {
  const text = given.trim()
  if (text.toLowerCase() === 'latest') return { wanted: 'latest' }
  // A shorter number is more likely a Unix time or a date, and must not pass for a timestamp.
  if (/^\d{17,20}$/.test(text) && BigInt(text) < tsMax)
    return { wanted: { fromTs: BigInt(text) as Ts, toTs: BigInt(text) as Ts } }
  const [, age] = /^(.+?)\s+ago$/.exec(text.toLowerCase()) ?? []
  if (age === undefined) return parseTime(text, localZone)
  const ageMs = parseDurationMs(age.replace(unitWords, '$1$2$3$4$5$6$7').replaceAll(' ', ''))
  if (ageMs === undefined) throw expected()
  const ms = Math.floor(nowMs - ageMs)
  return {
    wanted: atMs(ms),
    isRelative: true,
    note: `'${text}' is ${new Date(ms).toISOString()} by this machine's clock`,
  }
}

function parseTime(text: string, localZone: string | undefined): TypedPoint {
  const match = timePattern.exec(text)
  if (match === null) throw expected()
  const parts: readonly (string | undefined)[] = match.slice(1)
  const [fraction = '', zone = ''] = parts.slice(6)
  // In 2027-01-05-14:03, what looks like an offset is the time of day.
  if (parts[3] === undefined && zone.startsWith('-')) throw expected()
  const [year, month, day, hour, minute, second] = parts.slice(0, 6).map(part => Number(part ?? 0))
  const millisecond = Number(fraction.padEnd(3, '0').slice(0, 3))
  const { PlainDateTime } = temporal()
  let wall: Temporal.PlainDateTime
  try {
    wall = new PlainDateTime(year!, month!, day!, hour, minute, second, millisecond)
  } catch {
    throw new InvalidArgumentError('There is no such date or time.')
  }
  const offsetMs = fixedOffsetMs(zone)
  if (offsetMs !== undefined) return { wanted: atMs(inZone(wall, 'UTC') - offsetMs) }
  // An abbreviation such as IST or CST stands for several zones.
  if (zone !== '' && !zone.includes('/'))
    throw new InvalidArgumentError(
      `Write the zone "${zone}" as an offset such as +01:00, or as a name such as Europe/Berlin.`,
    )
  if (zone !== '') return { wanted: atMs(inZone(wall, zone)) }
  // Node gets summer time or the sign wrong for a zone that it cannot name, such as TZ=:/etc/localtime or TZ=GMT+3.
  if (localZone === undefined || /^([+-]|Etc\/Unknown$)/.test(localZone))
    throw new InvalidArgumentError("This machine's time zone has no name: add an offset such as +01:00, or a zone.")
  const ms = inZone(wall, localZone)
  return {
    wanted: atMs(ms),
    note: `'${text}' names no zone, so it was read in ${localZone}: ${new Date(ms).toISOString()}`,
  }
}

function fixedOffsetMs(zone: string): number | undefined {
  if (/^(Z|UTC|GMT)$/i.test(zone)) return 0
  const [, sign, hours, minutes = '0', seconds = '0'] =
    /^(?:UTC|GMT)?([+-])([01]?\d)(?::?([0-5]\d))?(?::([0-5]\d))?$/i.exec(zone) ?? []
  if (sign === undefined) return undefined
  return (sign === '-' ? -1_000 : 1_000) * (3_600 * Number(hours) + 60 * Number(minutes) + Number(seconds))
}

/** The moment at which the clocks of a zone show a time. */
function inZone(wall: Temporal.PlainDateTime, zone: string): number {
  let earlier: Temporal.ZonedDateTime
  try {
    earlier = wall.toZonedDateTime(zone, { disambiguation: 'earlier' })
  } catch {
    throw new InvalidArgumentError(`The zone "${zone}" is unknown: give an offset such as +01:00.`)
  }
  if (earlier.equals(wall.toZonedDateTime(zone, { disambiguation: 'later' }))) return earlier.epochMilliseconds
  const problem = earlier.toPlainDateTime().equals(wall) ? 'show that time twice' : 'skip that time'
  throw new InvalidArgumentError(`The clocks of ${zone} ${problem}: add an offset such as +01:00.`)
}
