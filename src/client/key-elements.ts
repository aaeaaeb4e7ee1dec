import { fromUtf8 } from '../common/encoding/bytes.js'
import { toBytes } from './arguments.js'
import { InvalidArgumentError } from './errors.js'

/**
 * The type of one element of a typed key. Keys sort by their elements, from left to right. The encoding is that of FoundationDB's tuple
 * layer, so programs in other languages can use an existing codec.
 */
export interface KeyElement<T> {
  /** The name of the type in error messages, such as `a string`. */
  readonly noun: string
  /** @throws InvalidArgumentError */
  encode(value: T, into: number[]): void
  /** @returns undefined if the bytes at the cursor are not an element of this type */
  decode(from: KeyCursor): T | undefined
}

export interface KeyCursor {
  readonly bytes: Uint8Array
  at: number
}

const codes = { bytes: 0x01, text: 0x02, zero: 0x14, double: 0x21, false: 0x26, true: 0x27 }
const integerBytesMax = 8
const escaped = 0xff

/** A zero byte ends the element, so that `a` sorts before `ab` whatever follows. Zeros inside it are escaped with 0xff. */
function pushTerminated(code: number, bytes: Uint8Array, into: number[]): void {
  into.push(code)
  for (const byte of bytes) {
    into.push(byte)
    if (byte === 0) into.push(escaped)
  }
  into.push(0)
}

function readTerminated(code: number, from: KeyCursor): Uint8Array | undefined {
  const { bytes } = from
  if (bytes[from.at] !== code) return undefined
  const plain: number[] = []
  for (let at = from.at + 1; at < bytes.length; at++) {
    const byte = bytes[at]!
    if (byte === 0) {
      if (bytes[at + 1] !== escaped) {
        from.at = at + 1
        return Uint8Array.from(plain)
      }
      at++
    }
    plain.push(byte)
  }
  return undefined
}

const scratch = new DataView(new ArrayBuffer(8))

/** The type code holds the length, so shorter magnitudes are nearer to zero. Negative numbers are inverted to reverse their order. */
function pushInteger(value: bigint, into: number[]): void {
  scratch.setBigUint64(0, value < 0n ? -value : value)
  let from = 0
  while (from < integerBytesMax && scratch.getUint8(from) === 0) from++
  const count = integerBytesMax - from
  into.push(value < 0n ? codes.zero - count : codes.zero + count)
  for (let at = from; at < integerBytesMax; at++)
    into.push(value < 0n ? scratch.getUint8(at) ^ 0xff : scratch.getUint8(at))
}

function readInteger(from: KeyCursor): bigint | undefined {
  const size = (from.bytes[from.at] ?? 0) - codes.zero
  const count = Math.abs(size)
  if (count > integerBytesMax || from.at + 1 + count > from.bytes.length) return undefined
  let magnitude = 0n
  for (let at = 1; at <= count; at++)
    magnitude = (magnitude << 8n) | BigInt(from.bytes[from.at + at]! ^ (size < 0 ? 0xff : 0))
  from.at += 1 + count
  return size < 0 ? -magnitude : magnitude
}

function refuse(noun: string, value: unknown): never {
  const actual = typeof value === 'number' || typeof value === 'bigint' ? String(value) : typeof value
  throw new InvalidArgumentError(`a key element must be ${noun}, not ${actual}`)
}

/** A string. Strings sort by code point. */
export const text: KeyElement<string> = {
  noun: 'a string',
  encode: (value, into) => {
    pushTerminated(codes.text, typeof value === 'string' ? toBytes(value, 'a key') : refuse(text.noun, value), into)
  },
  decode: from => {
    const bytes = readTerminated(codes.text, from)
    return bytes && fromUtf8(bytes)
  },
}

/** A byte string, in bytewise order. */
export const bytes: KeyElement<Uint8Array> = {
  noun: 'bytes',
  encode: (value, into) => {
    pushTerminated(codes.bytes, typeof value === 'string' ? refuse(bytes.noun, value) : toBytes(value, 'a key'), into)
  },
  decode: from => readTerminated(codes.bytes, from),
}

/** An integer from -(2^53 - 1) to 2^53 - 1. `bigInteger` has a wider range and the same encoding. */
export const integer: KeyElement<number> = {
  noun: 'a whole number of less than 2^53',
  encode: (value, into) => {
    pushInteger(Number.isSafeInteger(value) ? BigInt(value) : refuse(integer.noun, value), into)
  },
  decode: from => {
    const value = readInteger(from)
    return value !== undefined && Number.isSafeInteger(Number(value)) ? Number(value) : undefined
  },
}

const isBigInteger = (value: unknown): value is bigint =>
  typeof value === 'bigint' && value < 2n ** 64n && value > -(2n ** 64n)
/** An integer from -(2^64 - 1) to 2^64 - 1. */
export const bigInteger: KeyElement<bigint> = {
  noun: 'a bigint of less than 2^64',
  encode: (value, into) => {
    pushInteger(isBigInteger(value) ? value : refuse(bigInteger.noun, value), into)
  },
  decode: readInteger,
}

/** Any number except NaN. */
export const double: KeyElement<number> = {
  noun: 'a number',
  encode: (value, into) => {
    if (typeof value !== 'number' || Number.isNaN(value)) refuse(double.noun, value)
    // Normalize -0, which would otherwise be a different key from 0.
    scratch.setFloat64(0, value === 0 ? 0 : value)
    into.push(codes.double)
    const isNegative = value < 0
    for (let at = 0; at < 8; at++) into.push(scratch.getUint8(at) ^ (isNegative ? 0xff : at === 0 ? 0x80 : 0))
  },
  decode: from => {
    if (from.bytes[from.at] !== codes.double || from.at + 9 > from.bytes.length) return undefined
    const isNegative = from.bytes[from.at + 1]! < 0x80
    for (let at = 0; at < 8; at++)
      scratch.setUint8(at, from.bytes[from.at + 1 + at]! ^ (isNegative ? 0xff : at === 0 ? 0x80 : 0))
    from.at += 9
    return scratch.getFloat64(0)
  },
}

/** `false` sorts before `true`. */
export const boolean: KeyElement<boolean> = {
  noun: 'true or false',
  encode: (value, into) => {
    into.push(typeof value === 'boolean' ? (value ? codes.true : codes.false) : refuse(boolean.noun, value))
  },
  decode: from => {
    const code = from.bytes[from.at]
    if (code !== codes.true && code !== codes.false) return undefined
    from.at++
    return code === codes.true
  },
}
