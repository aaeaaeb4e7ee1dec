import type { StoreId } from '../../common/ids.js'
import { haveMajority, keepsVote } from '../../common/cluster/region.js'
import type { PeerRef } from '../../common/cluster/region.js'
import type { HandOver } from '../peer/hand-over.js'
import type { Peer } from '../peer/peer.js'
import type { StoreShared } from '../shared.js'
import { DiskState } from './disk-states.js'

type Shared = Pick<StoreShared, 'activeLeaders' | 'disks' | 'later' | 'peers' | 'timetable'>

/**
 * A round starts at most this many transfers. The target may not be connected to the other voters yet, and the transport
 * queues only a few vote requests until it is.
 */
const roundPeersMax = 64
const roundMs = 25
/** A store whose last report is this many polls old is asked for a new one. */
const probeAge = 2

/**
 * Transfers a store's leaders away while its disk is degraded. It needs neither PD nor a write to that disk.
 *
 * A leader moves only to a store that has recently reported a strictly better disk. Leaders therefore never move in
 * circles, and they stay where they are if all disks are equally bad.
 */
export class LeaderEviction {
  readonly #shared: Shared
  readonly #handOver: HandOver
  readonly #queue = new Set<Peer>()
  #isRoundScheduled = false
  #state: DiskState = DiskState.Healthy

  constructor(shared: Shared, handOver: HandOver) {
    this.#shared = shared
    this.#handOver = handOver
  }

  /** Call it once per poll. @param state  leaders move to stores whose disks are better than this */
  poll(state: DiskState): void {
    const { disks, activeLeaders, peers } = this.#shared
    this.#state = state
    if (disks.own !== DiskState.Healthy || disks.isAnyReportedDegraded) this.#probe()
    if (state === DiskState.Healthy) return this.#queue.clear()
    // Regions with recent requests go first.
    for (const peer of [...activeLeaders, ...peers.values()]) if (peer.isLeader) this.#queue.add(peer)
    if (!this.#isRoundScheduled) this.#round()
  }

  /**
   * Wakes one hibernating leader for each store that has not reported lately. Its heartbeat brings a report. A healthy store
   * asks only the degraded ones: if their reports expired, it would accept PD's transfers to them.
   */
  #probe(): void {
    const { disks, peers, timetable } = this.#shared
    const probed = new Set<StoreId>()
    for (const peer of peers.values()) {
      if (!peer.isLeader || !peer.isAsleep) continue
      for (const { storeId } of otherVoters(peer)) {
        if (disks.ageOf(storeId) < probeAge || probed.has(storeId)) continue
        if (disks.own === DiskState.Healthy && disks.reportOf(storeId) === DiskState.Healthy) continue
        probed.add(storeId)
        peer.wake()
        timetable.plan(peer)
      }
    }
  }

  #round(): void {
    let left = Math.min(roundPeersMax, this.#queue.size)
    for (const peer of this.#queue) {
      if (left-- === 0) break
      this.#queue.delete(peer)
      if (this.#evict(peer) === 'retry') this.#queue.add(peer)
    }
    this.#isRoundScheduled = this.#queue.size > 0
    if (this.#isRoundScheduled)
      this.#shared.later(roundMs, () => {
        this.#round()
      })
  }

  /** After 'done', the next poll queues the peer again if it still leads. */
  #evict(peer: Peer): 'done' | 'retry' {
    const { disks } = this.#shared
    if (!peer.isLeader || !peer.runsRaft || peer.isPreparingTransfer || peer.node.leadTransferee !== 0) return 'done'
    const voters = otherVoters(peer)
    const better = voters.filter(one => disks.of(one.storeId) < this.#state && this.#couldCommit(peer, one))
    if (better.length === 0) return 'done'
    const excluded = voters.filter(one => !better.includes(one) || disks.ageOf(one.storeId) === Infinity)
    if (excluded.length === voters.length) return 'retry'
    // A replica with damaged rows would transfer the leadership back.
    const orDamaged = disks.own === DiskState.Hung
    const target = this.#handOver.handOverToAny(peer, orDamaged, new Set(excluded.map(one => one.peerId)))
    return target === undefined ? 'retry' : 'done'
  }

  /**
   * Whether a quorum would accept entries from `target`. A leader on an exhausted disk still appends its own entries, so
   * it can commit deletes with one healthy follower. As a follower it would refuse them.
   */
  #couldCommit({ region }: Peer, target: PeerRef): boolean {
    const { disks } = this.#shared
    return (
      disks.own === DiskState.Hung ||
      haveMajority(region?.peers ?? [], one => one === target || disks.of(one.storeId) < DiskState.Exhausted)
    )
  }
}

const otherVoters = ({ region, peerId }: Peer): PeerRef[] =>
  region?.peers.filter(one => keepsVote(one) && one.peerId !== peerId) ?? []
