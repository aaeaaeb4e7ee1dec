import type { Clock } from '../env.js'

/** The stages of a request between its arrival at a store and its response. docs/operate/monitoring.md explains each. */
export const Stage = {
  queue: 0,
  prepare: 1,
  latch: 2,
  lock: 3,
  confirm: 4,
  read: 5,
  propose: 6,
  append: 7,
  replicate: 8,
  apply: 9,
} as const
export type Stage = (typeof Stage)[keyof typeof Stage]
export const stageNames = Object.keys(Stage)

/** A breakdown of the time that a store spent on one request. */
export interface Waterfall {
  readonly totalMs: number
  /** The stages that took any time, in the order of `Stage`. They add up to `totalMs`. */
  readonly stages: readonly { readonly name: string; readonly ms: number }[]
  /** The number of RocksDB blocks that missed the block cache. */
  readonly blocksRead: number
  /** The number of commit records that a read skipped: deletes, rollbacks and locks. */
  readonly versionsSkipped: number
}

/** Times one request. The request is in exactly one stage at a time, and may return to an earlier one. */
// Hot path: measure changes with bench put, bench get.
export class RequestTrace {
  readonly #clock: Clock
  #stage: Stage = Stage.prepare
  /** The time spent in each stage, excluding the current visit. */
  readonly spentMs: number[]
  /** When the current stage began, in monotonic time. Initialized as a number so that V8 updates it in place. */
  sinceMs = 0
  /** The total of deliberate delays (`skipTo`), which do not count as the request's latency. */
  skippedMs = 0
  #blocksRead = 0

  constructor(clock: Clock, arrivedAtMs: number) {
    this.#clock = clock
    this.sinceMs = clock.monotonicMs()
    this.spentMs = [this.sinceMs - arrivedAtMs, 0, 0, 0, 0, 0, 0, 0, 0, 0]
  }

  get stage(): Stage {
    return this.#stage
  }

  /** @param nowMs  the current time, if the caller has just read the clock */
  enter(stage: Stage, nowMs = this.#clock.monotonicMs()): void {
    this.spentMs[this.#stage]! += nowMs - this.sinceMs
    this.#stage = stage
    this.sinceMs = nowMs
  }

  /** Changes the stage without reading the clock. The time since the current stage began counts towards the new one. */
  continueAs(stage: Stage): void {
    this.#stage = stage
  }

  /** Enters a stage after a deliberate delay, which counts towards no stage and not as the request's latency. */
  skipTo(stage: Stage, nowMs: number): void {
    this.skippedMs += nowMs - this.sinceMs
    this.#stage = stage
    this.sinceMs = nowMs
  }

  addBlocks(count = 0): void {
    this.#blocksRead += count
  }

  end(nowMs: number): void {
    this.enter(this.#stage, nowMs)
  }

  /** Returns the request's time per stage. Call it after `end`. */
  waterfall(versionsSkipped: number): Waterfall {
    const stages = stageNames.map((name, at) => ({ name, ms: this.spentMs[at]! })).filter(({ ms }) => ms > 0)
    return {
      totalMs: stages.reduce((sum, { ms }) => sum + ms, 0),
      stages,
      blocksRead: this.#blocksRead,
      versionsSkipped,
    }
  }
}
