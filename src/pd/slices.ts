import { reportException } from '../common/containment.js'
import type { Env, Timer } from '../common/env.js'
import type { Steps } from './core/steps.js'
import { UniqueQueue } from './core/unique-queue.js'

/** Does a few milliseconds of work. @returns whether more is left */
export type SlicedJob = () => boolean

/** The outcome of a job with a result. `ended`: the leadership has ended. `busy`: too many such jobs run. */
export type Completion<Value> =
  | { readonly kind: 'done'; readonly value: Value }
  | { readonly kind: 'ended' | 'busy' }
  | { readonly kind: 'failed'; readonly reason: string }

/** The most jobs with a result that wait for their next slice. */
export const completingMax = 16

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
  /** Ends each unfinished job of `complete`. */
  readonly #completing = new Set<() => void>()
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

  /** Runs the steps of a request, one in each slice. The first runs within this call, so a small cluster's requests never wait. */
  complete<Value>(steps: Steps<Value>, done: (completion: Completion<Value>) => void): void {
    const first = this.#step(steps)
    if (first !== undefined) return done(first)
    if (this.#isEnded) return done({ kind: 'ended' })
    if (this.#completing.size >= completingMax) return done({ kind: 'busy' })
    const onEnd = (): void => done({ kind: 'ended' })
    this.#completing.add(onEnd)
    this.#jobs.add(() => {
      const completion = this.#step(steps)
      if (completion === undefined) return true
      this.#completing.delete(onEnd)
      done(completion)
      return false
    })
    this.#resumeLater()
  }

  /** An exception fails only the request. */
  #step<Value>(steps: Steps<Value>): Completion<Value> | undefined {
    try {
      const next = steps.next()
      return next.done === true ? { kind: 'done', value: next.value } : undefined
    } catch (error) {
      return { kind: 'failed', reason: reportException(this.#env, error) }
    }
  }

  /** Drops all jobs. */
  end(): void {
    this.#isEnded = true
    this.#timer?.cancel()
    for (const onEnd of this.#completing) onEnd()
    this.#completing.clear()
  }

  readonly #runSlice = (): void => {
    const { clock } = this.#env
    const job = this.#jobs.shift()
    const fromMs = clock.monotonicMs()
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
