import { join } from 'node:path'
import type { KarstClient } from '../../src/client/client.js'
import { openConnection, type Connection } from '../../src/client/connect/connection.js'
import { toTxnKey } from '../../src/client/txn/keys.js'
import { emptyBytes, equalBytes, toHex } from '../../src/common/encoding/bytes.js'
import { regionId, type StoreId } from '../../src/common/ids.js'
import type { PdClient } from '../../src/pd/api.js'
import { defaultScheduleConfig } from '../../src/pd/core/schedule/config.js'
import { engineKeyOf, wireKeyOfText } from '../../src/rawkv/codec.js'
import { noLog } from '../../src/runtime/process/logging.js'
import { commandTls } from '../../src/security/command-tls.js'
import { testCertificate, type CertificateFiles } from '../../src/security/test-authority.js'
import { freePorts } from '../../src/verify/free-ports.js'
import { isAlive, isReady, ProcessCluster, type NodeProcess } from '../../src/verify/process-cluster.js'
import type { PeerInfo, RequestContext } from '../../src/wire/messages.js'
import { newFolder, wait, type Bench } from '../harness/bench.js'
import { fetchPage } from '../harness/fetch-page.js'
import { BenchError, metric, sumOf } from '../harness/figures.js'
import { programOf } from '../harness/options.js'
import { inParallel, pause } from '../harness/processes.js'
import { keyOf } from '../workloads/workloads.js'
import { run } from './native-load.js'

export interface LeaderRoute {
  readonly address: string
  readonly storeId: number
  readonly context: RequestContext
  readonly voters: readonly StoreId[]
}

const readyMsMax = 120_000
const probeTimeoutMs = 5_000
const stopMsMax = 5_000
const splitMsMax = 30_000
const replicatedMsMax = 60_000
const spreadMsMax = 600_000
/** A store gets PD's operators with its heartbeat, every 5 s. */
const dealsMax = 12
const commandSecondsMax = 3_600
const replicas = 3

/** What a scenario changes in its cluster. By default that is one PD member and three stores of this checkout. */
export interface ClusterPlan {
  /** Of its folder, and of its rows in a table. */
  readonly name?: string
  readonly members?: number
  readonly stores?: number
  /** `key=value` for the stores, and for PD. */
  readonly settings?: readonly string[]
  readonly pdSettings?: readonly string[]
  /** The stores get these last. Default: those of `--set`. */
  readonly set?: readonly string[]
  readonly environment?: (folder: string) => Readonly<Record<string, string>>
  /** The folder of another checkout, whose servers run. */
  readonly checkout?: string | undefined
  /** The Node.js binary of the servers. Default: that of this process. */
  readonly runtime?: string | undefined
  /** Mutual TLS, with one certificate for all nodes and clients. */
  readonly hasTls?: boolean
  /** Opens the `--grpc-addr` ports. TiKV's clients know only keyspace 0 there. */
  readonly hasGrpc?: boolean
  readonly isEncrypted?: boolean
  /** Default: `--keyspace`. */
  readonly keyspace?: number
  /** The time limit of the client's operations and of requests to PD. Default 10 s. */
  readonly timeoutMs?: number
}

/** Otherwise ten seconds of load split a region. */
export const unsplit = 'split.qps-threshold=100000000'
/** Work that takes 80 ms on a whole core, such as a full garbage collection, stalls a capped store for the default election timeout. */
export const patientElections = 'raftstore.raft-election-timeout-ticks=50'
/**
 * PD balances less on a disk that is 70% full, and moves no replicas to one that is 80% full, however little the benchmark needs of it.
 * `raftstore.capacity` does not help, because a store reports at most its share of the disk's free space.
 */
export const anyDiskUsage = ['schedule.low-space-ratio=1', 'schedule.high-space-ratio=1']
export const oneReplica = { stores: 1, pdSettings: ['replication.max-replicas=1'] } as const

export const asFlags = (settings: readonly string[]): string[] => settings.flatMap(setting => ['--set', setting])
export const newCertificate = (folder: string): Promise<CertificateFiles> =>
  testCertificate(join(folder, 'certificates'), 'node')
/** Servers and clients share the certificate `node`. */
export const tlsFlags = (tls: CertificateFiles | undefined): string[] =>
  tls === undefined
    ? []
    : [
        '--ca-path',
        tls.caPath,
        '--cert-path',
        tls.certPath,
        '--key-path',
        tls.keyPath,
        '--set',
        'security.admin-cn=node',
      ]

/** The karst cluster under measurement. One that the benchmark has started ends with it, and its data is deleted. */
export class KarstCluster {
  readonly connection: Connection

