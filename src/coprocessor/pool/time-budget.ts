import { readFileSync } from 'node:fs'
import { ignore } from '../../common/assert.js'

/** The CPU time of this thread, or undefined if the kernel has no scheduler statistics. */
function threadCpuMs(): number | undefined {
  try {
    return Number(readFileSync('/proc/thread-self/schedstat', 'latin1').split(' ')[0]) / 1e6 || undefined
  } catch (error) {
    ignore(error, 'then all elapsed time counts')
    return undefined
  }
}

/**
 * The time that a task may take in the short lane. Waiting for a processor does not count: on a busy machine it would move short tasks
 * to the low-priority threads, which get the least time there. Only a task that has used half of its budget asks the kernel.
 */
export class TimeBudget {
  #checkAtMs: number
  /** The thread's CPU time at which the second half of the budget is used up. */
  #cpuEndMs: number | undefined

  constructor(readonly ms: number) {
    this.#checkAtMs = ms / 2
  }

  /** @param elapsedMs  the duration of the task's slices so far */
  isSpent(elapsedMs: number): boolean {
    if (elapsedMs <= this.#checkAtMs) return false
    const cpuMs = threadCpuMs() ?? elapsedMs
    this.#cpuEndMs ??= cpuMs + this.ms / 2
    this.#checkAtMs = elapsedMs + this.#cpuEndMs - cpuMs
    return cpuMs >= this.#cpuEndMs
  }
}
