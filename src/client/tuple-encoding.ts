/** The elements of typed keys as bytes, in the encoding of FoundationDB's tuple layer. */
import { fromUtf8, toHex } from '../common/encoding/bytes.js'

export interface KeyCursor {
  readonly bytes: Uint8Array
  at: number
}

export const codes = { bytes: 0x01, text: 0x02, zero: 0x14, double: 0x21, false: 0x26, true: 0x27 }
const integerBytesMax = 8
const escaped = 0xff

/** A zero byte ends the element, so that `a` sorts before `ab` whatever follows. Zeros inside it are escaped with 0xff. */
export function pushTerminated(code: number, bytes: Uint8Array, into: number[]): void {
  into.push(code)
  for (const byte of bytes) {
    into.push(byte)
    if (byte === 0) into.push(escaped)
  }
  into.push(0)
}

export function readTerminated(code: number, from: KeyCursor): Uint8Array | undefined {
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
export function pushInteger(value: bigint, into: number[]): void {
  scratch.setBigUint64(0, value < 0n ? -value : value)
  let from = 0
  while (from < integerBytesMax && scratch.getUint8(from) === 0) from++
  const count = integerBytesMax - from
  into.push(value < 0n ? codes.zero - count : codes.zero + count)
  for (let at = from; at < integerBytesMax; at++)
    into.push(value < 0n ? scratch.getUint8(at) ^ 0xff : scratch.getUint8(at))
}

export function readInteger(from: KeyCursor): bigint | undefined {
  const size = (from.bytes[from.at] ?? 0) - codes.zero
  const count = Math.abs(size)
  if (count > integerBytesMax || from.at + 1 + count > from.bytes.length) return undefined
  let magnitude = 0n
  for (let at = 1; at <= count; at++)
    magnitude = (magnitude << 8n) | BigInt(from.bytes[from.at + at]! ^ (size < 0 ? 0xff : 0))
  from.at += 1 + count
  return size < 0 ? -magnitude : magnitude
}

export function pushDouble(value: number, into: number[]): void {
  // Normalize -0, which would otherwise be a different key from 0.
  scratch.setFloat64(0, value === 0 ? 0 : value)
  into.push(codes.double)
  const isNegative = value < 0
  for (let at = 0; at < 8; at++) into.push(scratch.getUint8(at) ^ (isNegative ? 0xff : at === 0 ? 0x80 : 0))
}

export function readDouble(from: KeyCursor): number | undefined {
  if (from.bytes[from.at] !== codes.double || from.at + 9 > from.bytes.length) return undefined
  const isNegative = from.bytes[from.at + 1]! < 0x80
  for (let at = 0; at < 8; at++)
    scratch.setUint8(at, from.bytes[from.at + 1 + at]! ^ (isNegative ? 0xff : at === 0 ? 0x80 : 0))
  from.at += 9
  return scratch.getFloat64(0)
}

export function readBoolean(from: KeyCursor): boolean | undefined {
  const code = from.bytes[from.at]
  if (code !== codes.true && code !== codes.false) return undefined
  from.at++
  return code === codes.true
}

/** Shows a typed key by its parts, without knowing its family: `seat("A", 12)`. @returns undefined for any other key */
export function typedKeyText(key: Uint8Array): string | undefined {
  const from: KeyCursor = { bytes: key, at: 0 }
  const name = readTerminated(codes.text, from)
  if (name === undefined) return undefined
  const parts: string[] = []
  while (from.at < key.length) {
    const part = elementText(from)
    if (part === undefined) return undefined
    parts.push(part)
  }
  return `${JSON.stringify(fromUtf8(name)).slice(1, -1)}(${parts.join(', ')})`
}

function elementText(from: KeyCursor): string | undefined {
  const text = readTerminated(codes.text, from)
  if (text !== undefined) return JSON.stringify(fromUtf8(text))
  const bytes = readTerminated(codes.bytes, from)
  if (bytes !== undefined) return `x'${toHex(bytes)}'`
  // A double always has a point or an exponent, because it is another key than the equal integer.
  const double = readDouble(from)
    ?.toString()
    .replace(/^-?\d+$/, '$&.0')
  return double ?? (readInteger(from) ?? readBoolean(from))?.toString()
}
