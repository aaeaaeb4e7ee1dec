import { emptyBytes } from '../common/encoding/bytes.js'
import type { Ts } from '../common/ids.js'
import { limits } from '../common/flow/limits.js'
import { encodeBytes } from '../common/encoding/memcomparable.js'
import { knob } from '../common/knobs.js'
import { Cf, type Row } from '../engine/api.js'
import { versionKey } from './keys.js'
import { decodeLock, LockType } from './lock.js'
import { missingValue } from './reader.js'
import type { RecordSource } from './source.js'

/** Maximum keys read for one response, because keys that miss the cache are read from disk one at a time. */
export const flushedKeys = knob('mvcc.flushed.keys', { usual: 256, least: 1 })

export interface FlushedRows {
  readonly rows: readonly Row[]
  /** How many of the requested keys were read. */
  readonly keysRead: number
}

/**
 * Reads the writes that a large transaction has flushed and no longer buffers (TiKV's BufferBatchGet). Keys that it has not
 * written are omitted, and a deleted key has an empty value. A key that is requested several times is returned each time.
 */
export function readFlushed(
  source: RecordSource,
  keys: readonly Uint8Array[],
  startTs: Ts,
  keysMax = flushedKeys.usual,
): FlushedRows {
  const rows: Row[] = []
  let keysRead = 0
  let bytes = 0
  for (; keysRead < Math.min(keys.length, keysMax); keysRead++) {
    const key = keys[keysRead]!
    const value = flushedValue(source, key, startTs)
    if (value === undefined) continue
    bytes += key.length + value.length
    if (rows.length > 0 && bytes > limits.responseBytesMax) break
    rows.push({ key, value })
  }
  return { rows, keysRead }
}

function flushedValue(source: RecordSource, key: Uint8Array, startTs: Ts): Uint8Array | undefined {
  const engineKey = encodeBytes(key)
  const record = source.get(Cf.Lock, engineKey)
  const lock = record && decodeLock(record)
  if (lock?.startTs !== startTs || lock.generation === 0n) return undefined
  if (lock.type !== LockType.Put) return emptyBytes
  const value = lock.shortValue ?? source.get(Cf.Default, versionKey(engineKey, startTs))
  if (value === undefined) throw missingValue(engineKey, startTs)
  return value
}
