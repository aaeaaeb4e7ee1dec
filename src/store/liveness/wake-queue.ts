import type { RegionId } from '../../common/ids.js'
import type { Peer } from '../replica/peer.js'
import type { StoreShared } from '../context/shared.js'

type Shared = Pick<StoreShared, 'peers' | 'timetable'>

const placesMax = 256
/** A leader that is still awake after this many ticks gives up its place. Its follower may be waiting for a Raft snapshot. */
const placeTicksMax = 10

/**
 * Wakes leaders a few at a time after an event that concerns thousands, such as the return of a store whose replicas must catch up.
 * A leader with nothing to do is quiet again at its next tick, without a message. Requests do not wait for this queue.
 */
export class WakeQueue {
  readonly #shared: Shared
  readonly #waiting = new Set<RegionId>()
  /** Each leader that has a place, with the tick at which it woke. */
  readonly #awake = new Map<Peer, number>()

  constructor(shared: Shared) {
    this.#shared = shared
  }

  get isEmpty(): boolean {
    return this.#waiting.size === 0 && this.#awake.size === 0
  }

  add(id: RegionId): void {
    this.#waiting.add(id)
  }

  tick(): void {
    const { peers, timetable } = this.#shared
    const { now } = timetable.ticks
    for (const [peer, since] of this.#awake)
      if (peer.promises?.isQuiet !== false || now - since >= placeTicksMax) this.#awake.delete(peer)
    for (const id of this.#waiting) {
      if (this.#awake.size === placesMax) return
      this.#waiting.delete(id)
      const peer = peers.get(id)
      if (peer?.promises?.isQuiet !== true) continue
      peer.wake()
      timetable.plan(peer)
      this.#awake.set(peer, now)
    }
  }
}
