import { copyBytes, emptyBytes, fromHex } from '../../common/encoding/bytes.js'
import type { Ts } from '../../common/ids.js'
import type { KeyError, LockInfo } from '../../common/keys/key-error.js'
import { wirePrefixBytes } from '../../rawkv/codec.js'
import { shareClasses } from '../copies.js'
import { InvalidArgumentError, KarstError, keyText, UndeterminedError } from '../errors.js'

/** A copy of a wire key without its prefix, which the caller may keep and change. */
export const userKey = (key: Uint8Array): Uint8Array => copyBytes(key.subarray(wirePrefixBytes))

/**
 * The transaction wrote nothing and never will, and may succeed on a new snapshot. Run all of it again, including its reads. `transact`
 * does that automatically.
 */
export abstract class RetryableTxnError extends KarstError {
  readonly isRetryable = true
  /** The number of attempts, set when `transact` gives up. */
  attempts = 1
}

/** Another transaction changed a key after this transaction's snapshot, or is about to. */
export class WriteConflictError extends RetryableTxnError {
  override readonly name = 'WriteConflictError'
  /** Set if a serializable transaction has read the key as part of [start, end). An empty `end` is unbounded. */
  declare readonly range?: { readonly start: Uint8Array; readonly end: Uint8Array }
  /**
   * @param conflictCommitTs  0 if the other transaction has not committed yet
   * @param isBulkWrite  the cause is a destruction or an ingest, whose recorded range may be wider than the keys that it changed
   */
  constructor(
    readonly key: Uint8Array,
    readonly startTs: bigint,
    readonly conflictCommitTs: bigint,
    isBulkWrite = false,
  ) {
    const change =
      conflictCommitTs === 0n ? 'is being changed by another transaction' : `was changed at ${conflictCommitTs}`
    const what = isBulkWrite ? 'may have been destroyed, imported or restored since it was read' : change
    super('WriteConflict', `${keyText(key)} ${what}; this transaction began at ${startTs}: run it again`)
  }
}

/** A key that a serializable transaction has read has changed. It is no public class: programs see a WriteConflictError. */
export class StaleReadError extends WriteConflictError {
  constructor(
    key: Uint8Array,
    startTs: bigint,
    conflictCommitTs: bigint,
    range: WriteConflictError['range'],
    readonly isBulkWrite = false,
  ) {
    super(key, startTs, conflictCommitTs, isBulkWrite)
    if (range !== undefined) Object.assign(this, { range })
    const end = range === undefined || range.end.length === 0 ? 'the end' : keyText(range.end)
    const what = range === undefined ? 'that key' : `the range from ${keyText(range.start)} to ${end}`
    const less = range === undefined ? '' : ', or read less of the range with a limit'
    extendMessage(
      this,
      `. It is serializable, and has read ${what}. If its writes do not depend on that read, pass { snapshot: true } to the read${less}`,
    )
  }
}

/** A row that a serializable transaction has read has expired since. It is no public class: programs see a WriteConflictError. */
export class ExpiredReadError extends WriteConflictError {
  constructor(table: string, startTs: bigint, expiryMs: number) {
    super(emptyBytes, startTs, 0n)
    const when = new Date(expiryMs).toISOString()
    setMessage(
      this,
      `a row of table ${table} that this transaction has read expires at ${when}, before the commit: run it again`,
    )
  }
}

/** A read has met a range that was destroyed after its timestamp. It is no public class: programs see a WriteConflictError. */
export class DestroyedReadError extends WriteConflictError {
  constructor(key: Uint8Array, readTs: bigint, destroyedTs: bigint) {
    super(key, readTs, destroyedTs, true)
    const when = destroyedTs === 0n ? 'is being destroyed' : `may have been destroyed at ${destroyedTs}`
    setMessage(
      this,
      `a range with ${keyText(key)} ${when}, so it has no snapshot at ${readTs}: read at a later timestamp`,
    )
  }
}

/** A conflict with a destruction or an ingest names no other transaction. */
export const isBulkWriteConflict = (error: KeyError): boolean =>
  error.kind === 'WriteConflict' && error.conflictTs === 0n

export function extendMessage(error: Error, text: string): void {
  setMessage(error, error.message + text)
}

/** Replaces an error's message, and the copy in its stack, which is what Node prints. */
function setMessage(error: Error, text: string): void {
  const { message, stack } = error
  error.message = text
  if (typeof stack === 'string')
    Reflect.set(
      error,
      'stack',
      stack.replace(message, () => error.message),
    )
}

export interface DeadlockEdge {
  readonly txn: bigint
  readonly waitsFor: bigint
  readonly key: Uint8Array
}

/** Transactions were waiting for each other in a cycle. This one was rolled back to break it, and its locks are released. */
export class DeadlockError extends RetryableTxnError {
  override readonly name = 'DeadlockError'
  /** @param circle  the cycle, starting with this transaction; each waits for the next */
  constructor(
    readonly key: Uint8Array,
    readonly circle: readonly DeadlockEdge[],
  ) {
    const text = circle.map(edge => `${edge.txn} waits for ${keyText(edge.key)}`).join(', ')
    super('Deadlock', `deadlock on ${keyText(key)} (${text}): run it again`)
  }
}

/** The transaction lost its locks: they expired and another transaction rolled it back, or they were lost with a leader. */
export class TxnLostError extends RetryableTxnError {
  override readonly name = 'TxnLostError'
  constructor(
    readonly startTs: bigint,
    reason: string,
  ) {
    super('TxnLost', `transaction ${startTs} was rolled back by another transaction (${reason}): run it again`)
  }
}

