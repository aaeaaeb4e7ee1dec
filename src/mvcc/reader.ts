import { assert } from '../common/assert.js'
import { emptyBytes, toHex } from '../common/encoding/bytes.js'
import { BadRecordError } from '../common/errors.js'
import type { Ts } from '../common/ids.js'
import type { KeyError } from '../common/keys/key-error.js'
import { encodeBytes } from '../common/encoding/memcomparable.js'
import { isTsZeroAt, readTs, tsBytes, tsMax, tsZero } from '../common/keys/ts-codec.js'
import { readBigU32 } from '../common/encoding/u32.js'
import { Cf, type Row } from '../engine/api.js'
import { KeyWalk } from './key-walk.js'
import { afterVersions, userKey, versionKey, versionKeyOfBytes } from './keys.js'
import { decodeLock, LockType, lockStartTsAt } from './lock.js'
import type { GetResult, GetRead, ReadAt, ReadRow, ReadStatistics, ScanResult, ScanRead } from './read.js'
import type { RecordSource } from './source.js'
import { newerThanRead, Reader } from './visibility.js'
import { checkWrite, gcFenceAt, lastChangeAt, shortValueOf, writeStartTsAt, WriteType } from './write.js'
import { typeOf } from './record-bytes.js'

/** A reader follows the `lastChange` pointer if it skips at least this many versions. Otherwise it iterates. */
export const lastChangeJumpMin = 8
const versionsBytesMax = 1 << 20

/**
 * The reference implementation of MVCC reads, kept as simple as possible: a scan is a get of each key in its range. The
 * simulator's engine uses it, and tests compare the native reader (native/mvcc/mvcc_reader.cc, mvcc_scan.cc) with it.
 *
 * It does not see memory locks. The caller must check ConcurrencyManager first.
 */
export function readKeys(source: RecordSource, read: GetRead): GetResult {
  const reader = new KeyReader(source, read, false)
  const rows: ReadRow[] = []
  let bytes = 0
  let keysRead = 0
  for (const key of read.keys) {
    const engineKey = encodeBytes(key)
    const row = reader.read(key, engineKey, read.isolation === 'RC' ? undefined : source.get(Cf.Lock, engineKey), true)
    bytes += row?.bytes ?? 0
    if (keysRead > 0 && bytes > read.bytesMax) break
    keysRead++
    if (row !== undefined) rows.push(reader.count(row))
  }
  return { rows, keysRead, statistics: reader.statistics }
}

export function scanKeys(source: RecordSource, read: ScanRead): ScanResult {
  assert(read.rowsMax >= 1, 'a scan asks for at least one row')
  const reader = new KeyReader(source, read, read.keysOnly)
  const walk = new KeyWalk(source, read, read.isolation !== 'RC')
  const rows: ReadRow[] = []
  let bytes = 0
  let visible = 0
  for (let keys = 0; ; keys++) {
    const from = walk.position
    const found = walk.next()
    if (found === undefined) return { rows, resume: undefined, error: undefined, statistics: reader.statistics }
    if (keys === read.keysMax) return { rows, resume: from, error: undefined, statistics: reader.statistics }
    const row = reader.read(userKey(found.engineKey), found.engineKey, found.lock, found.hasVersions)
    if (row === undefined) continue
    if (row.error?.kind === 'WriteConflict')
      return { rows: [], resume: undefined, error: row.error, statistics: reader.statistics }
    if (row.error === undefined && read.sampleStep > 1 && visible++ % read.sampleStep !== 0) continue
    bytes += row.bytes
    if (rows.length > 0 && bytes > read.bytesMax)
      return { rows, resume: from, error: undefined, statistics: reader.statistics }
    rows.push(reader.count(row))
    if (rows.length === read.rowsMax)
      return { rows, resume: walk.position, error: undefined, statistics: reader.statistics }
  }
}

/** Reads keys one by one at the same timestamp. Commit records are read in place; locks are rare enough to be decoded. */
class KeyReader {
  readonly #reader: Reader
  /** The read timestamp, encoded as in a version key. */
  readonly #tsBytes: Uint8Array
  #processedVersions = 0
  #processedVersionsSize = 0
  #totalVersions = 0

  constructor(
    readonly source: RecordSource,
    readonly at: ReadAt,
    readonly keysOnly: boolean,
  ) {
    this.#reader = new Reader(at)
    this.#tsBytes = versionKey(emptyBytes, at.ts)
  }

  get statistics(): ReadStatistics {
    return {
      processedVersions: this.#processedVersions,
      processedVersionsSize: this.#processedVersionsSize,
      totalVersions: this.#totalVersions,
    }
  }

  /** Adds a returned row to the statistics. */
  count(row: ReadRow): ReadRow {
    if (row.error === undefined) {
      this.#processedVersions++
      this.#processedVersionsSize += row.key.length + row.value.length
    }
    return row
  }

