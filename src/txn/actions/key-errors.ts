import type { Ts } from '../../common/ids.js'
import type { AbortReason, KeyError, WriteConflictReason } from '../../common/keys/key-error.js'
import type { KeyView, Version } from '../../mvcc/key-view.js'

export const abort = (reason: AbortReason, startTs: Ts, key: Uint8Array, detail: string): KeyError => ({
  kind: 'Abort',
  reason,
  startTs,
  key,
  detail,
})

interface Who {
  readonly startTs: Ts
  readonly primary: Uint8Array
}

/** The error for a conflict with another transaction's version. */
export const writeConflict = (
  who: Who,
  view: KeyView,
  { write, commitTs }: Version,
  reason: WriteConflictReason,
): KeyError => ({
  kind: 'WriteConflict',
  startTs: who.startTs,
  conflictTs: write.startTs,
  conflictCommitTs: commitTs,
  key: view.key,
  primary: who.primary,
  reason,
})

export const isAhead = (ts: Ts, key: Uint8Array): KeyError =>
  abort('InvalidMaxTsUpdate', ts, key, `${ts} is ahead of PD's time; use a timestamp that PD has issued`)
