/**
 * Gives the stores the time of an unsafe recovery before it serves any key again (docs/design/recovery.md#the-identity-of-a-history).
 *
 * PD refuses the fencing tokens from before that time. A rebuilt PD knows only what the stores have kept, and they would learn the time
 * only with their next heartbeat. If PD were lost before that, a superseded token could commit again.
 */
import { err } from '../common/result.js'
import { loadPdFacts, syncPdFacts } from '../datadir/pd-facts.js'
import type { RaftLog } from '../engine/api.js'
import type { RpcHandler } from '../transport/api.js'

/**
 * Makes a store's handler of SyncRegistry also wait for the request's `recoveredMs`.
 * @param refresh  sends a heartbeat, and calls back after its response or failure
 */
export const keepingBreak =
  (log: RaftLog, refresh: (done: () => void) => void, next: RpcHandler<'SyncRegistry'>): RpcHandler<'SyncRegistry'> =>
  (request, respond, context) => {
    const { recoveredMs = 0 } = request
    if (recoveredMs === 0) return next(request, respond, context)
    refresh(() => {
      if ((loadPdFacts(log).recoveredMs ?? 0) < recoveredMs)
        return respond(
          err({ kind: 'ServerIsBusy', reason: 'PD has not sent it the time of the recovery', backoffMs: 100 }),
        )
      syncPdFacts(log, () => {
        next(request, respond, context)
      })
    })
  }