  private constructor(
    readonly bench: Bench,
    readonly pd: readonly string[],
    readonly keyspace: number,
    readonly own?: { processes: ProcessCluster; tls: CertificateFiles | undefined; grpcAddress: string | undefined },
    timeoutMs?: number,
  ) {
    const limit = timeoutMs !== undefined && { timeoutMs }
    this.connection = openConnection({
      name: 'bench',
      log: noLog,
      pdAddresses: pd,
      keyspace,
      tls: commandTls(own?.tls),
      ...limit,
    })
    bench.teardown(() => this.connection.close())
  }

  /** Resolves when it accepts writes, and the first region has all its replicas. */
  static async start(bench: Bench, plan: ClusterPlan = {}): Promise<KarstCluster> {
    const cluster = await KarstCluster.prepare(bench, plan)
    cluster.launch()
    await cluster.ready()
    await cluster.replicated()
    return cluster
  }

  /** Launches nothing yet. */
  static async prepare(bench: Bench, plan: ClusterPlan = {}): Promise<KarstCluster> {
    const { name, settings = [], pdSettings = [], set = bench.options.set ?? [], hasGrpc = false, checkout } = plan
    const folder = newFolder(bench, name)
    const tls = plan.hasTls === true ? await newCertificate(folder) : undefined
    const grpcAddress = hasGrpc ? `127.0.0.1:${(await freePorts(1))[0]}` : undefined
    const ports = (address = '127.0.0.1:0'): string[] => [
      ...tlsFlags(tls),
      ...(hasGrpc ? ['--grpc-addr', address] : []),
    ]
    const processes = await ProcessCluster.prepare({
      stores: replicas,
      ...plan,
      folder,
      flags: [...ports(), ...asFlags([...settings, ...set])],
      pdFlags: [...ports(grpcAddress), ...asFlags(pdSettings)],
      environment: plan.environment?.(folder) ?? {},
      program: checkout && programOf(checkout),
      mapsSources: false,
    })
    bench.teardown(async () => {
      if (!bench.signal.aborted) await Promise.all(processes.nodes.map(node => processes.stop(node, stopMsMax)))
      await processes.close()
    })
    const keyspace = hasGrpc ? 0 : (plan.keyspace ?? bench.options.keyspace)
    return new KarstCluster(bench, processes.pdAddresses, keyspace, { processes, tls, grpcAddress }, plan.timeoutMs)
  }

  /** A cluster that others run. Only the benchmark's keys are deleted at the end. */
  static async at(bench: Bench, pd: readonly string[]): Promise<KarstCluster> {
    const cluster = new KarstCluster(bench, pd, bench.options.keyspace)
    await cluster.ready()
    bench.teardown(() => cluster.connection.client.raw.deleteRange({ all: true }))
    return cluster
  }

  get processes(): ProcessCluster {
    if (this.own === undefined) throw new BenchError('this needs a cluster that the benchmark starts; remove --pd')
    return this.own.processes
  }
  get client(): KarstClient {
    return this.connection.client
  }
  /** Of PD, and then of the stores. */
  get pids(): readonly number[] {
    return this.own?.processes.pids ?? []
  }
  get names(): readonly string[] {
    return this.processes.nodes.map(({ kind, index }) => `${kind} ${index}`)
  }
  get storePids(): readonly number[] {
    return this.processes.stores.flatMap(({ child }) => child?.pid ?? [])
  }

  launch(nodes = this.processes.nodes): void {
    for (const node of nodes) this.processes.launch(node)
  }

  /** @throws BenchError if a process has exited by itself */
  throwIfCrashed(): void {
    const crash = this.own?.processes.crashes[0]
    if (crash !== undefined) throw new BenchError(crash.text)
  }

  /** Waits for the first write. */
  async ready(): Promise<void> {
    let reason = ''
    for (const untilMs = performance.now() + readyMsMax; performance.now() < untilMs; await wait(this.bench, 50)) {
      try {
        return await this.client.raw.put('bench/ready', 'yes', { timeoutMs: probeTimeoutMs, retryUndetermined: true })
      } catch (error) {
        reason = String(error)
        this.throwIfCrashed()
      }
    }
    throw new BenchError(`karst accepted no write within ${readyMsMax / 1_000} s: ${reason}`)
  }

  /** Waits until the first region has all its replicas. */
  async replicated(wanted = Math.min(replicas, this.processes.stores.length)): Promise<void> {
    for (const untilMs = performance.now() + replicatedMsMax; ; await pause(100)) {
      const { voters } = await this.route('')
      if (voters.length >= wanted) return
      if (performance.now() > untilMs)
        throw new BenchError(`the region still has ${voters.length} of ${wanted} replicas`)
    }
  }