/** Another transaction held the lock for longer than this call could wait. This transaction stays open, without the lock. */
export class LockTimeoutError extends KarstError {
  override readonly name = 'LockTimeoutError'
  constructor(
    readonly key: Uint8Array,
    readonly heldBy: bigint,
    readonly waitMs: number,
  ) {
    super(
      'LockTimeout',
      `${keyText(key)} is locked by transaction ${heldBy}${waitMs > 0 ? `, still after ${waitMs} ms` : ''}`,
    )
  }
}

/** `insert` found that the key already exists. */
export class KeyExistsError extends KarstError {
  override readonly name = 'KeyExistsError'
  constructor(readonly key: Uint8Array) {
    super('KeyExists', `${keyText(key)} exists`)
  }
}

export type TxnEnd = 'committed' | 'rolled back' | 'forgotten' | 'being committed' | 'undetermined'

const endTexts: Partial<Record<TxnEnd, string>> = {
  forgotten: 'the transaction was rolled back because it was idle for longer than its idleMs',
  undetermined: "the outcome of the transaction's commit is unknown: pass its CommitUndeterminedError to fateOf",
}

/** An operation on a transaction that has ended. */
export class TxnEndedError extends KarstError {
  override readonly name = 'TxnEndedError'
  constructor(readonly end: TxnEnd) {
    super('TxnEnded', endTexts[end] ?? `the transaction is ${end}: begin another`)
  }
}

/** Identifies a transaction for `client.fateOf`, also in another process. */
export interface TxnTicket {
  readonly startTs: bigint
  readonly primary: Uint8Array
}

/** A ticket as `JSON.stringify` writes it for a CommitUndeterminedError. */
export interface TxnTicketJson {
  readonly startTs: string
  readonly primary: { readonly hex: string }
}

/** @throws InvalidArgumentError */
export function toTicket(given: TxnTicket | TxnTicketJson): TxnTicket {
  const { startTs, primary } = (given as Partial<TxnTicket | TxnTicketJson> | null | undefined) ?? {}
  if (typeof startTs === 'bigint') return given as TxnTicket
  const hex = (primary as Partial<TxnTicketJson['primary']> | null | undefined)?.hex
  const key = typeof hex === 'string' ? fromHex(hex) : undefined
  if (typeof startTs === 'string' && /^\d{1,19}$/.test(startTs) && key !== undefined)
    return { startTs: BigInt(startTs), primary: key }
  throw new InvalidArgumentError('fateOf takes a CommitUndeterminedError, its parsed JSON, or its startTs and primary')
}

/** The commit request was sent, but its outcome is unknown. `client.fateOf(error)` returns the outcome, deciding it if needed. */
export class CommitUndeterminedError extends UndeterminedError implements TxnTicket {
  override readonly name = 'CommitUndeterminedError'
  constructor(
    readonly startTs: bigint,
    readonly primary: Uint8Array,
    reason: string,
    options?: ErrorOptions,
  ) {
    super(`commit of transaction ${startTs}: ${reason}; call fateOf(error) for the outcome`, options)
  }
}

type Locked = Extract<KeyError, { kind: 'Locked' }>
export const lockOf = (error: KeyError): LockInfo | undefined =>
  (error as Locked).kind === 'Locked' ? (error as Locked).lock : undefined

/** Converts a key error that a retry of the same request cannot fix into the error for the caller. */
export function txnErrorOf(error: KeyError, startTs: Ts): KarstError {
  switch (error.kind) {
    case 'WriteConflict':
      return error.reason === 'SelfRolledBack'
        ? new TxnLostError(startTs, 'its locks had expired')
        : new WriteConflictError(userKey(error.key), startTs, error.conflictCommitTs, isBulkWriteConflict(error))
    case 'Locked':
      return new WriteConflictError(userKey(error.lock.key), startTs, 0n)
    case 'AlreadyExist':
      return new KeyExistsError(userKey(error.key))
    case 'Deadlock': {
      const first = { txn: startTs, waitsFor: error.lock.lockVersion, key: userKey(error.lock.key) }
      const others = error.waitChain.map(edge => ({ txn: edge.txn, waitsFor: edge.waitForTxn, key: userKey(edge.key) }))
      return new DeadlockError(first.key, [first, ...others])
    }
    case 'TxnNotFound':
    case 'TxnLockNotFound':
      return new TxnLostError(startTs, 'its locks are gone')
    case 'Committed':
      return new KarstError('Refused', `transaction ${startTs} was already committed at ${error.commitTs}`)
    case 'Abort':
      if (error.reason === 'PessimisticLockNotFound' || error.reason === 'PessimisticLockRolledBack') {
        return new TxnLostError(startTs, `the lock on ${keyText(userKey(error.key))} is gone (${error.detail})`)
      }
      if (error.reason === 'InvalidMaxTsUpdate')
        return new InvalidArgumentError(`a timestamp ahead of the cluster's time: ${error.detail}`)
      return new KarstError('Refused', `${error.reason}: ${error.detail}`)
    default:
      return new KarstError('Refused', `the store returned ${error.kind}`)
  }
}

shareClasses({
  RetryableTxnError,
  WriteConflictError,
  DeadlockError,
  TxnLostError,
  LockTimeoutError,
  KeyExistsError,
  TxnEndedError,
  CommitUndeterminedError,
})
