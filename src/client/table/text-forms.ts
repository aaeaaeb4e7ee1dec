/**
 * The text form of each column type, for files, command lines and JSON. Every value comes back from its text unchanged, and a text that
 * no value represents exactly is refused. PostgreSQL reads these forms, and the parsers also accept the spellings that it writes.
 *
 * Null has no text: each format marks it in its own way. The messages of errors name no column, which is left to the caller.
 */
import { fromHex } from '../../common/encoding/bytes.js'
import { InvalidArgumentError } from '../errors.js'
import { describe, isRecord, type ColumnType, type JsonData, type Value } from './values.js'

export interface TextOptions {
  /** Take the nearest double for a number with too many digits, and drop the digits of a timestamp beyond the millisecond. */
  readonly allowsRounding?: boolean
  /** Converts a time without an offset, given as if it were UTC, to milliseconds since 1970. Without it, such a time is refused. */
  readonly localTime?: (asUtcMs: number) => number
}

/** A text is not a value of its column's type. */
export class TextFormError extends InvalidArgumentError {
  /** @param remedy  the option that would accept the text, if there is one */
  constructor(
    message: string,
    readonly remedy?: keyof TextOptions,
  ) {
    super(message)
  }
}

export class JsonSyntaxError extends TextFormError {}

export function textOf(type: ColumnType, value: NonNullable<Value>): string {
  if (type === 'json') return JSON.stringify(value)
  if (type === 'bytes') return `\\x${Buffer.from(value as Uint8Array).toString('hex')}`
  if (type === 'timestamp') return timestampText(value as Date)
  return (value as string | number | bigint | boolean).toString()
}

/** A value inside JSON. A type that JSON lacks is a string with its text form. So is a bigint, which many parsers would round. */
export const jsonOf = (type: ColumnType, value: Value): JsonData =>
  value !== null && (type === 'bigint' || type === 'bytes' || type === 'timestamp')
    ? textOf(type, value)
    : (value as JsonData)

/** Spaces around anything but `text` are ignored. @returns null only for the JSON text `null` @throws TextFormError */
export function valueOfText(type: ColumnType, text: string, options: TextOptions = {}): Value {
  if (type !== 'text') return parsers[type](text.trim(), options)
  if (text.isWellFormed()) return text
  throw new TextFormError(`${describe(text)} has half of a surrogate pair, which UTF-8 cannot hold`)
}

/** The reverse of `jsonOf`. It also accepts a number or a boolean as a string. @param data  from `parseJson` @throws TextFormError */
export function valueOfJson(type: ColumnType, data: unknown, options: TextOptions = {}): Value {
  if (data === null) return null
  if (type === 'json') return withinDepth(() => withPlainNumbers(data, options)) as Value
  if (typeof data === 'string') return valueOfText(type, data, options)
  if (typeof data === 'boolean' && type === 'boolean') return data
  const isNumber = typeof data === 'number' || data instanceof LongNumber
  if (isNumber && (type === 'integer' || type === 'bigint' || type === 'double'))
    return parsers[type](data instanceof LongNumber ? data.text : String(data), options)
  const found = isNumber ? 'a number' : Array.isArray(data) ? 'an array' : isRecord(data) ? 'an object' : describe(data)
  throw new TextFormError(`the type ${type} cannot hold ${found}`)
}

/** A JSON number as it was written. Only its column's type decides whether it fits. */
class LongNumber {
  constructor(readonly text: string) {}
}

/** A double holds every number that has at most 15 digits and no exponent. */
const longNumber = /[\d.]{16}|\d[eE][-+]?\d/

/** Like `JSON.parse`, but it keeps the digits of long numbers for `valueOfJson`, and refuses a repeated name. @throws TextFormError */
export function parseJson(text: string): unknown {
  const keepDigits = (_name: string, value: unknown, context?: { readonly source?: string }): unknown =>
    typeof value === 'number' && longNumber.test(context!.source!) ? new LongNumber(context!.source!) : value
  try {
    const data = withinDepth((): unknown => JSON.parse(text, longNumber.test(text) ? keepDigits : undefined))
    refuseRepeatedNames(text)
    return data
  } catch (error) {
    throw error instanceof SyntaxError ? new JsonSyntaxError(`this is not JSON: ${error.message}`) : error
  }
}

