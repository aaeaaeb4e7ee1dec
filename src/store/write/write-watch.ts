import { toHex } from '../../common/bytes.js'
import type { LogIndex, Term } from '../../common/ids.js'
import { BatchOp, Cf } from '../../engine/api.js'
import { readBatch } from '../../engine/batch-writer.js'
import type { WriteOptions } from '../api.js'
import { storeLimits } from '../config.js'
import type { QueuedWrite } from './write-ledger.js'

/** A replica that tells a watch of its writes. */
export interface Watched {
  readonly node: { readonly term: Term; readonly lastIndex: LogIndex }
  readonly isLeader: boolean
  watch: WriteWatch | undefined
}

/**
 * What a leader has proposed to a region since a moment. It lets somebody read rows, think about them, and change those that
 * are still as they were, without a condition in the entry and without a read on every replica:
 *
 *   watch ─► all up to `floor` visible ─► read ─► leave out what was written since ─► propose behind it, in the same term
 *
 * In one term only its leader proposes, so between the rows that were read and the new entry stands nothing unseen.
 */
export class WriteWatch {
  readonly #term: Term
  /** The last entry from before the watch. */
  readonly floor: LogIndex
  readonly #records: Uint8Array[] = []
  #bytes = 0

  constructor(peer: Watched) {
    this.#term = peer.node.term
    this.floor = peer.node.lastIndex
    peer.watch = this
  }

  note(writes: readonly QueuedWrite[]): void {
    for (const { records } of writes) {
      this.#bytes += records.length
      if (this.#bytes <= storeLimits.watchedBytesMax) this.#records.push(records)
    }
  }

  /** Has it seen everything that this peer may apply behind `floor`? */
  isGoodFor(peer: Watched): boolean {
    return peer.watch === this && peer.isLeader && peer.node.term === this.#term && this.#bytes <= storeLimits.watchedBytesMax
  }

  /** @returns those keys that nobody has put anything under since */
  untouched(keys: readonly Uint8Array[]): readonly Uint8Array[] {
    if (keys.length === 0 || this.#records.length === 0) return keys
    const left = new Map(keys.map(key => [toHex(key), key]))
    for (const records of this.#records) {
      for (const { op, cf, key } of readBatch(records)) {
        // A range that was deleted holds nothing to lose.
        if (cf === Cf.Default && op !== BatchOp.DeleteRange) left.delete(toHex(key))
      }
    }
    return [...left.values()]
  }
}

/** Whether the view on which a write was decided is out of date. Call it for each write, in the order of proposal. */
export function isOvertaken(peer: Pick<Watched, 'node'> & { lastTxnIndex: number }, { term, noTxnWriteAfter }: WriteOptions): boolean {
  if (term === undefined) return false
  if (term !== peer.node.term) return true
  if (noTxnWriteAfter !== undefined) return peer.lastTxnIndex > noTxnWriteAfter
  peer.lastTxnIndex = peer.node.lastIndex + 1
  return false
}
