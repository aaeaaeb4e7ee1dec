import { performance } from 'node:perf_hooks'
import { setTimeout as sleep } from 'node:timers/promises'
import { TokenBucket } from '../../common/flow/token-bucket.js'

/** While the event loop is saturated, an export pauses for this many times as long as its last step took. */
const pauseFactor = 3
const pauseMsMax = 250

export interface PacerWorld {
  readonly nowMs: () => number
  /** Waits for `ms`, or until the signal is aborted. */
  readonly sleep: (ms: number, signal: AbortSignal) => Promise<void>
}

const realWorld: PacerWorld = {
  nowMs: () => performance.now(),
  sleep: (ms, signal) => sleep(ms, undefined, { signal }).catch(() => {}),
}

/** Keeps all exports of a store within its rate, and slows them while the store is busy. */
export class ExportPacer {
  readonly #bytesPerSecond: () => number
  /** Its tokens are milliseconds, so that a step keeps its cost when the rate is changed. */
  readonly #time: TokenBucket
  readonly #isSaturated: () => boolean
  readonly #world: PacerWorld

  /**
   * @param bytesPerSecond  0: no limit
   * @param isSaturated  see `LoadSignal`
   */
  constructor(bytesPerSecond: () => number, isSaturated: () => boolean, world = realWorld) {
    this.#bytesPerSecond = bytesPerSecond
    this.#time = new TokenBucket(() => (bytesPerSecond() === 0 ? 0 : 1_000))
    this.#isSaturated = isSaturated
    this.#world = world
  }

  get nowMs(): number {
    return this.#world.nowMs()
  }

  /** Waits for as long as the rate requires after a step that began at `startMs` and read `bytes`. */
  async afterStep(startMs: number, bytes: number, signal: AbortSignal): Promise<void> {
    const [nowMs, rate] = [this.nowMs, this.#bytesPerSecond()]
    this.#time.take(rate === 0 ? 0 : (1_000 * bytes) / rate, startMs)
    const waitMs = Math.max(
      this.#time.waitMs(nowMs),
      this.#isSaturated() ? Math.min(pauseMsMax, pauseFactor * (nowMs - startMs)) : 0,
    )
    if (waitMs >= 1) await this.#world.sleep(waitMs, signal)
  }
}
