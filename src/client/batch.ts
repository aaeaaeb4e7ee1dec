import { assert } from '../common/assert.js'
import { compareBytes } from '../common/bytes.js'
import type { LimitName } from '../common/limits.js'
import { regionContains } from '../common/region.js'
import { engineKeyOf } from '../rawkv/codec.js'
import type { RequestContext, RpcName, Requests, Responses } from '../wire/messages.js'
import { KarstError, LimitExceededError, PartialWriteError, TimeoutError, UndeterminedError } from './errors.js'
import type { CallSettings } from './region-call.js'
import type { Route } from './region-cache.js'
import type { Router } from './router.js'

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
}

/** Keys that one region held when they were looked up; [first, last] are engine keys around all of them. */
interface Group {
  readonly part: number[]
  readonly first: Uint8Array
  last: Uint8Array
}

/** One request of a batch: large enough to be cheap, small enough not to hold up what shares the connection. */
export const requestKeysMax = 1024
export const requestBytesMax = 512 << 10

/**
 * Splits keys by region, asks all regions at once, and splits again what a region no longer holds: one region's trouble
 * never repeats another's part. Order between keys is not kept, so a key must not come twice in a write.
 */
export class Batch<N extends RpcName> {
  readonly #router: Router
  readonly #shape: BatchShape<N>
  readonly #settings: CallSettings
  readonly #deadlineMs: number
  readonly #failures: KarstError[] = []
  /** An attempt that was planned anew has an open outcome. */
  #mayHaveHappened = false
  #succeeded = 0
  #failed = 0

  constructor(router: Router, shape: BatchShape<N>, settings: CallSettings) {
    this.#router = router
    this.#shape = shape
    this.#settings = settings
    this.#deadlineMs = router.nowMs + settings.timeoutMs
  }

  /** @throws KarstError; of writes PartialWriteError or UndeterminedError when some parts succeeded */
  async run(): Promise<void> {
    const { length } = this.#shape.keys
    if (length === 0) return
    await this.#split(this.#shape.keys.map((_, index) => index))
    const [first] = this.#failures
    if (first === undefined) return
    const open = this.#failures.find(error => error.isUndetermined)
    if (open !== undefined && this.#succeeded > 0) {
      throw new UndeterminedError(`part of a batch of ${length} keys: ${open.message}`, { cause: open })
    }
    if (open !== undefined) throw open
    if (this.#mayHaveHappened) throw new UndeterminedError(first.message, { cause: first })
    if (this.#settings.kind === 'read' || this.#succeeded === 0) throw first
    throw new PartialWriteError(this.#succeeded, this.#failed, 'keys', { cause: first })
  }

  async #split(part: Part): Promise<void> {
    const whole = this.#inOneRegion(part)
    if (whole !== undefined) return this.#send(whole)
    let groups: Group[]
    try {
      groups = await this.#plan(part)
    } catch (error) {
      this.#fail(part, error)
      return
    }
    await Promise.all(groups.map(group => this.#send(group)))
  }

  /** The usual case, for which nothing is sorted and only two keys are encoded. */
  #inOneRegion(part: Part): Group | undefined {
    if (part.length > requestKeysMax) return undefined
    const { keys } = this.#shape
    let smallest = keys[part[0]!]!
    let largest = smallest
    let bytes = 0
    for (const index of part) {
      const key = keys[index]!
      bytes += this.#bytesOf(index)
      if (compareBytes(key, smallest) < 0) smallest = key
      else if (compareBytes(key, largest) > 0) largest = key
    }
    if (bytes > requestBytesMax && part.length > 1) return undefined
    const first = engineKeyOf(smallest)
    const last = engineKeyOf(largest)
    const route = this.#router.find({ key: first, isBefore: false })
    return route !== undefined && regionContains(route.region, last) ? { part: [...part], first, last } : undefined
  }

  async #plan(part: Part): Promise<Group[]> {
    const { keys } = this.#shape
    const groups: Group[] = []
    let group: Group | undefined
    let bytes = 0
    let route: Route | undefined
    for (const index of [...part].sort((left, right) => compareBytes(keys[left]!, keys[right]!))) {
      const key = engineKeyOf(keys[index]!)
      const isHere = route !== undefined && regionContains(route.region, key)
      if (!isHere) {
        const place = { key, isBefore: false }
        route = this.#router.find(place) ?? await this.#router.locate(place, this.#left())
      }
      const keyBytes = this.#bytesOf(index)
      if (group === undefined || !isHere || group.part.length === requestKeysMax || bytes + keyBytes > requestBytesMax) {
        group = { part: [], first: key, last: key }
        bytes = 0
        groups.push(group)
      }
      group.part.push(index)
      group.last = key
      bytes += keyBytes
    }
    return groups
  }

  async #send(group: Group): Promise<void> {
    const { part, first, last } = group
    let settings: CallSettings
    try {
      settings = this.#left()
    } catch (error) {
      return this.#fail(part, error)
    }
    const outcome = await this.#router.call(this.#shape.name, { key: first, isBefore: false },
      (context, route) => regionContains(route.region, last) ? this.#shape.request(context, part) : undefined, settings)
    if (outcome.kind === 'done') {
      const taken = this.#shape.take(part, outcome.value)
      assert(taken > 0 && taken <= part.length, 'an answer to a batch is about its first keys')
      this.#succeeded += taken
      return taken === part.length ? undefined : this.#send({ part: part.slice(taken), first, last })
    }
    if (outcome.kind === 'reroute') {
      this.#mayHaveHappened ||= outcome.mayHaveHappened
      return this.#split(part)
    }
    if (isTooLarge(outcome.error) && part.length > 1) {
      const middle = part.length >>> 1
      // One half after the other: each response may be as large as a frame.
      await this.#send({ part: part.slice(0, middle), first, last })
      return this.#send({ part: part.slice(middle), first, last })
    }
    this.#fail(part, outcome.error)
  }

  #bytesOf(index: number): number { return this.#shape.keys[index]!.length + this.#shape.valueBytes(index) }

  #left(): CallSettings {
    const timeoutMs = Math.ceil(this.#deadlineMs - this.#router.nowMs)
    if (timeoutMs <= 0) throw new TimeoutError(this.#settings.timeoutMs, 'regions of a batch kept moving')
    return timeoutMs === this.#settings.timeoutMs ? this.#settings : { ...this.#settings, timeoutMs }
  }

  #fail(part: Part, error: unknown): void {
    if (!(error instanceof KarstError)) throw error
    this.#failed += part.length
    this.#failures.push(error)
  }
}

/** The size of a response, or of the locks that a request writes, is not known in advance. Fewer keys make either smaller. */
const sizeLimits: ReadonlySet<string> = new Set<LimitName>(['responseBytesMax', 'frameBytesMax', 'entryBytesMax'])
const isTooLarge = (error: KarstError): boolean => error instanceof LimitExceededError && sizeLimits.has(error.limit)
