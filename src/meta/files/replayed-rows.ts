/**
 * The rows of the request KvReplay. A key is an engine key followed by a timestamp, as in the engine. A value starts with
 * its kind:
 *
 *   kind          timestamp in the key   rest of the value
 *   put           commit                 start timestamp, value
 *   delete        commit                 start timestamp
 *   longPut       commit                 start timestamp. The value is a row of its own, in any request
 *   value         start                  value
 *   removeValue   start                  nothing. It removes a value whose transaction was rolled back
 */
import { emptyBytes } from '../../common/encoding/bytes.js'
import { encodeBytes } from '../../common/encoding/memcomparable.js'
import type { Row } from '../../common/encoding/rows.js'
import type { Ts } from '../../common/ids.js'
import { tsBytes, writeTs } from '../../common/keys/ts-codec.js'

export const ReplayKind = { put: 1, delete: 2, longPut: 3, value: 4, removeValue: 5 } as const
export type ReplayKind = (typeof ReplayKind)[keyof typeof ReplayKind]

/** The size of the kind and the start timestamp of a commit record. */
export const replayHeadBytes = 1 + tsBytes
/** A request has at most this many bytes of rows, or one larger row. */
export const replayBytesAim = 1 << 20
export const replayRowsMax = 10_240

export interface ReplayedRecord {
  readonly kind: ReplayKind
  /** The key as the binary protocol has it. */
  readonly key: Uint8Array
  /** The timestamp in the key. */
  readonly ts: Ts
  readonly startTs: Ts
  readonly value?: Uint8Array | undefined
}

export const isCommitKind = (kind: number): boolean => kind <= ReplayKind.longPut

export function replayedRow({ kind, key, ts, startTs, value = emptyBytes }: ReplayedRecord): Row {
  const engineKey = encodeBytes(key)
  const keyBytes = engineKey.length + tsBytes
  const headBytes = isCommitKind(kind) ? replayHeadBytes : 1
  const row = { key: new Uint8Array(keyBytes), value: new Uint8Array(headBytes + value.length) }
  row.key.set(engineKey)
  writeTs(row.key, engineKey.length, ts)
  row.value[0] = kind
  if (isCommitKind(kind)) writeTs(row.value, 1, startTs)
  row.value.set(value, headBytes)
  return row
}
