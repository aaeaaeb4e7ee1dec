import { assert } from '../common/assert.js'
import { toHex } from '../common/encoding/bytes.js'
import { BadRecordError, unlessBadRecord } from '../common/errors.js'
import type { Ts } from '../common/ids.js'
import type { LockInfo } from '../common/keys/key-error.js'
import { readTs, readU64, tsBytes, tsZero, writeTs, writeU64 } from '../common/keys/ts-codec.js'
import { readBigU32, writeBigU32 } from '../common/encoding/u32.js'
import { unknownChange, type LastChange } from './last-change.js'
import { recordBytes, shortValueBytesOf, typeOf, writeHead } from './record-bytes.js'
import { readLastChange, shortValueBytesMax, writeLastChange, type WriteType } from './write.js'

/** The first three types are prewritten locks. A commit turns each into the Write of the same type. */
export const LockType = { Put: 1, Delete: 2, Lock: 3, Pessimistic: 4 } as const
export type LockType = (typeof LockType)[keyof typeof LockType]

/** What a transaction holds on a key until it is committed or rolled back. */
export interface Lock {
  readonly type: LockType
  /** The key whose lock decides the transaction's outcome. */
  readonly primary: Uint8Array
  readonly startTs: Ts
  /** Milliseconds from the physical part of startTs. After that, any client may roll the transaction back. */
  readonly ttl: bigint
  /** The inline value. A Put without one has its value in CF default under startTs. */
  readonly shortValue: Uint8Array | undefined
  /** Non-zero for a pessimistic transaction. */
  readonly forUpdateTs: Ts
  readonly txnSize: bigint
  /** The transaction will not commit below this, so reads below it ignore the lock. 0: readers cannot push it. */
  readonly minCommitTs: Ts
  readonly useAsyncCommit: boolean
  /** Set only on memory locks. A read of the latest version must not ignore a 1PC lock. */
  readonly useOnePc: boolean
  /** In the primary lock of an async commit: all other keys of the transaction. */
  readonly secondaries: readonly Uint8Array[]
  /** Start timestamps of other transactions that were rolled back on this key while it was locked. One may equal the commit ts. */
  readonly rollbackTs: readonly Ts[]
  readonly lastChange: LastChange
  readonly txnSource: bigint
  /** Fair locking: the lock was granted although the key had a version newer than the request's forUpdateTs. */
  readonly isLockedWithConflict: boolean
  /** The number of the large transaction's flush that wrote this lock, from 1. 0 if no flush wrote it. */
  readonly generation: bigint
  /** Only in a guarded lock: no commit record is written at or below it (txn/actions/commit-floor.ts). */
  readonly floorTs?: Ts | undefined
}

/** LAYOUT.md: type u8, flags u8, short value's length u8, start ts, min commit ts, short value, primary's length u32, primary … */
export const lockStartTsAt = 3
const minCommitTsAt = lockStartTsAt + tsBytes
const valueAt = minCommitTsAt + tsBytes

const flag = {
  shortValue: 1,
  asyncCommit: 2,
  lockedWithConflict: 4,
  forUpdateTs: 8,
  txnSize: 16,
  lastChange: 32,
  rare: 64,
} as const
const flagsMax = 127

/** A floor is stored behind the rollbacks, followed by 0, which is no start timestamp. */
const listedTs = ({ rollbackTs, floorTs }: Lock): readonly Ts[] =>
  floorTs === undefined ? rollbackTs : [...rollbackTs, floorTs, tsZero]

const isRare = (lock: Lock): boolean =>
  lock.txnSource !== 0n || lock.generation !== 0n || lock.rollbackTs.length > 0 || lock.floorTs !== undefined

function flagsOf(lock: Lock): number {
  return (
    (lock.shortValue === undefined ? 0 : flag.shortValue) |
    (lock.useAsyncCommit ? flag.asyncCommit : 0) |
    (lock.isLockedWithConflict ? flag.lockedWithConflict : 0) |
    (lock.forUpdateTs === tsZero ? 0 : flag.forUpdateTs) |
    (lock.txnSize === 0n ? 0 : flag.txnSize) |
    (lock.lastChange.versions === 0 ? 0 : flag.lastChange) |
    (isRare(lock) ? flag.rare : 0)
  )
}

