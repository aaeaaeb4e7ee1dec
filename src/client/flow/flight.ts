import type { Env, Timer } from '../../common/env.js'
import type { ServerError } from '../../common/errors.js'
import type { CallResult, RpcChannel } from '../../transport/api.js'
import type { Requests, RpcName } from '../../wire/messages.js'
import type { QueueReport } from '../../wire/queue-report.js'
import { rowOf } from '../../wire/requests.js'
import type { Lane } from './lane.js'
import type { Rank } from '../progress.js'
import type { StoreWindow } from './store-window.js'

type Busy = Extract<ServerError, { kind: 'ServerIsBusy' }>

/** A refused request keeps its place for the store's estimated wait, within these bounds. That limits the rate of retries. */
const refusedPlaceMs = { least: 20, most: 250 }
const lockPlaceMsMin = 20
/** A few large writes fill their lane, so one that may wait for a lock keeps its bytes only this long once it has been sent. */
const lockBytesMsMax = 50

/** Whether a server refused a request because it is overloaded. ServerIsBusy also has other causes, such as a start or a merge. */
export const isOverload = (error: ServerError): error is Busy & { readonly estimatedWaitMs: number } =>
  error.kind === 'ServerIsBusy' && error.estimatedWaitMs !== undefined

/** Whether a store may keep the request in the queue of a lock. */
export const mayWaitForLock = (name: RpcName, request: Requests[RpcName]): boolean =>
  rowOf(name).waitsForLocks === true && ((request as Requests['KvFlush']).waitMs ?? 0) > 0

/**
 * A store with a backlog also reads its socket late, and cannot report that. So the unreported time counts too, up to as much again.
 * @param report  absent if the response has none
 * @param observedMs  the response time without the round trip
 */
function serverMsOf(report: QueueReport | undefined, observedMs: number): number {
  if (report?.cause !== 'admission') return report?.ms ?? observedMs
  return Math.max(report.ms, Math.min(2 * report.ms, observedMs))
}

export interface SentRequest {
  readonly window: StoreWindow
  readonly lane: Lane
  readonly channel: RpcChannel
  readonly rank: Rank
  readonly bytes: number
  readonly writes: boolean
  readonly waitsForLock: boolean
  readonly isRaw: boolean
  /** The time limit that the caller set. */
  readonly limitMs: number
  readonly sentAtMs: number
}

/** A request in flight. It takes a place in its lane until `leave`, and its response adapts the lane's window. */
export class Flight {
  /** See `CallOptions.upload`. */
  isUploading = false
  readonly #env: Env
  readonly #request: SentRequest
  readonly #targetMs: number
  readonly #ahead: number
  #timer: Timer | undefined
  #heldMs = 0
  #hasPlace = true

  constructor(env: Env, request: SentRequest) {
    const { window, lane, channel, sentAtMs } = request
    this.#env = env
    this.#request = request
    this.#targetMs = lane.targetMsOf(request.limitMs)
    lane.enter(request.rank, request.bytes, sentAtMs)
    this.#ahead = lane.inFlight
    // A wait for a lock must not keep other calls from the store, least of all those of the lock's holder.
    if (request.waitsForLock) this.#freeWhenSent(this.#lockPlaceMs)
    else if (request.writes && lane.stallAfter(2 * this.#targetMs + (channel.rttMs ?? 0), sentAtMs))
      window.onSlow(lane, 'write', sentAtMs)
  }

  get #lockPlaceMs(): number {
    const { lane, channel, bytes } = this.#request
    const ms = lane.size.isNarrowed ? Math.max(lockPlaceMsMin, 2 * lane.size.responseMs) : 2 * this.#targetMs
    return bytes === 0 ? ms : Math.min(ms, lockBytesMsMax + (channel.rttMs ?? 0))
  }

  observe(result: CallResult<RpcName>, nowMs: number): void {
    const { window, lane, channel, writes, waitsForLock, sentAtMs } = this.#request
    const error = result.answered && !result.result.ok ? result.result.error : undefined
    if (result.answered) lane.onResponse(nowMs)
    // A store that is unreachable or hung is not overloaded.
    else if (result.failure.kind !== 'Timeout' || channel.isSilent === true) return
    if (error !== undefined && isOverload(error)) {
      lane.size.cut(nowMs, lane.inFlight)
      window.onRefusal(lane, error.reason, nowMs)
      this.#heldMs = Math.min(Math.max(refusedPlaceMs.least, error.estimatedWaitMs), refusedPlaceMs.most)
      return
    }
    if (error !== undefined && error.kind !== 'DeadlineExceeded') return
    const report = result.answered ? result.queued : undefined
    const cause = report?.cause ?? (writes ? 'write' : 'read')
    if (waitsForLock && cause !== 'admission') return
    const tookMs = nowMs - sentAtMs
    const serverMs = serverMsOf(report, Math.max(0, tookMs - (channel.rttMs ?? 0)))
    const hasBase = cause !== 'admission' && result.answered && error === undefined
    const roundMs = hasBase && this.#request.isRaw && !writes ? window.roundMsAfter(serverMs, nowMs) : 0
    if (serverMs - roundMs > this.#targetMs / 2) window.onSlow(lane, cause, nowMs)
    if (!writes && window.ignoresReads(lane)) return
    const sample = { ahead: this.#ahead, tookMs, serverMs, hasBase, targetMs: this.#targetMs }
    lane.size.observe(nowMs, sample)
    if (cause === 'admission') lane.size.anticipate(nowMs, sample, lane.inFlight)
  }

  leave(): void {
    this.#timer?.cancel()
    if (!this.#hasPlace) this.#request.lane.drain()
    else if (this.#heldMs > 0) this.#freeAfter(this.#heldMs)
    else this.#free()
  }

  /** The bytes of a large request count for as long as the channel holds them. */
  #freeWhenSent(ms: number): void {
    const check = (): void => (this.#request.bytes > 0 && this.isUploading ? this.#freeWhenSent(ms) : this.#free())
    this.#timer = this.#env.setTimer(ms, check, true)
  }

  #freeAfter(ms: number): void {
    const free = (): void => {
      this.#free()
    }
    this.#timer = this.#env.setTimer(ms, free, true)
  }

  #free(): void {
    const { lane, rank, bytes } = this.#request
    this.#hasPlace = false
    lane.leave(rank, bytes)
  }
}
