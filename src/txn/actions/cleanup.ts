import type { Ts } from '../../common/ids.js'
import type { KeyError } from '../../common/key-error.js'
import { err, ok } from '../../common/result.js'
import { tsZero } from '../../common/ts-codec.js'
import type { BatchRollbackRequest, CleanupRequest } from '../../mvcc/commands.js'
import type { KeyView } from '../../mvcc/key-view.js'
import { lockInfo } from '../../mvcc/lock.js'
import type { Lock } from '../../mvcc/lock.js'
import type { Changes } from './changes.js'
import { readVersions } from './decide.js'
import type { Action } from './decide.js'
import { collapsePrevious, putRollback, remindLock, rollbackLock } from './rollback-records.js'

/** Rolls one key back, usually a primary, for others who have met the transaction. */
export const cleanup: Action<CleanupRequest, undefined> = {
  name: 'cleanup',
  reads: ({ key, startTs }) => [readVersions(key, startTs)],
  latestTs: ({ startTs }) => startTs,
  /** No commit may come to have the place of the rollback record. */
  readTs: ({ startTs }) => startTs,
  run({ startTs, currentTs }, [view], changes) {
    const error = rollbackKey(view!, { startTs, currentTs, isProtected: true }, changes)
    return error === undefined ? ok(undefined) : err([error])
  },
}

/** The client gives its transaction up. */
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

/** @returns Committed, or Locked when it has not expired */
export function rollbackKey(view: KeyView, { startTs, currentTs, isProtected }: KeyRollback, changes: Changes): KeyError | undefined {
  const { key, lock } = view
  if (lock?.startTs === startTs) {
    if (currentTs !== tsZero && !isExpired(lock, currentTs)) return { kind: 'Locked', lock: lockInfo(key, lock) }
    rollbackLock(changes, view, lock, !isProtected)
    return undefined
  }
  const record = view.commitRecord()
  if (record.kind === 'committed') return { kind: 'Committed', startTs, commitTs: record.commitTs, key }
  if (record.kind === 'rolledBack') return undefined
  // Nothing is here yet: a prewrite that comes late must find the record.
  if (isProtected) remindLock(changes, view, startTs)
  else collapsePrevious(changes, view)
  putRollback(changes, view, startTs, record, isProtected)
  return undefined
}

const physicalBits = 18n

/** A ttl may be as large as the wire allows. */
export const isExpired = (lock: Lock, currentTs: Ts): boolean => (lock.startTs >> physicalBits) + lock.ttl < currentTs >> physicalBits
