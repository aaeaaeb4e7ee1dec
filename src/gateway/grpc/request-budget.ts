import type { Clock } from '../../common/env.js'
import { holderOf, isLimited, type Client } from '../../common/flow/quota.js'
import { CallError, Status } from './call.js'

/** Messages up to this size may use the last quarter of a budget, so that large ones cannot lock them out. */
export const smallMessageBytes = 64 << 10
/** When memory runs out, a call that has waited this long for its client is ended. */
const stalledMsMax = 10_000

export interface BudgetedCall extends Client {
  /** Whether the call has been waiting since `sinceMs` for its client to send the rest of a request, or to read. */
  isStalledSince(sinceMs: number): boolean
  finish(error: CallError): void
}

interface Holder {
  readonly name: string
  readonly isLimited: boolean
  bytes: number
  /** The calls, oldest first. */
  readonly calls: Set<BudgetedCall>
}

interface Held {
  readonly holder: Holder
  bytes: number
  sinceMs: number
}

/**
 * Memory that the calls of all connections hold. A lone client may use all of it. When it runs out, it is taken back by ending calls:
 * stalled ones, then those of certificates below admin if an admin needs it, then those of a client that holds over twice as much.
 */
export class RequestBudget {
  readonly #clock: Clock
  readonly #bytesMax: number
  readonly #isFairAmongAdmins: boolean
  #heldBytes = 0
  /** The calls that hold memory, ordered by `sinceMs`. */
  readonly #calls = new Map<BudgetedCall, Held>()
  readonly #holders = new Map<string, Holder>()

  /** @param isFairAmongAdmins  false where one message may need all the memory, and a client's connections must not displace each other */
  constructor(clock: Clock, bytesMax: number, isFairAmongAdmins = true) {
    this.#clock = clock
    this.#bytesMax = bytesMax
    this.#isFairAmongAdmins = isFairAmongAdmins
  }

  get heldBytes(): number {
    return this.#heldBytes
  }

  /** @param messageBytes  the size of the message that these bytes are part of; 0: they belong to none @throws CallError */
  take(call: BudgetedCall, bytes: number, messageBytes = 0): void {
    const max = messageBytes <= smallMessageBytes ? this.#bytesMax : (this.#bytesMax * 3) / 4
    while (this.#heldBytes + bytes > max) {
      if (this.#endStalled(call) || this.#endGreedy(call, Math.max(bytes, messageBytes))) continue
      throw new CallError(
        Status.RESOURCE_EXHAUSTED,
        messageBytes === 0
          ? `open calls and their waiting input may take ${max} bytes of this node's memory together: ` +
              `read the responses, or make fewer calls`
          : `no memory for a message of ${messageBytes} bytes: such requests may take ${max} bytes of this node's memory together. ` +
              'Send fewer large values at a time',
      )
    }
    const held = this.#calls.get(call) ?? this.#add(call)
    held.bytes += bytes
    held.holder.bytes += bytes
    this.#heldBytes += bytes
  }

  /** The call's message is complete, so the time that it has waited begins anew. */
  arrived(call: BudgetedCall): void {
    const held = this.#calls.get(call)
    if (held === undefined) return
    held.sinceMs = this.#clock.monotonicMs()
    this.#calls.delete(call)
    this.#calls.set(call, held)
  }

  /** @param bytes  default: all that the call holds */
  release(call: BudgetedCall, bytes = Infinity): void {
    const held = bytes === 0 ? undefined : this.#calls.get(call)
    if (held === undefined) return
    const [{ holder }, freed] = [held, Math.min(bytes, held.bytes)]
    held.bytes -= freed
    holder.bytes -= freed
    this.#heldBytes -= freed
    if (held.bytes > 0) return
    this.#calls.delete(call)
    holder.calls.delete(call)
    if (holder.calls.size === 0) this.#holders.delete(holder.name)
  }

  #add(call: BudgetedCall): Held {
    const name = holderOf(call)
    const holder = this.#holders.get(name) ?? { name, isLimited: isLimited(call), bytes: 0, calls: new Set() }
    const held = { holder, bytes: 0, sinceMs: this.#clock.monotonicMs() }
    holder.calls.add(call)
    this.#holders.set(name, holder)
    this.#calls.set(call, held)
    return held
  }

  #endStalled(taker: BudgetedCall): boolean {
    const sinceMs = this.#clock.monotonicMs() - stalledMsMax
    for (const [call, held] of this.#calls) {
      if (held.sinceMs > sinceMs) break
      if (call === taker) continue
      if (call.isStalledSince(sinceMs)) {
        return this.#end(
          call,
          `a request was incomplete or responses unread for ${stalledMsMax} ms, and other calls need the memory`,
        )
      }
      // Restart the call's waiting time, so that the next memory shortage does not examine it again.
      this.arrived(call)
    }
    return false
  }

  #endGreedy(taker: BudgetedCall, wantedBytes: number): boolean {
    const own = (this.#holders.get(holderOf(taker))?.bytes ?? 0) + wantedBytes
    const isTakerLimited = isLimited(taker)
    let largest: Holder | undefined
    for (const holder of this.#holders.values()) {
      const mustYield = holder.isLimited
        ? !isTakerLimited || holder.bytes > 2 * own
        : !isTakerLimited && this.#isFairAmongAdmins && holder.bytes > 2 * own
      if (mustYield && (largest === undefined || yieldsBefore(holder, largest))) largest = holder
    }
    const [oldest] = largest?.calls ?? []
    return (
      oldest !== undefined &&
      this.#end(oldest, `this client holds ${largest!.bytes} bytes of memory, which other clients need`)
    )
  }

  #end(call: BudgetedCall, reason: string): true {
    this.release(call)
    call.finish(new CallError(Status.RESOURCE_EXHAUSTED, `${reason}: send it again later`))
    return true
  }
}

const yieldsBefore = (one: Holder, other: Holder): boolean =>
  one.isLimited === other.isLimited ? one.bytes > other.bytes : one.isLimited
