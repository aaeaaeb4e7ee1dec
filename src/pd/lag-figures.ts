import type { Leadership } from './leadership.js'

/** The PD leader's lag and latency metrics, for /metrics. */
export function lagFigures({ health, coordinator, gc }: Leadership): Record<string, number> {
  const figures: Record<string, number> = {
    pd_gc_lag_seconds: gc.lagMs / 1_000, pd_gc_hold_unmoved_seconds: gc.unmovedMs / 1_000,
    ...coordinator.roundTimes.figures('pd_scheduler_round_seconds'), ...coordinator.operatorTimes.figures('pd_operator_seconds'),
  }
  for (const store of health.stores()) {
    figures[`pd_store_silent_seconds{store="${store.storeId}"}`] = store.silentMs / 1_000
    figures[`pd_store_slow{store="${store.storeId}"}`] = Number(health.isSlow(store))
  }
  return figures
}
