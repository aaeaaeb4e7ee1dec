/**
 * The workloads of `karst bench overload --open-loop`. `inFlight` is that of the closed loop that measures the capacity.
 * `storeCpu` is each store's share of a core, which is so small that one load program can send four times that capacity.
 */
export const overloadRows = [
  { name: 'put', about: 'raw puts', inFlight: 256, storeCpu: 0.04 },
  { name: 'get', about: 'raw gets', inFlight: 512, storeCpu: 0.04 },
  { name: 'txn', about: 'transactions that read and write two keys, in three regions', inFlight: 96, storeCpu: 0.08 },
  { name: 'scan', about: 'push-down counts of --scan-rows rows, by default 1,000', inFlight: 32, storeCpu: 0.15 },
] as const

export type OverloadRow = (typeof overloadRows)[number]

/** Beside TiKV. Gets run first, because they share a cluster with the puts, whose flushes would take from their CPU time. */
export const besideTikvRows = [
  { name: 'get', about: 'raw gets', inFlight: 256, storeCpu: 0.035 },
  { name: 'put', about: 'raw puts', inFlight: 256, storeCpu: 0.04 },
] as const

/** With deadlines. All three stores lead a region, and a call may take three requests, so the shares are smaller. */
export const deadlineRows = [
  { name: 'get', about: 'raw gets', inFlight: 128, storeCpu: 0.001 },
  { name: 'put', about: 'raw puts', inFlight: 128, storeCpu: 0.001 },
  { name: 'txn', about: 'transactions that read and write two keys', inFlight: 48, storeCpu: 0.001 },
] as const

/** The time limit of a call, and the unit of time in an account. */
export const [timeoutMs, slotMs] = [3_000, 100]
