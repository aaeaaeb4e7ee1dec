import { compareBytes, copyBytes, emptyBytes, textKey } from '../common/bytes.js'
import type { Ts } from '../common/ids.js'
import { PackedRows } from '../common/rows.js'
import { readTs, tsBytes, tsPrevious, tsZero, writeU64 } from '../common/ts-codec.js'
import { readU32 } from '../common/u32.js'
import { BatchOp, Cf } from '../engine/api.js'
import { engineKeyOfVersion, userKey } from './keys.js'
import { decodeWrite, isData, WriteType } from './write.js'
import { typeOf } from './record-bytes.js'

/** One version of one key, as who watches is told of it. */
export interface Change {
  readonly engineKey: Uint8Array
  readonly commitTs: Ts
  /** Of the transaction: a long value stands under it in CF default. */
  readonly startTs: Ts
  /** undefined: a put whose value has not been read yet. Empty for a delete. */
  readonly value: Uint8Array | undefined
  readonly isDelete: boolean
  /** The value that has not been read is in the commit record, and has this length. Absent: it is in CF default. */
  readonly shortValueBytes?: number
}

/** All changes up to there are known, in the order of timestamps, then of keys. An empty key: all of that timestamp. */
export interface Cursor {
  readonly ts: Ts
  readonly key: Uint8Array
}

export const afterAll = (ts: Ts): Cursor => ({ ts, key: emptyBytes })

/** Is the change behind the cursor, so that it is still to be told? */
export const isAfter = ({ commitTs, engineKey }: Pick<Change, 'commitTs' | 'engineKey'>, { ts, key }: Cursor): boolean =>
  commitTs > ts || (commitTs === ts && key.length > 0 && compareBytes(engineKey, key) > 0)

/** Whoever can read at this timestamp can be told all that is behind the cursor. */
export const neededTs = ({ ts, key }: Cursor): Ts => key.length === 0 ? ts : tsPrevious(ts)

export const compareChanges = (left: Change, right: Change): number =>
  left.commitTs === right.commitTs ? compareBytes(left.engineKey, right.engineKey) : left.commitTs < right.commitTs ? -1 : 1

const overheadBytes = 64
export const changeBytes = ({ engineKey, value }: Change): number => overheadBytes + engineKey.length + (value?.length ?? 0)

/** @param versionKey  of CF write. @returns undefined: readers see nothing of it. Bytes are views */
export function changeOf(versionKey: Uint8Array, record: Uint8Array): Change | undefined {
  if (typeOf(record) !== WriteType.Put && typeOf(record) !== WriteType.Delete) return undefined
  const write = decodeWrite(record)
  if (!isData(write)) return undefined
  const { startTs, shortValue, type } = write
  return {
    engineKey: engineKeyOfVersion(versionKey), commitTs: readTs(versionKey, versionKey.length - tsBytes), startTs,
    value: type === WriteType.Delete ? emptyBytes : shortValue, isDelete: type === WriteType.Delete,
  }
}

/**
 * Rows whose keys are as clients know them, and whose values begin with a kind (1: put, 2: delete) and the commit timestamp, 8 bytes
 * big-endian. In one piece: who is told the same is sent the same bytes.
 */
export const packChanges = (changes: readonly Change[]): PackedRows =>
  PackedRows.of(changes.map(({ engineKey, commitTs, value = emptyBytes, isDelete }) => {
    const bytes = new Uint8Array(changeHeaderBytes + value.length)
    bytes[0] = isDelete ? 2 : 1
    writeU64(bytes, 1, commitTs)
    bytes.set(value, changeHeaderBytes)
    return { key: userKey(engineKey), value: bytes }
  }))

export const changeHeaderBytes = 9

/** Some of what is behind a cursor, in order, and the cursor to go on from. */
export interface Part {
  readonly changes: readonly Change[]
  readonly next: Cursor
}

