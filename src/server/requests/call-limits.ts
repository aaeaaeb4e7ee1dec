/**
 * The time limits of requests that wait for admission. karst's client sends two: that of the attempt, after which it tries another
 * replica, and that of the whole call. A queue is no reason to try elsewhere, so a request may wait until the call's limit, and the wait
 * does not count against the attempt's.
 */
import type { Clock } from '../../common/env.js'
import { tenantLimits } from '../../common/tenant.js'
import type { RpcHandlerContext } from '../../transport/api.js'
import type { RequestContext } from '../../wire/messages.js'

/** The time limit of a request that states none, as in the store's services. */
const timeoutMsDefault = 10_000
/** The share of a call's limit that is left for the way to the store and back. */
const travelShare = 0.02

const attemptMsOf = (context: RequestContext | undefined): number =>
  context === undefined || context.timeoutMs === 0 ? timeoutMsDefault : context.timeoutMs

export const limitMsOf = (context: RequestContext | undefined): number =>
  Math.max(attemptMsOf(context), context?.limitMs ?? 0)

export const readyAtOf = (rpc: RpcHandlerContext): number => rpc.readyAtMs ?? rpc.arrivedAtMs

/** The limits of the requests of one kind after their wait. It measures how long they then take. */
export class CallLimits {
  readonly #clock: Clock
  #serviceMs = 0

  constructor(clock: Clock) {
    this.#clock = clock
  }

  /** The time that a request must have left to be started. @returns undefined if its client has not sent the call's limit */
  reserveMsOf(context: RequestContext | undefined): number | undefined {
    return context?.limitMs === undefined ? undefined : 2 * this.#serviceMs + travelShare * context.limitMs
  }

  /** The time by which the attempt's limit is extended, for a request that starts after `waitedMs`. */
  extraMsOf(context: RequestContext | undefined, waitedMs: number): number {
    return context?.limitMs === undefined
      ? 0
      : Math.min(Math.floor(waitedMs), limitMsOf(context) - attemptMsOf(context))
  }

  /** @returns a `respond` that reports the wait of a request that starts at `nowMs` */
  reporting<Result>(
    context: RequestContext | undefined,
    rpc: RpcHandlerContext,
    nowMs: number,
    respond: (result: Result) => void,
  ): (result: Result) => void {
    if (context?.limitMs === undefined) return respond
    return result => {
      this.#serviceMs += (this.#clock.monotonicMs() - nowMs - this.#serviceMs) / 8
      rpc.reportWait?.(nowMs - readyAtOf(rpc))
      respond(result)
    }
  }
}

// The next two change a request in place. Only those of karst's protocol get here, and each is decoded into objects of its own. A copy
// would have another hidden class, and V8 would compile the handlers again just when the store has a backlog.

/** Gives the request's attempt a longer limit. A short wait is ignored. */
export function extendAttempt(context: RequestContext | undefined, extraMs: number): void {
  const attemptMs = attemptMsOf(context)
  if (context !== undefined && extraMs >= attemptMs / 4)
    (context as { timeoutMs: number }).timeoutMs = attemptMs + extraMs
}

/** The least wait that extends a lock: a tenth of the shortest TTL that karst's client allows. */
const lockWaitMsMin = 100

/** Adds a request's wait to the TTL that it sets. Its client counted from when it was sent, so the lock could otherwise be expired. */
export function extendTtl(request: { lockTtl?: bigint; adviseLockTtl?: bigint }, waitedMs: number): void {
  if (waitedMs < lockWaitMsMin) return
  const { lockTtl = 0n, adviseLockTtl = 0n } = request
  const ttl = lockTtl > 0n ? lockTtl : adviseLockTtl
  const longer = ttl + BigInt(Math.floor(waitedMs))
  // A tenant's limit has been applied before the wait.
  if (ttl === 0n || longer > tenantLimits.lockTtlMsMax) return
  if (lockTtl > 0n) request.lockTtl = longer
  else request.adviseLockTtl = longer
}
