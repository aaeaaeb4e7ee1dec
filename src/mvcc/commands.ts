/** The requests and results of transactional commands. src/txn/actions carries them out, and src/wire encodes them. */
import type { Ts } from '../common/ids.js'
import type { Assertion, LockInfo } from '../common/keys/key-error.js'

export interface Mutation {
  /** Insert is a Put that requires the key to be absent. CheckNotExists requires the same and writes nothing. */
  readonly op: 'Put' | 'Del' | 'Lock' | 'Insert' | 'CheckNotExists'
  readonly key: Uint8Array
  /** The value, for Put and Insert. */
  readonly value: Uint8Array
  readonly assertion: Assertion
  /**
   * For pessimistic transactions. DoPessimisticCheck: the key is locked already. DoConstraintCheck: it is not, so check for conflicts
   * now (lazy uniqueness check). SkipPessimisticCheck: it is not, and the lock of another key protects it.
   */
  readonly pessimisticAction: 'SkipPessimisticCheck' | 'DoPessimisticCheck' | 'DoConstraintCheck'
  /** The pessimistic lock must have this timestamp; another one may come from a delayed duplicate request. undefined: any. */
  readonly expectedForUpdateTs: Ts | undefined
  /** The transaction has read the key, at `expectedForUpdateTs` or else at its start. A later destruction or ingest is a conflict. */
  readonly wasRead?: boolean
}

/** What all keys of a prewrite share. */
export interface PrewriteTxn {
  readonly startTs: Ts
  readonly primary: Uint8Array
  /** 0 for an optimistic transaction. */
  readonly forUpdateTs: Ts
  /** For optimistic transactions: the caller knows that no newer version exists. */
  readonly skipConstraintCheck: boolean
  readonly isRetryRequest: boolean
  readonly assertionLevel: 'Off' | 'Fast' | 'Strict'
  /** The generation of a flush; 0 for an ordinary prewrite. */
  readonly generation: bigint
}

export interface PrewriteRequest extends PrewriteTxn {
  readonly mutations: readonly Mutation[]
  readonly lockTtl: bigint
  readonly txnSize: bigint
  readonly minCommitTs: Ts
  /** Async commit and 1PC may not choose a higher commit timestamp; 0: no bound. */
  readonly maxCommitTs: Ts
  /** Set for async commit: all other keys of the transaction in the request that has the primary key, and empty in the others. */
  readonly secondaries: readonly Uint8Array[] | undefined
  readonly tryOnePc: boolean
  readonly txnSource: bigint
}

/** A prewrite's result. If both timestamps are 0, the transaction uses plain two-phase commit, whatever the request asked for. */
export interface PrewriteResult {
  /** For async commit: once all keys are prewritten, the commit timestamp is the greatest `minCommitTs` of all prewrite results. */
  readonly minCommitTs: Ts
  /** The transaction is committed at this timestamp. */
  readonly onePcCommitTs: Ts
}

export interface FlushRequest {
  readonly mutations: readonly Mutation[]
  readonly primary: Uint8Array
  readonly startTs: Ts
  /** Grows from 1 with each flush of the transaction. A later flush overwrites a key; a delayed earlier one does not. */
  readonly generation: bigint
  readonly lockTtl: bigint
  readonly assertionLevel: PrewriteTxn['assertionLevel']
  readonly txnSource: bigint
}

export interface CommitRequest {
  readonly keys: readonly Uint8Array[]
  readonly startTs: Ts
  readonly commitTs: Ts
}

export interface AcquirePessimisticLockRequest {
  readonly keys: readonly { readonly key: Uint8Array; readonly shouldNotExist: boolean }[]
  readonly primary: Uint8Array
  readonly startTs: Ts
  /** The statement reads at this timestamp, so a later commit is a conflict. */
  readonly forUpdateTs: Ts
  readonly lockTtl: bigint
  readonly minCommitTs: Ts
  readonly returnValues: boolean
  readonly checkExistence: boolean
  /** Absent keys are not locked. Requires returnValues. */
  readonly lockOnlyIfExists: boolean
  /** Fair locking, one key per request: the key is locked despite a conflict, and the conflict is reported. Also for a woken waiter. */
  readonly allowLockWithConflict: boolean
  /** If positive, the caller waits for a lock that it meets, and then runs the command again. */
  readonly waitMs?: number
}

export interface PessimisticRollbackRequest {
  /** The client's keys. If it names none, the keys that a LockScan with this startTs and forUpdateTsMax has found. */
  readonly keys: readonly Uint8Array[]
  readonly startTs: Ts
  /** Pessimistic locks with a higher forUpdateTs belong to later statements, and are kept. */
  readonly forUpdateTs: Ts
}

export interface BatchRollbackRequest {
  readonly keys: readonly Uint8Array[]
  readonly startTs: Ts
}

export interface CleanupRequest {
  readonly key: Uint8Array
  readonly startTs: Ts
  /** The time for the TTL check: an unexpired lock is kept. 0: the lock is removed regardless of its TTL. */
  readonly currentTs: Ts
}

export interface TxnHeartBeatRequest {
  readonly primary: Uint8Array
  readonly startTs: Ts
  readonly adviseLockTtl: bigint
  /** Raises the minCommitTs of a flushed primary lock, so that older reads can ignore the transaction's locks. 0: unchanged. */
  readonly minCommitTs: Ts
}

export interface CheckTxnStatusRequest {
  readonly primary: Uint8Array
  /** The start timestamp of the transaction to check. */
  readonly lockTs: Ts
  /** The caller's read timestamp. tsMax: it reads the latest version; 0: it does not read. */
  readonly callerStartTs: Ts
  /** The time against which the TTL is checked; tsMax: treat the lock as expired. */
  readonly currentTs: Ts
  /**
   * Roll back a transaction that has no lock or record on its primary key. Otherwise the result is TxnNotFound, because its prewrite may
   * still arrive.
   */
  readonly rollbackIfNotExist: boolean
  /** The transaction is known to have fallen back from async commit. */
  readonly forceSyncCommit: boolean
  /** The caller met a pessimistic lock, so the transaction may be in any stage. */
  readonly resolvingPessimisticLock: boolean
  readonly verifyIsPrimary: boolean
}

export type CheckTxnAction =
  | 'NoAction'
  | 'TTLExpireRollback'
  | 'LockNotExistRollback'
  | 'MinCommitTSPushed'
  | 'TTLExpirePessimisticRollback'
  | 'LockNotExistDoNothing'

/** A transaction is alive if lockTtl > 0, else committed if commitTs > 0, else rolled back unless the action is `LockNotExistDoNothing`. */
export interface TxnStatus {
  readonly action: CheckTxnAction
  readonly lockTtl: bigint
  readonly commitTs: Ts
  readonly lock: LockInfo | undefined
}

export interface CheckSecondaryLocksRequest {
  readonly keys: readonly Uint8Array[]
  readonly startTs: Ts
}

/**
 * If all keys are prewritten: their locks, and commitTs 0. Otherwise no locks, and the commit timestamp, which is 0 if the transaction
 * is rolled back. The missing keys can then no longer be prewritten.
 */
export interface SecondaryLocks {
  readonly locks: readonly LockInfo[]
  readonly commitTs: Ts
}
