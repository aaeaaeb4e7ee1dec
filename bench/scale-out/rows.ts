import { findWorkload, uniformTxn, type Workload } from '../workloads/workloads.js'

export type RowName = 'put' | 'get' | 'txn'

export interface Row {
  readonly name: RowName
  readonly about: string
  /** The large cluster's rate over the small one's. */
  readonly required: number
  /** For each store of the cluster. */
  readonly inFlight: number
  /** The default of `--warm-up`. V8 needs tens of CPU seconds for each store, and a store that still compiles delays all clients. */
  readonly warmUpSeconds: number
}

/** In the order in which they run. Gets read the keys of the puts. */
export const rows: readonly Row[] = [
  { name: 'put', about: 'raw puts', required: 3, inFlight: 256, warmUpSeconds: 90 },
  { name: 'get', about: 'raw gets', required: 3.4, inFlight: 512, warmUpSeconds: 40 },
  { name: 'txn', about: 'transactions of 2 keys', required: 2.6, inFlight: 32, warmUpSeconds: 300 },
]

/** `add-node` runs only four stores, so each gets this multiple of the cap. */
export const growthCapFactor = 3.5

/** What `karst bench scale-out` can run. */
export const scaleOutParts: readonly { readonly name: string; readonly about: string }[] = [
  ...rows,
  { name: 'add-node', about: 'add a fourth node to the small cluster under puts' },
  { name: 'idle', about: 'memory and CPU time of an idle store' },
  { name: 'tso', about: "PD's greatest rate of timestamp requests through gRPC" },
]

export const workloadOf = (name: RowName): Workload => (name === 'txn' ? uniformTxn(2) : findWorkload(name)!)
