import { assert } from '../common/assert.js'
import { toHex } from '../common/encoding/bytes.js'
import { BadRecordError } from '../common/errors.js'
import type { Ts } from '../common/ids.js'
import { readTs, readU64, tsBytes, tsZero, writeTs, writeU64 } from '../common/keys/ts-codec.js'
import { readBigU32, writeBigU32 } from '../common/encoding/u32.js'
import { unknownChange, type LastChange } from './last-change.js'
import { recordBytes, shortValueBytesOf, typeOf, writeHead } from './record-bytes.js'

export const WriteType = { Put: 1, Delete: 2, Lock: 3, Rollback: 4 } as const
export type WriteType = (typeof WriteType)[keyof typeof WriteType]

/** The largest value stored inline. Longer values go to CF default, where they are written once but cost a second look-up. */
export const shortValueBytesMax = 1_024

/** A commit record: what the transaction `startTs` did to the key at the commit ts in the record's own key. */
export interface Write {
  readonly type: WriteType
  readonly startTs: Ts
  /** The inline value. A Put without one has its value in CF default under startTs. */
  readonly shortValue: Uint8Array | undefined
  /** For a Rollback: a later rollback must not delete this record. */
  readonly isProtected: boolean
  /**
   * Set if the transaction whose start ts equals this record's commit ts was rolled back. Its Rollback record would have the
   * same key, so the two share this record. Only async commit produces such equal timestamps; PD never does.
   */
  readonly hasOverlappedRollback: boolean
  /**
   * Set when hasOverlappedRollback was added to an existing record: the commit ts of the next newer Put or Delete at that time,
   * or 0 if there was none. A lagging replica may apply the rewrite after its GC deleted the record, which would restore it. A
   * reader that finds this record as the newest, although the fence is at or below its timestamp, must treat it as deleted.
   */
  readonly gcFence: Ts | undefined
  readonly lastChange: LastChange
  readonly txnSource: bigint
}

/** The layout (LAYOUT.md): type u8, flags u8, short value's length u8, start ts, short value, then the optional fields in flag order. */
export const writeStartTsAt = 3
export const writeValueAt = writeStartTsAt + tsBytes

const flag = { shortValue: 1, overlappedRollback: 2, protected: 4, gcFence: 8, lastChange: 16, txnSource: 32 } as const
const flagsMax = 63

export function newWrite(
  type: WriteType,
  startTs: Ts,
  shortValue: Uint8Array | undefined,
  lastChange: LastChange,
  txnSource: bigint,
): Write {
  return {
    type,
    startTs,
    shortValue,
    isProtected: false,
    hasOverlappedRollback: false,
    gcFence: undefined,
    lastChange,
    txnSource,
  }
}

export const newRollback = (startTs: Ts, isProtected: boolean): Write => ({
  type: WriteType.Rollback,
  startTs,
  shortValue: undefined,
  isProtected,
  hasOverlappedRollback: false,
  gcFence: undefined,
  lastChange: unknownChange,
  txnSource: 0n,
})

/** Puts and Deletes change what a reader sees; Locks and Rollbacks do not. */
export const isDeleteRecord = (record: Uint8Array): boolean => record[0] === WriteType.Delete
export const isData = (write: Write): boolean => write.type === WriteType.Put || write.type === WriteType.Delete

function flagsOf(write: Write): number {
  return (
    (write.shortValue === undefined ? 0 : flag.shortValue) |
    (write.hasOverlappedRollback ? flag.overlappedRollback : 0) |
    (write.isProtected ? flag.protected : 0) |
    (write.gcFence === undefined ? 0 : flag.gcFence) |
    (write.lastChange.versions === 0 ? 0 : flag.lastChange) |
    (write.txnSource === 0n ? 0 : flag.txnSource)
  )
}

const tailBytes = (flags: number): number =>
  (flags & flag.gcFence ? tsBytes : 0) + (flags & flag.lastChange ? tsBytes + 4 : 0) + (flags & flag.txnSource ? 8 : 0)

