import { emptyBytes } from '../../common/encoding/bytes.js'
import type { Region } from '../../common/cluster/region.js'
import type { RaftLog } from '../../engine/api.js'
import type { PeerInfo } from '../../wire/messages.js'
import type { Peer } from './peer.js'

/** Describes a replica for status requests. */
export function peerInfo(peer: Peer, log: RaftLog): PeerInfo {
  const { node, state } = peer
  const emptyRegion: Region = {
    regionId: peer.regionId,
    startKey: emptyBytes,
    endKey: emptyBytes,
    epoch: { confVer: 0, version: 0 },
    peers: [],
  }
  const known = log.region(peer.regionId)
  // A merge catches its source up by writing to the log directly, so the raft node's indexes are out of date.
  const stored = peer.isClaimed ? known : undefined
  const committed = Math.max(node.committed, stored?.hardState?.commit ?? 0)
  return {
    region: peer.region ?? emptyRegion,
    peerId: peer.peerId,
    role: node.role,
    leaderId: node.lead,
    term: node.term,
    committed,
    applied: state?.visibleIndex ?? 0,
    firstIndex: (known?.truncatedIndex ?? 0) + 1,
    lastIndex: Math.max(node.lastIndex, stored?.lastIndex ?? 0),
    leaseValid: peer.canReadLocally(),
  }
}
