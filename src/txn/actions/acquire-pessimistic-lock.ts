import { equalBytes } from '../../common/encoding/bytes.js'
import type { Ts } from '../../common/ids.js'
import type { KeyError, LockInfo } from '../../common/keys/key-error.js'
import { err, ok } from '../../common/result.js'
import { laterTs, tsZero } from '../../common/keys/ts-codec.js'
import type { AcquirePessimisticLockRequest } from '../../mvcc/commands.js'
import type { KeyView, Version } from '../../mvcc/key-view.js'
import { lockInfo, LockType, longerTtl, newLock, type Lock } from '../../mvcc/lock.js'
import type { Changes } from './changes.js'
import { readVersions, type Action } from './decide.js'
import { abort, writeConflict } from './key-errors.js'

/** The requested facts about a key, as of its lock. Values are borrowed. */
export interface LockedKey {
  readonly exists: boolean | undefined
  readonly value: Uint8Array | undefined
  /** Set if the key was locked over a version newer than forUpdateTs, so that what the statement has read is out of date. */
  readonly lockedWithConflictTs: Ts | undefined
}

/** Locks all keys of a statement or none. After a Locked error the caller waits and runs it again, unless the client does not wait. */
export const acquirePessimisticLock: Action<AcquirePessimisticLockRequest, readonly LockedKey[]> = {
  name: 'acquirePessimisticLock',
  reads: ({ keys, startTs, returnValues, allowLockWithConflict }) =>
    keys.map(({ key }) => ({
      ...readVersions(key, startTs),
      value: returnValues || allowLockWithConflict ? 'newest' : 'none',
    })),
  beganAt: ({ startTs }) => startTs,
  // This is how karst's client checks the locks of a transaction that writes nothing, at its commit.
  isCheck: ({ waitMs, returnValues }) => waitMs === 0 && !returnValues,
  latestTs: ({ startTs, forUpdateTs, minCommitTs }) => laterTs(startTs, laterTs(forUpdateTs, minCommitTs)),
  readTs: request => (readsKeys(request) ? request.forUpdateTs : tsZero),
  run(request, views, changes) {
    const { startTs, primary, keys } = request
    const invalid =
      request.lockOnlyIfExists && !request.returnValues
        ? 'lockOnlyIfExists needs returnValues'
        : request.allowLockWithConflict && keys.length > 1
          ? 'fair locking takes one key per request'
          : undefined
    if (invalid !== undefined) return err([abort('InvalidRequest', startTs, primary, invalid)])
    const locked: LockedKey[] = []
    for (let at = 0; at < views.length; at++) {
      const outcome = lockKey(request, keys[at]!.shouldNotExist, views[at]!, changes)
      if ('kind' in outcome) return err([outcome])
      locked.push(outcome)
    }
    return ok(locked)
  },
}

/**
 * TiKV's rule for a waiter without fair locking: it never gets the lock, even if the holder changed nothing. Its client retries the
 * statement with a new forUpdateTs.
 */
export const conflictAfterWait = ({ key, lockVersion }: LockInfo): typeof acquirePessimisticLock => ({
  ...acquirePessimisticLock,
  run(request, views, ...rest) {
    const outcome = acquirePessimisticLock.run(request, views, ...rest)
    if (!outcome.ok) return outcome
    const { startTs, primary } = request
    const record = views.find(view => equalBytes(view.key, key))?.newest
    const conflictCommitTs =
      record?.write.startTs === lockVersion && record.commitTs !== lockVersion ? record.commitTs : tsZero
    return err([
      {
        kind: 'WriteConflict',
        startTs,
        conflictTs: lockVersion,
        conflictCommitTs,
        key,
        primary,
        reason: 'PessimisticRetry',
      },
    ])
  },
})

const readsKeys = (request: AcquirePessimisticLockRequest): boolean =>
  request.returnValues || request.checkExistence || request.keys.some(each => each.shouldNotExist)

