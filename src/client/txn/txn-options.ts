import type { Labels } from '../../meta/labels.js'
import {
  checkOptions,
  checkPriority,
  checkSignal,
  timeoutMsMax,
  toReadFrom,
  toTimeoutMs,
  type Priority,
  type ReadFrom,
} from '../arguments.js'
import { InvalidArgumentError } from '../errors.js'
import type { ExplainOption } from '../explain.js'
import { withFences, type FenceOption } from '../fencing/fence.js'
import { readFields, type ReadOptions } from '../raw-client.js'
import { optionNames, writeOptionNames, type FieldsOf } from '../warnings.js'
import type { RetryableTxnError } from './errors.js'
import type { CommitTsOption, SnapshotReadOption } from './get-options.js'

export type Isolation = 'snapshot' | 'serializable' | 'committed'

export interface TxnOptions extends FenceOption {
  /** Lock keys in `getForUpdate` and `lock`, so that other writers wait. Default false: conflicts are detected at commit. */
  readonly pessimistic?: boolean
  /**
   * `serializable`: all reads use one timestamp, and the commit fails if anything that was read has changed. `snapshot`: it fails only
   * if a key that it writes has changed, which allows write skew. `committed`: each read uses a new timestamp (read committed).
   * Default: the client's `isolation`, or else `serializable`.
   */
  readonly isolation?: Isolation
  /** The replica that serves reads without a lock. Default: the client's `readFrom`. */
  readonly readFrom?: ReadFrom
  /** Use async commit where possible, which saves a round trip. Default true. */
  readonly asyncCommit?: boolean
  /** Use one-phase commit when all keys are in one region. Default true. */
  readonly onePc?: boolean
  /**
   * Require only causal consistency, which saves a round trip to PD. The commit may then be ordered before unrelated transactions that
   * finished earlier. It implies snapshot isolation, and is refused with `isolation: 'serializable'`. Default false.
   */
  readonly causal?: boolean
  /** Default `normal`. The cleanup after a commit always runs at `normal`, because other transactions wait for it. */
  readonly priority?: Priority
  /** The timeout of operations that do not set their own. Default: the client's timeout. */
  readonly timeoutMs?: number
  /** The time limit from `begin` to the end of `commit`. Default: none. */
  readonly withinMs?: number
  /** Aborts the running operation and all later ones. Call `rollback` to end the transaction itself. */
  readonly signal?: AbortSignal
  /**
   * How long its locks remain if this process dies or stalls. Default 20 s, or 3 s for an optimistic commit. `transact` uses 5 to 7 s
   * instead of 20 s until an attempt has lost its locks. Minimum 1 s.
   */
  readonly lockTtlMs?: number
  /** A transaction that holds locks and is unused for this long is rolled back with a warning. Default 60 s. */
  readonly idleMs?: number
}

/** The options of a transaction's `get` and `batchGet`. */
export type TxnReadOptions = ReadOptions & SnapshotReadOption

export interface LockOptions extends ReadOptions {
  /**
   * How long to wait for other transactions' locks; 0: do not wait. Unless the call sets `timeoutMs`, this time is added to its
   * timeout. Default: until the operation times out.
   */
  readonly waitMs?: number
}

export interface TransactOptions extends TxnOptions {
  /**
   * The time limit for all attempts together. Default 30 s. If you set it and it expires, or if `signal` aborts, `transact` rolls back
   * and rejects even while the body is waiting for something else.
   */
  readonly withinMs?: number
  /** Called before each retry, with the error and the number of attempts so far. */
  readonly onRetry?: (error: RetryableTxnError, attempts: number) => void
}

/** The options of `client.add`. */
export type AddOptions = ReadOptions & Pick<TxnOptions, 'fence'>

const txnFields: FieldsOf<TxnOptions> = {
  pessimistic: true,
  isolation: true,
  readFrom: true,
  asyncCommit: true,
  onePc: true,
  causal: true,
  priority: true,
  timeoutMs: true,
  withinMs: true,
  signal: true,
  lockTtlMs: true,
  idleMs: true,
  fence: true,
}
export const transactFields: FieldsOf<TransactOptions> = { ...txnFields, onRetry: true }
export const lockFields: FieldsOf<LockOptions> = { ...readFields, waitMs: true }
export const txnReadFields: FieldsOf<TxnReadOptions> = { ...readFields, snapshot: true }

