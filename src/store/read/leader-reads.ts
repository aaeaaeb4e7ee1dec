import { contain, failed } from '../../common/containment.js'
import type { ServerError } from '../../common/errors.js'
import { physicalOf } from '../../common/ids.js'
import type { RequestRange } from '../../common/keys/request-range.js'
import { Stage } from '../../common/metrics/request-trace.js'
import { err, ok } from '../../common/result.js'
import type { Result } from '../../common/result.js'
import type { RequestContext } from '../../wire/messages.js'
import { isBelowFloor } from '../api.js'
import type { ReadTimes, RegionView } from '../api.js'
import type { Peer } from '../peer/peer.js'
import { leaderFor, staleReadRefusal, stoppedError, stuckError } from '../requests.js'
import type { PeerLookup } from '../requests.js'
import type { StoreShared } from '../shared.js'
import type { LoadSplits } from '../split/load-splits.js'
import type { Turn } from '../turn.js'

type Shared = PeerLookup & Pick<StoreShared, 'counters' | 'env' | 'horizons' | 'isStopped'>
type Done = (result: Result<RegionView, ServerError>) => void
type ViewOf = (peer: Peer, context: RequestContext) => RegionView

/** Serves linearizable reads on the leader: at once under its lease, and otherwise after a ReadIndex round. */
export class LeaderReads {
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

  read(context: RequestContext, range: RequestRange, callback: Done, times?: ReadTimes): void {
    const shared = this.#shared
    const done = contain(shared.env, callback, failed)
    const refusal = staleReadRefusal(context)
    if (refusal !== undefined) return done(err(refusal))
    const found = leaderFor(shared, context, range)
    if (!found.ok) {
      shared.counters.redirects++
      return done(found)
    }
    const peer = found.value
    if (times?.commitsAbove !== undefined && isBelowFloor(times.commitsAbove, peer)) {
      context.trace?.enter(Stage.confirm)
      return shared.horizons.whenPassed(peer, context.timeoutMs || Infinity, isPassed => {
        if (isPassed) this.read(context, range, callback, times)
        else done(err({ kind: 'MaxTimestampNotSynced' }))
      })
    }
    const now = shared.env.clock.monotonicMs()
    context.trace?.enter(Stage.confirm, now)
    peer.noteRead(now)
    this.#loads.countRead(peer, range)
    if (peer.canReadLocally(times?.ts === undefined ? undefined : physicalOf(times.ts))) {
      shared.counters.leaseReads++
      context.trace?.continueAs(Stage.read)
      done(ok(this.#viewOf(peer, context)))
      return
    }
    if (shared.isStopped) return done(err(stoppedError))
    if (peer.isStuck) return done(err(stuckError))
    peer.driver.rounds.add({
      sinceMs: now,
      resume: isSafe => {
        this.#resume(isSafe, peer, context, range, done)
      },
    })
    this.#turn.markDirty(peer)
  }

  /** Continues a read after its ReadIndex round. It repeats the checks, because the region may have changed. */
  #resume(isSafe: boolean, peer: Peer, context: RequestContext, range: RequestRange, done: Done): void {
    const found = leaderFor(this.#shared, context, range)
    if (!found.ok) return done(found)
    if (!isSafe || found.value !== peer) {
      return done(
        err({ kind: 'ReadIndexNotReady', regionId: context.regionId, reason: 'leadership was not confirmed' }),
      )
    }
    this.#shared.counters.indexReads++
    context.trace?.enter(Stage.read)
    done(ok(this.#viewOf(peer, context)))
  }
}
