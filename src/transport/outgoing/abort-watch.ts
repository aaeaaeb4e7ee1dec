interface Watched {
  readonly listeners: Set<() => void>
  readonly onAbort: () => void
}

/**
 * Registers one listener per AbortSignal, however many calls use it. Thousands of calls may share a signal, and Node reports
 * more than ten listeners as a leak. A client and all its channels share one instance.
 */
export class AbortWatch {
  readonly #watched = new Map<AbortSignal, Watched>()

  /** The number of signals that calls in progress use. */
  get size(): number {
    return this.#watched.size
  }

  add(signal: AbortSignal, listener: () => void): void {
    let watched = this.#watched.get(signal)
    if (watched === undefined) {
      const listeners = new Set<() => void>()
      const onAbort = (): void => {
        this.#watched.delete(signal)
        for (const one of listeners) one()
      }
      watched = { listeners, onAbort }
      this.#watched.set(signal, watched)
      signal.addEventListener('abort', onAbort, { once: true })
    }
    watched.listeners.add(listener)
  }

  /** Does nothing if the listener is not registered. */
  remove(signal: AbortSignal, listener: () => void): void {
    const watched = this.#watched.get(signal)
    if (watched === undefined || !watched.listeners.delete(listener) || watched.listeners.size > 0) return
    this.#watched.delete(signal)
    signal.removeEventListener('abort', watched.onAbort)
  }
}
