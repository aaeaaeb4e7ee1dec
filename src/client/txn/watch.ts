import { compareBytes, copyBytes, emptyBytes, textKey } from '../../common/encoding/bytes.js'
import { physicalOf, ts as toTs, type Ts } from '../../common/ids.js'
import type { KeyRange } from '../../common/keys/key-range.js'
import { tsPrevious, tsZero } from '../../common/keys/ts-codec.js'
import { engineKeyOf } from '../../rawkv/codec.js'
import { checkOptions, checkSignal, timeoutMsMax, type TxnKey, type TxnKeyInput } from '../arguments.js'
import { withCallerStack } from '../caller-stack.js'
import { AbortedError, ClosedError, InvalidArgumentError, MissedIngestError } from '../errors.js'
import { isPromise } from '../values/value-codecs.js'
import { familyOfRange, type ValueKey, type ValueRange } from '../values/value-keys.js'
import { optionNames, type FieldsOf } from '../warnings.js'
import type { Background } from './background.js'
import { toTxnKey, toTxnRange } from './keys.js'
import { pageRowsDefault } from './scan.js'
import { DestroyedReadError } from './errors.js'
import type { TxnContext } from './snapshot.js'
import { pageRange, SnapshotReads } from './snapshot-reads.js'
import type { WatchBarrier } from './watch-barrier.js'
import { WatchBlockers } from './watch-blockers.js'
import { WatchFeed, type Batch, type Change, type Cursor } from './watch-feed.js'
import { ChangeIterator, ownBatches, type Batches } from './watch-iterator.js'
import { WatchMeter } from './watch-meter.js'
import { checkHistory, historyText, positionText, toPosition, type Position } from './watch-position.js'
import { checkResumable, stateTimestamps } from './watch-resume.js'
import { bytesOfBatch, SharedFeed, type Listener } from './watch-shared.js'
import {
  transactionBytesDefault,
  TransactionGrouper,
  type WatchEvent,
  type WatchTransactionsOptions,
} from './watch-transactions.js'
import { valueDecoder, type ChangeDecoder } from './watch-values.js'

/** Delays the failure of a watch whose keys are being destroyed, because the program starts the next one at once. */
const sealedPauseMs = 250

export interface WatchOptions {
  /** Watch the keys with this prefix. Alternatives: the range [`start`, `end`), or a single `key`. Default: all keys. */
  readonly prefix?: TxnKeyInput
  readonly start?: TxnKeyInput
  readonly end?: TxnKeyInput
  readonly key?: TxnKeyInput
  /**
   * Start after this position or change, or after everything committed up to this timestamp. Default: now. To resume an earlier watch,
   * pass its `position` or the last change that you processed. A change from the middle of an initial state is refused.
   */
  readonly from?: string | bigint | Pick<Change, 'key' | 'commitTs'>
  /**
   * First deliver the existing keys as puts at the watch's start timestamp, then the changes. Cannot be combined with `from`. The
   * initial state cannot be resumed: if the watch ends while `resolvedTs` is 0, start again.
   */
  readonly withState?: boolean
  /** Give each change its `oldValue`, which the store has to read. */
  readonly withOldValues?: boolean
  /**
   * Gets the watch's `position` every 5 s, also while nothing changes. Save it, because GC passes the position of the last change. It is
   * called only while the loop waits for its next change, and the watch waits for a promise that it returns. An exception ends the watch.
   */
  readonly onProgress?: (position: string) => unknown
  readonly signal?: AbortSignal
}

/** The options of a watch whose key or range has a codec. */
export type ValueWatchOptions<V, In = V> = Omit<WatchOptions, 'prefix' | 'start' | 'end' | 'key'> &
  (ValueRange<TxnKey, V, In> | { readonly key: ValueKey<TxnKey, V, In> })

/** A watch that delivers decoded values. */
export type ValueWatch<V, In = V> = Watch<Change<V, ValueKey<TxnKey, V, In>>>

export const watchFields: FieldsOf<WatchOptions> = {
  prefix: true,
  start: true,
  end: true,
  key: true,
  from: true,
  withState: true,
  withOldValues: true,
  onProgress: true,
  signal: true,
}
const transactionsNames = optionNames<WatchTransactionsOptions>('watch.transactions', { bytesMax: true })

/** How far in the past a shared feed may start. Watches that joined an older one would wait while it catches up, or fail with it. */
const sharedAgeMsMax = 5_000
const progressMs = 5_000

