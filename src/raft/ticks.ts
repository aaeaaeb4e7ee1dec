/**
 * A tick counter that all groups of a process share. Timeouts are stored as tick numbers, so an idle group needs no
 * calls, and can compute the elapsed time when it gets one.
 *
 * A late timer counts as one tick, so a slow or paused process reads its input between any two ticks, and its timeouts
 * and vote guards only get longer. Heartbeats must keep up with the clocks of other nodes, so they also count the ticks
 * that were missed.
 */
export interface Ticks {
  readonly now: number
  /** The total number of ticks that passed uncounted because timers were late. */
  readonly missed: number
  /** How late the latest tick was, in ticks. The next one will probably be as late. */
  readonly lag: number
}

export class TickCount implements Ticks {
  now = 0
  missed = 0
  lag = 0

  count(missed = 0, lag = missed): void {
    this.now++
    this.missed += missed
    this.lag = lag
  }
}
