import type { TxnOptions } from '../../src/client/txn/transaction.js'
import { Rng } from './rng.js'

export type Operation =
  | { readonly kind: 'get' | 'put'; readonly key: string }
  | { readonly kind: 'scan'; readonly key: string; readonly rows: number }
  | { readonly kind: 'batchPut'; readonly keys: readonly string[] }
  | TxnOperation

/**
 * One transaction over some keys. `update` reads and writes all, and `write` only writes. `derive` reads all but the
 * last, and writes that. `point` is client-go's get of one key.
 */
export interface TxnOperation {
  readonly kind: 'txn'
  readonly does: 'update' | 'write' | 'derive' | 'point'
  readonly keys: readonly string[]
  /** What the stores are asked to grant. */
  readonly commit?: Pick<TxnOptions, 'onePc'>
}

export interface Workload {
  readonly name: string
  readonly about: string
  readonly make: (settings: WorkloadSettings) => () => Operation
}

export interface WorkloadSettings {
  readonly records: number
  readonly seed: number
  readonly scanRows: number
}

export const keyDigits = 16
export const keyOf = (number: number): string => `user${String(number).padStart(keyDigits, '0')}`

export const stampBytes = 8
/** The first bytes of every value that one run writes, so that a reader can tell which run wrote it. */
export const stampOf = (run: number): string => `r${String(run).padStart(stampBytes - 1, '0')}`

const points =
  (kind: 'get' | 'put'): Workload['make'] =>
  ({ seed, records }) => {
    const rng = new Rng(seed)
    return () => ({ kind, key: keyOf(rng.below(records)) })
  }

const scans: Workload['make'] = ({ seed, records, scanRows: rows }) => {
  const rng = new Rng(seed)
  return () => ({ kind: 'scan', key: keyOf(rng.below(Math.max(1, records - rows))), rows })
}

/** Beside each other: they are in one region, but for a few. */
const neighbours =
  (count: number) =>
  (first: number): string[] =>
    Array.from({ length: count }, (_, at) => keyOf(first + at))
/** Evenly spaced over all records: in all 3 regions of the usual cluster, but in 10 of the 16 of `--vs tikv`. */
const spread =
  (count: number) =>
  (first: number, { records }: WorkloadSettings): string[] =>
    Array.from({ length: count }, (_, at) => keyOf((first + at * Math.floor(records / count)) % records))

const txns =
  (does: TxnOperation['does'], keys: (first: number, settings: WorkloadSettings) => string[]): Workload['make'] =>
  settings => {
    const rng = new Rng(settings.seed)
    return () => ({ kind: 'txn', does, keys: keys(rng.below(Math.max(1, settings.records - 2)), settings) })
  }

/** Reads and writes keys that are drawn independently, with async commit even if they share a region. */
export const uniformTxn = (count: number): Workload => ({
  name: `txn-uniform-${count}`,
  about: `transactions that read and write ${count} uniform keys`,
  make: ({ seed, records }) => {
    const rng = new Rng(seed)
    return () => {
      const numbers = new Set<number>()
      while (numbers.size < Math.min(count, records)) numbers.add(rng.below(records))
      return { kind: 'txn', does: 'update', keys: [...numbers].map(keyOf), commit: { onePc: false } }
    }
  },
})

/** As txn-2, but the first key is even. If each region has an even number of records, both keys are therefore in one region. */
export const pairTxn: Workload = {
  name: 'txn-pair',
  about: 'transactions that read and write 2 keys of one region',
  make: txns('update', first => neighbours(2)(first - (first % 2))),
}

export const txnGet: Workload = {
  name: 'txn-get',
  about: 'MVCC gets of one key, each with a new timestamp',
  make: txns('point', neighbours(1)),
}

export const txnWrite: Workload = {
  name: 'txn-write-2',
  about: 'transactions that write 2 adjacent keys without reading',
  make: txns('write', neighbours(2)),
}

/** A workload of sysbench or go-tpc. Only its name is used. */
export const sqlWorkload = (name: string): Workload => ({
  name,
  about: name,
  make: () => {
    throw new Error(`${name} generates its own operations`)
  },
})

export const workloads: readonly Workload[] = [
  { name: 'put', about: 'point puts, uniform keys', make: points('put') },
  { name: 'get', about: 'linearizable point gets, uniform keys', make: points('get') },
  { name: 'scan', about: 'scans of --scan-rows rows from a random key', make: scans },
  { name: 'txn-2', about: 'transactions that read and write 2 adjacent keys', make: txns('update', neighbours(2)) },
  {
    name: 'txn-10',
    about: 'transactions that read and write 10 keys, spread over the regions',
    make: txns('update', spread(10)),
  },
  {
    name: 'derive-3',
    about: 'transactions that read 2 adjacent keys and write a third; see --vs snapshot',
    make: txns('derive', neighbours(3)),
  },
  {
    name: 'derive-far',
    about: 'derive-3 with the written key in another region',
    make: txns('derive', (first, settings) => [...neighbours(2)(first), spread(2)(first, settings)[1]!]),
  },
]

/** These stand for all whose names begin so. */
export const families: readonly string[] = ['txn', 'derive']
export const isOf = (family: string, { name }: Workload): boolean => name.startsWith(`${family}-`)
export const isTxn = (work: Workload): boolean => families.some(family => isOf(family, work))

export function findWorkload(name: string): Workload | undefined {
  return workloads.find(workload => workload.name === name)
}

/** A store still compiles code after 45,000 transactions on two keys. */
const warmUpKeys = 120_000

/** The default of `--warm-up-ops`: an operation on many keys repeats most of its code for each. */
export function warmUpOperationsOf(work: Workload, settings: WorkloadSettings): number {
  const sample = work.make(settings)()
  return Math.ceil(warmUpKeys / ('keys' in sample ? sample.keys.length : 'rows' in sample ? sample.rows : 1))
}
