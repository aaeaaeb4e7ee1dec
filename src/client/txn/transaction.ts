import type { ByteSlab } from '../../common/encoding/byte-slab.js'
import { textKey } from '../../common/encoding/bytes.js'
import type { Ts } from '../../common/ids.js'
import { tsZero } from '../../common/keys/ts-codec.js'
import {
  checkList,
  toBytes,
  type Bytes,
  type KeyRangeInput,
  type TxnKey,
  type TxnKeyInput,
  type UntypedKey,
} from '../arguments.js'
import { withCallerStack } from '../caller-stack.js'
import { ClosedError, type KarstError } from '../errors.js'
import type { Explained, ExplainOption } from '../explain.js'
import { checkFenceAt, fenceCheck } from './fence-check.js'
import { servicesFor } from '../fencing/fence.js'
import type { ReadOptions } from '../raw-client.js'
import { batchDecoderOf, decoderOf, encodeValue, noValue } from '../typed/typed-values.js'
import type { Input, Plain, SomeTyped, ValueKey, ValueRange, ValuesOf } from '../values/value-keys.js'
import { Activity } from './activity.js'
import type { Attempt } from './attempt.js'
import type { Background } from './background.js'
import type { Deadline } from './calls.js'
import { planCommit } from './commit-plan.js'
import { Committer } from './committer.js'
import { Counters, type CounterParts } from './counters.js'
import { checkPut } from './entry-size.js'
import { CommitUndeterminedError, DeadlockError, TxnEndedError, TxnLostError, type TxnEnd } from './errors.js'
import {
  extrasOf,
  isSnapshotRead,
  resultOf,
  valueOnly,
  type CommitTsOption,
  type Found,
  type Versioned,
} from './get-options.js'
import { checkDerivedWrites, checkHeldReads } from './held-reads.js'
import type { Keeper, LockUser } from './keeper.js'
import { toTxnKey } from './keys.js'
import { writesIn } from './own-writes.js'
import { PendingWork } from './pending-work.js'
import { PessimisticLocks, type LockWait } from './pessimistic-locks.js'
import { PlainReads } from './plain-reads.js'
import { PrimaryLock } from './primary-lock.js'
import { ReadSet } from './read-set.js'
import type { TxnScan, TxnScanOptions, ValueScan, WithValues } from './scan.js'
import { deadlineOf, type TxnContext } from './snapshot.js'
import type { CommitCheck, ReadAccess } from './snapshot-reads.js'
import { otherCallWaits, Timestamps } from './timestamps.js'
import { scanIn, type Scanning } from './transaction-scan.js'
import {
  isolationOf,
  txnNames,
  withTimeToWait,
  type LockOptions,
  type TxnOptions,
  type TxnReadOptions,
} from './txn-options.js'
import { requiresAbsence, valueOf, WriteBuffer, type BlindWrite, type Entry, type TakenLock } from './write-buffer.js'

export type { LockOptions, TxnOptions } from './txn-options.js'

export interface TxnServices extends TxnContext {
  readonly keeper: Keeper
  readonly slab: ByteSlab
  readonly background: Background
}

const idleMsDefault = 60_000
/** Locks are released in the background for at least this long, however short the client's timeout is. */
const releaseMsMin = 10_000
/** Until its buffer reaches this size, a transaction copies values into a shared slab. A larger one would pin too much of it. */
const slabBytesMax = 8 << 10
/** Up to this many contended keys are locked with their values, which saves reads while the locks are held. */
const contendedValuesMax = 16

/**
 * A transaction. Reads see the snapshot plus the transaction's own writes, and the writes commit atomically.
 * The first read takes the snapshot. Only reads may run concurrently. The commit waits for calls that were not awaited.
 * By default it is serializable: a transaction that writes commits only if nothing that it has read has changed.
 */
export class Transaction {
  readonly #services: TxnServices
  readonly #options: TxnOptions
  readonly #startedAtMs: number
  readonly #whole: Deadline | undefined
  readonly #buffer = new WriteBuffer()
  readonly #isPessimistic: boolean
  readonly #activity: Activity
  readonly #work: PendingWork
  readonly #plainReads: PlainReads | undefined
  readonly #readSet: ReadSet | undefined
  readonly #attempt: Attempt
  /** The number of this attempt in `transact`, from 1. */
  readonly attempt: number
  readonly #timestamps: Timestamps
  readonly #primary: PrimaryLock
  #counters: Counters | undefined
  #end: TxnEnd | undefined
  #locks: PessimisticLocks | undefined
  #choosing: Promise<void> | undefined
  #commitChecks: CommitCheck[] | undefined
  /** Keys whose lock request is pending or has failed. They are released too, because a delayed copy may still lock them. */
  readonly #requested = new Set<readonly Uint8Array[]>()
  /** Set when a heartbeat finds that the transaction has lost its locks. The next operation throws it. */
  #unreported: TxnLostError | undefined
  /** The commit is waiting for calls that were not awaited. These may begin further operations. */
  #isCommitWaiting = false
  /** The Committer has taken over: only the stores can end the transaction now. */
  #isPrewriting = false

