import type { KeyError } from '../../common/key-error.js'
import { tsZero } from '../../common/ts-codec.js'
import type { Mutation, PrewriteTxn } from '../../mvcc/commands.js'
import type { KeyView } from '../../mvcc/key-view.js'
import { unknownChange } from '../../mvcc/last-change.js'
import type { LastChange } from '../../mvcc/last-change.js'
import { lockInfo, LockType } from '../../mvcc/lock.js'
import type { Lock } from '../../mvcc/lock.js'
import { abort, writeConflict } from './key-errors.js'

/**
 * What prewrite has found out about a key.
 *
 * - free: it may be locked. `lastChange` is for a Lock record, `previous` our own lock that is replaced.
 * - done: our own lock stands already, from a copy of this request.
 */
export type Prewritable = Free | { readonly kind: 'done'; readonly lock: Lock }
export interface Free { readonly kind: 'free'; readonly lastChange: LastChange; readonly previous: Lock | undefined }

/** Three questions in this order: is it mine already, am I over already, is somebody else here. */
export function prewritable(txn: PrewriteTxn, mutation: Mutation, view: KeyView): Prewritable | KeyError {
  const { lock } = view
  if (lock?.startTs === txn.startTs) return withOwnLock(txn, mutation, view, lock)
  if (lock === undefined && mutation.pessimisticAction === 'DoPessimisticCheck') return amendLostLock(txn, mutation, view)
  const refusal = isOver(txn, view) ?? (lock && foreignLockRefusal(txn, mutation, view, lock)) ?? brokenConstraint(txn, mutation, view) ??
    failedAssertion(txn, mutation, view, !skipsConstraints(txn, mutation))
  return refusal ?? { kind: 'free', lastChange: lastChange(txn, mutation, view), previous: undefined }
}

function foreignLockRefusal(txn: PrewriteTxn, mutation: Mutation, view: KeyView, lock: Lock): KeyError {
  if (mutation.pessimisticAction === 'DoPessimisticCheck') return lockIsLost(txn, view, `locked by ${lock.startTs}`)
  const info = lockInfo(view.key, lock)
  // A pessimistic transaction is protected by its locks: who is on this key is over, and may be resolved without delay.
  return { kind: 'Locked', lock: txn.forUpdateTs === tsZero ? info : { ...info, lockTtl: 0n } }
}

function withOwnLock(txn: PrewriteTxn, mutation: Mutation, view: KeyView, lock: Lock): Prewritable | KeyError {
  if (lock.type === LockType.Pessimistic) return withPessimisticLock(txn, mutation, view, lock)
  // A copy of this request, or of a flush that has been overtaken.
  if (txn.generation <= lock.generation) return { kind: 'done', lock }
  if (lock.type === LockType.Put && requiresAbsence(mutation)) return { kind: 'AlreadyExist', key: view.key }
  // A key is asserted once, at its first flush.
  return brokenConstraint(txn, mutation, view) ?? { kind: 'free', lastChange: lastChange(txn, mutation, view), previous: lock }
}

/** What was checked when it was locked holds; only an assertion may still be asked for. */
function withPessimisticLock(txn: PrewriteTxn, mutation: Mutation, view: KeyView, lock: Lock): Prewritable | KeyError {
  if (txn.forUpdateTs === tsZero) return abort('LockTypeNotMatch', txn.startTs, view.key, 'it has a pessimistic lock')
  const expected = mutation.expectedForUpdateTs
  // Without a word of it, the client has not heard of any version above its own forUpdateTs: this lock is a late copy's.
  const isUnheardOf = expected === undefined ? lock.isLockedWithConflict && lock.forUpdateTs > txn.forUpdateTs
    : expected !== lock.forUpdateTs
  if (isUnheardOf) {
    return isOver(txn, view) ??
      lockIsLost(txn, view, `forUpdateTs is ${lock.forUpdateTs}: the one of ${expected ?? txn.forUpdateTs} is lost`)
  }
  // Granted over a conflict: perhaps to a late copy of a request, when all was over.
  const over = lock.isLockedWithConflict ? isOver(txn, view) : undefined
  const refusal = over ?? brokenConstraint(txn, mutation, view) ?? failedAssertion(txn, mutation, view, !skipsConstraints(txn, mutation))
  return refusal ?? { kind: 'free', lastChange: mutation.op === 'Lock' ? lock.lastChange : unknownChange, previous: lock }
}

