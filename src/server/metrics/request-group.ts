import type { Clock } from '../../common/env.js'
import { RequestTrace, Stage } from '../../common/request-trace.js'
import type { RequestContext } from '../../wire/messages.js'

/** Between the arrivals of the first and of another one: by so much the stages of a put may differ from its latency. */
const apartMsMax = 0.5

/**
 * The requests of one trace; mostly there is one. Puts that wait for the same turn of a region pass the stages together, and a trace for
 * each would cost a tenth of their rate. Should they be cut into several entries, the stages follow whichever entry moved last.
 */
// hot path: bench put, bench get
export class RequestGroup {
  readonly trace: RequestTrace
  /** A copy with the trace in it: the gateway uses one context for several requests. */
  readonly context: RequestContext
  size = 1
  answered = 0

  constructor(clock: Clock, { regionId, epoch, peerId, timeoutMs, extras }: RequestContext, readonly arrivedAtMs: number) {
    this.trace = new RequestTrace(clock, arrivedAtMs)
    this.context = { regionId, epoch, peerId, timeoutMs, extras, trace: this.trace }
  }

  /** @returns false: this put needs a trace of its own */
  admit(context: RequestContext, arrivedAtMs: number): boolean {
    const isWaiting = this.trace.stage === Stage.propose && this.answered < this.size
    if (!isWaiting || Math.abs(arrivedAtMs - this.arrivedAtMs) > apartMsMax || !areAlike(context, this.context)) return false
    this.size++
    return true
  }
}

const areAlike = (one: RequestContext, other: RequestContext): boolean =>
  one.regionId === other.regionId && one.peerId === other.peerId && one.timeoutMs === other.timeoutMs
  && one.epoch.version === other.epoch.version && one.epoch.confVer === other.epoch.confVer
  && one.extras === undefined && other.extras === undefined
