/** Like rig.ts, for the light load. The stores have no cap, so each rate comes with the CPU time that the leader has used for it. */
import { electionsOf } from '../harness/memory-watch.js'
import { cpuSeconds, pause } from '../harness/processes.js'
import type { ScaleOutOptions } from '../scale-out/run.js'
import type { KarstCluster } from '../systems/karst-cluster.js'
import { keyOf } from '../workloads/workloads.js'
import { Loader } from './loader.js'
import { rateOf, slotMs, timeoutMs, type Capacity, type ClientName, type Round } from './measures.js'
import { offer, openCluster } from './rig.js'
import type { OverloadRow } from './rows.js'

/** Two full messages on each connection. With fewer, smaller batches would understate the capacity. */
const inFlight = 1_024
const capacitySeconds = { leadIn: 0.5, measured: 2 }
/** At four times the capacity and a limit of 3 s, even a store without admission finishes calls in time for the first 4 s. */
const leadInSeconds = 5

export class LightRig {
  readonly #row: OverloadRow
  readonly #options: ScaleOutOptions
  readonly #program: string
  readonly #cluster: KarstCluster
  /** By keyspace. The first sends the flood. */
  readonly #loaders: Loader[] = []
  #leaderPid = 0

  private constructor(row: OverloadRow, options: ScaleOutOptions, program: string, cluster: KarstCluster) {
    this.#row = row
    this.#options = options
    this.#program = program
    this.#cluster = cluster
  }

  /** Starts the processes. Call `prepare` next, and `close` in any case. */
  static async open(row: OverloadRow, options: ScaleOutOptions, program: string): Promise<LightRig> {
    return new LightRig(row, options, program, (await openCluster(row, options)).cluster)
  }

  /** Loads the data, and warms the stores up. */
  async prepare(): Promise<void> {
    const cluster = this.#cluster
    const { pd } = cluster.connection
    const { records, valueBytes, scanRows, warmUp } = this.#options
    await cluster.replicated('')
    for (const scheduler of ['balance-hot-region', 'balance-leader'] as const)
      await pd.changeScheduling({ action: 'pause', scheduler })
    const { address, storeId, context } = await cluster.route(keyOf(0), keyOf(records))
    const { labels } = (await pd.getStores()).find(store => store.storeId === storeId)!
    const { regionId, peerId, epoch } = context
    const route = { clusterId: String(pd.clusterId), regionId, peerId, storeId, ...epoch }
    this.#leaderPid = cluster.processAt(address).child!.pid!
    for (const keyspace of [0, 1]) {
      const plan = { row: this.#row.name, keyspace, records, valueBytes, scanRows, timeoutMs, slotMs }
      const filler = new Loader({ ...plan, address: cluster.pd[0]! })
      await filler.run({ kind: 'fill' }).finally(() => filler.close())
      this.#loaders.push(new Loader({ ...plan, address: labels['karst-grpc']!, route }, this.#program))
    }
    await Promise.all(this.#loaders.map(loader => loader.run({ kind: 'closed', inFlight, seconds: warmUp })))
  }

  /** The leader's CPU seconds a second between two times, in seconds from now. */
  async #cores(from: number, to: number): Promise<number> {
    await pause(1_000 * from)
    const fromMs = performance.now()
    const before = cpuSeconds(this.#leaderPid)
    await pause(1_000 * (to - from))
    return (1_000 * (cpuSeconds(this.#leaderPid) - before)) / (performance.now() - fromMs)
  }

  async capacity(): Promise<Capacity> {
    const { leadIn, measured } = capacitySeconds
    const seconds = leadIn + measured
    const [account, cores] = await Promise.all([
      this.#loaders[0]!.run({ kind: 'closed', inFlight, seconds }),
      this.#cores(leadIn, seconds),
    ])
    return { perSecond: rateOf(account, leadIn, seconds), cores }
  }

  async overload(_client: ClientName, capacity: number, seconds: number): Promise<Omit<Round, 'capacities'>> {
    const before = await electionsOf(this.#cluster)
    const [offered, overloadCores] = await Promise.all([
      offer(this.#loaders[0]!, this.#loaders[1]!, capacity, leadInSeconds + seconds),
      this.#cores(leadInSeconds, leadInSeconds + seconds),
    ])
    return { ...offered, leadInSeconds, overloadCores, elections: (await electionsOf(this.#cluster)) - before }
  }

  /** Makes the step that is running reject. */
  stopLoad(): void {
    for (const loader of this.#loaders) loader.close()
  }

  async close(): Promise<void> {
    this.stopLoad()
    await this.#cluster.stop()
  }
}
