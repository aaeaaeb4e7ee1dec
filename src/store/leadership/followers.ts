import { damagedDownSeconds, type PeerRef } from '../../common/cluster/region.js'
import type { PeerId } from '../../common/ids.js'
import { storeLimits } from '../config.js'
import type { Peer } from '../replica/peer.js'

/** Whether a member is still waiting for old entries. They may be few, but large. */
export const isPaced = ({ pacedMembers, node }: Peer, id: PeerId): boolean =>
  pacedMembers.includes(id) && !node.isReplicating(id)

/** The followers and learners that lag behind, for the leader's heartbeat to PD. */
export function pendingPeersOf(leader: Peer): PeerRef[] {
  const { node, region, peerId } = leader
  const status = node.status()
  return (region?.peers ?? []).filter(one => {
    const progress = status.progress.get(one.peerId)
    if (progress === undefined || one.peerId === peerId) return false
    const needsSnapshot = progress.state === 'snapshot' || progress.match + 1 < node.firstIndex
    return (
      needsSnapshot || isPaced(leader, one.peerId) || progress.match + storeLimits.pendingLagEntries < status.commit
    )
  })
}

/** The peers that are not responding or have damaged rows, for the leader's heartbeat to PD. */
export function downPeersOf(leader: Peer, nowMs: number): { peer: PeerRef; downSeconds: number }[] {
  const { region, peerId, lastContactMs, damagedMembers } = leader
  return (region?.peers ?? [])
    .filter(peer => peer.peerId !== peerId)
    .flatMap(peer => {
      const contactMs = lastContactMs.get(peer.peerId)
      if (contactMs === undefined) leader.noteAlive(peer.peerId, nowMs)
      if (damagedMembers.has(peer.peerId)) return [{ peer, downSeconds: damagedDownSeconds }]
      const silentMs = nowMs - (contactMs ?? nowMs)
      return silentMs > storeLimits.peerDownMs ? [{ peer, downSeconds: Math.floor(silentMs / 1_000) }] : []
    })
}

export function hasDownPeers({ peerId, lastContactMs, damagedMembers }: Peer, nowMs: number): boolean {
  if (damagedMembers.size > 0) return true
  for (const [id, contactMs] of lastContactMs)
    if (id !== peerId && nowMs - contactMs > storeLimits.peerDownMs) return true
  return false
}
