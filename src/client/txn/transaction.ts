import type { ByteSlab } from '../../common/byte-slab.js'
import { compareBytes, emptyBytes, textKey } from '../../common/bytes.js'
import type { Ts } from '../../common/ids.js'
import type { Row } from '../../common/rows.js'
import { laterTs, tsNext, tsZero } from '../../common/ts-codec.js'
import { checkEntry, checkList, timeoutMsMax, toBytes, toTimeoutMs } from '../arguments.js'
import type { Bytes, KeyRangeInput, Priority, ReadFrom, TxnKeyInput } from '../arguments.js'
import { wantsExplanation } from '../explain.js'
import type { Explained, ExplainOption } from '../explain.js'
import type { ReadOptions } from '../raw-client.js'
import type { Background } from './background.js'
import type { Deadline } from './calls.js'
import { Committer } from './committer.js'
import { DeadlockError, TxnEndedError, TxnLostError, WriteConflictError } from './errors.js'
import type { TxnEnd } from './errors.js'
import { committing } from './keeper.js'
import type { Keeper, Kept, LockUser } from './keeper.js'
import { toTxnKey, toTxnRange } from './keys.js'
import { PessimisticLocks } from './pessimistic-locks.js'
import type { LockWait, TakenLock } from './pessimistic-locks.js'
import { checkScan, pageRowsDefault, TxnScan } from './scan.js'
import type { TxnScanOptions } from './scan.js'
import { deadlineOf } from './snapshot.js'
import type { TxnContext } from './snapshot.js'
import { pageRange, SnapshotReads } from './snapshot-reads.js'
import { overlaid, WriteBuffer } from './write-buffer.js'
import type { Entry, Mutation } from './write-buffer.js'

export interface TxnOptions {
  /** Locks are taken when they are asked for, and others wait. Default false: who changed what this one has read is found out at commit. */
  readonly pessimistic?: boolean
  /** `snapshot`, the default: all reads are of one moment. `committed`: each read is of its own. */
  readonly isolation?: 'snapshot' | 'committed'
  /** Who answers plain reads; what they see is the same. Default: as the client has it. */
  readonly readFrom?: ReadFrom
  /** Commit a round trip earlier where the stores allow it. Default true. */
  readonly asyncCommit?: boolean
  /** Commit in one step what lies in one region. Default true. */
  readonly onePc?: boolean
  /** Others may see it in another order than unrelated transactions that ended before; saves a round trip. Default false. */
  readonly causal?: boolean
  /** Default `normal`. What follows the decision of a commit is always that: others wait for it. */
  readonly priority?: Priority
  /** Of every operation that brings no time-out of its own. */
  readonly timeoutMs?: number
  /** For everything from `begin` to the end of `commit`. Default: no bound. */
  readonly withinMs?: number
  /** Ends whatever is under way; the transaction itself is ended by `rollback`. */
  readonly signal?: AbortSignal
  /** How long its locks outlive this process, should it die. Default 20 s; 3 s for those of an optimistic commit. At least 1 s. */
  readonly lockTtlMs?: number
  /** With locks and unused for so long it is taken for forgotten, rolled back and named in a warning. Default 60 s. */
  readonly idleMs?: number
}

export interface LockOptions extends ReadOptions {
  /** How long to wait for locks of others; 0: not at all. It adds to a default time-out. Default: as long as the operation may take. */
  readonly waitMs?: number
}

/** What one attempt of `transact` leaves to the next. */
export interface Attempts {
  count: number
  /** Monotonic: the end of all of them. */
  readonly untilMs?: number
  /**
   * Wire keys, in order, that the last one wanted to write when somebody was faster. The next one locks them before it reads, so that it
   * has its turn and is not overtaken for ever.
   */
  contended: readonly Uint8Array[]
}

export interface TxnServices extends TxnContext {
  readonly keeper: Keeper
  readonly slab: ByteSlab
  readonly background: Background
}

/** Locks that are held while a program thinks, and those that are held while it commits. */
const pessimisticTtlMs = 20_000
const commitTtlMs = 3_000
const idleMsDefault = 60_000
/** The first values of a transaction share memory with those of others; a large one would pin too much of it. */
const slabBytesMax = 8 << 10

/**
 * A transaction: what it reads is a snapshot with its own writes on top, and its writes come all together or not at all. Its snapshot
 * is taken by the first read. Not for several tasks at a time, but for reads.
 *
 * Snapshot isolation allows write skew: two that read what the other one writes. `getForUpdate` or `lock` what must not change.
 */
