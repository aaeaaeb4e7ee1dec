import type { Clock } from '../../common/env.js'
import { CallError, Status } from './call.js'

/** Messages up to this size may use the last quarter of a budget, so that large ones cannot lock them out. */
export const smallMessageBytes = 64 << 10
/** When memory runs out, a message that has been arriving for this long loses its call. */
const arrivalMsMax = 10_000

export interface BudgetedCall { finish(error: CallError): void }

/** Memory for the request messages of all connections, from their first byte until their handler releases them. */
export class RequestBudget {
  readonly #clock: Clock
  readonly #bytesMax: number
  #heldBytes = 0
  /** When each incomplete message began, oldest first. */
  readonly #arriving = new Map<BudgetedCall, number>()

  constructor(clock: Clock, bytesMax: number) {
    this.#clock = clock
    this.#bytesMax = bytesMax
  }

  get heldBytes(): number { return this.#heldBytes }

  /** Takes `bytes` more for an incomplete message of `messageBytes`. @throws CallError */
  take(call: BudgetedCall, bytes: number, messageBytes: number): void {
    const max = messageBytes <= smallMessageBytes ? this.#bytesMax : this.#bytesMax * 3 / 4
    const nowMs = this.#clock.monotonicMs()
    for (const [other, sinceMs] of this.#arriving) {
      if (this.#heldBytes + bytes <= max || nowMs - sinceMs < arrivalMsMax) break
      if (other === call) continue
      other.finish(new CallError(Status.RESOURCE_EXHAUSTED,
        `a message was incomplete after ${arrivalMsMax} ms, and other requests need its memory: send it again`))
    }
    if (this.#heldBytes + bytes > max) {
      throw new CallError(Status.RESOURCE_EXHAUSTED, `no memory for a message of ${messageBytes} bytes: such requests may take `
        + `${max} bytes of this node's memory together. Send fewer large values at a time`)
    }
    this.#heldBytes += bytes
    if (!this.#arriving.has(call)) this.#arriving.set(call, nowMs)
  }

  /** The call has no incomplete message any more. */
  arrived(call: BudgetedCall): void { this.#arriving.delete(call) }

  release(bytes: number): void { this.#heldBytes -= bytes }
}
