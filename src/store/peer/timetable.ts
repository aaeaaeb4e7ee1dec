import { TickCount } from '../../raft/ticks.js'
import type { Ticks } from '../../raft/ticks.js'

/** An item that needs ticks. */
export interface Timed {
  /** The next tick that it needs, as far as is known now. 0: every tick. Infinity: none. */
  readonly dueTick: number
  /** The tick for which it is scheduled. Only the timetable writes this. */
  plannedTick: number
}

/** The number of slots in the wheel. An item that is due later is scheduled for the last slot and checked again then. */
const pagesMax = 64

/**
 * A timing wheel of replicas, so that a tick's cost depends on the number of due replicas and not on their total. Call `plan`
 * after anything happens to a replica. A hibernating replica has an infinite `dueTick`, and is planned again when it wakes.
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

  /** Schedules an item. Call it whenever `dueTick` may have moved earlier; otherwise it is a cheap no-op. */
  plan(one: T): void {
    const { now } = this.#ticks
    if (one.plannedTick === now + 1) return
    const due = one.dueTick
    if (due === Infinity) return
    const tick = Math.min(Math.max(due, now + 1), now + pagesMax - 1)
    if (one.plannedTick > now && one.plannedTick <= tick) return
    one.plannedTick = tick
    this.#pages[tick % pagesMax]!.push(one)
    if (this.#planned++ === 0) this.onNeeded()
  }

  /** Runs the next tick: visits each due item once, and schedules it again. */
  next(visit: (one: T) => void): void {
    this.#ticks.count()
    const { now } = this.#ticks
    const at = now % pagesMax
    const page = this.#pages[at]!
    if (page.length === 0) return
    this.#pages[at] = []
    this.#planned -= page.length
    for (const one of page) {
      // A stale entry: the item was rescheduled for an earlier tick.
      if (one.plannedTick !== now) continue
      if (one.dueTick <= now) visit(one)
      this.plan(one)
    }
  }
}
