import type { ServerError } from '../../common/errors.js'
import type { LogIndex } from '../../common/ids.js'
import type { RequestRange } from '../../common/keys/request-range.js'
import { Stage } from '../../common/metrics/request-trace.js'
import { err, ok, type Result } from '../../common/result.js'
import type { RequestContext } from '../../wire/messages.js'
import type { RegionView } from '../api.js'
import { storeLimits } from '../config.js'
import type { LoadSplits } from '../split/load-splits.js'
import { replicaFor } from '../context/requests.js'
import type { StoreShared } from '../context/shared.js'
import type { Turn } from '../loop/turn.js'
import type { ViewOf } from './region-view.js'

type Shared = Pick<StoreShared, 'counters' | 'deps' | 'elections' | 'env' | 'peers' | 'table' | 'timetable'>

type Done = (result: Result<RegionView, ServerError>) => void

/** Serves reads on any replica. The caller supplies the index, obtained from the leader, that the replica must have applied. */
export class ReplicaReads {
  readonly #shared: Shared
  readonly #turn: Turn
  readonly #loads: LoadSplits
  readonly #viewOf: ViewOf

  constructor(shared: Shared, turn: Turn, loads: LoadSplits, viewOf: ViewOf) {
    this.#shared = shared
    this.#turn = turn
    this.#loads = loads
    this.#viewOf = viewOf
  }

  read(context: RequestContext, range: RequestRange, index: LogIndex, done: Done): void {
    const found = replicaFor(this.#shared, context, range)
    if (!found.ok) return done(found)
    const peer = found.value
    const needed = peer.grownIndex > index ? peer.grownIndex : index
    const behind = needed - peer.state!.visibleIndex
    context.trace?.enter(behind <= 0 ? Stage.read : Stage.confirm)
    if (behind <= 0) {
      // PD learns of a follower's reads from the store's traffic report (RegionView.countRead).
      if (peer.isLeader) this.#loads.countRead(peer, range)
      else this.#shared.counters.replicaReads++
      return done(ok(this.#viewOf(peer, context)))
    }
    const refused = (reason: string): void => {
      done(err({ kind: 'ReadIndexNotReady', regionId: context.regionId, reason }))
    }
    if (peer.isStuck) return refused('rows of this replica are damaged')
    peer.deferral.end()
    if (peer.hasWork) this.#turn.markDirty(peer)
    if (behind > storeLimits.replicaLagEntriesMax) return refused(`this replica is ${behind} entries behind`)
    // Repeat all checks afterwards, because the region may change during the wait.
    const resume = (isVisible: boolean): void => {
      if (isVisible) this.read(context, range, index, done)
      else refused('this replica did not catch up in time')
    }
    peer.awaiting.add({ index: needed, sinceMs: this.#shared.env.clock.monotonicMs(), resume })
    this.#shared.timetable.plan(peer)
  }
}
