import type { StoreId } from '../../common/ids.js'
import type { StoreMeta } from '../../wire/messages.js'
import type { NodeOf, NodeView } from './nodes.js'
import type { Liveness } from './store-liveness.js'
import type { StoreSpace } from './store-space.js'

/** A store as checkers and schedulers see it. */
export interface StoreView {
  readonly meta: StoreMeta
  readonly liveness: Liveness
  readonly isBusy: boolean
  readonly regions: number
  readonly space: StoreSpace
  /** The node that the store belongs to; absent for a tombstone. */
  readonly node?: NodeView | undefined
}

export const nodesIn =
  (stores: ReadonlyMap<StoreId, StoreView>): NodeOf =>
  store =>
    stores.get(store)?.node
