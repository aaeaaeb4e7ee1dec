import { isJoint, keepsVote, type PeerRef, type PeerRole, type Region } from '../../../common/cluster/region.js'
import {
  entersJoint,
  leavesJoint,
  type ConfChange,
  type ConfChangeType,
  type ConfChangeV2,
} from '../../../raft/confchange/conf-change.js'
import type { ConfState } from '../../../raft/types.js'
import { encodeMembersContext, encodePeerContext } from './entry.js'

/**
 * One step of a membership change. This file converts between a region's peers and Raft's configuration. There are two protocols:
 *
 *   simple   one peer:    (none) → learner → voter → learner  learner, voter → (none)
 *   joint    any number:  learner → incomingVoter → voter     voter → demotingVoter → learner
 *                         └──── one entry enters ────┘└── another leaves ──┘
 *
 * A joint change never adds or removes a peer. A demoted voter is removed afterwards, as a learner.
 */
export interface MemberChange {
  readonly type: Exclude<ConfChangeType, 'updateNode'>
  readonly peer: PeerRef
}

/** Builds the change for Raft. One change uses the simple protocol and the original format. No changes leave a joint configuration. */
export function membersEntry(changes: readonly MemberChange[], confVer: number): ConfChange | ConfChangeV2 {
  const [first, second] = changes
  if (first !== undefined && second === undefined) {
    return { type: first.type, nodeId: first.peer.peerId, context: encodePeerContext(first.peer, confVer) }
  }
  return {
    changes: changes.map(({ type, peer }) => ({ type, nodeId: peer.peerId })),
    // The store leaves the joint configuration explicitly, so that a demoted leader can transfer first (joint-exit.ts).
    transition: first === undefined ? 'auto' : 'explicit',
    context: encodeMembersContext({ peers: changes.map(({ peer }) => peer), confVer }),
  }
}

export function confStateOf(region: Region | undefined): ConfState {
  const peers = region?.peers ?? []
  const ids = (...roles: readonly PeerRole[]): PeerRef['peerId'][] =>
    peers.filter(peer => roles.includes(peer.role)).map(peer => peer.peerId)
  return {
    voters: ids('voter', 'incomingVoter'),
    learners: ids('learner'),
    votersOutgoing: isJoint(peers) ? ids('voter', 'demotingVoter') : [],
    learnersNext: ids('demotingVoter'),
    autoLeave: false,
  }
}

/** The region after a committed change, or undefined if the change no longer applies. */
export function changedRegion(region: Region, change: ConfChangeV2, subjects: readonly PeerRef[]): Region | undefined {
  const epoch = { confVer: region.epoch.confVer + 1, version: region.epoch.version }
  if (leavesJoint(change))
    return isJoint(region.peers) ? { ...region, epoch, peers: region.peers.map(settled) } : undefined
  if (isJoint(region.peers) || change.changes.length !== subjects.length) return undefined
  const step = entersJoint(change) ? enteringPeers : simplyChangedPeers
  let peers: readonly PeerRef[] | undefined = region.peers
  for (const [at, { type }] of change.changes.entries()) peers = peers && step(peers, type, subjects[at]!)
  return peers?.some(keepsVote) === true ? { ...region, epoch, peers } : undefined
}

const settled = (peer: PeerRef): PeerRef => {
  if (peer.role === 'incomingVoter') return { ...peer, role: 'voter' }
  return peer.role === 'demotingVoter' ? { ...peer, role: 'learner' } : peer
}

function enteringPeers(
  peers: readonly PeerRef[],
  type: ConfChangeType,
  { peerId }: PeerRef,
): readonly PeerRef[] | undefined {
  const known = peers.find(one => one.peerId === peerId)
  const next =
    type === 'addNode' && known?.role === 'learner'
      ? 'incomingVoter'
      : type === 'addLearner' && known?.role === 'voter'
        ? 'demotingVoter'
        : undefined
  return next && peers.map(one => (one === known ? { ...one, role: next } : one))
}

function simplyChangedPeers(
  peers: readonly PeerRef[],
  type: ConfChangeType,
  subject: PeerRef,
): readonly PeerRef[] | undefined {
  const known = peers.find(one => one.peerId === subject.peerId)
  const isStoreTaken = peers.some(one => one.storeId === subject.storeId)
  const others = peers.filter(one => one !== known)
  switch (type) {
    case 'addLearner':
      if (known?.role === 'voter') return peers.map(one => (one === known ? { ...one, role: 'learner' } : one))
      return isStoreTaken ? undefined : [...peers, { ...subject, role: 'learner' }]
    case 'addNode':
      return isStoreTaken && known?.role !== 'learner' ? undefined : [...others, { ...subject, role: 'voter' }]
    case 'removeNode':
      return known && others
    case 'updateNode':
      return undefined
  }
}

const words: Readonly<Record<ConfChangeType, string>> = {
  addNode: 'voter',
  addLearner: 'learner',
  removeNode: 'without',
  updateNode: 'same',
}

/** Formats each peer's new role, as in `voter 7 on store 3, learner 5 on store 1`. */
export function changeText({ changes }: ConfChangeV2, peers: readonly PeerRef[]): string {
  if (changes.length === 0) return 'settled'
  return changes.map(({ type }, at) => `${words[type]} ${peers[at]?.peerId} on store ${peers[at]?.storeId}`).join(', ')
}

/** The number of voters that a change leaves as they are. */
export const votersKept = ({ peers }: Region, changes: readonly MemberChange[]): number =>
  peers.filter(one => keepsVote(one) && !changes.some(({ peer }) => peer.peerId === one.peerId)).length

/** Whether a change takes this peer's vote at once. Entering a joint configuration does not; leaving one, with no changes, may. */
export const endsVoteOf = ({ peerId, role }: PeerRef, changes: readonly MemberChange[]): boolean =>
  changes.length === 0
    ? role === 'demotingVoter'
    : changes.length === 1 && changes[0]!.type !== 'addNode' && changes[0]!.peer.peerId === peerId
