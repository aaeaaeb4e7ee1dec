/** One workload's cluster with its load programs, and the steps of a round on it. */
import { once } from 'node:events'
import { connect } from 'node:http2'
import { join, resolve } from 'node:path'
import { freePorts } from '../../src/verify/free-ports.js'
import { electionsOf } from '../harness/memory-watch.js'
import { programOf } from '../harness/options.js'
import { machineTicks, pinToCores, type CpuCaps } from '../scale-out/cpu-caps.js'
import { patientElections, type ScaleOutOptions } from '../scale-out/run.js'
import { KarstCluster } from '../systems/karst-cluster.js'
import { keyOf } from '../workloads/workloads.js'
import { Loader, type Account } from './loader.js'
import { factors, rateOf, slotMs, timeoutMs, type Capacity, type ClientName, type Round } from './measures.js'
import type { OverloadRow } from './rows.js'

/** The longest recovery that passes, and two seconds that show it. */
const afterwardsSeconds = 7
/** A closed loop is measured after its lead-in, which is longer if the stores were idle or served the other client. */
const capacitySeconds = { leadIn: 2, coldLeadIn: 5, measured: 4 }

/** Part of the warm-up runs under this multiple of the cap, so that requests queue, and the stores compile the code for that. */
const warmUpCapFactor = 5
/** A store stops its push-down workers after an idle minute. Starting them again under the cap would take longer than a measurement. */
const idleMsMax = 50_000

export interface RigPlan {
  readonly row: OverloadRow
  readonly clients: readonly ClientName[]
  readonly options: ScaleOutOptions
  readonly caps: CpuCaps
  /** The path of client-go's load program, if that client runs. */
  readonly goProgram: string | undefined
  /** Spreads the stores of several clusters over the cores. */
  readonly firstCore: number
}

/**
 * Each workload has its own cluster for the whole run. Its stores then keep one cap, and the code that they have compiled for that
 * workload, which would take them minutes under the cap. The clients take turns on it.
 */
export class Rig {
  readonly #plan: RigPlan
  readonly #cluster: KarstCluster
  readonly #storePids: readonly number[]
  readonly #floods: ReadonlyMap<ClientName, Loader>
  readonly #neighbour: Loader
  #elections = 0
  #usedAtMs = performance.now()

