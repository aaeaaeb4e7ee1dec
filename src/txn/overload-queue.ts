import type { Env } from '../common/env.js'

interface Waiting {
  readonly untilMs: number
  readonly goOn: (hasCapacity: boolean) => void
}

const recheckMs = 10
/** How long a command waits out an overload before it fails. Failing at once would make TiKV's clients back off for seconds. */
const waitMsMax = 1_000

/** Holds commands and their writes while the store is overloaded, which usually lasts only milliseconds. */
export class OverloadQueue {
  readonly #env: Env
  readonly #isBusy: () => boolean
  /** The waiting commands, in arrival order. */
  readonly #waiting = new Set<Waiting>()
  #isCheckScheduled = false

  constructor(env: Env, isBusy: () => boolean) {
    this.#env = env
    this.#isBusy = isBusy
  }

  get count(): number {
    return this.#waiting.size
  }

  /** The deadline for a wait that begins now. */
  end(): number {
    return this.#env.clock.monotonicMs() + waitMsMax
  }

  /** @param goOn  called once, later: with true if the store seems to have capacity, or with false at `untilMs` */
  wait(untilMs: number, goOn: (hasCapacity: boolean) => void): void {
    this.#waiting.add({ untilMs, goOn })
    this.#scheduleCheck()
  }

  #scheduleCheck(): void {
    if (this.#isCheckScheduled) return
    this.#isCheckScheduled = true
    this.#env.setTimer(recheckMs, () => {
      this.#isCheckScheduled = false
      this.#check()
      if (this.#waiting.size > 0) this.#scheduleCheck()
    })
  }

  #check(): void {
    const nowMs = this.#env.clock.monotonicMs()
    // Visit only the current waiters. One that is rejected again joins the end of the queue.
    let left = this.#waiting.size
    for (const one of this.#waiting) {
      if (left-- === 0) return
      const isLate = nowMs >= one.untilMs
      if (!isLate && this.#isBusy()) return
      this.#waiting.delete(one)
      one.goOn(!isLate)
    }
  }
}
