import type { Ts } from '../../src/common/ids.js'
import type { KeyError } from '../../src/common/keys/key-error.js'
import type { ReadAt } from '../../src/mvcc/read.js'
import { bytesText } from '../../src/mvcc/text.js'
import type { Action, Decision, Outcome } from '../../src/txn/actions/decide.js'
import { ActionStore, tsAt } from './action-store.js'
import { World } from '../world.js'

/** What a client gets when the request or its answer is gone. It may still arrive. */
export type Reply<T> = T | 'lost'

/** One try at handling a request: false while others work on its keys. Answers when what it did is visible. */
type Attempt = (answer: (reply: unknown) => void) => boolean
export type Client<T> = Generator<Attempt, T, unknown>

interface Faults {
  readonly lost: number
  readonly doubled: number
  readonly dies: number
}

const meanDelayMs = 1.5
/** PD's physical time advances in steps of this size, so that many timestamps differ only in their logical part. */
const pdTickMs = 3

/**
 * Clients, a network that loses, doubles and reorders, and one store that takes a while to make visible what it has
 * decided. Delays are exponentially distributed, so each pending event is equally likely to come next, however long it has waited.
 */
export class ModelNetwork extends World {
  readonly store = new ActionStore()
  readonly #latched = new Set<string>()
  readonly #faults: Faults
  #physicalMs = 0
  #logical = 0
  #calm = false
  deaths = 0

  constructor(seed: number) {
    super(seed)
    const chance = (most: number): number => (this.below(3) === 0 ? 0 : this.random() * most)
    this.#faults = { lost: chance(0.15), doubled: chance(0.5), dies: chance(0.03) }
  }

  /** PD's next timestamp: dense, so that calculated commit timestamps meet it. */
  now(): Ts {
    const physicalMs = pdTickMs * Math.floor(this.nowMs / pdTickMs)
    if (physicalMs > this.#physicalMs) [this.#physicalMs, this.#logical] = [physicalMs, 0]
    return tsAt(physicalMs, this.#logical++)
  }

  /** From here on nobody dies and nothing is lost; what is under way still comes. */
  calm(): void {
    this.#calm = true
  }
  storm(): void {
    this.#calm = false
  }

  chance(probability: number): boolean {
    return !this.#calm && this.random() < probability
  }

  start(client: Client<void>): void {
    this.#resume(client, undefined)
  }

  run(): void {
    for (let steps = 0; this.step(); steps++) if (steps > 500_000) throw new Error('the clients come to no end')
  }

  #later(run: () => void): void {
    this.after(-meanDelayMs * Math.log(1 - this.random()), run)
  }

  #deliver(attempt: Attempt, answer: (reply: unknown) => void): void {
    this.#later(() => {
      if (!attempt(answer)) this.#deliver(attempt, answer)
    })
  }

  #resume(client: Client<void>, reply: unknown): void {
    if (this.chance(this.#faults.dies)) {
      this.deaths++
      return
    }
    const step = client.next(reply)
    if (!step.done) this.#send(client, step.value)
  }

  #send(client: Client<void>, attempt: Attempt): void {
    const isLost = this.chance(this.#faults.lost)
    const answerIsLost = isLost || this.chance(this.#faults.lost)
    const resume = (reply: unknown): void => {
      this.#later(() => {
        this.#resume(client, reply)
      })
    }
    const forget = (): void => {}
    if (!isLost) this.#deliver(attempt, answerIsLost ? forget : resume)
    if (this.chance(this.#faults.doubled)) this.#deliver(attempt, forget)
    if (answerIsLost) resume('lost')
  }

  *act<Request, Value>(action: Action<Request, Value>, request: Request): Client<Reply<Outcome<Value>>> {
    const keys = action.reads(request).map(read => bytesText(read.engineKey))
    return (yield answer => {
      if (keys.some(key => this.#latched.has(key))) return false
      const decision = this.store.decide(action, request)
      for (const key of keys) this.#latched.add(key)
      this.#later(() => {
        this.#apply(decision, keys)
        answer(decision.outcome)
      })
      return true
    }) as Reply<Outcome<Value>>
  }

  #apply(decision: Decision<unknown>, keys: readonly string[]): void {
    this.store.apply(decision)
    for (const key of keys) this.#latched.delete(key)
  }

  /** Values of keys at a timestamp, or the first error. */
  *read(keys: readonly Uint8Array[], at: ReadAt): Client<Reply<ReadonlyMap<string, string> | KeyError>> {
    return (yield answer => {
      const found = this.store.read({ ...at, kind: 'get', keys, bytesMax: Infinity })
      if ('kind' in found) answer(found)
      else
        answer(
          found.rows.find(row => row.error !== undefined)?.error ??
            new Map(found.rows.map(row => [bytesText(row.key), bytesText(row.value)])),
        )
      return true
    }) as Reply<ReadonlyMap<string, string> | KeyError>
  }
}
