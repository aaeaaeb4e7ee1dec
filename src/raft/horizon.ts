// A lease also ends at a timestamp, its *horizon*, because a paused machine's clock stands still (docs/design/pauses.md).
import type { Message } from './types.js'

/** Stands for a horizon that was lost in a restart. It is above every real one, and is the largest number that a message may carry. */
export const unknownHorizonMs = 2 ** 52

/** A horizon that may be `unknownHorizonMs` at first, until PD has responded. */
export interface LateHorizon {
  readonly ms: number
}

/** What a process knows of PD's time. All times are the physical parts of timestamps. */
export interface HorizonSource {
  /** PD has issued a timestamp at this time, so the horizons up to it no longer matter. */
  readonly passedMs: number
  /** At least every horizon that an earlier process of this node has accepted. */
  readonly earlier: LateHorizon
  /** At least every horizon that any leader has offered so far. */
  upperBound(): LateHorizon
  /** The horizon for a lease that is requested now. */
  offerMs(): number
}

const none: LateHorizon = { ms: 0 }

/** For a group that serves no reads at timestamps. */
export const noHorizons: HorizonSource = {
  passedMs: Infinity,
  earlier: none,
  upperBound: () => none,
  offerMs: () => 0,
}

/**
 * The highest horizon that a node knows. Votes bring it to the next leader, and from there it travels with the log.
 * On a leader it is the *floor*: an earlier leader may still serve reads below it, so nothing new may commit there.
 */
export class KnownHorizon {
  readonly #source: HorizonSource
  #ms = 0
  #late: LateHorizon

  constructor(source: HorizonSource) {
    this.#source = source
    this.#late = source.earlier
  }

  /** 0 once PD has passed it. */
  // Hot path: measure changes with bench put --regions 100.
  get ms(): number {
    if (this.#ms === 0 && this.#late === none) return 0
    const ms = Math.max(this.#ms, this.#late.ms)
    if (ms > this.#source.passedMs) return ms
    this.clear()
    return 0
  }

  raise(ms: number | undefined): void {
    if (ms === undefined) return
    if (ms >= unknownHorizonMs) this.#late = this.#source.upperBound()
    else if (ms > this.#ms) this.#ms = ms
  }

  clear(): void {
    this.#ms = 0
    this.#late = none
  }
}

/** Only the few messages that need the field get it. A number of this size would make V8 box it in all the others. */
export const withHorizon = (message: Message, horizonMs: number): Message =>
  horizonMs === 0 ? message : Object.assign({}, message, { horizonMs })