/** `JSON.parse` keeps only the last value of a name that an object repeats. @param json  must be valid */
function refuseRepeatedNames(json: string): void {
  const openObjects: Set<string>[] = []
  let lastString = ''
  for (let at = 0; at < json.length; at++) {
    const sign = json[at]
    if (sign === '"') {
      const start = at++
      while (json[at] !== '"') at += json[at] === '\\' ? 2 : 1
      lastString = json.slice(start + 1, at)
    } else if (sign === '{') openObjects.push(new Set())
    else if (sign === '}') openObjects.pop()
    else if (sign === ':') {
      const name = lastString.includes('\\') ? (JSON.parse(`"${lastString}"`) as string) : lastString
      const names = openObjects.at(-1)!
      if (names.has(name)) throw new TextFormError(`an object has the name ${describe(name)} twice: remove one`)
      names.add(name)
    }
  }
}

/** Whether a result of `parseJson` is an object. */
export const isJsonObject = (data: unknown): data is Readonly<Record<string, unknown>> =>
  isRecord(data) && !(data instanceof LongNumber)

function withinDepth<T>(recurse: () => T): T {
  try {
    return recurse()
  } catch (error) {
    throw error instanceof RangeError ? new TextFormError('the JSON is nested too deeply') : error
  }
}

function withPlainNumbers(data: unknown, options: TextOptions): unknown {
  if (data instanceof LongNumber) return parseDouble(data.text, options)
  if (Array.isArray(data)) return data.map(item => withPlainNumbers(item, options))
  if (!isRecord(data)) return data
  return Object.fromEntries(Object.entries(data).map(([name, item]) => [name, withPlainNumbers(item, options)]))
}

const parsers: Readonly<Record<Exclude<ColumnType, 'text'>, (text: string, options: TextOptions) => Value>> = {
  integer(text) {
    const value = Number(integerDigits(text))
    if (Number.isSafeInteger(value)) return value
    throw new TextFormError(`${describe(text)} is beyond ±${Number.MAX_SAFE_INTEGER}: use a bigint column`)
  },
  bigint(text) {
    const digits = integerDigits(text)
    // The first test keeps a huge text from BigInt, whose time is not linear.
    const value = Math.abs(Number(digits)) <= 2 ** 63 ? BigInt(digits) : undefined
    if (value !== undefined && BigInt.asIntN(64, value) === value) return value
    throw new TextFormError(`${describe(text)} does not fit into a signed 64-bit integer`)
  },
  double: parseDouble,
  boolean(text) {
    if (/^(true|t|yes|1)$/i.test(text)) return true
    if (/^(false|f|no|0)$/i.test(text)) return false
    throw new TextFormError(`${describe(text)} is not a boolean: write true or false`)
  },
  bytes(text) {
    const bytes = text.startsWith('\\x') ? fromHex(text.slice(2)) : undefined
    if (bytes !== undefined) return bytes
    throw new TextFormError(`${describe(text)} is not bytes: write \\x and two hex digits for each byte, as in \\x00ff`)
  },
  timestamp: parseTimestamp,
  json(text, options) {
    const data = parseJson(text)
    // A short text cannot be nested too deeply.
    return text.length < 1_000 && !longNumber.test(text) ? (data as Value) : valueOfJson('json', data, options)
  },
}

/** `12.0` is accepted. `1.000` may mean a thousand, and `1.2E+15` is how a spreadsheet writes a number whose digits it has dropped. */
function integerDigits(text: string): string {
  const digits = /^([-+]?\d+)(?:\.(?:00?|0{4,}))?$/.exec(text)?.[1]
  if (digits !== undefined) return digits
  throw new TextFormError(`${describe(text)} is not an integer: write only digits, without separators or an exponent`)
}

/** The digits of a number, without leading and trailing zeros. */
const significand = (text: string): string =>
  /[1-9](?:\d*[1-9])?/.exec(text.split(/e/i)[0]!.replace('.', ''))?.[0] ?? ''

