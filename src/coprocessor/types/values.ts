import type { Decimal } from './decimal.js'
import type { Duration } from './duration.js'
import type { Json } from './json.js'
import type { Time } from './time.js'

/**
 * An integer by its mathematical value, so signed and unsigned operands need no special cases. It is a `number` exactly when it is a
 * safe integer, and never -0. Therefore `===`, `<` and `Map` keys work on any two of them.
 */
export type Int = number | bigint

/** A byte string, one character per byte (Latin-1). It compares, hashes and slices by bytes at the speed of a JavaScript string. */
export type Bytes = string

/** The representation of each `Kind`. All values are immutable. */
export interface Values {
  readonly int: Int
  readonly real: number
  readonly decimal: Decimal
  readonly string: Bytes
  readonly time: Time
  readonly duration: Duration
  readonly json: Json
  readonly vector: Float32Array
}
export type Value = Values[keyof Values]

export const int64Min = -(1n << 63n)
export const int64Max = (1n << 63n) - 1n
export const uint64Max = (1n << 64n) - 1n
const safeMax = BigInt(Number.MAX_SAFE_INTEGER)

export const toInt = (value: bigint): Int => (value >= -safeMax && value <= safeMax ? Number(value) : value)

/** Reinterprets the low 64 bits of a value as signed or unsigned. */
export function wrapInt(value: Int, unsigned: boolean): Int {
  if (typeof value === 'number' && (value >= 0 || !unsigned)) return value
  return toInt(unsigned ? BigInt.asUintN(64, BigInt(value)) : BigInt.asIntN(64, BigInt(value)))
}

const asciiOnly = /^[\x00-\x7f]*$/
export const isAscii = (text: string): boolean => asciiOnly.test(text)

export const bytesOf = (array: Uint8Array): Bytes =>
  Buffer.from(array.buffer, array.byteOffset, array.length).toString('latin1')
export const arrayOf = (bytes: Bytes): Buffer => Buffer.from(bytes, 'latin1')
export const encodeUtf8 = (text: string): Bytes => (isAscii(text) ? text : Buffer.from(text, 'utf8').toString('latin1'))
/** Decodes a byte string as UTF-8. Invalid sequences become U+FFFD. */
export const decodeUtf8 = (bytes: Bytes): string => (isAscii(bytes) ? bytes : arrayOf(bytes).toString('utf8'))
