import type { Env } from '../../common/env.js'
import { transportLimits } from '../../transport/limits.js'
import { smallBytesMax } from '../../transport/segments/segment-sender.js'
import type { WaitCause } from '../../wire/queue-report.js'
import type { rowOf } from '../../wire/requests.js'
import { withoutFrames } from '../caller-stack.js'
import { givenMsOf, OverloadedError, type TimeLimit } from '../errors.js'
import { Fifo } from './fifo.js'
import { Lane } from './lane.js'
import { Rank, type Progress } from '../progress.js'

/** The settings of a call that choose its lane. */
export interface LaneChoice extends TimeLimit {
  /** Shared by the requests of one transaction, scan or batch. */
  readonly progress?: Progress | undefined
  /** The size of a large write's keys and values. See `withBytes`. */
  readonly bytes?: number | undefined
}

/** Marks a write as large, if it is. On a slow link, small requests overtake those above this size. */
export const withBytes = <Settings extends LaneChoice>(settings: Settings, bytes: number): Settings =>
  bytes > smallBytesMax ? { ...settings, bytes } : settings

/** The limit of requests in flight is just below a channel's own limit, which leaves room for pings. */
const inFlightMax = transportLimits.requestsInFlightMax - 384
/** However patient a client is, it keeps no more work than this at a store, where other clients' requests wait behind it. */
const requestTargetMsMax = 500
/** In a flood of failures, only one in this time gets a stack. The client would otherwise have no time left for the responses. */
const stackEveryMs = 100
/** For how long a slow response or a refusal describes the store. */
const recentMs = 1_000

/**
 * Limits the requests in flight to one store. Further calls wait in order, each until its own deadline. If they retried with a
 * back-off instead, the retries of a large burst would keep the event loop from reading the responses.
 *
 * Reads and writes first pass a lane, whose window adapts to the store's load. They share one, because they share the store's event
 * loop. Work that waits for something else must not hold up a get, so push-down queries and large writes have lanes of their own, and
 * reads change to another while only writes are slow.
 */
export class StoreWindow {
  readonly #waiting = new Fifo<() => void>()
  readonly #requests: Lane
  readonly #queries: Lane
  readonly #largeWrites: Lane
  readonly #reads: Lane
  /** When a request last waited long for anything but a write, and whether only writes have been slow for a while since. */
  #readsSlowAtMs = -Infinity
  #areOnlyWritesSlow = false
  #roundMs = Infinity
  #roundAtMs = -Infinity
  #refusal: { readonly reason: string; readonly atMs: number } | undefined
  #inFlight = 0
  #stackAtMs = -Infinity

  constructor(env: Env) {
    this.#requests = new Lane(env, inFlightMax, requestTargetMsMax)
    this.#queries = new Lane(env, inFlightMax, Infinity)
    this.#largeWrites = new Lane(env, inFlightMax, Infinity)
    this.#reads = new Lane(env, inFlightMax, requestTargetMsMax)
  }

  get inFlight(): number {
    return this.#inFlight
  }
  get isFull(): boolean {
    return this.#inFlight >= inFlightMax
  }

  /** @returns undefined for watches, heartbeats, bulk work and an operator's commands, which no window limits */
  laneOf(row: ReturnType<typeof rowOf>, call: LaneChoice, nowMs: number): Lane | undefined {
    if (row.priority === 'exempt' || row.priority === 'background' || row.isKeepAlive === true) return undefined
    if (row.usesWorkers === true) return this.#queries
    if (row.writes) return call.bytes === undefined ? this.#requests : this.#largeWrites
    if (!this.#areOnlyWritesSlow) return this.#requests
    // A transaction's reads are wasted if its writes then fail.
    const mayFail = this.#requests.hasQueuedAbove(Rank.high) || this.#requests.sheds(givenMsOf(call), nowMs)
    return call.progress !== undefined && mayFail ? this.#requests : this.#reads
  }

  /** Whether the lane's window follows only its writes. Quick reads between them would hide their wait. */
  ignoresReads(lane: Lane): boolean {
    return this.#areOnlyWritesSlow && lane === this.#requests
  }

  /**
   * Records a raw read's time in the store. @returns the shortest recent one, which stands for the round trip between replicas that
   * each of them waits for. That wait is no sign of load.
   */
  roundMsAfter(serverMs: number, nowMs: number): number {
    if (serverMs > this.#roundMs && nowMs - this.#roundAtMs < recentMs) return this.#roundMs
    this.#roundAtMs = nowMs
    return (this.#roundMs = serverMs)
  }

  /** Records what a slow request has waited for. */
  onSlow(lane: Lane, cause: WaitCause, nowMs: number): void {
    if (lane !== this.#requests && lane !== this.#reads) return
    if (cause !== 'write') this.#readsSlowAtMs = nowMs
    this.#areOnlyWritesSlow = nowMs - this.#readsSlowAtMs > recentMs
  }

  onRefusal(lane: Lane, reason: string, nowMs: number): void {
    this.#refusal = { reason, atMs: nowMs }
    this.onSlow(lane, 'admission', nowMs)
  }

  /** Why the store has refused a request for overload, if it has just done so. */
  refusalAt(nowMs: number): string | undefined {
    return this.#refusal !== undefined && nowMs - this.#refusal.atMs < recentMs ? this.#refusal.reason : undefined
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
