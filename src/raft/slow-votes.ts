import { draft, localAppendThread } from './message.js'
import { MessageType, type Message, type NodeId } from './types.js'

/** After its vote is durable, a node waits for the other votes for at most this many additional election timeouts. */
const waitTimeoutsMax = 2

/**
 * Lets an election end however long a log sync takes (docs/design/leases.md).
 *
 * A vote is sent only once it is durable. If that takes longer than the election timeout, plain Raft starts the next term
 * before the votes of this one arrive, for ever. A timeout that grows with each failure would need many terms to find the
 * sync time, and a cap on it would be a limit for that time. Instead, each node watches its own disk:
 *
 * - While its vote is being synced, it neither campaigns nor supports a pre-vote for a later term.
 * - It then waits about as long again, because the other disks may be a little slower.
 * - A candidate that has timed out still counts the votes of its term, because the voters' disks may be far slower.
 *
 * A sync that takes less than a tick adds no wait. The rules only delay campaigns, so they cannot break a lease.
 */
export class SlowVotes {
  /** The tick at which this node cast the vote that is being synced. */
  #castAt: number | undefined
  #waitsUntil = 0
  /** On a pre-candidate: the votes that it received as the candidate of the current term. */
  earlier: ReadonlyMap<number, boolean> | undefined

  /** Whether this node takes part in an election that may still succeed, and so must not help to start another. */
  isWaiting(tick: number): boolean {
    return this.#castAt !== undefined || tick < this.#waitsUntil
  }

  /** @returns the message that storage delivers to this node when the vote is durable */
  onCast(self: NodeId, term: number, tick: number): Message {
    this.#castAt = tick
    const receipt = draft(MessageType.StorageAppendResponse, localAppendThread, self, term)
    receipt.vote = self
    return receipt
  }

  /** @returns the tick at which the election timer starts; undefined if the sync was too short to matter */
  onDurable(tick: number, electionTicks: number): number | undefined {
    // The first tick may have passed at once.
    const syncTicks = tick - (this.#castAt ?? tick) - 1
    this.#castAt = undefined
    if (syncTicks <= 0) return undefined
    return (this.#waitsUntil = tick + Math.min(syncTicks, waitTimeoutsMax * electionTicks))
  }

  /** Call it when the election is over: this node has won or lost it, knows a leader, or has seen a later term. */
  reset(): void {
    this.#castAt = this.earlier = undefined
    this.#waitsUntil = 0
  }
}