  /** Where the key's region is led, asked anew: leaders move. */
  route(key: string): Promise<LeaderRoute> {
    return this.routeOf(this.#engineKey(key))
  }

  /** As route, for an engine key. */
  async routeOf(key: Uint8Array): Promise<LeaderRoute> {
    const { pd } = this.connection
    let found = await pd.getRegion(key)
    // Clients find a leader before PD has heard of it.
    for (
      const untilMs = performance.now() + splitMsMax;
      !found?.leader && performance.now() < untilMs;
      await pause(50)
    ) {
      found = await pd.getRegion(key)
    }
    const leader = found?.leader
    if (!found || !leader) throw new BenchError('PD knows no leader for the key')
    const store = (await pd.getStores()).find(one => one.storeId === leader.storeId)
    if (!store) throw new BenchError(`PD does not know store ${leader.storeId}`)
    const { region } = found
    return {
      address: store.address,
      storeId: leader.storeId,
      context: { regionId: region.regionId, epoch: region.epoch, peerId: leader.peerId, timeoutMs: 10_000 },
      voters: region.peers.filter(peer => peer.role === 'voter').map(peer => peer.storeId),
    }
  }

  /** Cuts the region of the keys. They are user keys; a child is led where its parent is. */
  async split(keys: readonly string[]): Promise<void> {
    await this.#split(keys.map(key => this.#engineKey(key)))
  }

  /** Gives each of the first records a region. @returns their keys */
  async splitInto(regions: number): Promise<string[]> {
    const keys = Array.from({ length: regions }, (_, at) => keyOf(at))
    await this.split(keys.slice(1))
    return keys
  }

  /** As split, for keys of transactions. */
  async splitTxns(keys: readonly string[]): Promise<void> {
    await this.#split(keys.map(key => engineKeyOf(toTxnKey(this.keyspace, key))))
  }

  async #split(keys: readonly Uint8Array[]): Promise<void> {
    const batch = 100
    for (let at = 0; at < keys.length; at += batch) {
      const some = keys.slice(at, at + batch)
      const { address, context } = await this.routeOf(some[0]!)
      const request = { context, keys: some }
      const answer = await this.connection.channel(address).call('SplitRegion', request, { timeoutMs: splitMsMax })
      if (!answer.answered) throw new BenchError(`split: ${answer.failure.kind} ${answer.failure.reason}`)
      if (!answer.result.ok) throw new BenchError(`split: ${answer.result.error.kind}`)
      await this.#known(some)
    }
  }

  /**
   * The stores lead the regions of these keys in turn, whereas PD tolerates a difference. Transfers that PD has begun meanwhile would undo
   * that, so it is repeated until they have ended, for at most `dealsMax` seconds.
   */
  async dealLeaders(keys: readonly string[], mode: 'raw' | 'txn' = 'raw'): Promise<void> {
    for (let deals = 0; deals < dealsMax; deals++, await pause(1_000)) {
      const isPdIdle = (await this.runningOperators()) === 0
      if (!(await this.dealLeadersOnce(keys, mode, 16)) && isPdIdle) return
    }
    this.bench.caveats.add(`PD still moved leaders after ${dealsMax} s, so the stores may lead unequal shares`)
  }

  /** @param lanes  the transfers at a time @returns whether a leader had to move */
  async dealLeadersOnce(keys: readonly string[], mode: 'raw' | 'txn', lanes: number): Promise<boolean> {
    let hasMoved = false
    await inParallel(keys.length, lanes, async at => {
      const key = mode === 'raw' ? this.#engineKey(keys[at]!) : engineKeyOf(toTxnKey(this.keyspace, keys[at]!))
      if (await this.moveLeader(key, voters => voters[at % voters.length]!)) hasMoved = true
    })
    return hasMoved
  }

  async runningOperators(): Promise<number> {
    const operators = await this.connection.pd.getOperators([])
    return operators.filter(({ status }) => status === 'running' || status === 'waiting').length
  }

  /**
   * Transfers the leader of an engine key's region to one of its voters, and waits until PD has heard of that.
   * @returns false if that voter was the leader already
   */
  async moveLeader(key: Uint8Array, choose: (voters: readonly StoreId[]) => StoreId): Promise<boolean> {
    const untilMs = performance.now() + spreadMsMax
    for (let tries = 0; ; tries++, await pause(100)) {
      const { address, storeId, context, voters } = await this.routeOf(key)
      const toStoreId = choose(voters)
      if (storeId === toStoreId) return tries > 0
      if (performance.now() > untilMs)
        throw new BenchError(`store ${toStoreId} did not become the leader of region ${context.regionId}`)
      await this.connection.channel(address).call('TransferLeader', { context, toStoreId }, context)
    }
  }

  /** Waits until PD has balanced the leaders. */
  async leadersSpread(): Promise<void> {
    for (const untilMs = performance.now() + spreadMsMax; ; await pause(500)) {
      const leaders = (await this.connection.pd.getScheduling()).stores.map(store => store.leaders)
      const most = Math.max(...leaders)
      if (most - Math.min(...leaders) <= Math.max(defaultScheduleConfig.tolerantRegions, most / 20)) return
      if (performance.now() > untilMs) throw new BenchError(`the stores still lead ${leaders.join(', ')} regions`)
    }
  }

