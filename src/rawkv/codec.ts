import { assert } from '../common/assert.js'
import { emptyBytes, toHex } from '../common/encoding/bytes.js'
import { BadRecordError } from '../common/errors.js'
import { ceilDecoded, encodedLength } from '../common/encoding/memcomparable.js'
import { PackedKeys, keyHeaderBytes, keyLengthAt, writeKeyLength } from '../common/encoding/packed-keys.js'
import { isInSharedSpace, isTxnValueKey, sharedSpace } from '../common/keys/row-kinds.js'
import type { ExpiringRows } from '../store/api.js'

/**
 * The three forms of a raw key:
 *
 *   user key     what the application wrote
 *   wire key     `r` ‖ keyspace (3 bytes, big-endian) ‖ user key          (storage API v2)
 *   engine key   memcomparable(wire key); region boundaries are engine keys
 *
 * A raw value is stored in CF default as:   value ‖ [expiry: u64 BE, seconds since 1970] ‖ flags u8
 */
export const rawMode = 0x72
export const keyspaceMax = 0xff_ffff
/** The pseudo keyspace id for the API V1 prefix (`sharedSpace`). The next id gives that range's exclusive end. */
export const sharedKeyspace = 0x1ff_fffe
/** The mode byte and the keyspace, which precede the user key. */
export const wirePrefixBytes = 4

const groupBytes = 8
const groupMarker = 0xff
const flagExpiry = 1
const expiryBytes = 8

/** @returns owned bytes; with an empty user key this is the smallest wire key of the keyspace */
export function wireKey(keyspace: number, userKey: Uint8Array): Uint8Array {
  const key = new Uint8Array(wirePrefixBytes + userKey.length)
  writeWirePrefix(key, 0, keyspace)
  key.set(userKey, wirePrefixBytes)
  return key
}

/** Writes ASCII keys, the usual case, directly. That takes a third of the time of TextEncoder plus a copy. */
export function wireKeyOfText(keyspace: number, text: string): Uint8Array {
  const key = new Uint8Array(wirePrefixBytes + text.length)
  for (let i = 0; i < text.length; i++) {
    const code = text.charCodeAt(i)
    if (code > 0x7f) return wireKey(keyspace, new TextEncoder().encode(text))
    key[wirePrefixBytes + i] = code
  }
  writeWirePrefix(key, 0, keyspace)
  return key
}

/** @returns the offset after the prefix, where the user key goes */
export function writeWirePrefix(target: Uint8Array, at: number, keyspace: number): number {
  assert(
    Number.isInteger(keyspace) && keyspace >= 0 && (keyspace <= keyspaceMax || keyspace >>> 1 === sharedKeyspace >>> 1),
    () => `keyspace ${keyspace}`,
  )
  target[at] = keyspace > keyspaceMax ? sharedSpace[0]! : rawMode
  target[at + 1] = keyspace >>> 16
  target[at + 2] = keyspace >>> 8
  target[at + 3] = keyspace
  return at + wirePrefixBytes
}

/** @param key a wire key that passed limits.checkKey; @returns a view */
export const userKeyOf = (key: Uint8Array): Uint8Array => key.subarray(wirePrefixBytes)

/** @returns the keyspace of a wire key, or undefined when it has no raw prefix */
export function keyspaceOf(key: Uint8Array): number | undefined {
  if (key.length < wirePrefixBytes || key[0] !== rawMode) return undefined
  return (key[1]! << 16) | (key[2]! << 8) | key[3]!
}

/** The first wire key after the keyspace. After the last keyspace it is the next mode byte, `s`. */
function keyspaceEnd(keyspace: number): Uint8Array {
  if (keyspace === keyspaceMax) return Uint8Array.of(rawMode + 1)
  return wireKey(keyspace + 1, emptyBytes)
}

export { sharedSpace }
const sharedSpaceEnd = Uint8Array.of(0x78, 0xff, 0xff, 0xff)

/** The first wire key after the keyspace of a raw key; undefined if the key is not a raw key. */
export function spaceEnd(key: Uint8Array): Uint8Array | undefined {
  const keyspace = keyspaceOf(key)
  return keyspace !== undefined ? keyspaceEnd(keyspace) : isInSharedSpace(key) ? sharedSpaceEnd : undefined
}