/** What the watches of one client share. */
export class WatchFeeds {
  readonly context: TxnContext & { readonly background: Background }
  readonly barrier: WatchBarrier
  readonly #blockers: WatchBlockers
  readonly #shared = new Map<string, SharedFeed>()
  /** For each watch that holds resources, a function that ends it. */
  readonly running = new Set<(reason: Error) => void>()
  #isClosed = false

  constructor(context: WatchFeeds['context'], barrier: WatchBarrier) {
    this.context = context
    this.barrier = barrier
    this.#blockers = new WatchBlockers(context.calls, context.resolver)
  }

  get isClosed(): boolean {
    return this.#isClosed
  }

  open(range: KeyRange, cursor: Cursor, withOldValues: boolean): WatchFeed {
    return new WatchFeed(this.context.calls, this.#blockers, range, cursor, withOldValues)
  }

  /** @returns undefined: the shared feed of this range is past `from`, or there is none and `from` is old */
  join(range: KeyRange, from: Ts, withOldValues: boolean, meter?: WatchMeter): Listener | undefined {
    const name = `${withOldValues} ${range.start.length} ${textKey(range.start)}${textKey(range.end)}`
    let shared = this.#shared.get(name)
    if (shared === undefined) {
      if (physicalOf(this.context.calls.about) - physicalOf(from) > sharedAgeMsMax) return undefined
      shared = new SharedFeed(this.open(range, { ts: from, key: emptyBytes }, withOldValues), from, () => {
        this.#shared.delete(name)
      })
      this.#shared.set(name, shared)
    }
    return shared.join(from, meter)
  }

  closeAll(): void {
    this.#isClosed = true
    for (const end of this.running) end(new ClosedError())
    const { updating } = this.barrier
    // Run the barrier update as background work, for which the client waits briefly before it disconnects from PD.
    if (updating !== undefined) void this.context.background.run(() => updating)
  }
}

/** Rejects if a watch cannot start at this timestamp. */
type StartCheck = (ts: bigint, signal: AbortSignal) => Promise<unknown>

/**
 * A stream of committed changes. Each is delivered once, in commit order across all regions. Iterate with `for await`; leaving the loop
 * ends the watch. It continues through leader changes, splits and outages, and rejects with TooOldError if it falls behind the GC safe
 * point, or with MissedIngestError if an import or a restore adds versions behind its position, or its keys are destroyed, or the cluster
 * has lost writes by an unsafe recovery or a start from a copy of its folders, or `from` is a position of another history.
 */
export class Watch<C = Change> implements AsyncIterable<C> {
  readonly #feeds: WatchFeeds
  readonly #range: KeyRange
  readonly #withState: boolean
  readonly #withOldValues: boolean
  readonly #signal: AbortSignal | undefined
  readonly #onProgress: WatchOptions['onProgress']
  #progressAtMs = -Infinity
  /** The option `from`, if it is a change. */
  readonly #fromChange: Position | undefined
  readonly #begin: Promise<Ts> | Cursor
  /** Aborts the requests for the first timestamp and for the state. */
  readonly #requests = new AbortController()
  /** Ends the feed or the listener that the watch currently reads from. */
  #leave: ((reason: Error) => void) | undefined
  #reason: Error | undefined
  #resolvedTs: bigint = 0n
  /** The position after the last delivery, or the start. `#changes` has its own. */
  #last: Position | undefined
  /** The history that the watch's positions name. */
  #history: string | undefined
  /** The iterator of a watch that delivers single changes without decoding them. */
  #changes: ChangeIterator | undefined
  #decode: ChangeDecoder<C> | undefined
  #checkStart: StartCheck | undefined
  #meter: WatchMeter | undefined
  #isUsed = false
  #isClosed = false

