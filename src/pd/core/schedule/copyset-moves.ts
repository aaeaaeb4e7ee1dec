/**
 * Moves that keep a region within a copyset (../rules/copysets.ts). A voter cannot leave its copyset alone, so the other voters follow it,
 * each within its own node, in one joint change. No balancer takes a region out of its copysets, so none undoes the work of regroup.ts.
 */
import type { StoreId } from '../../../common/ids.js'
import { leaderRefusal, moveRefusal } from '../placement.js'
import type { RegionRecord } from '../regions/region-record.js'
import { voterStoresOf, type Copysets } from '../rules/copysets.js'
import { grantRefusal, leaderTargetRefusal, moveDelay, replicaTargetRefusal, unstableRefusal } from './filters.js'
import type { Round } from './round.js'
import type { StoreSums } from './store-sums.js'

/** The replacement of one voter. */
export interface Swap {
  readonly from: StoreSums
  readonly to: StoreSums
}

/** The region as it will be after the swaps. Each new peer has the id of the one that it replaces. */
export const afterSwaps = (region: RegionRecord, swaps: readonly Swap[]): RegionRecord =>
  region.withPeers(
    region.peers().map(peer => ({
      ...peer,
      storeId: swaps.find(({ from }) => from.storeId === peer.storeId)?.to.storeId ?? peer.storeId,
    })),
  )

/** A test for the stores to which the replica on `from` can move alone, within a copyset. Learners are not bound to copysets. */
export function withinCopyset(round: Round, region: RegionRecord, from: StoreId): (to: StoreId) => boolean {
  const copysets = round.copysetsOf(region)
  if (copysets === undefined || region.peerOn(from)?.role !== 'voter') return () => true
  return copysets.holdsWith(voterStoresOf(region).filter(store => store !== from))
}

/** A test for the stores that can take the voter on `from` as members of the other voters' copyset, and not in a vacancy. */
export function asMember(round: Round, region: RegionRecord, from: StoreId): (to: StoreId) => boolean {
  const copysets = round.copysetsOf(region)
  if (copysets === undefined || region.peerOn(from)?.role !== 'voter') return () => true
  const kept = voterStoresOf(region).filter(store => store !== from)
  return to => copysets.areMembers([...kept, to])
}

export function storesBeside(round: Round, { view: { node } }: StoreSums): readonly StoreSums[] {
  return node?.stores.map(({ storeId }) => round.stores.get(storeId)).filter(store => store !== undefined) ?? []
}

/** The stores of its node that could take the voter on `from` into the copyset, whatever their health and space. */
export function standIns(
  round: Round,
  region: RegionRecord,
  copysets: Copysets,
  copyset: number,
  from: StoreSums,
): readonly StoreSums[] {
  return storesBeside(round, from).filter(
    ({ storeId }) =>
      copysets.admits(storeId, copyset) &&
      copysets.areAlike(storeId, from.storeId) &&
      region.peerOn(storeId) === undefined,
  )
}

/**
 * The swaps that bring all voters into a copyset, each to the best member on its own node. The caller checks them with `swapsRefusal`.
 * @returns undefined if a node has no member that can take a replica
 */
export function swapsInto(
  round: Round,
  region: RegionRecord,
  copysets: Copysets,
  copyset: number,
  loadOf = (store: StoreSums): number => store.weight,
): readonly Swap[] | undefined {
  const swaps: Swap[] = []
  const voters = voterStoresOf(region)
  const isAdmitted = (store: StoreId): boolean => copysets.admits(store, copyset)
  for (const store of voters.filter(one => !isAdmitted(one))) {
    const from = round.stores.get(store)!
    const [to] = standIns(round, region, copysets, copyset, from)
      .filter(one => replicaTargetRefusal(round, one, region.approximateBytes) === undefined)
      .sort((left, right) => loadOf(left) - loadOf(right))
    if (to === undefined) return undefined
    swaps.push({ from, to })
  }
  return copysets.holds([...voters.filter(isAdmitted), ...swaps.map(({ to }) => to.storeId)]) ? swaps : undefined
}

/** The ways in which the other voters can follow `first` into a copyset of its target: the swaps of each, without `first`. */
export function waysToFollow(round: Round, region: RegionRecord, first: Swap): readonly (readonly Swap[])[] {
  const copysets = round.copysetsOf(region)!
  const moved = afterSwaps(region, [first])
  return copysets
    .of(first.to.storeId)
    .map(copyset => swapsInto(round, moved, copysets, copyset))
    .filter(swaps => swaps !== undefined)
}

/** Why the rules, isolation, health or space forbid one of the swaps. */
export function swapsRefusal(round: Round, region: RegionRecord, swaps: readonly Swap[]): string | undefined {
  for (const [at, { from, to }] of swaps.entries()) {
    const moved = afterSwaps(region, swaps.slice(0, at))
    const peer = moved.peerOn(from.storeId)
    if (peer === undefined) return `store ${from.storeId} has no replica of the region any more`
    const refusal =
      replicaTargetRefusal(round, to, region.approximateBytes) ??
      moveRefusal(moved, peer, to.view, round.views, round.cluster.config)
    if (refusal !== undefined) return refusal
  }
  return leaderAfter(round, region, swaps) === undefined ? 'none of its new stores may lead it' : undefined
}

export const swapsDelay = (round: Round, swaps: readonly Swap[]): string | undefined =>
  swaps.flatMap(({ from, to }) => moveDelay(round, from, 'remove') ?? moveDelay(round, to, 'add') ?? [])[0]

/** The leader stays if its replica does. Otherwise its replacement leads, or else another voter. @returns undefined if none may */
export function leaderAfter(round: Round, region: RegionRecord, swaps: readonly Swap[]): StoreId | undefined {
  const moved = afterSwaps(region, swaps)
  if (moved.leaderStore === region.leaderStore) return region.leaderStore
  if (grantRefusal(round, region) !== undefined) return undefined
  return [moved.leaderStore!, ...voterStoresOf(moved)].find(
    store =>
      (leaderRefusal(moved, moved.peerOn(store)!, round.views, round.cluster.config) ??
        leaderTargetRefusal(round, round.stores.get(store)!) ??
        unstableRefusal(round, region, store)) === undefined,
  )
}