  /** PD hears of new regions with their first heartbeats. */
  async #known(keys: readonly Uint8Array[]): Promise<void> {
    const until = performance.now() + splitMsMax
    await inParallel(keys.length, 32, async at => {
      const key = keys[at]!
      while (!equalBytes((await this.connection.pd.getRegion(key))?.region.startKey ?? emptyBytes, key)) {
        if (performance.now() > until) throw new BenchError(`PD has no region for key ${toHex(key)}`)
        await pause(50)
      }
    })
  }

  #engineKey(key: string): Uint8Array {
    return engineKeyOf(wireKeyOfText(this.keyspace, key))
  }

  async schedule(action: 'pause' | 'resume', ...schedulers: readonly string[]): Promise<void> {
    for (const scheduler of schedulers) await this.connection.pd.changeScheduling({ action, scheduler })
  }

  async writeEach(keys: readonly string[]): Promise<void> {
    await inParallel(keys.length, 1_000, at =>
      this.client.raw.put(keys[at]!, 'value', { timeoutMs: 60_000, retryUndetermined: true }),
    )
  }

  /** Runs a command of the servers' `karst` on this cluster. @returns its output */
  command(args: readonly string[]): Promise<string> {
    return run(
      process.execPath,
      [this.processes.program, ...args, '--pd', this.pd.join()],
      commandSecondsMax,
      this.bench.signal,
    )
  }

  /** Kills all processes, starts them, and waits for the first write. */
  async restart(): Promise<void> {
    await this.processes.stopAll()
    this.launch()
    await this.ready()
  }

  /** Kills the process if it runs, and starts it. */
  async relaunch(node: NodeProcess): Promise<void> {
    await this.processes.kill(node)
    this.processes.launch(node)
    await untilReady(node)
  }

  /** A rolling restart with SIGTERM. */
  async restartInTurn(nodes = this.processes.nodes): Promise<void> {
    for (const node of nodes) {
      if ((await this.processes.stop(node)) !== 0)
        throw new BenchError(`${node.kind} ${node.index} did not stop cleanly:\n${this.processes.tail(node)}`)
      await this.relaunch(node)
    }
  }

  processAt(address: string): NodeProcess {
    const node = this.processes.stores.find(one => one.address === address)
    if (!node) throw new BenchError(`none of the benchmark's stores listens at ${address}`)
    return node
  }

  async storeOf({ address }: NodeProcess): Promise<Awaited<ReturnType<PdClient['getStores']>>[number]> {
    return (await this.connection.pd.getStores()).find(store => store.address === address)!
  }

  async replicasOn({ address }: NodeProcess): Promise<readonly PeerInfo[]> {
    for (let tries = 0; tries < 10; tries++, await pause(500)) {
      const call = await this.connection
        .channel(address)
        .call('ListPeers', { regionId: regionId(0) }, { timeoutMs: 30_000 })
      if (call.answered && call.result.ok) return call.result.value.peers
    }
    throw new BenchError(`the store at ${address} does not list its replicas`)
  }

  /** The sum of a metric over the live stores. @param name  after `karst_` @throws BenchError if a store lacks it */
  async sumOf(name: string): Promise<number> {
    const pages = await Promise.all(this.processes.stores.filter(isAlive).map(metricsOf))
    const total = sumOf(pages.map(page => page(name)))
    if (Number.isNaN(total)) throw new BenchError(`a store does not report karst_${name}`)
    return total
  }

  /** The elections that the stores have won since they started. */
  elections(): Promise<number> {
    return this.sumOf('raft_elections_total')
  }
}

/** As a load balancer or a rolling restart asks it. @throws BenchError */
export async function untilReady(node: NodeProcess): Promise<void> {
  for (const untilMs = performance.now() + readyMsMax; performance.now() < untilMs; await pause(100)) {
    if (await isReady(node)) return
  }
  throw new BenchError(`${node.kind} ${node.index} is not ready ${readyMsMax / 1_000} s after its restart`)
}

/** A page of metrics. It takes a name without `karst_`, and returns NaN for a metric that is absent. */
export type Metrics = (name: string, label?: string) => number

/** @throws if the scrape fails */
export async function metricsOf({ statusAddress }: { readonly statusAddress: string }): Promise<Metrics> {
  const page = await fetchPage(statusAddress, '/metrics', undefined)
  return (name, label = '') => metric(page, `karst_${name}`, label) ?? NaN
}

/** @returns 0 if the node does not report the metric yet */
export const figureOf = async (node: NodeProcess, name: string): Promise<number> => (await metricsOf(node))(name) || 0
