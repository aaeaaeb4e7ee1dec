import { majorityOf } from '../../common/quorum.js'
import type { Operator } from '../../wire/messages.js'
import type { PeerId } from '../../common/ids.js'
import { isJoint, keepsVote, votes, type PeerRef } from '../../common/cluster/region.js'
import { storeLimits } from '../config.js'
import { DiskState, diskStateText } from '../context/disk-states.js'
import { isPaced } from './followers.js'
import type { Peer } from '../replica/peer.js'
import type { StoreShared } from '../context/shared.js'

/**
 * Validates an operator on the leader, with the rules of PD's checker. The leader has fresher data than PD on which replicas
 * are responsive and caught up.
 * @param silentMsMax  a replica that has sent nothing for longer counts as unavailable
 * @returns the reason to reject the operator for now, or undefined
 */
export function validateOperator(
  peer: Peer,
  operator: Operator,
  nowMs: number,
  silentMsMax: number,
): string | undefined {
  if (operator.kind === 'transferLeader') return validateTransfer(peer, operator.peer.peerId, nowMs, silentMsMax)
  return validateMembers(
    peer,
    operator,
    one => peer.isAlive(one.peerId, nowMs, silentMsMax) && isCaughtUp(peer, one.peerId),
  )
}

/** Validates a membership change. @param isReady  whether a peer is responsive and caught up */
export function validateMembers(peer: Peer, operator: Operator, isReady: IsReady): string | undefined {
  if (operator.kind === 'splitRegion' || operator.kind === 'mergeRegion') return undefined
  const { peers } = peer.region!
  if (isJoint(peers)) return 'a joint membership change is in progress'
  if (operator.kind === 'changePeers') return validateJoint(peer, operator, isReady)
  const subject = peers.find(one => one.peerId === operator.peer.peerId)
  const voters = peers.filter(votes)
  const isForced = operator.isForced === true
  switch (operator.kind) {
    case 'transferLeader':
      return undefined
    case 'addLearner': {
      const there = peers.find(one => one.storeId === operator.peer.storeId)
      return there === undefined && subject === undefined
        ? undefined
        : 'the region already has this peer, or a peer on that store'
    }
    case 'promoteLearner': {
      const refusal = validatePromotion(subject, isReady)
      return refusal ?? (isForced ? undefined : minorityText([...voters, subject!], isReady))
    }
    case 'removePeer': {
      if (subject === undefined || !votes(subject)) return undefined
      const rest = voters.filter(one => one !== subject)
      if (rest.length === 0) return 'it is the last copy'
      // A damaged leader must not remove a voter, which may have the only intact copy of its rows.
      if (peer.isDamaged && !isForced) return 'the leader is damaged, so other voters must stay'
      return isForced ? undefined : minorityText(rest, isReady)
    }
  }
}

/** Whether the operator changes the quorum and needs a liveness check. Forced operators skip it, at the user's risk. */
export function changesVoters(peer: Peer, operator: Operator): boolean {
  switch (operator.kind) {
    case 'promoteLearner':
    case 'changePeers':
      return operator.isForced !== true
    case 'removePeer':
      return (
        operator.isForced !== true && peer.region!.peers.some(one => one.peerId === operator.peer.peerId && votes(one))
      )
    default:
      return false
  }
}

type IsReady = (one: PeerRef) => boolean

/** Validates a joint change: both the new and the current voters must have an available majority. */
function validateJoint(
  peer: Peer,
  { peers: wanted, isForced }: Extract<Operator, { kind: 'changePeers' }>,
  isReady: IsReady,
): string | undefined {
  const { peers } = peer.region!
  const next = new Set(peers.filter(votes))
  for (const { peerId, role } of wanted) {
    const subject = peers.find(one => one.peerId === peerId)
    const refusal =
      role === 'voter'
        ? validatePromotion(subject, isReady)
        : subject?.role === 'voter'
          ? undefined
          : 'the peer to demote is not a voter'
    if (refusal !== undefined) return refusal
    if (role === 'voter') next.add(subject!)
    else next.delete(subject!)
  }
  if (next.size === 0) return 'no voter would remain'
  if (peer.isDamaged && isForced !== true && wanted.some(one => !votes(one)))
    return 'the leader is damaged, so other voters must stay'
  return isForced === true
    ? undefined
    : (minorityText([...next], isReady) ?? minorityText(peers.filter(votes), isReady))
}

function validatePromotion(subject: PeerRef | undefined, isReady: IsReady): string | undefined {
  if (subject?.role !== 'learner') return 'the peer is not a learner'
  return isReady(subject) ? undefined : 'the learner is not responding, or has not caught up'
}

function minorityText(voters: readonly PeerRef[], isReady: IsReady): string | undefined {
  const left = voters.filter(isReady).length
  return left >= majorityOf(voters.length) ? undefined : `only ${left} of ${voters.length} voters would be available`
}

export function validateTransfer(peer: Peer, to: PeerId, nowMs: number, silentMsMax: number): string | undefined {
  const target = peer.region?.peers.find(one => one.peerId === to)
  if (target === undefined || !keepsVote(target)) return 'the target is not a voter, or is being demoted'
  return peer.isAlive(to, nowMs, silentMsMax) ? undefined : 'the target is not responding'
}

/** An operator, or a leader transfer that a client has requested. */
type Step = Operator | { readonly kind: 'transferLeader'; readonly peer: PeerRef }

/**
 * Rejects a leader transfer to a worse disk, which would transfer it straight back, and a change of voters that would
 * leave the majority on full or hung disks.
 */
export function validateDisks(
  { region }: Peer,
  step: Step,
  { disks, deps }: Pick<StoreShared, 'deps' | 'disks'>,
): string | undefined {
  if (step.kind === 'transferLeader') {
    if (disks.blocksElection(region!.peers))
      return `the election would need the vote of store ${deps.storeId}, whose disk hangs`
    const state = disks.of(step.peer.storeId)
    // A slow store does not return leaders to a store that PD bars, as for maintenance.
    if (state === DiskState.Slow && deps.topology?.isBarred(deps.storeId) === true) return undefined
    return state > disks.own ? `the disk of store ${step.peer.storeId} ${diskStateText[state]}` : undefined
  }
  const voters = region!.peers.filter(votes)
  const without = (changed: readonly PeerRef[]): PeerRef[] =>
    voters.filter(one => changed.every(({ peerId }) => peerId !== one.peerId))
  let next: readonly PeerRef[]
  if (step.kind === 'promoteLearner') next = [...voters, step.peer]
  else if (step.kind === 'removePeer') next = without([step.peer])
  else if (step.kind === 'changePeers') next = [...without(step.peers), ...step.peers.filter(votes)]
  else return undefined
  const canWrite = (set: readonly PeerRef[]): boolean =>
    set.filter(one => disks.of(one.storeId) < DiskState.Full).length >= majorityOf(set.length)
  return step.isForced === true || canWrite(next) || !canWrite(voters)
    ? undefined
    : 'too many of the voters would have a full or hung disk'
}

function isCaughtUp(peer: Peer, id: PeerId): boolean {
  if (id === peer.peerId) return true
  const status = peer.node.status()
  const progress = status.progress.get(id)
  return (
    progress !== undefined &&
    progress.state !== 'snapshot' &&
    !isPaced(peer, id) &&
    progress.match + storeLimits.pendingLagEntries >= status.commit
  )
}
