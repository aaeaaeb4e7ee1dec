import type { Env } from '../../common/env.js'

const timerMs = 1
const intervalMs = 20
/** The weight of a new sample in the average, and the largest sample. One long pause must not look like a busy event loop for long. */
const weight = 1 / 4
const sampleMsMax = 1_000
/** An average without a new sample for this long is forgotten. */
const validMs = 5_000

/** Measures how late a process runs its timers. Its input waits about as long, which a sender must not mistake for a router's queue. */
class LoopLag {
  #ms = 0
  #sampledAtMs = -Infinity
  #isSampling = false

  constructor(readonly env: Env) {}

  read(): number {
    const { env } = this
    const nowMs = env.clock.monotonicMs()
    if (this.#isSampling || nowMs - this.#sampledAtMs < intervalMs) return this.#ms
    if (nowMs - this.#sampledAtMs > validMs) this.#ms = 0
    this.#isSampling = true
    env.setTimer(timerMs, () => {
      this.#isSampling = false
      this.#sampledAtMs = env.clock.monotonicMs()
      this.#ms += weight * (Math.min(this.#sampledAtMs - nowMs, sampleMsMax) - this.#ms)
    })
    return this.#ms
  }
}

const lags = new WeakMap<Env, LoopLag>()

/** The average lag of the event loop, in whole ms. It is sampled only while this function is being called. */
export function loopLagMs(env: Env): number {
  let lag = lags.get(env)
  if (lag === undefined) lags.set(env, (lag = new LoopLag(env)))
  return Math.floor(lag.read())
}
