import { performance } from 'node:perf_hooks'
import { setTimeout as sleep } from 'node:timers/promises'

/** Above this share of its time, the event loop counts as busy with foreground requests. */
const busyUtilization = 0.5
/** While the event loop is busy, an export pauses for this many times as long as its last step took. */
const pauseFactor = 3
const pauseMsMax = 250
/** The utilization is measured over at least this long. */
const sampleMs = 100
/** Exports may catch up on this much unused time, such as that of an upload. */
const burstMs = 100

export interface PacerWorld {
  readonly nowMs: () => number
  /** The total time for which the event loop has been running code. */
  readonly activeMs: () => number
  /** Waits for `ms`, or until the signal is aborted. */
  readonly sleep: (ms: number, signal: AbortSignal) => Promise<void>
}

const realWorld: PacerWorld = {
  nowMs: () => performance.now(),
  activeMs: () => performance.eventLoopUtilization().active,
  sleep: (ms, signal) => sleep(ms, undefined, { signal }).catch(() => {}),
}

/** Keeps all exports of a store within its rate, and slows them while the store is busy. */
export class ExportPacer {
  readonly #bytesPerSecond: () => number
  readonly #world: PacerWorld
  #freeAtMs = -Infinity
  #sample: { readonly atMs: number; readonly activeMs: number; readonly isBusy: boolean }

  /** @param bytesPerSecond  0: no limit */
  constructor(bytesPerSecond: () => number, world = realWorld) {
    this.#bytesPerSecond = bytesPerSecond
    this.#world = world
    this.#sample = { atMs: world.nowMs(), activeMs: world.activeMs(), isBusy: false }
  }

  get nowMs(): number {
    return this.#world.nowMs()
  }

  /** Waits for as long as the rate requires after a step that began at `startMs` and read `bytes`. */
  async afterStep(startMs: number, bytes: number, signal: AbortSignal): Promise<void> {
    const [nowMs, rate] = [this.nowMs, this.#bytesPerSecond()]
    this.#freeAtMs = rate === 0 ? -Infinity : Math.max(this.#freeAtMs, startMs - burstMs) + (1_000 * bytes) / rate
    const waitMs = Math.max(
      this.#freeAtMs - nowMs,
      this.#isBusy(nowMs) ? Math.min(pauseMsMax, pauseFactor * (nowMs - startMs)) : 0,
    )
    if (waitMs >= 1) await this.#world.sleep(waitMs, signal)
  }

  #isBusy(nowMs: number): boolean {
    const last = this.#sample
    if (nowMs - last.atMs < sampleMs) return last.isBusy
    const activeMs = this.#world.activeMs()
    this.#sample = { atMs: nowMs, activeMs, isBusy: activeMs - last.activeMs > busyUtilization * (nowMs - last.atMs) }
    return this.#sample.isBusy
  }
}
