import { groupOf } from '../meta/conditions.js'
import { problemKinds, problemRowOf } from '../meta/problems.js'
import { findingMetrics } from './core/findings.js'
import type { Leadership } from './leadership.js'

/** The PD leader's metrics of lag, latency and conditions, for /metrics. */
export function lagMetrics({ health, coordinator, gc }: Leadership): Record<string, number> {
  const metrics: Record<string, number> = {
    pd_gc_lag_seconds: gc.lagMs / 1_000,
    pd_gc_hold_unmoved_seconds: gc.unmovedMs / 1_000,
    ...findingMetrics(health.findings()),
    ...coordinator.roundTimes.metrics('pd_scheduler_round_seconds'),
    ...coordinator.operatorTimes.metrics('pd_operator_seconds'),
  }
  const counts = health.problemCounts()
  for (const kind of problemKinds)
    if (!problemRowOf(kind).isProbed) metrics[`pd_problems{kind="${kind}"}`] = counts.get(kind) ?? 0
  for (const store of health.stores()) {
    metrics[`pd_store_silent_seconds{store="${store.storeId}"}`] = store.silentMs / 1_000
    const { conditions, isOutranked } = coordinator.cluster.conditions.of(store.storeId)
    const standsOut = conditions.some(
      ({ kind }) => kind === 'disk-slower' || (isOutranked && groupOf(kind) === 'disk-speed'),
    )
    metrics[`pd_store_slow{store="${store.storeId}"}`] = Number(standsOut)
  }
  return metrics
}
