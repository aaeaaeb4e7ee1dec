import type { Engine } from '../../engine/api.js'
import type { Applier } from '../replica/apply/applier.js'
import { storeLimits } from '../config.js'
import type { Guard } from './guard.js'

interface Holder extends Guard {
  readonly engine: Engine
  readonly applier: Applier
}

/**
 * Batches the engine flushes that creating and destroying replicas needs. Under load each flush leaves a small file that spans
 * all keys, and a few of those make the engine rewrite a whole level. Callers that can wait therefore share one flush.
 */
export class Flushes {
  readonly #holder: Holder
  #waiting: (() => void)[] = []
  #isPausing = false
  /** `Applier.rangesCleared` as of the last completed flush. -1 at first, because no flush has covered recovery's deletes. */
  #rangesFlushed = -1

  constructor(holder: Holder) {
    this.#holder = holder
  }

  /** Whether a range delete is not flushed yet, so that a crash could restore rows in a range that is now free. */
  get isClearingUnflushed(): boolean {
    return this.#rangesFlushed < this.#holder.applier.rangesCleared
  }

  /** Flushes at once. `done` runs when everything applied so far is durable. */
  now(done: () => void): void {
    this.#waiting.push(done)
    this.expedite()
  }

  /** Like `now`, but the flush may be delayed by up to `flushRestMs`. */
  soon(done: () => void): void {
    this.#waiting.push(done)
    if (!this.#isPausing) this.#flushAndPause()
  }

  /** Starts the delayed flush now, if any caller is waiting for one. */
  expedite(): void {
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

  readonly #flushAndPause = (): void => {
    this.#isPausing = this.#waiting.length > 0
    if (this.#isPausing) this.#holder.later(storeLimits.flushPauseMs, this.#flushAndPause)
    this.expedite()
  }
}
