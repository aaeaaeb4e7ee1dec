interface Waiter {
  readonly order: number
  readonly servedMs: () => number
  readonly resume: () => void
}

/**
 * Shares one thread between tasks. Slices go alternately to the task that has run least, and to the oldest. So a short task never waits
 * for a long one, and long tasks mostly finish one after the other instead of all reaching their peak memory at once.
 */
export class TimeSlices {
  readonly #waiters: Waiter[] = []
  #isOldestNext = false

  /** @param defer  runs its argument after the messages that have arrived */
  constructor(readonly defer: (run: () => void) => void) {}

  /** Resolves when the task may run again. @param order  lower for an older task */
  wait(order: number, servedMs: () => number): Promise<void> {
    return new Promise(resume => {
      if (this.#waiters.push({ order, servedMs, resume }) === 1) this.defer(this.#grant)
    })
  }

  readonly #grant = (): void => {
    const ranks = this.#waiters.map(({ order, servedMs }) => (this.#isOldestNext ? order : servedMs()))
    this.#isOldestNext = !this.#isOldestNext
    this.#waiters.splice(ranks.indexOf(Math.min(...ranks)), 1)[0]!.resume()
    if (this.#waiters.length > 0) this.defer(this.#grant)
  }
}
