import type { Env, Timer } from '../../common/env.js'

/** How long a round waits for the one before it, and a heartbeat for the response to the one before it. */
export const roundGapMs = 5

/**
 * Numbers the leader's ReadIndex rounds, and decides when requests get one. Requests that arrive while a round is in flight share the
 * next, which begins when that one is confirmed or is `roundGapMs` old. So load makes rounds larger and not more frequent, and between
 * distant members several are in flight.
 *
 * Time decides only when a round is sent. Whether it confirms a request depends on its number alone.
 */
export class RoundPacer {
  readonly #env: Env
  readonly #wake: () => void
  /** The numbers of the latest round that began, and of the latest that a quorum confirmed. */
  begun = 0
  confirmed = 0
  #wanted = 0
  #begunAtMs = -Infinity
  /** Whether a follower was left out of the latest round. If that follower turns out to be needed, another round follows. */
  #isPartial = false
  /** When each follower was sent a round on demand, until it next responds. */
  readonly #sentAtMs = new Map<number, number>()
  #timer: Timer | undefined

  /** @param wake  called when `isDue` may have changed by the passing of time */
  constructor(env: Env, wake: () => void) {
    this.#env = env
    this.#wake = wake
  }

  /** @returns the number of the first round that begins after this call */
  want(): number {
    return (this.#wanted = this.begun + 1)
  }

  /** Whether a round should begin now. If one should later, `wake` is called then. */
  isDue(): boolean {
    if (this.#wanted <= (this.#isPartial ? this.confirmed : this.begun)) return false
    const leftMs = this.#begunAtMs + roundGapMs - this.#env.clock.monotonicMs()
    if (this.confirmed === this.begun || leftMs <= 0) return true
    this.#timer ??= this.#env.setTimer(Math.ceil(leftMs), () => {
      this.#timer = undefined
      this.#wake()
    })
    return false
  }

  onBegin(round: number): void {
    this.begun = round
    this.#begunAtMs = this.#env.clock.monotonicMs()
    this.#isPartial = false
  }

  /** Whether to send the latest round to this follower. A slow or distant one is not flooded at the pace of a near one. */
  admits(memberId: number): boolean {
    const isAdmitted = (this.#sentAtMs.get(memberId) ?? -Infinity) + roundGapMs <= this.#begunAtMs
    if (isAdmitted) this.#sentAtMs.set(memberId, this.#begunAtMs)
    else this.#isPartial = true
    return isAdmitted
  }

  onResponse(memberId: number): void {
    this.#sentAtMs.delete(memberId)
  }

  stop(): void {
    this.#timer?.cancel()
  }
}
