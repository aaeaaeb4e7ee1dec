/** The workloads of `karst bench overload --open-loop`. `inFlight` is that of the closed loop that measures the capacity. */
export const overloadRows = [
  { name: 'put', about: 'raw puts', inFlight: 512 },
  { name: 'get', about: 'raw gets', inFlight: 512 },
  { name: 'txn', about: 'transactions that read and write two keys, in three regions', inFlight: 96 },
  { name: 'scan', about: 'push-down counts of --scan-rows rows, by default 1,000', inFlight: 32 },
] as const

export type OverloadRow = (typeof overloadRows)[number]
