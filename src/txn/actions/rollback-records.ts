import { assert } from '../../common/assert.js'
import { equalBytes } from '../../common/encoding/bytes.js'
import type { Ts } from '../../common/ids.js'
import { tsZero } from '../../common/keys/ts-codec.js'
import type { KeyView, NoRecord } from '../../mvcc/key-view.js'
import { LockType, type Lock } from '../../mvcc/lock.js'
import { newRollback, WriteType } from '../../mvcc/write.js'
import type { Changes } from './changes.js'

/**
 * Writes a rollback record, which makes a late prewrite fail. Two rules keep these records few and safe:
 *
 * - *Collapsed*: only the newest unprotected record is kept. A late prewrite of an older transaction conflicts with it.
 * - *Protected*: records that decide a transaction's outcome are kept: on its primary, on flushed keys, and those that CheckTxnStatus or
 *   CheckSecondaryLocks reported. If another transaction's commit record has the same timestamp, the rollback becomes a flag on it.
 *
 * @param record  the key's lookup result for the transaction, which has no record yet
 */
export function putRollback(
  changes: Changes,
  view: KeyView,
  startTs: Ts,
  record: NoRecord,
  isProtected: boolean,
): void {
  const { overlapped, gcFence } = record
  if (overlapped === undefined) {
    changes.putWrite(view, startTs, newRollback(startTs, isProtected))
  } else if (isProtected) {
    assert(overlapped.write.startTs < startTs, 'a commit record of somebody who began earlier')
    changes.putWrite(view, startTs, { ...overlapped.write, hasOverlappedRollback: true, gcFence })
  }
}

export function collapsePrevious(changes: Changes, view: KeyView): void {
  const previous = view.atStart
  if (previous?.write.type === WriteType.Rollback && !previous.write.isProtected)
    changes.deleteWrite(view, previous.commitTs)
}

/** Rolls back a lock and its prewritten value. */
export function rollbackLock(changes: Changes, view: KeyView, lock: Lock, collapses: boolean): void {
  const record = view.commitRecord()
  // If the transaction already has a record, the lock came from a late request, and the value may belong to that record.
  if (record.kind === 'none') {
    if (lock.type === LockType.Put && lock.shortValue === undefined) changes.deleteValue(view, lock.startTs)
    putRollback(changes, view, lock.startTs, record, equalBytes(view.key, lock.primary) || lock.generation > 0n)
    if (collapses) collapsePrevious(changes, view)
  }
  changes.unlock(view, lock.startTs, tsZero)
}

/**
 * Notes a protected rollback in another transaction's async commit lock on the key. That transaction's commit timestamp may
 * turn out to equal `startTs`, and its commit record must then carry the rollback.
 */
export function remindLock(changes: Changes, view: KeyView, startTs: Ts): void {
  const { lock } = view
  if (lock === undefined || !lock.useAsyncCommit || startTs < lock.minCommitTs) return
  changes.putLock(view, { ...lock, rollbackTs: [...lock.rollbackTs, startTs] })
}
