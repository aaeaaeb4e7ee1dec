import { assert } from '../../common/assert.js'
import type { Timer } from '../../common/env.js'
import type { RegionId, StoreId } from '../../common/ids.js'
import { decodeLease, encodeLease, type LeaseHeartbeat, type LeaseResponse } from '../../wire/lease-heartbeat.js'
import type { RaftEnvelope } from '../../wire/messages.js'
import type { Peer } from '../replica/peer.js'
import type { StoreShared } from '../context/shared.js'
import { LeaderPromises } from '../replica/promises/leader-promises.js'
import type { PairTiming } from '../replica/promises/lease-timing.js'
import { StoreRounds } from './store-rounds.js'
import { SupportGiven } from './support-given.js'
import { roundSpacingMs, SupportReceived } from '../replica/promises/support-received.js'
import { TickRation } from '../replica/promises/tick-ration.js'
import { WakeQueue } from './wake-queue.js'
import { coalesced } from '../context/guard.js'

/** The longest time for which a read waits for others to share its round, unless `groupCommitMs` is shorter. */
const groupWaitMs = 3

type Shared = Pick<
  StoreShared,
  | 'config'
  | 'counters'
  | 'deps'
  | 'disks'
  | 'env'
  | 'guarded'
  | 'horizons'
  | 'later'
  | 'neighbours'
  | 'peers'
  | 'timetable'
  | 'timing'
  | 'voteGuard'
>

/**
 * Leases between stores (docs/design/store-leases.md). One heartbeat for each pair of stores replaces those of all their regions.
 *
 *   leader ── LeaderPromises ── SupportReceived ── heartbeat, notices ──► SupportGiven ── follower
 *                                               ◄── epoch, refusals ───
 *
 * Reads without a timestamp cause further heartbeats, whose responses confirm them (store-rounds.ts).
 * The setting controls only this store's leaders. A store always gives support, so the stores need not agree on it.
 */
export class StoreLeases {
  readonly #shared: Shared
  readonly #markDirty: (peer: Peer) => void
  readonly #received = new Map<StoreId, SupportReceived>()
  readonly #given = new Map<StoreId, SupportGiven>()
  readonly #wakes: WakeQueue
  readonly #rounds: StoreRounds
  readonly #scheduleRound: () => void
  #roundTimer: Timer | undefined
  /** Leaders with requests do not wait behind those that only have a lagging follower. */
  readonly #rations: Readonly<Record<'working' | 'replicating', TickRation>>

  constructor(shared: Shared, markDirty: (peer: Peer) => void) {
    this.#shared = shared
    this.#markDirty = markDirty
    this.#rounds = new StoreRounds(shared.env.knobs)
    this.#scheduleRound = coalesced(shared, this.#startRound)
    this.#wakes = new WakeQueue(shared)
    this.#rations = { working: new TickRation(shared.env), replicating: new TickRation(shared.env) }
  }

  // --- ticks --------------------------------------------------------------------------------------------------------

