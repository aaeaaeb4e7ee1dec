import { assert } from '../common/assert.js'
import { compareBytes } from '../common/encoding/bytes.js'
import type { LimitName } from '../common/flow/limits.js'
import { engineKeyOf } from '../rawkv/codec.js'
import type { RequestContext, RpcName, Requests, Responses } from '../wire/messages.js'
import { rowOf } from '../wire/requests.js'
import {
  givenMsOf,
  KarstError,
  LimitExceededError,
  PartialWriteError,
  TimeoutError,
  UndeterminedError,
} from './errors.js'
import { newProgress } from './progress.js'
import { withTimeLeft, type CallSettings, type Outcome } from './routing/region-call.js'
import type { Route } from './routing/route.js'
import type { Router } from './routing/router.js'
import { withBytes } from './flow/store-window.js'

/** The keys of one request, as indexes into the caller's list. */
export type Part = readonly number[]

export interface BatchShape<N extends RpcName> {
  readonly name: N
  /** Wire keys, in the caller's order. */
  readonly keys: readonly Uint8Array[]
  /** The bytes that a request carries for a key, apart from the key itself. */
  readonly valueBytes: (index: number) => number
  readonly request: (context: RequestContext, part: Part) => Requests[N]
  /** @returns how many keys at the start of the part the response covers; the rest are requested again */
  readonly take: (part: Part, value: Responses[N]) => number
  /** Called for each attempt of a write whose outcome is unknown. */
  readonly onUndetermined?: (part: Part) => void
  /** If set, a key without a cached route leaves the batch and is passed to this, so that the other keys do not wait for PD. */
  readonly onUnrouted?: (index: number) => void
}

/** Keys that one region held when they were looked up. `first` is an engine key and `last` a wire key. */
interface Group {
  readonly part: number[]
  readonly first: Uint8Array
  last: Uint8Array
}

/** The state of grouping a batch's keys into requests. Grouping pauses while a route is fetched from PD. */
interface Plan {
  readonly sorted: Part
  readonly groups: Group[]
  readonly done: () => void
}

/** Limits per request: large enough to amortize its overhead, and small enough not to delay others on the connection. */
export const requestKeysMax = 1024
export const requestBytesMax = 512 << 10

/**
 * Groups keys by region, sends to all regions concurrently, and regroups the keys of a region that has changed. A retry in one
 * region never repeats another's part. Keys are not kept in order, so a write must not contain a key twice. It uses callbacks,
 * because promises for each part would cost a small batch more than encoding its requests.
 */
// Hot path: measure changes with bench txn.
export class Batch<N extends RpcName> {
  readonly #router: Router
  readonly #shape: BatchShape<N>
  #settings: CallSettings
  readonly #deadlineMs: number
  readonly #failures: KarstError[] = []
  /** An attempt that was rerouted has an unknown outcome. */
  #mayHaveHappened = false
  #succeeded = 0
  #failed = 0
  /** Rejects the batch with an exception from the shape's callbacks. */
  #reject: (error: Error) => void = () => {}

  constructor(router: Router, shape: BatchShape<N>, settings: CallSettings) {
    this.#router = router
    this.#shape = shape
    this.#settings = settings
    this.#deadlineMs = router.nowMs + settings.timeoutMs
  }