/** Checks in the same order as prewrite: the transaction's own lock, its outcome, then other transactions. */
function lockKey(
  request: AcquirePessimisticLockRequest,
  shouldNotExist: boolean,
  view: KeyView,
  changes: Changes,
): LockedKey | KeyError {
  const { startTs } = request
  const { key, lock } = view
  if (lock?.startTs === startTs) return lockAgain(request, shouldNotExist, view, lock, changes)
  // To find the outcome, every attempt on a hot key would read all versions since startTs. A waiter learns it when its turn comes.
  if (lock !== undefined && (request.waitMs ?? 0) > 0) return { kind: 'Locked', lock: lockInfo(key, lock) }
  const record = view.commitRecord()
  if (record.kind === 'rolledBack')
    return abort('PessimisticLockRolledBack', startTs, key, 'the transaction is rolled back')
  if (record.kind === 'committed') return { kind: 'Committed', startTs, commitTs: record.commitTs, key }
  if (lock !== undefined) return { kind: 'Locked', lock: lockInfo(key, lock) }
  return lockFree(request, shouldNotExist, view, changes)
}

function lockFree(
  request: AcquirePessimisticLockRequest,
  shouldNotExist: boolean,
  view: KeyView,
  changes: Changes,
): LockedKey | KeyError {
  const conflict = view.newestTs > request.forUpdateTs ? view.newest : undefined
  const isRead = conflict !== undefined || shouldNotExist || request.returnValues || request.checkExistence
  const put = isRead && (conflict === undefined || request.allowLockWithConflict) ? view.put : undefined
  const isUnwanted = (shouldNotExist && put !== undefined) || (request.lockOnlyIfExists && put === undefined)
  if (conflict !== undefined && (isUnwanted || !request.allowLockWithConflict))
    return readAgain(request, view, conflict)
  if (shouldNotExist && put !== undefined) return { kind: 'AlreadyExist', key: view.key }
  if (!isUnwanted) {
    changes.putLock(
      view,
      newLock({
        type: LockType.Pessimistic,
        primary: request.primary,
        startTs: request.startTs,
        ttl: request.lockTtl,
        forUpdateTs: conflict?.commitTs ?? request.forUpdateTs,
        minCommitTs: request.minCommitTs,
        lastChange: view.lastChange(),
        isLockedWithConflict: conflict !== undefined,
      }),
    )
  }
  return lockedKeyOf(request, view, put, conflict?.commitTs)
}

/** Handles a key that the transaction has already locked: a retry after a lost response, or a later statement. */
function lockAgain(
  request: AcquirePessimisticLockRequest,
  shouldNotExist: boolean,
  view: KeyView,
  lock: Lock,
  changes: Changes,
): LockedKey | KeyError {
  const { startTs } = request
  if (lock.type !== LockType.Pessimistic)
    return abort('LockTypeNotMatch', startTs, view.key, 'the key is prewritten already')
  const conflictTs =
    request.allowLockWithConflict && request.forUpdateTs < lock.forUpdateTs ? lock.forUpdateTs : undefined
  const isRead = conflictTs !== undefined || shouldNotExist || request.returnValues || request.checkExistence
  const data = isRead ? view.data : undefined
  // The key has not changed since it was locked, but the statement may have read it before that.
  if (data !== undefined && data.commitTs > (conflictTs ?? request.forUpdateTs)) return readAgain(request, view, data)
  const put = isRead ? view.put : undefined
  if (shouldNotExist && put !== undefined) {
    return conflictTs === undefined ? { kind: 'AlreadyExist', key: view.key } : readAgain(request, view, put)
  }
  if (request.forUpdateTs > lock.forUpdateTs) {
    changes.putLock(view, {
      ...lock,
      primary: request.primary,
      forUpdateTs: request.forUpdateTs,
      ttl: longerTtl(lock.ttl, request.lockTtl),
      minCommitTs: laterTs(lock.minCommitTs, request.minCommitTs),
    })
  }
  return lockedKeyOf(request, view, put, conflictTs)
}

const readAgain = (request: AcquirePessimisticLockRequest, view: KeyView, conflict: Version): KeyError =>
  writeConflict(request, view, conflict, 'PessimisticRetry')

function lockedKeyOf(
  request: AcquirePessimisticLockRequest,
  view: KeyView,
  put: Version | undefined,
  lockedWithConflictTs: Ts | undefined,
): LockedKey {
  const returnsValue = request.returnValues || lockedWithConflictTs !== undefined
  return {
    exists: returnsValue || request.checkExistence ? put !== undefined : undefined,
    value: returnsValue && put !== undefined ? view.valueOf(put.write) : undefined,
    lockedWithConflictTs,
  }
}
