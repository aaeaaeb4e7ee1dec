import { limits } from '../common/limits.js'
import { isLimited, Quota, shareOf } from '../common/quota.js'
import type { Client, Share } from '../common/quota.js'
import { err } from '../common/result.js'
import type { Requests, Responses, RpcName, RpcResult } from '../wire/messages.js'

/** A page of rows or values: what the answer to a large read may hold, and what is kept free for it. */
const pageBytes = limits.responseBytesMax
/** A page is smaller than the largest value, so a get of a few keys needs no more memory than a get of one, and little more time. */
const smallGetKeysMax = 16
const routeBytes = 512
const routesMax = 4_096
/** What a server that has no room asks for. */
export const busyBackoffMs = 100

/**
 * What a small request may bring down on us: reads whose answers are pages. They begin only when their answer has room.
 * Not those that wait for others, as for a lock: these could wait for the room that the first ones hold.
 * @returns the largest answer, or 0 for a request whose answer is about as small as itself, or one value
 */
export function reservedBytes(name: RpcName, request: Requests[RpcName]): number {
  switch (name) {
    case 'RawScan': case 'RawExport': return pageBytes
    case 'RawBatchGet': case 'Query': return pageBytes
    case 'KvScan': case 'KvScanLock': case 'KvInspect': case 'KvBufferGet': case 'ListLockWaits': return pageBytes
    case 'KvGet': return (request as Requests['KvGet']).keys.length > smallGetKeysMax ? pageBytes : 0
    case 'ScanRegions': {
      const { limit } = request as Requests['ScanRegions']
      return (limit === 0 ? routesMax : Math.min(limit, routesMax)) * routeBytes
    }
    case 'ListPeers': return (request as Requests['ListPeers']).regionId === 0 ? routesMax * routeBytes : 0
    default: return 0
  }
}

/**
 * Values came for many gets at once, later than they were asked for, and the first of them have filled the connection's
 * share: the others are asked to come again. A swap has happened, so it cannot be.
 */
export function withoutValues(name: RpcName, result: RpcResult<RpcName>): RpcResult<RpcName> {
  if (!result.ok) return result
  const reason = 'responses are not being read'
  // Who asks for a lock again is told the same.
  const again = name === 'RawGet' || name === 'KvGet' || name === 'KvPessimisticLock' || name === 'KvCheckSecondaryLocks'
  if (again) return err({ kind: 'ServerIsBusy', reason, backoffMs: busyBackoffMs })
  return name === 'RawCas' ? err({ kind: 'Undetermined', reason: `${reason}: no memory is left for the previous value` }) : result
}

/** The bytes of the values in a response for which no memory was reserved. */
export function unreservedBytes(name: RpcName, result: RpcResult<RpcName>): number {
  if (!result.ok) return 0
  if (name === 'RawGet') return (result.value as Responses['RawGet']).value?.length ?? 0
  return name === 'KvGet' ? (result.value as Responses['KvGet']).rows.bytes.length : 0
}

/** Unreserved responses may bring the memory to this multiple of its budget. */
const overrunFactor = 4

export interface RoomLimits {
  /** Of all connections together. */
  readonly bytesMax: number
  /** Of one connection. */
  readonly shareBytesMax: number
}

/**
 * Memory for answers, of all connections: those that are not made yet (reserved) and those that are not read yet (unread).
 * Who holds something gets more only while it holds less than half of what is free (dynamic thresholds, Choudhury and
 * Hahne 1998): so however many do not read, some room is left for whoever comes next. The connections of a certificate
 * below admin also share a quota, and what they hold beyond it does not count against others.
 */
export class ResponseMemory {
  readonly #limits: RoomLimits
  readonly #quota: Quota
  #heldBytes = 0

  constructor(limits: RoomLimits) {
    this.#limits = limits
    this.#quota = new Quota(limits.bytesMax)
  }

  get heldBytes(): number { return this.#heldBytes }
  get shareBytesMax(): number { return this.#limits.shareBytesMax }
  get isFull(): boolean { return this.#freeBytes <= 0 }
  get #freeBytes(): number {
    const { bytesMax } = this.#limits
    return bytesMax - this.#heldBytes + Math.max(0, this.#quota.limited - shareOf(bytesMax))
  }

  /** @returns undefined unless the client's certificate is below admin. The connection closes it when it ends. */
  open(client: Client): Share | undefined { return isLimited(client) ? this.#quota.open(client) : undefined }

  /** Whether a large response without a reservation must be refused. */
  isOverrun(share: Share | undefined): boolean {
    return this.#heldBytes > overrunFactor * this.#limits.bytesMax || (share !== undefined && share.held > 0 && !share.allows(0))
  }

  /** @param own what the asking connection holds. @returns false: not now */
  tryTake(own: number, bytes: number, share?: Share): boolean {
    const free = this.#freeBytes
    const max = own === 0 ? free : Math.min(this.#limits.shareBytesMax, free / 2)
    if (own + bytes > max || share?.allows(bytes) === false) return false
    this.change(bytes, share)
    return true
  }

  /** What is held came to be more, or less. */
  change(bytes: number, share?: Share): void {
    this.#heldBytes += bytes
    share?.change(bytes)
  }
}
