/** Checks a watch's cursor against the region's ingest history. All functions are pure. */
import { overlaps, type KeyRange } from '../../common/keys/key-range.js'
import type { Rewinds } from '../../meta/tso-gaps.js'
import { concatBytes } from '../../common/encoding/bytes.js'
import type { ServerError } from '../../common/errors.js'
import { composeTs, type Ts } from '../../common/ids.js'
import {
  destructionsAfter,
  ingestsIn,
  isMissed,
  type IngestedRange,
  type IngestHistory,
} from '../../meta/files/ingest-history.js'
import { laterTs, readTs, tsBytes, tsNext, tsPrevious, tsZero, writeTs } from '../../common/keys/ts-codec.js'
import { firstHistory } from '../../meta/histories.js'
import { afterAll, neededTs, type Cursor } from '../../mvcc/changes.js'
import { justStarted, knownRewindGap, recoveryGap, restoreGap, rewindGap } from '../stream/history-breaks.js'
import type { Timestamps } from '../timestamps.js'

/**
 * A cursor, and the time up to which the watch has seen all ingests. A watch that reads ingested versions after their arrival moves
 * through the same cursors as one that passed them earlier, and only `seenTs` tells the two apart.
 */
export interface Position {
  readonly cursor: Cursor
  readonly seenTs: Ts
}

/**
 * `seenTs` travels at the end of the cursor's key, which clients of every release return unchanged. It has the size of one group of an
 * encoded key, and a marker byte that no such group has.
 */
const groupBytes = tsBytes + 1
const marker = 1

export function positionOf(ts: Ts, key: Uint8Array): Position {
  if (key.length % groupBytes !== 0 || key.at(-1) !== marker || ts === tsZero)
    return { cursor: { ts, key }, seenTs: tsZero }
  const keyBytes = key.length - groupBytes
  const cursor = keyBytes === 0 ? afterAll(tsPrevious(ts)) : { ts, key: key.subarray(0, keyBytes) }
  return { cursor, seenTs: readTs(key, keyBytes) }
}

/** A watch from exactly the restored point has the rows with which the new history began, so it continues from there. */
export function pastRestore(position: Position, rewinds: Rewinds | undefined, key: Uint8Array): Position {
  const { beganTs, pointTs } = rewinds?.restoreOf?.(key) ?? firstHistory
  const { cursor } = position
  const isAtPoint = pointTs !== tsZero && cursor.ts === pointTs && cursor.key.length === 0
  return isAtPoint ? { cursor: afterAll(beganTs), seenTs: tsZero } : position
}

/** The cursor for the client. With a key it means "within this timestamp", so the end of one timestamp becomes the start of the next. */
export function wireCursorOf({ cursor, seenTs }: Position): Cursor {
  if (seenTs <= cursor.ts) return cursor
  const group = new Uint8Array(groupBytes).fill(marker)
  writeTs(group, 0, seenTs)
  return { ts: cursor.key.length === 0 ? tsNext(cursor.ts) : cursor.ts, key: concatBytes(cursor.key, group) }
}

/**
 * The error for a watch whose position is not in the cluster's present history. It has the code of a missed ingest, which clients of
 * every release take as final, and which has the same remedy. An ingested version can have any timestamp, so `seenTs` counts too.
 */
export function historyRefusal(
  history: IngestHistory,
  rewinds: Rewinds | undefined,
  range: KeyRange,
  { cursor, seenTs }: Position,
  clock: Pick<Timestamps, 'ageMs'>,
): ServerError | undefined {
  if (rewinds === undefined) return { kind: 'ServerIsBusy', reason: justStarted, backoffMs: 100 }
  const { tsoGaps, rewoundMs } = rewinds
  const rewound = knownRewindGap(rewoundMs, cursor.ts)
  // Until the new history begins, an application that reads its data again and starts a new watch would only repeat that in a loop.
  if (rewound !== undefined && clock.ageMs(composeTs(rewoundMs, 0)) < 0)
    return { kind: 'ServerIsBusy', reason: 'the cluster is about to begin a new history', backoffMs: 500 }
  const reachedTs = laterTs(cursor.ts, seenTs)
  const gap =
    rewound ??
    recoveryGap(history, range, reachedTs) ??
    restoreGap(rewinds, range.start, cursor.ts) ??
    rewindGap(tsoGaps, reachedTs)
  return gap && { kind: 'InvalidArgument', code: 'MissedIngest', reason: gap.reason }
}

/** The error for a watch from before the ranges that the history has dropped. */
export const floorRefusal = ({ floorTs }: IngestHistory, { cursor }: Position): ServerError | undefined =>
  neededTs(cursor) < floorTs ? { kind: 'BelowSafePoint', safeTs: floorTs } : undefined

/** The error for a watch whose keys were destroyed after its position. Call it once no range is open. */
export function destructionRefusal(
  history: IngestHistory,
  range: KeyRange,
  { cursor }: Position,
): ServerError | undefined {
  const destruction = destructionsAfter(history, cursor.ts).find(one => overlaps(one, range))
  if (destruction === undefined) return undefined
  const reason =
    `keys of the watched range may have been destroyed at ${destruction.ingestedTs}, after the watch's position ${cursor.ts}, and a ` +
    "watch cannot report them: read the range again, and start a new watch from that read's timestamp"
  return { kind: 'InvalidArgument', code: 'MissedIngest', reason }
}

/** The ingests that a watch may have missed. */
export const suspectsOf = (history: IngestHistory, range: KeyRange, { cursor, seenTs }: Position): IngestedRange[] =>
  ingestsIn(history, range).filter(one => isMissed(one, cursor.ts, seenTs))

export function missedIngest({ oldestTs, ingestedTs }: IngestedRange, { cursor }: Position): ServerError {
  const reason =
    `an import or restore, or a late commit, at ${ingestedTs} added versions to the watched range with commit timestamps from ` +
    `${oldestTs} on, and the watch at ${cursor.ts} may have missed them: ` +
    `read the range again, and start a new watch from that read's timestamp`
  return { kind: 'InvalidArgument', code: 'MissedIngest', reason }
}
