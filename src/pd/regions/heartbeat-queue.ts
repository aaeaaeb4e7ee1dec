import type { Env } from '../../common/env.js'
import { knob, knobValue } from '../../common/knobs.js'
import { err } from '../../common/result.js'
import type { RpcHandler } from '../../transport/api.js'
import { WaitQueue } from '../wait-queue.js'

/** A request with at least this many heartbeats gets an event-loop iteration of its own. */
const bulkHeartbeats = knob('pd.heartbeats.bulk', { usual: 32, least: 1 })
/** A store has one request in flight, so this is far more than a cluster needs. */
const waitingMax = 4_096

/**
 * Serves one large request with region heartbeats in each event-loop iteration. When a host is lost, all stores report many regions at the
 * same moment, and timestamps must not wait for all of them. Unlike slices.ts it does not pause, because the stores' requests would time
 * out. Requests keep their order.
 *
 * The transport's `Turns` bounds decoding, which comes before this queue. It cannot bound the handlers, because it serves a connection at
 * once if that has under 16 KiB of input, or if much input is queued.
 */
export function inTurns(env: Env, serve: RpcHandler<'RegionHeartbeat'>): RpcHandler<'RegionHeartbeat'> {
  const waiting = new WaitQueue<Parameters<typeof serve>>('region heartbeats', waitingMax)
  const bulk = knobValue(bulkHeartbeats, env.knobs)
  let isTurnSpent = false
  const drain = (): void => {
    isTurnSpent = false
    while (!isTurnSpent && waiting.length > 0) {
      const [request, respond, context] = waiting.shift()!
      isTurnSpent = request.beats.length >= bulk
      if (isTurnSpent) env.defer(drain)
      serve(request, respond, context)
    }
  }
  return (request, respond, context) => {
    if (!waiting.push([request, respond, context])) {
      const reason = `${waitingMax} requests with region heartbeats are waiting already`
      respond(err({ kind: 'ServerIsBusy', reason, backoffMs: 100 }))
    } else if (!isTurnSpent) drain()
  }
}
