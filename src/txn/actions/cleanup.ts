import type { Ts } from '../../common/ids.js'
import type { KeyError } from '../../common/keys/key-error.js'
import { err, ok } from '../../common/result.js'
import { tsZero } from '../../common/keys/ts-codec.js'
import type { BatchRollbackRequest, CleanupRequest } from '../../mvcc/commands.js'
import type { KeyView } from '../../mvcc/key-view.js'
import { lockInfo, type Lock } from '../../mvcc/lock.js'
import type { Changes } from './changes.js'
import { readVersions, type Action } from './decide.js'
import { collapsePrevious, putRollback, remindLock, rollbackLock } from './rollback-records.js'

/** Rolls back one key, usually a primary, on behalf of another transaction that met its lock. */
export const cleanup: Action<CleanupRequest, undefined> = {
  name: 'cleanup',
  reads: ({ key, startTs }) => [readVersions(key, startTs)],
  latestTs: ({ startTs }) => startTs,
  /** Raise max_ts, so that no calculated commit timestamp can collide with the rollback record. */
  readTs: ({ startTs }) => startTs,
  run({ startTs, currentTs }, [view], changes) {
    const error = rollbackKey(view!, { startTs, currentTs, isProtected: true }, changes)
    return error === undefined ? ok(undefined) : err([error])
  },
}

/** Rolls back keys on behalf of the transaction's own client. */
export const batchRollback: Action<BatchRollbackRequest, undefined> = {
  name: 'batchRollback',
  reads: ({ keys, startTs }) => keys.map(key => readVersions(key, startTs)),
  latestTs: ({ startTs }) => startTs,
  run({ startTs }, views, changes) {
    for (const view of views) {
      const error = rollbackKey(view, { startTs, currentTs: tsZero, isProtected: false }, changes)
      if (error !== undefined) return err([error])
    }
    return ok(undefined)
  },
}

export interface KeyRollback {
  readonly startTs: Ts
  readonly currentTs: Ts
  readonly isProtected: boolean
}

/** Rolls back one key. @returns Committed if it is too late, or Locked if the lock has not expired */
export function rollbackKey(
  view: KeyView,
  { startTs, currentTs, isProtected }: KeyRollback,
  changes: Changes,
): KeyError | undefined {
  const { key, lock } = view
  if (lock?.startTs === startTs) {
    if (currentTs !== tsZero && !isExpired(lock, currentTs)) return { kind: 'Locked', lock: lockInfo(key, lock) }
    rollbackLock(changes, view, lock, !isProtected)
    return undefined
  }
  const record = view.commitRecord()
  if (record.kind === 'committed') return { kind: 'Committed', startTs, commitTs: record.commitTs, key }
  if (record.kind === 'rolledBack') return undefined
  // The key has no lock or record of the transaction. Write one, so that a late prewrite fails.
  if (isProtected) remindLock(changes, view, startTs)
  else collapsePrevious(changes, view)
  putRollback(changes, view, startTs, record, isProtected)
  return undefined
}

const physicalBits = 18n

/** Whether the lock's TTL has expired at `currentTs`. It uses bigint arithmetic, because a TTL may be any 64-bit value. */
export const isExpired = (lock: Lock, currentTs: Ts): boolean =>
  (lock.startTs >> physicalBits) + lock.ttl < currentTs >> physicalBits
