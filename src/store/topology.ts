import type { StoreId } from '../common/ids.js'
import type { PeerRef } from '../common/cluster/region.js'

/** Where the other stores are, and which of them should lead. */
export interface Topology {
  /** A store's `zone` label; '' if it has none. */
  zoneOf(storeId: StoreId): string
  /** What the transport has measured on this store's connections to another one. */
  pathTo(storeId: StoreId): {
    readonly rttMs: number
    readonly recentRttMs: number
    readonly receivedBytes: number
    readonly connections: number
  }
  /** Whether PD keeps leaders off the store. */
  isBarred(storeId: StoreId): boolean
  /** Whether two different stores are on one node, and so fail together. */
  isSameNode(left: StoreId, right: StoreId): boolean
  /** Whether one `karst node` runs both stores, and so stops them together. */
  stopsWith(left: StoreId, right: StoreId): boolean
  /** How badly each of a region's stores fits the placement rules as its leader; undefined if the rules do not care. */
  leaderPenalties(startKey: Uint8Array, peers: readonly PeerRef[]): ReadonlyMap<StoreId, number> | undefined
}
