import { compareBytes, copyBytes, emptyBytes, textKey } from '../common/encoding/bytes.js'
import type { Ts } from '../common/ids.js'
import { PackedRows } from '../common/encoding/rows.js'
import { isBeforeEnd } from '../common/keys/key-range.js'
import { readTs, tsBytes, tsPrevious, tsZero, writeU64 } from '../common/keys/ts-codec.js'
import { readU32 } from '../common/encoding/u32.js'
import { BatchOp, batchRecordHeaderBytes, Cf } from '../engine/api.js'
import { engineKeyOfVersion, userKey, versionKey } from './keys.js'
import { decodeWrite, isData, WriteType } from './write.js'
import { typeOf } from './record-bytes.js'

/** One committed version of a key. */
export interface Change {
  readonly engineKey: Uint8Array
  readonly commitTs: Ts
  /** The transaction's start timestamp, under which a long value is stored in CF default. */
  readonly startTs: Ts
  /** The value: empty for a delete, and undefined for a put whose value has not been read yet. */
  readonly value: Uint8Array | undefined
  readonly isDelete: boolean
  /** Set if the unread value is inline in the commit record: its length. Otherwise the value is in CF default. */
  readonly shortValueBytes?: number
  readonly txnSource: bigint
  /** A rollback has written the commit record again. If the record is being applied, it is not a new change. */
  readonly isRewritten: boolean
}

/** A position in the change stream, which is ordered by commit timestamp and then by key. An empty key is after all keys of `ts`. */
export interface Cursor {
  readonly ts: Ts
  readonly key: Uint8Array
}

export const afterAll = (ts: Ts): Cursor => ({ ts, key: emptyBytes })

/** Whether the change comes after the cursor, so that it has not been delivered yet. */
export const isAfter = (
  { commitTs, engineKey }: Pick<Change, 'commitTs' | 'engineKey'>,
  { ts, key }: Cursor,
): boolean => commitTs > ts || (commitTs === ts && key.length > 0 && compareBytes(engineKey, key) > 0)

/** The timestamp that must still be readable in order to deliver all changes after the cursor. */
export const neededTs = ({ ts, key }: Cursor): Ts => (key.length === 0 ? ts : tsPrevious(ts))

export const compareChanges = (left: Change, right: Change): number =>
  left.commitTs === right.commitTs
    ? compareBytes(left.engineKey, right.engineKey)
    : left.commitTs < right.commitTs
      ? -1
      : 1

const overheadBytes = 64
export const changeBytes = ({ engineKey, value }: Change): number =>
  overheadBytes + engineKey.length + (value?.length ?? 0)

/** Decodes a row of CF write, without copying bytes. @returns undefined unless it is a Put or a Delete */
export function changeOf(key: Uint8Array, record: Uint8Array): Change | undefined {
  if (typeOf(record) !== WriteType.Put && typeOf(record) !== WriteType.Delete) return undefined
  const write = decodeWrite(record)
  if (!isData(write)) return undefined
  const { startTs, shortValue, type, txnSource, gcFence } = write
  return {
    engineKey: engineKeyOfVersion(key),
    commitTs: readTs(key, key.length - tsBytes),
    startTs,
    value: type === WriteType.Delete ? emptyBytes : shortValue,
    isDelete: type === WriteType.Delete,
    txnSource,
    isRewritten: gcFence !== undefined,
  }
}

/** The changes that a Raft entry's records commit. The records are borrowed, and each change owns its bytes. */
// Hot path: measure changes with bench feed.
export function commitsIn(records: Uint8Array): Change[] {
  const changes: Change[] = []
  for (let at = 0; at < records.length;) {
    const keyAt = at + batchRecordHeaderBytes
    const keyBytes = readU32(records, at + 4)
    const end = keyAt + keyBytes + readU32(records, at + 8)
    if (records[at + 1] === Cf.Write && records[at] === BatchOp.Put) {
      const row = copyBytes(records.subarray(keyAt, end))
      const change = changeOf(row.subarray(0, keyBytes), row.subarray(keyBytes))
      if (change !== undefined) changes.push(change)
    }
    at = end
  }
  return changes
}

/**
 * Encodes changes as rows with user keys. Each value starts with a kind (1: put, 2: delete) and the commit timestamp, 8 bytes
 * big-endian. The rows form one buffer, which watchers of the same changes can share.
 */
export const packChanges = (changes: readonly Change[]): PackedRows =>
  PackedRows.of(
    changes.map(({ engineKey, commitTs, value = emptyBytes, isDelete }) => {
      const bytes = new Uint8Array(changeHeaderBytes + value.length)
      bytes[0] = isDelete ? 2 : 1
      writeU64(bytes, 1, commitTs)
      bytes.set(value, changeHeaderBytes)
      return { key: userKey(engineKey), value: bytes }
    }),
  )

export const changeHeaderBytes = 9

