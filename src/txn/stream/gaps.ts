/** Checks a subscription's position against GC, the last upgrade and the region's ingest history. All functions are pure. */
import type { KeyRange } from '../../common/keys/key-range.js'
import { ingestsIn, isOpen, type IngestedRange, type IngestHistory } from '../../meta/files/ingest-history.js'
import type { Ts } from '../../common/ids.js'
import type { Change } from '../../mvcc/changes.js'
import type { StreamError } from './api.js'

/** A read at the safe point is valid, so the changes above it and the versions before them all exist. */
export function safePointGap(position: Ts, safePoint: Ts): StreamError | undefined {
  if (position >= safePoint) return undefined
  const reason =
    `the checkpoint ${position} is below the GC safe point ${safePoint}, so the changes after it may have been deleted: ` +
    'copy the data again from a snapshot, and follow it from that snapshot, with a GC barrier'
  return { kind: 'gap', cause: 'safePoint', reason }
}

/** @param recordedSince  ingests before it may be missing from the history */
export function upgradeGap(checkpointTs: Ts, recordedSince: Ts): StreamError | undefined {
  if (checkpointTs >= recordedSince) return undefined
  const reason =
    `the checkpoint ${checkpointTs} is from before the upgrade, or the rebuild of PD, at ${recordedSince}, and imports and ` +
    'restores of that time may not have been recorded: copy the data from a newer snapshot, and follow it from that snapshot'
  return { kind: 'gap', cause: 'upgrade', reason }
}

export function lateCommitGap({ startTs, commitTs }: Change): StreamError {
  const reason =
    `the transaction ${startTs} committed at ${commitTs}, which was already resolved, because its client obtained that timestamp ` +
    'before its prewrites: correct the client, copy the data again from a snapshot, and follow it from that snapshot'
  return { kind: 'gap', cause: 'lateCommit', reason }
}

/** The ingests and destructions in a range that are in progress, or that ended after the position. */
export const bulkWritesAfter = (history: IngestHistory, range: KeyRange, position: Ts): IngestedRange[] =>
  ingestsIn(history, range).filter(({ ingestedTs }) => ingestedTs > position)

export function ingestGap(ingest: IngestedRange, position: Ts): StreamError {
  const when = isOpen(ingest) ? 'is adding' : `at ${ingest.ingestedTs} added`
  const reason =
    `an import or restore, or a late commit, ${when} rows to the followed range, after the checkpoint ${position}, and a change feed ` +
    'cannot deliver them: copy the data again from a newer snapshot, and follow it from that snapshot. If a store has logged ' +
    'txn.late-commit, first correct that client'
  return { kind: 'gap', cause: 'ingest', reason }
}
