import { validateBoundary } from '../../../common/keys/boundary.js'
import { compareBytes } from '../../../common/encoding/bytes.js'
import { noStoreText } from '../../../common/error-text.js'
import type { ServerError } from '../../../common/errors.js'
import type { StoreId } from '../../../common/ids.js'
import { isJoint, keepsVote, regionContains, votes, type PeerRef } from '../../../common/cluster/region.js'
import { majorityOf } from '../../../common/quorum.js'
import type { Operator } from '../../../wire/messages.js'
import { peerViewOf, type PeerView } from '../peer-view.js'
import type { RegionRecord } from '../regions/region-record.js'
import type { ReplicaConfig } from '../replica-checker.js'
import { StepBudget, type Steps } from '../steps.js'
import type { StoreView } from '../stores/store-view.js'
import { spaceText } from '../stores/store-space.js'

type Stores = ReadonlyMap<StoreId, StoreView>

const invalid = (reason: string): ServerError => ({ kind: 'InvalidArgument', reason })
const forceText = 'use --force to proceed anyway'

const viewOf = ({ peerId, storeId }: PeerRef, views: readonly PeerView[]): PeerView | undefined =>
  views.find(({ peer }) => peer.peerId === peerId && peer.storeId === storeId)
const peerText = ({ peerId, storeId }: PeerRef): string => `peer ${peerId} on store ${storeId}`
const noPeer = (peer: PeerRef, views: readonly PeerView[], region = 'the region'): ServerError =>
  invalid(`${peerText(peer)} is not in ${region}; it has ${views.map(view => peerText(view.peer)).join(', ')}`)

/**
 * Validates a manual operator with the replica checker's rules. A harmless or reversible one is accepted, one that would lose a
 * region's quorum needs force, and an invalid one is always rejected.
 */
export function operatorRefusal(
  operator: Operator,
  region: RegionRecord,
  stores: Stores,
  config: ReplicaConfig,
  idBound: number,
  isForced: boolean,
): ServerError | undefined {
  if (operator.kind === 'splitRegion') {
    return operator.keys.length === 0 && operator.loadShares !== undefined
      ? undefined
      : splitRefusal(operator.keys, region)
  }
  // A merge involves two regions; merge-checker.ts validates it.
  if (operator.kind === 'mergeRegion') return undefined
  const views = region.peers().map(peer => peerViewOf(peer, region, stores, config, false))
  const refusalOfNew = (peer: PeerRef): ServerError | undefined => addRefusal(peer, region, stores, idBound)
  if (operator.kind === 'addLearner') return refusalOfNew(operator.peer)
  if (operator.kind === 'changePeers') return jointRefusal(operator.peers, views, isForced, refusalOfNew)
  const subject = viewOf(operator.peer, views)
  if (subject === undefined) return noPeer(operator.peer, views, `region ${region.regionId}`)
  switch (operator.kind) {
    case 'promoteLearner':
      return promotionRefusal(subject, views, isForced)
    case 'transferLeader':
      return transferRefusal(subject, region)
    case 'removePeer':
      return removalRefusal(subject, views, region, isForced)
  }
}

function splitRefusal(keys: readonly Uint8Array[], record: RegionRecord): ServerError | undefined {
  if (keys.length === 0) return invalid('a split needs at least one key')
  const region = record.region()
  const { regionId, startKey, endKey } = region
  let before = startKey
  for (const key of keys) {
    // Allow TiDB's boundaries here. The store that splits checks the cluster feature.
    const mistake = validateBoundary(key)
    if (mistake !== undefined) return invalid(`a split key is not a valid region boundary: ${mistake}`)
    if (!regionContains(region, key)) return { kind: 'KeyNotInRegion', regionId, key, startKey, endKey }
    if (compareBytes(key, before) <= 0)
      return invalid('split keys must ascend, and must not be the start of the region')
    before = key
  }
  return undefined
}

function addRefusal(peer: PeerRef, region: RegionRecord, stores: Stores, idBound: number): ServerError | undefined {
  const { storeId, peerId } = peer
  const store = stores.get(storeId)
  if (store === undefined)
    return invalid(
      noStoreText(
        storeId,
        [...stores.values()].map(one => one.meta),
      ),
    )
  if (store.meta.state !== 'up') return invalid(`store ${storeId} is ${store.meta.state}`)
  if (!store.standing.isResponsive)
    return invalid(`store ${storeId} is ${store.standing.liveness}: choose a store that is up`)
  const there = region.peers()
  if (there.some(one => one.storeId === storeId))
    return invalid(`store ${storeId} has a replica of region ${region.regionId} already`)
  if (there.some(one => one.peerId === peerId)) return invalid(`region ${region.regionId} has a peer ${peerId} already`)
  if (peerId > idBound) return invalid(`peer id ${peerId} was never allocated`)
  if (store.standing.isShortOfSpace) return invalid(`store ${storeId} is short of space: ${spaceText(store.space)}`)
  return undefined
}

const votersOf = (views: readonly PeerView[]): readonly PeerView[] => views.filter(({ peer }) => votes(peer))
const healthyOf = (views: readonly PeerView[]): number => views.filter(view => view.isHealthy && !view.isPending).length

function promotionRefusal(subject: PeerView, views: readonly PeerView[], isForced: boolean): ServerError | undefined {
  const refusal = learnerRefusal(subject)
  if (refusal !== undefined) return refusal
  const voters = votersOf(views)
  if (isForced || healthyOf(voters) + 1 >= majorityOf(voters.length + 1)) return undefined
  return invalid(`only ${healthyOf(voters) + 1} of ${voters.length + 1} voters would be healthy; ${forceText}`)
}

