/**
 * The replicas that `karst ctl status` compares across stores, instead of all. A follower that is a few entries behind in normal
 * replication is not among them.
 */
import { votes } from '../../common/cluster/region.js'
import { storeLimits } from '../config.js'
import type { Peer } from '../peer/peer.js'
import type { StoreShared } from '../shared.js'

type Shared = Pick<StoreShared, 'config' | 'env' | 'peers'>

/** The replicas that have lost entries come first. Their leader does not know it, so nothing else would reveal them. */
export function lagSuspects(
  shared: Shared,
  hasLostEntries: (peer: Peer) => boolean,
  countMax: number,
): readonly Peer[] {
  const lost: Peer[] = []
  const others: Peer[] = []
  for (const peer of shared.peers.values()) {
    if (hasLostEntries(peer)) lost.push(peer)
    else if (others.length < countMax && (peer.isLeader ? hasStuckVoter(shared, peer) : peer.node.lead === 0))
      others.push(peer)
  }
  return [...lost, ...others].slice(0, countMax)
}

function hasStuckVoter({ env, config }: Shared, leader: Peer): boolean {
  const { node, region } = leader
  return (region?.peers ?? []).some(one => {
    const behind = node.committed - node.matchOf(one.peerId)
    if (behind <= 0 || !votes(one) || one.peerId === leader.peerId) return false
    return (
      behind > storeLimits.pendingLagEntries ||
      !leader.isAlive(one.peerId, env.clock.monotonicMs(), config.electionTicksMin * config.tickMs) ||
      node.status().progress.get(one.peerId)?.state !== 'replicate'
    )
  })
}
