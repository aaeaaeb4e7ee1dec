import type { RegionId, StoreId } from '../common/ids.js'
import type { KnownProblem } from '../meta/problems.js'
import type { StoreHealth } from '../wire/messages.js'

/**
 * One problem for each region whose replicas differ. All its replicas report that, and a store that is away may be out
 * of date.
 */
export function inconsistentRegions(stores: readonly StoreHealth[]): readonly KnownProblem[] {
  const regions = new Map<RegionId, Set<StoreId>>()
  for (const { stats } of stores.filter(({ liveness }) => liveness === 'up')) {
    for (const { regionId, storeId } of stats.inconsistentReplicas ?? [])
      regions.set(regionId, (regions.get(regionId) ?? new Set<StoreId>()).add(storeId))
  }
  return [...regions].map(([id, differing]) => ({
    kind: 'region-inconsistent',
    subject: id,
    storeIds: [...differing],
    text:
      `region ${id} has different data on store ${[...differing].join(' and store ')} than on its other replicas: ` +
      `run \`karst ctl region check ${id}\`, and remove the wrong replica`,
  }))
}
