/** The table of `karst bench`. The help, the checks of a command line and the defaults all follow from it. */
import { feedParts } from './feed/parts.js'
import { geoClients } from './geo/rows.js'
import type { Bench } from './harness/bench.js'
import type { BenchOptions } from './harness/options.js'
import { missingForTikv } from './harness/tools.js'
import { overloadRows } from './overload/rows.js'
import { fewRegions, spreadParts } from './regions/parts.js'
import { scaleOutParts } from './scale-out/rows.js'
import { fullParts, shapeMibMin, shapeRows, sizesMin, usualRegions } from './shape/rows.js'
import { statementRecordsMin } from './sql/statements.js'
import {
  clientGoRows,
  defaultTikvRows,
  largeDefaults,
  largeMibMax,
  sqlRows,
  statementRows,
  tikvRows,
} from './tikv/rows.js'
import { families, workloads } from './workloads/workloads.js'

export interface Part {
  readonly name: string
  readonly about: string
  /** It runs only if it is named. */
  readonly isOptional?: boolean
}

export interface Scenario extends Part {
  /** Tells a variant from the scenario with the same words. */
  readonly when?: (names: readonly string[], options: BenchOptions) => boolean
  readonly help?: string
  /** What may follow the name. They run in this order, or with `isOrderKept` in that of the command line. */
  readonly parts?: readonly Part[]
  readonly isOrderKept?: true
  readonly noun?: 'workload' | 'part'
  /** The flags that it reads, and those that are errors. Default: it refuses `--pd` and `--vs`. */
  readonly takes: string
  readonly refuses?: readonly string[]
  /** It refuses any other `--vs`. */
  readonly vs?: readonly string[]
  readonly defaults?: Partial<BenchOptions>
  /** @returns for each rule, false or how the command line breaks it */
  readonly check?: (options: BenchOptions, names: readonly string[]) => readonly (string | false)[]
  readonly load: () => Promise<(bench: Bench, parts: never) => Promise<void>>
}

const ownClients = ['pd', 'vs', 'client']
const checkout = ['a checkout']
const loop = 'in-flight seconds rounds warm-up records value-bytes seed'
const existing = 'pd keyspace ca-path cert-path key-path'
const judged = 'It exits with 1 if a measure is invalid or misses its required value.'
const goDefaults = {
  mib: largeDefaults.mib,
  minutes: largeDefaults.minutes,
  warmUp: 4,
  rounds: 5,
  records: 50_000,
  regions: 16,
}
const trial = `${loop} short warm-up-ops regions mib minutes cache-mib profile`
const largeHelp =
  'The -large rows have --mib of data, which is first overwritten for --minutes, ' +
  `and ${largeDefaults.cacheMib} MiB of caches unless you give --cache-mib.`

const atLeast = (name: string, flag: string, value: number, min: number): string | false =>
  value < min && `${name} needs --${flag} ${min} or more, not ${value}`

const checkMib = (mib: number): string | false =>
  mib > largeMibMax && `the -large rows take at most --mib ${largeMibMax}, not ${mib}`

function checkRecords(names: readonly string[], records: number): string | false {
  const row = statementRows.find(({ name }) => names.length === 0 || names.includes(name))
  return row !== undefined && atLeast(`the row ${row.name}`, 'records', records, statementRecordsMin)
}

export const plainWorkloads: Scenario = {
  name: 'a workload',
  about: 'throughput, latency and CPU time of each workload, with the TypeScript client',
  help:
    'Without --pd, it starts PD and three stores. --vs takes tls (mutual TLS), ' +
    'or snapshot (against which karst runs serializable transactions). ' +
    'Without --warm-up, each workload first runs on 120,000 keys, for at most three times as long as it is measured.',
  noun: 'workload',
  parts: [
    ...workloads.map(({ name, about }) => ({ name, about, isOptional: name !== 'put' && name !== 'get' })),
    ...families.map(name => ({ name, about: `all ${name}-* workloads`, isOptional: true })),
  ],
  isOrderKept: true,
  takes: `${loop} ${existing} warm-up-ops scan-rows client regions pd-members vs`,
  refuses: [],
  vs: ['tls', 'snapshot'],
  check: ({ vs, pd, client }) => [
    vs === 'tls' && pd !== undefined && '--vs tls starts its own clusters; remove --pd',
    client === 'go' && 'a workload uses the TypeScript client; for client-go, run karst bench client-go',
  ],
  load: async () => (await import('./harness/run.js')).runWorkloads,
}

