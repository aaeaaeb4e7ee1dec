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

/** What both methods of `karst bench scale-out` can run. */
export const scaleOutParts: readonly { readonly name: string; readonly about: string }[] = [
  ...rows,
  { name: 'add-node', about: 'add a fourth node to three real ones under puts; a simulated run has it only if named' },
  { name: 'idle', about: 'memory and CPU time of an idle store' },
  { name: 'tso', about: "PD's greatest rate of timestamp requests through gRPC" },
]

/** The parts that always use real processes. */
export const processParts: readonly string[] = ['add-node', 'idle', 'tso']

/** The parts that only the simulated method has. */
export const simulatedParts: typeof scaleOutParts = [
  {
    name: 'fit',
    about: 'fit the charges of the simulation to three real stores; it comes first unless --charges is given',
  },
  { name: 'check', about: 'the error of the charges on other real clusters, of 3 and 12 stores' },
]

/** Sixteen stores and their clients need this many cores without caps. */
export const uncappedCoresMin = 40

export const workloadOf = (name: RowName): Workload => (name === 'txn' ? uniformTxn(2) : findWorkload(name)!)