/** @returns owned bytes, unless `allocate` lends them */
export function encodeWrite(write: Write, allocate = recordBytes): Uint8Array {
  const flags = flagsOf(write)
  const valueBytes = write.shortValue?.length ?? 0
  assert(valueBytes <= shortValueBytesMax, 'a short value')
  const record = allocate(writeValueAt + valueBytes + tailBytes(flags))
  writeHead(record, write.type, flags, valueBytes)
  let at = writeTs(record, writeStartTsAt, write.startTs)
  if (write.shortValue !== undefined) record.set(write.shortValue, at)
  at += valueBytes
  if (write.gcFence !== undefined) at = writeTs(record, at, write.gcFence)
  if (write.lastChange.versions !== 0) at = writeLastChange(record, at, write.lastChange)
  if (write.txnSource !== 0n) writeU64(record, at, write.txnSource)
  return record
}

export function writeLastChange(record: Uint8Array, at: number, change: LastChange): number {
  const behind = writeTs(record, at, change.ts)
  return writeBigU32(record, behind, Math.min(change.versions, 0xffff_ffff))
}

export const readLastChange = (record: Uint8Array, at: number): LastChange => ({
  ts: readTs(record, at),
  versions: readBigU32(record, at + tsBytes),
})

/** Decodes a commit record. Its short value is a view of `record`. @throws BadRecordError */
export function decodeWrite(record: Uint8Array): Write {
  checkWrite(record)
  const flags = record[1]!
  const valueEnd = writeValueAt + shortValueBytesOf(record)
  let at = valueEnd
  let gcFence: Ts | undefined
  let lastChange = unknownChange
  if (flags & flag.gcFence) {
    gcFence = readTs(record, at)
    at += tsBytes
  }
  if (flags & flag.lastChange) {
    lastChange = readLastChange(record, at)
    at += tsBytes + 4
  }
  return {
    type: typeOf(record) as WriteType,
    startTs: readTs(record, writeStartTsAt),
    shortValue: flags & flag.shortValue ? record.subarray(writeValueAt, valueEnd) : undefined,
    isProtected: (flags & flag.protected) !== 0,
    hasOverlappedRollback: (flags & flag.overlappedRollback) !== 0,
    gcFence,
    lastChange,
    txnSource: flags & flag.txnSource ? readU64(record, at) : 0n,
  }
}

/** Validates the type, flags and length of an encoded commit record. @throws BadRecordError */
export function checkWrite(record: Uint8Array): void {
  const type = typeOf(record)
  const flags = record[1] ?? 0
  const isSane =
    record.length >= writeValueAt &&
    type >= WriteType.Put &&
    type <= WriteType.Rollback &&
    flags <= flagsMax &&
    record.length === writeValueAt + shortValueBytesOf(record) + tailBytes(flags)
  if (!isSane) throw new BadRecordError(`not a write record: ${toHex(record.subarray(0, 32))}`)
}

/**
 * @param write   the newest record at or below `readTs`
 * @returns       true if GC had deleted the record and a late rewrite restored it (Write.gcFence)
 */
export const isBehindFence = (write: Write, readTs: Ts): boolean =>
  write.gcFence !== undefined && write.gcFence !== tsZero && write.gcFence <= readTs

// ---- Accessors for encoded records. Loops over rows use them to avoid creating objects and bigints. ----

/** @returns a view of the commit record's inline value, or undefined if the value is in CF default */
export const shortValueOf = (record: Uint8Array): Uint8Array | undefined =>
  record[1]! & flag.shortValue ? record.subarray(writeValueAt, writeValueAt + shortValueBytesOf(record)) : undefined

export const hasOverlappedRollback = (record: Uint8Array): boolean => (record[1]! & flag.overlappedRollback) !== 0

/** The offset of the GC fence, or -1. */
export const gcFenceAt = (record: Uint8Array): number =>
  record[1]! & flag.gcFence ? writeValueAt + shortValueBytesOf(record) : -1

/** The offset of the last-change pointer, or -1. */
export const lastChangeAt = (record: Uint8Array): number =>
  record[1]! & flag.lastChange
    ? writeValueAt + shortValueBytesOf(record) + (record[1]! & flag.gcFence ? tsBytes : 0)
    : -1
