/** Column types, and the conversion between a program's values and the cells that rows, keys and plans hold. */
import { InvalidArgumentError } from '../errors.js'

/** What `JSON.parse` can return. A property that is undefined is not stored. */
export type JsonData = string | number | boolean | null | readonly JsonData[] | JsonObject
export interface JsonObject {
  readonly [name: string]: JsonData | undefined
}

/** The JavaScript type of each column type. */
export interface ColumnValues {
  /** A safe integer. */
  integer: number
  /** A signed 64-bit integer. */
  bigint: bigint
  /** A finite number. */
  double: number
  text: string
  bytes: Uint8Array
  boolean: boolean
  /** A valid date. */
  timestamp: Date
  /** A null at the top is the column's null, and needs `json?`. */
  json: NonNullable<JsonData>
}
export type ColumnType = keyof ColumnValues
export type Value = ColumnValues[ColumnType] | null

/**
 * A value as the stores see it. An integer is a bigint only if it is not safe, and a string has one character per byte. So `===` and `<`
 * agree with the stores.
 */
export type Cell = number | bigint | string | null

const expected: Readonly<Record<ColumnType, string>> = {
  integer: 'a safe integer',
  bigint: 'a bigint of at most 64 bits',
  double: 'a finite number',
  text: 'a well-formed string',
  bytes: 'a Uint8Array',
  boolean: 'a boolean',
  timestamp: 'a valid Date',
  json: 'JSON data other than null',
}
export const columnTypes = Object.keys(expected) as readonly ColumnType[]
export const isColumnType = (name: string): name is ColumnType => Object.hasOwn(expected, name)
export const isString = (type: ColumnType): boolean => type === 'text' || type === 'bytes' || type === 'json'

const nonAscii = /[\u0080-\uffff]/
const loneSurrogate = /\p{Surrogate}/u

export const latin1Of = (bytes: Uint8Array): string =>
  Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length).toString('latin1')
export const bytesOf = (latin1: string): Buffer => Buffer.from(latin1, 'latin1')
export const narrowed = (value: bigint): number | bigint =>
  Number.isSafeInteger(Number(value)) ? Number(value) : value

/** @param what  names the value in an error @throws InvalidArgumentError */
export function toCell(type: ColumnType, value: unknown, what: string): NonNullable<Cell> {
  // Adding 0 turns -0 into 0, so that equal numbers have equal keys.
  if (
    typeof value === 'number' &&
    (type === 'integer' ? Number.isSafeInteger(value) : type === 'double' && Number.isFinite(value))
  ) {
    return value + 0
  }
  if (typeof value === 'string' && type === 'text') {
    if (!nonAscii.test(value)) return value
    if (!loneSurrogate.test(value)) return Buffer.from(value).toString('latin1')
  }
  if (typeof value === 'bigint' && type === 'bigint' && BigInt.asIntN(64, value) === value) return narrowed(value)
  if (typeof value === 'boolean' && type === 'boolean') return Number(value)
  if (value instanceof Uint8Array && type === 'bytes') return latin1Of(value)
  if (type === 'timestamp' && isDate(value) && !Number.isNaN(value.getTime())) return value.getTime()
  if (type === 'json' && value !== null && value !== undefined) return toCell('text', jsonText(value, what), what)
  throw new InvalidArgumentError(`${what} must be ${expected[type]}, not ${describe(value)}`)
}

/** Also true for a Date of another realm, as test runners create. */
const isDate = (value: unknown): value is Date => Object.prototype.toString.call(value) === '[object Date]'

function isJsonData(value: unknown): boolean {
  if (typeof value !== 'object')
    return typeof value === 'string' || typeof value === 'boolean' || Number.isFinite(value)
  if (value === null || Array.isArray(value)) return true
  const prototype: unknown = Object.getPrototypeOf(value)
  return prototype === null || Object.getPrototypeOf(prototype) === null
}

/** A quick test of the usual case. False also for data that is nested more than `depth` deep, which ends a cycle. */
function isPlainJson(value: unknown, depth: number): boolean {
  if (!isJsonData(value)) return false
  if (typeof value !== 'object' || value === null) return true
  if (depth === 0 || 'toJSON' in value) return false
  for (const part of Array.isArray(value) ? (value as unknown[]) : Object.values(value))
    if (!isPlainJson(part, depth - 1)) return false
  return true
}

/** Refuses what `JSON.stringify` would silently change, such as a Date, a Map or NaN. */
function jsonText(value: unknown, what: string): string {
  function checked(this: Readonly<Record<string, unknown>>, name: string, part: unknown): unknown {
    const given = this[name]
    if (given === undefined ? !Array.isArray(this) : given === part && isJsonData(given)) return part
    const where = name === '' ? '' : ` at ${describe(name)}`
    throw new InvalidArgumentError(`${what} must be JSON data, but has ${describe(given)}${where}`)
  }
  try {
    return isPlainJson(value, 32) ? JSON.stringify(value) : JSON.stringify(value, checked)
  } catch (error) {
    if (!(error instanceof TypeError || error instanceof RangeError)) throw error
    throw new InvalidArgumentError(`${what} must be JSON data, but is circular or nested too deeply: ${error.message}`)
  }
}

/** @throws InvalidArgumentError if a number would lose digits */
export function toValue(type: ColumnType, cell: Cell, name: string): Value {
  if (cell === null) return null
  if (typeof cell === 'string') {
    if (type === 'bytes') return new Uint8Array(bytesOf(cell))
    const text = nonAscii.test(cell) ? bytesOf(cell).toString() : cell
    return type === 'json' ? (JSON.parse(text) as Value) : text
  }
  if (type === 'bigint') return BigInt(cell)
  if (typeof cell === 'bigint')
    throw new InvalidArgumentError(`${name} is ${cell}, which is not a safe integer: use a bigint column`)
  if (!Number.isFinite(cell)) throw new InvalidArgumentError(`${name} is beyond the range of a double`)
  return type === 'boolean' ? cell !== 0 : type === 'timestamp' ? new Date(cell) : cell
}

export function describe(value: unknown): string {
  if (typeof value === 'string') return JSON.stringify(value.length > 40 ? `${value.slice(0, 40)}…` : value)
  if (value instanceof Uint8Array) return `${value.length} bytes`
  if (typeof value === 'bigint') return `${value}n`
  if (isDate(value)) return Number.isNaN(value.getTime()) ? 'an invalid Date' : `the Date ${value.toISOString()}`
  const isPlain = typeof value === 'number' || typeof value === 'boolean' || value === null || value === undefined
  return isPlain ? String(value) : `a value of type ${typeof value}`
}

/** Checks an option. @throws InvalidArgumentError */
export function whole(name: string, value: number, max: number): number {
  if (Number.isInteger(value) && value >= 1 && value <= max) return value
  throw new InvalidArgumentError(`${name} must be a whole number from 1 to ${max}, not ${describe(value)}`)
}

/** NULL is smallest. */
export const compareCells = (left: Cell, right: Cell): number =>
  left === right ? 0 : left === null ? -1 : right === null ? 1 : left < right ? -1 : 1

export const isRecord = (value: unknown): value is Readonly<Record<string, unknown>> =>
  typeof value === 'object' && value !== null && !Array.isArray(value)
