const windowMs = 10_000

/** The round-trip time of a path, without queueing: the lowest sample of the current and the previous window of 10 s. */
// Hot path: measure changes with bench txn.
export class RoundTrip {
  #current = Infinity
  #previous = Infinity
  #sinceMs = -Infinity

  /** The round-trip time; undefined before the first sample. */
  get ms(): number | undefined {
    return this.#current === Infinity ? undefined : Math.min(this.#current, this.#previous)
  }

  observe(sentAtMs: number, nowMs: number): void {
    if (nowMs - this.#sinceMs > windowMs) {
      this.#previous = this.#current
      this.#current = Infinity
      this.#sinceMs = nowMs
    }
    this.#current = Math.min(this.#current, nowMs - sentAtMs)
  }

  reset(): void {
    this.#current = this.#previous = Infinity
  }
}