/** A page of changes, in order, and the cursor for the next page. */
export interface Part {
  readonly changes: readonly Change[]
  readonly next: Cursor
}

/** The leading changes that fit into one response. @param end  the cursor after all of the changes */
export function firstPart(changes: readonly Change[], end: Cursor, bytesMax: number): Part {
  let bytes = 0
  for (const [at, change] of changes.entries()) {
    bytes += changeBytes(change)
    if (bytes >= bytesMax)
      return { changes: changes.slice(0, at + 1), next: { ts: change.commitTs, key: change.engineKey } }
  }
  return { changes, next: end }
}

/**
 * A bounded buffer of a region's recent changes, for watchers. A committed change becomes final, and is delivered, once no
 * transaction can commit before it. The oldest changes are evicted first, and those up to `floor` are not in the buffer.
 */
export class ChangeLog {
  /** Changes that are not final yet. Indexed by key and timestamp, because a commit record may be written twice. */
  #waiting = new Map<string, Change>()
  #waitingBytes = 0
  #final: Change[] = []
  #finalBytes = 0
  /** The buffer has every change after this cursor. undefined until `begin` is called. */
  #floor: Cursor | undefined
  #mark = tsZero

  constructor(readonly bytesMax: number) {}

  get hasBegun(): boolean {
    return this.#floor !== undefined
  }
  /** @param from  an upper bound of the commit timestamps of all changes that were applied before this buffer was created */
  begin(from: Ts): void {
    this.#floor ??= afterAll(from)
  }

  /** All changes up to this timestamp are final. */
  get mark(): Ts {
    return this.#mark
  }
  /** Whether a committed change may not be final yet. Changes from before `begin` are unknown, so they count until the mark passes it. */
  get isPending(): boolean {
    return this.#waiting.size > 0 || this.#floor === undefined || this.#mark < this.#floor.ts
  }
  get bytes(): number {
    return this.#waitingBytes + this.#finalBytes
  }
  /** Whether the changes that are not final exceed the size limit. The caller must then start a new buffer. */
  get isOverfull(): boolean {
    return this.#waitingBytes > this.bytesMax
  }

  add(changes: readonly Change[]): void {
    for (const change of changes) {
      const name = textKey(versionKey(change.engineKey, change.commitTs))
      if (change.commitTs <= this.#mark || this.#waiting.has(name)) continue
      this.#waiting.set(name, change)
      this.#waitingBytes += changeBytes(change)
    }
  }

  /** Advances the mark to `ts`, at or below which no transaction can still commit. @returns the newly final changes, in order */
  resolve(ts: Ts): readonly Change[] {
    const due: Change[] = []
    for (const [name, change] of this.#waiting) {
      if (change.commitTs > ts) continue
      due.push(change)
      this.#waiting.delete(name)
      this.#waitingBytes -= changeBytes(change)
    }
    for (const change of due.sort(compareChanges)) {
      this.#final.push(change)
      this.#finalBytes += changeBytes(change)
    }
    if (ts > this.#mark) this.#mark = ts
    let gone = 0
    while (this.#finalBytes > this.bytesMax && gone < this.#final.length)
      this.#finalBytes -= changeBytes(this.#final[gone++]!)
    if (gone === 0) return due
    const { commitTs, engineKey } = this.#final[gone - 1]!
    if (this.#floor !== undefined && isAfter({ commitTs, engineKey }, this.#floor))
      this.#floor = { ts: commitTs, key: engineKey }
    this.#final = this.#final.slice(gone)
    return due
  }

  /** Whether the buffer has all changes after the cursor. */
  reaches({ ts, key }: Cursor): boolean {
    const floor = this.#floor
    if (floor === undefined) return false
    if (ts !== floor.ts) return ts > floor.ts
    return key.length === 0 || !isBeforeEnd(key, floor.key)
  }

  /**
   * The final changes in [start, end) after a cursor, and the next cursor. The buffer must have all changes after the cursor.
   * An empty `end` is unbounded.
   */
  after(cursor: Cursor, start: Uint8Array, end: Uint8Array, bytesMax: number): Part {
    const changes: Change[] = []
    let bytes = 0
    for (let at = this.#firstAfter(cursor); at < this.#final.length; at++) {
      const change = this.#final[at]!
      const { engineKey, commitTs } = change
      if (compareBytes(engineKey, start) < 0 || !isBeforeEnd(engineKey, end)) continue
      changes.push(change)
      bytes += changeBytes(change)
      if (bytes >= bytesMax) return { changes, next: { ts: commitTs, key: engineKey } }
    }
    return { changes, next: this.#mark > cursor.ts ? afterAll(this.#mark) : cursor }
  }

  #firstAfter(cursor: Cursor): number {
    let low = 0
    let high = this.#final.length
    while (low < high) {
      const middle = (low + high) >>> 1
      if (isAfter(this.#final[middle]!, cursor)) high = middle
      else low = middle + 1
    }
    return low
  }
}
