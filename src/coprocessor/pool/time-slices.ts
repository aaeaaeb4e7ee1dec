interface Waiter {
  readonly order: number
  readonly isUrgent: () => boolean
  readonly resume: () => void
}

/**
 * Shares one thread between tasks. Slices go alternately to the urgent tasks in rotation, and to the oldest task. So a new task never waits
 * for a long one, and long tasks run one after the other instead of all holding their memory at once.
 */
export class TimeSlices {
  readonly #waiters: Waiter[] = []
  #isOldestNext = false

  /** @param defer  runs its argument after the messages that have arrived */
  constructor(readonly defer: (run: () => void) => void) {}

  /** Resolves when the task may run again. @param order  lower for an older task */
  wait(order: number, isUrgent: () => boolean): Promise<void> {
    return new Promise(resume => { if (this.#waiters.push({ order, isUrgent, resume }) === 1) this.defer(this.#grant) })
  }

  readonly #grant = (): void => {
    const waiters = this.#waiters
    const urgent = this.#isOldestNext ? -1 : waiters.findIndex(({ isUrgent }) => isUrgent())
    this.#isOldestNext = urgent >= 0
    const next = urgent >= 0 ? urgent : waiters.reduce((oldest, { order }, at) => order < waiters[oldest]!.order ? at : oldest, 0)
    waiters.splice(next, 1)[0]!.resume()
    if (waiters.length > 0) this.defer(this.#grant)
  }
}
