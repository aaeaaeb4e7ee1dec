import type { Env } from '../../common/env.js'
import { transportLimits } from '../../transport/limits.js'
import type { RpcName } from '../../wire/messages.js'
import type { Priority } from '../../common/flow/priority.js'
import { withoutFrames } from '../caller-stack.js'
import { OverloadedError } from '../errors.js'
import { Fifo } from './fifo.js'
import { Lane } from './lane.js'

/** The limit of requests in flight is just below a channel's own limit, which leaves room for pings. */
const inFlightMax = transportLimits.requestsInFlightMax - 384
/** However patient a client is, it keeps no more work than this at a store, where other clients' requests wait behind it. */
const requestTargetMsMax = 500
/** In a flood of failures, only one in this time gets a stack. The client would otherwise have no time left for the responses. */
const stackEveryMs = 100

/**
 * Limits the requests in flight to one store. Further calls wait in order, each until its own deadline. If they retried with a
 * back-off instead, the retries of a large burst would keep the event loop from reading the responses.
 *
 * Reads and writes first pass a lane, whose window adapts to the store's load. Push-down queries have their own, because they queue
 * for the store's workers and may take seconds, which must not hold up a get.
 */
export class StoreWindow {
  readonly #waiting = new Fifo<() => void>()
  readonly #requests: Lane
  readonly #queries: Lane
  #inFlight = 0
  #stackAtMs = -Infinity

  constructor(env: Env) {
    this.#requests = new Lane(env, inFlightMax, requestTargetMsMax)
    this.#queries = new Lane(env, inFlightMax, Infinity)
  }

  get inFlight(): number {
    return this.#inFlight
  }
  get isFull(): boolean {
    return this.#inFlight >= inFlightMax
  }

  /** @returns undefined for watches, bulk work and an operator's commands, whose response time says nothing about the load */
  laneOf(name: RpcName, priority: Priority): Lane | undefined {
    if (priority === 'exempt' || priority === 'background') return undefined
    return name === 'Query' ? this.#queries : this.#requests
  }

  overloadedError(nowMs: number, ...fields: ConstructorParameters<typeof OverloadedError>): OverloadedError {
    if (nowMs - this.#stackAtMs < stackEveryMs) return withoutFrames(() => new OverloadedError(...fields))
    this.#stackAtMs = nowMs
    return new OverloadedError(...fields)
  }

  /** @param resume  called when a slot is free; it need not use the slot */
  wait(resume: () => void): void {
    this.#waiting.push(resume)
  }

  enter(): void {
    this.#inFlight++
  }

  leave(): void {
    this.#inFlight--
    while (!this.isFull) {
      const resume = this.#waiting.shift()
      if (resume === undefined) return
      resume()
    }
  }
}
