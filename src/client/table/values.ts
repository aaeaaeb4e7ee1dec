/** Column types, and the conversion between a program's values and the cells that rows, keys and plans hold. */
import { InvalidArgumentError } from '../errors.js'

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
}
export const isColumnType = (name: string): name is ColumnType => Object.hasOwn(expected, name)
export const isString = (type: ColumnType): boolean => type === 'text' || type === 'bytes'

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
  throw new InvalidArgumentError(`${what} must be ${expected[type]}, not ${describe(value)}`)
}

/** @throws InvalidArgumentError if a number would lose digits */
export function toValue(type: ColumnType, cell: Cell, name: string): Value {
  if (cell === null) return null
  if (typeof cell === 'string') {
    return type === 'bytes' ? new Uint8Array(bytesOf(cell)) : nonAscii.test(cell) ? bytesOf(cell).toString() : cell
  }
  if (type === 'bigint') return BigInt(cell)
  if (typeof cell === 'bigint')
    throw new InvalidArgumentError(`${name} is ${cell}, which is not a safe integer: use a bigint column`)
  if (!Number.isFinite(cell)) throw new InvalidArgumentError(`${name} is beyond the range of a double`)
  return type === 'boolean' ? cell !== 0 : cell
}

export function describe(value: unknown): string {
  if (typeof value === 'string') return JSON.stringify(value.length > 40 ? `${value.slice(0, 40)}…` : value)
  if (value instanceof Uint8Array) return `${value.length} bytes`
  if (typeof value === 'bigint') return `${value}n`
  const isPlain = typeof value === 'number' || typeof value === 'boolean' || value === null || value === undefined
  return isPlain ? String(value) : `a value of type ${typeof value}`
}

/** NULL is smallest. */
export const compareCells = (left: Cell, right: Cell): number =>
  left === right ? 0 : left === null ? -1 : right === null ? 1 : left < right ? -1 : 1

export const isRecord = (value: unknown): value is Readonly<Record<string, unknown>> =>
  typeof value === 'object' && value !== null && !Array.isArray(value)
