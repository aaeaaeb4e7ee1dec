import type { Ts } from '../../common/ids.js'
import type { LockInfo } from '../../common/keys/key-error.js'
import { ok } from '../../common/result.js'
import { tsZero } from '../../common/keys/ts-codec.js'
import type { CheckSecondaryLocksRequest, SecondaryLocks } from '../../mvcc/commands.js'
import type { KeyView } from '../../mvcc/key-view.js'
import { lockInfo, LockType } from '../../mvcc/lock.js'
import type { Changes } from './changes.js'
import { readVersions, type Action } from './decide.js'
import { collapsePrevious, putRollback, remindLock } from './rollback-records.js'

/** Determines the outcome of an abandoned async commit: it is committed if and only if all of its keys were prewritten. */
export const checkSecondaryLocks: Action<CheckSecondaryLocksRequest, SecondaryLocks> = {
  name: 'checkSecondaryLocks',
  reads: ({ keys, startTs }) => keys.map(key => readVersions(key, startTs)),
  latestTs: ({ startTs }) => startTs,
  /** Raise max_ts, so that no calculated commit timestamp can collide with a rollback record at startTs. */
  readTs: ({ startTs }) => startTs,
  run({ startTs }, views, changes) {
    const locks: LockInfo[] = []
    for (const view of views) {
      const found = checkSecondary(view, startTs, changes)
      if (typeof found === 'bigint') return ok({ locks: [], commitTs: found })
      locks.push(found)
    }
    return ok({ locks, commitTs: tsZero })
  },
}

/** @returns the key's prewritten lock, or else the transaction's commit timestamp, which is 0 if it is rolled back */
function checkSecondary(view: KeyView, startTs: Ts, changes: Changes): LockInfo | Ts {
  const { lock } = view
  const isOwn = lock?.startTs === startTs
  if (isOwn && lock.type !== LockType.Pessimistic) return lockInfo(view.key, lock)
  const record = view.commitRecord()
  if (isOwn) changes.unlock(view, startTs, tsZero)
  if (record.kind === 'committed') return record.commitTs
  if (record.kind === 'none') {
    // The record is protected: if it were collapsed, a late lock request and prewrite could still succeed.
    if (!isOwn) remindLock(changes, view, startTs)
    putRollback(changes, view, startTs, record, true)
    collapsePrevious(changes, view)
  }
  return tsZero
}