/** All keys of the keyspace: [start, end), wire keys. */
export function keyspaceBounds(keyspace: number): { readonly start: Uint8Array; readonly end: Uint8Array } {
  return { start: wireKey(keyspace, emptyBytes), end: keyspaceEnd(keyspace) }
}

/** Writes the memcomparable encoding of key[from, end) into a buffer that is zero from `at` on. @returns the offset after it */
export function writeEngineKey(target: Uint8Array, at: number, key: Uint8Array, from = 0, end = key.length): number {
  for (; from + groupBytes <= end; from += groupBytes) {
    for (let i = 0; i < groupBytes; i++) target[at + i] = key[from + i]!
    target[at + groupBytes] = groupMarker
    at += groupBytes + 1
  }
  const rest = end - from
  for (let i = 0; i < rest; i++) target[at + i] = key[from + i]!
  target[at + groupBytes] = groupMarker - groupBytes + rest
  return at + groupBytes + 1
}

/** @returns owned bytes. The empty key, which means unbounded, stays empty. */
export function engineKeyOf(key: Uint8Array): Uint8Array {
  if (key.length === 0) return emptyBytes
  const encoded = new Uint8Array(encodedLength(key.length))
  writeEngineKey(encoded, 0, key)
  return encoded
}

/** Encodes a batch of wire keys into one buffer. */
export function engineKeysOf({ bytes, length }: PackedKeys): PackedKeys {
  let size = 0
  for (let i = 0, at = 0; i < length; i++) {
    const keyBytes = keyLengthAt(bytes, at)
    size += keyHeaderBytes + encodedLength(keyBytes)
    at += keyHeaderBytes + keyBytes
  }
  const encoded = new Uint8Array(size)
  for (let i = 0, at = 0, to = 0; i < length; i++) {
    const end = at + keyHeaderBytes + keyLengthAt(bytes, at)
    const next = writeEngineKey(encoded, to + keyHeaderBytes, bytes, at + keyHeaderBytes, end)
    writeKeyLength(encoded, to, next - to - keyHeaderBytes)
    at = end
    to = next
  }
  return new PackedKeys(encoded, length)
}

/** The length of the wire key inside the engine key at [from, end), computed from its last marker. */
export function wireKeyLength(bytes: Uint8Array, from = 0, end = bytes.length): number {
  const groups = (end - from) / (groupBytes + 1)
  const pad = groupMarker - (bytes[end - 1] ?? 0)
  if (!Number.isInteger(groups) || groups === 0 || pad < 1 || pad > groupBytes) {
    throw new BadRecordError(`not an engine key: ${toHex(bytes.subarray(from, end))}`)
  }
  return groups * groupBytes - pad
}

/** Decodes the engine key at `from` to offset `at`, which may be earlier in the same buffer. @returns the offset after it */
export function writeWireKey(target: Uint8Array, at: number, engineKey: Uint8Array, length: number, from = 0): number {
  for (let left = length; left > 0; from += groupBytes + 1, left -= groupBytes) {
    const count = left < groupBytes ? left : groupBytes
    for (let i = 0; i < count; i++) target[at + i] = engineKey[from + i]!
    at += count
  }
  return at
}

/** The inverse of engineKeyOf. @returns owned bytes @throws BadRecordError */
export function wireKeyOf(engineKey: Uint8Array): Uint8Array {
  if (engineKey.length === 0) return emptyBytes
  const key = new Uint8Array(wireKeyLength(engineKey))
  writeWireKey(key, 0, engineKey, key.length)
  return key
}

/** The smallest wire key whose engine key is not below a boundary. A stored region's boundary may be bytes that encode no key. */
export const ceilWireKey = ceilDecoded

// ---- values ----

/** The number of bytes at the end of a stored value that determine whether it has expired. */
export const storedTailBytes = expiryBytes + 1

export const storedLength = (valueBytes: number, hasExpiry: boolean): number =>
  valueBytes + 1 + (hasExpiry ? expiryBytes : 0)

/** Writes value ‖ flags for a value without expiry. @returns the offset after it */
export function writeStored(target: Uint8Array, at: number, value: Uint8Array): number {
  target.set(value, at)
  at += value.length
  target[at] = 0
  return at + 1
}

