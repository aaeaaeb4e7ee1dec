import { assert } from '../../common/assert.js'
import { UndeterminedError, type KarstError } from '../errors.js'

/**
 * When a request may be retried. A `read`: always. A `write`: only if it was definitely not applied. An `idempotentWrite`: also when
 * its outcome is unknown.
 */
export type CallKind = 'read' | 'write' | 'idempotentWrite'

/**
 * What a call waits for in the client. No attempt is in flight, so its deadline, its signal or the client's close may end it.
 * - `locating`, `connecting`: a route, or a connection to the store.
 * - `following`: the first request of its transaction or batch, which is queued.
 * - `queued`, `windowFull`: a place in a lane, or among all requests to the store.
 * - `refused`: the pause before it fails for overload.
 * - `backingOff`: the pause before a retry.
 */
export type Wait = 'locating' | 'connecting' | 'following' | 'queued' | 'windowFull' | 'refused' | 'backingOff'

/**
 * The state of a RegionCall, which decides whether a failed write is undetermined.
 *
 * ```
 *   a Wait ◄──► running ◄──► sent
 *                  ▼
 *               finished
 * ```
 *
 * Only a running call sends or finishes, so it has at most one attempt in flight, and never ends before it knows that attempt's
 * result. Whatever comes from outside passes `resumes` or `interrupts`, which ignore an event that is late or repeated. So only a bug in
 * RegionCall can fail an assertion.
 */
export class CallState {
  readonly #kind: CallKind
  #phase: 'running' | Wait | 'sent' | 'finished' = 'running'
  #mayHaveHappened = false

  constructor(kind: CallKind) {
    this.#kind = kind
  }

  /** An attempt of a write has an unknown outcome. No later attempt takes that back. */
  get mayHaveHappened(): boolean {
    return this.#mayHaveHappened
  }

  wait(wait: Wait): void {
    this.#leaveRunning(wait)
  }

  send(): void {
    assert(!this.#mayHaveHappened || this.#kind === 'idempotentWrite', 'a write that may have happened is not repeated')
    this.#leaveRunning('sent')
  }

  finish(): void {
    this.#leaveRunning('finished')
  }

  #leaveRunning(phase: Wait | 'sent' | 'finished'): void {
    assert(this.#phase === 'running', 'only a running call waits, sends or finishes')
    this.#phase = phase
  }

  /** What the call has waited for has happened. @returns false if it no longer waits for that, and must do nothing */
  resumes(from: Wait | 'sent'): boolean {
    if (this.#phase !== from) return false
    this.#phase = 'running'
    return true
  }

  /** The signal or the client's close wants to end the call. @returns false if it must go on; its next attempt then notices the cause */
  interrupts(): boolean {
    return this.#phase !== 'running' && this.expires()
  }

  /** Like `interrupts`, for the deadline. That comes from a timer, so a call that is still running then has thrown, and must end too. */
  expires(): boolean {
    if (this.#phase === 'sent' || this.#phase === 'finished') return false
    this.#phase = 'running'
    return true
  }

  /** Records that the last attempt may have been executed. @returns whether the call may be retried */
  onUnknownOutcome(): boolean {
    assert(this.#phase === 'running', 'the result of an attempt is handled by a running call')
    if (this.#kind !== 'read') this.#mayHaveHappened = true
    return this.#kind !== 'write'
  }

  /** The error to report for a call that fails with `error`. */
  errorFor(error: KarstError): KarstError {
    if (!this.#mayHaveHappened || error.isUndetermined) return error
    return new UndeterminedError(error.message, { cause: error })
  }
}
