import { peerId, type StoreId } from '../../../common/ids.js'
import type { PeerRef } from '../../../common/cluster/region.js'
import type { Operator } from '../../../wire/messages.js'
import { replacePlan, type OperatorPlan } from '../operators/operator-steps.js'
import { leaderRefusal, moveRefusal } from '../placement.js'
import type { RegionRecord } from '../regions/region-record.js'
import { voterStoresOf } from '../rules/copysets.js'
import {
  afterSwaps,
  leaderAfter,
  storesBeside,
  swapsInto,
  swapsRefusal,
  withinCopyset,
  type Swap,
} from './copyset-moves.js'
import { grantRefusal, leaderTargetRefusal, replicaTargetRefusal, unstableRefusal } from './filters.js'
import { placeOf } from './moves.js'
import type { Round } from './round.js'
import { meanOf, type StoreSums } from './store-sums.js'

/** How many voters and leaders of a scatter group each store has been assigned. */
export type Tally = Record<'voters' | 'leaders', Map<StoreId, number>>

export interface ScatterLayout {
  readonly voters: readonly StoreId[]
  readonly leader: StoreId
}

/** The region as it would be in the copyset whose stores have the fewest of the group, compared with the other stores of their nodes. */
function inEmptiestCopyset(round: Round, region: RegionRecord, tally: Tally): RegionRecord {
  const copysets = round.copysetsOf(region)
  if (copysets === undefined) return region
  const votersOn = ({ storeId }: StoreSums): number => tally.voters.get(storeId) ?? 0
  // Nodes with fewer stores have more on each, so the counts are scaled to their node's mean.
  const shareOn = (store: StoreSums): number => votersOn(store) / (1 + meanOf(storesBeside(round, store), votersOn))
  const changeBy = (swaps: readonly Swap[]): number =>
    swaps.reduce((sum, { from, to }) => sum + shareOn(to) - shareOn(from), 0)
  const swaps = Array.from({ length: copysets.count }, (_, at) => swapsInto(round, region, copysets, at, votersOn))
    .filter(way => way !== undefined)
    .map(way => ({ way, change: changeBy(way) }))
    .sort((left, right) => left.change - right.change || left.way.length - right.way.length)
    .find(({ way }) => swapsRefusal(round, region, way) === undefined)?.way
  return afterSwaps(region, swaps ?? [])
}

/**
 * Assigns each voter, and then the leader, to the store with the fewest of the group that the rules allow. On a tie it stays. With
 * copysets it first chooses one, and the voters then move only within it.
 */
export function scatterLayout(round: Round, region: RegionRecord, tally: Tally): ScatterLayout {
  const {
    views,
    cluster: { config },
  } = round
  const votersOn = ({ storeId }: PeerRef | StoreSums): number => tally.voters.get(storeId) ?? 0
  const leadersOn = ({ storeId }: PeerRef): number =>
    (tally.leaders.get(storeId) ?? 0) - (storeId === region.leaderStore ? 0.5 : 0)
  const isGranted = grantRefusal(round, region) !== undefined
  let moved = inEmptiestCopyset(round, region, tally)
  const free = round.serving
    .filter(store => moved.peerOn(store.storeId) === undefined)
    .sort((left, right) => votersOn(left) - votersOn(right) || left.weight - right.weight)
  for (const peer of votersOf(moved).sort((left, right) => votersOn(right) - votersOn(left))) {
    const leads = peer.peerId === region.leaderId
    if (leads && isGranted) continue
    const refusalOf = (store: StoreSums): string | undefined =>
      replicaTargetRefusal(round, store, region.approximateBytes) ??
      (leads ? leaderTargetRefusal(round, store) : undefined) ??
      moveRefusal(moved, peer, store.view, views, config)
    const isWithin = withinCopyset(round, moved, peer.storeId)
    const isOutside = round.isOutsideCopysets(moved)
    const to = free.find(
      store =>
        votersOn(store) < votersOn(peer) && (isOutside || isWithin(store.storeId)) && refusalOf(store) === undefined,
    )
    if (to === undefined) continue
    moved = moved.withPeers(
      moved.peers().map(one => (one.peerId === peer.peerId ? { ...one, storeId: to.storeId } : one)),
    )
  }
  const mayLead = (peer: PeerRef): boolean =>
    !isGranted &&
    (leaderRefusal(moved, peer, views, config) ??
      leaderTargetRefusal(round, round.stores.get(peer.storeId)!) ??
      unstableRefusal(round, region, peer.storeId)) === undefined
  const [leader = moved.leader!] = votersOf(moved)
    .filter(mayLead)
    .sort((left, right) => leadersOn(left) - leadersOn(right))
  return { voters: votersOf(moved).map(peer => peer.storeId), leader: leader.storeId }
}

const votersOf = (region: RegionRecord): PeerRef[] => region.peers().filter(peer => peer.role === 'voter')

/** @returns an empty list if the region already has the layout; undefined if no peer id is available */
export function scatterSteps(
  round: Round,
  region: RegionRecord,
  { voters, leader }: ScatterLayout,
): readonly Operator[] | undefined {
  const coming: PeerRef[] = []
  for (const storeId of voters.filter(store => region.peerOn(store) === undefined)) {
    const id = round.cluster.takeId()
    if (id === undefined) return undefined
    coming.push({ peerId: peerId(id), storeId, role: 'voter' })
  }
  const place = placeOf(region)
  const going = votersOf(region)
    .filter(peer => !voters.includes(peer.storeId))
    .map((peer): PeerRef => ({ ...peer, role: 'learner' }))
  const moves =
    coming.length === 0
      ? []
      : replacePlan({ kind: 'changePeers', ...place, peers: [...coming, ...going] }, coming).steps
  const peer = [...region.peers(), ...coming].find(one => one.storeId === leader)!
  return leader === region.leaderStore ? moves : [...moves, { kind: 'transferLeader', ...place, peer }]
}

/** One operator for swaps that `swapsRefusal` has accepted. @returns undefined if no peer id is available */
export function swapPlan(
  round: Round,
  region: RegionRecord,
  swaps: readonly Swap[],
  leader = leaderAfter(round, region, swaps)!,
): OperatorPlan | undefined {
  const [first, ...rest] =
    scatterSteps(round, region, { voters: voterStoresOf(afterSwaps(region, swaps)), leader }) ?? []
  return first && { name: 'moveReplica', steps: [first, ...rest] }
}
