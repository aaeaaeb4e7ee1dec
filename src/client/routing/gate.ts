import type { Env } from '../../common/env.js'
import type { AbortListeners } from '../../transport/outgoing/abort-listeners.js'
import { withTimeLeft, type CallSettings } from './region-call.js'
import { Waits } from '../flow/waits.js'

/** Holds back a client's requests until a check has passed. A check that fails is run again for the next request. */
export class Gate {
  readonly #env: Env
  readonly #waits: Waits
  readonly #check: () => Promise<void>
  #checking: Promise<void> | undefined
  readonly #version: () => number
  #passedVersion: number | undefined

  /** @param version  the check is repeated whenever this changes */
  constructor(env: Env, aborts: AbortListeners, check: () => Promise<void>, version = (): number => 0) {
    this.#version = version
    this.#env = env
    this.#waits = new Waits(env, aborts)
    this.#check = check
  }

  get isOpen(): boolean {
    return this.#passedVersion === this.#version()
  }

  /** Resolves once the present version has passed the check, or rejects with the error of its check. */
  open(): Promise<void> {
    if (this.isOpen) return Promise.resolve()
    return (this.#checking ??= this.#checkPresentVersion().finally(() => {
      this.#checking = undefined
    }))
  }

  /** If the version changes during a check, neither its success nor its failure says anything about the new one. */
  async #checkPresentVersion(): Promise<void> {
    while (!this.isOpen) {
      const version = this.#version()
      try {
        await this.#check()
        this.#passedVersion = version
      } catch (error) {
        if (version === this.#version()) throw error
      }
    }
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
