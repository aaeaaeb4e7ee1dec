import type { PeerRef, PeerRole, Region } from '../common/cluster/region.js'
import { PeerRole as RoleNumber } from '../kvproto/generated/metapb.js'
import type * as metapb from '../kvproto/generated/metapb.js'
import type { Sent } from '../kvproto/proto-codec.js'

const roles: Readonly<Record<PeerRole, number>> = {
  voter: RoleNumber.Voter,
  learner: RoleNumber.Learner,
  incomingVoter: RoleNumber.IncomingVoter,
  demotingVoter: RoleNumber.DemotingVoter,
}

export const peerOut = ({ peerId, storeId, role }: PeerRef): Sent<metapb.Peer> => ({
  id: BigInt(peerId),
  storeId: BigInt(storeId),
  role: roles[role],
})

/** Converts a region to kvproto. Boundaries are engine keys in both forms. */
export const regionOut = ({ regionId, startKey, endKey, epoch, peers }: Region): Sent<metapb.Region> => ({
  id: BigInt(regionId),
  startKey,
  endKey,
  regionEpoch: { confVer: BigInt(epoch.confVer), version: BigInt(epoch.version) },
  peers: peers.map(peerOut),
})