  /** @throws KarstError. If some parts of a write succeeded, it is a PartialWriteError or an UndeterminedError. */
  run(): Promise<void> {
    return new Promise((resolve, reject) => {
      const { keys } = this.#shape
      if (keys.length === 0) return resolve()
      this.#reject = reject
      this.#split(
        keys.map((_, index) => index),
        () => {
          if (this.#failures.length === 0) resolve()
          else reject(this.#error(this.#failures[0]!))
        },
      )
    })
  }

  #error(first: KarstError): KarstError {
    const open = this.#failures.find(error => error.isUndetermined)
    if (open !== undefined && this.#succeeded > 0) {
      return new UndeterminedError(`part of a batch of ${this.#shape.keys.length} keys: ${open.message}`, {
        cause: open,
      })
    }
    if (open !== undefined) return open
    if (this.#mayHaveHappened) return new UndeterminedError(first.message, { cause: first })
    if (this.#settings.kind === 'read' || this.#succeeded === 0) return first
    return new PartialWriteError(this.#succeeded, this.#failed, 'keys', { cause: first })
  }

  #split(part: Part, done: () => void): void {
    const whole = this.#inOneRegion(part)
    if (whole !== undefined) return this.#send(whole, done)
    const { keys } = this.#shape
    const order = (left: number, right: number): number => compareBytes(keys[left]!, keys[right]!)
    const isSorted = part.every((index, at) => at === 0 || order(part[at - 1]!, index) <= 0)
    this.#plan({ sorted: isSorted ? part : [...part].sort(order), groups: [], done }, 0, undefined)
  }

  /** The fast path for keys in one cached region, which needs no sorting. */
  #inOneRegion(part: Part): Group | undefined {
    if (part.length > requestKeysMax) return undefined
    const { keys } = this.#shape
    const first = engineKeyOf(keys[part[0]!]!)
    const route = this.#router.find({ key: first, isBefore: false })
    if (route === undefined) return undefined
    let smallest = keys[part[0]!]!
    let last = smallest
    let bytes = 0
    for (const index of part) {
      const key = keys[index]!
      bytes += this.#bytesOf(index)
      if (compareBytes(key, smallest) < 0) smallest = key
      else if (compareBytes(key, last) > 0) last = key
      else continue
      if (!route.holds(key)) return undefined
    }
    if (bytes > requestBytesMax && part.length > 1) return undefined
    return { part: [...part], first: smallest === keys[part[0]!] ? first : engineKeyOf(smallest), last }
  }

  /** Groups the keys from position `from` on, and then sends all groups. @param located  the route of that key, if PD supplied it */
  #plan(plan: Plan, from: number, located: Route | undefined): void {
    const { sorted, groups } = plan
    let group: Group | undefined
    let bytes = 0
    let route = located
    for (let at = from; at < sorted.length; at++) {
      const index = sorted[at]!
      const key = this.#shape.keys[index]!
      const keyBytes = this.#bytesOf(index)
      const isHere = route?.holds(key) === true
      if (
        group === undefined ||
        !isHere ||
        group.part.length === requestKeysMax ||
        bytes + keyBytes > requestBytesMax
      ) {
        const first = engineKeyOf(key)
        if (!isHere) route = this.#router.find({ key: first, isBefore: false })
        if (route === undefined) {
          if (this.#shape.onUnrouted === undefined) return void this.#locate(plan, at, first).catch(this.#reject)
          this.#shape.onUnrouted(index)
          continue
        }
        groups.push((group = { part: [], first, last: key }))
        bytes = 0
      }
      group.part.push(index)
      group.last = key
      bytes += keyBytes
    }
    let left = groups.length
    if (left === 0) return plan.done()
    if (left > 1 && this.#settings.progress === undefined)
      this.#settings = { ...this.#settings, progress: newProgress() }
    const sent = (): void => {
      if (--left === 0) plan.done()
    }
    for (const one of groups) this.#send(one, sent)
  }

  async #locate(plan: Plan, at: number, key: Uint8Array): Promise<void> {
    let route: Route
    try {
      route = await this.#router.locate({ key, isBefore: false }, this.#left())
    } catch (error) {
      return this.#fail(plan.sorted, error, plan.done)
    }
    this.#plan(plan, at, route)
  }

  #send(group: Group, done: () => void): void {
    const { part, first, last } = group
    let settings: CallSettings
    try {
      settings = this.#settingsOf(part)
    } catch (error) {
      return this.#fail(part, error, done)
    }
    this.#router.request(
      this.#shape.name,
      { key: first, isBefore: false },
      (context, route) => (route.holds(last) ? this.#shape.request(context, part) : undefined),
      settings,
      outcome => {
        try {
          this.#take(group, outcome, done)
        } catch (error) {
          this.#reject(error as Error)
        }
      },
    )
  }

  #take({ part, first, last }: Group, outcome: Outcome<N>, done: () => void): void {
    if (outcome.kind === 'done') {
      const taken = this.#shape.take(part, outcome.value)
      assert(taken > 0 && taken <= part.length, 'an answer to a batch is about its first keys')
      this.#succeeded += taken
      return taken === part.length ? done() : this.#send({ part: part.slice(taken), first, last }, done)
    }
    if (outcome.kind === 'reroute') {
      this.#mayHaveHappened ||= outcome.mayHaveHappened
      return this.#split(part, done)
    }
    if (!isTooLarge(outcome.error) || part.length === 1) return this.#fail(part, outcome.error, done)
    const middle = part.length >>> 1
    // Send the halves one after the other, because each response may be as large as a frame.
    this.#send({ part: part.slice(0, middle), first, last }, () => {
      this.#send({ part: part.slice(middle), first, last }, done)
    })
  }

  #settingsOf(part: Part): CallSettings {
    const { name, onUndetermined } = this.#shape
    const { writes, priority } = rowOf(name)
    // Commits and rollbacks never wait, whatever their size.
    const bytes = writes && priority !== 'finishing' ? part.reduce((sum, index) => sum + this.#bytesOf(index), 0) : 0
    const settings = withBytes(this.#left(), bytes)
    return onUndetermined === undefined ? settings : { ...settings, onUndetermined: () => onUndetermined(part) }
  }

  #bytesOf(index: number): number {
    return this.#shape.keys[index]!.length + this.#shape.valueBytes(index)
  }

  #left(): CallSettings {
    const timeoutMs = Math.ceil(this.#deadlineMs - this.#router.nowMs)
    if (timeoutMs <= 0) throw new TimeoutError(givenMsOf(this.#settings), 'regions of a batch kept moving')
    return timeoutMs === this.#settings.timeoutMs ? this.#settings : withTimeLeft(this.#settings, timeoutMs)
  }

  #fail(part: Part, error: unknown, done: () => void): void {
    if (!(error instanceof KarstError)) throw error
    this.#failed += part.length
    this.#failures.push(error)
    done()
  }
}

/**
 * The limit errors after which a part is halved and retried. The size of a response, or of the locks that a request writes, is not known
 * in advance.
 */
const sizeLimits: ReadonlySet<string> = new Set<LimitName>(['responseBytesMax', 'frameBytesMax', 'entryBytesMax'])
const isTooLarge = (error: KarstError): boolean => error instanceof LimitExceededError && sizeLimits.has(error.limit)
