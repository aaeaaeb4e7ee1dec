import type { Engine } from '../../engine/api.js'
import type { Applier } from './applier.js'
import { storeLimits } from '../config.js'

interface Holder {
  readonly engine: Engine
  readonly applier: Applier
  guarded(run: () => void): void
  later(delayMs: number, run: () => void): void
}

/**
 * Engine flushes for replicas that come and go. Under load each flush leaves a small file that spans all keys, and every few of those
 * make the engine rewrite a whole level: so who can wait shares one.
 */
export class Flushes {
  readonly #holder: Holder
  #waiting: (() => void)[] = []
  #isResting = false
  /** `Applier.rangesCleared` of the latest flush that has ended; none has covered recovery at first. */
  #rangesFlushed = -1

  constructor(holder: Holder) { this.#holder = holder }

  /** Could a crash bring back a replica, or a part of one, whose range is free now? */
  get isClearingUnflushed(): boolean { return this.#rangesFlushed < this.#holder.applier.rangesCleared }

  /** `done` runs when everything applied so far survives a crash. */
  now(done: () => void): void {
    this.#waiting.push(done)
    this.hurry()
  }

  /** The same, within `flushRestMs`. */
  soon(done: () => void): void {
    this.#waiting.push(done)
    if (!this.#isResting) this.#flushAndRest()
  }

  /** Whoever waits, waits no longer. */
  hurry(): void {
    if (this.#waiting.length === 0) return
    const { applier, engine } = this.#holder
    const waiting = this.#waiting
    this.#waiting = []
    applier.flush()
    const { rangesCleared } = applier
    engine.flush(() => {
      this.#rangesFlushed = rangesCleared
      for (const done of waiting) this.#holder.guarded(done)
    })
  }

  #flushAndRest(): void {
    this.#isResting = this.#waiting.length > 0
    if (this.#isResting) this.#holder.later(storeLimits.flushRestMs, () => { this.#flushAndRest() })
    this.hurry()
  }
}