/** @param expirySeconds 0 for no expiry @returns owned bytes */
export function storedValue(value: Uint8Array, expirySeconds: number): Uint8Array {
  assert(Number.isSafeInteger(expirySeconds) && expirySeconds >= 0, () => `expiry ${expirySeconds}`)
  const stored = new Uint8Array(storedLength(value.length, expirySeconds > 0))
  if (expirySeconds === 0) {
    writeStored(stored, 0, value)
    return stored
  }
  stored.set(value)
  const view = new DataView(stored.buffer, value.length, expiryBytes)
  view.setUint32(0, Math.floor(expirySeconds / 2 ** 32))
  view.setUint32(4, expirySeconds % 2 ** 32)
  stored[stored.length - 1] = flagExpiry
  return stored
}

/** @returns seconds since 1970, 0 = no expiry @throws BadRecordError */
export function expiryOf(stored: Uint8Array): number {
  const flags = stored.length === 0 ? -1 : stored[stored.length - 1]!
  if (flags === 0) return 0
  const at = stored.length - 1 - expiryBytes
  if (flags !== flagExpiry || at < 0) throw new BadRecordError(`stored raw value with flags ${flags}`)
  const view = new DataView(stored.buffer, stored.byteOffset + at, expiryBytes)
  return view.getUint32(0) * 2 ** 32 + view.getUint32(4)
}

/** The user's part of a stored value, or undefined when it has expired. @returns a view */
export function liveValue(stored: Uint8Array, nowMs: number): Uint8Array | undefined {
  const length = liveLength(stored, 0, stored.length, nowMs)
  return length < 0 ? undefined : stored.subarray(0, length)
}

/** Length of the user's part of the stored value at [from, end), -1 when it has expired. */
export function liveLength(bytes: Uint8Array, from: number, end: number, nowMs: number): number {
  if (end > from && bytes[end - 1] === 0) return end - 1 - from
  if (expiryOf(bytes.subarray(from, end)) * 1000 <= nowMs) return -1
  return end - 1 - expiryBytes - from
}

/** Whether a stored value, or its tail, ends in valid flags. */
export function isWellFormed(stored: Uint8Array): boolean {
  // Every read passes here, and a typed array's `at` calls V8's runtime.
  const flags = stored[stored.length - 1]
  return flags === 0 || (flags === flagExpiry && stored.length >= storedTailBytes)
}

/** Whether a stored value has expired. Never throws: a malformed value has not expired. */
export const isExpired = (stored: Uint8Array, nowMs: number): boolean =>
  isWellFormed(stored) && liveLength(stored, 0, stored.length, nowMs) < 0

/** What a store needs to know to delete expired rows. */
export const rawExpiring: ExpiringRows = {
  start: Uint8Array.of(rawMode),
  end: Uint8Array.of(rawMode + 1),
  tailBytes: storedTailBytes,
  isExpired: ({ key, value }, nowMs) => key[0] === rawMode && !isTxnValueKey(key.length) && isExpired(value, nowMs),
}

/** The largest plain TTL in a Raft entry. A larger value v encodes a `roundedDown` TTL of 2^32 - v. */
export const entryTtlMax = 0xf000_0000

/**
 * Encodes, for a Raft entry, a TTL that counts from the start of the current second, as in TiKV. A TTL too large for that encoding is
 * shortened by a second instead.
 */
export const roundedDown = (ttlSeconds: number): number =>
  2 ** 32 - ttlSeconds > entryTtlMax ? 2 ** 32 - ttlSeconds : ttlSeconds - 1

/** When a value written at `nowMs` expires. Unless the TTL is `roundedDown`, that is never early, and less than a second late. */
export const expiryAt = (nowMs: number, ttlSeconds: number): number =>
  ttlSeconds === 0
    ? 0
    : ttlSeconds > entryTtlMax
      ? Math.floor(nowMs / 1000) + 2 ** 32 - ttlSeconds
      : Math.ceil(nowMs / 1000) + ttlSeconds

/** Whole seconds left of a live value, at least 1; 0 = no expiry. @param round  TiKV counts the current second as left */
export function ttlLeft(stored: Uint8Array, nowMs: number, round = Math.floor): number {
  const expiry = expiryOf(stored)
  return expiry === 0 ? 0 : Math.max(1, round(expiry - nowMs / 1000))
}
