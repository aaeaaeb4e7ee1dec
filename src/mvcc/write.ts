import { assert } from '../common/assert.js'
import { toHex } from '../common/bytes.js'
import { BadRecordError } from '../common/errors.js'
import type { Ts } from '../common/ids.js'
import { readTs, readU64, tsBytes, tsZero, writeTs, writeU64 } from '../common/ts-codec.js'
import { readBigU32, writeBigU32 } from '../common/u32.js'
import { unknownChange } from './last-change.js'
import type { LastChange } from './last-change.js'
import { recordBytes, shortValueBytesOf, typeOf, writeHead } from './record-bytes.js'

export const WriteType = { Put: 1, Delete: 2, Lock: 3, Rollback: 4 } as const
export type WriteType = (typeof WriteType)[keyof typeof WriteType]

/** Longer values stand in CF default: they are written once, and found by a second look. */
export const shortValueBytesMax = 1_024
/** What nodes without the feature `kilobyteValues` can read. */
export const oldShortValueBytesMax = 255

/** A commit record: what the transaction `startTs` did to the key at the commit ts in the record's own key. */
export interface Write {
  readonly type: WriteType
  readonly startTs: Ts
  /** Put without it: the value is in CF default under startTs. */
  readonly shortValue: Uint8Array | undefined
  /** Of a Rollback: a later one does not take it away. */
  readonly isProtected: boolean
  /**
   * The transaction whose start ts is this record's commit ts was rolled back. Its own record would have had this very
   * place, so that the two share it. Async commit makes such equal timestamps, PD never does.
   */
  readonly hasOverlappedRollback: boolean
  /**
   * Set when that mark was put on a record that stood already, because a late replica may apply this after its GC took
   * the record away: the commit ts of the next newer Put or Delete then, 0 if there was none. A reader who finds this
   * record as the newest, though the fence is at or below his ts, looks at a ghost.
   */
  readonly gcFence: Ts | undefined
  readonly lastChange: LastChange
  readonly txnSource: bigint
}

/** LAYOUT.md: type u8, flags u8, short value's length u8, start ts, short value, and what the flags name, in their order. */
export const writeStartTsAt = 3
export const writeValueAt = writeStartTsAt + tsBytes

const flag = { shortValue: 1, overlappedRollback: 2, protected: 4, gcFence: 8, lastChange: 16, txnSource: 32 } as const
const flagsMax = 63

export function newWrite(
  type: WriteType, startTs: Ts, shortValue: Uint8Array | undefined, lastChange: LastChange, txnSource: bigint,
): Write {
  return {
    type, startTs, shortValue, isProtected: false, hasOverlappedRollback: false, gcFence: undefined, lastChange, txnSource,
  }
}

export const newRollback = (startTs: Ts, isProtected: boolean): Write => ({
  type: WriteType.Rollback, startTs, shortValue: undefined, isProtected, hasOverlappedRollback: false, gcFence: undefined,
  lastChange: unknownChange, txnSource: 0n,
})

/** Puts and Deletes change what a reader sees; Locks and Rollbacks do not. */
export const isData = (write: Write): boolean => write.type === WriteType.Put || write.type === WriteType.Delete

function flagsOf(write: Write): number {
  return (write.shortValue === undefined ? 0 : flag.shortValue) | (write.hasOverlappedRollback ? flag.overlappedRollback : 0) |
    (write.isProtected ? flag.protected : 0) | (write.gcFence === undefined ? 0 : flag.gcFence) |
    (write.lastChange.versions === 0 ? 0 : flag.lastChange) | (write.txnSource === 0n ? 0 : flag.txnSource)
}

const tailBytes = (flags: number): number =>
  (flags & flag.gcFence ? tsBytes : 0) + (flags & flag.lastChange ? tsBytes + 4 : 0) + (flags & flag.txnSource ? 8 : 0)

/** @returns owned bytes */
export function encodeWrite(write: Write): Uint8Array {
  const flags = flagsOf(write)
  const valueBytes = write.shortValue?.length ?? 0
  assert(valueBytes <= shortValueBytesMax, 'a short value')
  const record = recordBytes(writeValueAt + valueBytes + tailBytes(flags))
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
  ts: readTs(record, at), versions: readBigU32(record, at + tsBytes),
})

/** The short value is a view. @throws BadRecordError */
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
    type: typeOf(record) as WriteType, startTs: readTs(record, writeStartTsAt),
    shortValue: flags & flag.shortValue ? record.subarray(writeValueAt, valueEnd) : undefined,
    isProtected: (flags & flag.protected) !== 0, hasOverlappedRollback: (flags & flag.overlappedRollback) !== 0,
    gcFence, lastChange, txnSource: flags & flag.txnSource ? readU64(record, at) : 0n,
  }
}

/** @throws BadRecordError */
export function checkWrite(record: Uint8Array): void {
  const type = typeOf(record)
  const flags = record[1] ?? 0
  const isSane = record.length >= writeValueAt && type >= WriteType.Put && type <= WriteType.Rollback && flags <= flagsMax &&
    record.length === writeValueAt + shortValueBytesOf(record) + tailBytes(flags)
  if (!isSane) throw new BadRecordError(`not a write record: ${toHex(record.subarray(0, 32))}`)
}

/**
 * @param write   the newest record at or below `readTs`
 * @returns       false: GC took it away long ago and the rewriting of a late replica brought it back
 */
export const isBehindFence = (write: Write, readTs: Ts): boolean =>
  write.gcFence !== undefined && write.gcFence !== tsZero && write.gcFence <= readTs

// ---- Row loops look at the bytes: no object, no bigint. ----

/** @returns a view, or undefined when the value is in CF default */
export const shortValueOf = (record: Uint8Array): Uint8Array | undefined =>
  record[1]! & flag.shortValue ? record.subarray(writeValueAt, writeValueAt + shortValueBytesOf(record)) : undefined

/** Where the gc fence is, or -1. */
export const gcFenceAt = (record: Uint8Array): number => record[1]! & flag.gcFence ? writeValueAt + shortValueBytesOf(record) : -1

/** Where the last change is, or -1. */
export const lastChangeAt = (record: Uint8Array): number =>
  record[1]! & flag.lastChange ? writeValueAt + shortValueBytesOf(record) + (record[1]! & flag.gcFence ? tsBytes : 0) : -1
