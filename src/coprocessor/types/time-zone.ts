import { readZoneFile } from '../libraries.js'
import { secondsPerDay } from './calendar.js'
import type { Session } from './context.js'
import { PlanError } from './errors.js'
import { Time } from './time.js'
import { zoneFileOffsets } from './zone-file.js'

/** A time zone. Instants are seconds since the Unix epoch, and offsets are seconds east of UTC. */
export class TimeZone {
  constructor(readonly offsetAt: (instant: number) => number) {}

  /** The instant at which the zone's clocks show `wallSeconds`. In a gap or an overlap it picks the same one as Go, and so as TiDB. */
  instantOf(wallSeconds: number): number {
    return wallSeconds - this.offsetAt(wallSeconds - this.offsetAt(wallSeconds))
  }

  /** Whether the value is valid and the zone's clocks did not skip it. */
  shows(time: Time): boolean {
    if (!time.isValid) return false
    const instant = this.instantOf(time.seconds)
    return instant + this.offsetAt(instant) === time.seconds
  }

  /** A stored TIMESTAMP as the session sees it. Zero and invalid values stay as they are. */
  fromUtc(time: Time): Time {
    if (this === utc || !time.isValid) return time
    const { seconds } = time
    return Time.fromSeconds(seconds + this.offsetAt(seconds), time.micro, time.type, time.fsp)
  }

  /** The inverse of `fromUtc`. */
  toUtc(time: Time): Time {
    return this === utc || !time.isValid
      ? time
      : Time.fromSeconds(this.instantOf(time.seconds), time.micro, time.type, time.fsp)
  }
}

export const utc = new TimeZone(() => 0)

/** Offsets are cached by spans of three days. No zone has changed its offset twice in so short a time. */
const spanSeconds = 3 * secondsPerDay
/** Spans cached per zone. The range of TIMESTAMP has 8,286. */
const spansMax = 16_384
/** The number of named zones that each thread caches. */
const zonesMax = 32

interface Span {
  readonly before: number
  readonly after: number
  readonly changeAt: number
}

/** Puts a cache in front of a slow lookup. */
export function cachedOffsets(lookUp: (instant: number) => number): (instant: number) => number {
  const spans = new Map<number, Span>()
  const load = (index: number): Span => {
    let low = index * spanSeconds
    let high = (index + 1) * spanSeconds
    const before = spans.get(index - 1)?.after ?? lookUp(low)
    const after = spans.get(index + 1)?.before ?? lookUp(high)
    while (before !== after && high - low > 1) {
      const middle = Math.floor((low + high) / 2)
      if (lookUp(middle) === before) low = middle
      else high = middle
    }
    if (spans.size >= spansMax) spans.clear()
    const span = { before, after, changeAt: high }
    spans.set(index, span)
    return span
  }
  return instant => {
    const index = Math.floor(instant / spanSeconds)
    const span = spans.get(index) ?? load(index)
    return instant < span.changeAt ? span.before : span.after
  }
}

function icuZone(name: string): TimeZone {
  let format: Intl.DateTimeFormat
  try {
    const zone = name === 'system' ? {} : { timeZone: name }
    format = new Intl.DateTimeFormat('en-US', { ...zone, timeZoneName: 'longOffset', hour: 'numeric' })
  } catch {
    throw new PlanError(`the time zone "${name.slice(0, 64)}" is unknown: use an IANA name or an offset`)
  }
  if (format.resolvedOptions().timeZone === 'UTC') return utc
  return new TimeZone(
    cachedOffsets(instant => {
      const [, sign, hours = 0, minutes = 0, seconds = 0] =
        /GMT([+\-−])(\d+):(\d+)(?::(\d+))?/.exec(format.format(instant * 1000)) ?? []
      const offset = Number(hours) * 3600 + Number(minutes) * 60 + Number(seconds)
      return sign === '+' ? offset : 0 - offset
    }),
  )
}

/** TiDB reads the system's zone files. ICU's rules differ for some zones, so they serve only where there is no file. */
function namedZone(name: string): TimeZone {
  const lowerCase = name.toLowerCase()
  if (lowerCase === 'utc' || lowerCase === 'etc/utc') return utc
  // TiDB sends "System" if it cannot name its machine's zone. Like TiKV, the store then uses its own.
  const file = readZoneFile(lowerCase === 'system' ? undefined : name)
  const offsets = file && zoneFileOffsets(file)
  return offsets === undefined ? icuZone(lowerCase.replace(/^(posix|right)\//, '')) : new TimeZone(offsets)
}

const namedZones = new Map<string, TimeZone>()

/** The session's zone. Call it once per plan, not per row. @throws PlanError if the name is unknown or the offset is a day or more */
export function zoneOf({ timeZoneName, timeZoneOffset }: Pick<Session, 'timeZoneName' | 'timeZoneOffset'>): TimeZone {
  if (timeZoneName === '') {
    if (Math.abs(timeZoneOffset) < secondsPerDay) return timeZoneOffset === 0 ? utc : new TimeZone(() => timeZoneOffset)
    throw new PlanError(
      `the time zone offset is ${timeZoneOffset} seconds: it must be less than ${secondsPerDay} either way`,
    )
  }
  let zone = namedZones.get(timeZoneName)
  if (zone === undefined) {
    zone = namedZone(timeZoneName)
    if (namedZones.size >= zonesMax) namedZones.clear()
    namedZones.set(timeZoneName, zone)
  }
  return zone
}