  /** @param options  validated, and not shared with the caller */
  constructor(services: TxnServices, options: TxnOptions, attempt: Attempt = { count: 1, contended: [] }) {
    this.#attempt = attempt
    this.attempt = attempt.count
    this.#services = servicesFor(services, options)
    this.#options = options
    if (options.fence !== undefined) this.#commitChecks = [fenceCheck(services.keyspace, options.fence)]
    this.#isPessimistic = options.pessimistic ?? false
    this.#activity = new Activity(services.calls)
    this.#work = new PendingWork(services.calls, services.isClosed)
    if (isolationOf(options) === 'serializable') this.#readSet = new ReadSet()
    if (options.isolation === 'serializable') this.#readSet!.isRequested = true
    if (options.isolation !== 'committed') this.#plainReads = new PlainReads()
    this.#startedAtMs = services.calls.nowMs
    this.#primary = new PrimaryLock(services.keeper, this.#startedAtMs, options, attempt.hasShortLocks)
    const { withinMs } = options
    this.#whole = attempt.whole ?? (withinMs === undefined ? undefined : services.calls.deadline(withinMs))
    const { contended: keys } = attempt
    const lockFirst = (deadline: Deadline): Promise<void> =>
      this.#take(keys, { deadline, waitMs: deadline.timeoutMs, withValues: keys.length <= contendedValuesMax })
    this.#timestamps = new Timestamps(services, options, keys.length === 0 ? undefined : lockFirst)
  }

  static accessOf(txn: Transaction): ReadAccess {
    return {
      keyspace: txn.#services.keyspace,
      warnings: txn.#services.warnings,
      plainReads: txn.#plainReads,
      readSet: txn.#readSet,
      isPessimistic: txn.#isPessimistic,
      owner: txn.#activity,
      reads: options => txn.#read(options, deadline => txn.#timestamps.reads(deadline)),
      deadline: options => txn.#deadline(options),
      pages: pages => txn.#activity.pages(txn.#work.pages(pages)),
      bufferedBytes: () => txn.#buffer.bytes,
      ownWrites: (start, end) => [...writesIn(txn.#buffer.runs(), { start, end, isReverse: false })],
    }
  }

  /** @internal The snapshot's timestamp. It is above `startTs` if the snapshot waited for locks. */
  static readonly readTsOf = (txn: Transaction): Ts | undefined => txn.#timestamps.readTs

  /** @internal For a caller that limits its memory. `onFetched` gets the size of each response to a batch get, and may throw. */
  static meter(txn: Transaction, onFetched: (bytes: number) => void): void {
    txn.#timestamps.onFetched = onFetched
  }

  /** @internal Runs a call that consists of several operations, such as the write of a table's row. The commit waits for all of it. */
  static track<T>(txn: Transaction, call: () => Promise<T>): Promise<T> {
    return txn.#track(call)
  }

  /** @internal Buffers the only writes of an optimistic transaction, whose sizes the caller has checked. */
  static load(txn: Transaction, writes: readonly BlindWrite[]): void {
    txn.#check()
    txn.#buffer.load(writes)
  }

  /** @internal Makes the commit depend on what `check` reads at the commit timestamp. It must not read a key that `txn` writes. */
  static checkAtCommit(txn: Transaction, check: CommitCheck): void {
    txn.#commitChecks = [...(txn.#commitChecks ?? []), check]
  }

  /** @internal Waits for the calls that were not awaited, as `commit` does. @returns undefined if there is nothing to wait for */
  static finishWork(txn: Transaction): Promise<void> | undefined {
    if (!txn.isOpen || !txn.#work.needsDrain || txn.#services.isClosed()) return undefined
    return txn.#work.drain(txn.#deadline(undefined))
  }

  /** The start timestamp. undefined before the first read, lock or commit. */
  get startTs(): bigint | undefined {
    return this.#timestamps.startTs
  }
  get isOpen(): boolean {
    return this.#end === undefined
  }
  /** How the transaction ended; undefined while it still needs its locks, which includes the commit. */
  get #left(): TxnEnd | undefined {
    return this.#end === 'being committed' ? undefined : this.#end
  }
  get #acceptsWork(): boolean {
    return this.#end === undefined || (this.#end === 'being committed' && this.#isCommitWaiting)
  }

  // ---- reads ----

  /**
   * Reads a key from the snapshot, or the value that this transaction wrote or locked. A serializable commit checks it again.
   * @returns undefined if the key does not exist
   */
  get(key: Plain<TxnKeyInput>, options: TxnReadOptions & ExplainOption): Promise<Explained<Uint8Array | undefined>>
  get(key: Plain<TxnKeyInput>, options: TxnReadOptions & CommitTsOption): Promise<Versioned<Uint8Array>>
  get(key: UntypedKey, options?: TxnReadOptions): Promise<Uint8Array | undefined>
  get<V>(key: ValueKey<TxnKey, V, never>, options: TxnReadOptions & ExplainOption): Promise<Explained<V | undefined>>
  get<V>(key: ValueKey<TxnKey, V, never>, options: TxnReadOptions & CommitTsOption): Promise<Versioned<V>>
  get<V>(key: ValueKey<TxnKey, V, never>, options?: TxnReadOptions): Promise<V | undefined>
  get(key: Plain<TxnKeyInput>, options?: TxnReadOptions): Promise<Uint8Array | undefined>
  get(key: TxnKeyInput, options?: TxnReadOptions): Promise<unknown> {
    return this.#read(options, async deadline => {
      this.#services.warnings.checkOptions(txnNames.get, options)
      const extras = extrasOf(options)
      const decode = decoderOf(key)
      const wire = this.#key(key)
      this.#recordRead(wire, isSnapshotRead(options))
      return resultOf(await this.#get(wire, deadline, extras), extras, decode)
    })
  }