export class Transaction {
  readonly #services: TxnServices
  readonly #options: TxnOptions
  readonly #startedAtMs: number
  readonly #latestMs: number
  readonly #buffer = new WriteBuffer()
  readonly #isPessimistic: boolean
  readonly #attempts: Attempts
  readonly attempt: number
  #startTs: Ts | undefined
  /** Nothing above it is read: the start timestamp, unless contended keys were locked first. */
  #readTs: Ts | undefined
  #starting: Promise<void> | undefined
  #reads: SnapshotReads | undefined
  #end: TxnEnd | undefined
  #locks: PessimisticLocks | undefined
  #kept: Kept | undefined
  #choosing: Promise<void> | undefined
  /** Asked for, and not got: not yet, or in vain, when a late copy of the request may still lock them. */
  readonly #asked = new Set<readonly Uint8Array[]>()
  /** When all calls to lock are over that have begun. Never rejects. */
  #locking: Promise<void> | undefined
  #lost: TxnLostError | DeadlockError | undefined
  #busy = 0
  #usedAtMs: number

  constructor(services: TxnServices, options: TxnOptions, attempts: Attempts = { count: 1, contended: [] }) {
    this.#attempts = attempts
    this.attempt = attempts.count
    this.#services = services
    this.#options = options
    this.#isPessimistic = options.pessimistic ?? false
    this.#startedAtMs = this.#usedAtMs = services.calls.nowMs
    this.#latestMs = attempts.untilMs ?? this.#startedAtMs + (options.withinMs ?? Infinity)
  }

