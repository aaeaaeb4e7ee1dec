import { emptyBytes } from './bytes.js'

/**
 * The memcomparable codec of MyRocks and TiKV: groups of 8 bytes padded with zeros, each followed by 0xff minus the number of pad bytes. It
 * preserves order, and no encoded key is a proper prefix of another, so a timestamp suffix never disturbs the order.
 */
const groupBytes = 8
const marker = 0xff

export const encodedLength = (plainLength: number): number =>
  (Math.floor(plainLength / groupBytes) + 1) * (groupBytes + 1)

/** @returns owned bytes */
export function encodeBytes(plain: Uint8Array): Uint8Array {
  return encodeBehind(emptyBytes, plain)
}

/** @returns owned bytes: the prefix as it is, and then the encoding */
export function encodeBehind(prefix: Uint8Array, plain: Uint8Array): Uint8Array {
  const encoded = new Uint8Array(prefix.length + encodedLength(plain.length))
  for (let at = 0; at < prefix.length; at++) encoded[at] = prefix[at]!
  return encodeInto(encoded, prefix.length, plain)
}

/** Writes the encoding from `start` on. @param encoded  must be zeroed there, and is returned */
export function encodeInto(encoded: Uint8Array, start: number, plain: Uint8Array): Uint8Array {
  for (let from = 0, at = start; from <= plain.length; from += groupBytes) {
    const count = Math.min(groupBytes, plain.length - from)
    for (let i = 0; i < count; i++) encoded[at + i] = plain[from + i]!
    encoded[at + groupBytes] = marker - (groupBytes - count)
    at += groupBytes + 1
  }
  return encoded
}

/** @returns the plain bytes and the encoded length taken, or undefined when the bytes are not an encoding */
export function decodeBytes(encoded: Uint8Array): { plain: Uint8Array; taken: number } | undefined {
  const plain = new Uint8Array(encoded.length)
  let length = 0
  for (let at = 0; at + groupBytes < encoded.length; at += groupBytes + 1) {
    const pad = marker - encoded[at + groupBytes]!
    if (pad > groupBytes) return undefined
    const count = groupBytes - pad
    for (let i = 0; i < count; i++) plain[length++] = encoded[at + i]!
    for (let i = count; i < groupBytes; i++) if (encoded[at + i] !== 0) return undefined
    if (pad > 0) return { plain: length === 0 ? emptyBytes : plain.subarray(0, length), taken: at + groupBytes + 1 }
  }
  return undefined
}

/**
 * The smallest plain key whose encoding is not below `boundary`, which may be any bytes. The first group that is not full decides
 * how much of it the key needs.
 */
export function ceilDecoded(boundary: Uint8Array): Uint8Array {
  const groupLength = groupBytes + 1
  let groups = 0
  while ((groups + 1) * groupLength <= boundary.length && boundary[groups * groupLength + groupBytes] === marker)
    groups++
  const key = new Uint8Array((groups + 1) * groupBytes)
  for (let group = 0; group <= groups; group++) {
    key.set(boundary.subarray(group * groupLength, group * groupLength + groupBytes), group * groupBytes)
  }
  const at = groups * groupLength
  if (at === boundary.length) return key.subarray(0, groups * groupBytes)
  let count = groupBytes
  while (count > 0 && key[groups * groupBytes + count - 1] === 0) count--
  const last = (boundary[at + groupBytes] ?? 0) + (boundary.length > at + groupLength ? 1 : 0)
  return key.subarray(0, groups * groupBytes + Math.max(count, last - (marker - groupBytes)))
}