function lockBytes(lock: Lock, flags: number): number {
  let bytes =
    valueAt +
    (lock.shortValue?.length ?? 0) +
    4 +
    lock.primary.length +
    8 +
    (flags & flag.forUpdateTs ? tsBytes : 0) +
    (flags & flag.txnSize ? 8 : 0) +
    (flags & flag.lastChange ? tsBytes + 4 : 0)
  if (flags & flag.rare) bytes += 8 + 8 + 4 + tsBytes * listedTs(lock).length
  if (flags & flag.asyncCommit) {
    bytes += 4
    for (const key of lock.secondaries) bytes += 4 + key.length
  }
  return bytes
}

/** Encodes a lock record into bytes that the caller owns. */
export function encodeLock(lock: Lock): Uint8Array {
  const flags = flagsOf(lock)
  const record = recordBytes(lockBytes(lock, flags))
  const valueBytes = lock.shortValue?.length ?? 0
  assert(valueBytes <= shortValueBytesMax, 'a short value')
  writeHead(record, lock.type, flags, valueBytes)
  let at = writeTs(record, lockStartTsAt, lock.startTs)
  at = writeTs(record, at, lock.minCommitTs)
  if (lock.shortValue !== undefined) record.set(lock.shortValue, at)
  at = writeKey(record, at + valueBytes, lock.primary)
  at = writeU64(record, at, lock.ttl)
  if (flags & flag.forUpdateTs) at = writeTs(record, at, lock.forUpdateTs)
  if (flags & flag.txnSize) at = writeU64(record, at, lock.txnSize)
  if (flags & flag.lastChange) at = writeLastChange(record, at, lock.lastChange)
  if (flags & flag.rare) at = writeRare(record, at, lock)
  if (flags & flag.asyncCommit) {
    at = writeBigU32(record, at, lock.secondaries.length)
    for (const key of lock.secondaries) at = writeKey(record, at, key)
  }
  return record
}

function writeKey(record: Uint8Array, at: number, key: Uint8Array): number {
  const behind = writeBigU32(record, at, key.length)
  record.set(key, behind)
  return behind + key.length
}

function writeRare(record: Uint8Array, at: number, lock: Lock): number {
  at = writeU64(record, at, lock.txnSource)
  at = writeU64(record, at, lock.generation)
  const listed = listedTs(lock)
  at = writeBigU32(record, at, listed.length)
  for (const ts of listed) at = writeTs(record, at, ts)
  return at
}

/** A bounds-checked reader for a lock record, whose length fields may be corrupt. */
class LockReader {
  #at = valueAt
  constructor(readonly record: Uint8Array) {}

