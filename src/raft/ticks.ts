/**
 * A tick counter that all groups of a process share. Timeouts are stored as tick numbers, so an idle group needs no calls, and
 * can compute the elapsed time when it gets one. The counter never decreases, and a late timer counts as one tick.
 */
export interface Ticks {
  readonly now: number
}

export class TickCount implements Ticks {
  #now = 0
  get now(): number {
    return this.#now
  }
  count(): void {
    this.#now++
  }
}
