import type { StoreId } from '../../../common/ids.js'
import type { Operator } from '../../../wire/messages.js'
import { requestsOf } from '../../../wire/schedule-messages.js'
import type { RegionRecord } from '../regions/region-record.js'
import type { RegionTree } from '../regions/region-tree.js'
import { weightOf } from '../stores/store-regions.js'
import type { StoreView } from '../stores/store-view.js'
import type { HotRegions } from './hot-regions.js'

/** A store's totals as they will be once all running operators have finished. */
export interface StoreSums {
  readonly storeId: StoreId
  readonly view: StoreView
  leaders: number
  /** The total `weightOf` of its replicas, in bytes. */
  weight: number
  /** Per second: requests to its leaders, and bytes written to its replicas of hot regions. */
  requests: number
  writtenBytes: number
  /** Operators in progress: leader transfers in either direction, replicas arriving, and replicas leaving. */
  transfers: number
  incoming: number
  outgoing: number
}

/** What an operator's remaining steps will change in a region. */
export interface Influence {
  readonly added: readonly StoreId[]
  readonly removed: readonly StoreId[]
  /** The leader's store after the last step. */
  readonly leader: StoreId | undefined
}

export function influenceOf(steps: readonly Operator[], region: RegionRecord): Influence {
  const storesOf = (kind: Operator['kind']): readonly StoreId[] =>
    steps.flatMap(step => (step.kind === kind && 'peer' in step ? step.peer.storeId : []))
  return {
    added: storesOf('addLearner').filter(store => region.peerOn(store) === undefined),
    removed: storesOf('removePeer').filter(store => region.peerOn(store) !== undefined),
    leader: storesOf('transferLeader').at(-1) ?? region.leaderStore,
  }
}

/** The current totals, without the influence of running operators. */
export function sumsOf(
  views: ReadonlyMap<StoreId, StoreView>,
  tree: RegionTree,
  heat: HotRegions,
  nowMs: number,
): ReadonlyMap<StoreId, StoreSums> {
  const sums = new Map<StoreId, StoreSums>()
  for (const [storeId, view] of views) {
    sums.set(storeId, {
      storeId,
      view,
      leaders: tree.countsOf(storeId).leaders,
      weight: tree.byStore.weightOn(storeId),
      requests: view.standing.isResponsive ? heat.restOn(storeId) : 0,
      writtenBytes: 0,
      transfers: 0,
      incoming: 0,
      outgoing: 0,
    })
  }
  for (const leader of sums.values()) {
    const { requests, replicas } = heat.ledBy(leader.storeId, nowMs)
    leader.requests += requests
    replicas.forEach(({ writtenBytes }, storeId) => {
      const store = sums.get(storeId)
      if (store !== undefined) store.writtenBytes += writtenBytes
    })
  }
  return sums
}

export function addInfluence(
  sums: ReadonlyMap<StoreId, StoreSums>,
  region: RegionRecord,
  influence: Influence,
  heat: HotRegions,
): void {
  const { added, removed, leader } = influence
  const flow = heat.flowOf(region)
  const shiftReplica = (id: StoreId, by: 1 | -1): void => {
    const store = sums.get(id)
    if (store === undefined) return
    store.weight += by * weightOf(region)
    store.writtenBytes += by * (flow?.writtenBytes ?? 0)
    store[by > 0 ? 'incoming' : 'outgoing']++
  }
  const shiftLeader = (id: StoreId | undefined, by: 1 | -1): void => {
    const store = id === undefined ? undefined : sums.get(id)
    if (store === undefined) return
    store.leaders += by
    store.requests += flow === undefined ? 0 : by * requestsOf(flow)
    // A transfer that is part of a replica move waits for a Raft snapshot, and does not count against the transfer limit.
    if (added.length + removed.length === 0) store.transfers++
  }
  for (const id of added) shiftReplica(id, 1)
  for (const id of removed) shiftReplica(id, -1)
  if (leader === region.leaderStore) return
  shiftLeader(region.leaderStore, -1)
  shiftLeader(leader, 1)
}

export const meanOf = (stores: readonly StoreSums[], of: (store: StoreSums) => number): number =>
  stores.reduce((sum, store) => sum + of(store), 0) / Math.max(1, stores.length)
