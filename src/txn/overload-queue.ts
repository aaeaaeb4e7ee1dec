import type { Env } from '../common/env.js'

interface Waiting { readonly untilMs: number; readonly goOn: (hasRoom: boolean) => void }

const lookAgainMs = 10
/** Overload that lasts longer is the client's business: TiKV's clients go away for seconds then. */
const waitMsMax = 1_000

/** Commands that came, or are to be written, while the store has too much to do. Most often that is over in milliseconds. */
export class OverloadQueue {
  readonly #env: Env
  readonly #isBusy: () => boolean
  /** In the order in which they came. */
  readonly #waiting = new Set<Waiting>()
  #isLooking = false

  constructor(env: Env, isBusy: () => boolean) {
    this.#env = env
    this.#isBusy = isBusy
  }

  get count(): number { return this.#waiting.size }

  /** Of who begins to wait now. */
  end(): number { return this.#env.clock.monotonicMs() + waitMsMax }

  /** @param goOn  later, once: with room, perhaps, until it is `untilMs`; then without */
  wait(untilMs: number, goOn: (hasRoom: boolean) => void): void {
    this.#waiting.add({ untilMs, goOn })
    this.#lookSoon()
  }

  #lookSoon(): void {
    if (this.#isLooking) return
    this.#isLooking = true
    this.#env.setTimer(lookAgainMs, () => {
      this.#isLooking = false
      this.#look()
      if (this.#waiting.size > 0) this.#lookSoon()
    })
  }

  #look(): void {
    const nowMs = this.#env.clock.monotonicMs()
    // Who finds no room after all waits behind those who are here now.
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
