import type { StoreId } from '../common/ids.js'
import type { Responses } from '../wire/messages.js'
import type { MemberNode } from './member-node.js'

/** The response to GetStores. For one store, its cost does not depend on the size of the cluster. */
export function listStores(
  { state, leadership }: Pick<MemberNode, 'state' | 'leadership'>,
  storeId: number | undefined,
): Responses['GetStores'] {
  if (storeId === undefined) return { stores: [...state.stores.values()] }
  const store = state.stores.get(storeId as StoreId)
  if (store === undefined) return { stores: [] }
  const coordinator = leadership?.coordinator
  return {
    stores: [store],
    silentMs: coordinator && Math.max(0, Math.round(coordinator.silentMs(store.storeId))),
    isPreparing: coordinator && coordinator.progress.stateOf(store) === 'preparing',
  }
}
