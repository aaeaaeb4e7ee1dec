import type { PeerRef } from '../../common/cluster/region.js'
import type { PeerId } from '../../common/ids.js'
import { storeLimits } from '../config.js'

/** Remembers a non-member's store, for responses. Only the leader and the last few others are kept; an evicted sender will retry. */
export function rememberNonMember(known: Map<PeerId, PeerRef>, from: PeerRef, leader: PeerId): void {
  known.delete(from.peerId)
  known.set(from.peerId, from)
  for (const id of known.keys()) {
    if (known.size <= storeLimits.nonMembersMax) return
    if (id !== leader) known.delete(id)
  }
}
