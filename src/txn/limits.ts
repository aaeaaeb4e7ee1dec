import type { RequestError } from '../common/errors.js'
import { limits } from '../common/limits.js'
import type { LimitName } from '../common/limits.js'

/** A client's key as it travels: with its keyspace in front. */
const prefixBytes = 4
const keyBytesMax = limits.keyBytesMax + prefixBytes
/** Bounds of ranges are engine keys: 9 bytes for each 8. */
const boundBytesMax = Math.ceil(keyBytesMax / 8 + 1) * 9

export const scanKeysMax = 512
export const scanBytesMax = 1 << 20
export const locksPageMax = 256
export const versionsMax = 1_024
/** Of one answer about waits. */
export const queuesPageMax = 1_024
export const queueWaitersMax = 16

const over = (limit: LimitName, actual: number, max: number): RequestError => ({ kind: 'LimitExceeded', limit, actual, max })

export function checkKeys(keys: readonly Uint8Array[]): RequestError | undefined {
  if (keys.length === 0) return { kind: 'InvalidArgument', reason: 'the request has no keys' }
  if (keys.length > limits.batchKeysMax) return over('batchKeysMax', keys.length, limits.batchKeysMax)
  for (const key of keys) {
    if (key.length === 0) return { kind: 'InvalidArgument', reason: 'a key is empty' }
    if (key.length > keyBytesMax) return over('keyBytesMax', key.length, keyBytesMax)
  }
  return undefined
}

export function checkBounds(...bounds: readonly Uint8Array[]): RequestError | undefined {
  const tooLong = bounds.find(bound => bound.length > boundBytesMax)
  return tooLong && over('keyBytesMax', tooLong.length, boundBytesMax)
}

export const checkRows = (rowsMax: number): RequestError | undefined =>
  rowsMax >= 1 && rowsMax <= limits.scanRowsMax ? undefined : over('scanRowsMax', rowsMax, limits.scanRowsMax)
