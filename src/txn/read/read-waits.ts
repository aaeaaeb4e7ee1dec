import { textKey } from '../../common/encoding/bytes.js'
import type { Env } from '../../common/env.js'
import type { Ts } from '../../common/ids.js'
import type { KeyError } from '../../common/keys/key-error.js'
import type { RpcResult } from '../../wire/messages.js'

type Respond = (result: RpcResult<'KvGet'>) => void

/** The longest total wait of a read. An older lock may be abandoned, and the client has to resolve it. */
export const readWaitMsMax = 250
/** The most reads that may wait for locks. Further reads return the Locked error at once. */
export const waitingReadsMax = 4_096

/**
 * Lets a get wait for an async commit that is in progress. Such a lock cannot be pushed, so the client could only back off, check the
 * transaction, resolve the lock and read again: three more requests and a Raft entry, racing the owner's own commit.
 */
export class ReadWaits {
  readonly #env: Env
  readonly #ageMs: (ts: Ts) => number
  readonly #byKey = new Map<string, Set<() => void>>()
  #count = 0

  /** @param ageMs  how long ago PD issued a timestamp */
  constructor(env: Env, ageMs: (ts: Ts) => number) {
    this.#env = env
    this.#ageMs = ageMs
  }

  /** Runs `read`, and again when the lock in its way is released. @param untilMs  monotonic */
  // Hot path: measure changes with bench client-go txn-10.
  run(read: (respond: Respond) => void, respond: Respond, untilMs: number): void {
    read(result => {
      if (!result.ok || result.value.errors.length === 0) return respond(result)
      const { errors } = result.value
      const [first] = errors
      const waitMs = Math.min(untilMs - this.#env.clock.monotonicMs(), ...errors.map(error => this.#patienceMs(error)))
      if (first?.kind !== 'Locked' || waitMs <= 0 || this.#count === waitingReadsMax) return respond(result)
      this.#wait(textKey(first.lock.key), waitMs, isReleased => {
        if (isReleased) this.run(read, respond, untilMs)
        else read(respond)
      })
    })
  }

  has(key: Uint8Array): boolean {
    return this.#count > 0 && this.#byKey.has(textKey(key))
  }

  onReleased(key: Uint8Array): void {
    if (this.#count > 0) for (const wake of this.#byKey.get(textKey(key)) ?? []) wake()
  }

  /** How much longer a read may wait for an async commit lock. The lock's age is that of its minCommitTs, which the prewrite set. */
  #patienceMs(error: KeyError): number {
    return error.kind === 'Locked' && error.lock.useAsyncCommit
      ? readWaitMsMax - this.#ageMs(error.lock.minCommitTs)
      : 0
  }

  #wait(name: string, waitMs: number, resume: (isReleased: boolean) => void): void {
    const waiters = this.#byKey.get(name) ?? new Set()
    const end = (isReleased: boolean): void => {
      timer.cancel()
      this.#count--
      waiters.delete(wake)
      if (waiters.size === 0) this.#byKey.delete(name)
      this.#env.defer(() => {
        resume(isReleased)
      })
    }
    const wake = (): void => {
      end(true)
    }
    const timer = this.#env.setTimer(waitMs, () => {
      end(false)
    })
    this.#byKey.set(name, waiters.add(wake))
    this.#count++
  }
}
