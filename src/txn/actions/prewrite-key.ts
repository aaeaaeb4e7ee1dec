import type { KeyError } from '../../common/keys/key-error.js'
import { tsZero } from '../../common/keys/ts-codec.js'
import type { Mutation, PrewriteTxn } from '../../mvcc/commands.js'
import type { KeyView } from '../../mvcc/key-view.js'
import { unknownChange, type LastChange } from '../../mvcc/last-change.js'
import { lockInfo, LockType, type Lock } from '../../mvcc/lock.js'
import { abort, writeConflict } from './key-errors.js'

/**
 * The result of prewrite's checks on one key.
 *
 * - free: the key may be locked. `lastChange` is for a Lock record, and `previous` is the transaction's own lock that gets replaced.
 * - done: a duplicate of this request has already written the lock.
 */
export type Prewritable = Free | { readonly kind: 'done'; readonly lock: Lock }
export interface Free {
  readonly kind: 'free'
  readonly lastChange: LastChange
  readonly previous: Lock | undefined
}

/** Checks whether a key may be prewritten: first for the transaction's own lock, then for its outcome, then for other transactions. */
export function prewritable(txn: PrewriteTxn, mutation: Mutation, view: KeyView): Prewritable | KeyError {
  const { lock } = view
  if (lock?.startTs === txn.startTs) return withOwnLock(txn, mutation, view, lock)
  if (lock === undefined && mutation.pessimisticAction === 'DoPessimisticCheck')
    return amendLostLock(txn, mutation, view)
  const refusal =
    isOver(txn, view) ??
    (lock && foreignLockRefusal(txn, mutation, view, lock)) ??
    brokenConstraint(txn, mutation, view) ??
    failedAssertion(txn, mutation, view, !skipsConstraints(txn, mutation))
  return refusal ?? unlocked(txn, mutation, view)
}

const unlockedChange: Free = { kind: 'free', lastChange: unknownChange, previous: undefined }

/** The result for a key without a lock. */
const unlocked = (txn: PrewriteTxn, mutation: Mutation, view: KeyView): Free =>
  mutation.op === 'Lock' ? { ...unlockedChange, lastChange: lastChange(txn, mutation, view) } : unlockedChange

function foreignLockRefusal(txn: PrewriteTxn, mutation: Mutation, view: KeyView, lock: Lock): KeyError {
  if (mutation.pessimisticAction === 'DoPessimisticCheck') return lockIsLost(txn, view, `locked by ${lock.startTs}`)
  const info = lockInfo(view.key, lock)
  // A pessimistic transaction's other locks protect this key, so the transaction that holds this lock has finished. TTL 0 lets the client
  // resolve it at once.
  return { kind: 'Locked', lock: txn.forUpdateTs === tsZero ? info : { ...info, lockTtl: 0n } }
}

function withOwnLock(txn: PrewriteTxn, mutation: Mutation, view: KeyView, lock: Lock): Prewritable | KeyError {
  if (lock.type === LockType.Pessimistic) return withPessimisticLock(txn, mutation, view, lock)
  // A duplicate of this request, or a flush that a later one has overtaken.
  if (txn.generation <= lock.generation) return { kind: 'done', lock }
  if (lock.type === LockType.Put && requiresAbsence(mutation)) return { kind: 'AlreadyExist', key: view.key }
  // Assertions are checked only at a key's first flush.
  return (
    brokenConstraint(txn, mutation, view) ?? {
      kind: 'free',
      lastChange: lastChange(txn, mutation, view),
      previous: lock,
    }
  )
}

/** Prewrites over the transaction's pessimistic lock. The checks made when it was acquired still hold, but assertions remain. */
function withPessimisticLock(txn: PrewriteTxn, mutation: Mutation, view: KeyView, lock: Lock): Prewritable | KeyError {
  if (txn.forUpdateTs === tsZero) return abort('LockTypeNotMatch', txn.startTs, view.key, 'it has a pessimistic lock')
  const expected = mutation.expectedForUpdateTs
  // If the client names no expected timestamp, it knows of no version above its forUpdateTs. A later lock came from a late duplicate.
  const isUnexpected =
    expected === undefined
      ? lock.isLockedWithConflict && lock.forUpdateTs > txn.forUpdateTs
      : expected !== lock.forUpdateTs
  if (isUnexpected) {
    return (
      isOver(txn, view) ??
      lockIsLost(txn, view, `forUpdateTs is ${lock.forUpdateTs}: the one of ${expected ?? txn.forUpdateTs} is lost`)
    )
  }
  // A lock granted despite a conflict may come from a late duplicate request, after the transaction ended.
  const over = lock.isLockedWithConflict ? isOver(txn, view) : undefined
  const refusal =
    over ??
    brokenConstraint(txn, mutation, view) ??
    failedAssertion(txn, mutation, view, !skipsConstraints(txn, mutation))
  return (
    refusal ?? { kind: 'free', lastChange: mutation.op === 'Lock' ? lock.lastChange : unknownChange, previous: lock }
  )
}

