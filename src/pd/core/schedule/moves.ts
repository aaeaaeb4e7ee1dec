import { peerId } from '../../../common/ids.js'
import type { PeerRef } from '../../../common/cluster/region.js'
import type { Operator } from '../../../wire/messages.js'
import { areRivals } from '../stores/nodes.js'
import { planOf, replacePlan, type OperatorPlan } from '../operators/operator-steps.js'
import { moveRefusal } from '../placement.js'
import type { RegionRecord } from '../regions/region-record.js'
import { nodesIn } from '../stores/store-view.js'
import {
  busyRefusal,
  grantRefusal,
  illRefusal,
  leaderTargetRefusal,
  moveDelay,
  replicaTargetRefusal,
  transferDelay,
  transferRefusal,
  unmeasuredRefusal,
  unstableRefusal,
} from './filters.js'
import type { Round } from './round.js'
import type { StoreSums } from './store-sums.js'

/** A kind of move (leader or replica) between two stores, with the checks that can refuse or delay it. */
export interface Move {
  readonly of: 'leader' | 'replica'
  targetRefusal(round: Round, to: StoreSums): string | undefined
  delay(round: Round, store: StoreSums, way: 'add' | 'remove'): string | undefined
  regionRefusal(round: Round, region: RegionRecord): string | undefined
  refusal(round: Round, region: RegionRecord, from: StoreSums, to: StoreSums): string | undefined
  /** Builds the move's operator. Call it after all checks have passed. @returns undefined if no peer id is available */
  plan(round: Round, region: RegionRecord, from: StoreSums, to: StoreSums): OperatorPlan | undefined
}

export const placeOf = ({ regionId, confVer, version }: RegionRecord): Pick<Operator, 'regionId' | 'epoch'> => ({
  regionId,
  epoch: { confVer, version },
})

export const transferStep = (region: RegionRecord, to: StoreSums): Operator => ({
  kind: 'transferLeader',
  ...placeOf(region),
  peer: region.peerOn(to.storeId)!,
})

export const transferLeader: Move = {
  of: 'leader',
  targetRefusal: leaderTargetRefusal,
  delay: transferDelay,
  regionRefusal: busyRefusal,
  refusal: (round, region, _from, to) => transferRefusal(round, region, to),
  plan: (_round, region, _from, to) => planOf(transferStep(region, to)),
}

const placeRefusal: Move['refusal'] = (round, region, from, to) =>
  replicaTargetRefusal(round, to, region.approximateBytes) ??
  moveRefusal(region, region.peerOn(from.storeId)!, to.view, round.views, round.cluster.config)

function newPeer({ cluster }: Round, { storeId }: StoreSums): PeerRef | undefined {
  const id = cluster.takeId()
  return id === undefined ? undefined : { peerId: peerId(id), storeId, role: 'learner' }
}

/** Replaces a voter with a new peer in a joint change. */
function swapSteps(region: RegionRecord, old: PeerRef, peer: PeerRef): OperatorPlan['steps'] {
  const peers: readonly PeerRef[] = [
    { ...peer, role: 'voter' },
    { ...old, role: 'learner' },
  ]
  return replacePlan({ kind: 'changePeers', ...placeOf(region), peers }, [peer]).steps
}

/**
 * Moves the leader's replica and makes the new replica the leader. The region briefly has an extra voter, because in a joint
 * change a third replica would take over. Within a node it is a joint change anyway: with two of four voters, the node's failure would
 * cost the region its quorum.
 */
export const moveLeader: Move = {
  of: 'replica',
  targetRefusal: (round, to) => replicaTargetRefusal(round, to) ?? leaderTargetRefusal(round, to),
  delay: moveDelay,
  regionRefusal: (round, region) =>
    busyRefusal(round, region) ?? illRefusal(round, region) ?? unmeasuredRefusal(region),
  refusal: (round, region, from, to) =>
    grantRefusal(round, region) ??
    leaderTargetRefusal(round, to) ??
    unstableRefusal(round, region, to.storeId) ??
    placeRefusal(round, region, from, to),
  plan(round, region, from, to) {
    const place = placeOf(region)
    const peer = newPeer(round, to)
    if (peer === undefined) return undefined
    const name = 'moveLeader'
    const old = region.peerOn(from.storeId)!
    const transfer: Operator = { kind: 'transferLeader', ...place, peer: { ...peer, role: 'voter' } }
    if (areRivals(nodesIn(round.views), from.storeId, to.storeId))
      return { name, steps: [...swapSteps(region, old, peer), transfer] }
    return {
      name,
      steps: [
        { kind: 'addLearner', ...place, peer },
        { kind: 'promoteLearner', ...place, peer },
        transfer,
        { kind: 'removePeer', ...place, peer: old },
      ],
    }
  },
}

const transfereeOf = (round: Round, region: RegionRecord): StoreSums | undefined =>
  round.followersOf(region).find(store => transferRefusal(round, region, store) === undefined)

const keepsLead = (round: Round, region: RegionRecord, from: StoreSums): boolean =>
  region.leaderStore === from.storeId && transfereeOf(round, region) === undefined

/**
 * Adds a learner, which catches up and replaces a replica. If that replica leads, it first transfers leadership to another
 * voter, or to the new replica if no other voter may lead.
 */
export const moveReplica: Move = {
  ...moveLeader,
  targetRefusal: replicaTargetRefusal,
  refusal: (round, region, from, to) =>
    keepsLead(round, region, from)
      ? moveLeader.refusal(round, region, from, to)
      : placeRefusal(round, region, from, to),
  plan(round, region, from, to) {
    if (keepsLead(round, region, from)) return moveLeader.plan(round, region, from, to)
    const name = 'moveReplica'
    const place = placeOf(region)
    const old = region.peerOn(from.storeId)!
    const peer = newPeer(round, to)
    if (peer === undefined) return undefined
    if (old.role === 'learner') {
      return {
        name,
        steps: [
          { kind: 'addLearner', ...place, peer },
          { kind: 'removePeer', ...place, peer: old },
        ],
      }
    }
    const steps = swapSteps(region, old, peer)
    return {
      name,
      steps: old.peerId === region.leaderId ? [transferStep(region, transfereeOf(round, region)!), ...steps] : steps,
    }
  },
}
