import { statements, sumStatement, type Statement } from '../sql/statements.js'
import { findWorkload, pairTxn, sqlWorkload, txnGet, type Workload } from '../workloads/workloads.js'

export interface TikvRow {
  readonly name: string
  readonly about: string
  /** Its name in the table and the chart. */
  readonly title: string
  readonly client: 'client-go' | 'sysbench' | 'go-tpc' | 'mysql2'
  readonly work: Workload
  /** The defaults of `--in-flight` and `--seconds`. */
  readonly inFlight: readonly number[]
  readonly seconds: number
  /** The default of `--seconds` with `--short`, if it differs. */
  readonly shortSeconds?: number
  /** The default of `--records`, if the row has its own. */
  readonly records?: number
  /** Those of `--regions` and `--scan-rows`. */
  readonly regions?: number
  readonly scanRows?: number
  /** It has many regions, or much more data than cache. Such a row takes long, and has its own clusters. */
  readonly size?: 'spread' | 'large'
  /** What differs during a large row. */
  readonly variant?: keyof typeof largeVariants
  /** The default of `--warm-up-ops` for a row of SQL. That of client-go follows from its workload. */
  readonly warmUpOperations?: number
  /** All connections of both systems use mutual TLS. */
  readonly hasTls?: true
}

/** A row's defaults of `--in-flight` and `--seconds`. A short run has only the highest concurrency, and shorter rounds. */
export const loadOf = (
  { inFlight, seconds, shortSeconds = seconds }: TikvRow,
  isShort: boolean,
): Pick<TikvRow, 'inFlight' | 'seconds'> =>
  isShort ? { inFlight: inFlight.slice(-1), seconds: shortSeconds } : { inFlight, seconds }

function goRow(work: Workload): TikvRow {
  const { name, about } = work
  return {
    name,
    about: `client-go: ${about}`,
    title: `client-go ${name}`,
    client: 'client-go',
    work,
    inFlight: [1, 64],
    seconds: 3,
    shortSeconds: 2,
  }
}

const goRows = ['put', 'get', 'txn-2', 'txn-10'].map(name => goRow(findWorkload(name)!))

const tlsRow = (row: TikvRow): TikvRow => ({
  ...row,
  name: `${row.name}-tls`,
  about: `${row.name} with mutual TLS on all connections`,
  title: `${row.title}, TLS`,
  inFlight: [64],
  hasTls: true,
})

/** Ten records for each region, so that `pairTxn` stays within one. */
const spreadRow = (name: string, work: Workload): TikvRow => ({
  ...goRow(work),
  name: `${name}-spread`,
  about: `client-go: ${work.about}, over 10,000 regions`,
  title: `client-go ${name}`,
  inFlight: [64],
  size: 'spread',
  regions: 10_000,
  records: 100_000,
})

/** The data is over 100 times the caches, and has been overwritten for some minutes. */
export const largeDefaults = { mib: 870, cacheMib: 8, minutes: 10 } as const
export const modelledDiskMicros = 100
const largeVariants = {
  lease: "from karst's lease",
  disk: `on a modelled disk of ${modelledDiskMicros} µs`,
  evicted: 'with evicted files',
} as const
/** More would exceed the limit of `--records`. */
export const largeMibMax = 20_000

/** These rows run in the order in which they are listed. */
const largeRow = (row: TikvRow): TikvRow => ({
  ...row,
  name: `${row.name}-large`,
  about: `${row.about}, with much more data than cache`,
  ...loadOf(row, true),
  size: 'large',
})

const largeGets = largeRow(goRow(findWorkload('get')!))
const largeGetsWith = (variant: keyof typeof largeVariants): TikvRow => ({
  ...largeGets,
  name: `get-${variant}-large`,
  about: `get-large ${largeVariants[variant]}`,
  title: `${largeGets.title} ${largeVariants[variant]}`,
  variant,
})

/** The rows of `karst bench client-go`. */
export const clientGoRows: readonly TikvRow[] = [
  ...goRows,
  ...goRows.map(tlsRow),
  spreadRow('put', findWorkload('put')!),
  spreadRow('get', findWorkload('get')!),
  spreadRow('txn-2', pairTxn),
  largeGets,
  largeGetsWith('lease'),
  largeRow(goRow(txnGet)),
  largeRow({ ...goRow(findWorkload('scan')!), scanRows: 20 }),
  largeRow(goRow(findWorkload('put')!)),
  largeGetsWith('disk'),
  // Short rounds, in which few blocks return to the page cache.
  { ...largeGetsWith('evicted'), seconds: 1, shortSeconds: 1 },
]

function sysbenchRow(name: string, warmUpOperations: number): TikvRow {
  const script = `oltp_${name.replace('-', '_')}`
  return {
    name,
    about: `TiDB: sysbench ${script}`,
    title: `sysbench ${name}`,
    client: 'sysbench',
    work: sqlWorkload(script),
    inFlight: [16],
    seconds: 5,
    shortSeconds: 3,
    warmUpOperations,
  }
}

const statementRow = ({ name, about, title, inFlight }: Statement): TikvRow => ({
  name,
  about: `TiDB: ${about}`,
  title,
  client: 'mysql2',
  work: sqlWorkload(name),
  inFlight: [inFlight],
  seconds: 1.5,
  records: 100_000,
  // The statements with one in flight read thousands of rows each.
  warmUpOperations: inFlight === 1 ? 100 : 30_000,
})

/** The default rows of `karst bench sql`. */
export const statementRows: readonly TikvRow[] = statements.map(statementRow)

/** The rows of `--vs tikv`. */
export const tikvRows: readonly TikvRow[] = [
  ...clientGoRows,
  sysbenchRow('point-select', 60_000),
  sysbenchRow('write-only', 8_000),
  sysbenchRow('read-write', 3_000),
  {
    name: 'tpcc',
    about: 'TiDB: TPC-C on --warehouses, without think times; an operation is a New-Order transaction',
    title: 'TPC-C new orders',
    client: 'go-tpc',
    work: sqlWorkload('tpcc'),
    inFlight: [8],
    seconds: 10,
    shortSeconds: 6,
    warmUpOperations: 800,
  },
  ...statementRows,
  largeRow({ ...statementRow(sumStatement), warmUpOperations: 3 }),
  largeRow(sysbenchRow('read-write', 3_000)),
]

/** The others run only when they are named. */
export const defaultTikvRows = tikvRows.filter(row => row.size === undefined)

export const sqlRows = tikvRows.filter(row => row.client !== 'client-go')

export const findTikvRow = (name: string): TikvRow | undefined => tikvRows.find(row => row.name === name)
