/** Sends logged changes to the leaders of their regions, with KvReplay. */
import { assert } from '../../common/assert.js'
import { compareBytes } from '../../common/encoding/bytes.js'
import { PackedRows, rowHeaderBytes } from '../../common/encoding/rows.js'
import { writeU32 } from '../../common/encoding/u32.js'
import { isBeforeEnd } from '../../common/keys/key-range.js'
import { replayBytesAim, replayHeadBytes, ReplayKind, replayRowsMax } from '../../meta/files/replayed-rows.js'
import { tsBytes, writeTs } from '../../common/keys/ts-codec.js'
import type { LoggedChange } from '../../logbackup/format/entries.js'
import type { ClusterLink } from '../cluster-link.js'
import { inLanes } from './log-folder.js'

const rowBytesOf = ({ key, value }: LoggedChange): number =>
  rowHeaderBytes + key.length + tsBytes + replayHeadBytes + value.length

/** The rows of the changes from `first` on that fit one request to a region; at least one. */
function batchOf(changes: readonly LoggedChange[], first: number, regionEnd: Uint8Array): PackedRows {
  let end = first + 1
  let size = rowBytesOf(changes[first]!)
  for (const limit = Math.min(changes.length, first + replayRowsMax); end < limit; end++) {
    const change = changes[end]!
    if (size + rowBytesOf(change) > replayBytesAim) break
    if (!isBeforeEnd(change.key, regionEnd)) break
    size += rowBytesOf(change)
  }
  const bytes = new Uint8Array(size)
  for (let index = first, at = 0; index < end; index++) {
    const { key, commitTs, isDelete, value } = changes[index]!
    writeU32(bytes, at, key.length + tsBytes)
    writeU32(bytes, at + 4, replayHeadBytes + value.length)
    bytes.set(key, at + rowHeaderBytes)
    at = writeTs(bytes, at + rowHeaderBytes + key.length, commitTs)
    bytes[at] = isDelete ? ReplayKind.delete : ReplayKind.put
    // A log may have a change twice, with different start timestamps. With the commit timestamp, both make the same rows.
    at = writeTs(bytes, at + 1, commitTs)
    bytes.set(value, at)
    at += value.length
  }
  return new PackedRows(bytes, end - first)
}

export interface WriteOptions {
  /** The number of requests in flight. */
  readonly lanes: number
  /** Awaited after each request. */
  readonly pace?: (bytes: number) => Promise<void>
}

/**
 * No transaction may have used the keys since their range was destroyed, and GC must be paused.
 * @param changes  with ascending keys
 * @throws KarstError
 */
export function writeChanges(
  link: Pick<ClusterLink, 'call'>,
  changes: readonly LoggedChange[],
  { lanes, pace }: WriteOptions,
): Promise<void> {
  assert(
    changes.every(({ key }, at) => at === 0 || compareBytes(changes[at - 1]!.key, key) < 0),
    'the changes of a round have ascending, distinct keys',
  )
  const runLength = Math.ceil(changes.length / lanes)
  const runs = Array.from({ length: lanes }, (_, lane) => changes.slice(lane * runLength, (lane + 1) * runLength))
  return inLanes(runs.values(), lanes, async run => {
    for (let first = 0, rows = PackedRows.of([]); first < run.length; first += rows.length) {
      // A retry may find another region, so each attempt cuts its own batch.
      await link.call('KvReplay', 'idempotentWrite', run[first]!.key, (context, { region }) => {
        rows = batchOf(run, first, region.endKey)
        return { context, rows, isRangeUnused: true, isResumable: false }
      })
      await pace?.(rows.bytes.length)
    }
  })
}
