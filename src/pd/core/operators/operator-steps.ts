import { peerId } from '../../../common/ids.js'
import { isJoint, type Epoch, type PeerRef } from '../../../common/cluster/region.js'
import type { Operator } from '../../../wire/messages.js'
import type { RegionRecord } from '../regions/region-record.js'

/** The steps of one operator, in order. Each is a command that the region's leader can execute. */
export interface OperatorPlan {
  /** The display name: the kind of a single step, or the purpose of several. */
  readonly name: string
  readonly steps: readonly [Operator, ...Operator[]]
  /** The scheduler that created it, if any. */
  readonly by?: string
}

export const planOf = (step: Operator): OperatorPlan => ({ name: step.kind, steps: [step] })

type JointChange = Extract<Operator, { kind: 'changePeers' }>
type MembersStep = Exclude<Operator, { kind: 'splitRegion' | 'mergeRegion' }>

/**
 * Replaces peers in one joint change. New peers are added as learners first, and demoted ones are removed afterwards.
 * @param operator  the change, which lists each peer with its new role
 * @param added  the peers that are not in the region yet
 */
export function replacePlan(operator: JointChange, added: readonly PeerRef[] = []): OperatorPlan {
  const { regionId, epoch, peers } = operator
  const place = { regionId, epoch, ...(operator.isForced === true && { isForced: true }) }
  const learn = added.map((peer): Operator => ({ kind: 'addLearner', ...place, peer: { ...peer, role: 'learner' } }))
  const leave = peers
    .filter(peer => peer.role === 'learner')
    .map((peer): Operator => ({ kind: 'removePeer', ...place, peer }))
  const [first = operator, ...rest] = [...learn, operator, ...leave]
  return { name: leave.length > 0 ? 'replacePeers' : operator.kind, steps: [first, ...rest] }
}

/** A manual operator uses peer id 0 for a peer that does not exist yet. */
const isNew = ({ peerId }: PeerRef): boolean => peerId === 0

/** The number of peer ids that a manual operator needs. */
export function newPeersOf(operator: Operator): number {
  if (operator.kind === 'changePeers') return operator.peers.filter(isNew).length
  return operator.kind === 'addLearner' && isNew(operator.peer) ? 1 : 0
}

/** Builds the plan of a manual operator. @param firstId  the first of the `newPeersOf` ids allocated for it */
export function manualPlan(operator: Operator, epoch: Epoch, firstId: number): OperatorPlan {
  let next = firstId
  const named = (peer: PeerRef): PeerRef => (isNew(peer) ? { ...peer, peerId: peerId(next++) } : peer)
  if (operator.kind === 'addLearner')
    return planOf({ ...operator, epoch, peer: { ...named(operator.peer), role: 'learner' } })
  if (operator.kind !== 'changePeers') return planOf({ ...operator, epoch })
  const peers = operator.peers.map(named)
  return replacePlan(
    { ...operator, epoch, peers },
    peers.filter((_peer, at) => isNew(operator.peers[at]!)),
  )
}

/** The peers that a step makes voters. */
export function votersOf(step: Operator): readonly PeerRef[] {
  if (step.kind === 'changePeers') return step.peers.filter(peer => peer.role === 'voter')
  return step.kind === 'promoteLearner' ? [step.peer] : []
}

/** The peers that a step creates or promotes. */
export const targetsOf = (step: Operator): readonly PeerRef[] =>
  step.kind === 'addLearner' ? [step.peer] : votersOf(step)

/** @param isLast  if false, an added learner must also have caught up, because the next step needs that */
export function isDone(step: Operator, region: RegionRecord, isLast: boolean): boolean {
  if (step.kind === 'splitRegion') return region.version > step.epoch.version
  // The merge is detected from the target's heartbeat.
  if (step.kind === 'mergeRegion') return false
  if (step.kind === 'transferLeader') return region.leaderId === step.peer.peerId
  const peers = region.peers()
  const roleOf = (peer: PeerRef): string | undefined => peers.find(one => one.peerId === peer.peerId)?.role
  switch (step.kind) {
    case 'addLearner':
      return roleOf(step.peer) !== undefined && (isLast || hasCaughtUp(step.peer, region))
    case 'promoteLearner':
      return roleOf(step.peer) === 'voter'
    case 'removePeer':
      return roleOf(step.peer) === undefined
    // A demoted peer may have been removed since.
    case 'changePeers':
      return step.peers.every(wanted => (roleOf(wanted) ?? 'learner') === wanted.role)
  }
}

const hasCaughtUp = (peer: PeerRef, region: RegionRecord): boolean =>
  !region.pending.includes(peer.peerId) && !region.down.some(down => down.peerId === peer.peerId)

/** Whether the step has started and will finish by itself: a learner is catching up, or a joint configuration is about to end. */
export function isBegun(step: Operator, region: RegionRecord): boolean {
  // Only PrepareMerge raises both versions by one. The region is frozen, and will be merged or rolled back.
  if (step.kind === 'mergeRegion')
    return region.version === step.epoch.version + 1 && region.confVer === step.epoch.confVer + 1
  const peers = region.peers()
  if (step.kind === 'addLearner') return peers.some(one => one.peerId === step.peer.peerId)
  if (step.kind !== 'changePeers' || !isJoint(peers)) return false
  return step.peers.every(wanted =>
    peers.some(
      one => one.peerId === wanted.peerId && one.role === (wanted.role === 'voter' ? 'incomingVoter' : 'demotingVoter'),
    ),
  )
}

/** Whether the step has yet to promote a learner, which the leader reports as lagging. */
export const waitsForLearner = (step: Operator, region: RegionRecord): boolean =>
  votersOf(step).some(peer => region.pending.includes(peer.peerId)) && !isBegun(step, region)

/** Compares plans by their stores and roles, not peer ids, because a retried request gets new ids for its new peers. */
export function isSamePlan(left: OperatorPlan, right: OperatorPlan): boolean {
  return left.steps.length === right.steps.length && left.steps.every((step, at) => isSameStep(step, right.steps[at]!))
}

function isSameStep(left: Operator, right: Operator): boolean {
  if (left.kind === 'mergeRegion' && right.kind === 'mergeRegion') return left.target === right.target
  const isOfMembers = (step: Operator): step is MembersStep =>
    step.kind !== 'splitRegion' && step.kind !== 'mergeRegion'
  if (!isOfMembers(left) || !isOfMembers(right) || left.kind !== right.kind) return false
  const textOf = (step: MembersStep): string =>
    ('peers' in step ? step.peers : [step.peer]).map(({ storeId, role }) => `${storeId} ${role}`).join()
  return textOf(left) === textOf(right)
}
