/** One client's counters, by Prometheus series name. A series appears with its first event. */
export class Counts {
  readonly #counts = new Map<string, number>()

  add(series: string): void {
    this.#counts.set(series, (this.#counts.get(series) ?? 0) + 1)
  }
  metrics(): Record<string, number> {
    return Object.fromEntries(this.#counts)
  }
}
