import type { RpcHandlerContext } from './api.js'

/** More are forgotten: then answers go out unneeded. */
const cancelledMax = 4_096

/** Of one connection: ids of requests that were cancelled before they were answered. */
export class CancelledRequests {
  readonly #ids = new Set<number>()
  /** Of the running requests that can be stopped. */
  #stops: Map<number, () => void> | undefined

  /** The context for a request whose work stops when it is cancelled. */
  stoppable(id: number, context: RpcHandlerContext): RpcHandlerContext {
    return { ...context, onAbandoned: stop => { (this.#stops ??= new Map()).set(id, stop) } }
  }

  /** The connection has closed. */
  stopAll(): void { for (const stop of this.#stops?.values() ?? []) stop() }

  /** @returns false: it is answered all the same */
  add(id: number): boolean {
    const isKept = this.#ids.size < cancelledMax
    if (isKept) this.#ids.add(id)
    this.#stops?.get(id)?.()
    return isKept
  }

  /** @param isLast nothing else is in flight: ids that were answered before their Cancel came are left over, and go */
  take(id: number, isLast: boolean): boolean {
    this.#stops?.delete(id)
    if (this.#ids.size === 0) return false
    const isCancelled = this.#ids.delete(id)
    if (isLast) this.#ids.clear()
    return isCancelled
  }
}
