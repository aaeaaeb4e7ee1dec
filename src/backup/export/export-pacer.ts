import { performance } from 'node:perf_hooks'
import { setTimeout as sleep } from 'node:timers/promises'
import type { BackgroundBudget } from '../../common/flow/background-budget.js'
import { TokenBucket } from '../../common/flow/token-bucket.js'

export interface PacerWorld {
  readonly nowMs: () => number
  /** Waits for `ms`, or until the signal is aborted. */
  readonly sleep: (ms: number, signal: AbortSignal) => Promise<void>
}

const realWorld: PacerWorld = {
  nowMs: () => performance.now(),
  sleep: (ms, signal) => sleep(ms, undefined, { signal }).catch(() => {}),
}

/** Keeps all exports of a store within its rate, and within its budget for background work. */
export class ExportPacer {
  readonly #bytesPerSecond: () => number
  /** Its tokens are milliseconds, so that a step keeps its cost when the rate is changed. */
  readonly #time: TokenBucket
  readonly #budget: () => BackgroundBudget | undefined
  readonly #world: PacerWorld

  /**
   * @param bytesPerSecond  0: no limit
   * @param budget  undefined until the store serves
   */
  constructor(bytesPerSecond: () => number, budget: () => BackgroundBudget | undefined, world = realWorld) {
    this.#bytesPerSecond = bytesPerSecond
    this.#time = new TokenBucket(() => (bytesPerSecond() === 0 ? 0 : 1_000))
    this.#budget = budget
    this.#world = world
  }

  get nowMs(): number {
    return this.#world.nowMs()
  }

  /** Waits for as long as the rate requires after a step that began at `startMs` and read `bytes`. */
  async afterStep(startMs: number, bytes: number, signal: AbortSignal): Promise<void> {
    const nowMs = this.nowMs
    const rate = this.#bytesPerSecond()
    this.#time.take(rate === 0 ? 0 : (1_000 * bytes) / rate, startMs)
    this.#budget()?.chargeThread('export', nowMs - startMs)
    const waitMs = Math.max(this.#time.waitMs(nowMs), this.#budget()?.waitMs('export') ?? 0)
    if (waitMs >= 1) await this.#world.sleep(waitMs, signal)
  }
}
