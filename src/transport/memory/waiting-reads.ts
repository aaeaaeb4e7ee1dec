import type { NamedRow } from '../../wire/requests.js'
import { transportLimits } from '../limits.js'

/** A large read that has not started. Its frame is a copy, so that it does not keep its whole message alive. */
export interface WaitingRead {
  readonly row: NamedRow
  readonly id: number
  readonly frame: Uint8Array
  readonly reserveBytes: number
  readonly arrivedAtMs: number
}

/** The waiting large reads of one connection, in arrival order. */
export class WaitingReads {
  #reads = new Map<number, WaitingRead>()
  #bytes = 0

  get size(): number {
    return this.#reads.size
  }
  get bytes(): number {
    return this.#bytes
  }

  /** @returns false if the queue is full or already has this id */
  push(read: WaitingRead): boolean {
    const { largeWaitingMax, largeWaitingBytesMax } = transportLimits
    if (this.#reads.size >= largeWaitingMax || this.#bytes + read.frame.length > largeWaitingBytesMax) return false
    if (this.#reads.has(read.id)) return false
    this.#reads.set(read.id, read)
    this.#bytes += read.frame.length
    return true
  }

  first(): WaitingRead | undefined {
    for (const read of this.#reads.values()) return read
    return undefined
  }

  /** @returns whether the read was waiting, in which case it will never start */
  delete(id: number): boolean {
    const read = this.#reads.get(id)
    if (read === undefined) return false
    this.#bytes -= read.frame.length
    return this.#reads.delete(id)
  }

  clear(): void {
    this.#reads = new Map()
    this.#bytes = 0
  }
}
