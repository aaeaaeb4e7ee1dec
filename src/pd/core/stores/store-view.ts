import type { StoreId } from '../../../common/ids.js'
import type { StoreMeta } from '../../../wire/messages.js'
import type { NodeOf, NodeView } from './nodes.js'
import type { Liveness } from './store-liveness.js'
import { isLowSpace, type SpaceConfig, type StoreSpace } from './store-space.js'
import { standingOf, type Standing } from './store-verdict.js'

/** A store as checkers and schedulers see it. */
export interface StoreView {
  readonly meta: StoreMeta
  readonly standing: Standing
  readonly isBusy: boolean
  readonly regions: number
  /** For the arithmetic of moves. Whether the store is short of space now is in `standing`. */
  readonly space: StoreSpace
  /** The node that the store belongs to; absent for a tombstone. */
  readonly node?: NodeView | undefined
}

export type ViewFacts = Omit<StoreView, 'standing'> & { readonly liveness: Liveness }

export function storeViewOf(
  { meta, liveness, isBusy, regions, space, node }: ViewFacts,
  config: SpaceConfig,
): StoreView {
  const standing = standingOf({ meta, liveness, isLowSpace: isLowSpace(space, regions, config) })
  return { meta, standing, isBusy, regions, space, node }
}

export const nodesIn =
  (stores: ReadonlyMap<StoreId, StoreView>): NodeOf =>
  store =>
    stores.get(store)?.node
