import { compareBytes, emptyBytes, textKey } from '../../common/encoding/bytes.js'
import { physicalOf, ts as toTs } from '../../common/ids.js'
import type { Ts } from '../../common/ids.js'
import { tsMax, tsPrevious, tsZero } from '../../common/keys/ts-codec.js'
import { engineKeyOf } from '../../rawkv/codec.js'
import { checkOptions, checkSignal } from '../arguments.js'
import type { TxnKeyInput } from '../arguments.js'
import { AbortedError, ClosedError, InvalidArgumentError } from '../errors.js'
import type { Background } from './background.js'
import { toTxnKey, toTxnRange } from './keys.js'
import { pageRowsDefault } from './scan.js'
import type { TxnContext } from './snapshot.js'
import { pageRange, SnapshotReads } from './snapshot-reads.js'
import type { WatchBarrier } from './watch-barrier.js'
import { WatchBlockers } from './watch-blockers.js'
import { WatchFeed } from './watch-feed.js'
import type { Batch, Change, Cursor } from './watch-feed.js'
import { ChangeIterator } from './watch-iterator.js'
import type { Batches } from './watch-iterator.js'
import { SharedFeed } from './watch-shared.js'
import type { Listener } from './watch-shared.js'

export interface WatchOptions {
  /** Watch the keys with this prefix. Alternatives: the range [`start`, `end`), or a single `key`. Default: all keys. */
  readonly prefix?: TxnKeyInput
  readonly start?: TxnKeyInput
  readonly end?: TxnKeyInput
  readonly key?: TxnKeyInput
  /**
   * Start after this change, or after everything committed up to this timestamp. Default: now. To resume an earlier watch, pass its
   * `resolvedTs` or the last change that you processed.
   */
  readonly from?: bigint | Pick<Change, 'key' | 'commitTs'>
  /**
   * First deliver the existing keys as puts at the watch's start timestamp, then the changes. Cannot be combined with `from`. The
   * initial state cannot be resumed: if the watch ends while `resolvedTs` is 0, start again.
   */
  readonly withState?: boolean
  /** Give each change its `oldValue`, which the store has to read. A store of 0.4.0 causes an UnsupportedError. */
  readonly withOldValues?: boolean
  readonly signal?: AbortSignal
}

/** How far in the past a shared feed may start. Watches that joined an older one would wait while it catches up, or fail with it. */
const sharedAgeMsMax = 5_000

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

  open(range: Range, cursor: Cursor, withOldValues: boolean): WatchFeed {
    return new WatchFeed(this.context.calls, this.#blockers, range, cursor, withOldValues)
  }

  /** @returns undefined: the shared feed of this range is past `from`, or there is none and `from` is old */
  join(range: Range, from: Ts, withOldValues: boolean): Listener | undefined {
    const name = `${withOldValues} ${range.start.length} ${textKey(range.start)}${textKey(range.end)}`
    let shared = this.#shared.get(name)
    if (shared === undefined) {
      if (physicalOf(this.context.calls.about) - physicalOf(from) > sharedAgeMsMax) return undefined
      shared = new SharedFeed(this.open(range, { ts: from, key: emptyBytes }, withOldValues), from, () => {
        this.#shared.delete(name)
      })
      this.#shared.set(name, shared)
    }
    return shared.join(from)
  }

  closeAll(): void {
    this.#isClosed = true
    for (const end of this.running) end(new ClosedError())
    const { updating } = this.barrier
    // Run the barrier update as background work, for which the client waits briefly before it disconnects from PD.
    if (updating !== undefined) void this.context.background.run(() => updating)
  }
}

interface Range {
  readonly start: Uint8Array
  readonly end: Uint8Array
}

/**
 * A stream of committed changes. Each is delivered once, in commit order across all regions. Iterate with `for await`; leaving the loop
 * ends the watch. It continues through leader changes, splits and outages, and rejects with TooOldError if it falls behind the GC safe
 * point, or with MissedIngestError if an import or a restore adds versions behind its position, or the cluster has lost
 * writes by an unsafe recovery or a start from a copy of its folders.
 */
