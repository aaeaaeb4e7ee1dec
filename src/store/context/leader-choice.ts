import { compareDistances } from '../../common/cluster/distance.js'
import { keepsVote, type PeerRef } from '../../common/cluster/region.js'
import type { RaftTiming } from '../../raft/timing.js'
import { DiskState, type DiskStates } from './disk-states.js'
import type { Neighbours, NeighboursHolder } from './neighbours.js'
import type { Peer } from '../replica/peer.js'

/** The parts of StoreShared that this file needs. */
interface Holder extends NeighboursHolder {
  readonly neighbours: Neighbours
  readonly disks: DiskStates
  readonly timing: RaftTiming
}

export type PeerOrder = (left: PeerRef, right: PeerRef) => number

/** Ranks a region's replicas as its leader, for the transfers that this store starts by itself and to bias elections. */
export class LeaderChoice {
  readonly #shared: Holder

  constructor(shared: Holder) {
    this.#shared = shared
  }

  /**
   * Orders replicas as leader candidates by the placement rules. Stores with a degraded disk come last, after those that
   * PD bars from leading.
   * @param peers  the region's replicas, as they will be after any membership change that is under way
   */
  byPlacement({ region }: Peer, peers: readonly PeerRef[] = region?.peers ?? []): PeerOrder {
    const { topology } = this.#shared.deps
    const penalties = region && topology?.leaderPenalties(region.startKey, peers)
    const bar = ({ storeId }: PeerRef): number => Number(topology?.isBarred(storeId) === true)
    const penalty = ({ storeId }: PeerRef): number => penalties?.get(storeId) ?? 0
    const disk = ({ storeId }: PeerRef): number => this.#shared.disks.of(storeId)
    return (left, right) => disk(left) - disk(right) || bar(left) - bar(right) || penalty(left) - penalty(right)
  }

  /**
   * Orders replicas as leader candidates: by placement, then other nodes before this one, then by the stability of the connection, then
   * by distance, because the clients are probably near the present leader.
   */
  order(peer: Peer, peers?: readonly PeerRef[]): PeerOrder {
    const {
      neighbours,
      deps: { topology },
    } = this.#shared
    const byPlacement = this.byPlacement(peer, peers)
    const isSibling = ({ storeId }: PeerRef): number =>
      Number(topology?.isSameNode(peer.self.storeId, storeId) === true)
    return (left, right) =>
      byPlacement(left, right) ||
      isSibling(left) - isSibling(right) ||
      Number(neighbours.isStable(right.storeId)) - Number(neighbours.isStable(left.storeId)) ||
      compareDistances(neighbours.rttMs(left.storeId), neighbours.rttMs(right.storeId))
  }

  /** Whether the placement rules prefer another available voter, apart from the lost leader, to win the election. */
  yields(peer: Peer): boolean {
    const { region, node, self } = peer
    const byPlacement = this.byPlacement(peer)
    return (
      region?.peers.some(
        one =>
          keepsVote(one) &&
          one.peerId !== node.lead &&
          byPlacement(one, self) < 0 &&
          !this.#shared.neighbours.isFailing(one.storeId),
      ) === true
    )
  }

  /**
   * Whether a replica on a degraded disk must not campaign yet. It waits until the others have had time for two elections,
   * and then campaigns too, because it may have the only complete log.
   */
  isHeldBack(peer: Peer, leaderlessTicks: number): boolean {
    const { disks, timing } = this.#shared
    return disks.own >= DiskState.Slow && leaderlessTicks < 4 * timing.electionTicks && this.yields(peer)
  }

  /** Implements `Locality.roundTripTicks`. Within one data center it returns 0 without examining the region. */
  roundTripTicks(peer: Peer): number {
    const {
      neighbours,
      config: { tickMs },
    } = this.#shared
    if (neighbours.farthestMs < tickMs / 4) return 0
    const { region, isLeader, leaderRef } = peer
    const others = isLeader || leaderRef === undefined ? (region?.peers.filter(keepsVote) ?? []) : [leaderRef]
    return Math.max(0, ...others.map(one => neighbours.rttMs(one.storeId))) / tickMs
  }
}
