/**
 * The places that one client may take in a lock's queue.
 *
 * An entry in the queue costs a transaction for each renewal, and every waiting client receives it. So only a few calls of a client have
 * one. The others wait here, in order and without a request, and then join at the end of the queue. That also keeps a burst of one
 * process from delaying another process by more than these few grants.
 */
import type { Env } from '../../common/env.js'
import { checkPlace, lockLimits } from '../fencing/records.js'

export class Places {
  readonly #env: Env
  readonly #placed = new Set<object>()
  /** In the order of the calls, each with the function that ends its wait. */
  readonly #waiting = new Map<object, (isPlaced: boolean) => void>()

  constructor(env: Env) {
    this.#env = env
  }

  /** @returns false if no place was free within `waitMs`, or the call has left. @throws LimitExceededError */
  async take(call: object, waitMs: number): Promise<boolean> {
    checkPlace(this.#placed.size + this.#waiting.size + 1)
    if (this.#placed.size < lockLimits.placesMax) {
      this.#placed.add(call)
      return true
    }
    if (waitMs === 0) return false
    return await new Promise(resolve => {
      const timer = waitMs === Infinity ? undefined : this.#env.setTimer(waitMs, () => this.leave(call))
      this.#waiting.set(call, isPlaced => {
        timer?.cancel()
        this.#waiting.delete(call)
        if (isPlaced) this.#placed.add(call)
        resolve(isPlaced)
      })
    })
  }

  /** Ends the call's wait, or passes its place on. */
  leave(call: object): void {
    this.#waiting.get(call)?.(false)
    if (!this.#placed.delete(call)) return
    const [next] = this.#waiting.values()
    next?.(true)
  }
}
