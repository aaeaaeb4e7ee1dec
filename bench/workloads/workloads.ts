import type { TxnOptions } from '../../src/client/txn/transaction.js'
import { Rng, ScrambledZipf } from './zipf.js'

export type Operation =
  | { readonly kind: 'get' | 'put' | 'readModifyWrite' | 'insert'; readonly key: string }
  | { readonly kind: 'scan'; readonly key: string; readonly rows: number }
  | { readonly kind: 'batchPut' | 'batchGet'; readonly keys: readonly string[] }
  | TxnOperation

/**
 * One transaction over some keys. `update`: reads and writes all; `write`: without a look; `read`: one snapshot of all; `lock`: as
 * `update`, but who comes second waits; `derive`: reads all but the last, and writes that.
 */
export interface TxnOperation {
  readonly kind: 'txn'
  readonly does: 'update' | 'write' | 'read' | 'lock' | 'derive'
  readonly keys: readonly string[]
  /** What the stores are asked to grant. */
  readonly commit?: CommitOptions
}

export type CommitOptions = Pick<TxnOptions, 'asyncCommit' | 'onePc'>

/** A single request whose form does not change: what the native clients can repeat. */
export type RequestKind = 'get' | 'put' | 'batchPut' | 'batchGet' | 'scan'

/** The same workload as a mix of prepared requests, for clients that decide nothing. */
export interface RequestMix {
  readonly parts: readonly { readonly kind: RequestKind; readonly share: number }[]
  /** Draws come from 0 .. keys - 1. */
  readonly keys: (settings: WorkloadSettings) => number
  readonly isZipf: boolean
}

export interface Workload {
  readonly name: string
  readonly about: string
  readonly make: (settings: WorkloadSettings) => () => Operation
  /** undefined: only a client that reacts to answers can run it. */
  readonly mix: RequestMix | undefined
}

export interface WorkloadSettings {
  readonly records: number
  readonly theta: number
  readonly seed: number
  readonly batchKeys: number
  readonly scanRows: number
}

export const keyDigits = 16
export const keyOf = (number: number): string => `user${String(number).padStart(keyDigits, '0')}`

/** The keys of a batch: spread evenly over all records, so that none comes twice. */
export const batchDelta = (at: number, settings: WorkloadSettings): number =>
  at * Math.floor(settings.records / settings.batchKeys)

type Mix = readonly (readonly [kind: 'get' | 'put' | 'readModifyWrite' | 'insert' | 'scan', share: number])[]

const allKeys = (settings: WorkloadSettings): number => settings.records

/** YCSB core workloads (Cooper et al., SoCC 2010, table 2). */
function ycsb(mix: Mix, distribution: 'zipf' | 'latest'): Pick<Workload, 'make' | 'mix'> {
  const parts = mix.flatMap(([kind, share]) => (kind === 'get' || kind === 'put' ? [{ kind, share }] : []))
  const isPlain = parts.length === mix.length && distribution === 'zipf'
  return {
    make: settings => ycsbOperations(mix, distribution, settings),
    mix: isPlain ? { parts, keys: allKeys, isZipf: true } : undefined,
  }
}

function ycsbOperations(mix: Mix, distribution: 'zipf' | 'latest', settings: WorkloadSettings): () => Operation {
  const rng = new Rng(settings.seed)
  const zipf = new ScrambledZipf(settings.records, settings.theta, rng)
  const firstInsert = settings.records + settings.seed * 1_000_000
  let inserts = 0
  const latest = (rank: number): number =>
    rank < inserts ? firstInsert + inserts - 1 - rank : Math.max(0, settings.records - 1 - (rank - inserts))
  return () => {
    const draw = rng.next()
    let sum = 0
    const kind = mix.find(([, share]) => draw < (sum += share))?.[0] ?? 'get'
    if (kind === 'insert') return { kind, key: keyOf(firstInsert + inserts++) }
    const key = keyOf(distribution === 'latest' ? latest(zipf.nextRank()) : zipf.next())
    return kind === 'scan' ? { kind, key, rows: 1 + rng.below(100) } : { kind, key }
  }
}

function single(
  kind: RequestKind,
  keys: RequestMix['keys'],
  operation: (number: number, settings: WorkloadSettings) => Operation,
): Pick<Workload, 'make' | 'mix'> {
  return {
    make: settings => {
      const rng = new Rng(settings.seed)
      return () => operation(rng.below(keys(settings)), settings)
    },
    mix: { parts: [{ kind, share: 1 }], keys, isZipf: false },
  }
}

const batchKeys = (first: number, settings: WorkloadSettings): string[] =>
  Array.from({ length: settings.batchKeys }, (_, at) => keyOf((first + batchDelta(at, settings)) % settings.records))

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

const hotKeys = 1_000

interface TxnShape {
  readonly isHot?: boolean
  readonly commit?: CommitOptions
}

function txns(
  does: TxnOperation['does'],
  keys: (first: number, settings: WorkloadSettings) => string[],
  { isHot = false, commit = {} }: TxnShape = {},
): Pick<Workload, 'make' | 'mix'> {
  return {
    mix: undefined,
    make: settings => {
      const rng = new Rng(settings.seed)
      const zipf = new ScrambledZipf(Math.min(hotKeys, settings.records), settings.theta, rng)
      const first = (): number => (isHot ? zipf.next() : rng.below(Math.max(1, settings.records - 2)))
      return () => ({ kind: 'txn', does, keys: keys(first(), settings), commit })
    },
  }
}

