/**
 * A region's record of the Deletes that BR has replayed into it (docs/design/replay.md). GC may collect them once their
 * pause has ended. BR does not send them again when it resumes, so an older Put would then bring its row back. The
 * record lets the leader refuse such a Put. All functions are pure.
 */
import type { ByteReader, ByteWriter } from '../../common/encoding/byte-codec.js'
import { compareBytes } from '../../common/encoding/bytes.js'
import { ts, type Ts } from '../../common/ids.js'
import { laterTs } from '../../common/keys/ts-codec.js'

/** The Deletes of one GC pause lie in [start, end) of the engine keys, at or below `newestTs`. */
export interface ReplayedDeletes {
  readonly pauseTs: Ts
  readonly start: Uint8Array
  readonly end: Uint8Array
  readonly newestTs: Ts
}

/** Beyond this many pauses, the oldest records are joined. That can only refuse more. */
const recordsMax = 4

const joined = (earlier: ReplayedDeletes, later: ReplayedDeletes): ReplayedDeletes => ({
  pauseTs: earlier.pauseTs,
  start: compareBytes(earlier.start, later.start) < 0 ? earlier.start : later.start,
  end: compareBytes(earlier.end, later.end) > 0 ? earlier.end : later.end,
  newestTs: laterTs(earlier.newestTs, later.newestTs),
})

/** Returns one record for each pause, oldest first. */
export function coalescedDeletes(all: readonly ReplayedDeletes[]): ReplayedDeletes[] {
  const records: ReplayedDeletes[] = []
  for (const next of [...all].sort((left, right) => Number(left.pauseTs - right.pauseTs)))
    records.push(records.at(-1)?.pauseTs === next.pauseTs ? joined(records.pop()!, next) : next)
  while (records.length > recordsMax) records.splice(0, 2, joined(records[0]!, records[1]!))
  return records
}

/** Whether one of the Deletes may hide a version of the key. */
export const mayHide = ({ start, end, newestTs }: ReplayedDeletes, key: Uint8Array, commitTs: Ts): boolean =>
  commitTs < newestTs && compareBytes(start, key) <= 0 && compareBytes(key, end) < 0

export function writeDeletes(writer: ByteWriter, { pauseTs, start, end, newestTs }: ReplayedDeletes): void {
  writer.u64(pauseTs).bytes(start).bytes(end).u64(newestTs)
}

export const readDeletes = (reader: ByteReader): ReplayedDeletes => ({
  pauseTs: ts(reader.u64()),
  start: reader.bytes(),
  end: reader.bytes(),
  newestTs: ts(reader.u64()),
})