/** @param own  a rule of the scenario itself */
const checkTikv = ({ vs, tikvDir = '', client }: BenchOptions, own: string | false): (string | false)[] => [
  (vs !== 'tikv' || tikvDir === '') && '--vs tikv and --tikv-dir need each other',
  client === 'typescript' && '--vs tikv uses client-go; remove --client',
  own,
  missingForTikv(tikvDir).length > 0 &&
    `${tikvDir} has no executable ${missingForTikv(tikvDir).join(' or ')}; check --tikv-dir`,
]

export const besideTikv: Scenario = {
  name: '--vs tikv',
  about: 'karst and TiKV in turn, through client-go and TiDB',
  help: `Each row has its own defaults for --in-flight and --seconds. ${largeHelp} It exits with 1 if an operation fails.`,
  parts: tikvRows.map(row => ({ ...row, isOptional: !defaultTikvRows.includes(row) })),
  isOrderKept: true,
  takes: `${trial} scan-rows warehouses tikv-dir`,
  refuses: ['pd'],
  defaults: goDefaults,
  check: (options, names) => [...checkTikv(options, checkRecords(names, options.records)), checkMib(options.mib)],
  load: async () => (await import('./tikv/run.js')).runBesideTikv,
}

const clients: readonly Scenario[] = [
  {
    name: 'client-go',
    about: 'the client-go rows of --vs tikv, on karst alone or against a checkout',
    help: largeHelp,
    parts: clientGoRows.map(row => ({ ...row, isOptional: row.size === 'large' })),
    takes: `${trial} scan-rows vs`,
    refuses: ['pd', 'client'],
    vs: checkout,
    defaults: goDefaults,
    check: ({ mib }) => [checkMib(mib)],
    load: async () => (await import('./tikv/run.js')).runClientGo,
  },
  {
    name: 'sql',
    about: 'the CPU time of PD and the stores for SQL through TiDB, alone or against a checkout',
    help: largeHelp,
    parts: sqlRows.map(row => ({ ...row, isOptional: !statementRows.includes(row) })),
    takes: `${trial} warehouses vs`,
    refuses: ['pd', 'client'],
    vs: checkout,
    defaults: { ...goDefaults, warmUp: 6, rounds: 9 },
    check: ({ records, mib }, names) => [checkRecords(names, records), checkMib(mib)],
    load: async () => (await import('./tikv/run.js')).runSql,
  },
  {
    name: 'targets',
    about: "client-go's raw puts and gets on 16 regions, and their cost with mutual TLS",
    parts: [
      { name: 'go-put', about: 'raw puts' },
      { name: 'go-get', about: 'raw gets' },
    ],
    takes: `${loop} with-tls`,
    refuses: ownClients,
    defaults: { inFlight: [64], seconds: 2, warmUp: 5, rounds: 5, records: 50_000, regions: 16 },
    load: async () => (await import('./harness/run.js')).runTargets,
  },
]

const requests: readonly Scenario[] = [
  {
    name: 'coprocessor',
    about: 'six push-down queries, uncached and cached; also --vs postgres',
    takes: 'rows rounds warm-up vs',
    refuses: ['pd'],
    vs: ['postgres'],
    load: async () => (await import('./coprocessor/queries.js')).runQueries,
  },
  {
    name: 'coprocessor-gets',
    about: 'point-get latency on an idle store, and with eight push-down scans queued',
    takes: 'rows seconds rounds warm-up',
    load: async () => (await import('./coprocessor/gets.js')).runGets,
  },
  {
    name: 'micro',
    about: 'the time of single calls, in this process',
    help: 'Each case runs for about --seconds.',
    noun: 'part',
    parts: [
      { name: 'wire', about: 'encode and decode frames' },
      { name: 'raft', about: 'commit entries and confirm reads in a group of three, without I/O' },
      { name: 'engine', about: "RocksDB's gets, scans and writes, on 200,000 rows of 256 bytes" },
      { name: 'records', about: 'MVCC reads, on 100,000 keys with two versions each' },
    ],
    takes: 'seconds',
    refuses: [...ownClients, 'set'],
    defaults: { seconds: 0.4 },
    load: async () => (await import('./micro/run.js')).runMicro,
  },
]