/** The options of the calls of transactions and snapshots. */
export const txnNames = {
  begin: optionNames<TxnOptions>('begin', txnFields),
  transact: optionNames<TransactOptions & CommitTsOption>('transact', { ...transactFields, withCommitTs: true }),
  add: optionNames<AddOptions>('add', { ...readFields, fence: true }),
  txnAdd: writeOptionNames<LockOptions>('txn.add', lockFields),
  fateOf: optionNames<ReadOptions>('fateOf', readFields),
  get: optionNames<TxnReadOptions & ExplainOption & CommitTsOption>('get', {
    ...txnReadFields,
    explain: true,
    withCommitTs: true,
  }),
  largeGet: optionNames<ReadOptions>('get of a large transaction', readFields),
  batchGet: optionNames<TxnReadOptions>('batchGet', txnReadFields),
  put: optionNames<object>('txn.put', {}),
  insert: optionNames<object>('txn.insert', {}),
  delete: { ...optionNames<object>('txn.delete', {}), ignoresIndex: true },
  getForUpdate: optionNames<LockOptions>('txn.getForUpdate', lockFields),
  lock: optionNames<LockOptions>('txn.lock', lockFields),
  commit: writeOptionNames<ReadOptions>('txn.commit', readFields),
  rollback: { ...optionNames<object>('txn.rollback', {}), ignoresAll: true },
} as const

const lockTtlMsMin = 1_000

/** Validates the options that ordinary and large transactions share. */
export function checkLifetime(options: Pick<TxnOptions, 'idleMs' | 'lockTtlMs' | 'timeoutMs' | 'signal'>): void {
  checkOptions(options)
  const { idleMs, lockTtlMs, timeoutMs, signal } = options
  checkSignal(signal)
  if (timeoutMs !== undefined) toTimeoutMs(timeoutMs)
  if (idleMs !== undefined) toTimeoutMs(idleMs, 'idleMs')
  if (lockTtlMs !== undefined && toTimeoutMs(lockTtlMs, 'lockTtlMs') < lockTtlMsMin) {
    throw new InvalidArgumentError(
      `lockTtlMs must be at least ${lockTtlMsMin}, so that the client can renew locks in time`,
    )
  }
}

/** @throws InvalidArgumentError */
export function checkIsolation(isolation: unknown): void {
  if (isolation !== undefined && isolation !== 'snapshot' && isolation !== 'serializable' && isolation !== 'committed')
    throw new InvalidArgumentError('isolation must be snapshot, serializable or committed')
}

/** The level at which a transaction runs. Its options have an `isolation` only if the caller wrote one, there or in `connect`. */
export const isolationOf = ({ isolation, causal }: TxnOptions): Isolation =>
  isolation ?? (causal ? 'snapshot' : 'serializable')

/** The error for a feature that would break the promise of a serializable transaction. */
export const notSerializable = (what: string): InvalidArgumentError =>
  new InvalidArgumentError(`${what} cannot be serializable: pass isolation: 'snapshot' for this transaction`)

/** The options of a client that its transactions depend on. */
export interface TxnDefaults {
  readonly labels: Labels
  readonly isolation?: Isolation | undefined
}

/** @returns a validated copy with the client's isolation, so that the caller may reuse its object. @throws InvalidArgumentError */
export function toTxnOptions<T extends TxnOptions>(options: T, client: TxnDefaults): T {
  checkLifetime(options)
  const { withinMs, isolation = client.isolation, readFrom, priority } = options
  checkPriority(priority)
  toReadFrom(readFrom, client.labels)
  if (withinMs !== undefined) toTimeoutMs(withinMs, 'withinMs')
  checkIsolation(isolation)
  if (isolation === 'serializable' && options.causal) throw notSerializable('a causal transaction')
  return withFences(isolation === options.isolation ? options : { ...options, isolation })
}

/** Adds a call's `waitMs` to its default timeout. */
export function withTimeToWait(options: LockOptions | undefined, defaultMs: number): LockOptions | undefined {
  checkOptions(options)
  const waitMs = options?.waitMs
  if (waitMs === undefined || waitMs === 0) return options
  const timeoutMs = Math.min(timeoutMsMax, toTimeoutMs(waitMs, 'waitMs') + defaultMs)
  return { ...options, timeoutMs: options?.timeoutMs ?? timeoutMs }
}