  /** @returns undefined when nothing is visible */
  read(
    key: Uint8Array,
    engineKey: Uint8Array,
    lockRecord: Uint8Array | undefined,
    hasVersions: boolean,
  ): ReadRow | undefined {
    if (lockRecord !== undefined) {
      const met = this.#reader.meets(key, decodeLock(lockRecord))
      if (met === 'committed') return this.#committedLock(key, engineKey, lockRecord)
      if (met !== 'pass') return failed(key, met, lockRecord.length)
    }
    if (!hasVersions) return undefined
    const newer = this.at.isolation === 'RcCheckTs' ? this.#newerVersion(key, engineKey) : undefined
    if (newer !== undefined) return failed(key, newer, tsBytes)
    const version = this.#visibleVersion(engineKey)
    if (version === undefined) return undefined
    const commitTs = this.at.needCommitTs ? readTs(version.key, engineKey.length) : undefined
    const value = this.keysOnly
      ? emptyBytes
      : (shortValueOf(version.value) ?? this.#longValue(engineKey, version.value, writeStartTsAt))
    return { key, value, commitTs, error: undefined, bytes: key.length + value.length }
  }

  #committedLock(key: Uint8Array, engineKey: Uint8Array, record: Uint8Array): ReadRow | undefined {
    const lock = decodeLock(record)
    if (lock.type !== LockType.Put) return undefined
    const value = this.keysOnly ? emptyBytes : (lock.shortValue ?? this.#longValue(engineKey, record, lockStartTsAt))
    return { key, value, commitTs: undefined, error: undefined, bytes: key.length + value.length }
  }

  #newerVersion(key: Uint8Array, engineKey: Uint8Array): KeyError | undefined {
    const newest = this.#versionFrom(versionKey(engineKey, tsMax), engineKey)
    if (newest === undefined) return undefined
    const commitTs = readTs(newest.key, engineKey.length)
    return commitTs <= this.at.ts
      ? undefined
      : newerThanRead({ ts: this.at.ts, key, primary: emptyBytes, startTs: tsZero, commitTs })
  }

  /** The newest Put at or below ts, unless a Delete or a fence comes before it. */
  #visibleVersion(engineKey: Uint8Array): Row | undefined {
    let row = this.#versionFrom(versionKeyOfBytes(engineKey, this.#tsBytes, 0), engineKey)
    while (row !== undefined) {
      const record = row.value
      checkWrite(record)
      this.#totalVersions++
      if (this.#isFenced(record)) return undefined
      const type = typeOf(record)
      if (type === WriteType.Put) return row
      if (type === WriteType.Delete) return undefined
      row = this.#olderVersion(row, engineKey)
    }
    return undefined
  }

  /** The next record to examine after a Lock or Rollback record. */
  #olderVersion(row: Row, engineKey: Uint8Array): Row | undefined {
    const at = lastChangeAt(row.value)
    if (at >= 0) {
      if (isTsZeroAt(row.value, at)) return undefined
      const versions = readBigU32(row.value, at + tsBytes)
      if (versions >= lastChangeJumpMin) {
        const key = versionKeyOfBytes(engineKey, row.value, at)
        const value = this.source.get(Cf.Write, key)
        return value && { key, value }
      }
    }
    const behind = new Uint8Array(row.key.length + 1)
    behind.set(row.key)
    return this.#versionFrom(behind, engineKey)
  }

  #versionFrom(start: Uint8Array, engineKey: Uint8Array): Row | undefined {
    const page = this.source.scan({
      cf: Cf.Write,
      start,
      end: afterVersions(engineKey),
      rowsMax: 1,
      bytesMax: versionsBytesMax,
    })
    return page.rows[0]
  }

  /** isBehindFence on an encoded record: true if its GC fence is set and at or below the read timestamp. */
  #isFenced(record: Uint8Array): boolean {
    const at = gcFenceAt(record)
    if (at < 0 || isTsZeroAt(record, at)) return false
    for (let i = 0; i < tsBytes; i++) {
      const difference = record[at + i]! - this.#tsBytes[i]!
      if (difference !== 0) return difference > 0
    }
    return true
  }

  #longValue(engineKey: Uint8Array, record: Uint8Array, startTsAt: number): Uint8Array {
    const value = this.source.get(Cf.Default, versionKeyOfBytes(engineKey, record, startTsAt))
    if (value === undefined) throw missingValue(engineKey, readTs(record, startTsAt))
    return value
  }
}

const failed = (key: Uint8Array, error: KeyError, errorBytes: number): ReadRow => ({
  key,
  value: emptyBytes,
  commitTs: undefined,
  error,
  bytes: key.length + errorBytes,
})

export const missingValue = (engineKey: Uint8Array, startTs: Ts): BadRecordError =>
  new BadRecordError(`no value in CF default for ${toHex(engineKey)} at ${startTs}`)
