import { findWorkload, uniformTxn, type Workload } from '../workloads/workloads.js'

export type RowName = 'put' | 'get' | 'txn'

export interface Row {
  readonly name: RowName
  readonly about: string
  /** For each store of the cluster. */
  readonly inFlight: number
}

/** In the order in which they run. Gets read the keys of the puts. */
export const rows: readonly Row[] = [
  { name: 'put', about: 'raw puts', inFlight: 256 },
  { name: 'get', about: 'raw gets', inFlight: 512 },
  { name: 'txn', about: 'transactions of 2 keys', inFlight: 32 },
]

export const scaleOutParts: readonly { readonly name: string; readonly about: string }[] = [
  {
    name: 'fit',
    about: 'fit the charges of the simulation to three real stores; it comes first unless --charges is given',
  },
  { name: 'check', about: 'the error of the charges on other real clusters, of 3 and 12 stores' },
  ...rows,
]

export const workloadOf = (name: RowName): Workload => (name === 'txn' ? uniformTxn(2) : findWorkload(name)!)
