import type { ServerError } from '../../../common/errors.js'
import type { RequestTrace } from '../../../common/metrics/request-trace.js'
import type { Result } from '../../../common/result.js'
import type { WriteOptions } from '../../api.js'

export type WriteDone = (result: Result<readonly Uint8Array[], ServerError>) => void

export const noOptions: WriteOptions = {}

/** A client write, from admission until it is applied. */
export interface QueuedWrite {
  /** The write's records, which are released once they are in a Raft entry. */
  records: Uint8Array
  readonly bytes: number
  readonly version: number
  readonly done: WriteDone
  readonly options: WriteOptions
  readonly trace?: RequestTrace | undefined
}

/**
 * Counts the client writes of a store that may still be applied: queued, proposed, or committed but not visible. A write that
 * got `Undetermined` counts until it is *settled*, because its resources are not free before then.
 */
export class WriteLedger {
  #count = 0
  #bytes = 0

  get count(): number {
    return this.#count
  }
  get bytes(): number {
    return this.#bytes
  }

  begin(write: QueuedWrite): void {
    this.#count++
    this.#bytes += write.bytes
  }

  /** Settles a write and sends its final result. */
  end(write: QueuedWrite, result: Result<readonly Uint8Array[], ServerError>): void {
    this.settle(write)
    write.done(result)
  }

  /** Releases a write that is visible, or that this leader can no longer apply. */
  settle(write: QueuedWrite): void {
    this.#count--
    this.#bytes -= write.bytes
    write.options.onSettled?.()
  }
}
