import type { RpcHandlerContext } from '../api.js'

/** The most cancellations that are recorded per connection. Ignoring further ones only causes unneeded responses. */
const cancelledMax = 4_096

/** Tracks the requests of one connection that were cancelled before their response. */
export class CancelledRequests {
  readonly #ids = new Set<number>()
  /** The stop callbacks of the running requests that can be stopped. */
  #stops: Map<number, () => void> | undefined

  /** The context for a request whose work stops when it is cancelled. */
  stoppable(id: number, context: RpcHandlerContext): RpcHandlerContext {
    return {
      ...context,
      onAbandoned: (stop: () => void) => {
        ;(this.#stops ??= new Map()).set(id, stop)
      },
    }
  }

  /** Stops all running requests that can be stopped, because the connection has closed. */
  stopAll(): void {
    for (const stop of this.#stops?.values() ?? []) stop()
  }

  /** Records a cancellation. @returns false if the set is full, and the response will be sent anyway */
  add(id: number): boolean {
    const isKept = this.#ids.size < cancelledMax
    if (isKept) this.#ids.add(id)
    this.#stops?.get(id)?.()
    return isKept
  }

  /** Whether a completed request was cancelled. @param isLast no other request is in flight, so any remaining ids are stale and dropped */
  take(id: number, isLast: boolean): boolean {
    this.#stops?.delete(id)
    if (this.#ids.size === 0) return false
    const isCancelled = this.#ids.delete(id)
    if (isLast) this.#ids.clear()
    return isCancelled
  }
}
