/** Moves the replicas off the stores that a lower count has given up, and finds out when PD has released them. */
import { plural } from '../common/plural.js'
import type { PdClient } from '../pd/api.js'
import type { StoreMeta } from '../wire/messages.js'
import type { StoreRecord } from './record.js'

export type DrainPd = Pick<PdClient, 'clusterId' | 'getStores' | 'getScheduling' | 'explain' | 'putStore'>

export type DrainStep =
  | { readonly kind: 'moving'; readonly regions: number }
  | { readonly kind: 'blocked'; readonly reason: string }
  /** A tombstone, on which PD still counts replicas or cannot tell yet. It was forced, so its folder may hold a region's only copy. */
  | { readonly kind: 'removed'; readonly reason: string }
  /** A tombstone, and no region has a replica on it. */
  | { readonly kind: 'released' }
  /** The store is back in service. */
  | { readonly kind: 'returned' }

const blocked = (reason: string): DrainStep => ({ kind: 'blocked', reason })

/**
 * Takes the next step for a store that is draining or returning. It keeps no state, so a drain resumes after any interruption.
 * @throws what PD's client throws
 */
export async function drainStep(pd: DrainPd, clusterId: string, { storeId, state }: StoreRecord): Promise<DrainStep> {
  if (storeId === 0) return state === 'returning' ? { kind: 'returned' } : blocked('it has not registered with PD yet')
  const meta = (await pd.getStores()).find(store => store.storeId === storeId)
  if (String(pd.clusterId) !== clusterId)
    return blocked(`PD is of cluster ${pd.clusterId}, and this node of cluster ${clusterId}`)
  if (meta === undefined) return blocked('PD does not know this store')
  if (state === 'returning' && meta.state !== 'tombstone') {
    if (meta.state === 'offline') await pd.putStore({ ...meta, state: 'up' }, true)
    return { kind: 'returned' }
  }
  return await drain(pd, meta)
}

async function drain(pd: DrainPd, meta: StoreMeta): Promise<DrainStep> {
  const { unknown, stores } = await pd.getScheduling()
  const regions = stores.find(store => store.storeId === meta.storeId)?.regions
  if (meta.state === 'tombstone') {
    if (unknown === '' && regions === 0) return { kind: 'released' }
    return {
      kind: 'removed',
      reason: unknown || `it was made a tombstone by force, and ${regions ?? 'some'} regions still list it`,
    }
  }
  // Until PD knows all regions, an empty list of obstacles proves nothing.
  if (unknown !== '') return blocked(unknown)
  const { obstacles } = await pd.explain('store', String(meta.storeId))
  if (obstacles.length > 0) return blocked(obstacles.join('; '))
  if (meta.state === 'up') await pd.putStore({ ...meta, state: 'offline' })
  return { kind: 'moving', regions: regions ?? 0 }
}

/** Describes the progress of a drain, for logs and status pages. */
export function drainText(step: DrainStep | undefined): string {
  switch (step?.kind) {
    case 'moving':
      return `draining, ${plural(step.regions, 'region')} left`
    case 'blocked':
      return (
        `cannot be drained now: ${step.reason}. It keeps its data, and the node keeps trying. Add stores on other ` +
        'nodes, or raise --stores again to cancel'
      )
    case 'removed':
      return `is removed, and its folder is kept: ${step.reason}`
    default:
      return 'draining'
  }
}
