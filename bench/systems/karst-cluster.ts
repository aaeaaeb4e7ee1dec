import { join } from 'node:path'
import { engineKeyOf, wireKeyOfText } from '../../src/rawkv/codec.js'
import { toTxnKey } from '../../src/client/txn/keys.js'
import { emptyBytes, equalBytes, toHex } from '../../src/common/encoding/bytes.js'
import type { StoreId } from '../../src/common/ids.js'
import { regionCovers } from '../../src/common/cluster/region.js'
import { defaultScheduleConfig } from '../../src/pd/core/schedule/config.js'
import { ProcessCluster, type NodeProcess } from '../../src/verify/process-cluster.js'
import type { RequestContext } from '../../src/wire/messages.js'
import { openConnection, type Connection } from '../../src/client/connect/connection.js'
import { commandTls } from '../../src/security/command-tls.js'
import { TestAuthority, type CertificateFiles } from '../../src/security/test-authority.js'
import { noLog } from '../../src/runtime/process/logging.js'
import { BenchError, metric } from '../harness/figures.js'
import { inParallel, pause, temporaryFolder } from '../harness/processes.js'

export interface LeaderRoute {
  readonly address: string
  readonly storeId: number
  readonly context: RequestContext
  /** Does the region hold all keys asked for? */
  readonly coversAll: boolean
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
const ownStores = 3

export interface KarstOptions {
  /** Addresses of a cluster that runs already; empty: three stores and PD of our own in `folder`. */
  readonly pd: readonly string[]
  readonly folder: string
  readonly keyspace: number
  readonly environment?: Readonly<Record<string, string>>
  /** `bin/karst.mjs` of another checkout: a version to compare with. */
  readonly program?: string | undefined
  /** The Node.js binary of the servers. Default: that of this process. */
  readonly runtime?: string | undefined
  /** The size of a cluster that the benchmark starts. Default: one PD member and three stores. */
  readonly members?: number
  readonly stores?: number
  /** Extra flags of the stores of our own. */
  readonly flags?: readonly string[]
  readonly pdFlags?: readonly string[]
  /** The client certificate. Default: the command's. */
  readonly tls?: CertificateFiles
  /** The time limit of the client's operations and of requests to PD. Default 10 s. */
  readonly timeoutMs?: number
}

/** The same cluster with mutual TLS. Its nodes and clients share one certificate, which is kept in its folder. */
export function withTls<Options extends KarstOptions>(options: Options): Options {
  const tls = new TestAuthority(join(options.folder, 'certificates')).create().issue('node')
  const flags = ['--ca-path', tls.caPath, '--cert-path', tls.certPath, '--key-path', tls.keyPath]
  return {
    ...options,
    tls,
    flags: [...(options.flags ?? []), ...flags],
    pdFlags: [...(options.pdFlags ?? []), ...flags],
  }
}

/** For figures about memory and disks, which a machine with more memory would change. */
export const smallCache: readonly string[] = ['--set', 'storage.block-cache.capacity=64MiB']

/** The karst cluster under measurement: one of ours, or one that others run. */
export class KarstCluster {
  #data: { remove(): void } | undefined

  private constructor(
    readonly pd: readonly string[],
    readonly keyspace: number,
    readonly processes: ProcessCluster | undefined,
    readonly connection: Connection,
  ) {
    if (processes) this.#data = temporaryFolder(processes.folder)
  }

  /** Ready for writes when it resolves; rejects with BenchError when it does not get there. */
  static async open(options: KarstOptions): Promise<KarstCluster> {
    const { folder, keyspace, environment = {}, program, runtime, flags = [], pdFlags = [] } = options
    const isOwn = options.pd.length === 0
    const { members = 1, stores = ownStores } = options
    const own = { folder, members, stores, environment, program, runtime, flags, pdFlags, mapsSources: false }
    const processes = isOwn ? await ProcessCluster.start(own) : undefined
    const pd = processes ? processes.pdAddresses : options.pd
    let connection: Connection
    try {
      connection = openConnection({
        name: 'bench',
        log: noLog,
        pdAddresses: pd,
        keyspace,
        tls: commandTls(options.tls),
        ...(options.timeoutMs !== undefined && { timeoutMs: options.timeoutMs }),
      })
    } catch (error) {
      await processes?.close()
      if (processes) temporaryFolder(folder).remove()
      throw error
    }
    const cluster = new KarstCluster(pd, keyspace, processes, connection)
    try {
      await cluster.ready()
    } catch (error) {
      await cluster.stop({ isUnused: true })
      throw error
    }
    return cluster
  }

  get pids(): readonly number[] {
    return this.processes?.pids ?? []
  }

  /** Waits for the first write. @returns milliseconds it took from now on */
  async ready(withinMs = readyMsMax): Promise<number> {
    const started = performance.now()
    let reason = ''
    while (performance.now() - started < withinMs) {
      try {
        await this.connection.client.raw.put('bench/ready', 'yes', {
          timeoutMs: probeTimeoutMs,
          retryUndetermined: true,
        })
        return performance.now() - started
      } catch (error) {
        reason = String(error)
        const dead = this.processes?.dead[0]
        if (dead)
          throw new BenchError(
            `${dead.kind} ${dead.index} exited; last lines of its log:\n${this.processes?.tail(dead) ?? ''}`,
          )
      }
      await pause(50)
    }
    throw new BenchError(`karst accepted no write within ${withinMs / 1_000} s: ${reason}`)
  }

