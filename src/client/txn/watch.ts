import { compareBytes, emptyBytes, textKey } from '../../common/bytes.js'
import { ts as toTs } from '../../common/ids.js'
import type { Ts } from '../../common/ids.js'
import { tsMax, tsPrevious, tsZero } from '../../common/ts-codec.js'
import { engineKeyOf } from '../../rawkv/codec.js'
import { checkOptions, checkSignal } from '../arguments.js'
import type { TxnKeyInput } from '../arguments.js'
import { AbortedError, ClosedError, InvalidArgumentError } from '../errors.js'
import { toTxnKey, toTxnRange } from './keys.js'
import { pageRowsDefault } from './scan.js'
import type { TxnContext } from './snapshot.js'
import { pageRange, SnapshotReads } from './snapshot-reads.js'
import type { WatchBarrier } from './watch-barrier.js'
import { WatchFeed } from './watch-feed.js'
import type { Batch, Change, Cursor } from './watch-feed.js'
import { ChangeIterator } from './watch-iterator.js'
import type { Batches } from './watch-iterator.js'
import { Listener, SharedFeed } from './watch-shared.js'

export interface WatchOptions {
  /** All keys that begin with it; or from `start` to before `end`; or `key` alone. None of them: all keys. */
  readonly prefix?: TxnKeyInput
  readonly start?: TxnKeyInput
  readonly end?: TxnKeyInput
  readonly key?: TxnKeyInput
  /**
   * Where to begin: behind a change that was seen, or behind all that was committed up to a timestamp. Default: now. A watch that was left
   * goes on from its `resolvedTs`, or from the last change that was dealt with.
   */
  readonly from?: bigint | Pick<Change, 'key' | 'commitTs'>
  /**
   * First what is there, as puts at the moment of the beginning; then what changes. Without `from`; there is no going on from
   * the middle of the state, so begin again while `resolvedTs` is 0.
   */
  readonly withState?: boolean
  readonly signal?: AbortSignal
}

/** Feeds of one client. */
export class WatchFeeds {
  readonly #context: TxnContext
  readonly #shared = new Map<string, Promise<SharedFeed>>()
  readonly #open = new Set<{ close: () => void }>()
  readonly barrier: WatchBarrier
  #isClosed = false

  constructor(context: TxnContext, barrier: WatchBarrier) {
    this.#context = context
    this.barrier = barrier
  }

