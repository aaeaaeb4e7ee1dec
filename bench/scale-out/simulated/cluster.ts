import type { KarstClient } from '../../../src/client/client.js'
import type { Env, Network } from '../../../src/common/env.js'
import { storeLimitMax } from '../../../src/pd/core/schedule/config.js'
import type { StoreAssembly } from '../../../src/server/store/store-assembly.js'
import { connectFrom } from '../../../src/sim/cluster/connect-from.js'
import { pdMembers } from '../../../src/sim/cluster/pd-host.js'
import { drive } from '../../../src/sim/drive.js'
import { calmLinks, Links } from '../../../src/sim/links.js'
import { SimRandom } from '../../../src/sim/random.js'
import { Scheduler } from '../../../src/sim/scheduler.js'
import type { SimEnv, SimWorld } from '../../../src/sim/sim-env.js'
import { SimNetwork } from '../../../src/sim/sim-network.js'
import { Trace } from '../../../src/sim/trace.js'
import type { StoreConfig } from '../../../src/store/api.js'
import { BenchError } from '../../harness/figures.js'
import type { Charges } from './charges.js'
import { addressOf, clientPrefix, startMember, startStore } from './servers.js'
import { VirtualCore } from './virtual-core.js'

export interface ClusterPlan {
  readonly stores: number
  readonly clients: number
  readonly config: StoreConfig
  readonly charges: Charges
  readonly keyspace: number
  readonly seed: number
}

export interface Client {
  readonly core: VirtualCore
  readonly env: Env
  readonly client: KarstClient
}

/**
 * Clients take no CPU time, and send their batches once an iteration. Their number is fixed, so a store gets batches of the same size in
 * every cluster. Transactions need more clients: with over 1,024 commits in its background, a client makes its callers wait for them.
 */
export const clientPlan = { raw: 3, txn: 6, iterationMs: 1 }
/** The stores are dealt to this many. */
export const nodes = 3
/** One way, with an exponential part. */
const linkDelays = { delayMinMs: 0.05, delayMeanMs: 0.05 }
const firstPort = 20_160
/** These only shorten the placement. Nothing moves during a measurement. */
const quickMoves = {
  store: { snapshotConcurrencyMax: 64 },
  pd: { storeLimit: storeLimitMax, maxPendingPeers: 256, cooldownMs: 2_000 },
}
/** No step of the benchmark takes this long in virtual time, unless the cluster is stuck. */
const stepMsMax = 120_000

/** Three PD members, stores and clients in the simulator, without faults or oracles. */
export class SimulatedCluster implements SimWorld {
  readonly random: SimRandom
  readonly scheduler: Scheduler
  readonly trace = new Trace(undefined)
  readonly members: VirtualCore[] = []
  readonly stores: { readonly core: VirtualCore; readonly assembly: StoreAssembly }[] = []
  readonly clients: Client[] = []
  /** The timestamps that have been requested from PD. */
  timestamps = 0
  readonly #network: SimNetwork
  readonly #signal: AbortSignal
  #failure: Error | undefined

  constructor(
    readonly plan: ClusterPlan,
    signal: AbortSignal,
  ) {
    this.#signal = signal
    this.random = new SimRandom(plan.seed, 'scale-out')
    this.scheduler = new Scheduler(this.random.fork('scheduler'))
    const links = new Links(this.random.fork('links'))
    links.quality = { ...calmLinks, ...linkDelays }
    this.#network = new SimNetwork(links, this.random.fork('network'))
  }

  /** The stores start over one period of their heartbeats, so that any window has its share of their periodic work. */
  async start(): Promise<void> {
    const { stores, keyspace } = this.plan
    const members = pdMembers(3)
    const pdAddresses = members.map(member => addressOf(member.clientUrls[0]!))
    const config = { ...this.plan.config, ...quickMoves.store }
    const onFatal = (error: Error): void => {
      this.#failure ??= error
    }
    const onTimestamps = (count: number): void => {
      this.timestamps += count
    }
    for (const own of members) {
      const core = this.#machine(own.name)
      this.members.push(core)
      await this.complete(() => startMember(core, { own, members, config: quickMoves.pd, onTimestamps, onFatal }))
    }
    for (let at = 0; at < stores; at++) {
      const core = this.#machine(`store-${at + 1}`)
      const plan = { node: `node-${at % nodes}`, port: firstPort + at, pdAddresses, config, onFatal }
      this.stores.push({ core, assembly: await this.complete(() => startStore(core, plan)) })
      await this.advance((2 * this.random.float() * config.storeHeartbeatMs) / stores)
    }
    for (let at = 0; at < this.plan.clients; at++) {
      const core = this.#machine(`${clientPrefix}${at + 1}`, clientPlan.iterationMs)
      const env = core.start()
      this.clients.push({ core, env, client: connectFrom(env, pdAddresses, { keyspace, pdTimeoutMs: 10_000 }) })
    }
  }

  /** Lets virtual time pass. */
  advance(ms: number): Promise<void> {
    return this.#drive(ms, () => false)
  }

  /** Starts `work` inside the simulation, which runs until it is done. */
  async complete<T>(work: () => Promise<T>): Promise<T> {
    const results: T[] = []
    this.scheduler.after(0, () => {
      work().then(
        result => results.push(result),
        (error: Error) => (this.#failure ??= error),
      )
    })
    await this.#drive(stepMsMax, () => results.length > 0)
    if (results.length === 0) throw new BenchError(`the simulated cluster was stuck for ${stepMsMax / 1_000} s`)
    return results[0]!
  }

  async #drive(ms: number, isDone: () => boolean): Promise<void> {
    await drive({
      scheduler: this.scheduler,
      until: this.scheduler.now + ms,
      hasPromises: true,
      afterEvent: () => {},
      isOver: () => isDone() || this.#failure !== undefined || this.#signal.aborted,
    })
    this.#signal.throwIfAborted()
    if (this.#failure !== undefined) throw this.#failure
  }

  #machine(name: string, iterationMsMin = 0): VirtualCore {
    const core = new VirtualCore(this, name, this.plan.charges, iterationMsMin)
    this.#network.know(core)
    return core
  }

  networkOf(env: SimEnv): Network {
    return this.#network.of(env)
  }
  onCrash(_node: unknown, error: unknown): void {
    throw error
  }
  onEnded(): void {}
  onFailpoint(): void {}
}
