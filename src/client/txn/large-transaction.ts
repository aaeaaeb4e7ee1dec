import { compareBytes, emptyBytes } from '../../common/bytes.js'
import type { Ts } from '../../common/ids.js'
import type { KeyError, LockInfo } from '../../common/key-error.js'
import type { Row } from '../../common/rows.js'
import { tsZero } from '../../common/ts-codec.js'
import { engineKeyOf } from '../../rawkv/codec.js'
import type { RequestContext, Responses } from '../../wire/messages.js'
import { checkEntry, checkList, toBytes } from '../arguments.js'
import type { Bytes, KeyRangeInput, TxnKeyInput } from '../arguments.js'
import { KarstError } from '../errors.js'
import type { ReadOptions } from '../raw-client.js'
import { outcomeError } from '../raw-scan.js'
import type { Deadline } from './calls.js'
import { CommitUndeterminedError, lockOf, TxnEndedError, TxnLostError, txnErrorOf, userKey } from './errors.js'
import type { TxnEnd } from './errors.js'
import { ttlFrom } from './keeper.js'
import type { Kept, LockUser } from './keeper.js'
import { toTxnKey, toTxnRange } from './keys.js'
import { checkScan, pageRowsDefault, TxnScan } from './scan.js'
import type { TxnScanOptions } from './scan.js'
import { deadlineOf } from './snapshot.js'
import { pageRange, SnapshotReads } from './snapshot-reads.js'
import type { TxnServices } from './transaction.js'
import { overlaid, WriteBuffer } from './write-buffer.js'
import type { Entry, Mutation } from './write-buffer.js'

export interface LargeTxnOptions extends ReadOptions {
  /** How long its locks outlive this process, should it die. Default 20 s. */
  readonly lockTtlMs?: number
  /** Unused for so long it is taken for forgotten, rolled back and named in a warning. Default 60 s. */
  readonly idleMs?: number
  /** Collected in memory before it is sent; as much again is on its way. Default 8 MiB. */
  readonly flushBytes?: number
}

export const flushBytesMax = 64 << 20
const flushBytesDefault = 8 << 20
/** A flush waits for locks of others, and for stores that are busy. */
const flushMs = 60_000
const ttlMsDefault = 20_000
const idleMsDefault = 60_000

/**
 * A transaction whose writes need not fit into memory: they go to the stores as they come, where nobody sees them before `commit`.
 * For loads and migrations; small transactions are faster with `begin`.
 *
 * Wait for each write: it resolves at once, or when the stores have kept up. Keys are locked from their flush on, so who writes them
 * meanwhile waits or is told to run again, and this one waits for locks that it meets.
 */
export class LargeTransaction {
  readonly #services: TxnServices
  readonly #options: LargeTxnOptions
  readonly #startedAtMs: number
  readonly #ttlMs: number
  readonly #flushBytes: number
  #startTs: Promise<Ts> | undefined
  #reads: SnapshotReads | undefined
  #buffer = new WriteBuffer()
  #sending: WriteBuffer | undefined
  #flight: Promise<void> | undefined
  /** Of flushes: what a later one says holds. */
  #generation = 0n
  #kept: Kept | undefined
  #primary: Uint8Array | undefined
  /** Wire keys, of all that was sent. */
  #first: Uint8Array = emptyBytes
  #last: Uint8Array = emptyBytes
  #failure: Error | undefined
  #end: TxnEnd | undefined
  #isLeft = false
  #busy = 0
  #usedAtMs: number

  constructor(services: TxnServices, options: LargeTxnOptions) {
    this.#services = services
    this.#options = options
    this.#startedAtMs = this.#usedAtMs = services.calls.nowMs
    this.#ttlMs = options.lockTtlMs ?? ttlMsDefault
    this.#flushBytes = options.flushBytes ?? flushBytesDefault
  }

