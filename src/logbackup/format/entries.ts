/** The entries in the parts of a log file, in TiKV's encoding. docs/design/log-backup.md describes it. */
import { compareBytes, emptyBytes, textKey } from '../../common/encoding/bytes.js'
import type { Row } from '../../common/encoding/rows.js'
import { readU32, writeSized, writeU32 } from '../../common/encoding/u32.js'
import type { Ts } from '../../common/ids.js'
import { containsKey, type KeyRange } from '../../common/keys/key-range.js'
import { readTs, tsBytes, tsMax, tsZero, writeTs } from '../../common/keys/ts-codec.js'
import { damaged } from './codec.js'

/** TiKV keeps a value of up to this size in its commit record, and a longer one in the column family `default`. */
export const shortValueBytesMax = 255

/** One committed version. */
export interface LoggedChange {
  /** Memcomparable, without a timestamp. */
  readonly key: Uint8Array
  readonly startTs: Ts
  readonly commitTs: Ts
  readonly isDelete: boolean
  /** Empty for a delete. */
  readonly value: Uint8Array
}

export interface CommitRecord {
  readonly type: 'put' | 'delete' | 'lock' | 'rollback'
  readonly startTs: Ts
  /** Undefined for a put whose value is in the column family `default`. */
  readonly shortValue: Uint8Array | undefined
}

const putTag = 0x50
const deleteTag = 0x44
const shortValueTag = 0x76
const recordTypes: Readonly<Record<number, CommitRecord['type']>> = {
  [putTag]: 'put',
  [deleteTag]: 'delete',
  0x4c: 'lock',
  0x52: 'rollback',
}

/** The entries of an uncompressed part, as views of it. @throws LogFormatError */
export function* entriesOf(part: Uint8Array): Generator<Row, void> {
  let at = 0
  const sized = (): Uint8Array => {
    const end = at + 4 <= part.length ? at + 4 + readU32(part, at) : Infinity
    if (end > part.length) throw damaged(`the entry at byte ${at} of a part is cut off`)
    const bytes = part.subarray(at + 4, end)
    at = end
    return bytes
  }
  while (at < part.length) yield { key: sized(), value: sized() }
}

/** Splits an entry's key into the memcomparable key and its timestamp. @throws LogFormatError */
export function splitVersionKey(versionKey: Uint8Array): { readonly key: Uint8Array; readonly ts: Ts } {
  const at = versionKey.length - tsBytes
  if (at <= 0) throw damaged(`a key of ${versionKey.length} bytes has no timestamp`)
  return { key: versionKey.subarray(0, at), ts: readTs(versionKey, at) }
}

/**
 * Decodes TiKV's commit record. It ignores the tagged fields that may follow the short value, because they describe the source's
 * other records or the origin of the transaction.
 * @throws LogFormatError
 */
export function decodeCommitRecord(record: Uint8Array): CommitRecord {
  const type = recordTypes[record[0] ?? 0]
  if (type === undefined) throw damaged(`a commit record has the unknown type ${record[0] ?? 'none'}`)
  let at = 1
  let startTs = 0n
  for (let shift = 0n, isLast = false; !isLast; shift += 7n) {
    const byte = record[at++]
    if (byte === undefined || shift > 63n) throw damaged('the start timestamp of a commit record is malformed')
    startTs |= BigInt(byte & 0x7f) << shift
    isLast = byte < 0x80
  }
  if (startTs > tsMax) throw damaged('the start timestamp of a commit record is malformed')
  if (record[at] !== shortValueTag) return { type, startTs: startTs as Ts, shortValue: undefined }
  const end = at + 2 + (record[at + 1] ?? 0)
  if (end > record.length) throw damaged('the value in a commit record is cut off')
  return { type, startTs: startTs as Ts, shortValue: record.subarray(at + 2, end) }
}

/**
 * Joins the commit records of one file of karst with their long values. That does not work for TiKV's files, where a long value may
 * be in any earlier file.
 * @param writeParts  uncompressed, like `defaultParts`
 * @param range  the other keys are skipped, so their long values need not be there
 * @throws LogFormatError
 */