  private constructor(plan: RigPlan, cluster: KarstCluster, grpcAddress: string) {
    const { records, valueBytes, scanRows } = plan.options
    const load = {
      row: plan.row.name,
      address: cluster.pd[0]!,
      keyspace: 0,
      records,
      valueBytes,
      scanRows,
      timeoutMs,
      slotMs,
    }
    this.#plan = plan
    this.#cluster = cluster
    this.#storePids = cluster.named().flatMap(({ name, pid }) => (name.startsWith('store') ? [pid] : []))
    this.#floods = new Map(
      plan.clients.map(client => [
        client,
        client === 'Go' ? new Loader({ ...load, address: grpcAddress }, plan.goProgram) : new Loader(load),
      ]),
    )
    this.#neighbour = new Loader({ ...load, keyspace: 1 })
  }

  /** Starts the processes. Call `prepare` next, and `close` in any case. */
  static async open(plan: RigPlan): Promise<Rig> {
    const { cluster, grpcAddress } = await openCluster(plan.row, plan.options)
    return new Rig(plan, cluster, grpcAddress)
  }

  /** Loads the data, warms the stores up, and caps them. */
  async prepare(): Promise<void> {
    const { row, options, goProgram, firstCore } = this.#plan
    const [cluster, neighbour] = [this.#cluster, this.#neighbour]
    await cluster.replicated('')
    await cluster.connection.pd.changeScheduling({ action: 'pause', scheduler: 'balance-hot-region' })
    if (row.name === 'txn') {
      // The fourth region holds the second keyspace. The other workloads have one region for both keyspaces.
      const boundaries = [keyOf(Math.floor(options.records / 3)), keyOf(Math.floor((2 * options.records) / 3)), 'v']
      await cluster.splitTxns(boundaries)
      await cluster.dealLeaders([keyOf(0), ...boundaries], 'txn')
    }
    if (goProgram !== undefined) await loadGateways(cluster)
    await neighbour.run({ kind: 'fill' })
    // Compiling takes seconds of CPU time, which would be minutes under the cap.
    for (const flood of this.#floods.values()) await flood.run({ kind: 'fill' })
    await this.#newElections()
    for (const factor of [undefined, warmUpCapFactor]) {
      this.#cap(factor)
      for (const flood of this.#floods.values()) {
        await Promise.all([
          flood.run({ kind: 'closed', inFlight: row.inFlight, seconds: options.warmUp }),
          neighbour.run({ kind: 'closed', inFlight: 2, seconds: options.warmUp }),
        ])
      }
    }
    pinToCores(this.#storePids, firstCore)
    this.#cap(1)
  }

  /** @param factor  a multiple of the row's cap; undefined lifts it */
  #cap(factor: number | undefined): void {
    const { row, options, caps } = this.#plan
    const share = factor === undefined ? undefined : factor * (options.storeCpu ?? row.storeCpu)
    // Under a cap on all threads, one job of V8's compiler stops the event loop for seconds. But scans run on other threads.
    caps.set(this.#storePids, share, row.name !== 'scan')
  }

  /** The elections since the last call. The caps are lifted for it, because a page of metrics would stall a capped store. */
  async #newElections(): Promise<number> {
    const before = this.#elections
    this.#cap(undefined)
    this.#elections = await electionsOf(this.#cluster)
    this.#cap(1)
    return this.#elections - before
  }

  /** @returns the operations a second that a closed loop finishes in time */
  async capacity(client: ClientName, isCold: boolean): Promise<Capacity> {
    const from = isCold ? capacitySeconds.coldLeadIn : capacitySeconds.leadIn
    const seconds = from + capacitySeconds.measured
    const { row, options } = this.#plan
    const closed = (length: number): Promise<Account> =>
      this.#floods.get(client)!.run({ kind: 'closed', inFlight: row.inFlight, seconds: length })
    if (isCold && row.name === 'scan' && performance.now() - this.#usedAtMs > idleMsMax) {
      this.#cap(warmUpCapFactor)
      await closed(options.warmUp)
      this.#cap(1)
    }
    const account = await closed(seconds)
    this.#usedAtMs = performance.now()
    return { perSecond: rateOf(account, from, seconds) }
  }

  async overload(client: ClientName, capacity: number, seconds: number): Promise<Omit<Round, 'capacities'>> {
    const offered = await offer(this.#floods.get(client)!, this.#neighbour, capacity, seconds)
    return { ...offered, elections: await this.#newElections() }
  }

  /** Makes the step that is running reject. */
  stopLoad(): void {
    for (const loader of [...this.#floods.values(), this.#neighbour]) loader.close()
  }

  async close(): Promise<void> {
    this.stopLoad()
    this.#cap(undefined)
    await this.#cluster.stop()
  }
}

/** @returns also PD's gRPC address */
export async function openCluster(
  row: OverloadRow,
  options: ScaleOutOptions,
): Promise<{ cluster: KarstCluster; grpcAddress: string }> {
  const { set = [], vs, dir } = options
  const grpcAddress = `127.0.0.1:${(await freePorts(1))[0]}`
  // Splitting and moving hot regions would change the capacity during a round.
  const settings = [patientElections, 'split.qps-threshold=100000000', ...set]
  const cluster = await KarstCluster.open({
    pd: [],
    folder: join(resolve(dir), `karst-${process.pid}-${row.name}`),
    keyspace: 0,
    program: vs === undefined ? undefined : programOf(vs),
    flags: ['--grpc-addr', '127.0.0.1:0', ...settings.flatMap(setting => ['--set', setting])],
    pdFlags: ['--grpc-addr', grpcAddress],
  })
  return { cluster, grpcAddress }
}

/** Runs the open loops of a round. */
export async function offer(
  loader: Loader,
  second: Loader,
  capacity: number,
  seconds: number,
): Promise<Omit<Round, 'capacities' | 'elections'>> {
  const [ticksBefore, cpuBefore] = [machineTicks(), loader.cpuSeconds]
  const phases = [
    { perSecond: factors.overload * capacity, seconds },
    { perSecond: factors.afterwards * capacity, seconds: afterwardsSeconds },
  ]
  const [flood, neighbour] = await Promise.all([
    loader.run({ kind: 'open', phases }),
    second.run({ kind: 'open', phases: [{ perSecond: factors.neighbour * capacity, seconds }] }),
  ])
  const ticks = machineTicks()
  return {
    plannedCapacity: capacity,
    overloadSeconds: seconds,
    flood,
    neighbour,
    loadCpuSeconds: loader.cpuSeconds - cpuBefore,
    machineIdle: (ticks.idle - ticksBefore.idle) / (ticks.all - ticksBefore.all),
  }
}

/** A store loads its gRPC services at the first call. client-go calls a follower only under overload, when the cap makes that take 10 s. */
async function loadGateways({ connection: { pd } }: KarstCluster): Promise<void> {
  for (const { labels } of await pd.getStores()) {
    const session = connect(`http://${labels['karst-grpc']}`)
    const headers = { ':method': 'POST', ':path': '/grpc.health.v1.Health/Check', 'content-type': 'application/grpc' }
    const emptyMessage = new Uint8Array(5)
    await once(session.request(headers).end(emptyMessage).resume(), 'close')
    session.close()
  }
}
