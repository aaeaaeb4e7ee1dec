import type { Client, Share } from '../../common/flow/quota.js'
import { transportLimits } from '../limits.js'
import type { ServerParts } from '../incoming/server-parts.js'

type Budgets = Pick<ServerParts<never>, 'responseMemory' | 'requests' | 'needMemory'>

/** One connection's part of the server's memory for requests and responses. */
// Hot path: measure changes with bench get.
export class ConnectionMemory {
  readonly #budgets: Budgets
  /** The client's share of the request memory. Set once the client is identified; until then it can make no request. */
  #requests: Share | undefined
  #responses: Share | undefined
  /** The bytes reserved for responses that are being built. */
  #reservedBytes = 0
  unreadBytes = 0

  constructor(budgets: Budgets) {
    this.#budgets = budgets
  }

  admit(client: Client): void {
    this.#requests = this.#budgets.requests.open(client)
    this.#responses = this.#budgets.responseMemory.open(client)
    this.#responses?.change(this.unreadBytes)
  }

  /** Requests stay counted until they are answered, also after the connection has closed. */
  changeRequests(bytes: number): void {
    this.#requests?.change(bytes)
  }

  /** Why a request must not begin. @param writtenBytes  responses that have not been sent yet */
  busyReason(frameBytes: number, writtenBytes: number): string | undefined {
    const unreadBytes = this.unreadBytes + writtenBytes
    if (unreadBytes > transportLimits.unreadBytesBusy) return 'responses are not being read'
    if (unreadBytes > transportLimits.unreadBytesBusyWhenFull && this.#budgets.responseMemory.isFull) {
      return 'responses are unread while others wait'
    }
    return this.#requests?.allows(frameBytes) === false ? 'too many bytes of requests in flight' : undefined
  }

  /** Whether a response must be replaced by an error for lack of memory. @param bytes  the size of its values that have no reservation */
  isOutOfMemory(bytes: number): boolean {
    if (this.unreadBytes > 2 * transportLimits.unreadBytesBusy) return true
    if (bytes <= transportLimits.unreadBytesBusyWhenFull || !this.#budgets.responseMemory.isOverrun(this.#responses))
      return false
    this.#budgets.needMemory()
    return true
  }

  reserve(bytes: number): boolean {
    if (!this.#budgets.responseMemory.tryTake(this.#reservedBytes + this.unreadBytes, bytes, this.#responses))
      return false
    this.#reservedBytes += bytes
    return true
  }

  unreserve(bytes: number): void {
    this.#reservedBytes -= bytes
    this.#budgets.responseMemory.change(-bytes, this.#responses)
  }

  setUnread(bytes: number): void {
    if (bytes === this.unreadBytes) return
    this.#budgets.responseMemory.change(bytes - this.unreadBytes, this.#responses)
    this.unreadBytes = bytes
  }

  close(): void {
    this.unreserve(this.#reservedBytes)
    this.setUnread(0)
    this.#requests?.close()
    this.#responses?.close()
  }
}
