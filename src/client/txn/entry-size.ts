import { limits } from '../../common/flow/limits.js'
import { encodedLength } from '../../common/encoding/memcomparable.js'
import { LimitExceededError } from '../errors.js'
import { userKey } from './errors.js'

/** Sizes of the records that a store writes for one large value (mvcc/LAYOUT.md). test/client/limits.test.ts compares them with a store. */
const recordHeaderBytes = 12
const tsBytes = 8
const commitRecordBytes = 11
const lockBytes = 39

/** The raft entry of a put, without the value: the value's record, and a second record with the same key. */
const entryBytes = (key: Uint8Array, secondRecordBytes: number): number =>
  2 * (recordHeaderBytes + encodedLength(key.length)) + tsBytes + secondRecordBytes

function check(key: Uint8Array, valueBytes: number, overheadBytes: number): void {
  const valueBytesMax = limits.entryBytesMax - overheadBytes
  if (valueBytes > valueBytesMax) {
    throw new LimitExceededError('entryBytesMax', key.length + valueBytes, key.length + valueBytesMax, userKey(key))
  }
}

/** Rejects a value that does not fit into a raft entry even in a one-phase commit, the smallest case. */
export function checkPut(key: Uint8Array, valueBytes: number): void {
  check(key, valueBytes, entryBytes(key, tsBytes + commitRecordBytes))
}

const extraLockBytes = { optimistic: 0, pessimistic: tsBytes, flushed: 20 } as const

/** Rejects a value that does not fit into a raft entry together with its lock, which contains the primary key. */
export function checkLockedPut(
  key: Uint8Array,
  valueBytes: number,
  primary: Uint8Array,
  kind: keyof typeof extraLockBytes,
): void {
  check(key, valueBytes, entryBytes(key, lockBytes + primary.length + extraLockBytes[kind]))
}