export function* changesOf(
  writeParts: readonly Uint8Array[],
  defaultParts: readonly Uint8Array[],
  range?: KeyRange,
): Generator<LoggedChange, void> {
  const longValues = new Map<string, Uint8Array>()
  for (const part of defaultParts) for (const { key, value } of entriesOf(part)) longValues.set(textKey(key), value)
  const suffix = new Uint8Array(tsBytes)
  for (const part of writeParts) {
    for (const entry of entriesOf(part)) {
      const { key, ts: commitTs } = splitVersionKey(entry.key)
      if (range !== undefined && !containsKey(range, key)) continue
      const { type, startTs, shortValue } = decodeCommitRecord(entry.value)
      if (type !== 'put' && type !== 'delete') continue
      let value = type === 'delete' ? emptyBytes : shortValue
      if (value === undefined) {
        writeTs(suffix, 0, startTs)
        value = longValues.get(textKey(key) + textKey(suffix))
      }
      if (value === undefined) throw damaged(`the long value of the commit at ${commitTs} is missing`)
      yield { key, startTs, commitTs, isDelete: type === 'delete', value }
    }
  }
}

/** The longest commit record without its value: the type, a varint, and the value's tag and length. */
const recordHeadBytesMax = 13
const twoTo28 = 1n << 28n

/** Writes the varint of a 64-bit number from two parts that fit a double, because each operation on a bigint allocates. */
function writeVarint(target: Uint8Array, from: number, value: bigint): number {
  let at = from
  let low = Number(value % twoTo28)
  let high = Number(value / twoTo28)
  for (let groups = 1; ; groups++) {
    const bits = low % 0x80
    low = (low - bits) / 0x80
    if (groups === 4) [low, high] = [high, 0]
    const isLast = low === 0 && high === 0
    target[at++] = isLast ? bits : bits | 0x80
    if (isLast) return at
  }
}

/** Builds the entries of one part, and the bounds that its metadata has. */
export class PartWriter {
  #bytes = new Uint8Array(256)
  #lowestAt = 0
  #highestAt = 0
  length = 0
  entries = 0
  minTs = tsMax
  maxTs = tsZero
  /** The lowest start timestamp of the entries. */
  minStartTs = tsMax

  get plain(): Uint8Array {
    return this.#bytes.subarray(0, this.length)
  }
  /** The lowest key, with its timestamp. */
  get startKey(): Uint8Array {
    return this.#keyAt(this.#lowestAt)
  }
  get endKey(): Uint8Array {
    return this.#keyAt(this.#highestAt)
  }

  addCommitRecord({ key, startTs, commitTs, isDelete, value }: LoggedChange): void {
    const isShort = !isDelete && value.length <= shortValueBytesMax
    const lengthAt = this.#addKey(key, commitTs, startTs, recordHeadBytesMax + (isShort ? value.length : 0))
    const bytes = this.#bytes
    bytes[lengthAt + 4] = isDelete ? deleteTag : putTag
    let at = writeVarint(bytes, lengthAt + 5, startTs)
    if (isShort) {
      bytes[at] = shortValueTag
      bytes[at + 1] = value.length
      bytes.set(value, at + 2)
      at += 2 + value.length
    }
    writeU32(bytes, lengthAt, at - lengthAt - 4)
    this.length = at
  }

  addLongValue({ key, startTs, value }: LoggedChange): void {
    const at = this.#addKey(key, startTs, startTs, value.length)
    this.length = writeSized(this.#bytes, at, value)
  }

  /** Starts an entry, with capacity for its value. @returns the offset of the value's length */
  #addKey(key: Uint8Array, ts: Ts, startTs: Ts, valueBytesMax: number): number {
    const from = this.length
    const needed = from + 8 + key.length + tsBytes + valueBytesMax
    if (needed > this.#bytes.length) {
      const grown = new Uint8Array(Math.max(needed, 2 * this.#bytes.length))
      grown.set(this.plain)
      this.#bytes = grown
    }
    this.#bytes.set(key, writeU32(this.#bytes, from, key.length + tsBytes))
    const end = writeTs(this.#bytes, from + 4 + key.length, ts)
    const added = this.#keyAt(from)
    if (compareBytes(added, this.startKey) < 0) this.#lowestAt = from
    else if (compareBytes(added, this.endKey) > 0) this.#highestAt = from
    if (ts < this.minTs) this.minTs = ts
    if (ts > this.maxTs) this.maxTs = ts
    if (startTs < this.minStartTs) this.minStartTs = startTs
    this.entries++
    return end
  }

  #keyAt(at: number): Uint8Array {
    return this.#bytes.subarray(at + 4, at + 4 + readU32(this.#bytes, at))
  }
}
