import type { Ts } from '../../common/ids.js'
import { afterAll, type Change, type Cursor } from '../../mvcc/changes.js'
import { RangeIndex, type RangeGroup } from '../../mvcc/range-index.js'
import type { RespondToWatch, Watched } from './watch-responses.js'

/** A KvWatch request that waits for its response. */
export interface Poll extends Watched {
  cursor: Cursor
  readonly wanted: Ts
  readonly untilMs: number
  readonly respond: RespondToWatch
}

/**
 * The waiting polls of a region. Most are *parked*: they have seen everything up to the region's resolved timestamp, and only a change
 * in their range concerns them. A commit therefore costs nothing for the watchers of other keys. The others are *active*, and are
 * checked whenever the resolved timestamp moves.
 */
export class WatchPolls {
  readonly active = new Set<Poll>()
  /** The parked polls. Their cursors are not updated while they are here. */
  readonly #parked = new Set<Poll>()
  readonly #byRange = new RangeIndex<Poll>()
  #wanting = 0

  get size(): number {
    return this.active.size + this.#parked.size
  }
  /** The number of polls that wait for the resolved timestamp to reach a given value. */
  get wanting(): number {
    return this.#wanting
  }
  get all(): Poll[] {
    return [...this.active, ...this.#parked]
  }

  add(poll: Poll): void {
    this.active.add(poll)
    if (poll.wanted > 0n) this.#wanting++
  }

  /** Parks an active poll. It must wait for no particular timestamp, and its cursor must be at the resolved timestamp. */
  park(poll: Poll): void {
    this.active.delete(poll)
    this.#parked.add(poll)
    this.#byRange.add(poll)
  }

  /** Removes the poll and updates its cursor. @param mark  the timestamp up to which `affectedBy` has seen all changes */
  delete(poll: Poll, mark: Ts): void {
    if (this.#parked.delete(poll)) {
      this.#byRange.delete(poll)
      poll.cursor = afterAll(mark)
    } else if (this.active.delete(poll) && poll.wanted > 0n) this.#wanting--
  }

  /** Makes all parked polls active, because changes after `mark` may be missed. */
  activateAll(mark: Ts): void {
    for (const poll of this.#parked) {
      this.delete(poll, mark)
      this.add(poll)
    }
  }

  /** Groups the changes by the parked polls that watch their keys. Polls with the same range form one group. */
  affectedBy(changes: readonly Change[]): ReadonlyMap<RangeGroup<Poll>, readonly Change[]> {
    const affected = new Map<RangeGroup<Poll>, Change[]>()
    if (this.#parked.size === 0) return affected
    for (const change of changes) {
      for (const group of this.#byRange.containing(change.engineKey)) {
        const own = affected.get(group)
        if (own === undefined) affected.set(group, [change])
        else own.push(change)
      }
    }
    return affected
  }
}
