import { fromUtf8 } from '../../common/encoding/bytes.js'
import { toBytes } from '../arguments.js'
import { InvalidArgumentError } from '../errors.js'
import {
  codes,
  pushDouble,
  pushInteger,
  pushTerminated,
  readBoolean,
  readDouble,
  readInteger,
  readTerminated,
  type KeyCursor,
} from '../tuple-encoding.js'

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
    pushDouble(value, into)
  },
  decode: readDouble,
}

/** `false` sorts before `true`. */
export const boolean: KeyElement<boolean> = {
  noun: 'true or false',
  encode: (value, into) => {
    into.push(typeof value === 'boolean' ? (value ? codes.true : codes.false) : refuse(boolean.noun, value))
  },
  decode: readBoolean,
}
