/** Refuses a point at which the log may have rows of a later ingest (docs/design/log-backup.md#ingests). */
import { compareBytes } from '../../common/encoding/bytes.js'
import type { Ts } from '../../common/ids.js'
import { containsKey, overlaps, type KeyRange } from '../../common/keys/key-range.js'
import { laterTs, tsPrevious } from '../../common/keys/ts-codec.js'
import { keyspaceIdOf, keyspaceRanges, type Keyspaces } from '../../meta/keyspaces.js'
import { BackupError } from '../errors.js'
import { inLanes } from '../log/log-folder.js'
import { readLanes } from '../log/replay.js'
import { timeText, type Point } from './intervals.js'

/** The timestamps just outside the inexact spans that contain `ts`. Both are `ts` if it is exact. */
async function around(
  { log, base }: Point,
  ts: Ts,
  counts: (span: KeyRange) => boolean,
): Promise<Record<'before' | 'after', Ts>> {
  const found = { before: ts, after: ts }
  if (ts <= base.ts || ts > log.checkpoint.checkpointTs) return found
  const { files } = await log.folder.select(log.checkpoint, tsPrevious(ts), ts)
  await inLanes(files[Symbol.iterator](), readLanes, async file => {
    for (const { startKey: start, endKey: end, fromTs, untilTs } of (await log.folder.readMeta(file)).inexactSpans) {
      if (ts < fromTs || ts >= untilTs || !counts({ start, end })) continue
      if (fromTs <= found.before) found.before = laterTs(tsPrevious(fromTs as Ts), base.ts)
      found.after = laterTs(found.after, untilTs as Ts)
    }
  })
  return found
}

interface RestoredKeys {
  /** The restored engine keys. Default: all. */
  readonly range?: KeyRange | undefined
  /** The keyspaces of the point. No client can read the rows of a tombstone, such as a number that a restore was filling. */
  readonly keyspaces?: Keyspaces
}

function isInTombstone({ start, end }: KeyRange, keyspaces: Keyspaces | undefined): boolean {
  const id = keyspaceIdOf(start)
  if (id === undefined || keyspaces?.byId(id)?.state !== 'tombstone') return false
  return end.length > 0 && keyspaceRanges(id).some(one => containsKey(one, start) && compareBytes(end, one.end) <= 0)
}

/**
 * @param isSettled  the point is the newest, or that of an unfinished restore. It then gets only a warning, as does the log's end.
 * @returns warnings
 * @throws BackupError
 */
export async function checkExact(
  point: Point,
  isSettled: boolean,
  { range, keyspaces }: RestoredKeys,
): Promise<string[]> {
  const { toTs, log } = point
  // At another point a tombstone may be an open keyspace.
  const countsAt =
    (ts: Ts) =>
    (span: KeyRange): boolean =>
      (range === undefined || overlaps(span, range)) && !(ts === toTs && isInTombstone(span, keyspaces))
  const nearest = async (side: 'before' | 'after', ts: Ts): Promise<Ts> => {
    const next = (await around(point, ts, countsAt(ts)))[side]
    return next === ts ? ts : await nearest(side, next)
  }
  const before = await nearest('before', toTs)
  if (before === toTs) return []
  const option = (ts: Ts): string => `--to ${ts} (${timeText(ts)})`
  const cause =
    'the log cannot date some rows of an import, a restore or an ADD INDEX, and may have rows at this point that were ingested later'
  const { checkpointTs } = log.checkpoint
  if (isSettled || toTs === checkpointTs) return [`${cause}. The last exact point before it is ${option(before)}`]
  const after = await nearest('after', toTs)
  throw new BackupError(
    'PointUnavailable',
    `${timeText(toTs)} cannot be restored: ${cause}. Nothing was written. The nearest exact ` +
      (after <= checkpointTs
        ? `points are ${option(before)} and ${option(after)}`
        : `point is ${option(before)}. The log has no later one, but \`--to latest\` restores its end`),
  )
}