  /**
   * Waits until the region of a key is on all three stores of ours: before that a put is on fewer disks than etcd's.
   * @returns milliseconds it took from now on
   */
  async replicated(key: string): Promise<number> {
    const started = performance.now()
    for (;;) {
      const {
        voters: { length: voters },
      } = await this.route(key, key)
      if (voters >= ownStores || this.processes === undefined) return performance.now() - started
      if (performance.now() - started > replicatedMsMax)
        throw new BenchError(`the region still has ${voters} of ${ownStores} replicas`)
      await pause(100)
    }
  }

  /** Where the region of `first` is led, asked anew: leaders move. */
  route(first: string, last: string): Promise<LeaderRoute> {
    return this.routeOf(this.#engineKey(first), this.#engineKey(last))
  }

  /** As route, for engine keys. */
  async routeOf(first: Uint8Array, last: Uint8Array): Promise<LeaderRoute> {
    const { pd } = this.connection
    let found = await pd.getRegion(first)
    // Clients find a leader before PD has heard of it.
    for (
      const untilMs = performance.now() + splitMsMax;
      !found?.leader && performance.now() < untilMs;
      await pause(50)
    ) {
      found = await pd.getRegion(first)
    }
    const leader = found?.leader
    if (!found || !leader) throw new BenchError('PD knows no leader for the keys')
    const store = (await pd.getStores()).find(one => one.storeId === leader.storeId)
    if (!store) throw new BenchError(`PD does not know store ${leader.storeId}`)
    const { region } = found
    return {
      address: store.address,
      storeId: leader.storeId,
      context: { regionId: region.regionId, epoch: region.epoch, peerId: leader.peerId, timeoutMs: 10_000 },
      voters: region.peers.filter(peer => peer.role === 'voter').map(peer => peer.storeId),
      coversAll: regionCovers(region, first, last),
    }
  }

  /** Cuts the region of the keys. They are user keys; a child is led where its parent is. */
  async split(keys: readonly string[]): Promise<void> {
    await this.#split(keys.map(key => this.#engineKey(key)))
  }

  /** As split, for keys of transactions. */
  async splitTxns(keys: readonly string[]): Promise<void> {
    await this.#split(keys.map(key => engineKeyOf(toTxnKey(this.keyspace, key))))
  }

  async #split(keys: readonly Uint8Array[]): Promise<void> {
    const batch = 100
    for (let at = 0; at < keys.length; at += batch) {
      const some = keys.slice(at, at + batch)
      const { address, context } = await this.routeOf(some[0]!, some[0]!)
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
      // The first release does not list its operators.
      const isPdIdle = (await this.runningOperators().catch(() => 0)) === 0
      if (!(await this.dealLeadersOnce(keys, mode, 16)) && isPdIdle) return
    }
    process.stderr.write(`karst: PD still moves leaders after ${dealsMax} s, so the stores may lead unequal shares\n`)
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
      const { address, storeId, context, voters } = await this.routeOf(key, key)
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

  /** SIGKILL of all, start of all. @returns ms from the first start to the first write */
  async restart(): Promise<number> {
    const { processes } = this
    if (!processes) throw new BenchError('only a cluster that the benchmark started can be restarted')
    await processes.stopAll()
    const started = performance.now()
    for (const node of [processes.pd, ...processes.stores]) processes.launch(node)
    await this.ready()
    return performance.now() - started
  }

  async relaunch(node: NodeProcess): Promise<void> {
    await this.processes?.kill(node)
    this.processes?.launch(node)
    await untilReady(node)
  }

  named(): { readonly name: string; readonly pid: number }[] {
    const { processes } = this
    return processes
      ? [processes.pd, ...processes.stores].map(node => ({
          name: `${node.kind} ${node.index}`,
          pid: node.child?.pid ?? 0,
        }))
      : []
  }

  /** The process of a store of ours. */
  processAt(address: string): NodeProcess {
    const node = this.processes?.stores.find(one => one.address === address)
    if (!node) throw new BenchError(`none of the benchmark's stores listens at ${address}`)
    return node
  }

  /** Ends processes that are ours and removes their data; of a cluster of others only our keys go. */
  async stop({ isUnused = false } = {}): Promise<void> {
    const { processes } = this
    if (processes === undefined && !isUnused) await this.connection.client.raw.deleteRange({ prefix: '' })
    this.connection.close()
    if (processes === undefined) return
    await Promise.all([...processes.stores, processes.pd].map(node => processes.stop(node, stopMsMax)))
    await processes.close()
    this.#data?.remove()
  }
}

/** As a load balancer or a rolling restart asks it. @throws BenchError */
export async function untilReady(node: NodeProcess): Promise<void> {
  for (const untilMs = performance.now() + readyMsMax; performance.now() < untilMs; await pause(100)) {
    if (
      await fetch(`http://${node.statusAddress}/ready`, { signal: AbortSignal.timeout(1_000) }).then(
        answer => answer.ok,
        () => false,
      )
    )
      return
  }
  throw new BenchError(`${node.kind} ${node.index} is not ready ${readyMsMax / 1_000} s after its restart`)
}

/**
 * @param name  of a metric without labels, after `karst_`
 * @returns 0 if the node does not report it yet
 * @throws if the scrape fails
 */
export async function figureOf({ statusAddress }: NodeProcess, name: string): Promise<number> {
  const response = await fetch(`http://${statusAddress}/metrics`)
  const text = await response.text()
  if (!response.ok) throw new BenchError(`${statusAddress}/metrics responded with status ${response.status}`)
  return metric(text, `karst_${name}`, '') ?? 0
}
