import type { RegionId, StoreId } from '../../common/ids.js'
import { UniqueQueue } from './unique-queue.js'

/** The queue for steps that add no replica. The others are numbered by `urgencyOf`. */
export const otherSteps = -1

/**
 * The queue of a region that needs a new replica: by the voters that it lacks, and then by whether it has to replace a replica on a store
 * that is down or being drained. Otherwise it would share its attempts with all the regions of a rule that cannot be met.
 */
export const urgencyOf = (missing: number, hasLostPeer: boolean): number => missing + (hasLostPeer ? 0.5 : 0)
export const missingIn = (urgency: number): number => Math.floor(urgency)

/** The attempts that a queue gains with each tick and with each operator, and the most that it saves. */
const attemptsGained = 16
export const attemptsMax = 64

/** The waiting regions that one store leads. */
interface Lane {
  readonly store: StoreId | undefined
  readonly ids: UniqueQueue<RegionId>
}

/** The regions of one urgency. Their leaders' stores take turns, because regions of one store tend to wait for the same stores. */
class Queue {
  attempts = attemptsMax
  readonly #storeOf = new Map<RegionId, StoreId | undefined>()
  readonly #byStore = new Map<StoreId | undefined, Lane>()
  readonly #turns = new UniqueQueue<Lane>()

  get size(): number {
    return this.#storeOf.size
  }

  add(id: RegionId, store: StoreId | undefined): void {
    if (this.#storeOf.has(id)) return
    const lane = this.#byStore.get(store) ?? { store, ids: new UniqueQueue<RegionId>() }
    this.#storeOf.set(id, store)
    this.#byStore.set(store, lane)
    this.#turns.add(lane)
    lane.ids.add(id)
  }

  delete(id: RegionId): void {
    if (this.#storeOf.has(id)) this.#byStore.get(this.#storeOf.get(id))?.ids.delete(id)
    this.#storeOf.delete(id)
  }

  /**
   * A free slot goes to the first region that is tried, so the stores that send the fewest snapshots go first. Only as many stores are
   * sorted as one tick has attempts for. Otherwise idle stores whose regions cannot be placed would take every turn.
   */
  preferIdle(sendingOf: (store: StoreId) => number): void {
    this.#turns.sortFront(attemptsGained, ({ store }) => (store === undefined ? 0 : sendingOf(store)))
  }

  shift(): RegionId | undefined {
    for (let lane = this.#turns.shift(); lane !== undefined; lane = this.#turns.shift()) {
      const id = lane.ids.shift()
      if (id === undefined) continue
      this.#storeOf.delete(id)
      this.#turns.add(lane)
      return id
    }
    return undefined
  }
}

/**
 * The regions whose next step has to wait, in one queue for each degree of urgency.
 *
 * Choosing a store for a replica means scoring all stores, and a lost host leaves a large share of all regions in need of one. So each
 * queue has a budget of attempts. Operators refill it, and time does so slowly: the work follows what can be scheduled, not what waits.
 */
export class WaitingRegions {
  readonly #queues = new Map<number, Queue>()

  /** The queues that hold regions, the most urgent first. */
  get urgencies(): number[] {
    const used = [...this.#queues].flatMap(([urgency, { size }]) => (size > 0 ? urgency : []))
    return used.sort((left, right) => right - left)
  }

  sizeOf(urgency: number): number {
    return this.#queue(urgency).size
  }

  /** A region that is in this queue already keeps its place. @param store  its leader's */
  add(urgency: number, id: RegionId, store: StoreId | undefined): void {
    for (const [other, queue] of this.#queues) if (other !== urgency) queue.delete(id)
    this.#queue(urgency).add(id, store)
  }

  delete(id: RegionId): void {
    for (const queue of this.#queues.values()) queue.delete(id)
  }

  shift(urgency: number): RegionId | undefined {
    return this.#queue(urgency).shift()
  }

  hasAttempt(urgency: number): boolean {
    return this.#queue(urgency).attempts > 0
  }

  spend(urgency: number): void {
    this.#queue(urgency).attempts--
  }

  refill(urgency: number): void {
    const queue = this.#queue(urgency)
    queue.attempts = Math.min(attemptsMax, queue.attempts + attemptsGained)
  }

  /** @param sendingOf  the number of new replicas that get their snapshot from a store */
  onTick(sendingOf: (store: StoreId) => number): void {
    for (const [urgency, queue] of this.#queues) {
      this.refill(urgency)
      if (urgency !== otherSteps && queue.size > 0) queue.preferIdle(sendingOf)
    }
  }

  #queue(urgency: number): Queue {
    let queue = this.#queues.get(urgency)
    if (queue === undefined) this.#queues.set(urgency, (queue = new Queue()))
    return queue
  }
}
