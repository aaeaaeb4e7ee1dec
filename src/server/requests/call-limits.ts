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

/** Starts the requests of one kind after their wait, and measures how long they then take. */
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

  /** @param run  gets the time by which the attempt's limit is extended, and a `respond` that reports the wait */
  start<Result>(
    context: RequestContext | undefined,
    rpc: RpcHandlerContext,
    respond: (result: Result) => void,
    run: (extraMs: number, respond: (result: Result) => void) => void,
  ): void {
    if (context?.limitMs === undefined) return run(0, respond)
    const startedAtMs = this.#clock.monotonicMs()
    const waitedMs = startedAtMs - readyAtOf(rpc)
    run(Math.min(Math.floor(waitedMs), limitMsOf(context) - attemptMsOf(context)), result => {
      this.#serviceMs += (this.#clock.monotonicMs() - startedAtMs - this.#serviceMs) / 8
      rpc.reportWait?.(waitedMs)
      respond(result)
    })
  }
}

/** The request with a longer limit for its attempt. Most waits are too short to be worth the copy. */
export function withExtraTime<Request extends object>(request: Request, extraMs: number): Request {
  const { context } = request as { readonly context?: RequestContext }
  const attemptMs = attemptMsOf(context)
  return extraMs < attemptMs / 4 ? request : { ...request, context: { ...context, timeoutMs: attemptMs + extraMs } }
}

/** The least wait that extends a lock: a tenth of the shortest TTL that karst's client allows. */
const lockWaitMsMin = 100

/** Adds a request's wait to the TTL that it sets. Its client counted from when it was sent, so the lock could otherwise be expired. */
export function withLongerTtl<Request extends object>(request: Request, waitedMs: number): Request {
  if (waitedMs < lockWaitMsMin) return request
  const { lockTtl = 0n, adviseLockTtl = 0n } = request as { readonly lockTtl?: bigint; readonly adviseLockTtl?: bigint }
  const ttl = lockTtl > 0n ? lockTtl : adviseLockTtl
  const longer = ttl + BigInt(Math.floor(waitedMs))
  // A tenant's limit has been applied before the wait.
  if (ttl === 0n || longer > tenantLimits.lockTtlMsMax) return request
  return { ...request, [lockTtl > 0n ? 'lockTtl' : 'adviseLockTtl']: longer }
}
