/** The figures of docs/evaluate: the command that measures each, and the table that its `--json` file becomes. */
import { median } from '../harness/figures.js'
import { fixed, type Table } from '../harness/section.js'
import type { Outage } from '../scenarios/failover.js'
import type { Idle, RegionCost } from '../scenarios/region-cost.js'
import { tikvRows } from '../tikv/rows.js'
import { aloneTableOf, besideTableOf, type AloneOutcome, type Outcome } from '../tikv/table.js'

export interface Figure {
  /** Also the name of its result file, and of its markers in the page. */
  readonly name: string
  readonly page: string
  /** Of `karst bench`. */
  readonly args: readonly string[]
  /** The command also gets `--tikv-dir`, and does not run without one. */
  readonly needsTikv?: true
  /** The image that is drawn from its outcomes. */
  readonly chart?: string
  /** @param json  what the command wrote */
  tableOf(json: never): Table
}

const workTitles: Readonly<Record<string, string>> = {
  put: 'raw puts',
  get: 'raw gets',
  scan: 'raw scans',
  'txn-get': 'MVCC gets',
  'txn-2': 'transactions on 2 adjacent keys',
  'txn-10': 'transactions on 10 keys',
}
/** The command's titles have the names of its rows, which a reader of the manual does not know. */
const inWords = (title: string): string =>
  title.replace(/^client-go ([\w-]+)/, (all, name: string) => workTitles[name] ?? all)

const besideTikv = ({ outcomes }: { readonly outcomes: readonly Outcome[] }): Table =>
  besideTableOf(outcomes.map(outcome => ({ ...outcome, title: inWords(outcome.title) })))

/** The command also runs 64 in flight, which warms the stores up. The comparison with TiKV has those figures. */
const singleRequests = ({ alone }: { readonly alone: readonly AloneOutcome[] }): Table =>
  aloneTableOf(alone.filter(one => one.inFlight === 1).map(one => ({ ...one, title: inWords(one.title) })))

const failover = ({ outages }: { readonly outages: Readonly<Record<string, readonly Outage[]>> }): Table => ({
  heads: ['System', 'Median time to the first write, ms', 'Range, ms'],
  rows: Object.entries(outages).map(([system, kills]) => {
    const times = kills.map(({ firstMs }) => firstMs)
    return [system, fixed(median(times)), `${fixed(Math.min(...times))} to ${fixed(Math.max(...times))}`]
  }),
})

function manyRegions({ idle, outage, restartMs, idleAfterRestart }: RegionCost): Table {
  const largestStore = ([, ...stores]: readonly Idle[]): string =>
    `${fixed(Math.max(...stores.map(({ residentMib }) => residentMib)))} MiB`
  const idleCpuPercent = idle.reduce((sum, { cpuPercent }) => sum + cpuPercent, 0)
  const seconds = (ms: number): string => `${fixed(ms / 1_000, 1)} s`
  return {
    heads: ['Measure', 'Result'],
    rows: [
      ['RSS of the largest store, after the splits', largestStore(idle)],
      ['RSS of the largest store, after a restart', largestStore(idleAfterRestart)],
      ['CPU use of PD and the stores when idle', `${fixed(idleCpuPercent, 1)}% of a core`],
      [`time until the ${fixed(outage.regions)} regions that a killed store led accept writes`, seconds(outage.allMs)],
      ['time until all regions accept writes, after all processes restart', seconds(restartMs)],
    ],
  }
}

const benchmarks = 'docs/evaluate/benchmarks.md'
const rounds = ['--rounds', '9']
const spreadRows = tikvRows.filter(row => row.size === 'spread').map(row => row.name)
const largeRows = tikvRows.filter(row => row.size === 'large').map(row => row.name)
const goRows = ['put', 'get', 'txn-2', 'txn-10']
const cachedRows = [...goRows, 'put-tls', 'get-tls', 'point-select', 'write-only', 'read-write', 'tpcc']
const fromLease = ['--set', 'raftstore.confirm-reads-by=lease']

/** In the order in which they run. Those that need TiKV take longest, and come last. */
export const figures: readonly Figure[] = [
  {
    name: 'latency',
    page: benchmarks,
    args: ['client-go', ...goRows, ...rounds, '--seconds', '2'],
    tableOf: singleRequests,
  },
  { name: 'failover', page: benchmarks, args: ['failover', ...rounds], tableOf: failover },
  { name: 'regions', page: 'docs/evaluate/scale.md', args: ['regions', '--regions', '10000'], tableOf: manyRegions },
  {
    name: 'tikv-spread',
    page: benchmarks,
    args: [...spreadRows, '--vs', 'tikv', ...rounds],
    needsTikv: true,
    tableOf: besideTikv,
  },
  {
    name: 'tikv-large',
    page: benchmarks,
    args: [...largeRows, '--vs', 'tikv', ...rounds],
    needsTikv: true,
    tableOf: besideTikv,
  },
  {
    name: 'tikv',
    page: benchmarks,
    args: [...cachedRows, '--vs', 'tikv', ...rounds, '--short'],
    needsTikv: true,
    chart: 'docs/images/tikv.svg',
    tableOf: besideTikv,
  },
  {
    name: 'tikv-lease',
    page: benchmarks,
    args: ['get', 'point-select', '--vs', 'tikv', ...rounds, '--short', ...fromLease],
    needsTikv: true,
    tableOf: besideTikv,
  },
]
