import type { Env } from '../common/env.js'
import { driftShare, leaseMsMax, type RaftTiming } from './timing.js'
import type { GuardRecord } from './types.js'

const recordBytes = 8

/**
 * The vote guard that a process reports to its leaders, whose leases then rely on it. The promise must outlive the
 * process, which may restart with a shorter guard. So the longest guard that may still be running is kept on disk: a
 * longer guard is recorded before it is reported, and a shorter one only after the earlier guard has run out.
 */
export class VoteGuard {
  readonly timing: RaftTiming
  /** The longest lease that this guard protects, on the leader's clock. */
  readonly reportedMs: number
  readonly #env: Pick<Env, 'clock' | 'setTimer'>
  readonly #record: GuardRecord
  /** The guard to record. It is capped at what the longest lease needs, so that a mistaken setting is soon undone. */
  readonly #recordedMs: number
  readonly #earlierMs: number
  readonly #earlierEndsAtMs: number
  #isDurable: boolean

  constructor(env: Pick<Env, 'clock' | 'setTimer'>, timing: RaftTiming, record: GuardRecord) {
    const { stored } = record
    this.timing = timing
    this.reportedMs = Math.max(1, Math.floor(timing.guardMs * driftShare))
    this.#env = env
    this.#record = record
    this.#recordedMs = Math.min(timing.guardMs, leaseMsMax / driftShare)
    this.#earlierMs =
      stored?.length === recordBytes ? new DataView(stored.buffer, stored.byteOffset).getFloat64(0, true) : 0
    this.#earlierEndsAtMs = env.clock.monotonicMs() + this.#earlierMs
    this.#isDurable = this.#earlierMs >= this.#recordedMs
  }

  /** Whether the record covers the guard. Until it does, followers do not respond to their leaders. */
  get isDurable(): boolean {
    return this.#isDurable
  }

  /**
   * The ticks for which the guard of an earlier process may still protect a lease. It applies to every group, because a
   * replica that the earlier process had only in memory may be created again.
   */
  get earlierTicksLeft(): number {
    const leftMs = this.#earlierEndsAtMs - this.#env.clock.monotonicMs()
    return leftMs > 0 ? Math.ceil(leftMs / this.timing.tickMs) + 1 : 0
  }

  /** Updates the record, if the guard has changed. @param guarded  wraps work that runs from a timer */
  start(guarded: (run: () => void) => void): void {
    if (!this.#isDurable) this.#write()
    else if (this.#earlierMs > this.#recordedMs) {
      this.#env.setTimer(this.#earlierMs, () => {
        guarded(() => {
          this.#write()
        })
      })
    }
  }

  #write(): void {
    const bytes = new Uint8Array(recordBytes)
    new DataView(bytes.buffer).setFloat64(0, this.#recordedMs, true)
    this.#record.write(bytes, () => {
      this.#isDurable = true
    })
  }
}
