import type { Clock } from '../env.js'

/** The CPU time is read only if this long has passed since the last clock reading, because it costs a system call. */
const gapMsMin = 0.25

/**
 * Measures this thread's working time, for turn budgets. Time in which another process had the core must not count: a turn that
 * ended early would split its writes over two Raft entries, each with its own messages and sync, and make the machine busier
 * still. The CPU time is read only after a long gap.
 */
// Hot path: measure changes with bench put.
export class WorkClock {
  readonly #clock: Clock
  #atMs = -Infinity
  #workMs = 0
  #sampledWorkMs = 0
  #sampledCpuMs = 0

  constructor(clock: Clock) {
    this.#clock = clock
  }

  /** The working time in ms. Only differences are meaningful. */
  now(): number {
    const clock = this.#clock
    const atMs = clock.monotonicMs()
    const passedMs = Math.max(0, atMs - this.#atMs)
    this.#atMs = atMs
    if (clock.cpuMs === undefined || passedMs < gapMsMin) {
      if (passedMs < Infinity) this.#workMs += passedMs
      return this.#workMs
    }
    const usedMs = clock.cpuMs()
    this.#workMs += Math.min(passedMs, Math.max(0, this.#sampledWorkMs + usedMs - this.#sampledCpuMs - this.#workMs))
    this.#sampledWorkMs = this.#workMs
    this.#sampledCpuMs = usedMs
    return this.#workMs
  }
}
