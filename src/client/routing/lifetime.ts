/** The time for which a client may send requests. Clients that share their connections each have their own. */
export class Lifetime {
  /** Callbacks of the client's calls that wait on a timer. `close` calls them. */
  readonly onClose = new Set<() => void>()
  #isClosed = false

  get isClosed(): boolean {
    return this.#isClosed
  }

  close(): void {
    this.#isClosed = true
    for (const wake of [...this.onClose]) wake()
  }
}
