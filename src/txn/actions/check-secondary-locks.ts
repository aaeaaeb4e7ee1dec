import type { Ts } from '../../common/ids.js'
import type { LockInfo } from '../../common/key-error.js'
import { ok } from '../../common/result.js'
import { tsZero } from '../../common/ts-codec.js'
import type { CheckSecondaryLocksRequest, SecondaryLocks } from '../../mvcc/commands.js'
import type { KeyView } from '../../mvcc/key-view.js'
import { lockInfo, LockType } from '../../mvcc/lock.js'
import type { Changes } from './changes.js'
import { readVersions } from './decide.js'
import type { Action } from './decide.js'
import { collapsePrevious, putRollback, remindLock } from './rollback-records.js'

/** Decides an async commit whose client is gone: it is committed if, and only if, all its keys were prewritten. */
export const checkSecondaryLocks: Action<CheckSecondaryLocksRequest, SecondaryLocks> = {
  name: 'checkSecondaryLocks',
  reads: ({ keys, startTs }) => keys.map(key => readVersions(key, startTs)),
  latestTs: ({ startTs }) => startTs,
  /** No commit may come to have the place of a rollback record. */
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

/** @returns the lock, or the transaction's commit ts, 0: rolled back */
function checkSecondary(view: KeyView, startTs: Ts, changes: Changes): LockInfo | Ts {
  const { lock } = view
  const isOwn = lock?.startTs === startTs
  if (isOwn && lock.type !== LockType.Pessimistic) return lockInfo(view.key, lock)
  const record = view.commitRecord()
  if (isOwn) changes.unlock(view, startTs, tsZero)
  if (record.kind === 'committed') return record.commitTs
  if (record.kind === 'none') {
    // Protected: were it collapsed, a late lock and prewrite could still succeed.
    if (!isOwn) remindLock(changes, view, startTs)
    putRollback(changes, view, startTs, record, true)
    collapsePrevious(changes, view)
  }
  return tsZero
}
