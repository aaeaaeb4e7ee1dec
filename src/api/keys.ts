/** Keys and values in JSON, and the keys that the API neither shows nor writes. */
import { isUtf8 } from 'node:buffer'
import { internalKeys } from '../client/delete-bounds.js'
import { compareBytes, prefixEnd } from '../common/encoding/bytes.js'
import type { KeyRange } from '../common/keys/key-range.js'
import { ApiError, invalid } from './errors.js'
import type { Shape } from './schemas.js'

export function bytesOfJson(json: Shape<'Bytes'>): Buffer {
  if (typeof json !== 'string') {
    if (json.hex.length % 2 !== 0) throw invalid('hex needs two digits for each byte')
    return Buffer.from(json.hex, 'hex')
  }
  if (!json.isWellFormed()) throw invalid('a string has half of a surrogate pair, which UTF-8 cannot hold')
  return Buffer.from(json)
}

export function jsonOfBytes(bytes: Uint8Array): Shape<'Bytes'> {
  const buffer = Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length)
  return isUtf8(buffer) ? buffer.toString() : { hex: buffer.toString('hex') }
}

const reserved = internalKeys
  .map(({ what, prefix }) => ({ what, start: prefix, end: prefixEnd(prefix) }))
  .sort((left, right) => compareBytes(left.start, right.start))

/** @returns what karst keeps under this key, or undefined if it is a program's own */
export const reservedFor = (key: Uint8Array): string | undefined =>
  reserved.find(({ start, end }) => compareBytes(key, start) >= 0 && compareBytes(key, end) < 0)?.what

/** @throws ApiError if the key is reserved */
export function plainKey(json: Shape<'Bytes'>): Buffer {
  const key = bytesOfJson(json)
  const what = reservedFor(key)
  if (what !== undefined) throw new ApiError('PermissionDenied', `this key is reserved for ${what}`)
  return key
}

/** The parts of a range that are not reserved, in ascending order. An empty `end` is unbounded. */
export function plainParts({ start, end }: KeyRange): KeyRange[] {
  const isBeforeEnd = (key: Uint8Array): boolean => end.length === 0 || compareBytes(key, end) < 0
  const parts: KeyRange[] = []
  let from = start
  for (const gap of reserved) {
    if (!isBeforeEnd(gap.start)) break
    if (compareBytes(from, gap.start) < 0) parts.push({ start: from, end: gap.start })
    if (compareBytes(from, gap.end) < 0) from = gap.end
  }
  return isBeforeEnd(from) ? [...parts, { start: from, end }] : parts
}
