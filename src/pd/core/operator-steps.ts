import { peerId } from '../../common/ids.js'
import { isJoint } from '../../common/region.js'
import type { Epoch, PeerRef } from '../../common/region.js'
import type { Operator } from '../../wire/messages.js'
import type { RegionRecord } from './region-record.js'

/** What a region shall go through, one step after the other; plain data. Each step is a wish that its leader understands. */
export interface OperatorPlan {
  /** What people read: the kind of a single step, or what several are for. */
  readonly name: string
  readonly steps: readonly [Operator, ...Operator[]]
  /** The scheduler that made it, if one did. */
  readonly by?: string
}

export const planOf = (step: Operator): OperatorPlan => ({ name: step.kind, steps: [step] })

type JointChange = Extract<Operator, { kind: 'changePeers' }>
type MembersStep = Exclude<Operator, { kind: 'splitRegion' | 'mergeRegion' }>

/**
 * Some peers take the place of others in one change: who is new learns first, and who does not vote any more goes afterwards.
 * @param asked  `peers`: each as it is to be
 * @param added  those of them that are not in the region yet
 */
export function replacePlan(asked: JointChange, added: readonly PeerRef[] = []): OperatorPlan {
  const { regionId, epoch, peers } = asked
  const place = { regionId, epoch, ...(asked.isForced === true && { isForced: true }) }
  const learn = added.map((peer): Operator => ({ kind: 'addLearner', ...place, peer: { ...peer, role: 'learner' } }))
  const leave = peers.filter(peer => peer.role === 'learner').map((peer): Operator => ({ kind: 'removePeer', ...place, peer }))
  const [first = asked, ...rest] = [...learn, asked, ...leave]
  return { name: leave.length > 0 ? 'replacePeers' : asked.kind, steps: [first, ...rest] }
}

/** People do not know the ids of peers that are still to come: they say 0. */
const isNew = ({ peerId }: PeerRef): boolean => peerId === 0

/** How many ids a wish of people needs. */
export function newPeersOf(asked: Operator): number {
  if (asked.kind === 'changePeers') return asked.peers.filter(isNew).length
  return asked.kind === 'addLearner' && isNew(asked.peer) ? 1 : 0
}

/** @param firstId  of as many as newPeersOf told */
export function wishPlan(asked: Operator, epoch: Epoch, firstId: number): OperatorPlan {
  let next = firstId
  const named = (peer: PeerRef): PeerRef => isNew(peer) ? { ...peer, peerId: peerId(next++) } : peer
  if (asked.kind === 'addLearner') return planOf({ ...asked, epoch, peer: { ...named(asked.peer), role: 'learner' } })
  if (asked.kind !== 'changePeers') return planOf({ ...asked, epoch })
  const peers = asked.peers.map(named)
  return replacePlan({ ...asked, epoch, peers }, peers.filter((_peer, at) => isNew(asked.peers[at]!)))
}

/** Who votes after a step and did not before. */
export function votersOf(step: Operator): readonly PeerRef[] {
  if (step.kind === 'changePeers') return step.peers.filter(peer => peer.role === 'voter')
  return step.kind === 'promoteLearner' ? [step.peer] : []
}

/** @param isLast  else the next step wants more of a learner than that it is there */
export function isDone(step: Operator, region: RegionRecord, isLast: boolean): boolean {
  if (step.kind === 'splitRegion') return region.version > step.epoch.version
  // Its neighbour tells.
  if (step.kind === 'mergeRegion') return false
  if (step.kind === 'transferLeader') return region.leaderId === step.peer.peerId
  const peers = region.peers()
  const roleOf = (peer: PeerRef): string | undefined => peers.find(one => one.peerId === peer.peerId)?.role
  switch (step.kind) {
    case 'addLearner': return roleOf(step.peer) !== undefined && (isLast || hasCaughtUp(step.peer, region))
    case 'promoteLearner': return roleOf(step.peer) === 'voter'
    case 'removePeer': return roleOf(step.peer) === undefined
    // Who was to be a learner may be gone since.
    case 'changePeers': return step.peers.every(wanted => (roleOf(wanted) ?? 'learner') === wanted.role)
  }
}

const hasCaughtUp = (peer: PeerRef, region: RegionRecord): boolean =>
  !region.pending.includes(peer.peerId) && !region.down.some(down => down.peerId === peer.peerId)

/** The region has taken the step up, and time will do the rest: a learner catches up, a joint configuration is left. */
export function isBegun(step: Operator, region: RegionRecord): boolean {
  // Nothing else takes both numbers on by one: it is frozen, and its neighbour will take it, or it goes on as before.
  if (step.kind === 'mergeRegion') return region.version === step.epoch.version + 1 && region.confVer === step.epoch.confVer + 1
  const peers = region.peers()
  if (step.kind === 'addLearner') return peers.some(one => one.peerId === step.peer.peerId)
  if (step.kind !== 'changePeers' || !isJoint(peers)) return false
  return step.peers.every(wanted =>
    peers.some(one => one.peerId === wanted.peerId && one.role === (wanted.role === 'voter' ? 'incomingVoter' : 'demotingVoter')))
}

/** Whoever lost an answer asks again, and gets other ids for new peers then: the same on the same stores is the same. */
export function isSamePlan(left: OperatorPlan, right: OperatorPlan): boolean {
  return left.steps.length === right.steps.length && left.steps.every((step, at) => isSameStep(step, right.steps[at]!))
}

function isSameStep(left: Operator, right: Operator): boolean {
  if (left.kind === 'mergeRegion' && right.kind === 'mergeRegion') return left.target === right.target
  const isOfMembers = (step: Operator): step is MembersStep => step.kind !== 'splitRegion' && step.kind !== 'mergeRegion'
  if (!isOfMembers(left) || !isOfMembers(right) || left.kind !== right.kind) return false
  const textOf = (step: MembersStep): string =>
    ('peers' in step ? step.peers : [step.peer]).map(({ storeId, role }) => `${storeId} ${role}`).join()
  return textOf(left) === textOf(right)
}
