/**
 * Conflicts of transactions with range destructions and ingests. Neither leaves a commit record above a transaction's snapshot, so only
 * the region's ingest history shows them. All functions are pure.
 */
import { compareBytes, emptyBytes } from '../../common/encoding/bytes.js'
import { encodeBytes } from '../../common/encoding/memcomparable.js'
import { unlessBadRecord } from '../../common/errors.js'
import type { Ts } from '../../common/ids.js'
import type { KeyError } from '../../common/keys/key-error.js'
import { containsKey, overlaps, type KeyRange } from '../../common/keys/key-range.js'
import { tsMax, tsZero } from '../../common/keys/ts-codec.js'
import { err } from '../../common/result.js'
import { isOpen, mayHaveDestruction, type IngestedRange, type IngestHistory } from '../../meta/files/ingest-history.js'
import type { Seal } from '../../meta/files/range-seals.js'
import { userKey } from '../../mvcc/keys.js'
import type { ReadAt } from '../../mvcc/read.js'
import type { Action } from '../actions/decide.js'

/**
 * Whether keys or ranges of a region may have been destroyed or ingested after a timestamp. One in progress counts.
 * @param ranges  of engine keys
 * @returns the WriteConflict of a transaction that read them at `afterTs`. Its `conflictTs` is 0, which tells it from others
 */
export function bulkWriteConflict(
  history: IngestHistory,
  afterTs: Ts,
  engineKeys: readonly Uint8Array[],
  ranges: readonly KeyRange[] = [],
): KeyError | undefined {
  if (afterTs < history.floorTs)
    return conflictAt(afterTs, engineKeys[0] ?? ranges[0]?.start ?? emptyBytes, history.floorTs)
  return firstConflict(writesAfter(history, afterTs), afterTs, engineKeys, ranges)
}

/** A seal counts as a destruction in progress, because the rows of another region may be gone already. */
const writesAfter = ({ ranges, seals = [] }: IngestHistory, afterTs: Ts): IngestedRange[] => [
  ...ranges.filter(write => write.ingestedTs > afterTs),
  ...seals.map(seal => ({ ...seal, oldestTs: tsMax, ingestedTs: tsMax })),
]

const conflictAt = (startTs: Ts, engineKey: Uint8Array, conflictCommitTs: Ts): KeyError => ({
  kind: 'WriteConflict',
  startTs,
  conflictTs: tsZero,
  conflictCommitTs,
  // The bound of a range need not be a key.
  key: unlessBadRecord(() => userKey(engineKey)) ?? emptyBytes,
  primary: emptyBytes,
  reason: 'Optimistic',
})

function firstConflict(
  writes: readonly IngestedRange[],
  afterTs: Ts,
  engineKeys: readonly Uint8Array[],
  ranges: readonly KeyRange[],
): KeyError | undefined {
  for (const write of writes) {
    const start = ranges.find(range => overlaps(write, range))?.start
    const hit = engineKeys.find(key => containsKey(write, key)) ?? start
    if (hit === undefined) continue
    const first = compareBytes(hit, write.start) < 0 ? write.start : hit
    return conflictAt(afterTs, first, isOpen(write) ? tsZero : write.ingestedTs)
  }
  return undefined
}

/**
 * Whether a read with `checksDestructions` may have missed destroyed rows, or has found rows that are being destroyed. Pass the history
 * of the turn in which the read takes its engine snapshot: it has a destruction before the engine has.
 * @param keys  user keys
 */
// Hot path: measure changes with bench txn.
export function destructionConflict(
  history: IngestHistory,
  { ts, checksDestructions }: ReadAt,
  keys: readonly Uint8Array[],
  ranges: readonly KeyRange[],
): KeyError | undefined {
  if (checksDestructions !== true) return undefined
  if (history.seals === undefined && !history.ranges.some(write => write.ingestedTs > ts)) return undefined
  return firstConflict(writesAfter(history, ts).filter(mayHaveDestruction), ts, keys.map(encodeBytes), ranges)
}

export const sealOver = (seals: readonly Seal[] | undefined, engineKey: Uint8Array): Seal | undefined =>
  seals?.find(seal => containsKey(seal, engineKey))

/**
 * Makes a prewrite or a flush conflict with the bulk writes since its transaction read its keys. Only mutations with `wasRead` count,
 * which TiKV's clients never send, but any conflicts with a seal.
 * A repeated request that finds its locks or its commit writes nothing, and keeps its result.
 * The conflict replaces any other refusal, which would tell the client that an earlier copy of the request has not committed.
 */
export function withBulkWriteConflicts<Request, Value>(
  action: Action<Request, Value>,
  history: IngestHistory,
): Action<Request, Value> {
  const { beganAt, mutations } = action
  const isEmpty = history.ranges.length === 0 && history.floorTs === tsZero && history.seals === undefined
  if (isEmpty || beganAt === undefined || mutations === undefined) return action
  return {
    ...action,
    run(request, views, changes, concurrency) {
      const outcome = action.run(request, views, changes, concurrency)
      if (outcome.ok && changes.isEmpty) return outcome
      for (const [at, { wasRead, expectedForUpdateTs }] of mutations(request).entries()) {
        const { engineKey } = views[at]!
        if (sealOver(history.seals, engineKey)) return err([conflictAt(beganAt(request), engineKey, tsZero)])
        if (wasRead !== true) continue
        const conflict = bulkWriteConflict(history, expectedForUpdateTs ?? beganAt(request), [engineKey])
        if (conflict !== undefined) return err([conflict])
      }
      return outcome
    },
  }
}
