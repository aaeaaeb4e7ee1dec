import type { ServerError } from '../../common/errors.js'
import type { CallResult, RpcChannel } from '../../transport/api.js'
import type { Requests, RpcName } from '../../wire/messages.js'
import type { Lane } from './lane.js'

type Busy = Extract<ServerError, { kind: 'ServerIsBusy' }>

/** A refused request keeps its place for the store's back-off, within these bounds. Quick refusals would otherwise speed the client up. */
const refusedPlaceMs = { least: 20, most: 250 }

/** Whether a server refused a request because it is overloaded. ServerIsBusy also has other causes, such as a start or a merge. */
export const isOverload = (error: ServerError): error is Busy & { readonly estimatedWaitMs: number } =>
  error.kind === 'ServerIsBusy' && error.estimatedWaitMs !== undefined

/** Whether a store may keep the request in the queue of a lock. */
export const mayWaitForLock = (name: RpcName, request: Requests[RpcName]): boolean =>
  (name === 'KvPessimisticLock' || name === 'KvPrewrite' || name === 'KvFlush') &&
  ((request as Requests['KvFlush']).waitMs ?? 0) > 0

/** A request in flight whose response adapts its lane's window. It takes a place in the lane, until `leave`. */
export class Flight {
  readonly #lane: Lane
  readonly #channel: RpcChannel
  readonly #sentAtMs: number
  readonly #targetMs: number
  readonly #ahead: number
  /** Set for a request that may wait for a lock. That wait is no sign of load, and must not keep other calls from the store. */
  readonly #leaveEarly: (() => void) | undefined
  #heldMs = 0

  constructor(lane: Lane, channel: RpcChannel, sentAtMs: number, limitMs: number, waitsForLock: boolean) {
    this.#lane = lane
    this.#channel = channel
    this.#sentAtMs = sentAtMs
    this.#targetMs = lane.targetMsOf(limitMs)
    this.#ahead = ++lane.inFlight
    if (this.#ahead <= lane.size.least + 1) lane.movedAtMs = sentAtMs
    else if (sentAtMs - lane.movedAtMs > 2 * this.#targetMs && !this.#hasSentBulkSince(lane.movedAtMs))
      lane.size.hold(this.#ahead)
    this.#leaveEarly = waitsForLock ? lane.leaveWithin(2 * this.#targetMs) : undefined
  }

  observe(result: CallResult<RpcName>, nowMs: number): void {
    const lane = this.#lane
    if (result.answered) lane.movedAtMs = nowMs
    const isSuccess = result.answered && result.result.ok
    if (isSuccess) lane.retries.addSuccess()
    else if (!result.answered) {
      // A store that is unreachable or hung is not overloaded.
      if (result.failure.kind !== 'Timeout' || this.#channel.isSilent === true) return
    } else if (!result.result.ok) {
      const { error } = result.result
      if (isOverload(error)) {
        lane.size.cut(nowMs, lane.inFlight)
        this.#heldMs = Math.min(Math.max(refusedPlaceMs.least, error.backoffMs), refusedPlaceMs.most)
      } else if (error.kind !== 'DeadlineExceeded') return
    }
    const tookMs = nowMs - this.#sentAtMs
    if (this.#leaveEarly !== undefined || (tookMs > this.#targetMs && this.#hasSentBulkSince(this.#sentAtMs))) return
    lane.size.observe(nowMs, this.#ahead, tookMs, this.#targetMs, !isSuccess)
  }

  /** Such a delay is the link's. Small requests overtake large ones there, but in a narrow window they would wait for them. */
  #hasSentBulkSince(atMs: number): boolean {
    return (this.#channel.bulkAtMs ?? -Infinity) > atMs
  }

  leave(): void {
    if (this.#leaveEarly !== undefined) {
      if (this.#heldMs === 0) this.#leaveEarly()
    } else if (this.#heldMs > 0) this.#lane.leaveWithin(this.#heldMs)
    else this.#lane.leave()
  }
}
