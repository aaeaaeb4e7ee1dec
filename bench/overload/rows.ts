/**
 * The workloads of `karst bench overload --open-loop`. `inFlight` is that of the closed loop that measures the capacity. `cap` is the
 * share of a core for a capped store, which is so small that one load program can send four times that capacity. A capped store
 * needs more calls in flight, because it stops for most of each period, and gains from large batches.
 */
export const overloadRows = [
  { name: 'get', about: 'raw gets', inFlight: 128, cappedInFlight: 1_024, cap: 0.035 },
  { name: 'put', about: 'raw puts', inFlight: 128, cappedInFlight: 1_024, cap: 0.04 },
  { name: 'txn', about: 'transactions that read and write two keys', inFlight: 48, cappedInFlight: 96, cap: 0.08 },
] as const

export type OverloadRow = (typeof overloadRows)[number]

/** The share of a core for the commands of a store that sleeps. */
export const sleepingShare = 0.001
/** The time limit of a call. */
export const timeoutMs = 3_000
/** The unit of time in an account. */
export const slotMs = 100
