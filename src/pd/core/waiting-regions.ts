import type { RegionId, StoreId } from '../../common/ids.js'
import { UniqueQueue } from './unique-queue.js'

/** The queue for steps that add no replica. The others are numbered by the voters that their regions lack. */
export const otherSteps = -1

/** The attempts that a queue gains with each tick and with each operator, and the most that it saves. */
const attemptsGained = 16
export const attemptsMax = 64

/** The regions of one urgency. Their leaders' stores take turns, because regions of one store tend to wait for the same stores. */
class Queue {
  attempts = attemptsMax
  readonly #storeOf = new Map<RegionId, StoreId | undefined>()
  readonly #byStore = new Map<StoreId | undefined, UniqueQueue<RegionId>>()
  readonly #turns = new UniqueQueue<UniqueQueue<RegionId>>()

  get size(): number {
    return this.#storeOf.size
  }

  add(id: RegionId, store: StoreId | undefined): void {
    if (this.#storeOf.has(id)) return
    const ids = this.#byStore.get(store) ?? new UniqueQueue()
    this.#storeOf.set(id, store)
    this.#byStore.set(store, ids)
    this.#turns.add(ids)
    ids.add(id)
  }

  delete(id: RegionId): void {
    if (this.#storeOf.has(id)) this.#byStore.get(this.#storeOf.get(id))?.delete(id)
    this.#storeOf.delete(id)
  }

  shift(): RegionId | undefined {
    for (let ids = this.#turns.shift(); ids !== undefined; ids = this.#turns.shift()) {
      const id = ids.shift()
      if (id === undefined) continue
      this.#storeOf.delete(id)
      this.#turns.add(ids)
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

  onTick(): void {
    for (const urgency of this.#queues.keys()) this.refill(urgency)
  }

  #queue(urgency: number): Queue {
    let queue = this.#queues.get(urgency)
    if (queue === undefined) this.#queues.set(urgency, (queue = new Queue()))
    return queue
  }
}
