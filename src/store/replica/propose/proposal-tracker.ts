import { toHex } from '../../../common/encoding/bytes.js'
import type { LogIndex, Term } from '../../../common/ids.js'
import { BatchOp, Cf } from '../../../engine/api.js'
import { readBatch } from '../../../engine/batch-writer.js'
import type { WriteOptions } from '../../api.js'
import type { QueuedWrite } from './write-ledger.js'

/** The parts of a Peer that a ProposalTracker uses. */
export interface TrackedPeer {
  readonly node: { readonly term: Term; readonly lastIndex: LogIndex }
  readonly isLeader: boolean
  proposalTracker: ProposalTracker | undefined
}

/**
 * Records the writes that a leader proposes to a region from now on. A caller can then read rows and change those that are
 * unmodified, without a conditional entry and its read on every replica:
 *
 *   track ─► wait until `floor` is visible ─► read ─► skip the keys written since ─► propose, in the same term
 *
 * Only the leader proposes within a term, so the tracker has seen every entry between the read and the new one.
 */
export class ProposalTracker {
  readonly #term: Term
  /** The last log index before tracking began. */
  readonly floor: LogIndex
  readonly #records: Uint8Array[] = []
  #bytes = 0

  /** @param bytesMax  the tracker is no longer good after more writes than this */
  constructor(
    peer: TrackedPeer,
    readonly bytesMax: number,
  ) {
    this.#term = peer.node.term
    this.floor = peer.node.lastIndex
    peer.proposalTracker = this
  }

  note(writes: readonly QueuedWrite[]): void {
    for (const { records } of writes) {
      this.#bytes += records.length
      if (this.#bytes <= this.bytesMax) this.#records.push(records)
    }
  }

  /** Whether the tracker has seen every write that this peer may apply after `floor`. */
  isGoodFor(peer: TrackedPeer): boolean {
    return (
      peer.proposalTracker === this && peer.isLeader && peer.node.term === this.#term && this.#bytes <= this.bytesMax
    )
  }

  /** @returns the keys that have not been written since tracking began */
  untouched(keys: readonly Uint8Array[]): readonly Uint8Array[] {
    if (keys.length === 0 || this.#records.length === 0) return keys
    const left = new Map(keys.map(key => [toHex(key), key]))
    for (const records of this.#records) {
      for (const { op, cf, key } of readBatch(records)) {
        // Range deletes are ignored, because deleting such a key again loses nothing.
        if (cf === Cf.Default && op !== BatchOp.DeleteRange) left.delete(toHex(key))
      }
    }
    return [...left.values()]
  }
}

export function stopTracking(peer: TrackedPeer): void {
  peer.proposalTracker = undefined
}

/** Invalidates the tracker and every view that predates the entry at `index`, which may change any row. */
export function overtakeAll(peer: TrackedPeer & { lastTxnIndex: number }, index: number): void {
  stopTracking(peer)
  peer.lastTxnIndex = index
}

/** Whether the view on which a write was decided is out of date. Call it for each write, in the order of proposal. */
export function isOvertaken(
  peer: Pick<TrackedPeer, 'node'> & { lastTxnIndex: number },
  { term, noTxnWriteAfter }: WriteOptions,
): boolean {
  if (term === undefined) return false
  if (term !== peer.node.term) return true
  if (noTxnWriteAfter !== undefined) return peer.lastTxnIndex > noTxnWriteAfter
  peer.lastTxnIndex = peer.node.lastIndex + 1
  return false
}
