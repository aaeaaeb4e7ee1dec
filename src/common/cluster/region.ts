import { compareBytes, equalBytes } from '../encoding/bytes.js'
import type { PeerId, RegionId, StoreId } from '../ids.js'
import { isMajority } from '../quorum.js'
import { type KeyRange, earlierEnd, isBeforeEnd } from '../keys/key-range.js'

/** The role of a replica. `incomingVoter` and `demotingVoter` exist only in a joint configuration. */
export type PeerRole = 'voter' | 'learner' | 'incomingVoter' | 'demotingVoter'

export interface PeerRef {
  readonly peerId: PeerId
  readonly storeId: StoreId
  readonly role: PeerRole
}

/** Whether the peer's vote counts now. In a joint configuration, that means in at least one half. */
export const votes = ({ role }: PeerRef): boolean => role !== 'learner'
/** Whether the agreeing peers are a majority of the voters; in a joint configuration, of both halves. */
export function haveMajority(peers: readonly PeerRef[], agrees: (peer: PeerRef) => boolean): boolean {
  const among = (isVoter: (peer: PeerRef) => boolean): boolean => {
    const voters = peers.filter(isVoter)
    return isMajority(voters.filter(agrees).length, voters.length)
  }
  return among(keepsVote) && (!isJoint(peers) || among(({ role }) => role === 'voter' || role === 'demotingVoter'))
}
/** Whether the peer is a voter and remains one after a joint configuration ends, so that it may take over leadership. */
export const keepsVote = ({ role }: PeerRef): boolean => role === 'voter' || role === 'incomingVoter'
/** Whether the peers are in a joint configuration, in which every decision needs a majority of both voter sets. */
export const isJoint = (peers: readonly PeerRef[]): boolean =>
  peers.some(({ role }) => role === 'incomingVoter' || role === 'demotingVoter')

/** `confVer` increases with each membership change, and `version` with each split or merge. Printed as `confVer:version`. */
export interface Epoch {
  readonly confVer: number
  readonly version: number
}

/** A key range [startKey, endKey) and its replicas. The keys are engine keys (memcomparable). An empty `endKey` is unbounded. */
export interface Region {
  readonly regionId: RegionId
  readonly startKey: Uint8Array
  readonly endKey: Uint8Array
  readonly epoch: Epoch
  readonly peers: readonly PeerRef[]
}

export const rangeOfRegion = ({ startKey, endKey }: Region): KeyRange => ({ start: startKey, end: endKey })

export function regionContains(region: Region, key: Uint8Array): boolean {
  return compareBytes(key, region.startKey) >= 0 && isBeforeEnd(key, region.endKey)
}

/** Is [start, end) inside the region? Empty `end` means no bound. */
export function regionCovers(region: Region, start: Uint8Array, end: Uint8Array): boolean {
  if (compareBytes(start, region.startKey) < 0) return false
  if (region.endKey.length === 0) return true
  return end.length !== 0 && compareBytes(end, region.endKey) <= 0
}

/** Clips the end of a range to the region. An empty end is unbounded. */
export function endWithin(end: Uint8Array, { endKey }: Region): Uint8Array {
  return earlierEnd(end, endKey)
}

export function regionsOverlap(
  left: Pick<Region, 'startKey' | 'endKey'>,
  right: Pick<Region, 'startKey' | 'endKey'>,
): boolean {
  return isBeforeEnd(left.startKey, right.endKey) && isBeforeEnd(right.startKey, left.endKey)
}

export function sameEpoch(left: Epoch, right: Epoch): boolean {
  return left.confVer === right.confVer && left.version === right.version
}

/** Is `left` older than `right` in either part? */
export function epochIsStale(left: Epoch, right: Epoch): boolean {
  return left.confVer < right.confVer || left.version < right.version
}

export function peerOnStore(region: Pick<Region, 'peers'>, storeId: StoreId): PeerRef | undefined {
  return region.peers.find(peer => peer.storeId === storeId)
}

export function sameRange(left: Region, right: Region): boolean {
  return equalBytes(left.startKey, right.startKey) && equalBytes(left.endKey, right.endKey)
}

/** The down time that a leader reports for a replica with damaged rows. It is the maximum, so that PD replaces it at once. */
export const damagedDownSeconds = 0xffff_ffff