/** The new voters must have a healthy majority on their own. Peer id 0 means a new peer, which is first added as a learner. */
function jointRefusal(
  wanted: readonly PeerRef[],
  views: readonly PeerView[],
  isForced: boolean,
  refusalOfNew: (peer: PeerRef) => ServerError | undefined,
): ServerError | undefined {
  if (wanted.length === 0) return invalid('a membership change needs at least one peer')
  if (new Set(wanted.map(peer => peer.storeId)).size < wanted.length) return invalid('a store is named twice')
  if (isJoint(views.map(({ peer }) => peer))) return invalid('another membership change is under way')
  const next = new Set(votersOf(views))
  let added = 0
  for (const peer of wanted) {
    const subject = viewOf(peer, views)
    if (peer.role !== 'voter' && peer.role !== 'learner')
      return invalid(`a peer must become voter or learner, not ${peer.role}`)
    if (subject === undefined && peer.peerId !== 0) return noPeer(peer, views)
    const refusal =
      peer.role === 'voter'
        ? subject === undefined
          ? refusalOfNew(peer)
          : learnerRefusal(subject)
        : subject !== undefined && next.delete(subject)
          ? undefined
          : invalid(`there is no voter on store ${peer.storeId}`)
    if (refusal !== undefined) return refusal
    if (subject === undefined) added++
    else if (peer.role === 'voter') next.add(subject)
  }
  const voters = next.size + added
  const healthy = healthyOf([...next]) + added
  if (voters === 0) return invalid('the region would have no voter')
  if (isForced || healthy >= majorityOf(voters)) return undefined
  return invalid(`only ${healthy} of ${voters} voters would be healthy; ${forceText}`)
}

function learnerRefusal({ peer, isPending, isHealthy }: PeerView): ServerError | undefined {
  if (peer.role !== 'learner') return invalid(`peer ${peer.peerId} is not a learner: it is a ${peer.role}`)
  if (isPending) return invalid(`the learner on store ${peer.storeId} has not caught up`)
  return isHealthy ? undefined : invalid(`the learner on store ${peer.storeId} does not respond`)
}

function transferRefusal(subject: PeerView, region: RegionRecord): ServerError | undefined {
  const { peer } = subject
  if (peer.peerId === region.leaderId) return undefined
  if (!keepsVote(peer)) return invalid(`the replica on store ${peer.storeId} is a ${peer.role}: it cannot lead`)
  if (!subject.isHealthy) return invalid(`the replica on store ${peer.storeId} does not respond`)
  if (subject.isPending) return invalid(`the replica on store ${peer.storeId} has not caught up`)
  return undefined
}

function removalRefusal(
  subject: PeerView,
  views: readonly PeerView[],
  region: RegionRecord,
  isForced: boolean,
): ServerError | undefined {
  const { peer } = subject
  if (peer.peerId === region.leaderId) return invalid('the leader cannot be removed; transfer the leadership first')
  if (!votes(peer)) return undefined
  const rest = votersOf(views).filter(view => view !== subject)
  const healthy = healthyOf(rest)
  if (rest.length === 0) return invalid(`it is the last copy of region ${region.regionId}`)
  if (isForced || healthy >= majorityOf(rest.length)) return undefined
  const silent = rest
    .filter(view => !view.isHealthy || view.isPending)
    .map(view => view.peer.storeId)
    .join(', ')
  return invalid(
    `region ${region.regionId} would lose its quorum: of the ${rest.length} voters left, ${healthy} would be healthy ` +
      `(unhealthy: store ${silent}); ${forceText}`,
  )
}

/** The effect of tombstoning a store on the regions that have a replica there. */
export interface TombstoneImpact {
  readonly regions: number
  readonly withoutQuorum: readonly number[]
  readonly lastCopies: readonly number[]
}

export function* tombstoneImpact(
  storeId: StoreId,
  regions: Iterable<RegionRecord>,
  stores: Stores,
  config: ReplicaConfig,
): Steps<TombstoneImpact> {
  const budget = new StepBudget()
  let count = 0
  const withoutQuorum: number[] = []
  const lastCopies: number[] = []
  for (const region of regions) {
    if (budget.spend()) yield
    const views = region.peers().map(peer => peerViewOf(peer, region, stores, config, false))
    count++
    const voters = votersOf(views)
    const isVoter = voters.some(({ peer }) => peer.storeId === storeId)
    const left = healthyOf(voters.filter(({ peer }) => peer.storeId !== storeId))
    if (isVoter && left === 0) lastCopies.push(region.regionId)
    else if (isVoter && left < majorityOf(voters.length)) withoutQuorum.push(region.regionId)
  }
  return { regions: count, withoutQuorum, lastCopies }
}

const idsShownMax = 10
const someOf = (ids: readonly number[]): string =>
  `${ids.slice(0, idsShownMax).join(', ')}${ids.length > idsShownMax ? `, … ${ids.length} in all` : ''}`

/** @returns a warning about what tombstoning the store would lose, or undefined if it has no replica */
export function tombstoneWarning(
  storeId: StoreId,
  { regions, withoutQuorum, lastCopies }: TombstoneImpact,
): string | undefined {
  if (regions === 0) return undefined
  const losses = [
    ...(withoutQuorum.length === 0 ? [] : [`regions ${someOf(withoutQuorum)} would lose their quorum`]),
    ...(lastCopies.length === 0 ? [] : [`regions ${someOf(lastCopies)} would lose their last healthy copy`]),
  ]
  const cost = losses.length === 0 ? 'they would be under-replicated' : losses.join(', ')
  return `store ${storeId} holds replicas of ${regions} regions: ${cost}. PD tombstones it once they have moved; ${forceText}`
}
