/** Validates the rows of KvReplay, and converts them to engine records. All functions are pure. */
import { compareBytes, emptyBytes, toHex } from '../../common/encoding/bytes.js'
import type { PackedRows, Row } from '../../common/encoding/rows.js'
import type { RequestError } from '../../common/errors.js'
import type { RequestRange } from '../../common/keys/request-range.js'
import { encodeIngestNote, type IngestHistory } from '../../meta/files/ingest-history.js'
import { mayHide, type ReplayedDeletes } from '../../meta/files/replayed-deletes.js'
import { isCommitKind, replayHeadBytes, ReplayKind, replayRowsMax } from '../../meta/files/replayed-rows.js'
import type { Ts } from '../../common/ids.js'
import { isTxnValueKey } from '../../common/keys/row-kinds.js'
import { laterTs, readTs, tsBytes, tsMax, tsZero } from '../../common/keys/ts-codec.js'
import { Cf } from '../../engine/api.js'
import { BatchWriter } from '../../engine/batch-writer.js'
import { afterVersions, engineKeyOfVersion, versionKey } from '../../mvcc/keys.js'
import { unknownChange } from '../../mvcc/last-change.js'
import { encodeWrite, newWrite, shortValueBytesMax, WriteType } from '../../mvcc/write.js'
import { ApplyOp } from '../../store/api.js'
import { isIngestKey } from '../limits.js'

/** The validated rows of one request. */
export interface Replayed {
  readonly rows: readonly Row[]
  /** The range that covers all versions and locks of the rows' keys. */
  readonly span: RequestRange
  readonly oldestTs: Ts
  /** The latest of all commit and start timestamps. */
  readonly newestTs: Ts
}

const groupBytes = 9

/** The length of the key that an engine key encodes; 0 if the bytes are not one whole encoding. */
function plainLength(key: Uint8Array, length: number): number {
  for (let at = groupBytes - 1; at < length - 1; at += groupBytes) if (key[at] !== 0xff) return 0
  const padding = 0xff - key[length - 1]!
  if (padding === 0 || padding >= groupBytes) return 0
  for (let at = length - 1 - padding; at < length - 1; at++) if (key[at] !== 0) return 0
  return (length / groupBytes) * (groupBytes - 1) - padding
}

function mistakeOf({ key, value }: Row): string | undefined {
  if (
    key.length <= tsBytes ||
    !isTxnValueKey(key.length) ||
    !isIngestKey(plainLength(key, key.length - tsBytes), key[0])
  )
    return 'its key is not an encoded transactional key with a timestamp'
  const kind = value[0]
  if (kind === ReplayKind.value) return undefined
  const isSound =
    kind === ReplayKind.put
      ? value.length >= replayHeadBytes
      : kind === ReplayKind.removeValue
        ? value.length === 1
        : (kind === ReplayKind.delete || kind === ReplayKind.longPut) && value.length === replayHeadBytes
  return isSound ? undefined : 'its value has an unknown kind, or the wrong length for its kind'
}

const invalid = ({ key }: Row, mistake: string): RequestError => ({
  kind: 'InvalidArgument',
  reason: `cannot replay the row ${toHex(key.subarray(0, 64))}: ${mistake}`,
})

/** @param packed  not empty */
export function checkReplayed(packed: PackedRows): Replayed | RequestError {
  if (packed.length > replayRowsMax)
    return { kind: 'LimitExceeded', limit: 'batchKeysMax', actual: packed.length, max: replayRowsMax }
  const rows = packed.unpack()
  let smallest = rows[0]!.key
  let largest = rows[0]!.key
  let oldestTs = tsMax
  let newestTs = tsZero
  for (const row of rows) {
    const mistake = mistakeOf(row)
    if (mistake !== undefined) return invalid(row, mistake)
    const { key, value } = row
    const ts = readTs(key, key.length - tsBytes)
    const startTs = isCommitKind(value[0]!) ? readTs(value, 1) : ts
    const latest = laterTs(ts, startTs)
    if (ts === tsZero || startTs === tsZero || latest === tsMax) return invalid(row, 'a timestamp is 0 or the maximum')
    if (ts < oldestTs) oldestTs = ts
    if (latest > newestTs) newestTs = latest
    if (compareBytes(key, largest) > 0) largest = key
    else if (compareBytes(key, smallest) < 0) smallest = key
  }
  const last = engineKeyOfVersion(largest)
  const span = { start: engineKeyOfVersion(smallest), end: afterVersions(last), last, single: false }
  return { rows, span, oldestTs, newestTs }
}

const commitTsOf = ({ key }: Row): Ts => readTs(key, key.length - tsBytes)

/** @returns undefined if no row is a Delete */
export function deletesOf({ rows }: Replayed, pauseTs: Ts): ReplayedDeletes | undefined {
  const deletes = rows.filter(({ value }) => value[0] === ReplayKind.delete)
  if (deletes.length === 0) return undefined
  const keys = deletes.map(({ key }) => engineKeyOfVersion(key)).sort(compareBytes)
  const newestTs = deletes.map(commitTsOf).reduce(laterTs)
  return { pauseTs, start: keys[0]!, end: afterVersions(keys.at(-1)!), newestTs }
}

/** Whether a Put is older than a Delete whose pause has ended, so that GC may have collected it. */
export function mayRevive({ rows }: Replayed, pauseTs: Ts, history: IngestHistory): boolean {
  const isPut = ({ value }: Row): boolean => value[0] === ReplayKind.put || value[0] === ReplayKind.longPut
  return (history.deletes ?? [])
    .filter(deletes => deletes.pauseTs !== pauseTs || deletes.pauseTs !== history.gcPauseTs)
    .some(deletes => rows.some(row => isPut(row) && mayHide(deletes, row.key, commitTsOf(row))))
}

/** The records of one Raft entry. The first pauses the region's GC, so no replica has the versions without the pause. */
export function replayRecords(
  { rows, oldestTs }: Replayed,
  pause: { readonly pauseTs: Ts; readonly deletes: ReplayedDeletes | undefined },
): Uint8Array {
  const writer = new BatchWriter()
  writer.add(ApplyOp.NoteIngest, Cf.Default, emptyBytes, encodeIngestNote({ kind: 'pause', ...pause, oldestTs }))
  for (const { key, value } of rows) {
    const kind = value[0]
    if (kind === ReplayKind.value) writer.put(Cf.Default, key, value.subarray(1))
    else if (kind === ReplayKind.removeValue) writer.del(Cf.Default, key)
    else {
      const startTs = readTs(value, 1)
      const own = kind === ReplayKind.put ? value.subarray(replayHeadBytes) : undefined
      const isLong = own !== undefined && own.length > shortValueBytesMax
      if (isLong) writer.put(Cf.Default, versionKey(engineKeyOfVersion(key), startTs), own)
      const type = kind === ReplayKind.delete ? WriteType.Delete : WriteType.Put
      writer.put(Cf.Write, key, encodeWrite(newWrite(type, startTs, isLong ? undefined : own, unknownChange, 0n)))
    }
  }
  return writer.view()
}
