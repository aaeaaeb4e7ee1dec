/**
 * Conflicts of transactions with range destructions and ingests. Neither leaves a commit record above a transaction's snapshot, so only
 * the region's ingest history shows them. All functions are pure.
 */
import { compareBytes, emptyBytes } from '../../common/encoding/bytes.js'
import { unlessBadRecord } from '../../common/errors.js'
import type { Ts } from '../../common/ids.js'
import type { KeyError } from '../../common/keys/key-error.js'
import { containsKey, overlaps } from '../../common/keys/key-range.js'
import type { KeyRange } from '../../common/keys/key-range.js'
import { tsZero } from '../../common/keys/ts-codec.js'
import { err } from '../../common/result.js'
import { isOpen } from '../../meta/files/ingest-history.js'
import type { IngestHistory } from '../../meta/files/ingest-history.js'
import { userKey } from '../../mvcc/keys.js'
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
  const conflict = (engineKey: Uint8Array, conflictCommitTs: Ts): KeyError => ({
    kind: 'WriteConflict',
    startTs: afterTs,
    conflictTs: tsZero,
    conflictCommitTs,
    // The bound of a range need not be a key.
    key: unlessBadRecord(() => userKey(engineKey)) ?? emptyBytes,
    primary: emptyBytes,
    reason: 'Optimistic',
  })
  if (afterTs < history.floorTs) return conflict(engineKeys[0] ?? ranges[0]?.start ?? emptyBytes, history.floorTs)
  for (const write of history.ranges) {
    if (write.ingestedTs <= afterTs) continue
    const start = ranges.find(range => overlaps(write, range))?.start
    const hit = engineKeys.find(key => containsKey(write, key)) ?? start
    if (hit === undefined) continue
    return conflict(compareBytes(hit, write.start) < 0 ? write.start : hit, isOpen(write) ? tsZero : write.ingestedTs)
  }
  return undefined
}

/**
 * Makes a prewrite or a flush conflict with the bulk writes since its transaction read its keys. Only mutations with `wasRead` count,
 * which TiKV's clients never send. A repeated request that finds its locks or its commit writes nothing, and keeps its result.
 * The conflict replaces any other refusal, which would tell the client that an earlier copy of the request has not committed.
 */
export function withBulkWriteConflicts<Request, Value>(
  action: Action<Request, Value>,
  history: IngestHistory,
): Action<Request, Value> {
  const { beganAt, mutations } = action
  const isEmpty = history.ranges.length === 0 && history.floorTs === tsZero
  if (isEmpty || beganAt === undefined || mutations === undefined) return action
  return {
    ...action,
    run(request, views, changes, concurrency) {
      const outcome = action.run(request, views, changes, concurrency)
      if (outcome.ok && changes.modifies.length === 0) return outcome
      for (const [at, { wasRead, expectedForUpdateTs }] of mutations(request).entries()) {
        if (wasRead !== true) continue
        const conflict = bulkWriteConflict(history, expectedForUpdateTs ?? beganAt(request), [views[at]!.engineKey])
        if (conflict !== undefined) return err([conflict])
      }
      return outcome
    },
  }
}