/** As many of the changes as fit into one response. @param end  the cursor after all of them */
export function firstPart(changes: readonly Change[], end: Cursor, bytesMax: number): Part {
  let bytes = 0
  for (const [at, change] of changes.entries()) {
    bytes += changeBytes(change)
    if (bytes >= bytesMax) return { changes: changes.slice(0, at + 1), next: { ts: change.commitTs, key: change.engineKey } }
  }
  return { changes, next: end }
}

/**
 * The latest changes of a region, for those who watch it: committed ones wait until nothing can be committed before them any more. What is
 * older than `floor` is not here. Bounded: the oldest go first.
 */
export class ChangeLog {
  readonly #bytesMax: number
  /** Not final yet. By key and timestamp: a record may be written again. */
  #waiting = new Map<string, Change>()
  #waitingBytes = 0
  #final: Change[] = []
  #finalBytes = 0
  /** undefined: nobody knows yet since when all are here. */
  #floor: Cursor | undefined
  #mark = tsZero

  constructor(bytesMax: number) { this.#bytesMax = bytesMax }

  get hasBegun(): boolean { return this.#floor !== undefined }
  /** Whatever was applied before this was made is committed at `from` or below. */
  begin(from: Ts): void { this.#floor ??= afterAll(from) }

  /** Up to there everything is final. */
  get mark(): Ts { return this.#mark }
  /** May something be committed that is not final? Of the time before it began nobody knows. */
  get isPending(): boolean { return this.#waiting.size > 0 || this.#floor === undefined || this.#mark < this.#floor.ts }
  get bytes(): number { return this.#waitingBytes + this.#finalBytes }
  /** More is committed than can be held: begin anew. */
  get isOverfull(): boolean { return this.#waitingBytes > this.#bytesMax }

  /** Records of an entry of the region's log; borrowed. */
  apply(records: Uint8Array): void {
    for (let at = 0; at < records.length;) {
      const keyAt = at + 12
      const valueAt = keyAt + readU32(records, at + 4)
      const end = valueAt + readU32(records, at + 8)
      const isCommit = records[at + 1] === Cf.Write && records[at] === BatchOp.Put
      if (isCommit) this.#add(records.subarray(keyAt, valueAt), records.subarray(valueAt, end))
      at = end
    }
  }

  #add(versionKey: Uint8Array, record: Uint8Array): void {
    const change = changeOf(versionKey, record)
    if (change === undefined || change.commitTs <= this.#mark) return
    const name = textKey(versionKey)
    if (this.#waiting.has(name)) return
    const own = { ...change, engineKey: copyBytes(change.engineKey), value: change.value && copyBytes(change.value) }
    this.#waiting.set(name, own)
    this.#waitingBytes += changeBytes(own)
  }

  /** No transaction can still commit at or below `ts`. @returns the changes that this makes final, in order */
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
    while (this.#finalBytes > this.#bytesMax && gone < this.#final.length) this.#finalBytes -= changeBytes(this.#final[gone++]!)
    if (gone === 0) return due
    const { commitTs, engineKey } = this.#final[gone - 1]!
    if (this.#floor !== undefined && isAfter({ commitTs, engineKey }, this.#floor)) this.#floor = { ts: commitTs, key: engineKey }
    this.#final = this.#final.slice(gone)
    return due
  }

  /** Can who has come so far go on from here? */
  reaches({ ts, key }: Cursor): boolean {
    const floor = this.#floor
    if (floor === undefined) return false
    if (ts !== floor.ts) return ts > floor.ts
    return key.length === 0 || (floor.key.length > 0 && compareBytes(key, floor.key) >= 0)
  }

  /** What is final behind a cursor that it reaches, of [start, end): empty end is no bound. @returns with the cursor to go on from */
  after(cursor: Cursor, start: Uint8Array, end: Uint8Array, bytesMax: number): Part {
    const changes: Change[] = []
    let bytes = 0
    for (let at = this.#firstAfter(cursor); at < this.#final.length; at++) {
      const change = this.#final[at]!
      const { engineKey, commitTs } = change
      if (compareBytes(engineKey, start) < 0 || (end.length > 0 && compareBytes(engineKey, end) >= 0)) continue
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
