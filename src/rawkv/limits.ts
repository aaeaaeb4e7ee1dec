import { compareBytes } from '../common/encoding/bytes.js'
import type { RequestError } from '../common/errors.js'
import { limits } from '../common/flow/limits.js'
import { keyHeaderBytes, keyLengthAt, type PackedKeys } from '../common/encoding/packed-keys.js'
import { knob, type KnobValues } from '../common/knobs.js'
import { keyspaceMax, keyspaceOf, rawMode, spaceEnd, wirePrefixBytes } from './codec.js'

/** The longest TTL: about 68 years, so that expiry times fit into every language's integers. */
export const ttlSecondsMax = 0x7fff_ffff

/** A bound may be one byte longer than a key, to express "just after the longest key". */
export const boundBytesMax = limits.keyBytesMax + 1

/**
 * The work that one request may do in one event-loop iteration, about a millisecond. A scan's response ends there and sets
 * `more`. A batch with more keys is read on a read thread.
 */
export const turnKnobs = {
  rowsMax: knob('rawkv.scan.rows', { usual: 1_024, least: 1 }),
  bytesMax: knob('rawkv.scan.bytes', { usual: 1 << 20, least: 1 }),
  keysMax: knob('rawkv.batch-get.inline-keys', { usual: 256, least: 0 }),
}
export type TurnLimits = KnobValues<typeof turnKnobs>

const invalid = (reason: string): RequestError => ({ kind: 'InvalidArgument', reason })

const exceeded = (limit: string, actual: number, max: number): RequestError => ({
  kind: 'LimitExceeded',
  limit,
  actual,
  max,
})

/** Whether the user key is empty, which karst's own API could not tell from "unbounded". API V1's keyspaces allow it, as in TiKV. */
export function isUnstorableEmptyKey(key: Uint8Array): boolean {
  const keyspace = key.length === wirePrefixBytes ? keyspaceOf(key) : undefined
  return keyspace !== undefined && keyspace !== keyspaceMax - 1
}

/** @param key a wire key */
export function checkKey(key: Uint8Array): RequestError | undefined {
  if (keyspaceOf(key) === undefined && spaceEnd(key) === undefined)
    return invalid('a raw key must start with `r` and a keyspace of 3 bytes')
  if (isUnstorableEmptyKey(key)) return invalid('the empty key cannot be stored')
  const userBytes = key.length - wirePrefixBytes
  return userBytes > limits.keyBytesMax ? exceeded('keyBytesMax', userBytes, limits.keyBytesMax) : undefined
}

/** Runs checkKey on each key, without creating an object per key. */
export function checkKeys({ bytes, length }: PackedKeys): RequestError | undefined {
  for (let i = 0, at = 0; i < length; i++) {
    const from = at + keyHeaderBytes
    const keyBytes = keyLengthAt(bytes, at)
    at = from + keyBytes
    if (bytes[from] === rawMode && keyBytes > wirePrefixBytes && keyBytes <= wirePrefixBytes + limits.keyBytesMax)
      continue
    const refusal = checkKey(bytes.subarray(from, at))
    if (refusal) return refusal
  }
  return undefined
}

/** [start, end) within one keyspace; `start` may be the bare prefix, `end` empty or the next keyspace's prefix. */
export function checkRange(start: Uint8Array, end: Uint8Array): RequestError | undefined {
  const last = spaceEnd(start)
  if (last === undefined) return invalid('a range must start with `r` and a keyspace of 3 bytes')
  const longest = Math.max(start.length, end.length) - wirePrefixBytes
  if (longest > boundBytesMax) return exceeded('keyBytesMax', longest, limits.keyBytesMax)
  if (end.length === 0) return undefined
  if (compareBytes(end, last) > 0) return invalid('a range must end within the keyspace it starts in')
  return undefined
}

export function checkTtl(ttlSeconds: number): RequestError | undefined {
  if (!Number.isInteger(ttlSeconds) || ttlSeconds < 0) return invalid('a TTL is a whole number of seconds, 0 = none')
  return ttlSeconds > ttlSecondsMax ? exceeded('ttlSecondsMax', ttlSeconds, ttlSecondsMax) : undefined
}

/** @param bytes the size of one request's packed records */
export function checkEntry(bytes: number): RequestError | undefined {
  return bytes > limits.entryBytesMax ? exceeded('entryBytesMax', bytes, limits.entryBytesMax) : undefined
}

export function checkBatch(keys: number): RequestError | undefined {
  if (keys === 0) return invalid('the batch is empty')
  return keys > limits.batchKeysMax ? exceeded('batchKeysMax', keys, limits.batchKeysMax) : undefined
}

export function checkRows(rowsMax: number): RequestError | undefined {
  if (!Number.isInteger(rowsMax) || rowsMax < 1) return invalid('rowsMax must be a whole number of at least 1')
  return rowsMax > limits.scanRowsMax ? exceeded('scanRowsMax', rowsMax, limits.scanRowsMax) : undefined
}

/** The error for a batch whose values do not fit into one response. The client should request fewer keys. */
export const responseTooLarge = (bytes: number): RequestError =>
  exceeded('responseBytesMax', bytes, limits.responseBytesMax)
