import type { Env } from '../../../common/env.js'
import { knob, knobValue } from '../../../common/knobs.js'

const rationedTicks = knob('store.leases.rationed-ticks', { usual: 128, least: 8 })

/**
 * Limits how many leaders get a Raft tick at a time, among those that are awake although their followers have promised. They need
 * heartbeats only to find lost messages. After a restart there are thousands, whose heartbeats would delay the appends that they wait for.
 */
export class TickRation {
  readonly #ticksMax: number
  #requests = 0
  #granted = 0
  /** The ticks in which all leaders that asked in the last one can have a turn. */
  #periodTicks = 1

  constructor({ knobs }: Pick<Env, 'knobs'>) {
    this.#ticksMax = knobValue(rationedTicks, knobs)
  }

  /** Call it after the leaders of each tick. */
  next(): void {
    this.#periodTicks = Math.ceil(this.#requests / this.#ticksMax)
    this.#requests = this.#granted = 0
  }

  /** @param waitedTicks  the ticks since this leader's last turn */
  grants(waitedTicks: number): boolean {
    this.#requests++
    if (waitedTicks < this.#periodTicks || this.#granted === this.#ticksMax) return false
    this.#granted++
    return true
  }
}
