import type { Clock } from '../../common/env.js'
import { busyPercentMin } from '../../wire/schedule-messages.js'

/** The averaging window. It equals that of a region's request rate, because PD compares the two. */
const windowSeconds = 5
/** A store that has become busy reports every second for this long, so that it gets PD's operators without delay. */
const eagerSeconds = 15
/** A store starts another period of frequent reports only after its load has fallen below this percentage. */
const idlePercent = 50

/** How busy the event loop has been in the last seconds. */
export class BusyMonitor {
  /** The event loop's utilization in percent, from 1 to 100; undefined if the clock does not measure it. */
  percent: number | undefined
  /** Whether several of the last seconds were busy. Whatever the store timed in them includes waiting for the event loop. */
  wasBusy = false
  readonly #marks: { readonly atMs: number; readonly busyMs: number }[] = []
  #busySeconds = 0

  /** Call it once a second. @returns whether PD should be informed before the next heartbeat */
  endSecond(clock: Clock): boolean {
    if (clock.busyMs === undefined) return false
    const last = { atMs: clock.monotonicMs(), busyMs: clock.busyMs() }
    if (this.#marks.push(last) > windowSeconds + 1) this.#marks.shift()
    const first = this.#marks[0]!
    // Divide by at least a full window, so that the work of starting up does not count as sustained load.
    const share = (last.busyMs - first.busyMs) / Math.max(1_000 * windowSeconds, last.atMs - first.atMs)
    this.percent = Math.max(1, Math.min(100, Math.round(100 * share)))
    const busySeconds = this.#marks
      .slice(1)
      .filter(
        (mark, at) =>
          100 * (mark.busyMs - this.#marks[at]!.busyMs) >= busyPercentMin * (mark.atMs - this.#marks[at]!.atMs),
      )
    this.wasBusy = busySeconds.length > 1
    if (this.percent < idlePercent) this.#busySeconds = 0
    return this.percent >= busyPercentMin && ++this.#busySeconds <= eagerSeconds
  }
}
