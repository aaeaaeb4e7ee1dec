import type { Env } from '../../common/env.js'
import type { WorkClock } from '../../common/flow/work-clock.js'

/** A connection whose queued requests `Turns` schedules. */
export interface Schedulable {
  /** Other nodes are served at once, because all clients' requests depend on Raft messages and heartbeats. */
  readonly isPeer: boolean
  /** A peer whose input is large and can wait for a later iteration. */
  readonly isBulky: boolean
  /** Serves queued requests until none is left or `limit` is spent. @returns the cost in units */
  serve(limit: number): number
  readonly hasMore: boolean
  /** Starts one of its waiting large reads. */
  beginLarge(): 'begun' | 'noRoom' | 'none'
  /** The deficit of the round robin, carried over while the connection has a backlog. */
  deficit: number
}

/** A unit is a microsecond of work. Frames and bytes have fixed prices, so a turn can be bounded without reading a clock. */
export const frameUnits = 2
/** While serving a connection, the clock is read after this many frames or work units. */
export const framesPerClockRead = 8
export const unitsPerClockRead = 64
export const unitsOfBytes = (bytes: number): number => bytes >> 8

/** The budget for requests in one event-loop iteration. After that, sockets, timers and Raft get to run. */
export const turnUnits = 2_000
/** One connection's share of the budget while others are waiting. */
const quantumUnits = 500
/** Large reads get to start at least once in this many turns, whatever else is queued. */
const largeTurnsMax = 4
/** Most reads that could be large are small, so they keep starting for half a turn, each charged at least this much. */
const largeUnitsMin = 50

/**
 * Schedules requests fairly across connections. An idle server serves a request in the event-loop iteration (turn) in which it
 * arrives. Beyond a turn's budget, requests wait in their connection's inbox, and connections are served by deficit round robin
 * (Shreedhar and Varghese 1995). A connection without a backlog goes first, as in fq_codel, so a ping or a put never waits
 * behind another client's flood. Large reads wait separately for response memory, and start one at a time.
 */
// Hot path: measure changes with bench get.
export class Turns {
  readonly #env: Env
  readonly #work: WorkClock
  readonly #onBlocked: () => void
  readonly #fresh = new Set<Schedulable>()
  readonly #rest = new Set<Schedulable>()
  /** The connections with waiting large reads, in round-robin order. Those that have not been tried yet go first. */
  readonly #freshLarge = new Set<Schedulable>()
  readonly #large = new Set<Schedulable>()
  readonly #bulky = new Set<Schedulable>()
  #isBulkyDue = false
  #spent = 0
  #isDue = false
  #turnsWithoutLarge = 0
  /** The working time of large reads that has not been paid off by later turns. A pause of the process does not count. */
  #debt = 0
  #isLargeBlocked = false

  /** @param onBlocked called when large reads are waiting for memory that other connections hold */
  constructor(env: Env, work: WorkClock, onBlocked: () => void) {
    this.#env = env
    this.#work = work
    this.#onBlocked = onBlocked
  }

  get waiting(): number {
    return this.#fresh.size + this.#rest.size
  }
  get isLargeBlocked(): boolean {
    return this.#isLargeBlocked
  }
  /** Whether a large read may start at once, without queueing. */
  get mayBeginLarge(): boolean {
    return this.#large.size + this.#freshLarge.size === 0 && this.#spent < turnUnits && this.#debt <= 0
  }