  /** A read of a key that the transaction has locked returns the latest value, as `getForUpdate` does. */
  #recordRead(key: Uint8Array, isUnchecked: boolean): void {
    if (this.#buffer.get(key)?.isKnown === true) this.#plainReads?.onLockedRead(key)
    else if (this.#readSet === undefined || isUnchecked) this.#plainReads?.onRead(key)
    else this.#readSet.addKey(key)
  }

  async #get(key: Uint8Array, deadline: Deadline, extras = valueOnly): Promise<Found> {
    const own = this.#buffer.get(key)
    if (!own?.isKnown) return await (await this.#timestamps.reader(deadline)).get(key, deadline, extras)
    // A lock returns the latest value without its commit timestamp.
    if (extras.withCommitTs && own.value !== undefined && (own.op ?? 'Lock') === 'Lock')
      return await (await this.#timestamps.latest(deadline)).get(key, deadline, extras)
    return { value: valueOf(own), waterfall: undefined }
  }

  /** @returns the values in the order of `keys`, with undefined for each missing key */
  batchGet(keys: readonly UntypedKey[], options?: TxnReadOptions): Promise<(Uint8Array | undefined)[]>
  batchGet<const K extends readonly TxnKeyInput[]>(keys: SomeTyped<K>, options?: TxnReadOptions): Promise<ValuesOf<K>>
  batchGet(keys: readonly Plain<TxnKeyInput>[], options?: TxnReadOptions): Promise<(Uint8Array | undefined)[]>
  batchGet(keys: readonly TxnKeyInput[], options?: TxnReadOptions): Promise<unknown> {
    return this.#read(options, async deadline => {
      this.#services.warnings.checkOptions(txnNames.batchGet, options)
      checkList(keys, 'keys')
      const wire = keys.map(key => this.#key(key))
      const decode = batchDecoderOf(keys)
      const isUnchecked = isSnapshotRead(options)
      for (const key of wire) this.#recordRead(key, isUnchecked)
      const own = wire.map(key => this.#buffer.get(key))
      const requested = wire.filter((_, at) => !own[at]?.isKnown)
      const values =
        requested.length === 0 ? [] : await (await this.#timestamps.reader(deadline)).batchGet(requested, deadline)
      let next = 0
      const all = own.map(entry => (entry?.isKnown ? valueOf(entry) : values[next++]))
      return decode === undefined ? all : await decode(all)
    })
  }

  /** Scans in ascending key order. It includes the writes that this transaction made before the scan began. */
  scan(range?: KeyRangeInput<UntypedKey>, options?: TxnScanOptions): TxnScan
  scan(range?: KeyRangeInput<Plain<TxnKeyInput>>, options?: TxnScanOptions): TxnScan
  scan<V, In>(range: ValueRange<TxnKey, V, In>, options?: WithValues): ValueScan<V, In>
  scan<V, In>(range: ValueRange<TxnKey, V, In>, options: TxnScanOptions): ValueScan<V, In, V | undefined>
  scan(range?: KeyRangeInput<Plain<TxnKeyInput>>, options?: TxnScanOptions): TxnScan
  scan(range: object = {}, options: TxnScanOptions = {}): TxnScan<unknown> {
    return this.#scan(range, options, false)
  }
  /** Like `scan`, in descending key order. The range is still [start, end). */
  reverseScan(range?: KeyRangeInput<UntypedKey>, options?: TxnScanOptions): TxnScan
  reverseScan(range?: KeyRangeInput<Plain<TxnKeyInput>>, options?: TxnScanOptions): TxnScan
  reverseScan<V, In>(range: ValueRange<TxnKey, V, In>, options?: WithValues): ValueScan<V, In>
  reverseScan<V, In>(range: ValueRange<TxnKey, V, In>, options: TxnScanOptions): ValueScan<V, In, V | undefined>
  reverseScan(range?: KeyRangeInput<Plain<TxnKeyInput>>, options?: TxnScanOptions): TxnScan
  reverseScan(range: object = {}, options: TxnScanOptions = {}): TxnScan<unknown> {
    return this.#scan(range, options, true)
  }

  #scan(range: KeyRangeInput<TxnKeyInput>, options: TxnScanOptions, isReverse: boolean): TxnScan {
    const parts: Scanning = {
      access: Transaction.accessOf(this),
      buffer: this.#buffer,
      timestamps: this.#timestamps,
      activity: this.#activity,
      isReadCommitted: this.#options.isolation === 'committed',
      read: (settings, run) => this.#read(settings, run),
    }
    return scanIn(parts, range, options, isReverse)
  }

  // ---- writes: in memory until commit ----

  /** Buffers a write until `commit`. @throws LimitExceededError, TxnEndedError */
  put(key: UntypedKey, value: Bytes): void
  put<In>(key: ValueKey<TxnKey, unknown, In>, value: Input<In>): void
  put(key: Plain<TxnKeyInput>, value: Bytes): void
  put(key: TxnKeyInput, value: unknown, options?: unknown): void {
    this.#write(key, value, (wire, bytes) => {
      this.#services.warnings.checkOptions(txnNames.put, options)
      this.#buffer.put(wire, bytes)
    })
  }
  /**
   * Like `put`, for a key that must not exist yet.
   * @throws KeyExistsError if the key is already known to exist; otherwise `commit` rejects with it
   */
  insert<In>(key: ValueKey<TxnKey, unknown, In>, value: Input<In>): void
  insert(key: Plain<TxnKeyInput>, value: Bytes): void
  insert(key: TxnKeyInput, value: unknown, options?: unknown): void {
    this.#write(key, value, (wire, bytes) => {
      this.#services.warnings.checkOptions(txnNames.insert, options)
      this.#buffer.insert(wire, bytes)
    })
  }
  /** Buffers a delete until `commit`. */
  delete(key: TxnKeyInput): void
  delete(key: TxnKeyInput, options?: unknown): void {
    this.#write(key, noValue, wire => {
      this.#services.warnings.checkOptions(txnNames.delete, options)
      this.#buffer.delete(wire)
    })
  }

  #write(key: TxnKeyInput, value: unknown, write: (key: Uint8Array, value: Uint8Array) => void): void {
    this.#check()
    try {
      const wire = this.#key(key)
      const encoded = encodeValue(key, value)
      const slab = this.#buffer.bytes < slabBytesMax ? this.#services.slab : undefined
      const bytes = encoded?.bytes ?? toBytes(value as Bytes, 'a value', slab)
      checkPut(wire, bytes.length)
      write(wire, bytes)
      this.#plainReads?.onWritten(wire)
      this.#work.require(encoded?.checking)
      this.#counters?.onWrite(wire, this.#timestamps.startTs)
    } catch (error) {
      this.#work.threw(error)
      throw error
    }
    this.#activity.touch()
  }

  /**
   * Adds to a counter, which starts at 0, and returns its new value. It locks the key until the transaction ends, so concurrent adds
   * queue and do not conflict, unless the transaction has read the key before. A key without a codec holds decimal digits.
   */
  add(key: Plain<TxnKeyInput> | ValueKey<TxnKey, number>, amount: number, options?: LockOptions): Promise<number>
  add(key: Plain<TxnKeyInput> | ValueKey<TxnKey, bigint>, amount: bigint, options?: LockOptions): Promise<bigint>
  add(key: TxnKeyInput, amount: unknown, options?: LockOptions): Promise<number | bigint> {
    return this.#locking(options, deadline => {
      this.#services.warnings.checkOptions(txnNames.txnAdd, options)
      const wait = { deadline, waitMs: options?.waitMs ?? deadline.timeoutMs, withValues: true }
      const parts: CounterParts = {
        calls: this.#services.calls,
        buffer: this.#buffer,
        timestamps: this.#timestamps,
        isPessimistic: this.#isPessimistic,
        lock: async wire => {
          this.#check()
          if (this.#attempt.contended.length > 0) await this.#timestamps.snapshot(deadline)
          await this.#take([wire], wait)
        },
        get: async wire => (await this.#get(wire, deadline)).value,
        put: (wire, bytes) => {
          this.#check()
          checkPut(wire, bytes.length)
          this.#buffer.put(wire, bytes)
          this.#plainReads?.onWritten(wire)
        },
      }
      return (this.#counters ??= new Counters()).add(parts, key, this.#key(key), amount, deadline)
    })
  }

  // ---- locks ----

  /**
   * Reads a key and protects it from other writers. A pessimistic transaction locks the key until it ends, and gets the latest value.
   * An optimistic one gets the snapshot's value, and its commit fails if the key has changed.
   */
  getForUpdate(key: Plain<TxnKeyInput>, options?: LockOptions): Promise<Uint8Array | undefined>
  getForUpdate<V>(key: ValueKey<TxnKey, V, never>, options?: LockOptions): Promise<V | undefined>
  getForUpdate(key: Plain<TxnKeyInput>, options?: LockOptions): Promise<Uint8Array | undefined>
  getForUpdate(key: TxnKeyInput, options?: LockOptions): Promise<unknown> {
    return this.#locking(options, async deadline => {
      this.#services.warnings.checkOptions(txnNames.getForUpdate, options)
      const wire = this.#key(key)
      const decode = decoderOf(key)
      // An optimistic lock needs only the snapshot's timestamp, so start the read that obtains it.
      const read = !this.#isPessimistic && this.#timestamps.letsStoreStart ? this.#get(wire, deadline) : undefined
      await this.#lock([wire], deadline, options?.waitMs, read)
      this.#recordRead(wire, false)
      return resultOf(await (read ?? this.#get(wire, deadline)), valueOnly, decode)
    })
  }

  /** Protects many keys as `getForUpdate` does. If it fails, it has locked none of them, except perhaps the transaction's first key. */
  lock(keys: readonly TxnKeyInput[], options?: LockOptions): Promise<void> {
    return this.#locking(options, deadline => {
      this.#services.warnings.checkOptions(txnNames.lock, options)
      checkList(keys, 'keys')
      return this.#lock(
        keys.map(key => this.#key(key)),
        deadline,
        options?.waitMs,
      )
    })
  }

  #lock(
    keys: readonly Uint8Array[],
    deadline: Deadline,
    waitMs = deadline.timeoutMs,
    firstRead?: Promise<unknown>,
  ): Promise<void> {
    const distinct = [...new Map(keys.map(key => [textKey(key), key])).values()]
    return this.#isPessimistic
      ? this.#take(distinct, { deadline, waitMs, withValues: true })
      : (firstRead?.then(() => this.#timestamps.snapshot(deadline)) ?? this.#timestamps.reads(deadline)).then(() => {
          for (const key of distinct) this.#buffer.guard(key)
        })
  }

  #take(keys: readonly Uint8Array[], wait: LockWait): Promise<void> {
    return this.#services.background.hold(() => this.#takeNew(keys, wait), this.#onClosed)
  }

  /** The first lock is the primary, and is taken alone: if that fails, the transaction still has no locks. */
  async #takeNew(wanted: readonly Uint8Array[], wait: LockWait): Promise<void> {
    const startTs = wanted.length === 0 ? tsZero : await this.#timestamps.start(wait.deadline)
    while (this.#choosing !== undefined) await this.#within(this.#choosing, wait.deadline)
    const keys = wanted.filter(key => this.#buffer.get(key)?.forUpdateTs === undefined)
    if (keys.length === 0) return
    const locks = (this.#locks ??= new PessimisticLocks(this.#services, {
      startTs,
      startedAtMs: this.#startedAtMs,
      ttlMs: this.#primary.pessimisticTtlMs,
      end: () => this.#left,
      checkCapacity: taken => {
        this.#buffer.checkCapacity(taken)
      },
    }))
    if (this.#primary.key !== undefined) return this.#takeAll(locks, keys, this.#primary.key, wait)
    const [primary, ...others] = keys as [Uint8Array]
    const first = this.#primary.takePessimistic(startTs, primary, this.#user(startTs), attempts =>
      this.#takeAll(locks, [primary], primary, { ...wait, attempts }),
    )
    this.#choosing = first
      .catch(() => undefined)
      .then(() => {
        this.#choosing = undefined
      })
    await first
    if (others.length > 0) await this.#takeAll(locks, others, primary, wait)
  }

  async #takeAll(
    locks: PessimisticLocks,
    keys: readonly Uint8Array[],
    primary: Uint8Array,
    wait: LockWait,
  ): Promise<void> {
    this.#requested.add(keys)
    let taken: TakenLock[]
    try {
      taken = await locks.take(
        keys.map(key => ({ key, shouldNotExist: requiresAbsence(this.#buffer.get(key)) })),
        primary,
        wait,
      )
    } catch (error) {
      if (error instanceof DeadlockError || error instanceof TxnLostError) {
        this.#interrupt('rolled back', error)
        await this.#services.calls.flushed()
      }
      throw error instanceof TxnEndedError ? (this.#attempt.interruption ?? error) : error
    }
    for (const lock of taken) this.#buffer.locked(lock)
    if (wait.withValues) for (const { key } of taken) this.#plainReads?.onLock(key)
    // A snapshot from before the wait for these locks would fail the check of whatever their last holder wrote.
    if (this.#readSet !== undefined) this.#timestamps.hasLocked = true
    this.#requested.delete(keys)
  }

  #user(startTs: Ts): LockUser {
    const idleMsMax = this.#options.idleMs ?? idleMsDefault
    return {
      idleMsMax,
      idleSinceMs: () => this.#activity.idleSinceMs,
      onClosed: this.#onClosed,
      onLost: () => {
        const error = new TxnLostError(startTs, 'its locks had expired')
        if (this.isOpen) this.#unreported = error
        this.#interrupt('rolled back', error)
      },
      onForgotten: () => {
        this.#services.calls.env.log('warn', 'txn.forgotten', { startTs, idleMs: idleMsMax })
        this.#interrupt('forgotten', new TxnEndedError('forgotten'))
      },
    }
  }

  readonly #onClosed = (): void => {
    // The commit of a transaction that has only read needs no connection, so it still succeeds.
    if (this.#isCommitWaiting && this.#buffer.isEmpty && !this.#work.isUnfinished) return
    this.#interrupt('rolled back', new ClosedError())
  }

  /** Ends the transaction for a reason other than `commit` or `rollback`, and releases its locks. */
  #interrupt(end: TxnEnd, cause: KarstError): void {
    if (this.#left !== undefined || this.#isPrewriting) return
    this.#attempt.interruption = cause
    void this.#leave(end, undefined, cause)
  }

  // ---- the end ----

  /**
   * Commits all writes atomically. After a RetryableTxnError, run the transaction again. After CommitUndeterminedError, call `fateOf`.
   * After any other error, nothing was written.
   *
   * It first waits for the transaction's calls that are still running, and for those that they lead to. If one of them fails, or an
   * earlier one has failed without being awaited, it rejects with that error.
   *
   * The transaction ends in every case, unless `timeoutMs` or `signal` is invalid. One that only locked keys commits if none of them
   * has changed.
   *
   * @returns the commit timestamp. Without writes: the start timestamp, or 0 if nothing was read either. A serializable
   * transaction that holds locks gets a commit timestamp in any case
   */
  async commit(options?: ReadOptions): Promise<bigint> {
    try {
      this.#services.warnings.checkOptions(txnNames.commit, options)
    } catch (error) {
      // After a refused fence, no later commit may write without it.
      if (this.isOpen || this.#isCalledByAwaitedWork) this.#interrupt('rolled back', error as KarstError)
      throw error
    }
    if (this.#isCalledByAwaitedWork) return (await this.#attempt.pendingCommit) as bigint
    if (this.#end !== undefined) throw this.#endError()
    if (this.#services.isClosed()) return this.#commitAfterClose()
    const deadline = this.#deadline(options)
    this.#end = 'being committed'
    this.#attempt.mayBeCommitted = true
    try {
      const commit = (): Promise<Ts> =>
        this.#services.background.hold(() => this.#commitAndLeave(deadline), this.#onClosed)
      return await (this.#attempt.pendingCommit = this.#activity.during(commit))
    } catch (error) {
      throw withCallerStack(error)
    } finally {
      this.#attempt.pendingCommit = undefined
    }
  }

  #commitAfterClose(): Ts {
    const needsStores = !this.#buffer.isEmpty || this.#work.isUnfinished || this.#options.fence !== undefined
    this.#end = needsStores ? 'rolled back' : 'committed'
    const { startTs } = this.#timestamps
    const error = this.#end === 'rolled back' ? new ClosedError() : undefined
    if (error === undefined) this.#attempt.commitTs = startTs ?? tsZero
    this.#attempt.onEnd?.({ startTs, commitTs: this.#attempt.commitTs, error })
    if (error !== undefined) throw error
    return startTs ?? tsZero
  }

  async #commitAndLeave(deadline: Deadline): Promise<Ts> {
    try {
      if (this.#work.needsDrain) await this.#waitForWork(deadline)
      this.#checkInterrupted()
      const written = this.#buffer.all().filter(entry => entry.op !== undefined)
      if (written.every(({ op }) => op === 'Lock')) {
        const checkedTs = await this.#confirmLocks(written, deadline)
        if (this.#options.fence !== undefined) await checkFenceAt(this.#services, this.#options.fence, deadline)
        this.#attempt.commitTs = checkedTs ?? this.#timestamps.startTs ?? tsZero
        void this.#leave('committed')
        if (this.#locks !== undefined) await this.#services.calls.flushed()
        return checkedTs ?? this.#timestamps.startTs ?? tsZero
      }
      if (this.#counters?.conflict !== undefined) throw this.#counters.conflict
      const isFresh = this.#timestamps.startTs === undefined && !this.#timestamps.hasRead
      const startTs = await this.#timestamps.start(deadline)
      if (this.#attempt.contended.length > 0) await this.#timestamps.snapshot(deadline)
      if (this.#primary.key !== undefined) {
        await this.#lockWritten(written, deadline)
        const parts = { buffer: this.#buffer, timestamps: this.#timestamps, deadline }
        await checkDerivedWrites(this.#services, this.#plainReads, parts)
      }
      this.#checkInterrupted()
      const commitTs = (this.#attempt.commitTs = await this.#commit(startTs, isFresh, deadline))
      void this.#leave('committed', [])
      if (this.#requested.size > 0) await this.#services.calls.flushed()
      return commitTs
    } catch (error) {
      const isUndetermined = (this.#attempt.mayBeCommitted = error instanceof CommitUndeterminedError)
      this.#attempt.written = this.#buffer.keysWith('op')
      this.#attempt.hadLocks = this.#primary.key !== undefined
      void this.#leave(isUndetermined ? 'undetermined' : 'rolled back', undefined, error)
      await this.#services.calls.flushed()
      throw error
    }
  }

  async #waitForWork(deadline: Deadline): Promise<void> {
    this.#isCommitWaiting = true
    try {
      await this.#work.drain(deadline)
    } catch (error) {
      throw this.#attempt.interruption ?? error
    } finally {
      this.#isCommitWaiting = false
    }
    if (this.#left !== undefined) throw this.#attempt.interruption ?? new TxnEndedError(this.#left)
  }

  /** Tells a call of the work that the commit waits for from one that directly follows `commit`, as in a `finally` block. */
  get #isCalledByAwaitedWork(): boolean {
    return this.#end === 'being committed' && this.#isCommitWaiting && this.#work.isContinuing
  }

  #checkInterrupted(): void {
    if (this.#attempt.interruption !== undefined) throw this.#attempt.interruption
  }

  /** The commit of a transaction without writes. No prewrite checks its locks, so they are checked here. */
  async #confirmLocks(guarded: readonly Entry[], deadline: Deadline): Promise<Ts | undefined> {
    const readSet = this.#primary.key && this.#readSet
    const parts = { buffer: this.#buffer, timestamps: this.#timestamps, attempt: this.#attempt, deadline }
    const checkedTs = readSet && (await checkHeldReads(this.#services, readSet, parts))
    const held = (this.#isPessimistic || readSet ? this.#buffer.all() : guarded).flatMap(({ key, forUpdateTs }) =>
      forUpdateTs === undefined ? [] : [{ key, forUpdateTs }],
    )
    await this.#lockWritten(guarded, deadline)
    if (held.length > 0) await this.#locks!.confirm(held, this.#primary.key!, deadline)
    return checkedTs
  }

  /** A key that was written without a lock must be unchanged since the snapshot, if there is one, so that no update is lost. */
  async #lockWritten(written: readonly Entry[], deadline: Deadline): Promise<void> {
    const keys = written.filter(entry => entry.forUpdateTs === undefined).map(({ key }) => key)
    if (keys.length > 0)
      await this.#take(keys, {
        deadline,
        waitMs: deadline.timeoutMs,
        unchangedSince: this.#timestamps.readTs,
        withValues: false,
      })
  }

  #commit(startTs: Ts, isFresh: boolean, deadline: Deadline): Promise<Ts> {
    const plan = planCommit(this.#services, {
      startTs,
      startedAtMs: this.#startedAtMs,
      isFresh,
      deadline,
      options: this.#options,
      attempt: this.#attempt,
      buffer: this.#buffer,
      timestamps: this.#timestamps,
      primaryLock: this.#primary,
      readSet: this.#readSet,
      plainReads: this.#plainReads,
      checks: this.#commitChecks,
    })
    this.#isPrewriting = true
    return new Committer(this.#services, plan).run(deadline)
  }

  /** Releases the locks and discards the writes. Idempotent, and never rejects: a lock that cannot be released expires. */
  rollback(): Promise<void>
  async rollback(options?: unknown): Promise<void> {
    this.#services.warnings.checkOptions(txnNames.rollback, options)
    if (this.#left !== undefined) this.#attempt.interruption = this.#unreported = undefined
    if (this.#end !== undefined && !this.#isCalledByAwaitedWork) return
    const released = this.#leave('rolled back')
    const { calls, isClosed } = this.#services
    const { timeoutMs = this.#services.timeoutMs } = this.#options
    await (this.#locks === undefined || isClosed()
      ? released
      : this.#within(released, calls.deadline(timeoutMs)).catch(() => undefined))
  }

  /** For `await using`: rolls back, unless the transaction has ended. */
  [Symbol.asyncDispose](): Promise<void> {
    return this.rollback()
  }

  /** Ends the transaction, and resolves when its locks are released. @param held  the locks to release; by default, all */
  async #leave(end: TxnEnd, held?: readonly Uint8Array[], error?: unknown): Promise<void> {
    this.#end = end
    this.#activity.hasEnded = true
    this.#attempt.onEnd?.({ startTs: this.startTs, commitTs: this.#attempt.commitTs, error })
    this.#primary.stopHeartbeats()
    const locks = this.#locks
    if (locks === undefined) return
    const keys = [...(held ?? this.#buffer.keysWith('forUpdateTs')), ...[...this.#requested].flat()]
    if (keys.length > 0)
      await this.#services.background.run(() => locks.giveBack(keys, Math.max(releaseMsMin, this.#services.timeoutMs)))
  }

  // ---- common ----

  #key(key: TxnKeyInput): Uint8Array {
    return toTxnKey(this.#services.keyspace, key)
  }

  #deadline(options: ReadOptions | undefined): Deadline {
    return deadlineOf(this.#services, options, this.#options, this.#whole, this.#activity.progress)
  }

  #within<T>(work: Promise<T>, deadline: Deadline): Promise<T> {
    return this.#services.calls.within(work, deadline, otherCallWaits)
  }

  #check(): void {
    if (!this.#acceptsWork) throw this.#endError()
  }

  #endError(): KarstError {
    const error = this.#unreported ?? new TxnEndedError(this.#end!)
    this.#unreported = undefined
    return error
  }

  /** A call on a transaction that has ended is not tracked: no commit would report its failure. */
  #track<T>(call: () => Promise<T>, isRead = false): Promise<T> {
    return this.#acceptsWork ? this.#work.run(call, isRead) : call()
  }

  #use<T>(run: () => Promise<T>, isRead: boolean): Promise<T> {
    const checked = (): Promise<T> => {
      this.#check()
      return run()
    }
    return this.#track(() => this.#activity.during(checked), isRead)
  }

  #read<T>(options: ReadOptions | undefined, run: (deadline: Deadline) => Promise<T>): Promise<T> {
    return this.#use(() => run(this.#deadline(options)), true)
  }

  #locking<T>(options: LockOptions | undefined, run: (deadline: Deadline) => Promise<T>): Promise<T> {
    return this.#use(
      () => run(this.#deadline(withTimeToWait(options, this.#options.timeoutMs ?? this.#services.timeoutMs))),
      false,
    )
  }
}