  /** Call it before a replica's tick. @returns whether the replica skips the tick, as a quiet leader does */
  review(peer: Peer): boolean {
    assert(!peer.isPromised || this.#given.has(peer.promisedStore!), 'a promise lasts no longer than its epoch')
    if (peer.needsHeartbeats) this.#given.get(peer.promisedStore!)?.requestHeartbeats(peer.regionId)
    const members = this.#shared.config.storeLeases && peer.isLeader ? peer.region?.peers : undefined
    if (members !== undefined)
      return promisesOf(peer).review(
        members,
        this.#supportOf,
        this.#rations[peer.hasOwnWork ? 'working' : 'replicating'],
      )
    peer.releasePromises()
    return false
  }

  /** Call it after the replicas' ticks. @returns whether it needs another tick */
  tick(): boolean {
    if (!this.#rounds.isEmpty) this.#shared.env.defer(this.#reviewReads)
    this.#rations.working.next()
    this.#rations.replicating.next()
    if (this.#received.size === 0 && this.#given.size === 0 && this.#wakes.isEmpty) return false
    for (const [storeId, support] of this.#given) if (support.hasExpired) this.#withdraw(storeId, 'no heartbeats')
    for (const [storeId, support] of this.#received) {
      const heartbeat = support.tick()
      if (support.isUnused) this.#received.delete(storeId)
      else if (heartbeat !== undefined) this.#send(storeId, heartbeat)
    }
    this.#shared.deps.links.flush()
    this.#wakes.tick()
    return true
  }

  readonly #supportOf = (storeId: StoreId): SupportReceived => {
    let support = this.#received.get(storeId)
    if (support === undefined) {
      const recheck = (id: RegionId): void => this.#wakes.add(id)
      const checkQuorum = (id: RegionId): void => this.#checkQuorum(id)
      const { env, horizons } = this.#shared
      const { nextSequence } = this.#rounds
      support = new SupportReceived({ ...this.#timingOf(storeId), env, horizons, nextSequence, recheck, checkQuorum })
      this.#received.set(storeId, support)
    }
    return support
  }

  #checkQuorum(id: RegionId): void {
    const peer = this.#shared.peers.get(id)
    if (peer?.promises === undefined) return
    peer.promises.checkQuorum()
    this.#shared.timetable.plan(peer)
    if (peer.hasWork) this.#markDirty(peer)
  }

  #timingOf(storeId: StoreId): PairTiming {
    const { timing, timetable, neighbours } = this.#shared
    return { timing, ticks: timetable.ticks, rttMs: () => neighbours.rttMs(storeId) }
  }

  // --- reads --------------------------------------------------------------------------------------------------------

  /**
   * Confirms that no later leader had been elected before this call. Call it only before `roundsUntilMs(leader)`.
   * @param resume  runs in a later event-loop iteration, with false if the caller must use ReadIndex instead
   */
  confirm(leader: Peer, resume: (isConfirmed: boolean) => void): void {
    const { region, promises } = leader
    assert(region !== undefined && promises !== undefined, 'only a leader with promises starts a round')
    this.#rounds.add({ peer: leader, region, promises, resume }, this.#shared.env.clock.monotonicMs())
    promises.requestRound()
    this.#scheduleRound()
  }

  abandonReads(): void {
    this.#rounds.abandon()
  }

  readonly #reviewReads = (): void => {
    this.#shared.guarded(() => this.#rounds.settle(this.#shared.env.clock.monotonicMs()))
  }

  /** While the store competes for cores, reads wait for each other as writes do (context/group-commit.ts): messages are a round's cost. */
  readonly #startRound = (): void => {
    const { config, deps, env } = this.#shared
    if (this.#rounds.expectsMore && config.groupCommitMs > 0 && env.clock.competesForCores?.() === true)
      this.#roundTimer ??= env.setTimer(Math.min(groupWaitMs, config.groupCommitMs), () => this.#onRoundTimer(true))
    else this.#sendRound()
    deps.links.flush()
  }

  #onRoundTimer(wasForGroup: boolean): void {
    this.#shared.guarded(() => {
      this.#roundTimer = undefined
      if (wasForGroup) this.#rounds.onGroupTimeout()
      this.#sendRound()
      this.#shared.deps.links.flush()
    })
  }

  /** Sends at most one heartbeat to each store, for all reads of all regions. */
  #sendRound(): void {
    const { env } = this.#shared
    let isPostponed = false
    if (!this.#rounds.isEmpty) {
      const nowMs = env.clock.monotonicMs()
      let hasExpired = false
      for (const [storeId, support] of this.#received) {
        hasExpired ||= support.isRoundDue && nowMs >= support.untilMs
        const heartbeat = support.round(nowMs)
        if (heartbeat !== undefined) this.#send(storeId, heartbeat)
        isPostponed ||= support.isRoundDue
      }
      // A store whose support has expired gets no round, so the reads that need it must not wait for one.
      if (hasExpired) this.#rounds.settle(nowMs)
    }
    if (isPostponed) this.#roundTimer ??= env.setTimer(roundSpacingMs, () => this.#onRoundTimer(false))
    else {
      this.#roundTimer?.cancel()
      this.#roundTimer = undefined
    }
  }

  // --- messages -----------------------------------------------------------------------------------------------------

  /** @returns false if the envelope is malformed, and has no effect */
  receive(envelope: RaftEnvelope): boolean {
    const { storeId } = envelope.from
    const body = decodeLease(envelope)
    if (body === undefined || envelope.to.storeId !== this.#shared.deps.storeId) return false
    if ('notices' in body) this.#onHeartbeat(storeId, body)
    else this.#onResponse(envelope, body)
    return true
  }

  #onResponse({ from: { storeId }, message }: RaftEnvelope, response: LeaseResponse): void {
    const { disks } = this.#shared
    const support = this.#received.get(storeId)
    const before = support?.respondedSequence
    if (support?.onResponse(response) !== true) return
    disks.onMessage(storeId, message)
    support.onDiskState(disks.reportOf(storeId))
    if (this.#rounds.isEmpty) return
    if (support.isRoundDue) this.#scheduleRound()
    this.#rounds.settle(support.respondedAtMs, before, response.sequence)
  }

  #onHeartbeat(storeId: StoreId, heartbeat: LeaseHeartbeat): void {
    const shared = this.#shared
    // After a restart, only the recorded guard keeps the promises of this process.
    if (!shared.voteGuard.isDurable) return
    let support = this.#given.get(storeId)
    if (support?.session !== heartbeat.session) {
      this.#withdraw(storeId, 'new session')
      support = new SupportGiven({ ...this.#timingOf(storeId), shared, markDirty: this.#markDirty }, storeId, heartbeat)
      this.#given.set(storeId, support)
      shared.timetable.onNeeded()
    }
    const response = support.onHeartbeat(heartbeat)
    if (response === undefined) return
    this.#send(storeId, response)
    // The response shares a frame with this store's own round, if one is due.
    this.#scheduleRound()
  }

  #send(to: StoreId, body: LeaseHeartbeat | LeaseResponse): void {
    const { deps, disks, counters } = this.#shared
    const envelope = encodeLease({ from: deps.storeId, to }, body)
    counters.leaseMessagesOut++
    deps.links.send(to, { ...envelope, message: disks.marked(envelope.message) })
  }

  #withdraw(storeId: StoreId, reason: 'no heartbeats' | 'new session' | 'unsafe recovery'): void {
    const promises = this.#given.get(storeId)?.withdraw({ isRenewed: reason !== 'no heartbeats' }) ?? 0
    this.#given.delete(storeId)
    if (promises === 0) return
    this.#shared.counters.supportWithdrawals++
    this.#shared.env.log('info', 'store.support-withdrawn', { store: storeId, promises, reason })
  }

  // --- events -------------------------------------------------------------------------------------------------------

  /** Unsafe recovery takes a replica's keys without a vote. A leader that is still alive must not count its promise any longer. */
  beforeUnsafeRecovery(peer: Peer): void {
    if (peer.isPromised) this.#withdraw(peer.promisedStore!, 'unsafe recovery')
  }

  onLinkDown(storeId: StoreId): void {
    this.#given.get(storeId)?.onLinkDown()
  }
}

function promisesOf(leader: Peer): LeaderPromises {
  if (leader.promises?.isCurrent === true) return leader.promises
  const promises = new LeaderPromises(leader)
  leader.usePromises(promises)
  return promises
}
