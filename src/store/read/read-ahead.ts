import { assert } from '../../common/assert.js'
import type { ServerError } from '../../common/errors.js'
import { Stage, type RequestTrace } from '../../common/metrics/request-trace.js'
import type { Result } from '../../common/result.js'

/** The most bytes of a store's results that wait for their confirmation. A read beyond that runs after its confirmation. */
export const heldBytesMax = 16 << 20

type Respond<T> = (result: Result<T, ServerError>) => void

/** The size of the results that a store holds. */
export interface HeldBytes {
  bytes: number
}

/**
 * Holds the result of a read that runs during its confirmation.
 *
 *   reading ─┬─ result ─► held ─── confirm ─► responds
 *            ├─ confirm ─► confirmed ─ result ─► responds
 *            └─ discard, or a result that does not fit ─► discarded
 */
// Hot path: measure changes with bench get.
export class ReadAhead<T> {
  readonly #respond: Respond<T>
  readonly #bytesOf: (value: T) => number
  readonly #held: HeldBytes
  readonly #trace: RequestTrace | undefined
  #state: 'reading' | 'held' | 'confirmed' | 'discarded' = 'reading'
  #result: Result<T, ServerError> | undefined
  #bytes = 0

  constructor(respond: Respond<T>, bytesOf: (value: T) => number, held: HeldBytes, trace: RequestTrace | undefined) {
    this.#respond = respond
    this.#bytesOf = bytesOf
    this.#held = held
    this.#trace = trace
    trace?.continueAs(Stage.read)
  }

  readonly onResult: Respond<T> = result => {
    if (this.#state === 'confirmed') return this.#respond(result)
    if (this.#state !== 'reading') return
    const bytes = result.ok ? this.#bytesOf(result.value) : 0
    if (this.#held.bytes + bytes > heldBytesMax) return this.discard()
    this.#state = 'held'
    this.#trace?.enter(Stage.confirm)
    this.#result = result
    this.#held.bytes += this.#bytes = bytes
  }

  /** Responds, now or when the result is there. @returns false if the result was discarded, and the read must run again */
  confirm(): boolean {
    assert(this.#state !== 'confirmed', 'a read is confirmed once')
    if (this.#state === 'discarded') return false
    const result = this.#take()
    this.#state = 'confirmed'
    if (result !== undefined) this.#respond(result)
    return true
  }

  discard(): void {
    this.#take()
    this.#state = 'discarded'
    this.#trace?.enter(Stage.confirm)
  }

  #take(): Result<T, ServerError> | undefined {
    const result = this.#result
    this.#held.bytes -= this.#bytes
    this.#bytes = 0
    this.#result = undefined
    return result
  }
}
