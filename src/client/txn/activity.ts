import { newProgress } from '../progress.js'

/** Tracks when a transaction was last used, so that only an abandoned one is rolled back as idle. */
export class Activity {
  /** Shared by all requests of the transaction. */
  readonly progress = newProgress()
  /** The transaction has ended, so its open scans are probably abandoned. */
  hasEnded = false
  readonly #clock: { readonly nowMs: number }
  #running = 0
  #usedAtMs: number

  constructor(clock: { readonly nowMs: number }) {
    this.#clock = clock
    this.#usedAtMs = clock.nowMs
  }

  /** When the transaction became idle; undefined while an operation is running. */
  get idleSinceMs(): number | undefined {
    return this.#running > 0 ? undefined : this.#usedAtMs
  }

  readonly touch = (): void => {
    this.#usedAtMs = this.#clock.nowMs
  }

  async during<T>(operation: () => Promise<T>): Promise<T> {
    this.#running++
    try {
      return await operation()
    } finally {
      this.#running--
      this.touch()
    }
  }

  /** Counts the fetch of each page of a scan as an operation. */
  async *pages<T>(pages: AsyncIterator<T, void>): AsyncGenerator<T, void, undefined> {
    for (;;) {
      const page = await this.during(() => pages.next())
      if (page.done === true) return
      yield page.value
    }
  }
}
