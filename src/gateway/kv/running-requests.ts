import type { Caller } from '../grpc/call.js'

/** What a request costs beside its bytes. */
const overheadBytes = 4 << 10

/** The memory of the requests that a store is running, for all clients together. */
export class RunningRequests {
  readonly #bytesMax: number
  #bytes = 0

  constructor(bytesMax: number) { this.#bytesMax = bytesMax }

  /** @returns false: there is no memory for the request or its response. Otherwise call `leave`. */
  enter({ bytes, claim }: Caller): boolean {
    if (this.#bytes + bytes + overheadBytes > this.#bytesMax || claim?.isRefused === true) return false
    this.#bytes += bytes + overheadBytes
    return true
  }

  leave({ bytes }: Caller): void { this.#bytes -= bytes + overheadBytes }
}
