import { equalBytes } from '../../common/encoding/bytes.js'
import type { Ts } from '../../common/ids.js'
import type { KeyError } from '../../common/keys/key-error.js'
import { err, ok, type Result } from '../../common/result.js'
import { laterTs, tsMax, tsNext, tsZero } from '../../common/keys/ts-codec.js'
import type { CheckTxnAction, CheckTxnStatusRequest, TxnStatus } from '../../mvcc/commands.js'
import type { KeyView } from '../../mvcc/key-view.js'
import { lockInfo, LockType, type Lock } from '../../mvcc/lock.js'
import type { Changes } from './changes.js'
import { isExpired } from './cleanup.js'
import { readVersions, type Action } from './decide.js'
import { putRollback, remindLock, rollbackLock } from './rollback-records.js'

type Status = Result<TxnStatus, readonly KeyError[]>

const ended = (action: CheckTxnAction, commitTs: Ts = tsZero): Status =>
  ok({ action, lockTtl: 0n, commitTs, lock: undefined })

/** Reports a transaction's status to other transactions, from its primary key. A result of "rolled back" is final. */
export const checkTxnStatus: Action<CheckTxnStatusRequest, TxnStatus> = {
  name: 'checkTxnStatus',
  reads: ({ primary, lockTs }) => [readVersions(primary, lockTs)],
  latestTs: ({ lockTs }) => lockTs,
  readTs: ({ lockTs, callerStartTs, currentTs }) =>
    [callerStartTs, currentTs].reduce((later, ts) => (ts === tsMax ? later : laterTs(later, ts)), lockTs),
  readsLatest: ({ callerStartTs }) => callerStartTs === tsMax,
  run(request, [view], changes) {
    const lock = view!.lock
    return lock?.startTs === request.lockTs
      ? withLock(request, view!, lock, changes)
      : withoutLock(request, view!, changes)
  },
}

function withLock(request: CheckTxnStatusRequest, view: KeyView, lock: Lock, changes: Changes): Status {
  const isPessimistic = lock.type === LockType.Pessimistic
  if (request.verifyIsPrimary && !equalBytes(lock.primary, view.key)) {
    if (!isPessimistic || request.resolvingPessimisticLock)
      return err([{ kind: 'PrimaryMismatch', lock: lockInfo(view.key, lock) }])
    // The caller met a prewritten lock, whose primary is final. This pessimistic lock is left over from before the primary changed.
    const status = withoutLock(request, view, changes)
    if (status.ok) changes.unlock(view, lock.startTs, tsZero)
    return status
  }
  // The secondary locks decide an async commit.
  if (lock.useAsyncCommit && !request.forceSyncCommit) return alive(view, lock, false)
  if (isPessimistic && lock.isLockedWithConflict) {
    const record = view.commitRecord()
    if (record.kind !== 'none') {
      changes.unlock(view, lock.startTs, tsZero) // A late duplicate request took the lock after the transaction ended.
      return record.kind === 'committed' ? ended('NoAction', record.commitTs) : ended('NoAction')
    }
  }
  if (!isExpired(lock, request.currentTs)) return pushMinCommitTs(request, view, lock, changes)
  if (isPessimistic && request.resolvingPessimisticLock) {
    changes.unlock(view, lock.startTs, tsZero)
    return ended('TTLExpirePessimisticRollback')
  }
  rollbackLock(changes, view, lock, true)
  return ended('TTLExpireRollback')
}

/** Pushes the lock's minCommitTs above the reader, which then need not wait. A lock whose minCommitTs is 0 cannot be pushed. */
function pushMinCommitTs(
  { callerStartTs, currentTs }: CheckTxnStatusRequest,
  view: KeyView,
  lock: Lock,
  changes: Changes,
): Status {
  if (callerStartTs === tsMax) return alive(view, lock, true)
  if (lock.minCommitTs === tsZero || callerStartTs < lock.minCommitTs) {
    return alive(view, lock, callerStartTs !== tsZero && lock.minCommitTs > callerStartTs)
  }
  const pushed = {
    ...lock,
    minCommitTs: currentTs === tsMax ? tsNext(callerStartTs) : laterTs(tsNext(callerStartTs), currentTs),
  }
  changes.putLock(view, pushed)
  return alive(view, pushed, true)
}

const alive = (view: KeyView, lock: Lock, isPushed: boolean): Status =>
  ok({
    action: isPushed ? 'MinCommitTSPushed' : 'NoAction',
    lockTtl: lock.ttl,
    commitTs: tsZero,
    lock: lockInfo(view.key, lock),
  })

function withoutLock(request: CheckTxnStatusRequest, view: KeyView, changes: Changes): Status {
  const { lockTs } = request
  const record = view.commitRecord()
  if (record.kind === 'committed') return ended('NoAction', record.commitTs)
  if (record.kind === 'rolledBack') return ended('NoAction')
  if (!request.rollbackIfNotExist) return err([{ kind: 'TxnNotFound', startTs: lockTs, primaryKey: view.key }])
  if (request.resolvingPessimisticLock) return ended('LockNotExistDoNothing')
  if (view.lock?.startTs !== lockTs) remindLock(changes, view, lockTs)
  putRollback(changes, view, lockTs, record, true)
  return ended('LockNotExistRollback')
}
