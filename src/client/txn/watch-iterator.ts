import { copyBytes } from '../../common/encoding/bytes.js'
import type { Ts } from '../../common/ids.js'
import { tsZero } from '../../common/keys/ts-codec.js'
import { rejection } from '../caller-stack.js'
import type { Batch, Change } from './watch-feed.js'
import type { Position } from './watch-position.js'
import { Listener } from './watch-shared.js'

/** A watch's source of changes. It yields batches, or a shared feed's Listener, which supplies the batches until it falls behind. */
export type Batches = AsyncGenerator<Batch | Listener, void, undefined>

type Next = IteratorResult<Change, undefined>
type PendingNext = (next: Next | Promise<Next>) => void

const over: Next = { value: undefined, done: true }

function copyOf(change: Change): Change {
  const { key, value, commitTs, oldValue } = change
  const copy = { key: copyBytes(key), value: value && copyBytes(value), commitTs }
  return 'oldValue' in change ? { ...copy, oldValue: oldValue && copyBytes(oldValue) } : copy
}

/** The batches of a watch, including those of a Listener, with changes that belong to the caller. */
export async function* ownBatches(batches: Batches): AsyncGenerator<Batch, void, undefined> {
  for await (const source of batches) {
    if (!(source instanceof Listener)) {
      yield source
      continue
    }
    for (let news = source.poll(); news !== 'behind'; news = source.poll()) {
      if (news === undefined) await new Promise<void>(resolve => (source.onNews = resolve))
      else if ('changes' in news) yield { changes: news.changes.map(copyOf), resolvedTs: news.resolvedTs }
      else throw news
    }
  }
}

/** Delivers changes one at a time, with one promise each. Changes that are already buffered need no event-loop turn. */
// Hot path: this runs for each event of each watcher.
export class ChangeIterator implements AsyncIterableIterator<Change> {
  readonly #batches: Batches
  readonly #taken: (resolvedTs: Ts) => void
  readonly #stop: () => void
  /** Pending calls of `next`, in order. */
  readonly #pending: PendingNext[] = []
  #batch: Batch = { changes: [], resolvedTs: tsZero }
  #at = 0
  #listener: Listener | undefined
  #isFetching = false
  #isOver = false
  /** The last change that was delivered. The caller may overwrite its change, so this one has its own key. */
  last: Position | undefined

  /**
   * @param taken  everything committed up to there has been delivered
   * @param stop  releases what `batches` holds, at once: its own `return` would wait for the next batch, or do nothing before the first
   */
  constructor(batches: Batches, taken: (resolvedTs: Ts) => void, stop: () => void) {
    this.#batches = batches
    this.#taken = taken
    this.#stop = stop
  }

  [Symbol.asyncIterator](): this {
    return this
  }

  next(): Promise<Next> {
    if (this.#at < this.#batch.changes.length) return Promise.resolve(this.#take())
    if (this.#isOver) return Promise.resolve(over)
    return new Promise(resolve => {
      this.#pending.push(resolve)
      this.#serve()
    })
  }

  return(): Promise<Next> {
    this.#finish()
    return Promise.resolve(over)
  }

  /** The changes of a listener are shared with other watches, so the caller gets a copy. */
  #take(): Next {
    const change = this.#batch.changes[this.#at++]!
    const isShared = this.#listener !== undefined
    this.last = isShared ? change : { key: copyBytes(change.key), commitTs: change.commitTs }
    return { value: isShared ? copyOf(change) : change, done: false }
  }

  readonly #serve = (): void => {
    while (this.#pending.length > 0 && !this.#isFetching) {
      if (this.#at < this.#batch.changes.length) {
        this.#pending.shift()!(this.#take())
        continue
      }
      this.#taken(this.#batch.resolvedTs)
      const news = this.#listener === undefined ? 'behind' : this.#listener.poll()
      if (news === undefined) return
      if (news === 'behind') void this.#fetch(this.#batches.next())
      else if ('changes' in news) this.#begin(news)
      else void this.#fetch(this.#batches.throw(news))
    }
  }

  #begin(batch: Batch): void {
    this.#batch = batch
    this.#at = 0
  }

  async #fetch(pending: ReturnType<Batches['next']>): Promise<void> {
    this.#listener = undefined
    this.#isFetching = true
    try {
      const { value } = await pending
      if (value === undefined || this.#isOver) this.#finish()
      else if (value instanceof Listener) {
        this.#listener = value
        value.onNews = this.#serve
      } else this.#begin(value)
    } catch (error) {
      this.#pending.shift()?.(rejection(error))
      this.#finish()
    }
    this.#isFetching = false
    this.#serve()
  }

  #finish(): void {
    this.#isOver = true
    this.#listener = undefined
    this.#begin({ changes: [], resolvedTs: tsZero })
    for (const resolve of this.#pending.splice(0)) resolve(over)
    this.#stop()
  }
}
