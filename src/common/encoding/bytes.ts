/** All binary data is Uint8Array. Use `subarray` for a view and `copyBytes` for a copy, never `.slice`. */

export const emptyBytes: Uint8Array = new Uint8Array(0)

/** Lexicographic order, like memcmp and then length. Short keys: a byte loop beats Buffer.compare three times. */
export function compareBytes(left: Uint8Array, right: Uint8Array): number {
  const length = left.length < right.length ? left.length : right.length
  for (let i = 0; i < length; i++) {
    const difference = left[i]! - right[i]!
    if (difference !== 0) return difference
  }
  return left.length - right.length
}

export function equalBytes(left: Uint8Array, right: Uint8Array): boolean {
  return left.length === right.length && compareBytes(left, right) === 0
}

export function startsWith(key: Uint8Array, prefix: Uint8Array): boolean {
  for (let at = 0; at < prefix.length; at++) if (key[at] !== prefix[at]) return false
  return true
}

export function copyBytes(bytes: Uint8Array): Uint8Array {
  const copy = new Uint8Array(bytes.length)
  copy.set(bytes)
  return copy
}

export function concatBytes(...parts: readonly Uint8Array[]): Uint8Array {
  let length = 0
  for (const part of parts) length += part.length
  const whole = new Uint8Array(length)
  let at = 0
  for (const part of parts) {
    whole.set(part, at)
    at += part.length
  }
  return whole
}

const encoder = new TextEncoder()
const decoder = new TextDecoder()
export const utf8 = (text: string): Uint8Array => encoder.encode(text)
export const fromUtf8 = (bytes: Uint8Array): string => decoder.decode(bytes)

/** The encoding that the byte order mark at the start of a text names, or else UTF-8. A pipe may have delivered only half of the mark. */
export function encodingOf([first, second]: Uint8Array): 'utf-8' | 'utf-16le' | 'utf-16be' {
  if (first === 0xff && (second ?? 0xfe) === 0xfe) return 'utf-16le'
  return first === 0xfe && (second ?? 0xff) === 0xff ? 'utf-16be' : 'utf-8'
}

/** Scratch arrays, indexed by length. V8 passes a plain array as arguments directly, but converts a typed one in its runtime. */
const charCodes = Array.from({ length: 65 }, (_, length) => Array.from({ length }, () => 0))

/** Converts key[from, end) to a Map key with one character per byte, so the strings sort like the bytes. */
export function textKeyAt(key: Uint8Array, from: number, end: number): string {
  const codes = charCodes[end - from]
  if (codes === undefined) return String.fromCharCode.apply(null, key.subarray(from, end) as unknown as number[])
  for (let at = from; at < end; at++) codes[at - from] = key[at]!
  return String.fromCharCode.apply(null, codes)
}

export const textKey = (key: Uint8Array): string => textKeyAt(key, 0, key.length)

const hexOfByte = Array.from({ length: 256 }, (_, byte) => byte.toString(16).padStart(2, '0'))

export function toHex(bytes: Uint8Array): string {
  let text = ''
  for (const byte of bytes) text += hexOfByte[byte]!
  return text
}

/** The value of a digit or of a letter in either case, from its ASCII code. */
const hexDigit = (code: number): number => (code & 15) + 9 * (code >> 6)

/** @returns undefined when the text is not an even number of hex digits. */
export function fromHex(text: string): Uint8Array | undefined {
  if (text.length % 2 !== 0 || !/^[0-9a-fA-F]*$/.test(text)) return undefined
  const bytes = new Uint8Array(text.length / 2)
  for (let i = 0; i < bytes.length; i++)
    bytes[i] = (hexDigit(text.charCodeAt(2 * i)) << 4) | hexDigit(text.charCodeAt(2 * i + 1))
  return bytes
}

/** The smallest key after every key that starts with `prefix`; empty (= no bound) when there is none. */
export function prefixEnd(prefix: Uint8Array): Uint8Array {
  for (let last = prefix.length - 1; last >= 0; last--) {
    if (prefix[last] === 0xff) continue
    const end = copyBytes(prefix.subarray(0, last + 1))
    end[last]!++
    return end
  }
  return emptyBytes
}

/** FNV-1a, for tables in memory in which a collision is harmless. */
export function hashBytes(key: Uint8Array): number {
  let hash = 0x811c9dc5
  for (let at = 0; at < key.length; at++) hash = Math.imul(hash ^ key[at]!, 0x01000193)
  return hash
}