function parseDouble(text: string, { allowsRounding = false }: TextOptions): number {
  if (/^[-+]?(nan|inf|infinity)$/i.test(text))
    throw new TextFormError(`${describe(text)} cannot be stored, because a double must be finite`)
  if (!/^[-+]?(\d+(\.\d*)?|\.\d+)(e[-+]?\d+)?$/i.test(text))
    throw new TextFormError(`${describe(text)} is not a number: write it as -1234.5, without separators or a unit`)
  const value = Number(text)
  if (!Number.isFinite(value)) throw new TextFormError(`${describe(text)} is beyond the range of a double`)
  if (allowsRounding || !longNumber.test(text) || text === String(value)) return value
  const digits = significand(text)
  if (digits === significand(String(value))) return value
  // Other programs print a double with up to 17 digits, even if fewer identify it. A plain integer may be an id, and must stay as it is.
  const mayBePrinted = /[.e]/i.test(text) && digits.length <= 17
  if (mayBePrinted && digits === significand(value.toExponential(digits.length - 1))) return value
  throw new TextFormError(`${describe(text)} would be rounded to ${value}`, 'allowsRounding')
}

/** RFC 3339 in UTC. The years that it lacks are spelled as PostgreSQL reads them: `12345-…Z` and `0044-…Z BC`. */
function timestampText(date: Date): string {
  const year = date.getUTCFullYear()
  const rest = date.toISOString().slice(-'-01-01T00:00:00.000Z'.length)
  return `${String(year > 0 ? year : 1 - year).padStart(4, '0')}${rest}${year > 0 ? '' : ' BC'}`
}

/** Its groups are the year, month, day, hour, minute, second, fraction, offset and era. */
const timestampPattern = new RegExp(
  String.raw`^(\d{4,6}|[-+]\d{6})-(\d\d)-(\d\d)` +
    String.raw`(?:[T ](\d\d?):(\d\d)(?::(\d\d)(?:[.,](\d+))?)?` +
    String.raw` ?(Z|UTC|[-+]\d\d(?::?[0-5]\d){0,2})?)?( BC)?$`,
  'i',
)
const dayMs = 86_400_000
/** The Gregorian calendar repeats every 400 years. */
const cycle = { years: 400, ms: 146_097 * dayMs }
/** The range of a Date, on either side of 1970. */
const timestampMsMax = 100_000_000 * dayMs

function parseTimestamp(text: string, { allowsRounding = false, localTime }: TextOptions): Date {
  const parts = timestampPattern.exec(text)
  if (parts === null) throw new TextFormError(`${describe(text)} is not a timestamp: write it as 2026-01-31T14:30:00Z`)
  const field = (group: number): number => Number(parts[group] ?? 0)
  const month = field(2) - 1
  const hour = field(4)
  const minute = field(5)
  const second = field(6)
  const { 7: fraction = '', 8: offset, 9: era } = parts
  const year = era === undefined ? field(1) : 1 - field(1)
  // Date.UTC reads the years 0 to 99 as 1900 to 1999, and a local time may lie beyond its range. So compute in the years from 2000 on.
  const cycles = Math.floor((year - 2000) / cycle.years)
  const midnight = new Date(Date.UTC(year - cycles * cycle.years, month, field(3)))
  if (midnight.getUTCMonth() !== month || hour > 23 || minute > 59 || second > 59)
    throw new TextFormError(`${describe(text)} is not a valid date and time`)
  if (!allowsRounding && /[1-9]/.test(fraction.slice(3)))
    throw new TextFormError(`${describe(text)} is finer than a millisecond, which a timestamp keeps`, 'allowsRounding')
  const seconds = (hour * 60 + minute) * 60 + second
  const asUtcMs = midnight.getTime() + cycles * cycle.ms + seconds * 1_000 + Number(fraction.slice(0, 3).padEnd(3, '0'))
  const inRange = (ms: number): number => {
    if (Math.abs(ms) <= timestampMsMax) return ms
    throw new TextFormError(`${describe(text)} is more than 100 million days from 1970`)
  }
  if (offset !== undefined) return new Date(inRange(asUtcMs - offsetMs(offset)))
  if (localTime !== undefined) return new Date(inRange(localTime(inRange(asUtcMs))))
  throw new TextFormError(`${describe(text)} has no time zone, such as Z or +01:00 after the time`, 'localTime')
}

/** PostgreSQL writes offsets with seconds for the times before a zone was standardized. */
function offsetMs(offset: string): number {
  if (!'+-'.includes(offset[0]!)) return 0
  let seconds = 0
  for (let at = 1, unit = 3_600; at < offset.length; at += 2, unit /= 60) {
    if (offset[at] === ':') at++
    seconds += unit * Number(offset.slice(at, at + 2))
  }
  return (offset.startsWith('-') ? -1_000 : 1_000) * seconds
}
