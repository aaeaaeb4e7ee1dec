import { isJoint, keepsVote } from '../../common/region.js'
import type { PeerRef, PeerRole, Region } from '../../common/region.js'
import { entersJoint, leavesJoint } from '../../raft/confchange/conf-change.js'
import type { ConfChange, ConfChangeType, ConfChangeV2 } from '../../raft/confchange/conf-change.js'
import type { ConfState } from '../../raft/types.js'
import { encodeMembersContext, encodePeerContext } from '../apply/entry.js'

/**
 * The members of a region as its record has them, and as raft has them. Two ways lead from one set to another:
 *
 *   simple   one peer:    (none) → learner → voter → learner  learner, voter → (none)
 *   joint    any number:  learner → incomingVoter → voter     voter → demotingVoter → learner
 *                         └──── one entry enters ────┘└── another leaves ──┘
 *
 * Nobody comes or goes by a joint change: who is demoted is removed afterwards, as the learner that it is by then.
 */
export interface MemberChange {
  readonly type: Exclude<ConfChangeType, 'updateNode'>
  readonly peer: PeerRef
}

/** What raft is given. One change goes the simple way and is written as it always was; none leaves a joint configuration. */
export function membersEntry(changes: readonly MemberChange[], confVer: number): ConfChange | ConfChangeV2 {
  const [first, second] = changes
  if (first !== undefined && second === undefined) {
    return { type: first.type, nodeId: first.peer.peerId, context: encodePeerContext(first.peer, confVer) }
  }
  return {
    changes: changes.map(({ type, peer }) => ({ type, nodeId: peer.peerId })),
    // Who leads leaves it, and not raft: a leader that is demoted hands over first (joint-exit.ts).
    transition: first === undefined ? 'auto' : 'explicit',
    context: encodeMembersContext({ peers: changes.map(({ peer }) => peer), confVer }),
  }
}

export function confStateOf(region: Region | undefined): ConfState {
  const peers = region?.peers ?? []
  const ids = (...roles: readonly PeerRole[]): PeerRef['peerId'][] =>
    peers.filter(peer => roles.includes(peer.role)).map(peer => peer.peerId)
  return {
    voters: ids('voter', 'incomingVoter'), learners: ids('learner'),
    votersOutgoing: isJoint(peers) ? ids('voter', 'demotingVoter') : [],
    learnersNext: ids('demotingVoter'), autoLeave: false,
  }
}

/** What a committed change makes of a region; undefined when it makes no sense any more. */
export function changedRegion(region: Region, change: ConfChangeV2, subjects: readonly PeerRef[]): Region | undefined {
  const epoch = { confVer: region.epoch.confVer + 1, version: region.epoch.version }
  if (leavesJoint(change)) return isJoint(region.peers) ? { ...region, epoch, peers: region.peers.map(settled) } : undefined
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

function enteringPeers(peers: readonly PeerRef[], type: ConfChangeType, { peerId }: PeerRef): readonly PeerRef[] | undefined {
  const known = peers.find(one => one.peerId === peerId)
  const next = type === 'addNode' && known?.role === 'learner' ? 'incomingVoter'
    : type === 'addLearner' && known?.role === 'voter' ? 'demotingVoter' : undefined
  return next && peers.map(one => one === known ? { ...one, role: next } : one)
}

function simplyChangedPeers(peers: readonly PeerRef[], type: ConfChangeType, subject: PeerRef): readonly PeerRef[] | undefined {
  const known = peers.find(one => one.peerId === subject.peerId)
  const isStoreTaken = peers.some(one => one.storeId === subject.storeId)
  const others = peers.filter(one => one !== known)
  switch (type) {
    case 'addLearner':
      if (known?.role === 'voter') return peers.map(one => one === known ? { ...one, role: 'learner' } : one)
      return isStoreTaken ? undefined : [...peers, { ...subject, role: 'learner' }]
    case 'addNode': return isStoreTaken && known?.role !== 'learner' ? undefined : [...others, { ...subject, role: 'voter' }]
    case 'removeNode': return known && others
    case 'updateNode': return undefined
  }
}

const words: Readonly<Record<ConfChangeType, string>> =
  { addNode: 'voter', addLearner: 'learner', removeNode: 'without', updateNode: 'same' }

/** `voter 7 on store 3, learner 5 on store 1`: what each is to be. */
export function changeText({ changes }: ConfChangeV2, peers: readonly PeerRef[]): string {
  if (changes.length === 0) return 'settled'
  return changes.map(({ type }, at) => `${words[type]} ${peers[at]?.peerId} on store ${peers[at]?.storeId}`).join(', ')
}