/** Reads and writes keys that are drawn independently, with async commit even if they share a region. */
export const uniformTxn = (count: number): Workload => ({
  name: `txn-uniform-${count}`,
  about: `transactions that read and write ${count} uniform keys`,
  mix: undefined,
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
  ...txns('update', first => neighbours(2)(first - (first % 2))),
}

/** A workload of sysbench or go-tpc. Only its name is used. */
export const sqlWorkload = (name: string): Workload => ({
  name,
  about: name,
  mix: undefined,
  make: () => {
    throw new Error(`${name} generates its own operations`)
  },
})

const txnWorkloads: readonly Workload[] = [
  { name: 'txn-2', about: 'transactions that read and write 2 adjacent keys', ...txns('update', neighbours(2)) },
  {
    name: 'txn-10',
    about: 'transactions that read and write 10 keys, spread over the regions',
    ...txns('update', spread(10)),
  },
  { name: 'txn-write-2', about: 'transactions that write 2 keys without reading', ...txns('write', neighbours(2)) },
  {
    name: 'txn-write-10',
    about: 'transactions that write 10 keys without reading, spread over the regions',
    ...txns('write', spread(10)),
  },
  { name: 'txn-read', about: 'snapshot reads of 10 keys, spread over the regions', ...txns('read', spread(10)) },
  {
    name: 'txn-hot',
    about: 'like txn-2, zipf over 1,000 keys: many conflicts',
    ...txns('update', neighbours(2), { isHot: true }),
  },
  { name: 'txn-row', about: 'all transactions lock, read and write one row', ...txns('lock', () => [keyOf(0)]) },
  {
    name: 'derive-3',
    about: 'transactions that read 2 adjacent keys and write a third; see --vs snapshot',
    ...txns('derive', neighbours(3)),
  },
  {
    name: 'derive-far',
    about: 'derive-3 with the written key in another region',
    ...txns('derive', (first, settings) => [...neighbours(2)(first), spread(2)(first, settings)[1]!]),
  },
  { name: 'derive-spread', about: 'derive-3 with each key in a region of its own', ...txns('derive', spread(3)) },
  { name: 'commit-1pc', about: 'txn-write-2 with one-phase commit', ...txns('write', neighbours(2)) },
  {
    name: 'commit-async',
    about: 'txn-write-2 with async commit',
    ...txns('write', neighbours(2), { commit: { onePc: false } }),
  },
  {
    name: 'commit-2pc',
    about: 'txn-write-2 with two-phase commit',
    ...txns('write', neighbours(2), { commit: { onePc: false, asyncCommit: false } }),
  },
]

export const workloads: readonly Workload[] = [
  {
    name: 'put',
    about: 'point puts, uniform keys',
    ...single('put', allKeys, number => ({ kind: 'put', key: keyOf(number) })),
  },
  {
    name: 'get',
    about: 'linearizable point gets, uniform keys',
    ...single('get', allKeys, number => ({ kind: 'get', key: keyOf(number) })),
  },
  {
    name: 'batch-put',
    about: 'batches of --batch-keys puts',
    ...single('batchPut', allKeys, (number, settings) => ({ kind: 'batchPut', keys: batchKeys(number, settings) })),
  },
  {
    name: 'batch-get',
    about: 'batches of --batch-keys gets',
    ...single('batchGet', allKeys, (number, settings) => ({ kind: 'batchGet', keys: batchKeys(number, settings) })),
  },
  {
    name: 'scan',
    about: 'scans of --scan-rows rows from a random key',
    ...single(
      'scan',
      settings => Math.max(1, settings.records - settings.scanRows),
      (number, settings) => ({ kind: 'scan', key: keyOf(number), rows: settings.scanRows }),
    ),
  },
  {
    name: 'hot',
    about: '50 % put, 50 % get, on a single key',
    make: settings => {
      const rng = new Rng(settings.seed)
      return () => ({ kind: rng.next() < 0.5 ? 'get' : 'put', key: keyOf(0) })
    },
    mix: {
      parts: [
        { kind: 'get', share: 0.5 },
        { kind: 'put', share: 0.5 },
      ],
      keys: () => 1,
      isZipf: false,
    },
  },
  {
    name: 'ycsb-a',
    about: '50 % read, 50 % update, zipf',
    ...ycsb(
      [
        ['get', 0.5],
        ['put', 0.5],
      ],
      'zipf',
    ),
  },
  {
    name: 'ycsb-b',
    about: '95 % read, 5 % update, zipf',
    ...ycsb(
      [
        ['get', 0.95],
        ['put', 0.05],
      ],
      'zipf',
    ),
  },
  { name: 'ycsb-c', about: 'read only, zipf', ...ycsb([['get', 1]], 'zipf') },
  {
    name: 'ycsb-d',
    about: '95 % read, 5 % insert, latest',
    ...ycsb(
      [
        ['get', 0.95],
        ['insert', 0.05],
      ],
      'latest',
    ),
  },
  {
    name: 'ycsb-e',
    about: '95 % scan, 5 % insert, zipf',
    ...ycsb(
      [
        ['scan', 0.95],
        ['insert', 0.05],
      ],
      'zipf',
    ),
  },
  {
    name: 'ycsb-f',
    about: '50 % read, 50 % read-modify-write, zipf',
    ...ycsb(
      [
        ['get', 0.5],
        ['readModifyWrite', 0.5],
      ],
      'zipf',
    ),
  },
  ...txnWorkloads,
]

/** These stand for all whose names begin so. */
export const families: readonly string[] = ['txn', 'commit', 'derive']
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

/** What a native client writes into the template's places: the drawn number plus this. */
export function keyDeltas(kind: RequestKind, settings: WorkloadSettings): number[] {
  if (kind !== 'batchPut' && kind !== 'batchGet') return [0]
  return Array.from({ length: settings.batchKeys }, (_, at) => batchDelta(at, settings))
}