export class Watch implements AsyncIterable<Change> {
  readonly #feeds: WatchFeeds
  readonly #range: Range
  readonly #withState: boolean
  readonly #withOldValues: boolean
  readonly #signal: AbortSignal | undefined
  readonly #begin: Promise<Ts> | Cursor
  /** Aborts the requests for the first timestamp and for the state. */
  readonly #requests = new AbortController()
  /** Ends the feed or the listener that the watch currently reads from. */
  #leave: ((reason: Error) => void) | undefined
  #reason: Error | undefined
  #resolvedTs: bigint = 0n
  #isUsed = false

  constructor(feeds: WatchFeeds, options: WatchOptions) {
    this.#feeds = feeds
    const { key, from, withState = false, signal, prefix, start: first, end: last } = checked(options)
    this.#withState = withState
    this.#withOldValues = options.withOldValues === true
    this.#signal = signal
    const { keyspace, calls, timeoutMs } = feeds.context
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
      this.#begin = cursorOf(from, keyspace)
      return
    }
    // The watch begins now, not when it is first iterated. Until then it holds only this timestamp, so an unused watch costs nothing.
    this.#attach()
    this.#begin = calls.timestamp(calls.deadline(timeoutMs, this.#requests.signal))
    const idle = (): void => {
      if (!this.#isUsed) this.#detach()
    }
    this.#begin.then(idle, idle)
  }

  /** Everything committed up to this timestamp has been delivered, so a new watch can resume from it. 0: nothing yet. */
  get resolvedTs(): bigint {
    return this.#resolvedTs
  }

  /** @throws InvalidArgumentError if the watch was already iterated */
  [Symbol.asyncIterator](): AsyncIterableIterator<Change> {
    if (this.#isUsed)
      throw new InvalidArgumentError('a watch can be iterated only once; start a new one from the last change')
    this.#isUsed = true
    this.#detach()
    this.#attach()
    return new ChangeIterator(
      this.#batches(),
      resolvedTs => {
        if (resolvedTs > this.#resolvedTs) this.#resolvedTs = resolvedTs
        if (resolvedTs > 0n && this.#reason === undefined) this.#feeds.barrier.hold(this, resolvedTs)
      },
      () => {
        this.#end(this.#reason ?? new ClosedError())
      },
    )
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

  async *#batches(): Batches {
    try {
      const begin = await this.#begin
      const cursor = typeof begin === 'bigint' ? yield* this.#fromNow(begin) : begin
      this.#hold(cursor.key.length === 0 ? cursor.ts : tsPrevious(cursor.ts))
      const feed = this.#feeds.open(this.#range, cursor, this.#withOldValues)
      this.#leave = () => {
        feed.close()
      }
      for (;;) yield await feed.next()
    } catch (error) {
      throw this.#reason ?? error
    }
  }

  /** Delivers the initial state or the shared feed. @returns the cursor from which the watch continues with a feed of its own */
  async *#fromNow(ts: Ts): AsyncGenerator<Batch | Listener, Cursor, undefined> {
    const cursor = { ts, key: emptyBytes }
    this.#hold(ts)
    if (this.#withState) yield* this.#state(ts)
    const listener = this.#withState ? undefined : this.#feeds.join(this.#range, ts, this.#withOldValues)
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
  const { key, from, withState, withOldValues, signal, prefix, start, end } = options
  checkSignal(signal)
  if ([key, prefix, start ?? end].filter(one => one !== undefined).length > 1) {
    throw new InvalidArgumentError('a watch takes only one of key, prefix, or start and end')
  }
  if (from !== undefined && withState === true) throw new InvalidArgumentError('withState cannot be combined with from')
  if (withOldValues !== undefined && typeof withOldValues !== 'boolean')
    throw new InvalidArgumentError('withOldValues must be true or false')
  const ts: unknown = typeof from === 'object' ? (from as Partial<Change> | null)?.commitTs : from
  if (from !== undefined && (typeof ts !== 'bigint' || ts <= 0n || ts >= tsMax)) {
    throw new InvalidArgumentError(
      'from must be a timestamp (a 64-bit bigint above 0) or a change from an earlier watch',
    )
  }
  return options
}

const cursorOf = (from: NonNullable<WatchOptions['from']>, keyspace: number): Cursor =>
  typeof from === 'bigint'
    ? { ts: toTs(from), key: emptyBytes }
    : { ts: toTs(from.commitTs), key: engineKeyOf(toTxnKey(keyspace, from.key)) }