  constructor(feeds: WatchFeeds, options: WatchOptions) {
    this.#feeds = feeds
    const { key, from, withState = false, signal, prefix, start: first, end: last } = checked(options)
    this.#withState = withState
    this.#withOldValues = options.withOldValues === true
    this.#signal = signal
    this.#onProgress = options.onProgress
    const family = familyOfRange(options)
    this.#decode = family && (valueDecoder(family) as ChangeDecoder<C>)
    const { keyspace, timeoutMs } = feeds.context
    const range =
      prefix !== undefined
        ? { prefix }
        : { ...(first !== undefined && { start: first }), ...(last !== undefined && { end: last }) }
    if (key === undefined) this.#range = toTxnRange(keyspace, range)
    else {
      const start = toTxnKey(keyspace, key)
      const end = new Uint8Array(start.length + 1)
      end.set(start)
      this.#range = { start, end }
    }
    if (compareBytes(this.#range.start, this.#range.end) >= 0)
      throw new InvalidArgumentError('the start of a watch must be before its end')
    if (from !== undefined) {
      this.#last = toPosition(from)
      if (typeof from === 'object') this.#fromChange = this.#last
      this.#history = this.#last.history
      this.#begin = cursorOf(this.#last, keyspace)
      return
    }
    // The watch begins now, not when it is first iterated. Until then it holds only this timestamp, so an unused watch costs nothing.
    this.#attach()
    this.#begin = this.#start(timeoutMs)
    const idle = (): void => {
      if (!this.#isUsed) this.#detach()
    }
    this.#begin.then(commitTs => {
      this.#last = { commitTs }
      idle()
    }, idle)
  }

  /** @internal Makes a watch that has not been iterated deliver what `decode` returns for each change. */
  static decoding<T>(watch: Watch, decode: ChangeDecoder<T>, checkStart?: StartCheck): Watch<T> {
    const decoding = watch as Watch<unknown> as Watch<T>
    decoding.#decode = decode
    decoding.#checkStart = checkStart
    return decoding
  }

  /**
   * @internal For a caller that limits its memory, before it iterates the watch. `onHeld` gets the bytes of the changes that the watch
   * buffers whenever they change, and throws to end the watch.
   */
  static meter<T>(watch: Watch<T>, onHeld: (bytes: number) => void): void {
    watch.#meter = new WatchMeter(onHeld, watch.#end)
    watch.#decode ??= change => change as T
  }

  /** Everything committed up to this timestamp has been delivered, so a new watch can resume from it. 0: nothing yet. */
  get resolvedTs(): bigint {
    return this.#resolvedTs
  }

  /**
   * The place after the last change or transaction that was delivered. It is a string, so it can be stored in JSON. Pass it as `from` to
   * continue there. undefined until the watch has its start timestamp, and has delivered all of its initial state.
   */
  get position(): string | undefined {
    if (this.#withState && this.#resolvedTs === 0n) return undefined
    const last = this.#changes?.last ?? this.#last
    return last && positionText(last.commitTs > this.#resolvedTs ? last : { commitTs: this.#resolvedTs }, this.#history)
  }

  /** @throws InvalidArgumentError if the watch was already iterated */
  [Symbol.asyncIterator](): AsyncIterableIterator<C> {
    this.#use()
    if (this.#decode !== undefined || this.#onProgress !== undefined)
      return this.#iterate(this.#decoded(this.#decode ?? (change => change as C)))
    this.#changes = new ChangeIterator(this.#batches(), this.#taken, () => {
      this.#end(this.#reason ?? new ClosedError())
    })
    if (this.#isClosed) void this.#changes.return()
    return this.#changes as AsyncIterableIterator<Change> as AsyncIterableIterator<C>
  }

  /**
   * Delivers the changes in whole transactions, and marks the end of the initial state. Use it instead of iterating the watch itself.
   * A transaction above `bytesMax` ends the watch with LimitExceededError, and `position` is then just before it.
   * @throws InvalidArgumentError if the watch was already iterated
   */
  transactions(options: WatchTransactionsOptions = {}): AsyncIterableIterator<WatchEvent<C>> {
    checkOptions(options)
    this.#feeds.context.warnings.checkOptions(transactionsNames, options)
    const { bytesMax = transactionBytesDefault } = options
    if (!Number.isSafeInteger(bytesMax) || bytesMax < 1)
      throw new InvalidArgumentError(`bytesMax must be a whole number of bytes above 0, not ${String(bytesMax)}`)
    this.#use()
    return this.#iterate(this.#events(new TransactionGrouper(this.#withState, bytesMax, () => this.#history)))
  }

  /** Ends the watch. A loop over it ends without an error, and gets no further change. Idempotent. */
  close(): void {
    this.#isClosed = true
    this.#end(new ClosedError())
    void this.#changes?.return()
  }

  [Symbol.dispose](): void {
    this.close()
  }

  #use(): void {
    if (this.#isUsed)
      throw new InvalidArgumentError('a watch can be iterated only once; start a new one from the last change')
    this.#isUsed = true
    this.#detach()
    if (this.#reason === undefined) this.#attach()
  }

  readonly #taken = (resolvedTs: Ts): void => {
    if (resolvedTs > this.#resolvedTs) this.#resolvedTs = resolvedTs
    if (resolvedTs > 0n && this.#reason === undefined) this.#feeds.barrier.hold(this, resolvedTs)
  }

  /** A generator's own `return` would wait for the next change, or do nothing before the first. This one ends the watch at once. */
  #iterate<T>(items: AsyncGenerator<T, void, undefined>): AsyncIterableIterator<T> {
    const over = { value: undefined, done: true } as const
    const iterator: AsyncIterableIterator<T> = {
      [Symbol.asyncIterator]: () => iterator,
      next: () =>
        items.next().catch((error: unknown) => {
          if (this.#isClosed) return over
          this.#end(error as Error)
          throw withCallerStack(this.#reason!)
        }),
      return: () => {
        this.close()
        return Promise.resolve(over)
      },
    }
    return iterator
  }

  async *#decoded(decode: ChangeDecoder<C>): AsyncGenerator<C, void, undefined> {
    for await (const batch of ownBatches(this.#batches())) {
      if (this.#meter?.set('batch', bytesOfBatch(batch)) === false) throw this.#reason!
      for (const change of batch.changes) {
        const position = { key: copyBytes(change.key), commitTs: change.commitTs }
        const decoded = await decode(change)
        this.#deliver(position)
        if (decoded !== undefined) yield decoded
      }
      this.#meter?.set('batch', 0)
      this.#taken(batch.resolvedTs)
      if (this.#onProgress !== undefined) await this.#report(this.#onProgress)
    }
  }

  async *#events(grouper: TransactionGrouper): AsyncGenerator<WatchEvent<C>, void, undefined> {
    for await (const batch of ownBatches(this.#batches())) {
      for (const event of grouper.eventsOf(batch)) {
        const changes = await this.#decodeAll(event.changes)
        this.#deliver({ commitTs: event.commitTs })
        if (event.type === 'ready') this.#taken(batch.resolvedTs)
        if (changes.length > 0 || event.type === 'ready') yield { ...event, changes }
      }
      this.#taken(batch.resolvedTs)
      if (this.#onProgress !== undefined) await this.#report(this.#onProgress)
    }
  }

  async #report(onProgress: (position: string) => unknown): Promise<void> {
    const { calls } = this.#feeds.context
    if (this.#reason !== undefined || calls.nowMs < this.#progressAtMs) return
    const { position } = this
    if (position === undefined) return
    await onProgress(position)
    this.#progressAtMs = calls.nowMs + progressMs
  }

  async #decodeAll(changes: readonly Change[]): Promise<readonly C[]> {
    if (this.#decode === undefined) return changes as readonly C[]
    const all: C[] = []
    for (const change of changes) {
      const pending = this.#decode(change)
      const decoded = isPromise(pending) ? await pending : pending
      if (decoded !== undefined) all.push(decoded)
    }
    return all
  }

  /** Records the position of what is about to be delivered. @throws the reason if the watch has ended */
  #deliver(position: Position | undefined): void {
    if (this.#reason !== undefined) throw this.#reason
    this.#last = position
  }

  #attach(): void {
    if (this.#signal?.aborted === true) return this.#onAbort()
    if (this.#feeds.isClosed) return this.#end(new ClosedError())
    this.#feeds.running.add(this.#end)
    if (this.#signal !== undefined) this.#feeds.context.calls.aborts.add(this.#signal, this.#onAbort)
  }

  #detach(): void {
    const wasAttached = this.#feeds.running.delete(this.#end)
    if (wasAttached && this.#signal !== undefined) this.#feeds.context.calls.aborts.remove(this.#signal, this.#onAbort)
  }

  readonly #onAbort = (): void => {
    this.#end(new AbortedError({ cause: this.#signal?.reason }))
  }

  /**
   * Ends the watch and releases its resources, whether or not the consumer is waiting. A consumer that continues gets the first reason.
   */
  readonly #end = (reason: Error): void => {
    if (this.#reason !== undefined) return
    this.#reason = reason
    this.#detach()
    this.#requests.abort()
    this.#leave?.(reason)
    this.#feeds.barrier.release(this)
  }

  /** Moves the watch's GC barrier to `ts`. @throws the reason if the watch ended while it was suspended */
  #hold(ts: Ts): void {
    if (this.#reason !== undefined) throw this.#reason
    this.#feeds.barrier.hold(this, ts)
  }

  /** Learns the keyspace's history, and checks `from` against it. @returns a new timestamp */
  async #start(timeoutMs: number): Promise<Ts> {
    const { calls, keyspace } = this.#feeds.context
    const deadline = calls.deadline(timeoutMs, this.#requests.signal)
    const ts = await calls.timestamp(deadline, this.#withState ? stateTimestamps : 1)
    const history = await calls.history(keyspace, deadline)
    if (this.#last !== undefined) checkHistory(this.#last, history)
    this.#history = historyText(history)
    return ts
  }

  async *#batches(): Batches {
    try {
      const begin = await this.#begin
      // Like the polls of a resumed watch, this waits through an outage.
      if (typeof begin !== 'bigint') await this.#start(timeoutMsMax)
      if (this.#checkStart !== undefined)
        await this.#checkStart(typeof begin === 'bigint' ? begin : begin.ts, this.#requests.signal)
      const cursor = typeof begin === 'bigint' ? yield* this.#fromNow(begin) : begin
      this.#hold(cursor.key.length === 0 ? cursor.ts : tsPrevious(cursor.ts))
      const feed = this.#feeds.open(this.#range, cursor, this.#withOldValues)
      feed.onHeld = this.#meter && (bytes => this.#meter!.set('feed', bytes))
      this.#leave = () => {
        feed.close()
      }
      if (this.#fromChange !== undefined) {
        // The feed goes first, because its error explains a change that the cluster has lost.
        const first = await feed.next()
        await checkResumable(this.#feeds.context, this.#range, this.#fromChange, this.#requests.signal)
        yield first
      }
      for (;;) yield await feed.next()
    } catch (error) {
      if (error instanceof DestroyedReadError && error.conflictCommitTs === 0n)
        await this.#feeds.context.calls.router.sleep(sealedPauseMs, this.#requests.signal)
      if (this.#reason === undefined && error instanceof DestroyedReadError)
        throw new MissedIngestError(
          `the watch's keys may have been destroyed since its position: start again with withState`,
        )
      throw this.#reason ?? error
    }
  }

  /** Delivers the initial state or the shared feed. @returns the cursor from which the watch continues with a feed of its own */
  async *#fromNow(ts: Ts): AsyncGenerator<Batch | Listener, Cursor, undefined> {
    const cursor = { ts, key: emptyBytes }
    this.#hold(ts)
    if (this.#withState) yield* this.#state(ts)
    const listener = this.#withState ? undefined : this.#feeds.join(this.#range, ts, this.#withOldValues, this.#meter)
    if (listener === undefined) return cursor
    this.#leave = reason => {
      if (reason instanceof AbortedError) listener.clear()
      listener.leave()
      listener.end(reason)
    }
    yield listener
    return this.#behind(listener.last, this.#behind(listener.lastChanged, cursor))
  }

  #behind(batch: Batch | undefined, before: Cursor): Cursor {
    if (batch === undefined) return before
    const { changes, resolvedTs } = batch
    const last = changes.at(-1)
    if (last !== undefined && last.commitTs > resolvedTs) return cursorOf(last, this.#feeds.context.keyspace)
    return resolvedTs > before.ts ? { ts: resolvedTs, key: emptyBytes } : before
  }

  async *#state(ts: Ts): AsyncGenerator<Batch, void, undefined> {
    const { calls, resolver, timeoutMs, readFrom } = this.#feeds.context
    const reads = new SnapshotReads(calls, resolver, ts, { readFrom })
    const deadline = (): ReturnType<typeof calls.deadline> => calls.deadline(timeoutMs, this.#requests.signal)
    for await (const rows of reads.pages(pageRange(this.#range, false, false, pageRowsDefault), deadline)) {
      yield { changes: rows.map(({ key, value }) => ({ key, value, commitTs: ts })), resolvedTs: tsZero }
    }
    yield { changes: [], resolvedTs: ts }
  }
}

function checked(options: WatchOptions): WatchOptions {
  checkOptions(options)
  const { key, from, withState, signal, prefix, start, end } = options
  checkSignal(signal)
  if ('key' in options && (key ?? prefix ?? start ?? end) === undefined)
    throw new InvalidArgumentError("the watch's key is undefined: pass a key, or leave the field out to watch all keys")
  if ([key, prefix, start ?? end].filter(one => one !== undefined).length > 1) {
    throw new InvalidArgumentError('a watch takes only one of key, prefix, or start and end')
  }
  if (from !== undefined && withState === true) throw new InvalidArgumentError('withState cannot be combined with from')
  if (options.onProgress !== undefined && typeof options.onProgress !== 'function')
    throw new InvalidArgumentError('onProgress must be a function')
  return options
}

const cursorOf = ({ commitTs, key }: Position, keyspace: number): Cursor => ({
  ts: toTs(commitTs),
  key: key === undefined ? emptyBytes : engineKeyOf(toTxnKey(keyspace, key)),
})
