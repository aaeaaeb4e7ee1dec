import { equalBytes } from '../../common/encoding/bytes.js'
import type { Ts } from '../../common/ids.js'
import type { KeyError } from '../../common/keys/key-error.js'
import { err, ok } from '../../common/result.js'
import { laterTs, tsNext, tsZero } from '../../common/keys/ts-codec.js'
import type { CommitRequest } from '../../mvcc/commands.js'
import type { KeyView } from '../../mvcc/key-view.js'
import { unknownChange } from '../../mvcc/last-change.js'
import { LockType, writeTypeOf, type Lock } from '../../mvcc/lock.js'
import type { KeyRead } from '../../mvcc/prefetch.js'
import { newWrite } from '../../mvcc/write.js'
import type { Changes } from './changes.js'
import { holdStreams } from './commit-floor.js'
import { readLock, type Action } from './decide.js'
import { abort } from './key-errors.js'

type Commit = CommitRequest & { readonly isFromTenant?: boolean }

/** The second phase of commit (Percolator §2.2): replaces locks with commit records. Committing the primary commits the transaction. */
export const commit: Action<Commit, undefined> = {
  name: 'commit',
  reads: ({ keys, startTs }) => keys.map(key => readLock(key, startTs)),
  latestTs: ({ startTs, commitTs }) => laterTs(startTs, commitTs),
  run(request, views, changes) {
    const error = commitRequested(request, views, changes)
    return error === undefined ? ok(undefined) : err([error])
  },
}

/** Several commits of one region as one command. If one fails, none is written. */
export const commitAll: Action<readonly Commit[], undefined> = {
  name: 'commit',
  reads(requests) {
    const reads: KeyRead[] = []
    for (const { keys, startTs } of requests) for (const key of keys) reads.push(readLock(key, startTs))
    return reads
  },
  latestTs: requests => requests.reduce((latest, request) => laterTs(latest, commit.latestTs(request)), tsZero),
  run(requests, views, changes) {
    let at = 0
    for (const request of requests) {
      const error = commitRequested(request, views.slice(at, at + request.keys.length), changes)
      if (error !== undefined) return err([error])
      at += request.keys.length
    }
    return ok(undefined)
  },
}

/** A tenant's own locks are all guarded. Any other has no floor that could keep a commit from being late. */
function commitRequested(
  { startTs, commitTs, isFromTenant }: Commit,
  views: readonly KeyView[],
  changes: Changes,
): KeyError | undefined {
  const isUnguarded = ({ lock }: KeyView): boolean =>
    lock?.startTs === startTs && lock.type !== LockType.Pessimistic && lock.floorTs === undefined
  const foreign = isFromTenant === true ? views.find(isUnguarded) : undefined
  if (foreign === undefined) return commitKeys(views, startTs, commitTs, changes)
  return abort(
    'InvalidRequest',
    startTs,
    foreign.key,
    'a tenant cannot commit the lock of a client with a role: resolve the lock instead',
  )
}

/**
 * Commits keys of one transaction. Only a commit that includes the primary lock can be too early. Any other records a decision that
 * cannot be changed, so a refusal would leave its keys locked for ever.
 */
export function commitKeys(
  views: readonly KeyView[],
  startTs: Ts,
  commitTs: Ts,
  changes: Changes,
): KeyError | undefined {
  const primary = views.find(({ key, lock }) => lock?.startTs === startTs && equalBytes(key, lock.primary))
  for (const view of views) {
    const error = commitKey(view, startTs, commitTs, primary !== undefined, changes)
    // Any key's floor can be too high, but client-go takes a new timestamp only if the error names the primary.
    if (error?.kind === 'CommitTsExpired')
      return { ...error, key: primary!.key, minCommitTs: laterTs(error.minCommitTs, primary!.lock!.minCommitTs) }
    if (error !== undefined) return error
  }
  return undefined
}

function commitKey(
  view: KeyView,
  startTs: Ts,
  commitTs: Ts,
  mayRefuse: boolean,
  changes: Changes,
): KeyError | undefined {
  const { key, lock } = view
  if (commitTs <= startTs) {
    return abort('InvalidTxnTso', startTs, key, `commitTs ${commitTs} is not above startTs`)
  }
  if (lock?.startTs !== startTs) {
    return view.commitRecord().kind === 'committed' ? undefined : { kind: 'TxnLockNotFound', startTs, commitTs, key }
  }
  const lowestTs = lock.floorTs === undefined ? tsZero : tsNext(lock.floorTs)
  const minCommitTs = laterTs(minCommitTsOf(key, lock), lowestTs)
  const isEarly = commitTs < minCommitTs
  if (isEarly && mayRefuse) return { kind: 'CommitTsExpired', startTs, attemptedCommitTs: commitTs, key, minCommitTs }
  if (lock.type === LockType.Pessimistic) {
    // The key was locked but never prewritten, and the request to unlock it was lost.
    changes.unlock(view, startTs, tsZero)
    return undefined
  }
  // The primary key may have committed at or below a version of this key, if its client ignored this lock's minCommitTs.
  // Keep both versions, in order.
  const isHidden = isEarly && lock.floorTs === undefined && commitTs <= view.newestCommitTs
  const writtenTs = isHidden ? minCommitTs : laterTs(commitTs, lowestTs)
  changes.putWrite(view, writtenTs, writeOf(lock, writtenTs))
  changes.unlock(view, startTs, writtenTs)
  if (lock.floorTs !== undefined && lock.type !== LockType.Lock) holdStreams(view, lock, writtenTs, changes)
  return undefined
}

/**
 * A transaction's keys may have versions up to its forUpdateTs, which fair locking can take from a calculated commit timestamp that is
 * ahead of PD. So the commit that decides the transaction must be above it. Any other commit only records a decision.
 */
function minCommitTsOf(key: Uint8Array, lock: Lock): Ts {
  const decides = !lock.useAsyncCommit && lock.type !== LockType.Pessimistic && equalBytes(key, lock.primary)
  return decides ? laterTs(lock.minCommitTs, tsNext(lock.forUpdateTs)) : lock.minCommitTs
}

function writeOf(lock: Lock, commitTs: Ts): ReturnType<typeof newWrite> {
  // A faulty client can commit at or below the key's last change. A pointer that does not lead downwards would make readers loop for ever.
  const lastChange = lock.lastChange.ts < commitTs ? lock.lastChange : unknownChange
  const write = newWrite(writeTypeOf(lock.type), lock.startTs, lock.shortValue, lastChange, lock.txnSource)
  const hasOverlappedRollback = lock.rollbackTs.includes(commitTs)
  return hasOverlappedRollback ? { ...write, hasOverlappedRollback } : write
}
