import { contain, failed, logging, reportException } from '../../common/containment.js'
import type { ServerError } from '../../common/errors.js'
import { physicalOf, type Ts } from '../../common/ids.js'
import type { RequestRange } from '../../common/keys/request-range.js'
import { Stage } from '../../common/metrics/request-trace.js'
import { err, ok, type Result } from '../../common/result.js'
import type { RequestContext } from '../../wire/messages.js'
import { isBelowFloor, type PointRead, type ReadTimes, type RegionView } from '../api.js'
import type { StoreLeases } from '../liveness/store-leases.js'
import { roundsUntilMs } from '../liveness/store-rounds.js'
import type { Peer } from '../replica/peer.js'
import { leaderFor, staleReadRefusal, stoppedError, stuckError, type PeerLookup } from '../context/requests.js'
import type { StoreShared } from '../context/shared.js'
import type { LoadSplits } from '../split/load-splits.js'
import type { Turn } from '../loop/turn.js'
import { ReadAhead, type HeldBytes } from './read-ahead.js'
import type { ViewOf } from './region-view.js'

type Shared = PeerLookup & Pick<StoreShared, 'config' | 'counters' | 'env' | 'horizons' | 'isStopped'>
type Done = (result: Result<RegionView, ServerError>) => void
type Proof = 'lease' | 'round' | 'readIndex'

const unconfirmed = ({ regionId }: RequestContext): ServerError => ({
  kind: 'ReadIndexNotReady',
  regionId,
  reason: 'leadership was not confirmed',
})

/**
 * Serves linearizable reads on the leader (docs/design/pauses.md). A read at a timestamp is served at once under the lease. A read
 * without one waits for a round between stores. If neither is possible, the read waits for a ReadIndex round.
 */
// Hot path: measure changes with bench get, bench txn.
export class LeaderReads {
  readonly #shared: Shared
  readonly #turn: Turn
  readonly #loads: LoadSplits
  readonly #leases: StoreLeases
  readonly #viewOf: ViewOf
  readonly #held: HeldBytes = { bytes: 0 }

  constructor(shared: Shared, turn: Turn, loads: LoadSplits, leases: StoreLeases, viewOf: ViewOf) {
    this.#shared = shared
    this.#turn = turn
    this.#loads = loads
    this.#leases = leases
    this.#viewOf = viewOf
  }

  read(context: RequestContext, range: RequestRange, callback: Done, times?: ReadTimes): void {
    const shared = this.#shared
    const done = contain(shared.env, callback, failed)
    const found = this.#find(context, range)
    if (!found.ok) return done(found)
    const peer = found.value
    if (times?.commitsAbove !== undefined && isBelowFloor(times.commitsAbove, peer)) {
      context.trace?.enter(Stage.confirm)
      return shared.horizons.whenPassed(peer, context.timeoutMs || Infinity, isPassed => {
        if (isPassed) this.read(context, range, callback, times)
        else done(err({ kind: 'MaxTimestampNotSynced' }))
      })
    }
    const proof = this.#arrive(peer, context, range, times?.ts)
    if (proof !== 'round') return this.#serve(proof, peer, context, range, done)
    this.#leases.confirm(peer, isConfirmed => this.#afterRound(isConfirmed, peer, context, range, done))
  }

