/** What a node has opened for its gRPC ports. Servers load lazily, so something may be added after the close: it is closed at once. */
export class OpenSet {
  readonly #opened: { close(): void }[] = []
  #isClosed = false

  keep<T extends { close(): void }>(opened: T): T {
    if (this.#isClosed) opened.close()
    else this.#opened.push(opened)
    return opened
  }

  close(): void {
    this.#isClosed = true
    for (const opened of this.#opened.splice(0)) opened.close()
  }
}