  get isOpen(): boolean { return this.#end === undefined }

  // ---- writes ----

  /** @throws what ended the transaction, which may be an earlier write */
  put(key: TxnKeyInput, value: Bytes): Promise<void> {
    return this.#write(key, toBytes(value, 'a value'), (wire, bytes) => { this.#buffer.put(wire, bytes) })
  }

  delete(key: TxnKeyInput): Promise<void> { return this.#write(key, emptyBytes, wire => { this.#buffer.delete(wire) }) }

  async #write(key: TxnKeyInput, value: Uint8Array, write: (key: Uint8Array, value: Uint8Array) => void): Promise<void> {
    this.#check()
    const wire = toTxnKey(this.#services.keyspace, key)
    checkEntry(wire, value.length)
    write(wire, value)
    this.#usedAtMs = this.#services.calls.nowMs
    while (this.#buffer.bytes >= this.#flushBytes && this.#end === undefined) {
      if (this.#flight === undefined) this.#flush()
      else await this.#flight
    }
    if (this.#failure !== undefined) throw this.#failure
  }

  // ---- reads: the snapshot of its beginning, with its own writes on top ----

  get(key: TxnKeyInput, options?: ReadOptions): Promise<Uint8Array | undefined> {
    return this.#use(async () => {
      const wire = toTxnKey(this.#services.keyspace, key)
      const own = this.#own(wire)
      const deadline = this.#deadline(options)
      return (own ?? await (await this.#at(deadline)).get(wire, deadline)).value
    })
  }

  /** @returns values in the order of keys */
  batchGet(keys: readonly TxnKeyInput[], options?: ReadOptions): Promise<(Uint8Array | undefined)[]> {
    return this.#use(async () => {
      checkList(keys, 'keys')
      const wire = keys.map(key => toTxnKey(this.#services.keyspace, key))
      const own = wire.map(key => this.#own(key))
      const deadline = this.#deadline(options)
      const values = await (await this.#at(deadline)).batchGet(wire.filter((_, at) => own[at] === undefined), deadline)
      let next = 0
      return own.map(entry => entry === undefined ? values[next++] : entry.value)
    })
  }

  /** Own writes are in it, as they are when it begins; those that come while it runs may be. */
  scan(range: KeyRangeInput<TxnKeyInput> = {}, options: TxnScanOptions = {}): TxnScan { return this.#scan(range, options, false) }
  /** The same range, [start, end), from its end downwards. */
  reverseScan(range: KeyRangeInput<TxnKeyInput> = {}, options: TxnScanOptions = {}): TxnScan { return this.#scan(range, options, true) }

  #scan(range: KeyRangeInput<TxnKeyInput>, options: TxnScanOptions, isReverse: boolean): TxnScan {
    checkScan(options)
    const { limit = Infinity, keysOnly = false, pageRows = pageRowsDefault } = options
    const bounds = toTxnRange(this.#services.keyspace, range)
    const open = async (): Promise<AsyncGenerator<Row[], void, undefined>> => {
      await this.#flight
      const known = this.#buffer.known(bounds.start, bounds.end, isReverse)
      const asked = pageRange(bounds, isReverse, keysOnly, Math.min(limit + known.length, pageRows))
      const pages = await this.#use(async () => (await this.#at(this.#deadline(options))).pages(asked, () => this.#deadline(options)))
      return overlaid(pages, known, { isReverse, keysOnly })
    }
    return new TxnScan(async function* rows() { yield* await open() }, limit)
  }

  #own(key: Uint8Array): Entry | undefined { return this.#buffer.get(key) ?? this.#sending?.get(key) }

  async #at(deadline: Deadline): Promise<SnapshotReads> {
    const startTs = await this.#start(deadline)
    return this.#reads ??= new SnapshotReads(this.#services.calls, this.#services.resolver, startTs, { isOwn: true })
  }

  // ---- flushes: one at a time ----

  #flush(): void {
    const sending = this.#sending = this.#buffer
    this.#buffer = new WriteBuffer()
    this.#flight = this.#send(sending.all()).catch((error: unknown) => {
      this.#failure ??= error as Error
      void this.#leave('rolled back')
    }).then(() => { this.#sending = this.#flight = undefined })
  }

  async #send(entries: readonly Entry[]): Promise<void> {
    const deadline = this.#services.calls.deadline(this.#options.timeoutMs ?? flushMs, this.#options.signal)
    const startTs = await this.#start(deadline)
    for (const { key } of entries) {
      if (this.#first.length === 0 || compareBytes(key, this.#first) < 0) this.#first = key
      if (compareBytes(key, this.#last) > 0) this.#last = key
    }
    this.#generation++
    const mutations = entries.map(({ key, value }): Mutation => ({
      key, op: value === undefined ? 'Del' : 'Put', value: value ?? emptyBytes, assertion: 'None', expectedForUpdateTs: undefined,
      pessimisticAction: 'SkipPessimisticCheck',
    }))
    const primary = this.#primary ??= mutations[0]!.key
    if (this.#kept === undefined) {
      // The primary's lock says whether the others live: it is there first.
      await this.#lock(mutations.splice(0, 1), primary, startTs, deadline)
      this.#kept = { startTs, primary, startedAtMs: this.#startedAtMs, ttlMs: this.#ttlMs, user: this.#user(startTs) }
      this.#services.keeper.keep(this.#kept)
    }
    await this.#lock(mutations, primary, startTs, deadline)
  }

  async #lock(mutations: readonly Mutation[], primary: Uint8Array, startTs: Ts, deadline: Deadline): Promise<void> {
    const { calls, resolver } = this.#services
    const backoff = calls.backoff()
    for (let wanted = mutations; wanted.length > 0;) {
      const round = wanted
      const left: Mutation[] = []
      const locks: LockInfo[] = []
      let refusal: KeyError | undefined
      await calls.batch({
        name: 'KvFlush', keys: round.map(({ key }) => key), valueBytes: at => round[at]!.value.length,
        request: (context, part) => ({
          context, mutations: part.map(at => round[at]!), primary, startTs, generation: this.#generation,
          lockTtl: ttlFrom(this.#startedAtMs, calls.nowMs, this.#ttlMs), assertionLevel: 'Off', txnSource: 0n,
        }),
        take: (part, { errors }: Responses['KvFlush']) => {
          for (const error of errors) {
            const lock = lockOf(error)
            if (lock === undefined) refusal ??= error
            else locks.push(lock)
          }
          if (errors.length > 0) left.push(...part.map(at => round[at]!))
          return part.length
        },
      }, deadline)
      if (refusal !== undefined) throw txnErrorOf(refusal, startTs)
      if (locks.length > 0) await resolver.clear(locks, deadline, backoff)
      wanted = left
    }
  }

  #user(startTs: Ts): LockUser {
    const idleMsMax = this.#options.idleMs ?? idleMsDefault
    const leave = (end: TxnEnd): void => { if (this.#end === undefined) void this.#leave(end) }
    return {
      idleMsMax, idleSinceMs: () => this.#busy > 0 || this.#flight !== undefined ? undefined : this.#usedAtMs,
      onClosed: () => { leave('rolled back') },
      onLost: () => { this.#failure ??= new TxnLostError(startTs, 'its locks had expired') },
      onForgotten: () => {
        this.#services.calls.env.log('warn', 'txn.forgotten', { startTs, idleMs: idleMsMax })
        leave('forgotten')
      },
    }
  }

  // ---- the end ----

  /**
   * Makes all writes visible at once, or none. CommitUndeterminedError: nobody knows, `fateOf` tells; any other error: nothing was written.
   * @returns the commit timestamp; 0 if nothing was written
   */
  async commit(options?: ReadOptions): Promise<bigint> {
    this.#check()
    this.#end = 'being committed'
    while (this.#failure === undefined && (this.#flight !== undefined || !this.#buffer.isEmpty)) {
      if (this.#flight === undefined) this.#flush()
      await this.#flight
    }
    const kept = this.#kept
    if (this.#failure !== undefined) {
      void this.#leave('rolled back')
      throw this.#failure
    }
    if (kept === undefined) {
      this.#end = 'committed'
      return tsZero
    }
    try {
      const commitTs = await this.#commitPrimary(kept, this.#deadline(options))
      void this.#leave('committed', commitTs)
      return commitTs
    } catch (error) {
      if (error instanceof CommitUndeterminedError) this.#services.keeper.leave(kept)
      else void this.#leave('rolled back')
      throw error
    }
  }

  async #commitPrimary({ startTs, primary }: Kept, deadline: Deadline): Promise<Ts> {
    const { calls } = this.#services
    for (;;) {
      const commitTs = await calls.timestamp(deadline)
      const toCommit = (context: RequestContext) => ({ context, keys: [primary], startTs, commitTs })
      const { errors: [error] } = await calls.ask('KvCommit', primary, toCommit, deadline)
        .catch((error: unknown) => {
          if (!(error instanceof KarstError) || !error.isUndetermined) throw error
          throw new CommitUndeterminedError(startTs, userKey(primary), error.message, { cause: error })
        })
      if (error === undefined) return commitTs
      // A reader who came in between was promised a later one.
      if (error.kind !== 'CommitTsExpired') throw txnErrorOf(error, startTs)
    }
  }

  /** Nothing of it will be seen. Idempotent, and never rejects: what cannot be said now, time says. */
  async rollback(): Promise<void> {
    if (this.#end === undefined) await this.#leave('rolled back')
  }

  /** The primary says what became of it; the others hear it region by region, or from whoever meets them first. */
  async #leave(end: TxnEnd, commitTs = tsZero): Promise<void> {
    this.#end = end
    this.#buffer = new WriteBuffer()
    const { calls, background, keeper } = this.#services
    if (this.#kept !== undefined) keeper.leave(this.#kept)
    const primary = this.#primary
    if (primary === undefined || this.#isLeft) return
    this.#isLeft = true
    const startTs = await this.#startTs!
    await background.run(async () => {
      if (commitTs === tsZero) {
        const toRollback = (context: RequestContext, keys: readonly Uint8Array[]) => ({ context, startTs, keys })
        await calls.each('KvBatchRollback', [primary], toRollback, calls.deadline(flushMs))
      }
      await this.#resolve(startTs, commitTs)
    })
  }

  async #resolve(startTs: Ts, commitTs: Ts): Promise<void> {
    const { calls } = this.#services
    const last = engineKeyOf(this.#last)
    for (let key = engineKeyOf(this.#first); key.length > 0 && compareBytes(key, last) <= 0;) {
      const outcome = await calls.router.call('KvResolveLock', { key, isBefore: false },
        context => ({ context, fates: [{ startTs, commitTs }], keys: [] }), calls.settings('read', calls.deadline(flushMs)))
      if (outcome.kind !== 'done') throw outcomeError(outcome)
      key = outcome.route.region.endKey
    }
  }

  // ---- common ----

  #deadline(options: ReadOptions | undefined): Deadline { return deadlineOf(this.#services, options, this.#options) }

  /** @throws what has ended it */
  #check(): void {
    if (this.#failure !== undefined) {
      if (this.#end === undefined) void this.#leave('rolled back')
      throw this.#failure
    }
    if (this.#end !== undefined) throw new TxnEndedError(this.#end)
  }

  async #use<T>(run: () => Promise<T>): Promise<T> {
    this.#check()
    this.#busy++
    try {
      return await run()
    } finally {
      this.#busy--
      this.#usedAtMs = this.#services.calls.nowMs
    }
  }

  /** Asked for once, whoever needs it first; who fails leaves it to the next. */
  #start(deadline: Deadline): Promise<Ts> {
    return this.#startTs ??= this.#services.calls.timestamp(deadline).catch((error: unknown) => {
      this.#startTs = undefined
      throw error
    })
  }
}
