import { assert } from '../../common/assert.js'
import type { Ts } from '../../common/ids.js'
import type { KeyError } from '../../common/keys/key-error.js'
import { err, ok } from '../../common/result.js'
import { laterTs, tsZero } from '../../common/keys/ts-codec.js'
import type { KeyView } from '../../mvcc/key-view.js'
import { LockType } from '../../mvcc/lock.js'
import type { Changes } from './changes.js'
import { rollbackKey } from './cleanup.js'
import { commitKeys } from './commit.js'
import { readLock, readVersions, type Action } from './decide.js'

/** A lock whose transaction's outcome is known. */
export interface ResolvedLock {
  readonly key: Uint8Array
  readonly startTs: Ts
  /** The commit timestamp; 0 if the transaction was rolled back. */
  readonly commitTs: Ts
}

export interface ResolveLockRequest {
  readonly locks: readonly ResolvedLock[]
  /** True if the client named the keys, and every one must be resolved. Otherwise a scan found them, and some may be gone by now. */
  readonly isLite: boolean
}

/** Commits or rolls back secondary locks according to their primary's outcome. */
export const resolveLock: Action<ResolveLockRequest, undefined> = {
  name: 'resolveLock',
  reads: ({ locks }) =>
    locks.map(({ key, startTs, commitTs }) => (commitTs === tsZero ? readVersions : readLock)(key, startTs)),
  latestTs: ({ locks }) =>
    locks.reduce((latest, { startTs, commitTs }) => laterTs(latest, laterTs(startTs, commitTs)), tsZero),
  run({ locks, isLite }, views, changes) {
    assert(locks.length === views.length, 'a view for each lock')
    for (let at = 0; at < views.length; at++) {
      const { startTs, commitTs } = locks[at]!
      const view = views[at]!
      if (!isLite && view.lock?.startTs !== startTs) continue
      const error = resolveKey(view, startTs, commitTs, changes)
      if (error !== undefined) return err([error])
    }
    return ok(undefined)
  },
}

function resolveKey(view: KeyView, startTs: Ts, commitTs: Ts, changes: Changes): KeyError | undefined {
  if (commitTs === tsZero) return rollbackKey(view, { startTs, currentTs: tsZero, isProtected: false }, changes)
  // A leftover pessimistic lock has no data. Its minCommitTs may be above the commit, which must not fail the other keys.
  if (view.lock?.startTs === startTs && view.lock.type === LockType.Pessimistic) {
    changes.unlock(view, startTs, tsZero)
    return undefined
  }
  return commitKeys([view], startTs, commitTs, changes)
}

/** Pairs the locks that a scan found with the transaction outcomes that the client supplied. */
export function resolvedLocks(
  found: readonly { readonly key: Uint8Array; readonly lock: { readonly startTs: Ts } }[],
  fates: readonly { readonly startTs: Ts; readonly commitTs: Ts }[],
): ResolvedLock[] {
  const sorted = fates.toSorted((left, right) =>
    left.startTs < right.startTs ? -1 : left.startTs > right.startTs ? 1 : 0,
  )
  return found.map(({ key, lock: { startTs } }) => {
    let low = 0
    for (let high = sorted.length; low < high;) {
      const middle = (low + high) >>> 1
      if (sorted[middle]!.startTs < startTs) low = middle + 1
      else high = middle
    }
    const fate = sorted[low]
    assert(fate?.startTs === startTs, 'the scan was for these transactions')
    return { key, startTs, commitTs: fate.commitTs }
  })
}
