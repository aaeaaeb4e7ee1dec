/**
 * Groups a watch's changes into whole transactions.
 *
 * The stores do not mark the end of a transaction, whose keys may lie in several regions and responses. But every batch has a resolved
 * timestamp, at or below which no change will follow. So the changes of one commit timestamp are complete when the resolved timestamp
 * reaches it, and only the last transaction of a batch can be incomplete.
 */
import { LimitExceededError } from '../errors.js'
import type { Batch, Change } from './watch-feed.js'
import { positionText } from './watch-position.js'
import { bytesOfChange } from './watch-shared.js'

/** What `watch.transactions()` delivers. */
export interface WatchEvent<C = Change> {
  /**
   * - `state`: a page of the keys that existed when the watch began. Only with `withState`.
   * - `ready`: the initial state is complete. Only with `withState`, once, and without changes.
   * - `commit`: all changes that a transaction made in the watched range. Transactions with the same commit timestamp arrive together.
   */
  readonly type: 'state' | 'ready' | 'commit'
  /** In key order. */
  readonly changes: readonly C[]
  readonly commitTs: bigint
  /** Pass it as `from` to continue after this event. undefined for `state`, which cannot be resumed. */
  readonly position: string | undefined
}

export interface WatchTransactionsOptions {
  /** The most memory for the changes of one transaction: keys, values and 64 bytes for each change. Default 64 MiB. */
  readonly bytesMax?: number
}

export const transactionBytesDefault = 64 << 20

export class TransactionGrouper {
  readonly #bytesMax: number
  readonly #history: () => string | undefined
  #isInState: boolean
  /** The changes of the transaction that is not complete yet. */
  #open: Change[] = []
  #bytes = 0

  constructor(withState: boolean, bytesMax: number, history: () => string | undefined) {
    this.#history = history
    this.#isInState = withState
    this.#bytesMax = bytesMax
  }

  /** The events that this batch completes. @throws LimitExceededError, after the events before the transaction that is too large */
  *eventsOf({ changes, resolvedTs }: Batch): Generator<WatchEvent, void, undefined> {
    if (this.#isInState) {
      if (changes.length > 0) yield { type: 'state', changes, commitTs: changes[0]!.commitTs, position: undefined }
      this.#isInState = resolvedTs === 0n
      if (!this.#isInState)
        yield {
          type: 'ready',
          changes: [],
          commitTs: resolvedTs,
          position: positionText({ commitTs: resolvedTs }, this.#history()),
        }
      return
    }
    for (const change of changes) {
      if (this.#open.length > 0 && this.#open[0]!.commitTs !== change.commitTs) yield this.#close()
      this.#bytes += bytesOfChange(change)
      if (this.#bytes > this.#bytesMax)
        throw new LimitExceededError('bytesMax of watch.transactions', this.#bytes, this.#bytesMax, change.key)
      this.#open.push(change)
    }
    if (this.#open.length > 0 && this.#open[0]!.commitTs <= resolvedTs) yield this.#close()
  }

  #close(): WatchEvent {
    const changes = this.#open
    const { commitTs } = changes[0]!
    this.#open = []
    this.#bytes = 0
    return { type: 'commit', changes, commitTs, position: positionText({ commitTs }, this.#history()) }
  }
}
