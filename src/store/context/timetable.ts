import { TickCount, type Ticks } from '../../raft/ticks.js'

/** An item that needs ticks. */
export interface Timed {
  /** The next tick that it needs, as far as is known now. 0: every tick. Infinity: none. */
  readonly dueTick: number
  /** The position of the wheel for which it is scheduled. Only the timetable writes this. */
  plannedTick: number
}

/** How late a tick's timer is: the ticks that have passed uncounted since the previous one, and its own delay in ticks. */
export type Lateness = Pick<Ticks, 'missed' | 'lag'>
const onTime: Lateness = { missed: 0, lag: 0 }

/** The number of slots in the wheel. An item that is due later is scheduled for the last slot and checked again then. */
const pagesMax = 64
/** One tick turns the wheel by less than a full round, however late it is. */
const missedMax = pagesMax - 2

/**
 * A timing wheel of replicas, so that a tick's cost depends on the number of due replicas and not on their total. Call `plan`
 * after anything happens to a replica. A quiet leader or a promised follower has an infinite `dueTick`, and is planned again
 * when that ends.
 */
export class Timetable<T extends Timed> {
  readonly #pages: T[][] = Array.from({ length: pagesMax }, () => [])
  readonly #ticks = new TickCount()
  /** The number of entries in all slots. */
  #planned = 0

  /** @param onNeeded  called when the empty timetable gets an item, so that ticks must resume */
  constructor(readonly onNeeded: () => void = () => {}) {}

  /** Whether no replica needs a tick. Ticks may then stop: that only lengthens timeouts, and none is running. */
  get isEmpty(): boolean {
    return this.#planned === 0
  }
  get ticks(): Ticks {
    return this.#ticks
  }

  /** The wheel turns with the clock, so that heartbeats stay on time while ticks are late. */
  get #position(): number {
    return this.#ticks.now + this.#ticks.missed
  }

  /** Schedules an item. Call it whenever `dueTick` may have moved earlier; otherwise it is a cheap no-op. */
  plan(one: T): void {
    const position = this.#position
    if (one.plannedTick === position + 1) return
    const due = one.dueTick
    if (due === Infinity) return
    const tick = position + Math.min(Math.max(due - this.#ticks.now, 1), pagesMax - 1)
    if (one.plannedTick > position && one.plannedTick <= tick) return
    one.plannedTick = tick
    this.#pages[tick % pagesMax]!.push(one)
    if (this.#planned++ === 0) this.onNeeded()
  }

  /** Runs the next tick: visits each due item once, and schedules it again. */
  next(visit: (one: T) => void, { missed, lag }: Lateness = onTime): void {
    const first = this.#position + 1
    this.#ticks.count(Math.min(missed, missedMax), lag)
    const { now } = this.#ticks
    const last = this.#position
    // Take all slots before any visit, which may schedule items into them for the next round of the wheel.
    const pages: T[][] = []
    for (let tick = first; tick <= last; tick++) {
      const page = this.#pages[tick % pagesMax]!
      if (page.length === 0) continue
      pages.push(page)
      this.#pages[tick % pagesMax] = []
      this.#planned -= page.length
    }
    for (const page of pages) {
      for (const one of page) {
        // A stale entry: the item has been rescheduled.
        if (one.plannedTick < first || one.plannedTick > last) continue
        one.plannedTick = 0
        if (one.dueTick <= now) visit(one)
        this.plan(one)
      }
    }
  }
}
