interface Registration {
  readonly listeners: Set<() => void>
  readonly onAbort: () => void
}

/**
 * Registers one listener per AbortSignal, however many calls use it. Thousands of calls may share a signal, and Node reports
 * more than ten listeners as a leak. A client and all its channels share one instance.
 */
export class AbortListeners {
  readonly #registrations = new Map<AbortSignal, Registration>()

  /** The number of signals that calls in progress use. */
  get size(): number {
    return this.#registrations.size
  }

  add(signal: AbortSignal, listener: () => void): void {
    let registration = this.#registrations.get(signal)
    if (registration === undefined) {
      const listeners = new Set<() => void>()
      const onAbort = (): void => {
        this.#registrations.delete(signal)
        for (const one of listeners) one()
      }
      registration = { listeners, onAbort }
      this.#registrations.set(signal, registration)
      signal.addEventListener('abort', onAbort, { once: true })
    }
    registration.listeners.add(listener)
  }

  /** Does nothing if the listener is not registered. */
  remove(signal: AbortSignal, listener: () => void): void {
    const registration = this.#registrations.get(signal)
    if (registration === undefined || !registration.listeners.delete(listener) || registration.listeners.size > 0)
      return
    this.#registrations.delete(signal)
    signal.removeEventListener('abort', registration.onAbort)
  }
}