  /** Implements `RegionStore.readPoint`. */
  readPoint<T>(context: RequestContext, range: RequestRange, read: PointRead<T>): void {
    const found = this.#find(context, range)
    if (!found.ok) return this.#doneOf(read)(found)
    const peer = found.value
    const proof = this.#arrive(peer, context, range, undefined)
    if (proof !== 'round') return this.#serve(proof, peer, context, range, this.#doneOf(read))
    const ahead = new ReadAhead(read.respond, read.bytesOf, this.#held, context.trace)
    this.#leases.confirm(peer, isConfirmed => {
      if (!isConfirmed) ahead.discard()
      else if (this.#release(ahead, read)) return
      this.#afterRound(isConfirmed, peer, context, range, this.#doneOf(read))
    })
    try {
      read.serve(this.#viewOf(peer, context), ahead.onResult)
    } catch (thrown) {
      ahead.onResult(err(failed(reportException(this.#shared.env, thrown))))
    }
  }

  /** Lets a confirmed read respond, and contains an exception like `contain`. @returns false if it must run again */
  #release<T>(ahead: ReadAhead<T>, { respond }: PointRead<T>): boolean {
    const { env, counters } = this.#shared
    try {
      if (!ahead.confirm()) return false
    } catch (thrown) {
      logging(env, respond)(err(failed(reportException(env, thrown))))
    }
    counters.roundReads++
    return true
  }

  #doneOf<T>({ serve, respond }: PointRead<T>): Done {
    return contain(this.#shared.env, viewed => (viewed.ok ? serve(viewed.value, respond) : respond(viewed)), failed)
  }

  #find(context: RequestContext, range: RequestRange): Result<Peer, ServerError> {
    const refusal = staleReadRefusal(context)
    if (refusal !== undefined) return err(refusal)
    const found = leaderFor(this.#shared, context, range)
    if (!found.ok) this.#shared.counters.redirects++
    return found
  }

  /** Counts a read, and chooses how to prove that its replica leads. */
  #arrive(peer: Peer, context: RequestContext, range: RequestRange, ts: Ts | undefined): Proof {
    const { config, env, isStopped } = this.#shared
    const now = env.clock.monotonicMs()
    context.trace?.enter(Stage.confirm, now)
    peer.noteRead(now)
    this.#loads.countRead(peer, range)
    if (ts !== undefined) return peer.canReadLocally(physicalOf(ts)) ? 'lease' : 'readIndex'
    if (config.readsByLease) return peer.canReadLocally() ? 'lease' : 'readIndex'
    const untilMs = roundsUntilMs(peer)
    if (untilMs === Infinity) return 'lease'
    if (now < untilMs && !isStopped) return 'round'
    return peer.isSoleVoter && peer.canReadLocally() ? 'lease' : 'readIndex'
  }

  #serve(proof: 'lease' | 'readIndex', peer: Peer, context: RequestContext, range: RequestRange, done: Done): void {
    const shared = this.#shared
    if (proof === 'lease') {
      shared.counters.leaseReads++
      context.trace?.continueAs(Stage.read)
      return done(ok(this.#viewOf(peer, context)))
    }
    if (shared.isStopped) return done(err(stoppedError))
    if (peer.isStuck) return done(err(stuckError))
    peer.driver.rounds.add({
      sinceMs: shared.env.clock.monotonicMs(),
      resume: isSafe => {
        this.#resume(isSafe, peer, context, range, done)
      },
    })
    this.#turn.markDirty(peer)
  }

  /** Continues a read after its round between stores. It repeats the checks, because the region may have changed. */
  #afterRound(isConfirmed: boolean, peer: Peer, context: RequestContext, range: RequestRange, done: Done): void {
    const found = leaderFor(this.#shared, context, range)
    if (!found.ok) return done(found)
    if (found.value !== peer) return done(err(unconfirmed(context)))
    if (!isConfirmed || !peer.hasCurrentRows) return this.#serve('readIndex', peer, context, range, done)
    this.#shared.counters.roundReads++
    context.trace?.enter(Stage.read)
    done(ok(this.#viewOf(peer, context)))
  }

  /** Continues a read after its ReadIndex round. It repeats the checks, because the region may have changed. */
  #resume(isSafe: boolean, peer: Peer, context: RequestContext, range: RequestRange, done: Done): void {
    const found = leaderFor(this.#shared, context, range)
    if (!found.ok) return done(found)
    if (!isSafe || found.value !== peer) return done(err(unconfirmed(context)))
    this.#shared.counters.indexReads++
    context.trace?.enter(Stage.read)
    done(ok(this.#viewOf(peer, context)))
  }
}
