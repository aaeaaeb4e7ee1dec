import type { KnownProblem } from '../meta/problems.js'
import { stalledReplicasMax, type StoreHealth } from '../wire/messages.js'
import { unexplainedStalls } from './core/stores/store-verdict.js'

/** The problems of a store with the condition `apply-stalled`: one for each replica that it lists, and one for the rest. */
export function stalledReplicaProblems({ storeId, stats }: StoreHealth): KnownProblem[] {
  const problems = unexplainedStalls(stats).map(
    ({ regionId, appliedIndex, commitIndex, stalledMs, reason, advice }): KnownProblem => ({
      kind: 'region-cannot-apply',
      subject: regionId,
      storeIds: [storeId],
      text:
        `region ${regionId} cannot apply entry ${appliedIndex + 1} of ${commitIndex} on store ${storeId}, ` +
        `for ${Math.round(stalledMs / 1_000)} s now: ${reason}. ${advice}`,
    }),
  )
  const more = (stats.stalledReplicaCount ?? 0) - Math.min(stats.stalledReplicas?.length ?? 0, stalledReplicasMax)
  if (more <= 0) return problems
  const text = `store ${storeId} cannot apply in ${more} more of its regions: its log names them under apply.stalled`
  return [...problems, { kind: 'store-cannot-apply', subject: storeId, storeIds: [storeId], text }]
}
