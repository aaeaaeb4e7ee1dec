import type { Clock } from '../common/env.js'
import { RequestTrace, Stage } from '../common/metrics/request-trace.js'
import type { RequestContext } from '../wire/messages.js'

/** The largest gap between the arrivals in a group, and so the largest error in a put's stage times. */
const apartMsMax = 0.5

/**
 * The requests that share one trace, usually just one. Puts that wait for the same turn of a region pass the stages together, and a trace
 * for each would cost a tenth of their throughput. If they end up in several entries, the stages follow the one that advanced last.
 */
// Hot path: measure changes with bench put, bench get.
export class RequestGroup {
  readonly trace: RequestTrace
  /** The request context with the trace. It is a copy, because the gateway uses one context for several requests. */
  readonly context: RequestContext
  size = 1
  answered = 0

  constructor(
    clock: Clock,
    { regionId, epoch, peerId, timeoutMs, extras }: RequestContext,
    readonly arrivedAtMs: number,
  ) {
    this.trace = new RequestTrace(clock, arrivedAtMs)
    this.context = { regionId, epoch, peerId, timeoutMs, extras, trace: this.trace }
  }

  /** @returns false if this put needs its own trace */
  admit(context: RequestContext, arrivedAtMs: number): boolean {
    const isWaiting = this.trace.stage === Stage.propose && this.answered < this.size
    if (!isWaiting || Math.abs(arrivedAtMs - this.arrivedAtMs) > apartMsMax || !areAlike(context, this.context))
      return false
    this.size++
    return true
  }
}

const areAlike = (one: RequestContext, other: RequestContext): boolean =>
  one.regionId === other.regionId &&
  one.peerId === other.peerId &&
  one.timeoutMs === other.timeoutMs &&
  one.epoch.version === other.epoch.version &&
  one.epoch.confVer === other.epoch.confVer &&
  one.extras === undefined &&
  other.extras === undefined
