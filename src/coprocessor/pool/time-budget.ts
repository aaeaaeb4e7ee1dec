import { readFileSync } from 'node:fs'
import { ignore } from '../../common/assert.js'

/** How long this thread has been runnable without getting a processor. */
function runQueueMs(): number {
  try {
    return Number(readFileSync('/proc/thread-self/schedstat', 'latin1').split(' ')[1]) / 1e6
  } catch (error) {
    ignore(error, 'without scheduler statistics, all time counts')
    return 0
  }
}

/**
 * The time that a task may take in the short lane. Waiting for a processor does not count: on a busy machine it would move short tasks
 * to the low-priority threads, which get the least time there. Only a task that has used half of its budget asks the kernel.
 */
export class TimeBudget {
  #dueMs: number
  #waitedMs: number | undefined

  constructor(readonly ms: number) { this.#dueMs = ms / 2 }

  /** @param elapsedMs  the duration of the task's slices so far */
  isSpent(elapsedMs: number): boolean {
    if (elapsedMs <= this.#dueMs) return false
    const waitedMs = runQueueMs()
    this.#dueMs = this.#waitedMs === undefined ? elapsedMs + this.ms / 2 : this.#dueMs + waitedMs - this.#waitedMs
    this.#waitedMs = waitedMs
    return elapsedMs > this.#dueMs
  }
}
