import { compareBytes } from '../common/encoding/bytes.js'
import type { Ts } from '../common/ids.js'
import { isTsZeroAt, tsBytes, tsMax } from '../common/keys/ts-codec.js'
import { Cf, type Row } from '../engine/api.js'
import { afterVersions, versionKey, versionKeyOfBytes } from './keys.js'
import type { RecordSource } from './source.js'
import { checkWrite, lastChangeAt, readLastChange, shortValueOf, writeStartTsAt, WriteType } from './write.js'
import { typeOf } from './record-bytes.js'

/**
 * What to prefetch of one key before a command runs. The lock is always read. The addon serves many of these in one call, and
 * `prefetch` is the reference implementation.
 */
export interface KeyRead {
  /** The user key. */
  readonly key: Uint8Array
  readonly engineKey: Uint8Array
  /** The start timestamp of the command's transaction. */
  readonly startTs: Ts
  readonly withVersions: boolean
  /** Which value to read from CF default: that of the newest Put or Delete, if it has one there, or the one with this start ts. */
  readonly value: 'none' | 'newest' | Ts
}

/** The prefetched records of one key. The bytes are borrowed until the command has run. */
export interface KeyMemory {
  readonly lock: Uint8Array | undefined
  /** The key's relevant commit records; undefined if they were not requested. */
  readonly versions: KeyVersions | undefined
  /** The requested row of CF default. Its key ends with the start timestamp. */
  readonly value: Row | undefined
}

/**
 * The few commit records of a key that can affect a transaction. One pass finds them, newest first, and stops below the start
 * timestamp as soon as `data` is known. The row keys end with the commit timestamp. Several fields may refer to one record.
 */
export interface KeyVersions {
  readonly newest: Row | undefined
  /** The newest record that is not a Rollback. */
  readonly newestCommit: Row | undefined
  /** The newest Put or Delete. A last-change pointer may lead to it without reading the records in between. */
  readonly data: Row | undefined
  /** The estimated number of records from the newest up to and including `data`. */
  readonly versionsToData: number
  /** The transaction's own commit or rollback record. */
  readonly own: Row | undefined
  /** The newest record at or below the transaction's start timestamp. */
  readonly atStart: Row | undefined
  /** The oldest Put or Delete above the transaction's start timestamp. */
  readonly dataAfterStart: Row | undefined
}

export const prefetch = (source: RecordSource, reads: readonly KeyRead[]): KeyMemory[] =>
  reads.map(read => fetchKey(source, read))

function fetchKey(source: RecordSource, read: KeyRead): KeyMemory {
  const { engineKey } = read
  const versions = read.withVersions ? fetchVersions(source, read) : undefined
  const isLong =
    versions?.data !== undefined &&
    versions.data.value[0] === WriteType.Put &&
    shortValueOf(versions.data.value) === undefined
  const valueKey =
    typeof read.value === 'bigint'
      ? versionKey(engineKey, read.value)
      : read.value === 'newest' && isLong
        ? versionKeyOfBytes(engineKey, versions.data!.value, writeStartTsAt)
        : undefined
  return { lock: source.get(Cf.Lock, engineKey), versions, value: valueKey && rowAt(source, Cf.Default, valueKey) }
}

type Mutable<T> = { -readonly [Name in keyof T]: T[Name] }

function fetchVersions(source: RecordSource, { engineKey, startTs }: KeyRead): KeyVersions {
  const found: Mutable<KeyVersions> = {
    newest: undefined,
    newestCommit: undefined,
    data: undefined,
    versionsToData: 0,
    own: undefined,
    atStart: undefined,
    dataAfterStart: undefined,
  }
  const start = versionKey(engineKey, startTs)
  for (const row of versionsOf(source, engineKey)) {
    const record = row.value
    checkWrite(record)
    const type = typeOf(record)
    const isData = type === WriteType.Put || type === WriteType.Delete
    const isAbove = compareBytes(row.key, start) < 0
    found.newest ??= row
    if (type !== WriteType.Rollback) found.newestCommit ??= row
    if (found.data === undefined) found.versionsToData++
    if (isData) found.data ??= row
    if (isData && isAbove) found.dataAfterStart = row
    if (isOf(record, start, engineKey.length)) found.own = row
    if (isAbove) continue
    found.atStart ??= row
    if (found.data !== undefined) break
    const at = lastChangeAt(record)
    if (at < 0) continue
    if (!isTsZeroAt(record, at)) found.data = rowAt(source, Cf.Write, versionKeyOfBytes(engineKey, record, at))
    found.versionsToData += readLastChange(record, at).versions
    break
  }
  return found
}

function isOf(record: Uint8Array, start: Uint8Array, at: number): boolean {
  for (let i = 0; i < tsBytes; i++) if (record[writeStartTsAt + i] !== start[at + i]) return false
  return true
}

const versionsBytesMax = 1 << 20

function* versionsOf(source: RecordSource, engineKey: Uint8Array): Generator<Row, void> {
  const end = afterVersions(engineKey)
  let start = versionKey(engineKey, tsMax)
  for (let rowsMax = 1; ; rowsMax = Math.min(rowsMax * 4, 64)) {
    const page = source.scan({ cf: Cf.Write, start, end, rowsMax, bytesMax: versionsBytesMax })
    yield* page.rows
    if (!page.more) return
    const last = page.rows.at(-1)!.key
    start = new Uint8Array(last.length + 1)
    start.set(last)
  }
}

function rowAt(source: RecordSource, cf: Cf, key: Uint8Array): Row | undefined {
  const value = source.get(cf, key)
  return value && { key, value }
}
