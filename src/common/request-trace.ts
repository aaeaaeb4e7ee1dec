import type { Clock } from './env.js'

/** Where a request is, between its arrival at a store and its answer. docs/MONITORING.md explains each. */
export const Stage = {
  queue: 0, prepare: 1, latch: 2, lock: 3, confirm: 4, read: 5, propose: 6, append: 7, replicate: 8, apply: 9,
} as const
export type Stage = (typeof Stage)[keyof typeof Stage]
export const stageNames = Object.keys(Stage)

/** Where the time of one request went. */
export interface Waterfall {
  readonly totalMs: number
  /** Those that took any time, in the order of `Stage`. They add up to `totalMs`. */
  readonly stages: readonly { readonly name: string; readonly ms: number }[]
  /** Blocks of the engine that were in no cache of the process. */
  readonly blocksRead: number
  /** Commit records that a read looked at and that gave no row: deletes, rollbacks, locks. */
  readonly versionsSkipped: number
}

/** The stopwatch of one request: it is in exactly one stage at a time, and may come back to one. */
// hot path: bench put, bench get
export class RequestTrace {
  readonly #clock: Clock
  #stage: Stage = Stage.prepare
  /** By stage, without the one under way. */
  readonly spentMs: number[]
  /** Monotonic: when the stage under way began. A number from the start, so that V8 overwrites it in place. */
  sinceMs = 0
  #blocksRead = 0

  constructor(clock: Clock, arrivedAtMs: number) {
    this.#clock = clock
    this.sinceMs = clock.monotonicMs()
    this.spentMs = [this.sinceMs - arrivedAtMs, 0, 0, 0, 0, 0, 0, 0, 0, 0]
  }

  get stage(): Stage { return this.#stage }

  /** @param nowMs  from a caller that has just read the clock */
  enter(stage: Stage, nowMs = this.#clock.monotonicMs()): void {
    this.spentMs[this.#stage]! += nowMs - this.sinceMs
    this.#stage = stage
    this.sinceMs = nowMs
  }

  /** Saves a reading of the clock where the stage under way has only just begun: its time counts for this one. */
  continueAs(stage: Stage): void { this.#stage = stage }

  addBlocks(count = 0): void { this.#blocksRead += count }

  end(nowMs: number): void { this.enter(this.#stage, nowMs) }

  /** After `end`. */
  waterfall(versionsSkipped: number): Waterfall {
    const stages = stageNames.map((name, at) => ({ name, ms: this.spentMs[at]! })).filter(({ ms }) => ms > 0)
    return { totalMs: stages.reduce((sum, { ms }) => sum + ms, 0), stages, blocksRead: this.#blocksRead, versionsSkipped }
  }
}
