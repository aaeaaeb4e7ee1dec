import { compareBytes, emptyBytes, equalBytes, textKey } from '../../common/encoding/bytes.js'
import type { Ts } from '../../common/ids.js'
import type { KeyError, LockInfo } from '../../common/keys/key-error.js'
import type { Row } from '../../common/encoding/rows.js'
import { isBeforeEnd } from '../../common/keys/key-range.js'
import { tsZero } from '../../common/keys/ts-codec.js'
import { engineKeyOf } from '../../rawkv/codec.js'
import type { RequestContext, Responses } from '../../wire/messages.js'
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
import { ClosedError, KarstError } from '../errors.js'
import { checkFenceAt } from './fence-check.js'
import { servicesFor, type FenceOption } from '../fencing/fence.js'
import type { ReadOptions } from '../raw-client.js'
import { outcomeError } from '../raw-scan.js'
import type { OnTxnEnd } from '../tracing.js'
import { batchDecoderOf, decoderOf, encodeValue, noValue } from '../typed/typed-values.js'
import {
  familyOfRange,
  type Input,
  type Plain,
  type SomeTyped,
  type ValueKey,
  type ValueRange,
  type ValuesOf,
} from '../values/value-keys.js'
import { Activity } from './activity.js'
import type { Deadline } from './calls.js'
import { mayBeDestroyed, tracesAt } from './commit-records.js'
import { checkLockedPut } from './entry-size.js'
import {
  CommitUndeterminedError,
  lockOf,
  TxnEndedError,
  TxnLostError,
  txnErrorOf,
  userKey,
  type TxnEnd,
} from './errors.js'
import { HotKeys, queueMsWithin } from './hot-keys.js'
import { ttlFrom, type LockAttempts, type LockHolder, type LockUser } from './keeper.js'
import { toTxnKey, toTxnRange } from './keys.js'
import { overlaid, pageRowsOf } from './own-writes.js'
import { PendingWork } from './pending-work.js'
import { ReadSet } from './read-set.js'
import { toScanSettings, TxnScan, type TxnScanOptions, type ValueScan, type WithValues } from './scan.js'
import type { ScanHold } from './scan-holds.js'
import { deadlineOf, pageDeadlines } from './snapshot.js'
import { pageRange, SnapshotReads } from './snapshot-reads.js'
import type { TxnServices } from './transaction.js'
import { txnNames, type TxnReadOptions } from './txn-options.js'
import { valueOf, WriteBuffer, type Entry, type Mutation } from './write-buffer.js'

export interface LargeTxnOptions extends ReadOptions, FenceOption {
  /** How long its locks remain if this process dies. Default 20 s, minimum 1 s. */
  readonly lockTtlMs?: number
  /** After this long without use, the transaction is rolled back with a warning. Default 60 s. */
  readonly idleMs?: number
  /** How many bytes of writes to buffer before a flush. As much again may be in flight. Default 8 MiB, maximum 64 MiB. */
  readonly flushBytes?: number
}

export const flushBytesMax = 64 << 20
const flushBytesDefault = 8 << 20
/** The default timeout of a flush, which may wait for other transactions' locks and for busy stores. */
const flushMs = 60_000
const ttlMsDefault = 20_000
const idleMsDefault = 60_000

/**
 * A transaction whose writes need not fit into memory. They are flushed to the stores as they accumulate, and stay invisible until
 * `commit`. Use it for bulk loads and migrations; small transactions are faster with `begin`.
 *
 * Await each write: it resolves immediately unless the flushes have fallen behind. A key is locked from its flush on, so other writers
 * of that key wait or get a write conflict. A flush waits for the locks of other transactions.
 */
export class LargeTransaction {
  readonly #services: TxnServices
  readonly #options: LargeTxnOptions
  readonly #startedAtMs: number
  readonly #ttlMs: number
  readonly #flushBytes: number
  readonly #activity: Activity
  readonly #work: PendingWork
  readonly #onEnd: OnTxnEnd | undefined
  /** A flush of one of these keys conflicts with a destruction or an ingest of it. */
  readonly #readSet = new ReadSet()
  #startTs: Ts | undefined
  #reads: SnapshotReads | undefined
  #buffer = new WriteBuffer()
  #sending: WriteBuffer | undefined
  #flight: Promise<void> | undefined
  /** Numbers the flushes. A later flush of a key overrides an earlier one. */
  #generation = 0n
  #kept: LockHolder | undefined
  /** The first key that was written. */
  #primary: Uint8Array | undefined
  /** The smallest and largest wire keys flushed so far. */
  #first: Uint8Array = emptyBytes
  #last: Uint8Array = emptyBytes
  /** The keys of a flush that was abandoned without a response, and may still lock them. */
  #abandoned: readonly Uint8Array[] = []
  #failure: Error | undefined
  #end: TxnEnd | undefined