  /** Serves or queues a connection that has received input. */
  arrived(taker: Schedulable): void {
    if (taker.isPeer) {
      if (taker.isBulky) this.#addBulky(taker)
      else taker.serve(Infinity)
      return
    }
    if (this.#fresh.has(taker) || this.#rest.has(taker)) return
    const left = turnUnits - this.#spent
    if (left <= 0) {
      this.#fresh.add(taker)
      this.#schedule()
      return
    }
    const isAlone = this.#fresh.size === 0 && this.#rest.size === 0
    this.#spent += taker.serve(isAlone ? left : Math.min(left, quantumUnits))
    if (taker.hasMore) this.#rest.add(taker)
    // Also schedule a turn if only the budget is spent, so that it is reset.
    if (taker.hasMore || this.#spent >= turnUnits) this.#schedule()
  }

  #addBulky(taker: Schedulable): void {
    this.#bulky.add(taker)
    if (!this.#isBulkyDue) this.#env.defer(this.#serveBulky)
    this.#isBulkyDue = true
  }

  /** Serves one in each iteration. That is apart from the clients' budget, so neither can starve the other. */
  readonly #serveBulky = (): void => {
    const taker = first(this.#bulky)
    if (taker !== undefined) this.#bulky.delete(taker)
    this.#isBulkyDue = this.#bulky.size > 0
    if (this.#isBulkyDue) this.#env.defer(this.#serveBulky)
    taker?.serve(Infinity)
  }

  /** Queues a connection that has a waiting large read. */
  addLarge(taker: Schedulable): void {
    if (this.#large.has(taker)) return
    this.#freshLarge.add(taker)
    this.#schedule()
  }

  /** Called when response memory is freed, so that blocked large reads try again. */
  memoryFreed(): void {
    if (!this.#isLargeBlocked) return
    this.#isLargeBlocked = false
    this.#schedule()
  }

  forget(taker: Schedulable): void {
    this.#fresh.delete(taker)
    this.#rest.delete(taker)
    this.#freshLarge.delete(taker)
    this.#large.delete(taker)
    this.#bulky.delete(taker)
  }

  /** Resets the budget at the end of a turn. */
  ended(): void {
    if (!this.#isDue) this.#spent = 0
  }

  #schedule(): void {
    if (this.#isDue) return
    this.#isDue = true
    this.#env.defer(this.#run)
  }

  readonly #run = (): void => {
    this.#isDue = false
    this.#spent = 0
    this.#debt = Math.max(0, this.#debt - turnUnits)
    this.#serveSmall()
    this.#beginLarge()
    const isLargeDue = this.#freshLarge.size > 0 || (this.#large.size > 0 && !this.#isLargeBlocked)
    const isMore = isLargeDue || this.#fresh.size > 0 || this.#rest.size > 0
    if (isMore || this.#spent >= turnUnits) this.#schedule()
  }

  #serveSmall(): void {
    while (this.#spent < turnUnits) {
      const taker = first(this.#fresh) ?? first(this.#rest)
      if (taker === undefined) return
      this.#fresh.delete(taker)
      this.#rest.delete(taker)
      taker.deficit += quantumUnits
      if (taker.deficit > 0) {
        const cost = taker.serve(Math.min(taker.deficit, turnUnits - this.#spent))
        this.#spent += cost
        taker.deficit -= cost
      }
      if (taker.hasMore) this.#rest.add(taker)
      else taker.deficit = 0
    }
  }

  #beginLarge(): void {
    if (this.#freshLarge.size === 0 && (this.#large.size === 0 || this.#isLargeBlocked)) return
    const isOverdue = ++this.#turnsWithoutLarge >= largeTurnsMax
    if (!isOverdue && (this.#spent >= turnUnits || this.#debt > 0)) return
    for (let startMs = this.#work.now(); this.#beginNextLarge();) {
      const endMs = this.#work.now()
      this.#turnsWithoutLarge = 0
      this.#debt += Math.max(largeUnitsMin, (endMs - startMs) * 1_000)
      startMs = endMs
      if (this.#debt >= turnUnits / 2 || this.#isLargeBlocked) return
    }
    this.#isLargeBlocked = this.#large.size > 0
    if (this.#isLargeBlocked) this.#onBlocked()
  }

  #beginNextLarge(): boolean {
    return this.#beginOneOf(this.#freshLarge) || (!this.#isLargeBlocked && this.#beginOneOf(this.#large))
  }

  #beginOneOf(takers: Set<Schedulable>): boolean {
    for (let left = takers.size; left > 0; left--) {
      const taker = first(takers)!
      takers.delete(taker)
      const outcome = taker.beginLarge()
      if (outcome !== 'none') this.#large.add(taker)
      if (outcome === 'begun') return true
    }
    return false
  }
}

function first<T>(set: ReadonlySet<T>): T | undefined {
  for (const one of set) return one
  return undefined
}
