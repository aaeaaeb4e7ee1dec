/** The rules of a compiled time zone file (TZif, RFC 8536). */
import { daysInMonth, epochDay, dateOfEpochDay, secondsPerDay } from './calendar.js'

/** Maps seconds since the Unix epoch to the offset in seconds east of UTC. */
export type Offsets = (instant: number) => number

const headerBytes = 44

const name = '(?:[A-Za-z]{3,}|<[^>]*>)'
const clock = '([+-]?\\d+(?::\\d+){0,2})'
const change = `,(J?\\d+|M\\d+\\.\\d\\.\\d)(?:/${clock})?`
const posixRule = new RegExp(`^${name}${clock}(?:${name}${clock}?${change}${change})?$`)

function secondsOf(text: string): number {
  const [hours = 0, minutes = 0, seconds = 0] = text.split(':').map(part => Math.abs(Number(part)))
  return (text.startsWith('-') ? -1 : 1) * (hours * 3600 + minutes * 60 + seconds)
}

/** @param day  `Mmonth.week.weekday`, `Jn` from 1 without February 29, or `n` from 0 @returns days since the epoch */
function dayIn(year: number, day: string): number {
  if (day.startsWith('M')) {
    const [month = 1, week = 1, weekday = 0] = day.slice(1).split('.').map(Number)
    const first = epochDay(year, month, 1)
    const days = ((((weekday - first - 4) % 7) + 7) % 7) + 7 * (week - 1)
    return first + (days < daysInMonth(year, month) ? days : days - 7)
  }
  if (!day.startsWith('J')) return epochDay(year, 1, 1) + Number(day)
  const number = Number(day.slice(1))
  return number < 60 ? epochDay(year, 1, 1) + number - 1 : epochDay(year, 3, 1) + number - 60
}

/** The rule for times after the last listed change, such as `CET-1CEST,M3.5.0,M10.5.0/3`. It counts hours west of UTC. */
function ruleOffsets(rule: string): Offsets | undefined {
  const [, west, summerWest, startDay, startTime = '2', endDay, endTime = '2'] = posixRule.exec(rule) ?? []
  if (west === undefined) return undefined
  const standard = 0 - secondsOf(west)
  if (startDay === undefined || endDay === undefined) return () => standard
  const summer = summerWest === undefined ? standard + 3600 : 0 - secondsOf(summerWest)
  const years = new Map<number, readonly [number, number]>()
  return instant => {
    const { year } = dateOfEpochDay(Math.floor(instant / secondsPerDay))
    if (!years.has(year)) {
      const at = (day: string, time: string, offset: number): number =>
        dayIn(year, day) * secondsPerDay + secondsOf(time) - offset
      years.set(year, [at(startDay, startTime, standard), at(endDay, endTime, summer)])
    }
    const [start, end] = years.get(year)!
    return (start <= end ? instant >= start && instant < end : instant >= start || instant < end) ? summer : standard
  }
}

interface Block {
  readonly changesAt: number[]
  readonly offsets: number[]
  readonly end: number
}

/** `offsets[n]` applies before change `n`. @throws RangeError */
function readBlock(file: DataView, start: number, timeBytes: 4 | 8): Block {
  const count = (index: number): number => file.getUint32(start + 20 + 4 * index)
  const times = start + headerBytes
  const typeNumbers = times + timeBytes * count(3)
  const types = typeNumbers + count(3)
  const offsetOf = (type: number): number => file.getInt32(types + 6 * type)
  const [changesAt, offsets]: [number[], number[]] = [[], [offsetOf(0)]]
  for (let at = 0; at < count(3); at++) {
    changesAt.push(timeBytes === 4 ? file.getInt32(times + 4 * at) : Number(file.getBigInt64(times + 8 * at)))
    offsets.push(offsetOf(file.getUint8(typeNumbers + at)))
  }
  return { changesAt, offsets, end: types + 6 * count(4) + count(5) + (timeBytes + 4) * count(2) + count(1) + count(0) }
}

/** @returns undefined if the bytes are not such a file */
export function zoneFileOffsets(bytes: Buffer): Offsets | undefined {
  if (bytes.toString('latin1', 0, 4) !== 'TZif') return undefined
  const file = new DataView(bytes.buffer, bytes.byteOffset, bytes.length)
  let block: Block
  try {
    block = readBlock(file, 0, 4)
    if (bytes[4] !== 0) block = readBlock(file, block.end, 8)
  } catch (error) {
    if (error instanceof RangeError) return undefined
    throw error
  }
  const { changesAt, offsets, end } = block
  const later = ruleOffsets(bytes.toString('latin1', end).trim())
  return instant => {
    let low = 0
    for (let high = changesAt.length; low < high;) {
      const middle = (low + high) >>> 1
      if (changesAt[middle]! <= instant) low = middle + 1
      else high = middle
    }
    return low === changesAt.length && later !== undefined ? later(instant) : offsets[low]!
  }
}
