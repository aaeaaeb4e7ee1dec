/** Starts three stores that each lead a third of a row's keys, and that can be slowed until one client overloads them. */
import { once } from 'node:events'
import { renameSync, writeFileSync } from 'node:fs'
import { connect } from 'node:http2'
import { join, resolve } from 'node:path'
import { toHex } from '../../src/common/encoding/bytes.js'
import { encodeBytes } from '../../src/common/encoding/memcomparable.js'
import { newFolder, type Bench } from '../harness/bench.js'
import { BenchError } from '../harness/figures.js'
import { KarstCluster, patientElections, unsplit, type ClusterPlan } from '../systems/karst-cluster.js'
import { callPd } from '../systems/pd-http.js'
import { TikvCluster, tikvSettings, usualCacheMib } from '../systems/tikv-cluster.js'
import { spreadLeaders } from '../tikv/leaders.js'
import { settingsText } from '../tikv/servers.js'
import { keyOf } from '../workloads/workloads.js'
import { commandCosts, sleepsOf } from './command-costs.js'
import { openCpuCaps, pinToCores } from './cpu-caps.js'
import { sleepingShare, type OverloadRow } from './rows.js'

export interface Stores {
  readonly target: { readonly address: string; readonly isV1?: true }
  /** Of the closed loop that measures their capacity. */
  readonly inFlight: number
  /** How they are slowed, and their changed settings. */
  readonly method: string
  /** @param factor  of their share of a core; undefined: full speed */
  slow(factor: number | undefined): void
}

const karstSettings = [patientElections, unsplit]
const pausedSeconds = 86_400

const startsOf = ({ options: { records } }: Bench): string[] =>
  [0, 1, 2].map(third => keyOf(Math.floor((third * records) / 3)))

/** Splitting and moving regions would change the capacity during a round. */
async function startKarst(bench: Bench, row: OverloadRow, plan: ClusterPlan = {}): Promise<KarstCluster> {
  const cluster = await KarstCluster.start(bench, { ...plan, hasGrpc: true, settings: karstSettings })
  const starts = startsOf(bench)
  for (const scheduler of ['balance-hot-region', 'balance-leader']) await cluster.schedule('pause', scheduler)
  await (row.name === 'txn' ? cluster.splitTxns(starts) : cluster.split(starts.slice(1)))
  await cluster.dealLeaders(starts, row.name === 'txn' ? 'txn' : 'raw')
  return cluster
}

const karstMethod = ({ options: { set = [] } }: Bench, how: string): string =>
  `${how}; changed settings: ${settingsText([...karstSettings, ...set])}`

/** A store loads its gRPC services at the first call, which must not fall into a round. */
async function loadGateways({ connection: { pd } }: KarstCluster): Promise<void> {
  for (const { labels } of await pd.getStores()) {
    const session = connect(`http://${labels['karst-grpc']}`)
    const headers = { ':method': 'POST', ':path': '/grpc.health.v1.Health/Check', 'content-type': 'application/grpc' }
    const emptyMessage = new Uint8Array(5)
    await once(session.request(headers).end(emptyMessage).resume(), 'close')
    session.close()
  }
}

/** For client-go, which needs more CPU time to send a call than a store needs to serve it. A cap that small would stall a store. */
export async function startSleepingKarst(bench: Bench, row: OverloadRow): Promise<Stores> {
  const share = bench.options.storeCpu ?? sleepingShare
  const hook = new URL('slowing-hook.js', import.meta.url).href
  const cluster = await startKarst(bench, row, {
    environment: folder => ({
      NODE_OPTIONS: `${process.env['NODE_OPTIONS'] ?? ''} --import ${hook}`,
      KARST_BENCH_SLEEPS: folder,
    }),
  })
  await loadGateways(cluster)
  const value = new Uint8Array(bench.options.valueBytes)
  await cluster.client.raw.put(keyOf(0), value)
  const costs = await commandCosts(cluster, keyOf(0), row.name === 'put' ? value : undefined)
  const costsText = Object.entries(costs).map(([name, us]) => `${name} ${us.toFixed(2)}`)
  return {
    target: { address: cluster.own!.grpcAddress! },
    inFlight: row.inFlight,
    method: karstMethod(bench, `commands have ${share} of a core; their CPU µs: ${costsText.join(', ')}`),
    slow(factor) {
      for (const pid of cluster.storePids) {
        const path = join(cluster.processes.folder, `${pid}.sleeps`)
        writeFileSync(`${path}.new`, JSON.stringify(sleepsOf(costs, factor === undefined ? 1 : factor * share)))
        renameSync(`${path}.new`, path)
        process.kill(pid, 'SIGWINCH')
      }
    },
  }
}

/** Only the event loops are capped, because one job of V8's compiler would otherwise stop a store for seconds. */
export async function startCappedKarst(bench: Bench, row: OverloadRow): Promise<Stores> {
  const share = bench.options.storeCpu ?? row.cap
  const caps = openCpuCaps(bench, share)
  const { pd, storePids } = await startKarst(bench, row)
  const slow: Stores['slow'] = factor => caps.set(storePids, factor && factor * share, true)
  bench.teardown(() => slow(undefined))
  pinToCores(storePids)
  const method = karstMethod(bench, `event loops are capped at ${share} of a core (${caps.method})`)
  return { target: { address: pd[0]! }, inFlight: row.cappedInFlight, method, slow }
}

export async function startCappedTikv(bench: Bench, row: OverloadRow): Promise<Stores> {
  const caps = openCpuCaps(bench, row.cap)
  const cluster = await TikvCluster.start(resolve(bench.options.tikvDir!), newFolder(bench, 'tikv'), bench.signal)
  bench.teardown(() => cluster.stop())
  const [address] = cluster.pd
  const pids = cluster.pids.slice(1)
  const keys = startsOf(bench)
    .slice(1)
    .map(key => Buffer.from(key))
  await spreadLeaders(address, bench.signal)
  const split = (await callPd(address, 'regions/split', {
    split_keys: keys.map(key => toHex(row.name === 'txn' ? encodeBytes(key) : key)),
  })) as { readonly 'processed-percentage': number }
  if (split['processed-percentage'] < 100) throw new BenchError(`PD did not split the keys: ${JSON.stringify(split)}`)
  await spreadLeaders(address, bench.signal)
  await callPd(address, 'schedulers/all', { delay: pausedSeconds })
  const slow: Stores['slow'] = factor => caps.set(pids, factor && factor * row.cap)
  bench.teardown(() => slow(undefined))
  pinToCores(pids)
  const settings = settingsText(tikvSettings(usualCacheMib))
  const method = `all threads are capped at ${row.cap} of a core (${caps.method}); changed settings: ${settings}`
  return { target: { address, isV1: true }, inFlight: row.cappedInFlight, method, slow }
}
