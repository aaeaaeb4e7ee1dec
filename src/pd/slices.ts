import type { Env, Timer } from '../common/env.js'
import { UniqueQueue } from './core/unique-queue.js'

/** Does a few milliseconds of work. @returns whether more is left */
export type SlicedJob = () => boolean

/** The pause after a slice is this many times as long as the slice, within the bounds. */
const pausesPerSlice = 3
const pauseMsMin = 4
const pauseMsMax = 100

/**
 * Runs the leader's work that grows with the cluster. Jobs take turns, one slice at a time, and a pause follows each slice. So timestamps
 * and Raft wait for at most one slice, and all jobs together take at most a quarter of the event loop.
 */
export class Slices {
  readonly #env: Env
  readonly #jobs = new UniqueQueue<SlicedJob>()
  #pausedUntilMs = -Infinity
  #timer: Timer | undefined
  #isEnded = false

  constructor(env: Env) {
    this.#env = env
  }

  /** Runs the job until it is done. Its first slice runs within this call, unless there is a pause. */
  run(job: SlicedJob): void {
    if (this.#isEnded) return
    this.#jobs.add(job)
    if (this.#timer !== undefined) return
    if (this.#env.clock.monotonicMs() >= this.#pausedUntilMs) this.#runSlice()
    else this.#resumeLater()
  }

  /** Drops all jobs. */
  end(): void {
    this.#isEnded = true
    this.#timer?.cancel()
  }

  readonly #runSlice = (): void => {
    const { clock } = this.#env
    const [job, fromMs] = [this.#jobs.shift(), clock.monotonicMs()]
    this.#timer = undefined
    if (job?.() === true) this.#jobs.add(job)
    const nowMs = clock.monotonicMs()
    this.#pausedUntilMs = nowMs + Math.min(pauseMsMax, Math.max(pauseMsMin, pausesPerSlice * (nowMs - fromMs)))
    if (this.#jobs.size > 0) this.#resumeLater()
  }

  #resumeLater(): void {
    const leftMs = Math.ceil(Math.max(0, this.#pausedUntilMs - this.#env.clock.monotonicMs()))
    if (!this.#isEnded) this.#timer ??= this.#env.setTimer(leftMs, this.#runSlice)
  }
}
