/**
 * The replicas that `karst ctl status` compares across stores, instead of all. One sample cannot distinguish a follower that is stuck from
 * one whose entries are in flight, so both are suspects.
 */
import { votes } from '../../common/cluster/region.js'
import type { PeerId } from '../../common/ids.js'
import type { Peer } from '../peer/peer.js'
import type { StoreShared } from '../shared.js'

type Shared = Pick<StoreShared, 'config' | 'env' | 'neighbours' | 'peers'>

/** @param hasLostEntries  the leader of such a replica still counts the entries as acknowledged */
export function lagSuspects(
  shared: Shared,
  hasLostEntries: (peer: Peer) => boolean,
  countMax: number,
): readonly Peer[] {
  const suspects: Peer[] = []
  for (const peer of shared.peers.values()) {
    if (suspects.length >= countMax) break
    if (peer.isLeader ? doubtsVoter(shared, peer) : peer.node.lead === 0 || hasLostEntries(peer)) suspects.push(peer)
  }
  return suspects
}

/** A voter that is silent although its store is connected may have lost its whole replica, and cannot report that itself. */
function doubtsVoter({ env, config, neighbours }: Shared, leader: Peer): boolean {
  const { node, region } = leader
  const isSilent = (peerId: PeerId): boolean =>
    !leader.isAlive(peerId, env.clock.monotonicMs(), config.electionTicksMin * config.tickMs)
  return (region?.peers ?? []).some(
    one =>
      votes(one) &&
      one.peerId !== leader.peerId &&
      (node.matchOf(one.peerId) < node.committed || (neighbours.isLinked(one.storeId) && isSilent(one.peerId))),
  )
}
