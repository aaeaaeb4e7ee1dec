import { ok } from '../../common/result.js'
import { tsZero } from '../../common/keys/ts-codec.js'
import type { PessimisticRollbackRequest } from '../../mvcc/commands.js'
import { LockType } from '../../mvcc/lock.js'
import { readLock, type Action } from './decide.js'

/** Releases pessimistic locks that a statement no longer needs. It writes no record, because the transaction continues. */
export const pessimisticRollback: Action<PessimisticRollbackRequest, undefined> = {
  name: 'pessimisticRollback',
  reads: ({ keys, startTs }) => keys.map(key => readLock(key, startTs)),
  latestTs: ({ startTs }) => startTs,
  run({ startTs, forUpdateTs }, views, changes) {
    for (const view of views) {
      const { lock } = view
      const isMeant = lock?.type === LockType.Pessimistic && lock.startTs === startTs && lock.forUpdateTs <= forUpdateTs
      if (isMeant) changes.unlock(view, startTs, tsZero)
    }
    return ok(undefined)
  },
}