  /** undefined before the first read, lock or commit. */
  get startTs(): bigint | undefined { return this.#startTs }
  get isOpen(): boolean { return this.#end === undefined }
  /** It needs no locks any more. */
  get #left(): TxnEnd | undefined { return this.#end === 'being committed' ? undefined : this.#end }

  // ---- reads ----

  /** What the snapshot has, or this transaction has written or locked. A plain read protects nothing. @returns undefined when absent */
  get(key: TxnKeyInput, options: ReadOptions & ExplainOption): Promise<Explained<Uint8Array | undefined>>
  get(key: TxnKeyInput, options?: ReadOptions): Promise<Uint8Array | undefined>
  get(key: TxnKeyInput, options?: ReadOptions): Promise<unknown> {
    return this.#use(options, async deadline => {
      const wire = this.#key(key)
      const own = this.#buffer.get(wire)
      const isExplained = wantsExplanation(options)
      const found = own?.isKnown ? { value: own.value, waterfall: undefined }
        : await (await this.#at(deadline)).get(wire, deadline, isExplained)
      return isExplained ? found : found.value
    })
  }

  /** @returns values in the order of keys */
  batchGet(keys: readonly TxnKeyInput[], options?: ReadOptions): Promise<(Uint8Array | undefined)[]> {
    return this.#use(options, async deadline => {
      checkList(keys, 'keys')
      const wire = keys.map(key => this.#key(key))
      const own = wire.map(key => this.#buffer.get(key))
      const asked = wire.filter((_, at) => !own[at]?.isKnown)
      const values = asked.length === 0 ? [] : await (await this.#at(deadline)).batchGet(asked, deadline)
      let next = 0
      return own.map(entry => entry?.isKnown ? entry.value : values[next++])
    })
  }

  /** Own writes are in it, as they are when it begins. */
  scan(range: KeyRangeInput<TxnKeyInput> = {}, options: TxnScanOptions = {}): TxnScan { return this.#scan(range, options, false) }
  /** The same range, [start, end), from its end downwards. */
  reverseScan(range: KeyRangeInput<TxnKeyInput> = {}, options: TxnScanOptions = {}): TxnScan { return this.#scan(range, options, true) }

  #scan(range: KeyRangeInput<TxnKeyInput>, options: TxnScanOptions, isReverse: boolean): TxnScan {
    checkScan(options)
    const { limit = Infinity, keysOnly = false, pageRows = pageRowsDefault } = options
    const bounds = toTxnRange(this.#services.keyspace, range)
    const deadline = (): Deadline => this.#deadline(options)
    const open = async (): Promise<AsyncGenerator<Row[], void, undefined>> => {
      const known = this.#buffer.known(bounds.start, bounds.end, isReverse)
      // Own deletes may eat as many rows as there are.
      const asked = pageRange(bounds, isReverse, keysOnly, Math.min(limit + known.length, pageRows))
      const pages = await this.#use(options, async until => (await this.#at(until)).pages(asked, deadline))
      return known.length === 0 ? pages : overlaid(pages, known, { isReverse, keysOnly })
    }
    return new TxnScan(async function* rows() { yield* await open() }, limit)
  }

  // ---- writes: in memory until commit ----

  /** @throws LimitExceededError, TxnEndedError */
  put(key: TxnKeyInput, value: Bytes): void { this.#write(key, value, (wire, bytes) => { this.#buffer.put(wire, bytes) }) }
  /** A put of a key that must not be there. @throws KeyExistsError if that is known; else `commit` rejects with it */
  insert(key: TxnKeyInput, value: Bytes): void { this.#write(key, value, (wire, bytes) => { this.#buffer.insert(wire, bytes) }) }
  delete(key: TxnKeyInput): void { this.#write(key, emptyBytes, wire => { this.#buffer.delete(wire) }) }

  #write(key: TxnKeyInput, value: Bytes, write: (key: Uint8Array, value: Uint8Array) => void): void {
    this.#check()
    const wire = this.#key(key)
    const bytes = toBytes(value, 'a value', this.#buffer.bytes < slabBytesMax ? this.#services.slab : undefined)
    checkEntry(wire, bytes.length)
    write(wire, bytes)
    this.#usedAtMs = this.#services.calls.nowMs
  }

  // ---- locks ----

  /**
   * The value to decide on. Pessimistic: the latest one, and nobody changes it before this transaction ends. Optimistic: the
   * snapshot's, and the commit fails if it has changed.
   */
  async getForUpdate(key: TxnKeyInput, options?: LockOptions): Promise<Uint8Array | undefined> {
    await this.lock([key], options)
    const own = this.#buffer.get(this.#key(key))
    return own?.isKnown ? own.value : await this.get(key, options)
  }

  /** As getForUpdate, for many keys. A call that fails has locked none of them, but for the very first key of a transaction. */
  async lock(keys: readonly TxnKeyInput[], options?: LockOptions): Promise<void> {
    const before = this.#locking
    const locking = this.#lock(keys, options)
    this.#locking = locking.then(() => before, () => before)
    await locking
  }

  #withTimeToWait(options: LockOptions | undefined): LockOptions | undefined {
    const waitMs = options?.waitMs
    if (waitMs === undefined || waitMs === 0) return options
    const timeoutMs = Math.min(timeoutMsMax, toTimeoutMs(waitMs, 'waitMs') + (this.#options.timeoutMs ?? this.#services.timeoutMs))
    return { timeoutMs, ...options }
  }

  #lock(keys: readonly TxnKeyInput[], options: LockOptions | undefined): Promise<void> {
    return this.#use(this.#withTimeToWait(options), async deadline => {
      checkList(keys, 'keys')
      const wire = keys.map(key => this.#key(key))
      if (!this.#isPessimistic) {
        await this.#at(deadline)
        for (const key of wire) this.#buffer.guard(key)
        return
      }
      const wanted = new Map(wire.map(key => [textKey(key), key]))
      const isNew = (key: Uint8Array): boolean => this.#buffer.get(key)?.forUpdateTs === undefined
      await this.#take([...wanted.values()].filter(isNew), { deadline, waitMs: options?.waitMs ?? deadline.timeoutMs })
    })
  }

  /** The first lock is the primary's, and taken alone: until it stands the transaction has none, and a failure leaves it so. */
  async #take(keys: readonly Uint8Array[], wait: LockWait): Promise<void> {
    while (this.#choosing !== undefined) await this.#choosing
    if (keys.length === 0) return
    const startTs = await this.#start(wait.deadline)
    const [ttlMs, startedAtMs] = [this.#ttlMs(pessimisticTtlMs), this.#startedAtMs]
    const owner = { startTs, startedAtMs, ttlMs, end: () => this.#left }
    this.#locks ??= new PessimisticLocks(this.#services.calls, this.#services.resolver, owner)
    const locks = this.#locks
    if (this.#kept !== undefined) return this.#takeAll(locks, keys, this.#kept.primary, wait)
    const [primary, ...others] = keys as [Uint8Array]
    const first = this.#takeAll(locks, [primary], primary, wait).then(() => {
      if (this.#left === undefined) this.#keep(startTs, primary, ttlMs, this.#user(startTs))
    })
    this.#choosing = first.catch(() => undefined).then(() => { this.#choosing = undefined })
    await first
    if (others.length === 0) return
    await this.#takeAll(locks, others, primary, wait)
  }

  async #takeAll(locks: PessimisticLocks, keys: readonly Uint8Array[], primary: Uint8Array, wait: LockWait): Promise<void> {
    this.#asked.add(keys)
    let taken: TakenLock[]
    try {
      taken = await locks.take(keys.map(key => ({ key, shouldNotExist: this.#requiresAbsence(key) })), primary, wait)
    } catch (error) {
      if (error instanceof DeadlockError || error instanceof TxnLostError) {
        this.#lost = error
        void this.#leave('rolled back')
      }
      throw error
    }
    this.#asked.delete(keys)
    for (const { key, value, forUpdateTs } of taken) this.#buffer.locked(key, value, forUpdateTs)
  }

  #requiresAbsence(key: Uint8Array): boolean {
    const op = this.#buffer.get(key)?.op
    return op === 'Insert' || op === 'CheckNotExists'
  }

  #keep(startTs: Ts, primary: Uint8Array, ttlMs: number, user: LockUser): void {
    this.#kept = { startTs, primary, startedAtMs: this.#startedAtMs, ttlMs, user }
    this.#services.keeper.keep(this.#kept)
  }

  #user(startTs: Ts): LockUser {
    const idleMsMax = this.#options.idleMs ?? idleMsDefault
    return {
      idleMsMax, idleSinceMs: () => this.#busy > 0 ? undefined : this.#usedAtMs,
      onClosed: () => { if (this.#end === undefined) void this.#leave('rolled back') },
      onLost: () => { this.#lost = new TxnLostError(startTs, 'its locks had expired') },
      onForgotten: () => {
        this.#services.calls.env.log('warn', 'txn.forgotten', { startTs, idleMs: idleMsMax })
        void this.#leave('forgotten')
      },
    }
  }

  // ---- the end ----

  /**
   * Makes all writes visible at once, or none. Rejects with a RetryableTxnError when it should be run again, CommitUndeterminedError
   * when nobody knows; any other error: certainly nothing was written. The transaction is over in any case.
   *
   * @returns the commit timestamp; of a transaction that wrote nothing that of its snapshot, 0 if it has read nothing either
   */
  async commit(options?: ReadOptions): Promise<bigint> {
    this.#check()
    const deadline = this.#deadline(options)
    this.#end = 'being committed'
    this.#busy++
    let written: Entry[] = []
    try {
      // Somebody did not wait for a lock: it counts all the same.
      if (this.#locking !== undefined) await this.#locking
      if (this.#lost !== undefined) throw this.#lost
      written = this.#buffer.all().filter(entry => entry.op !== undefined)
      if (!written.some(({ op }) => op !== 'Lock')) {
        void this.#leave('committed')
        return this.#startTs ?? tsZero
      }
      const isFresh = this.#startTs === undefined
      const startTs = await this.#start(deadline)
      if (this.#attempts.contended.length > 0) await this.#moment(deadline)
      if (this.#kept !== undefined) await this.#lockWritten(written, deadline)
      const commitTs = await this.#commit(startTs, isFresh, deadline)
      void this.#leave('committed', [])
      return commitTs
    } catch (error) {
      if (error instanceof WriteConflictError) this.#attempts.contended = contendedOf(written)
      void this.#leave('rolled back')
      throw error
    }
  }

  /** What was written without a lock may not have changed since the snapshot, if there is one: so no update is lost to a plain read. */
  async #lockWritten(written: readonly Entry[], deadline: Deadline): Promise<void> {
    const keys = written.filter(entry => entry.forUpdateTs === undefined).map(({ key }) => key)
    if (keys.length > 0) await this.#take(keys, { deadline, waitMs: deadline.timeoutMs, unchangedSince: this.#readTs })
  }

  async #commit(startTs: Ts, isFresh: boolean, deadline: Deadline): Promise<Ts> {
    const entries = this.#buffer.all()
    const mutations = entries.map(mutationOf)
    const primary = this.#kept?.primary ?? (mutations.find(({ op }) => op !== 'CheckNotExists') ?? mutations[0]!).key
    const { asyncCommit = true, onePc = true, causal = false } = this.#options
    // Above whatever was read, and above all that was acknowledged before: unless that is known, PD is asked.
    const isKnown = (isFresh || causal) && this.#options.isolation !== 'committed'
    const minCommitTs = isKnown ? tsNext(laterTs(startTs, this.#readTs ?? tsZero)) : undefined
    const ttlMs = this.#ttlMs(this.#kept === undefined ? commitTtlMs : pessimisticTtlMs)
    if (this.#kept === undefined) this.#keep(startTs, primary, ttlMs, committing)
    return await new Committer(this.#services, {
      startTs, startedAtMs: this.#startedAtMs, ttlMs, mutations, primary, asyncCommit, onePc, minCommitTs,
      forUpdateTs: entries.reduce((latest, entry) => laterTs(latest, entry.forUpdateTs ?? tsZero), tsZero),
    }).run(deadline)
  }

  /** Gives its locks back; nothing of it was or will be written. Idempotent, and never rejects: what cannot be said now, time says. */
  async rollback(): Promise<void> {
    if (this.#end !== undefined) return
    await this.#leave('rolled back')
  }

  /** @param held  locks that nobody else ends. @returns when they are given back */
  async #leave(end: TxnEnd, held?: readonly Uint8Array[]): Promise<void> {
    this.#end = end
    if (this.#kept !== undefined) this.#services.keeper.leave(this.#kept)
    const locks = this.#locks
    if (locks === undefined) return
    const all = held ?? this.#buffer.all().filter(entry => entry.forUpdateTs !== undefined).map(({ key }) => key)
    const keys = [...all, ...[...this.#asked].flat()]
    if (keys.length > 0) await this.#services.background.run(() => locks.giveBack(keys, this.#services.timeoutMs))
  }

  // ---- common ----

  #ttlMs(usual: number): number { return this.#options.lockTtlMs ?? usual }

  #key(key: TxnKeyInput): Uint8Array { return toTxnKey(this.#services.keyspace, key) }

  #deadline(options: ReadOptions | undefined): Deadline { return deadlineOf(this.#services, options, this.#options, this.#latestMs) }

  #check(): void {
    if (this.#end !== undefined) throw new TxnEndedError(this.#end)
    if (this.#lost === undefined) return
    void this.#leave('rolled back')
    throw this.#lost
  }

  async #use<T>(options: ReadOptions | undefined, run: (deadline: Deadline) => Promise<T>): Promise<T> {
    this.#check()
    this.#busy++
    try {
      return await run(this.#deadline(options))
    } finally {
      this.#busy--
      this.#usedAtMs = this.#services.calls.nowMs
    }
  }

  async #start(deadline: Deadline): Promise<Ts> {
    if (this.#startTs !== undefined) return this.#startTs
    const ts = await this.#services.calls.timestamp(deadline)
    return this.#startTs ??= ts
  }

  /** Where the snapshot is. */
  async #moment(deadline: Deadline): Promise<Ts> {
    const startTs = await this.#start(deadline)
    if (this.#attempts.contended.length === 0) return this.#readTs ??= startTs
    while (this.#readTs === undefined) {
      this.#starting ??= this.#lockContended(this.#attempts.contended, deadline).finally(() => { this.#starting = undefined })
      await this.#starting
    }
    return this.#readTs
  }

  async #lockContended(keys: readonly Uint8Array[], deadline: Deadline): Promise<void> {
    await this.#take(keys, { deadline, waitMs: deadline.timeoutMs })
    this.#readTs = await this.#services.calls.timestamp(deadline)
  }

  async #at(deadline: Deadline): Promise<SnapshotReads> {
    const { calls, resolver } = this.#services
    const source = { readFrom: this.#options.readFrom ?? this.#services.readFrom }
    const readTs = await this.#moment(deadline)
    if (this.#options.isolation === 'committed') return new SnapshotReads(calls, resolver, await calls.timestamp(deadline), source)
    return this.#reads ??= new SnapshotReads(calls, resolver, readTs, source)
  }
}

const contendedMax = 16

/** A large transaction would lock half the world for one hot key. */
function contendedOf(written: readonly Entry[]): readonly Uint8Array[] {
  return written.length > contendedMax ? [] : written.map(({ key }) => key).sort(compareBytes)
}

/** That a key is absent was found out when it was locked. */
const lockedOps = { Put: 'Put', Insert: 'Put', Del: 'Del', Lock: 'Lock', CheckNotExists: 'Lock' } as const

function mutationOf({ key, op = 'Lock', value, forUpdateTs }: Entry): Mutation {
  const isWritten = value !== undefined && (op === 'Put' || op === 'Insert')
  return {
    key, op: forUpdateTs === undefined ? op : lockedOps[op], value: isWritten ? value : emptyBytes, assertion: 'None',
    expectedForUpdateTs: forUpdateTs, pessimisticAction: forUpdateTs === undefined ? 'SkipPessimisticCheck' : 'DoPessimisticCheck',
  }
}