const reboot = {
  takes: 'regions mib value-bytes seconds',
  defaults: { regions: 2_000, mib: 1_024, valueBytes: 4_096 },
}

const failures: readonly Scenario[] = [
  {
    name: 'failover',
    about: 'time to the next write after the leader is killed',
    takes: 'rounds regions',
    defaults: { rounds: 5 },
    load: async () => (await import('./scenarios/failover.js')).runFailover,
  },
  {
    ...reboot,
    name: 'reboot',
    about: 'a store catches up after it has missed --mib of writes',
    help: judged,
    load: async () => (await import('./scenarios/reboot.js')).runReboot({ hotShare: 0, isCold: false }),
  },
  {
    ...reboot,
    name: 'reboot-hot',
    about: 'like reboot, with 90% of the writes in one region',
    load: async () => (await import('./scenarios/reboot.js')).runReboot({ hotShare: 0.9, isCold: false }),
  },
  {
    ...reboot,
    name: 'reboot-cold',
    about: 'like reboot, after the Raft logs have left the page cache',
    load: async () => (await import('./scenarios/reboot.js')).runReboot({ hotShare: 0, isCold: true }),
  },
  {
    ...reboot,
    name: 'reboot-hot-cold',
    about: 'like reboot-hot, after the Raft logs have left the page cache',
    load: async () => (await import('./scenarios/reboot.js')).runReboot({ hotShare: 0.9, isCold: true }),
  },
  {
    name: 'geo',
    about: 'the round trips of requests from three zones with delays between them',
    parts: geoClients,
    takes: '',
    load: async () => (await import('./geo/run.js')).runGeo,
  },
]

const overload: Scenario = {
  name: 'overload --open-loop',
  about: 'four times the capacity of slowed stores, and then 0.7 of it',
  help:
    "The client is client-go, unless you give --client typescript. It exits with 1 if a row lacks valid rounds, or if karst fails one of client-go's " +
    'calls without a time limit.',
  parts: overloadRows,
  takes: 'open-loop deadlines seconds rounds warm-up records value-bytes client store-cpu cap-with vs tikv-dir',
  refuses: ['pd'],
  vs: ['tikv'],
  defaults: { seconds: 12, rounds: 3, warmUp: 5, records: 20_000 },
  check: options => [
    options.openLoop !== true && 'overload needs --open-loop',
    options.deadlines === true && options.client === 'typescript' && '--deadlines needs client-go; remove --client',
    atLeast('overload', 'records', options.records, 3),
    ...((options.vs ?? options.tikvDir) === undefined ? [] : checkTikv(options, false)),
  ],
  load: async () => (await import('./overload/run.js')).runOverload,
}

const stress: readonly Scenario[] = [
  overload,
  {
    name: 'soak',
    about: 'TPC-C through TiDB on three nodes with TLS; fails unless memory, open files and p99 stay level',
    takes: 'minutes warehouses in-flight',
    defaults: { inFlight: [8] },
    load: async () => (await import('./soak/run.js')).runSoak,
  },
]

const regions: readonly Scenario[] = [
  {
    name: 'regions',
    about: 'cost of --regions idle regions: memory, CPU, store failure, full restart',
    takes: 'regions',
    load: async () => (await import('./scenarios/region-cost.js')).runRegionCost,
  },
  {
    name: 'regions PART',
    when: names => names.length > 0,
    about: `spread, backup or dead-store: gets, puts and transactions on all regions, compared with ${fewRegions} of them`,
    noun: 'part',
    parts: spreadParts,
    takes: 'regions in-flight seconds rounds warm-up value-bytes seed',
    refuses: ownClients,
    defaults: { regions: 10_000, inFlight: [64], seconds: 2 },
    check: ({ regions: count, inFlight }, [part]) => [
      atLeast(`regions ${part}`, 'regions', count, fewRegions),
      inFlight.length > 1 && 'regions takes one number as --in-flight',
    ],
    load: async () => (await import('./regions/run.js')).runSpread,
  },
  {
    name: 'pd',
    about: 'PD with modelled stores: GC, backup, splits, a lost host, failover',
    takes: 'regions seconds',
    defaults: { regions: 500_000, seconds: 70 },
    load: async () => (await import('./scenarios/pd-scale.js')).runPdScale,
  },
  {
    name: 'scale-out',
    about: 'throughput from 3 to 96 simulated stores, whose charges are fitted to real processes',
    help: `--seconds and --warm-up are those of the real processes. --records and --in-flight are for each store. ${judged}`,
    noun: 'part',
    parts: scaleOutParts,
    takes: `${loop} stores charges`,
    defaults: { seconds: 3, warmUp: 12, rounds: 4, records: 4_000 },
    check: ({ charges }, names) => [
      charges !== undefined && names.includes('fit') && '--charges replaces the part fit; remove one of them',
    ],
    load: async () => (await import('./scale-out/simulated/run.js')).runSimulated,
  },
]

