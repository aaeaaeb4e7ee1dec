import { groupOf, knownConditions } from '../common/cluster/conditions.js'
import { stalledReplicasMax } from '../wire/messages.js'
import type { HealthProblem, StoreHealth } from '../wire/messages.js'

/** A store gives these reasons for stalls that are due to its disk. */
const diskReason = /^the (disk is full|engine )/

/**
 * The replicas that a store reports as unable to apply. The last report of a silent store may be out of date.
 * If the store's disk is listed as a problem itself, the regions that it stalls are not.
 */
export function stalledReplicaProblems({ storeId, liveness, stats }: StoreHealth): HealthProblem[] {
  if (liveness !== 'up') return []
  const listed = stats.stalledReplicas?.slice(0, stalledReplicasMax) ?? []
  const hasBadDisk = knownConditions(stats.conditions).some(({ kind }) => groupOf(kind).startsWith('disk-'))
  const unexplained = listed.filter(({ reason }) => !(hasBadDisk && diskReason.test(reason)))
  if (hasBadDisk && unexplained.length === 0) return []
  const problems = unexplained.map(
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
