import { isLimited, Quota, shareOf, type Client, type Share } from '../../common/flow/quota.js'
import { err } from '../../common/result.js'
import type { RpcName, RpcResult } from '../../wire/messages.js'
import type { ResponseSize } from '../../wire/response-sizes.js'

/** The backoff that an overloaded server requests. */
export const busyBackoffMs = 100

/**
 * Replaces a response with values by an error. Many gets may complete at once, after the first have filled the connection's
 * share, and the rest must be retried. A compare-and-swap has already happened, so it becomes Undetermined.
 */
export function withoutValues({ ifDropped }: ResponseSize<RpcName>, result: RpcResult<RpcName>): RpcResult<RpcName> {
  if (!result.ok || ifDropped === undefined) return result
  const reason = 'responses are not being read'
  return ifDropped === 'ServerIsBusy'
    ? err({ kind: 'ServerIsBusy', reason, backoffMs: busyBackoffMs })
    : err({ kind: 'Undetermined', reason: `${reason}: no memory is left for the previous value` })
}

/** Unreserved responses may bring the memory to this multiple of its budget. */
const overrunFactor = 4

export interface MemoryLimits {
  /** The limit on response memory for all connections together. */
  readonly bytesMax: number
  /** The limit on response memory for one connection. */
  readonly shareBytesMax: number
}

/**
 * Limits the memory for responses across all connections: those not built yet (reserved) and those the client has not read (unread).
 * A connection that holds memory gets more only while it holds less than half of what is free (dynamic thresholds, Choudhury
 * and Hahne 1998). So some memory stays free for a new client, however many have stopped reading. The connections of a
 * non-admin certificate also share a quota, and what they hold beyond it does not count against others.
 */
export class ResponseMemory {
  readonly #limits: MemoryLimits
  readonly #quota: Quota
  #heldBytes = 0

  constructor(limits: MemoryLimits) {
    this.#limits = limits
    this.#quota = new Quota(limits.bytesMax)
  }

  get heldBytes(): number {
    return this.#heldBytes
  }
  get shareBytesMax(): number {
    return this.#limits.shareBytesMax
  }
  get isFull(): boolean {
    return this.#freeBytes <= 0
  }
  get #freeBytes(): number {
    const { bytesMax } = this.#limits
    return bytesMax - this.#heldBytes + Math.max(0, this.#quota.limited - shareOf(bytesMax))
  }

  /** @returns undefined unless the client's certificate is below admin. The connection closes it when it ends. */
  open(client: Client): Share | undefined {
    return isLimited(client) ? this.#quota.open(client) : undefined
  }

  /** Whether a large response without a reservation must be refused. */
  isOverrun(share: Share | undefined): boolean {
    return (
      this.#heldBytes > overrunFactor * this.#limits.bytesMax ||
      (share !== undefined && share.held > 0 && !share.allows(0))
    )
  }

  /** Reserves memory. @param own what the connection already holds @returns false if the request must wait */
  tryTake(own: number, bytes: number, share?: Share): boolean {
    const free = this.#freeBytes
    const max = own === 0 ? free : Math.min(this.#limits.shareBytesMax, free / 2)
    if (own + bytes > max || share?.allows(bytes) === false) return false
    this.change(bytes, share)
    return true
  }

  /** Adjusts the held bytes, up or down. */
  change(bytes: number, share?: Share): void {
    this.#heldBytes += bytes
    share?.change(bytes)
  }
}
