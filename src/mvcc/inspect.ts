import type { Ts } from '../common/ids.js'
import { encodeBytes } from '../common/encoding/memcomparable.js'
import { readTs, tsBytes, tsMax } from '../common/keys/ts-codec.js'
import { Cf, type Row } from '../engine/api.js'
import { afterVersions, versionKey } from './keys.js'
import { decodeLock, type Lock } from './lock.js'
import type { RecordSource } from './source.js'
import { bytesText, describeLock, describeWrite, tsText } from './text.js'
import { decodeWrite, type Write } from './write.js'

/** All records of one key, newest first, for `ctl mvcc` and TiKV's MvccGetByKey. */
export interface KeyInspection {
  readonly key: Uint8Array
  readonly lock: Lock | undefined
  readonly writes: readonly { readonly commitTs: Ts; readonly write: Write }[]
  /** The key's values in CF default. */
  readonly values: readonly { readonly startTs: Ts; readonly value: Uint8Array }[]
  /** Whether the key has more versions than were returned. */
  readonly more: boolean
}

const pageBytes = 4 << 20

/** A key's undecoded records. The row keys end with the timestamp. */
export interface StoredVersions {
  readonly lock: Uint8Array | undefined
  readonly writes: readonly Row[]
  readonly values: readonly Row[]
  readonly more: boolean
}

export function inspectKey(source: RecordSource, key: Uint8Array, versionsMax: number): KeyInspection {
  const engineKey = encodeBytes(key)
  const lock = source.get(Cf.Lock, engineKey)
  const range = {
    start: versionKey(engineKey, tsMax),
    end: afterVersions(engineKey),
    rowsMax: versionsMax,
    bytesMax: pageBytes,
  }
  const writes = source.scan({ cf: Cf.Write, ...range })
  const values = source.scan({ cf: Cf.Default, ...range })
  return decodeInspection(key, { lock, writes: writes.rows, values: values.rows, more: writes.more || values.more })
}

export function decodeInspection(key: Uint8Array, { lock, writes, values, more }: StoredVersions): KeyInspection {
  const tsOf = (row: Row): Ts => readTs(row.key, row.key.length - tsBytes)
  return {
    key,
    lock: lock && decodeLock(lock),
    writes: writes.map(row => ({ commitTs: tsOf(row), write: decodeWrite(row.value) })),
    values: values.map(row => ({ startTs: tsOf(row), value: row.value })),
    more,
  }
}

/** Formats an inspection with one line per record. */
export function describeInspection({ key, lock, writes, values, more }: KeyInspection): string {
  const name = bytesText(key)
  const lines = lock === undefined ? [] : [`${name} lock ${describeLock(lock)}`]
  for (const { commitTs, write } of writes) lines.push(`${name} write@${tsText(commitTs)} ${describeWrite(write)}`)
  for (const { startTs, value } of values) lines.push(`${name} value@${tsText(startTs)} ${value.length} bytes`)
  if (more) lines.push(`${name} …`)
  return lines.join('\n')
}
