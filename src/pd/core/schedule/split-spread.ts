import type { RegionId } from '../../../common/ids.js'
import type { RegionRecord } from '../regions/region-record.js'
import { stillBusyPercent } from './busy-stores.js'
import type { Decisions } from './decisions.js'
import { transferLeader } from './moves.js'
import type { Round } from './round.js'
import type { StoreSums } from './store-sums.js'

export interface SpreadPolicy {
  /** A store's leader count divided by its weight. */
  score(store: StoreSums, added: number): number
  regionRefusal(region: RegionRecord): string | undefined
  refusal(region: RegionRecord, from: StoreSums, to: StoreSums): string | undefined
}

/**
 * Gives the parts of a region that split by size or load different leaders. Balancing by leader count would not do that: it tolerates a
 * few leaders of difference, and counts a store's small, idle regions like these. The first part keeps its leader, so the writes to a
 * table that grows at its end move from store to store.
 * @returns false if the call must be repeated, because a part has to wait, or its transfer has started and may fail
 */
export function spreadParts(
  round: Round,
  decisions: Decisions,
  policy: SpreadPolicy,
  parts: readonly RegionId[],
): boolean {
  const regions = parts.flatMap(id => round.cluster.tree.byId(id) ?? [])
  if (!regions.every(region => decisions.accepts(region.regionId, 0, transferLeader.regionRefusal(round, region))))
    return false
  const leaders = regions.map(region => round.leaderOf(region))
  const partsOn = (store: StoreSums): number => leaders.filter(leader => leader === store).length
  let isDone = true
  for (const [at, region] of [...regions.entries()].reverse()) {
    const from = leaders[at]
    if (from === undefined || !decisions.accepts(region.regionId, 0, policy.regionRefusal(region))) continue
    const targets = round
      .followersOf(region)
      .filter(to => partsOn(to) + 1 < partsOn(from) && round.cluster.heat.busy.percentOf(to.storeId) < stillBusyPercent)
      .sort((left, right) => partsOn(left) - partsOn(right) || policy.score(left, 1) - policy.score(right, 1))
    const to = targets.find(target =>
      decisions.accepts(
        region.regionId,
        target.storeId,
        transferLeader.refusal(round, region, from, target) ??
          policy.refusal(region, from, target) ??
          transferLeader.delay(round, from, 'remove') ??
          transferLeader.delay(round, target, 'add'),
      ),
    )
    isDone &&= targets.length === 0
    if (to === undefined) continue
    const reason = `store ${from.storeId} leads ${partsOn(from)} parts of a region that has split`
    round.start(decisions, region, transferLeader.plan(round, region, from, to)!, reason)
    leaders[at] = to
  }
  return isDone
}
