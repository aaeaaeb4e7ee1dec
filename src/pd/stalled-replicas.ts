import { stalledReplicasMax } from '../wire/messages.js'
import type { HealthProblem, StoreHealth } from '../wire/messages.js'

/** The replicas that a store reports as unable to apply. The last report of a silent store may be out of date. */
export function stalledReplicaProblems({ storeId, liveness, stats }: StoreHealth): HealthProblem[] {
  if (liveness !== 'up') return []
  const listed = stats.stalledReplicas?.slice(0, stalledReplicasMax) ?? []
  const problems = listed.map(
    ({ regionId, appliedIndex, commitIndex, stalledMs, reason, advice }): HealthProblem => ({
      kind: 'region-cannot-apply',
      subject: regionId,
      text:
        `region ${regionId} cannot apply entry ${appliedIndex + 1} of ${commitIndex} on store ${storeId}, ` +
        `for ${Math.round(stalledMs / 1_000)} s now: ${reason}. ${advice}`,
    }),
  )
  const more = (stats.stalledReplicaCount ?? 0) - listed.length
  if (more <= 0) return problems
  const text = `store ${storeId} cannot apply in ${more} more of its regions: its log names them under apply.stalled`
  return [...problems, { kind: 'store-cannot-apply', subject: storeId, text }]
}
