import { limits } from '../../common/flow/limits.js'
import { isLimited, Quota, shareOf } from '../../common/flow/quota.js'
import type { Client, Share } from '../../common/flow/quota.js'
import { err } from '../../common/result.js'
import type { Requests, Responses, RpcName, RpcResult } from '../../wire/messages.js'

/** The memory reserved for the response to a large read: one page of rows or values. */
const pageBytes = limits.responseBytesMax
/** A page is smaller than the largest value, so a get of a few keys needs no more memory than a get of one, and little more time. */
const smallGetKeysMax = 16
const routeBytes = 512
const routesMax = 4_096
/** The backoff that an overloaded server requests. */
export const busyBackoffMs = 100

/**
 * The response memory that a request must reserve before it starts, because a small read can produce a whole page. Requests
 * that may wait for others, as for a lock, reserve none: those others could be waiting for the same memory.
 * @returns the largest response size, or 0 if the response is about as small as the request, or one value
 */
export function reservedBytes(name: RpcName, request: Requests[RpcName]): number {
  switch (name) {
    case 'RawScan':
    case 'RawExport':
      return pageBytes
    case 'RawBatchGet':
    case 'Query':
      return pageBytes
    case 'KvScan':
    case 'KvScanLock':
    case 'KvInspect':
    case 'KvBufferGet':
    case 'ListLockWaits':
    case 'ListSubscriptions':
    case 'GetEvents':
      return pageBytes
    case 'KvGet':
      return (request as Requests['KvGet']).keys.length > smallGetKeysMax ? pageBytes : 0
    case 'ScanRegions': {
      const { limit } = request as Requests['ScanRegions']
      return (limit === 0 ? routesMax : Math.min(limit, routesMax)) * routeBytes
    }
    case 'ListPeers':
      return (request as Requests['ListPeers']).regionId === 0 ? routesMax * routeBytes : 0
    default:
      return 0
  }
}

/**
 * Replaces a response with values by an error. Many gets may complete at once, after the first have filled the connection's
 * share, and the rest must be retried. A compare-and-swap has already happened, so it becomes Undetermined.
 */
export function withoutValues(name: RpcName, result: RpcResult<RpcName>): RpcResult<RpcName> {
  if (!result.ok) return result
  const reason = 'responses are not being read'
  // Repeating a lock request returns the same result, so it can be retried too.
  const again =
    name === 'RawGet' || name === 'KvGet' || name === 'KvPessimisticLock' || name === 'KvCheckSecondaryLocks'
  if (again) return err({ kind: 'ServerIsBusy', reason, backoffMs: busyBackoffMs })
  return name === 'RawCas'
    ? err({ kind: 'Undetermined', reason: `${reason}: no memory is left for the previous value` })
    : result
}

/** The bytes of the values in a response for which no memory was reserved. */
export function unreservedBytes(name: RpcName, result: RpcResult<RpcName>): number {
  if (!result.ok) return 0
  if (name === 'RawGet') return (result.value as Responses['RawGet']).value?.length ?? 0
  return name === 'KvGet' ? (result.value as Responses['KvGet']).rows.bytes.length : 0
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