  get context(): TxnContext { return this.#context }

  open(range: Range, cursor: Cursor): WatchFeed {
    if (this.#isClosed) throw new ClosedError()
    const { calls, resolver } = this.#context
    const feed = new WatchFeed(calls, resolver, range, cursor)
    this.#open.add(feed)
    return feed
  }

  close(feed: WatchFeed): void {
    this.#open.delete(feed)
    feed.close()
  }

  async join(range: Range): Promise<Listener> {
    const name = `${range.start.length} ${textKey(range.start)}${textKey(range.end)}`
    let shared = this.#shared.get(name)
    if (shared === undefined) {
      const { calls, timeoutMs } = this.#context
      shared = calls.timestamp(calls.deadline(timeoutMs)).then(now => {
        const feed = this.open(range, { ts: now, key: emptyBytes })
        return new SharedFeed(feed, now, () => {
          this.#open.delete(feed)
          if (this.#shared.get(name) === shared) this.#shared.delete(name)
        })
      })
      this.#shared.set(name, shared)
      shared.catch(() => { this.#shared.delete(name) })
    }
    const found = await shared
    // Its last listener may have left in this very moment.
    return found.isOver ? await this.join(range) : found.join()
  }

  closeAll(): void {
    this.#isClosed = true
    for (const feed of this.#open) feed.close()
    this.barrier.close()
  }
}

interface Range { readonly start: Uint8Array; readonly end: Uint8Array }

/**
 * Changes as they are committed: each once, in the order of commits, over all regions and whoever leads them. `for await` it; leaving the
 * loop ends it. It lives through whatever the cluster lives through, and rejects with TooOldError when it was away for longer than old
 * versions are kept.
 */
export class Watch implements AsyncIterable<Change> {
  readonly #feeds: WatchFeeds
  readonly #range: Range
  readonly #options: WatchOptions
  readonly #begin: Promise<Listener | Ts> | Cursor
  #resolvedTs: bigint = 0n
  #isUsed = false

  constructor(feeds: WatchFeeds, options: WatchOptions) {
    this.#feeds = feeds
    this.#options = options
    const { key, from, withState = false, signal, prefix, start: first, end: last } = checked(options)
    const { keyspace, calls, timeoutMs } = feeds.context
    const range = prefix !== undefined ? { prefix }
      : { ...(first !== undefined && { start: first }), ...(last !== undefined && { end: last }) }
    if (key === undefined) this.#range = toTxnRange(keyspace, range)
    else {
      const start = toTxnKey(keyspace, key)
      const end = new Uint8Array(start.length + 1)
      end.set(start)
      this.#range = { start, end }
    }
    if (compareBytes(this.#range.start, this.#range.end) >= 0) throw new InvalidArgumentError('the start of a watch lies before its end')
    if (from !== undefined) {
      this.#begin = cursorOf(from, keyspace)
      return
    }
    // From this moment on, and not from when somebody asks for the first change.
    this.#begin = withState ? calls.timestamp(calls.deadline(timeoutMs, signal)) : feeds.join(this.#range)
    this.#begin.catch(() => undefined)
  }

  /** All that was committed up to there has been handed out: a new watch may go on from here. 0: nothing yet. */
  get resolvedTs(): bigint { return this.#resolvedTs }

  /** @throws InvalidArgumentError the second time */
  [Symbol.asyncIterator](): AsyncIterableIterator<Change> {
    if (this.#isUsed) throw new InvalidArgumentError('a watch is gone through once: go on with a new one, from the last change')
    this.#isUsed = true
    return new ChangeIterator(this.#batches(), resolvedTs => {
      if (resolvedTs > this.#resolvedTs) this.#resolvedTs = resolvedTs
      if (resolvedTs > 0n) this.#feeds.barrier.hold(this, resolvedTs)
    })
  }

  async* #batches(): Batches {
    try {
      yield* this.#told()
    } finally {
      this.#feeds.barrier.release(this)
    }
  }

  async* #told(): Batches {
    const begin = await this.#begin
    let cursor: Cursor
    if (begin instanceof Listener) {
      cursor = yield* this.#withOthers(begin)
      // It was slower than others who watch the same: from here on it has a feed of its own.
    } else if (typeof begin === 'bigint') {
      this.#feeds.barrier.hold(this, begin)
      yield* this.#state(begin)
      cursor = { ts: begin, key: emptyBytes }
    } else {
      cursor = begin
      this.#feeds.barrier.hold(this, cursor.key.length === 0 ? cursor.ts : tsPrevious(cursor.ts))
    }
    const feed = this.#feeds.open(this.#range, cursor)
    try {
      for (;;) yield await this.#abortable(feed.next())
    } finally {
      this.#feeds.close(feed)
    }
  }

  /** @returns where to go on alone */
  async* #withOthers(listener: Listener): AsyncGenerator<Listener, Cursor, undefined> {
    const { signal } = this.#options
    const { aborts } = this.#feeds.context.calls
    const onAbort = (): void => { listener.abort(new AbortedError({ cause: signal?.reason })) }
    this.#feeds.barrier.hold(this, listener.from)
    if (signal?.aborted === true) onAbort()
    else if (signal !== undefined) aborts.add(signal, onAbort)
    try {
      yield listener
    } finally {
      if (signal !== undefined) aborts.remove(signal, onAbort)
      listener.leave()
    }
    return this.#behind(listener.last, this.#behind(listener.lastChanged, { ts: listener.from, key: emptyBytes }))
  }

  #behind(batch: Batch | undefined, before: Cursor): Cursor {
    if (batch === undefined) return before
    const { changes, resolvedTs } = batch
    const last = changes.at(-1)
    if (last !== undefined && last.commitTs > resolvedTs) return cursorOf(last, this.#feeds.context.keyspace)
    return resolvedTs > before.ts ? { ts: resolvedTs, key: emptyBytes } : before
  }

  async* #state(ts: Ts): AsyncGenerator<Batch, void, undefined> {
    const { calls, resolver, timeoutMs, readFrom } = this.#feeds.context
    const reads = new SnapshotReads(calls, resolver, ts, { readFrom })
    const deadline = (): ReturnType<typeof calls.deadline> => calls.deadline(timeoutMs, this.#options.signal)
    for await (const rows of reads.pages(pageRange(this.#range, false, false, pageRowsDefault), deadline)) {
      yield { changes: rows.map(({ key, value }) => ({ key, value, commitTs: ts })), resolvedTs: tsZero }
    }
    yield { changes: [], resolvedTs: ts }
  }

  #abortable<T>(promise: Promise<T>): Promise<T> {
    const { signal } = this.#options
    if (signal === undefined) return promise
    const { aborts } = this.#feeds.context.calls
    return new Promise((resolve, reject) => {
      const onAbort = (): void => { reject(new AbortedError({ cause: signal.reason })) }
      if (signal.aborted) onAbort()
      else aborts.add(signal, onAbort)
      promise.then(resolve, reject).finally(() => { aborts.remove(signal, onAbort) })
    })
  }
}

function checked(options: WatchOptions): WatchOptions {
  checkOptions(options)
  const { key, from, withState, signal, prefix, start, end } = options
  checkSignal(signal)
  if ([key, prefix, start ?? end].filter(one => one !== undefined).length > 1) {
    throw new InvalidArgumentError('a watch has a key, a prefix, or start and end')
  }
  if (from !== undefined && withState === true) throw new InvalidArgumentError('withState begins now: it has no from')
  const ts: unknown = typeof from === 'object' ? (from as Partial<Change> | null)?.commitTs : from
  if (from !== undefined && (typeof ts !== 'bigint' || ts <= 0n || ts >= tsMax)) {
    throw new InvalidArgumentError('from is a timestamp (a bigint above 0, of 64 bits), or a change that was seen')
  }
  return options
}

const cursorOf = (from: NonNullable<WatchOptions['from']>, keyspace: number): Cursor =>
  typeof from === 'bigint' ? { ts: toTs(from), key: emptyBytes }
    : { ts: toTs(from.commitTs), key: engineKeyOf(toTxnKey(keyspace, from.key)) }
