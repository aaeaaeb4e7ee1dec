import type { Env } from '../../common/env.js'
import type { AbortWatch } from '../../transport/outgoing/abort-watch.js'
import { withTimeLeft } from '../routing/region-call.js'
import type { CallSettings } from '../routing/region-call.js'
import { Waits } from '../txn/waits.js'

/** Holds back a client's requests until a check has passed. A check that fails is run again for the next request. */
export class Gate {
  readonly #env: Env
  readonly #waits: Waits
  readonly #check: () => Promise<void>
  #checking: Promise<void> | undefined
  isOpen = false

  constructor(env: Env, aborts: AbortWatch, check: () => Promise<void>) {
    this.#env = env
    this.#waits = new Waits(env, aborts)
    this.#check = check
  }

  /** Rejects with the error of the check. */
  open(): Promise<void> {
    return (this.#checking ??= this.#check().then(
      () => {
        this.isOpen = true
      },
      (error: unknown) => {
        this.#checking = undefined
        throw error
      },
    ))
  }

  /** Like `open`, within the limits of a request. @returns its settings, with the time that is left */
  async pass(settings: CallSettings): Promise<CallSettings> {
    const { clock } = this.#env
    const { timeoutMs, givenMs, signal } = settings
    const atMs = clock.monotonicMs() + timeoutMs
    await this.#waits.within(this.open(), { atMs, timeoutMs, givenMs, signal }, 'the keyspace is still being checked')
    return withTimeLeft(settings, Math.max(1, Math.ceil(atMs - clock.monotonicMs())))
  }
}
