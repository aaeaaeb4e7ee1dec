import { Quota, shareOf, type Client } from '../../common/flow/quota.js'
import type { Caller } from '../grpc/call.js'

type Sender = Omit<Caller, 'hints'>

/** The memory that a running request counts for, in addition to its encoded size. */
const overheadBytes = 4 << 10

/** The memory of the requests that a store is running, for all clients together. */
export class RunningRequests {
  readonly #quota: Quota
  #heldBytes = 0

  constructor(bytesMax: number) {
    this.#quota = new Quota(bytesMax)
  }

  /** @returns false: there is no memory for the request or its response. Otherwise call `leave`. */
  enter(caller: Sender): boolean {
    return (
      caller.claim?.isRefused !== true && this.#quota.take(caller.call ?? caller, this.#bytesOf(caller)) !== undefined
    )
  }

  leave(caller: Sender): void {
    this.#quota.release(caller.call ?? caller, this.#bytesOf(caller))
  }

  /** Reserves memory for commands that wait as bytes (held-commands.ts). @returns false: there is none */
  hold(client: Client, bytes: number): boolean {
    if (this.#quota.take(client, bytes) === undefined) return false
    this.#heldBytes += bytes
    return true
  }

  releaseHeld(client: Client, bytes: number): void {
    this.#quota.release(client, bytes)
    this.#heldBytes -= bytes
  }

  /** How much of their limit the held commands use. That is half of the memory, and less while running requests need it. */
  get heldFraction(): number {
    const { max, total } = this.#quota
    return Math.max(this.#heldBytes / (max / 2), total / ((3 / 4) * max))
  }

  /**
   * Whether a lane that holds that many bytes should take no more. It may have a share of what the others leave, so the largest lanes
   * refuse first. The last sixteenth of the limit is for small lanes.
   */
  isFullFor(laneBytes: number): boolean {
    const bytesMax = this.#quota.max / 2
    return laneBytes > bytesMax / 128 && laneBytes >= shareOf(laneBytes + (15 / 16 - this.heldFraction) * bytesMax)
  }

  /** Whether a stream with that many running commands should hold its others. A light stream need not, whatever the rest use. */
  isScarceFor(commands: number): boolean {
    const { max, total } = this.#quota
    return total - this.#heldBytes > max / 3 && commands * overheadBytes > max / 512
  }

  /** TiKV's clients cannot send a smaller request, so one of any size must fit. */
  #bytesOf(caller: Sender): number {
    return Math.min(caller.bytes, Math.floor((3 / 4) * this.#quota.max)) + overheadBytes
  }
}
