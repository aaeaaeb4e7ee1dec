import { msAtMinimumRate } from '../../common/flow/minimum-rate.js'
import { transportLimits } from '../limits.js'

/**
 * Measures how far a connection's reading of its responses has fallen behind the minimum rate. It counts checks, so a local pause is
 * not held against the client.
 */
export class Stall {
  /**
   * The client's own count of the bytes that it has read. A socket shows progress only in steps of megabytes. A false count gains
   * nothing, because it is capped at what was sent: the client could as well have read at that rate.
   */
  reportedBytes = 0
  #readBytes = 0
  #behindMs = 0

  /** Call it once per check interval. @returns the length of the stall in ms */
  sample(sentBytes: number, unreadBytes: number): number {
    const takenBytes = sentBytes - unreadBytes
    const reportedBytes = Math.min(this.reportedBytes, sentBytes)
    // Add both measures of progress. They advance separately, because the kernel accepts far more than the client has read.
    const readBytes = takenBytes + reportedBytes
    const lostMs = transportLimits.tickMs - msAtMinimumRate(readBytes - this.#readBytes)
    this.#behindMs = unreadBytes === 0 ? 0 : Math.max(0, this.#behindMs + lostMs)
    this.#readBytes = readBytes
    return this.#behindMs
  }
}
