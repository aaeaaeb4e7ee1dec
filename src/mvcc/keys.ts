import { toHex } from '../common/encoding/bytes.js'
import { BadRecordError } from '../common/errors.js'
import { decodeBytes } from '../common/encoding/memcomparable.js'
import { tsBytes, writeTs } from '../common/keys/ts-codec.js'
import type { Ts } from '../common/ids.js'
import { recordBytes } from './record-bytes.js'

/**
 * The layout of a key's records (Percolator §2.2). The *engine key* is the memcomparable encoding of the user key:
 *
 *   CF lock     engine key                  → Lock       at most one
 *   CF write    engine key ‖ commit ts      → Write      newest first
 *   CF default  engine key ‖ start ts       → value      of a Write or Lock that does not hold it inline
 */
export function versionKey(engineKey: Uint8Array, ts: Ts, allocate = recordBytes): Uint8Array {
  const key = allocate(engineKey.length + tsBytes)
  key.set(engineKey)
  writeTs(key, engineKey.length, ts)
  return key
}

/** Like versionKey, for a timestamp that is already encoded in `source` at `at`. */
export function versionKeyOfBytes(engineKey: Uint8Array, source: Uint8Array, at: number): Uint8Array {
  const key = recordBytes(engineKey.length + tsBytes)
  key.set(engineKey)
  for (let i = 0; i < tsBytes; i++) key[engineKey.length + i] = source[at + i]!
  return key
}

/** An upper bound of this key's versions that is below all versions of the next key. */
export function afterVersions(engineKey: Uint8Array): Uint8Array {
  const key = recordBytes(engineKey.length + tsBytes + 1).fill(0xff)
  key.set(engineKey)
  return key
}

/** The bound of a scan of versions. An ingest's range ends just after its last key, which is before the versions of that key. */
export function versionBound(end: Uint8Array): Uint8Array {
  const taken = decodeBytes(end)?.taken ?? end.length
  return taken < end.length ? afterVersions(end.subarray(0, taken)) : end
}

/** Strips the timestamp from a version key. @returns a view @throws BadRecordError */
export function engineKeyOfVersion(key: Uint8Array): Uint8Array {
  if (key.length <= tsBytes) throw new BadRecordError(`not a version key: ${toHex(key)}`)
  return key.subarray(0, key.length - tsBytes)
}

/** The inverse of encodeBytes. @throws BadRecordError */
export function userKey(engineKey: Uint8Array): Uint8Array {
  const decoded = decodeBytes(engineKey)
  if (decoded?.taken !== engineKey.length) throw new BadRecordError(`not an engine key: ${toHex(engineKey)}`)
  return decoded.plain
}