/**
 * Handles a lost pessimistic lock, which was only in memory or whose proposal was dropped. The loss is harmless if the key has
 * not changed since the transaction started.
 */
function amendLostLock(txn: PrewriteTxn, mutation: Mutation, view: KeyView): Prewritable | KeyError {
  if (view.newestTs >= txn.startTs)
    return isOver(txn, view) ?? lockIsLost(txn, view, `the key was changed at ${view.newestTs}`)
  return failedAssertion(txn, mutation, view, true) ?? unlocked(txn, mutation, view)
}

/**
 * The error for a prewrite that arrives after its transaction ended, and must not lock again. TiKV checks this only for
 * requests that are marked as retries, but a duplicate that the network made is not marked.
 */
function isOver(txn: PrewriteTxn, view: KeyView): KeyError | undefined {
  const record = view.commitRecord()
  if (record.kind === 'committed')
    return { kind: 'Committed', startTs: txn.startTs, commitTs: record.commitTs, key: view.key }
  if (record.kind === 'none') return undefined
  return writeConflict(txn, view, view.atStart!, 'SelfRolledBack')
}

function skipsConstraints(txn: PrewriteTxn, mutation: Mutation): boolean {
  if (txn.forUpdateTs === tsZero) return txn.skipConstraintCheck
  return (
    mutation.pessimisticAction === 'DoPessimisticCheck' ||
    (mutation.pessimisticAction === 'SkipPessimisticCheck' && !txn.isRetryRequest)
  )
}

const brokenConstraint = (txn: PrewriteTxn, mutation: Mutation, view: KeyView): KeyError | undefined =>
  skipsConstraints(txn, mutation) ? undefined : newerVersion(txn, mutation, view)

function newerVersion(txn: PrewriteTxn, mutation: Mutation, view: KeyView): KeyError | undefined {
  const isOptimistic = txn.forUpdateTs === tsZero
  if (view.newestTs > txn.startTs) {
    if (isOptimistic) return writeConflict(txn, view, view.newest!, 'Optimistic')
    if (mutation.pessimisticAction === 'DoConstraintCheck')
      return writeConflict(txn, view, view.newest!, 'LazyUniquenessCheck')
  }
  // Ignore Rollback records, which other transactions write even while the key is locked.
  if (!isOptimistic && view.newestCommitTs > txn.forUpdateTs)
    return lockIsLost(txn, view, `the key was changed at ${view.newestCommitTs}`)
  return requiresAbsence(mutation) && view.put !== undefined ? { kind: 'AlreadyExist', key: view.key } : undefined
}

/**
 * Checks the mutation's assertion, which exists to find client bugs. Level Fast checks only if that needs no extra read.
 *
 * @param isLoaded  whether TiKV would have read the newest record anyway
 */
function failedAssertion(txn: PrewriteTxn, mutation: Mutation, view: KeyView, isLoaded: boolean): KeyError | undefined {
  const { assertion } = mutation
  if (assertion === 'None' || txn.assertionLevel === 'Off' || (txn.assertionLevel === 'Fast' && !isLoaded))
    return undefined
  if ((view.put !== undefined) === (assertion === 'Exist')) return undefined
  const { data } = view
  // If a rollback or a newer version explains the failure, report that instead.
  return (
    isOver(txn, view) ??
    newerVersion(txn, mutation, view) ?? {
      kind: 'AssertionFailed',
      startTs: txn.startTs,
      key: view.key,
      assertion,
      existingStartTs: data?.write.startTs ?? tsZero,
      existingCommitTs: data?.commitTs ?? tsZero,
    }
  )
}

/** Only a Lock record needs a last-change pointer, because Puts and Deletes are changes themselves. */
const lastChange = (txn: PrewriteTxn, mutation: Mutation, view: KeyView): LastChange =>
  mutation.op === 'Lock' ? view.lastChange() : unknownChange

const lockIsLost = (txn: PrewriteTxn, view: KeyView, detail: string): KeyError =>
  abort('PessimisticLockNotFound', txn.startTs, view.key, detail)

export const requiresAbsence = (mutation: Mutation): boolean =>
  mutation.op === 'Insert' || mutation.op === 'CheckNotExists'
