import { TickCount } from '../../raft/ticks.js'
import type { Ticks } from '../../raft/ticks.js'

/** Who has to be looked at now and then. */
export interface Timed {
  /** The tick in which there is something to do, as far as can be said now; 0: in each one, Infinity: in none. */
  readonly dueTick: number
  /** The timetable's own: the tick for which it is planned. */
  plannedTick: number
}

/** Ticks ahead for which there is a page; whoever is due later is asked again then. */
const pagesMax = 64

/**
 * Which replicas are looked at in which tick, so that a tick costs what is busy in it and not what is there. Whoever sleeps is on
 * no page before `dueTick`; whatever happens to a replica, `plan` it afterwards. To let regions hibernate is to let `dueTick`
 * say "never", and to plan them when something wakes them.
 */
export class Timetable<T extends Timed> {
  readonly #pages: T[][] = Array.from({ length: pagesMax }, () => [])
  readonly #ticks = new TickCount()
  /** On all pages. */
  #planned = 0

  /** @param onNeeded  somebody is planned, and nobody was before: ticks are to come again */
  constructor(readonly onNeeded: () => void = () => {}) {}

  /** Nobody needs a tick. They may stop: whoever counts them only waits longer, and nobody does. */
  get isEmpty(): boolean { return this.#planned === 0 }
  get ticks(): Ticks { return this.#ticks }

  /** To be called whenever `dueTick` may have come nearer; costs nothing when it has not. */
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

  /** The next tick. Each that is due is visited once, and planned again after that. */
  next(visit: (one: T) => void): void {
    this.#ticks.count()
    const { now } = this.#ticks
    const at = now % pagesMax
    const page = this.#pages[at]!
    if (page.length === 0) return
    this.#pages[at] = []
    this.#planned -= page.length
    for (const one of page) {
      // It was planned anew for an earlier tick since, and is on that one's page, or was.
      if (one.plannedTick !== now) continue
      if (one.dueTick <= now) visit(one)
      this.plan(one)
    }
  }
}
