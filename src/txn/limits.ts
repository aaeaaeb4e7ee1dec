import type { RequestError } from '../common/errors.js'
import { limits, type LimitName } from '../common/flow/limits.js'

/** The length of the keyspace prefix that precedes a client's key on the wire. */
const prefixBytes = 4
const keyBytesMax = limits.keyBytesMax + prefixBytes
/** Range bounds are engine keys, whose encoding takes 9 bytes for every 8. */
const boundBytesMax = Math.ceil(keyBytesMax / 8 + 1) * 9

/** The most keys in one command of a TiKV client. That many of TiDB's keys exceed one Raft entry, which is also TiKV's limit. */
export const unpagedKeysMax = 131_072
/** The most ranges of one KvCheckReads request. */
export const checkedRangesMax = 4_096
/** Limits of one KvInspect response. */
export const versionsMax = 1_024
export const versionsBytesMax = 1 << 20
/** Limits of one ListLockWaits response. */
export const queuesPageMax = 1_024
export const queueWaitersMax = 16

const over = (limit: LimitName, actual: number, max: number): RequestError => ({
  kind: 'LimitExceeded',
  limit,
  actual,
  max,
})

export function checkKeys(
  keys: readonly Uint8Array[],
  countMax: number = limits.batchKeysMax,
): RequestError | undefined {
  if (keys.length === 0) return { kind: 'InvalidArgument', reason: 'the request has no keys' }
  if (keys.length > countMax) return over('batchKeysMax', keys.length, countMax)
  for (const key of keys) {
    if (key.length === 0) return { kind: 'InvalidArgument', reason: 'a key is empty' }
    if (key.length > keyBytesMax) return over('keyBytesMax', key.length, keyBytesMax)
  }
  return undefined
}

/** The first byte of a transactional key: TiDB's `m` and `t`, or `x` before a keyspace. */
const txnModes: readonly unknown[] = [0x6d, 0x74, 0x78]

export const isIngestKey = (length: number, firstByte: unknown): boolean =>
  length > 0 && length <= keyBytesMax && txnModes.includes(firstByte)

export const checkIngestKeys = (keys: readonly Uint8Array[]): RequestError | undefined =>
  checkKeys(keys) ??
  (keys.every(key => txnModes.includes(key[0]))
    ? undefined
    : { kind: 'InvalidArgument', reason: 'a key must start with x, m or t' })

export function checkBounds(...bounds: readonly Uint8Array[]): RequestError | undefined {
  const tooLong = bounds.find(bound => bound.length > boundBytesMax)
  return tooLong && over('keyBytesMax', tooLong.length, boundBytesMax)
}

export const checkRows = (rowsMax: number): RequestError | undefined =>
  rowsMax >= 1 && rowsMax <= limits.scanRowsMax ? undefined : over('scanRowsMax', rowsMax, limits.scanRowsMax)