const shape = { help: judged, refuses: ['pd', 'vs', 'set'] }

const largeData: readonly Scenario[] = [
  {
    name: 'scale',
    about:
      'load 10 GiB or --records values with a small cache and few open files, add and remove a store under load, and restart',
    takes: 'in-flight seconds records value-bytes random-order seed',
    defaults: { inFlight: [16], valueBytes: 4 << 10, seconds: 20 },
    load: async () => (await import('./scenarios/scale.js')).runScale,
  },
  {
    name: 'sustained',
    about: 'load one store in random order, and overwrite it for --minutes; fails unless compaction keeps up',
    takes: 'mib minutes seconds in-flight records value-bytes batch-keys seed',
    // A batch is spread over all regions, so a small one would measure the requests and not the storage.
    defaults: { mib: 25 << 10, valueBytes: 1 << 10, minutes: 20, seconds: 60, batchKeys: 1_000, inFlight: [4] },
    load: async () => (await import('./scenarios/sustained.js')).runSustained,
  },
  {
    ...shape,
    name: 'shape',
    about:
      'background work with a tenth of --mib and with all of it, in a store that is scaled down so that 2 GiB has the shape of 1 TiB',
    parts: shapeRows,
    takes: 'mib seed',
    check: ({ mib }) => [atLeast('shape', 'mib', mib, shapeMibMin)],
    load: async () => (await import('./shape/run.js')).runShape,
  },
  {
    ...shape,
    name: 'shape full',
    about: 'the bytes that a store reads with a small and cold cache',
    parts: fullParts,
    takes: 'mib seed',
    defaults: { mib: 8_192 },
    check: ({ mib }) => [atLeast('shape full', 'mib', mib, sizesMin.mib)],
    load: async () => (await import('./shape/full.js')).runFull,
  },
  {
    ...shape,
    name: 'shape miniature',
    about: 'drop a tenth of a scaled-down store',
    takes: 'regions seconds seed',
    defaults: { regions: usualRegions, seconds: 20 },
    check: options => [atLeast('shape miniature', 'regions', options.regions, sizesMin.regions)],
    load: async () => (await import('./shape/miniature.js')).runMiniature,
  },
  {
    ...shape,
    name: 'shape overwrites',
    about: 'the disk space and the rate of a scaled-down engine under overwrites, on a half-full and on an ample disk',
    takes: 'mib seed',
    defaults: { mib: 100 },
    check: ({ mib }) => [atLeast('shape overwrites', 'mib', mib, sizesMin.mib)],
    load: async () => (await import('./shape/overwrites.js')).runOverwrites,
  },
]

const copies: readonly Scenario[] = [
  {
    name: 'bulk',
    about: 'the rates of a backup and a restore, beside that of writing the rows in transactions',
    takes: 'mib value-bytes seed',
    defaults: { valueBytes: 1_000 },
    load: async () => (await import('./bulk/run.js')).runBulk,
  },
  {
    name: 'feed',
    about: 'the change feed, with a gRPC consumer in Go',
    help: judged,
    noun: 'part',
    parts: feedParts,
    takes: `${loop} regions`,
    refuses: ownClients,
    defaults: { rounds: 9, seconds: 2, warmUp: 10, regions: 16, records: 50_000, inFlight: [1, 64] },
    load: async () => (await import('./feed/run.js')).runFeed,
  },
]

export const groups = { clients, requests, failures, stress, regions, 'large data': largeData, copies }
export const scenarios: readonly Scenario[] = Object.values(groups).flat()