  take(bytes: number): number {
    const at = this.#at
    this.#at += bytes
    if (this.#at > this.record.length) throw notALock(this.record)
    return at
  }

  key(): Uint8Array {
    const length = this.count(1)
    const start = this.take(length)
    return this.record.subarray(start, start + length)
  }

  keys(): Uint8Array[] {
    const keys: Uint8Array[] = []
    for (let left = this.count(4); left > 0; left--) keys.push(this.key())
    return keys
  }

  /** Reads a count of items of at least `bytes` each. Checks that they fit, so that a corrupt count cannot cause a huge allocation. */
  count(bytes: number): number {
    const at = this.take(4)
    const count = readBigU32(this.record, at)
    if (count * bytes > this.record.length - this.#at) throw notALock(this.record)
    return count
  }

  end(): void {
    if (this.#at !== this.record.length) throw notALock(this.record)
  }
}

const notALock = (record: Uint8Array): BadRecordError =>
  new BadRecordError(`not a lock record: ${toHex(record.subarray(0, 32))}`)

const noKeys: readonly Uint8Array[] = []
const noTs: readonly Ts[] = []

/** Decodes a lock. Its keys and value are views of `record`. @throws BadRecordError */
export function decodeLock(record: Uint8Array): Lock {
  const type = typeOf(record)
  const flags = record[1] ?? 0
  if (record.length < valueAt || type < LockType.Put || type > LockType.Pessimistic || flags > flagsMax)
    throw notALock(record)
  const reader = new LockReader(record)
  const valueBytes = shortValueBytesOf(record)
  const value = reader.take(valueBytes)
  const primary = reader.key()
  const ttl = readU64(record, reader.take(8))
  const forUpdateTs = flags & flag.forUpdateTs ? readTs(record, reader.take(tsBytes)) : tsZero
  const txnSize = flags & flag.txnSize ? readU64(record, reader.take(8)) : 0n
  const lastChange = flags & flag.lastChange ? readLastChange(record, reader.take(tsBytes + 4)) : unknownChange
  const txnSource = flags & flag.rare ? readU64(record, reader.take(8)) : 0n
  const generation = flags & flag.rare ? readU64(record, reader.take(8)) : 0n
  const listed =
    flags & flag.rare ? Array.from({ length: reader.count(tsBytes) }, () => readTs(record, reader.take(tsBytes))) : noTs
  const secondaries = flags & flag.asyncCommit ? reader.keys() : noKeys
  reader.end()
  const lock = {
    type: type as LockType,
    primary,
    startTs: readTs(record, lockStartTsAt),
    ttl,
    shortValue: flags & flag.shortValue ? record.subarray(value, value + valueBytes) : undefined,
    forUpdateTs,
    txnSize,
    minCommitTs: readTs(record, minCommitTsAt),
    useAsyncCommit: (flags & flag.asyncCommit) !== 0,
    useOnePc: false,
    secondaries,
    rollbackTs: listed,
    lastChange,
    txnSource,
    isLockedWithConflict: (flags & flag.lockedWithConflict) !== 0,
    generation,
  }
  const hasFloor = listed.length > 1 && listed.at(-1) === tsZero
  return hasFloor ? { ...lock, rollbackTs: listed.slice(0, -2), floorTs: listed.at(-2) } : lock
}

/** The floor of an encoded lock, if it is guarded. Most records need not be decoded for that. */
export function floorTsOf(record: Uint8Array): Ts | undefined {
  const flags = record[1] ?? 0
  if (!(flags & flag.rare) || record.length < valueAt) return undefined
  if (!(flags & flag.asyncCommit) && readTs(record, record.length - tsBytes) !== tsZero) return undefined
  return unlessBadRecord(() => decodeLock(record).floorTs)
}

/** Creates a lock, with defaults for the optional fields. */
export const newLock = (fields: Pick<Lock, 'type' | 'primary' | 'startTs' | 'ttl'> & Partial<Lock>): Lock => ({
  type: fields.type,
  primary: fields.primary,
  startTs: fields.startTs,
  ttl: fields.ttl,
  shortValue: fields.shortValue,
  forUpdateTs: fields.forUpdateTs ?? tsZero,
  txnSize: fields.txnSize ?? 0n,
  minCommitTs: fields.minCommitTs ?? tsZero,
  useAsyncCommit: fields.useAsyncCommit ?? false,
  useOnePc: fields.useOnePc ?? false,
  secondaries: fields.secondaries ?? noKeys,
  rollbackTs: fields.rollbackTs ?? noTs,
  lastChange: fields.lastChange ?? unknownChange,
  txnSource: fields.txnSource ?? 0n,
  isLockedWithConflict: fields.isLockedWithConflict ?? false,
  generation: fields.generation ?? 0n,
  ...(fields.floorTs !== undefined && { floorTs: fields.floorTs }),
})

export const longerTtl = (left: bigint, right: bigint): bigint => (left > right ? left : right)

const infoTypes = { 1: 'Put', 2: 'Del', 3: 'Lock', 4: 'PessimisticLock' } as const

export const lockInfo = (key: Uint8Array, lock: Lock): LockInfo => ({
  primaryLock: lock.primary,
  lockVersion: lock.startTs,
  key,
  lockTtl: lock.ttl,
  txnSize: lock.txnSize,
  lockType: infoTypes[lock.type],
  lockForUpdateTs: lock.forUpdateTs,
  useAsyncCommit: lock.useAsyncCommit,
  minCommitTs: lock.minCommitTs,
  secondaries: lock.secondaries,
  ...(lock.floorTs !== undefined && { isGuarded: true }),
})

/** The type of the commit record for a prewritten lock. */
export function writeTypeOf(type: LockType): WriteType {
  assert(type !== LockType.Pessimistic, 'a pessimistic lock is no change')
  return type as WriteType
}

/** The `minCommitTs` of an encoded lock, if it belongs to an async commit. */
export const asyncMinCommitTsOf = (record: Uint8Array): Ts | undefined =>
  record[1]! & flag.asyncCommit ? readTs(record, minCommitTsAt) : undefined
