import { findWorkload, sqlWorkload, uniformTxn, type Workload } from '../workloads/workloads.js'

/** Rows of one set-up share their clusters. */
export type SetUp =
  'client-go' | 'go-plain' | 'go-tls' | 'go-large' | 'many-regions' | 'transactions' | 'tidb' | 'one-region'

export interface Target {
  readonly name: string
  readonly about: string
  readonly setUp: SetUp
  readonly work: Workload
  readonly inFlight: number
  /** The system that karst is compared with. `before` is the checkout given with --vs, which should be the previous release. */
  readonly peer: 'before' | 'etcd' | 'unistore'
  /** The lowest acceptable ratio of the rates. A guard has none: it limits server CPU per operation instead. */
  readonly required?: number
  /** A guard's own limit. */
  readonly cpuRatioMax?: number
}

/** The highest acceptable ratio of server CPU per operation, and of a store's peak memory. */
export const guardRatioMax = 1.1

/** The clusters of --with-tls and --with-node. With both options, a third has both changes. */
export const variantNames = ['tls', 'node', 'node+tls'] as const
/** The lowest acceptable rate of such a cluster, over that of the default one. */
export const variantRatioMin = 0.85

/** The lowest acceptable rate, over that of the previous release. */
const rateRatioMin = 0.95

const named = (name: string): Workload => findWorkload(name)!

const go = { setUp: 'client-go', inFlight: 64, peer: 'before' } as const
const etcd = { setUp: 'transactions', inFlight: 64, peer: 'etcd' } as const
const tidb = { setUp: 'tidb', inFlight: 16, peer: 'unistore' } as const
const guard = { setUp: 'one-region', inFlight: 64, peer: 'before' } as const

export const targets: readonly Target[] = [
  {
    ...go,
    name: 'go-put',
    about: 'client-go, 16 regions: raw put, against --vs and --pd',
    work: named('put'),
    required: rateRatioMin,
  },
  { ...go, name: 'go-get', about: 'the same: raw get', work: named('get'), required: rateRatioMin },
  {
    ...go,
    name: 'go-txn-2',
    about: 'the same: BatchGet, write and async commit of 2 keys',
    work: uniformTxn(2),
    required: rateRatioMin,
  },
  { ...go, name: 'go-txn-10', about: 'the same with 10 keys', work: uniformTxn(10), required: rateRatioMin },
  {
    ...etcd,
    name: 'put-100',
    about: 'TypeScript client: put over 100 regions, against etcd',
    work: named('put'),
    required: 1.6,
    setUp: 'many-regions',
  },
  { ...etcd, name: 'txn-10', about: 'TypeScript client: txn-10, against etcd', work: named('txn-10'), required: 1.6 },
  {
    ...etcd,
    name: 'txn-read',
    about: 'TypeScript client: txn-read, against etcd',
    work: named('txn-read'),
    required: 2.5,
  },
  {
    ...tidb,
    name: 'point-select',
    about: 'TiDB: sysbench oltp_point_select, against unistore',
    work: sqlWorkload('oltp_point_select'),
    required: 0.45,
  },
  {
    ...tidb,
    name: 'write-only',
    about: 'TiDB: sysbench oltp_write_only, against unistore',
    work: sqlWorkload('oltp_write_only'),
    required: 0.4,
  },
  {
    ...guard,
    name: 'guard-put',
    about: 'native client, one region: server CPU per put, against --vs (9 rounds)',
    work: named('put'),
  },
  { ...guard, name: 'guard-get', about: 'the same for gets', work: named('get') },
  {
    ...go,
    name: 'cpu-put',
    about: 'client-go, 16 regions: server CPU per raw put, against --vs (9 rounds)',
    work: named('put'),
    setUp: 'go-plain',
    cpuRatioMax: 1.05,
  },
  {
    ...go,
    name: 'cpu-txn-2',
    about: 'the same for transactions on 2 keys',
    work: uniformTxn(2),
    setUp: 'go-plain',
    cpuRatioMax: 1.05,
  },
  {
    ...go,
    name: 'cpu-put-64k',
    about: 'the same for puts of 64 KiB, on 1,000 keys',
    work: named('put'),
    setUp: 'go-large',
    cpuRatioMax: 1.05,
  },
  {
    ...go,
    name: 'cpu-get-tls',
    about: 'the same for gets, with mutual TLS on both clusters',
    work: named('get'),
    setUp: 'go-tls',
    cpuRatioMax: 1.05,
  },
]