/**
 * The pessimistic lock is gone: it was only in memory, or its proposal was lost. If nobody has changed the key since the
 * transaction began, nobody has made use of that.
 */
function amendLostLock(txn: PrewriteTxn, mutation: Mutation, view: KeyView): Prewritable | KeyError {
  if (view.newestTs >= txn.startTs) return isOver(txn, view) ?? lockIsLost(txn, view, `the key was changed at ${view.newestTs}`)
  return failedAssertion(txn, mutation, view, true) ?? { kind: 'free', lastChange: lastChange(txn, mutation, view), previous: undefined }
}

/**
 * A prewrite that comes after the end of its transaction must not lock again. TiKV looks only where the request says
 * that it is a retry; a copy that the network made does not say so.
 */
function isOver(txn: PrewriteTxn, view: KeyView): KeyError | undefined {
  const record = view.commitRecord()
  if (record.kind === 'committed') return { kind: 'Committed', startTs: txn.startTs, commitTs: record.commitTs, key: view.key }
  if (record.kind === 'none') return undefined
  return writeConflict(txn, view, view.atStart!, 'SelfRolledBack')
}

function skipsConstraints(txn: PrewriteTxn, mutation: Mutation): boolean {
  if (txn.forUpdateTs === tsZero) return txn.skipConstraintCheck
  return mutation.pessimisticAction === 'DoPessimisticCheck' ||
    (mutation.pessimisticAction === 'SkipPessimisticCheck' && !txn.isRetryRequest)
}

const brokenConstraint = (txn: PrewriteTxn, mutation: Mutation, view: KeyView): KeyError | undefined =>
  skipsConstraints(txn, mutation) ? undefined : newerVersion(txn, mutation, view)

function newerVersion(txn: PrewriteTxn, mutation: Mutation, view: KeyView): KeyError | undefined {
  const isOptimistic = txn.forUpdateTs === tsZero
  if (view.newestTs > txn.startTs) {
    if (isOptimistic) return writeConflict(txn, view, view.newest!, 'Optimistic')
    if (mutation.pessimisticAction === 'DoConstraintCheck') return writeConflict(txn, view, view.newest!, 'LazyUniquenessCheck')
  }
  // Others' rollbacks are written whether or not our locks stand.
  if (!isOptimistic && view.newestCommitTs > txn.forUpdateTs) return lockIsLost(txn, view, `the key was changed at ${view.newestCommitTs}`)
  return requiresAbsence(mutation) && view.put !== undefined ? { kind: 'AlreadyExist', key: view.key } : undefined
}

/**
 * Assertions find bugs of clients. They are checked where that costs nothing, at level Strict everywhere.
 *
 * @param isLoaded  TiKV would have looked at the newest record anyway
 */
function failedAssertion(txn: PrewriteTxn, mutation: Mutation, view: KeyView, isLoaded: boolean): KeyError | undefined {
  const { assertion } = mutation
  if (assertion === 'None' || txn.assertionLevel === 'Off' || (txn.assertionLevel === 'Fast' && !isLoaded)) return undefined
  if ((view.put !== undefined) === (assertion === 'Exist')) return undefined
  const { data } = view
  // A rollback or a newer version may be the cause: then that is the answer.
  return isOver(txn, view) ?? newerVersion(txn, mutation, view) ?? {
    kind: 'AssertionFailed', startTs: txn.startTs, key: view.key, assertion,
    existingStartTs: data?.write.startTs ?? tsZero, existingCommitTs: data?.commitTs ?? tsZero,
  }
}

/** Puts and Deletes are changes themselves; only a Lock record says where the last one is. */
const lastChange = (txn: PrewriteTxn, mutation: Mutation, view: KeyView): LastChange =>
  mutation.op === 'Lock' ? view.lastChange() : unknownChange

const lockIsLost = (txn: PrewriteTxn, view: KeyView, detail: string): KeyError =>
  abort('PessimisticLockNotFound', txn.startTs, view.key, detail)

export const requiresAbsence = (mutation: Mutation): boolean => mutation.op === 'Insert' || mutation.op === 'CheckNotExists'