  constructor(services: TxnServices, options: LargeTxnOptions, onEnd?: OnTxnEnd) {
    this.#onEnd = onEnd
    this.#services = servicesFor(services, options)
    this.#options = options
    this.#activity = new Activity(services.calls)
    this.#work = new PendingWork(services.calls, services.isClosed)
    this.#startedAtMs = services.calls.nowMs
    this.#ttlMs = options.lockTtlMs ?? ttlMsDefault
    this.#flushBytes = options.flushBytes ?? flushBytesDefault
  }

  get isOpen(): boolean {
    return this.#end === undefined
  }
  /** How the transaction ended; undefined while it can still take locks, which includes the commit. */
  get #left(): TxnEnd | undefined {
    return this.#end === 'being committed' ? undefined : this.#end
  }
  /** Calls that were not awaited may begin further operations while the commit waits for them. */
  get #acceptsWork(): boolean {
    return this.#end === undefined || (this.#end === 'being committed' && this.#work.isDraining)
  }

  // ---- writes ----

  /** @throws the error that ended the transaction, which may come from an earlier write */
  put(key: UntypedKey, value: Bytes): Promise<void>
  put<In>(key: ValueKey<TxnKey, unknown, In>, value: Input<In>): Promise<void>
  put(key: Plain<TxnKeyInput>, value: Bytes): Promise<void>
  put(key: TxnKeyInput, value: unknown, options?: unknown): Promise<void> {
    return this.#write(key, value, (wire, bytes) => {
      this.#services.warnings.checkOptions(txnNames.put, options)
      this.#buffer.put(wire, bytes)
    })
  }

  delete(key: TxnKeyInput): Promise<void>
  delete(key: TxnKeyInput, options?: unknown): Promise<void> {
    return this.#write(key, noValue, wire => {
      this.#services.warnings.checkOptions(txnNames.delete, options)
      this.#buffer.delete(wire)
    })
  }

  #write(key: TxnKeyInput, value: unknown, write: (key: Uint8Array, value: Uint8Array) => void): Promise<void> {
    let checking: Promise<unknown> | undefined
    try {
      const encoded = encodeValue(key, value)
      const bytes = encoded?.bytes ?? toBytes(value as Bytes, 'a value')
      checking = encoded?.checking
      this.#check()
      if (this.#services.isClosed()) throw new ClosedError()
      const wire = toTxnKey(this.#services.keyspace, key)
      checkLockedPut(wire, bytes.length, this.#primary ?? wire, 'flushed')
      write(wire, bytes)
      this.#primary ??= wire
    } catch (error) {
      return this.#track(() => Promise.reject(error as Error), false)
    }
    this.#activity.touch()
    if (checking !== undefined) return this.#track(() => this.#afterCheck(checking), false)
    if (this.#buffer.bytes >= this.#flushBytes) return this.#track(() => this.#makeSpace(), false)
    this.#work.touch()
    return Promise.resolve()
  }

  /** The value is already buffered, in the order of the calls, so the transaction cannot continue without it. */
  async #afterCheck(checking: Promise<unknown>): Promise<void> {
    try {
      await checking
    } catch (error) {
      this.#interrupt('rolled back', error as Error)
      throw error
    }
    await this.#makeSpace()
  }

  async #makeSpace(): Promise<void> {
    while (this.#buffer.bytes >= this.#flushBytes && this.#acceptsWork) {
      if (this.#flight === undefined) this.#flush()
      else await this.#flight
    }
    if (this.#left !== undefined && this.#left !== 'committed') this.#check()
  }

  // ---- reads: the snapshot of its beginning, with its own writes on top ----

  get(key: UntypedKey, options?: TxnReadOptions): Promise<Uint8Array | undefined>
  get<V>(key: ValueKey<TxnKey, V, never>, options?: TxnReadOptions): Promise<V | undefined>
  get(key: Plain<TxnKeyInput>, options?: TxnReadOptions): Promise<Uint8Array | undefined>
  get(key: TxnKeyInput, options?: TxnReadOptions): Promise<unknown> {
    return this.#use(async () => {
      this.#services.warnings.checkOptions(txnNames.largeGet, options)
      const wire = toTxnKey(this.#services.keyspace, key)
      const own = this.#own(wire)
      if (own === undefined) this.#readSet.addKey(wire)
      const deadline = this.#deadline(options)
      const decode = decoderOf(key)
      const value = own === undefined ? (await (await this.#at(deadline)).get(wire, deadline)).value : valueOf(own)
      return decode === undefined ? value : await decode(value)
    })
  }

  /** @returns the values in the order of `keys`, with undefined for each missing key */
  batchGet(keys: readonly UntypedKey[], options?: TxnReadOptions): Promise<(Uint8Array | undefined)[]>
  batchGet<const K extends readonly TxnKeyInput[]>(keys: SomeTyped<K>, options?: TxnReadOptions): Promise<ValuesOf<K>>
  batchGet(keys: readonly Plain<TxnKeyInput>[], options?: TxnReadOptions): Promise<(Uint8Array | undefined)[]>
  batchGet(keys: readonly TxnKeyInput[], options?: TxnReadOptions): Promise<unknown> {
    return this.#use(async () => {
      this.#services.warnings.checkOptions(txnNames.batchGet, options)
      checkList(keys, 'keys')
      const wire = keys.map(key => toTxnKey(this.#services.keyspace, key))
      const own = wire.map(key => this.#own(key))
      for (const [at, key] of wire.entries()) if (own[at] === undefined) this.#readSet.addKey(key)
      const decode = batchDecoderOf(keys)
      const deadline = this.#deadline(options)
      const values = await (await this.#at(deadline)).batchGet(
        wire.filter((_, at) => own[at] === undefined),
        deadline,
      )
      let next = 0
      const all = own.map(entry => (entry === undefined ? values[next++] : valueOf(entry)))
      return decode === undefined ? all : await decode(all)
    })
  }

  /** Scans in ascending key order. It includes this transaction's earlier writes, and may include those made while it runs. */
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
    const settings = toScanSettings(options, this.#services.warnings)
    const scan = { ...settings, ...toTxnRange(this.#services.keyspace, range), isReverse }
    // Flushed writes are read through their locks, so no page can be read after the transaction has ended.
    const deadline = (): Deadline => {
      this.#check()
      return this.#deadline(settings)
    }
    const open = (hold: ScanHold): Promise<AsyncIterable<Row[]>> =>
      this.#use(async () => {
        const runs = [...this.#buffer.runs(), ...(this.#sending?.runs() ?? [])]
        const requested = pageRange(scan, isReverse, scan.keysOnly, pageRowsOf(runs, scan), hold)
        const first = deadline()
        const pages = overlaid((await this.#at(first)).pages(requested, pageDeadlines(first, deadline)), runs, scan)
        return this.#activity.pages(this.#work.pages(this.#readSet.scanning(pages, scan)))
      })
    return new TxnScan(
      async function* rows(hold) {
        yield* await open(hold)
      },
      this.#services.warnings,
      settings,
      familyOfRange(range),
      this.#activity,
    )
  }

  #own(key: Uint8Array): Entry | undefined {
    return this.#buffer.get(key) ?? this.#sending?.get(key)
  }

  async #at(deadline: Deadline): Promise<SnapshotReads> {
    const startTs = await this.#start(deadline)
    return (this.#reads ??= new SnapshotReads(this.#services.calls, this.#services.resolver, startTs, { isOwn: true }))
  }

  // ---- flushes: one at a time ----

  #flush(): void {
    const sending = (this.#sending = this.#buffer)
    this.#buffer = new WriteBuffer()
    const send = (): Promise<void> =>
      this.#send(sending.all()).catch((error: unknown) => {
        this.#interrupt('rolled back', error as Error)
      })
    this.#flight = this.#activity
      .during(() => this.#services.background.hold(send))
      .then(() => {
        this.#sending = this.#flight = undefined
      })
  }

  async #send(entries: readonly Entry[]): Promise<void> {
    const deadline = this.#services.calls.deadline(this.#options.timeoutMs ?? flushMs, this.#options.signal)
    this.#checkFlushing()
    const startTs = await this.#start(deadline)
    this.#checkFlushing()
    for (const { key } of entries) {
      if (isBeforeEnd(key, this.#first)) this.#first = key
      if (compareBytes(key, this.#last) > 0) this.#last = key
    }
    this.#generation++
    const primary = this.#primary!
    // A destruction may have removed the transaction's rollback record, so a destroyed primary key must not be locked again.
    const isLockedAgain = (key: Uint8Array): boolean => this.#kept !== undefined && equalBytes(key, primary)
    const mutations = entries.map(
      ({ key, value }): Mutation => ({
        key,
        op: value === undefined ? 'Del' : 'Put',
        value: value ?? emptyBytes,
        assertion: 'None',
        expectedForUpdateTs: undefined,
        pessimisticAction: 'SkipPessimisticCheck',
        wasRead: this.#readSet.has(textKey(key)) || isLockedAgain(key),
      }),
    )
    if (this.#kept === undefined) {
      // The primary lock is written first, because it determines the status of all the others.
      const { keeper } = this.#services
      const holder = { startTs, primary, startedAtMs: this.#startedAtMs, ttlMs: this.#ttlMs, user: this.#user(startTs) }
      const lockedAtMs = await keeper.whileLocking(holder, attempts =>
        this.#lock(mutations.splice(0, 1), primary, startTs, deadline, attempts),
      )
      this.#checkFlushing()
      this.#kept = holder
      keeper.keep(holder, lockedAtMs)
    }
    await this.#lock(mutations, primary, startTs, deadline)
  }

  async #lock(
    mutations: readonly Mutation[],
    primary: Uint8Array,
    startTs: Ts,
    deadline: Deadline,
    attempts?: LockAttempts,
  ): Promise<void> {
    const { calls, resolver } = this.#services
    const backoff = calls.backoff()
    const hotKeys = new HotKeys()
    let hot: Uint8Array | undefined
    for (let wanted = mutations; wanted.length > 0;) {
      this.#checkFlushing()
      // A hot key is flushed alone, and waits in the store's queue.
      const isSent = ({ key }: Mutation): boolean => hot === undefined || equalBytes(key, hot)
      const round = wanted.filter(isSent)
      const left = wanted.filter(mutation => !isSent(mutation))
      const locks: LockInfo[] = []
      let refusal: KeyError | undefined
      await calls
        .batch(
          {
            name: 'KvFlush',
            keys: round.map(({ key }) => key),
            valueBytes: at => round[at]!.value.length,
            request: (context, part) => {
              attempts?.onSent()
              return {
                context,
                mutations: part.map(at => round[at]!),
                primary,
                startTs,
                generation: this.#generation,
                lockTtl: ttlFrom(this.#startedAtMs, calls.nowMs, this.#ttlMs),
                assertionLevel: 'Off',
                txnSource: 0n,
                waitMs: hot === undefined ? undefined : queueMsWithin(deadline, calls.nowMs),
              }
            },
            ...(attempts && { onUndetermined: attempts.onUndetermined }),
            take: (part, { errors }: Responses['KvFlush']) => {
              for (const error of errors) {
                const lock = lockOf(error)
                if (lock === undefined) refusal ??= error
                else locks.push(lock)
              }
              if (errors.length > 0) left.push(...part.map(at => round[at]!))
              return part.length
            },
          },
          deadline,
        )
        .catch((error: unknown) => {
          this.#abandoned = round.map(({ key }) => key)
          throw error
        })
      if (refusal !== undefined) throw txnErrorOf(refusal, startTs)
      hot = hotKeys.add(locks)?.key
      if (locks.length > 0) await resolver.clear(locks, deadline, backoff)
      wanted = left
    }
  }

  #checkFlushing(): void {
    if (this.#left !== undefined) throw new TxnEndedError(this.#left)
    if (this.#services.isClosed()) throw new ClosedError()
  }

  #user(startTs: Ts): LockUser {
    const idleMsMax = this.#options.idleMs ?? idleMsDefault
    return {
      idleMsMax,
      idleSinceMs: () => this.#activity.idleSinceMs,
      // Closing the client rolls back only an open transaction. A commit in progress finds out from the stores, or from its next flush.
      onClosed: () => {
        if (this.isOpen) this.#interrupt('rolled back')
      },
      onLost: () => {
        if (this.isOpen) this.#interrupt('rolled back', new TxnLostError(startTs, 'its locks had expired'))
      },
      onForgotten: () => {
        this.#services.calls.env.log('warn', 'txn.forgotten', { startTs, idleMs: idleMsMax })
        this.#interrupt('forgotten')
      },
    }
  }

  /** @param failure  what later operations throw instead of TxnEndedError */
  #interrupt(end: TxnEnd, failure?: Error): void {
    if (this.#left !== undefined) return
    this.#failure = failure
    void this.#leave(end, tsZero, failure ?? new TxnEndedError(end))
  }

  // ---- the end ----

  /**
   * Commits all writes atomically. After CommitUndeterminedError, call `fateOf`; after any other error, nothing was written.
   * `timeoutMs` and `signal` also cover the last flushes. By default each flush has 60 s.
   * @returns the commit timestamp, or 0 if nothing was written
   */
  async commit(options?: ReadOptions): Promise<bigint> {
    try {
      return await this.#checkAndCommit(options)
    } finally {
      await this.#cleanupSent()
    }
  }

  /** The process may exit as soon as a call reports the end, so the first request of the cleanup must have left by then. */
  async #cleanupSent(): Promise<void> {
    if (this.#left !== undefined && this.#generation > 0n) await this.#services.calls.flushed()
  }

  async #checkAndCommit(options: ReadOptions | undefined): Promise<Ts> {
    try {
      this.#services.warnings.checkOptions(txnNames.commit, options)
    } catch (error) {
      // After a refused fence, no later commit may write without it.
      if (this.isOpen) this.#interrupt('rolled back', error as Error)
      throw error
    }
    if (this.#services.isClosed() && this.isOpen) this.#interrupt('rolled back', new ClosedError())
    if (this.#end !== undefined) throw this.#failure ?? new TxnEndedError(this.#end)
    const deadline = this.#deadline(options)
    const isBounded = (options?.timeoutMs ?? this.#options.timeoutMs) !== undefined
    this.#end = 'being committed'
    try {
      return await this.#activity.during(() => this.#services.background.hold(() => this.#commit(deadline, isBounded)))
    } catch (error) {
      throw withCallerStack(error)
    }
  }

  async #commit(deadline: Deadline, isBounded: boolean): Promise<Ts> {
    const { calls, background, resolver } = this.#services
    const flushing = isBounded ? deadline : { ...deadline, atMs: Infinity }
    try {
      if (this.#work.needsDrain) await this.#work.drain(flushing)
      while (this.#left === undefined && (this.#flight !== undefined || !this.#buffer.isEmpty)) {
        if (this.#flight === undefined) this.#flush()
        await calls.within(this.#flight!, flushing, 'writes are still being flushed')
      }
      if (this.#left !== undefined) this.#check()
      const last = isBounded ? deadline : calls.deadline(deadline.timeoutMs, deadline.signal)
      const { fence } = this.#options
      if (fence !== undefined && this.#kept === undefined) await checkFenceAt(this.#services, fence, last)
      const commitTs = this.#kept === undefined ? tsZero : await this.#commitPrimary(this.#kept, last)
      void this.#leave('committed', commitTs)
      return commitTs
    } catch (error) {
      this.#onEnd?.({ startTs: this.#startTs, error })
      if (error instanceof CommitUndeterminedError) {
        const kept = this.#kept!
        this.#end = 'undetermined'
        this.#activity.hasEnded = true
        this.#services.keeper.leave(kept)
        // Settle the outcome now, so that other transactions need not wait for the locks to expire.
        void background.run(async () => {
          await this.#resolve(kept.startTs, await resolver.end(kept.startTs, kept.primary, calls.deadline(flushMs)))
        })
      } else this.#interrupt('rolled back')
      throw error
    }
  }

  async #commitPrimary({ startTs, primary }: LockHolder, deadline: Deadline): Promise<Ts> {
    const { calls } = this.#services
    for (;;) {
      const commitTs = await calls.timestamp(deadline)
      if (this.#options.fence !== undefined) await checkFenceAt(this.#services, this.#options.fence, deadline, commitTs)
      const toCommit = (context: RequestContext) => ({ context, keys: [primary], startTs, commitTs })
      let isRepeated = false as boolean
      const {
        errors: [error],
      } = await calls
        .ask('KvCommit', primary, toCommit, deadline, undefined, () => (isRepeated = true))
        .catch((error: unknown) => {
          if (!(error instanceof KarstError) || !error.isUndetermined) throw error
          throw new CommitUndeterminedError(startTs, userKey(primary), error.message, { cause: error })
        })
      if (error === undefined) return commitTs
      // A reader has pushed the lock's minimum commit timestamp, so retry with a new one.
      if (error.kind === 'CommitTsExpired') continue
      if (isRepeated && !(await tracesAt(calls, { startTs, primary }, [primary], deadline)).isRolledBack)
        throw mayBeDestroyed({ startTs, primary })
      throw txnErrorOf(error, startTs)
    }
  }

  /** Discards the writes and releases the locks. Idempotent, and never rejects: a lock that cannot be released expires. */
  rollback(): Promise<void>
  async rollback(options?: unknown): Promise<void> {
    this.#services.warnings.checkOptions(txnNames.rollback, options)
    // The work that a commit waits for can still roll back.
    if (this.#end !== undefined && !(this.#acceptsWork && this.#work.isContinuing)) return
    const released = this.#leave('rolled back')
    const { calls, isClosed } = this.#services
    const { timeoutMs } = this.#options
    await (timeoutMs === undefined || isClosed()
      ? released
      : calls.within(released, calls.deadline(timeoutMs), '').catch(() => undefined))
  }

  /** For `await using`: rolls back, unless the transaction has ended. */
  [Symbol.asyncDispose](): Promise<void> {
    return this.rollback()
  }

  /** Records the outcome at the primary key, then resolves the other locks region by region. */
  async #leave(end: TxnEnd, commitTs = tsZero, error?: unknown): Promise<void> {
    this.#end = end
    this.#activity.hasEnded = true
    this.#onEnd?.({ startTs: this.#startTs, commitTs: end === 'committed' ? commitTs : undefined, error })
    this.#buffer = new WriteBuffer()
    const { calls, background, keeper } = this.#services
    if (this.#kept !== undefined) keeper.leave(this.#kept)
    if (this.#generation === 0n) return
    const startTs = this.#startTs!
    const primary = this.#primary!
    await background.run(async () => {
      const rollBack = (all: readonly Uint8Array[]): Promise<void> =>
        calls.each('KvBatchRollback', all, (context, keys) => ({ context, startTs, keys }), calls.deadline(flushMs))
      if (commitTs === tsZero) await rollBack([primary])
      // Wait for a flush in progress, which could write locks into a region that was already resolved.
      await this.#flight
      if (commitTs === tsZero) await rollBack(this.#abandoned)
      await this.#resolve(startTs, commitTs)
    })
  }

  async #resolve(startTs: Ts, commitTs: Ts): Promise<void> {
    const { calls } = this.#services
    const last = engineKeyOf(this.#last)
    for (let key = engineKeyOf(this.#first); key.length > 0 && compareBytes(key, last) <= 0;) {
      const outcome = await calls.router.call(
        'KvResolveLock',
        { key, isBefore: false },
        context => ({ context, fates: [{ startTs, commitTs }], keys: [] }),
        calls.settings('read', calls.deadline(flushMs)),
      )
      if (outcome.kind !== 'done') throw outcomeError(outcome)
      key = outcome.route.region.endKey
    }
  }

  // ---- common ----

  #deadline(options: ReadOptions | undefined): Deadline {
    return deadlineOf(this.#services, options, this.#options)
  }

  /** @throws the error that ended the transaction */
  #check(): void {
    if (!this.#acceptsWork) throw this.#failure ?? new TxnEndedError(this.#end!)
  }

  /** A call on a transaction that has ended is not tracked: no commit would report its failure. */
  #track<T>(call: () => Promise<T>, isRead: boolean): Promise<T> {
    return this.#acceptsWork ? this.#work.run(() => this.#reporting(call), isRead) : this.#reporting(call)
  }

  async #reporting<T>(call: () => Promise<T>): Promise<T> {
    try {
      return await call()
    } catch (error) {
      await this.#cleanupSent()
      throw error
    }
  }

  #use<T>(run: () => Promise<T>): Promise<T> {
    const checked = (): Promise<T> => {
      this.#check()
      return run()
    }
    return this.#track(() => this.#activity.during(checked), true)
  }

  /** Concurrent callers each request a timestamp within their own deadline. The first to arrive is kept. */
  async #start(deadline: Deadline): Promise<Ts> {
    if (this.#startTs !== undefined) return this.#startTs
    const ts = await this.#services.calls.timestamp(deadline)
    return (this.#startTs ??= ts)
  }
}
