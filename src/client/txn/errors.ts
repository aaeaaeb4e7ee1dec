import { copyBytes } from '../../common/bytes.js'
import type { Ts } from '../../common/ids.js'
import type { KeyError, LockInfo } from '../../common/key-error.js'
import { wirePrefixBytes } from '../../rawkv/codec.js'
import { InvalidArgumentError, KarstError, keyText, UndeterminedError } from '../errors.js'

/** A copy of a wire key without its prefix, which the caller may keep and change. */
export const userKey = (key: Uint8Array): Uint8Array => copyBytes(key.subarray(wirePrefixBytes))

/**
 * Nothing of the transaction was or will be written, and the same on a new snapshot may succeed: run all of it again, what it reads
 * included. `transact` does that.
 */
export abstract class RetryableTxnError extends KarstError {
  readonly isRetryable = true
  /** How often it was tried, when `transact` gives up. */
  attempts = 1
}

/** Somebody else has changed a key since the transaction read it, or is about to. */
export class WriteConflictError extends RetryableTxnError {
  override readonly name = 'WriteConflictError'
  /** @param conflictCommitTs  0: it is not committed yet */
  constructor(readonly key: Uint8Array, readonly startTs: bigint, readonly conflictCommitTs: bigint) {
    const what = conflictCommitTs === 0n ? 'is being changed by somebody else' : `was changed at ${conflictCommitTs}`
    super('WriteConflict', `${keyText(key)} ${what}; this transaction began at ${startTs}: run it again`)
  }
}

export interface DeadlockEdge {
  readonly txn: bigint
  readonly waitsFor: bigint
  readonly key: Uint8Array
}

/** Transactions wait for each other in a circle; this one was chosen to end, and its locks are given back. */
export class DeadlockError extends RetryableTxnError {
  override readonly name = 'DeadlockError'
  /** @param circle  from this transaction on; each waits for the next */
  constructor(readonly key: Uint8Array, readonly circle: readonly DeadlockEdge[]) {
    const text = circle.map(edge => `${edge.txn} waits for ${keyText(edge.key)}`).join(', ')
    super('Deadlock', `to wait for ${keyText(key)} would never end: ${text}: run it again`)
  }
}

/** Others have rolled it back: its client was silent for longer than its locks live, or ended it itself. */
export class TxnLostError extends RetryableTxnError {
  override readonly name = 'TxnLostError'
  constructor(readonly startTs: bigint, reason: string) {
    super('TxnLost', `transaction ${startTs} was rolled back by others: ${reason}: run it again`)
  }
}

/** Somebody holds the lock for longer than this call may wait. The transaction goes on, without this lock. */
export class LockTimeoutError extends KarstError {
  override readonly name = 'LockTimeoutError'
  constructor(readonly key: Uint8Array, readonly heldBy: bigint, readonly waitMs: number) {
    super('LockTimeout', `${keyText(key)} is locked by transaction ${heldBy}${waitMs > 0 ? `, still after ${waitMs} ms` : ''}`)
  }
}

/** `insert` met a key that is there. */
export class KeyExistsError extends KarstError {
  override readonly name = 'KeyExistsError'
  constructor(readonly key: Uint8Array) { super('KeyExists', `${keyText(key)} exists`) }
}

export type TxnEnd = 'committed' | 'rolled back' | 'forgotten' | 'being committed' | 'undetermined'

const endTexts: Partial<Record<TxnEnd, string>> = {
  forgotten: 'the transaction was rolled back because nobody used it for longer than its idleMs',
  undetermined: 'the outcome of the transaction\'s commit is unknown: pass its CommitUndeterminedError to fateOf',
}

/** An operation on a transaction that has ended. */
export class TxnEndedError extends KarstError {
  override readonly name = 'TxnEndedError'
  constructor(readonly end: TxnEnd) { super('TxnEnded', endTexts[end] ?? `the transaction is ${end}: begin another`) }
}

/** Enough to ask for a transaction's fate, also from another process: `client.fateOf(…)`. */
export interface TxnTicket {
  readonly startTs: bigint
  readonly primary: Uint8Array
}

/** The request that decides was sent, and its answer did not come back: `client.fateOf(error)` tells, and decides if need be. */
export class CommitUndeterminedError extends UndeterminedError implements TxnTicket {
  override readonly name = 'CommitUndeterminedError'
  constructor(readonly startTs: bigint, readonly primary: Uint8Array, reason: string, options?: ErrorOptions) {
    super(`commit of transaction ${startTs}: ${reason}; fateOf(error) tells`, options)
  }
}

type Locked = Extract<KeyError, { kind: 'Locked' }>
export const lockOf = (error: KeyError): LockInfo | undefined => (error as Locked).kind === 'Locked' ? (error as Locked).lock : undefined

/** What a caller is told of an error that no repeat of the same request will cure. */
export function txnErrorOf(error: KeyError, startTs: Ts): KarstError {
  switch (error.kind) {
    case 'WriteConflict':
      return error.reason === 'SelfRolledBack' ? new TxnLostError(startTs, 'its locks had expired')
        : new WriteConflictError(userKey(error.key), startTs, error.conflictCommitTs)
    case 'Locked': return new WriteConflictError(userKey(error.lock.key), startTs, 0n)
    case 'AlreadyExist': return new KeyExistsError(userKey(error.key))
    case 'Deadlock': {
      const first = { txn: startTs, waitsFor: error.lock.lockVersion, key: userKey(error.lock.key) }
      const others = error.waitChain.map(edge => ({ txn: edge.txn, waitsFor: edge.waitForTxn, key: userKey(edge.key) }))
      return new DeadlockError(first.key, [first, ...others])
    }
    case 'TxnNotFound': case 'TxnLockNotFound': return new TxnLostError(startTs, 'its locks are gone')
    case 'Committed': return new KarstError('Refused', `transaction ${startTs} is committed already, at ${error.commitTs}`)
    case 'Abort':
      if (error.reason === 'PessimisticLockNotFound' || error.reason === 'PessimisticLockRolledBack') {
        return new TxnLostError(startTs, `the lock on ${keyText(userKey(error.key))} is gone (${error.detail})`)
      }
      if (error.reason === 'InvalidMaxTsUpdate') return new InvalidArgumentError(`a timestamp ahead of the cluster's time: ${error.detail}`)
      return new KarstError('Refused', `${error.reason}: ${error.detail}`)
    default: return new KarstError('Refused', `the store answered ${error.kind}`)
  }
}
