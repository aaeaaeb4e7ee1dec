import type { Ts } from '../../common/ids.js'
import { laterTs, tsZero } from '../../common/keys/ts-codec.js'
import { MissedIngestError } from '../errors.js'
import type { Batch, Change, WatchFeed } from './watch-feed.js'
import type { WatchMeter } from './watch-meter.js'

interface Received {
  readonly batch: Batch
  readonly bytes: number
}

/** The most bytes queued for a consumer. A slower one leaves the shared feed and continues with its own. */
const waitingBytesMax = 8 << 20
const overheadBytes = 64

export const bytesOfChange = ({ key, value, oldValue }: Change): number =>
  overheadBytes + key.length + (value?.length ?? 0) + (oldValue?.length ?? 0)

export const bytesOfBatch = ({ changes }: Batch): number =>
  changes.reduce((sum, one) => sum + bytesOfChange(one), overheadBytes)

/** One feed for all watches of a client that follow the same range from the present. */
export class SharedFeed {
  readonly #listeners = new Set<Listener>()
  /** The latest timestamp delivered. */
  #deliveredTs: Ts
  #isOver = false

  constructor(
    readonly feed: WatchFeed,
    from: Ts,
    readonly onOver: () => void,
  ) {
    this.#deliveredTs = from
    feed.isShared = true
    void this.#run()
  }

  #end(): void {
    if (this.#isOver) return
    this.#isOver = true
    this.feed.close()
    this.onOver()
  }

  /** Adds a listener to the feed. @returns undefined if the feed may already have delivered changes after `from` */
  join(from: Ts, meter?: WatchMeter): Listener | undefined {
    if (from < this.#deliveredTs) return undefined
    const leave = (): void => {
      this.#listeners.delete(listener)
      if (this.#listeners.size === 0) this.#end()
    }
    const listener = new Listener(from, leave, meter)
    if (meter !== undefined) this.feed.onHeld = this.#charge
    this.#listeners.add(listener)
    return listener
  }

  /** The feed's own buffers count for one listener: the oldest that can afford them. */
  readonly #charge = (bytes: number): void => {
    for (const { meter } of this.#listeners) if (meter?.set('feed', bytes) === true) return
  }

  async #run(): Promise<void> {
    try {
      for (;;) {
        const batch = await this.feed.next()
        this.#deliveredTs = laterTs(batch.resolvedTs, (batch.changes.at(-1)?.commitTs ?? tsZero) as Ts)
        const received = { batch, bytes: bytesOfBatch(batch) }
        for (const listener of this.#listeners) listener.onPoll(received)
      }
    } catch (error) {
      this.#end()
      for (const listener of this.#listeners) {
        // Whether a watch can continue depends on when it began, so each goes on with a feed of its own.
        if (error instanceof MissedIngestError) listener.fallBehind()
        else listener.end(error as Error)
      }
    }
  }
}

/** The batches that one consumer has not taken yet. It is polled instead of awaited, because each batch may go to many listeners. */
// Hot path: this runs for each event of each watcher.
export class Listener {
  #waiting: Received[] = []
  #bytes = 0
  #error: Error | undefined
  /** The listener has missed a batch. After the queued ones, its watch must fetch the rest itself. */
  #isBehind = false
  /** The last batch taken, and the last one that had changes. */
  last: Batch | undefined
  lastChanged: Batch | undefined
  /** Called when `poll` has a new result. */
  onNews: (() => void) | undefined

  constructor(
    readonly from: Ts,
    readonly leave: () => void,
    readonly meter?: WatchMeter,
  ) {}

  onPoll(received: Received): void {
    if (this.#bytes + received.bytes > waitingBytesMax && this.#waiting.length > 0) return this.fallBehind()
    if (this.meter?.set('queue', this.#bytes + received.bytes) === false) return
    this.#waiting.push(received)
    this.#bytes += received.bytes
    this.onNews?.()
  }

  /** Leaves the feed. After the queued batches, the watch continues with a feed of its own. */
  fallBehind(): void {
    this.#isBehind = true
    this.leave()
    this.onNews?.()
  }

  /** `poll` returns the error after the batches that are waiting. The first error stays. */
  end(error: Error): void {
    this.#error ??= error
    this.onNews?.()
  }

  /** Drops the batches that are waiting. */
  clear(): void {
    this.#waiting = []
  }

  /** Takes the next queued batch. With none queued, returns the error, 'behind' if a batch was missed, or else undefined. */
  poll(): Batch | Error | 'behind' | undefined {
    const received = this.#waiting.shift()
    if (received === undefined) return this.#error ?? (this.#isBehind ? 'behind' : undefined)
    this.#bytes -= received.bytes
    this.meter?.set('queue', this.#bytes)
    const { changes, resolvedTs } = received.batch
    // Filter out changes from before this watch began, which the shared feed may still be delivering.
    const { from } = this
    const hasOlder = resolvedTs < from || (changes.length > 0 && changes[0]!.commitTs <= from)
    this.last = !hasOlder
      ? received.batch
      : { changes: changes.filter(({ commitTs }) => commitTs > from), resolvedTs: laterTs(resolvedTs, from) }
    if (this.last.changes.length > 0) this.lastChanged = this.last
    return this.last
  }
}
