import t, { type Test } from 'tap'
import type { Timer } from '../../src/common/env.js'
import type { ClusterStore } from '../../src/server/cluster.js'
import type { Connection } from '../../src/client/connect/connection.js'
import { connectFrom } from '../../src/sim/cluster/connect-from.js'
import type { ClusterPlan } from '../../src/sim/cluster/plan.js'
import { form } from '../../src/sim/cluster/run.js'
import type { StoreHost } from '../../src/sim/cluster/store-host.js'
import { ClusterWorld } from '../../src/sim/cluster/world.js'
import type { DrawnKnobs } from '../../src/sim/drawn-knobs.js'
import { drive } from '../../src/sim/drive.js'
import type { Geography, GeoPlan, PathQuality } from '../../src/sim/geography.js'
import { toSettings } from '../../src/sim/program/options.js'
import { drawProgramPlan } from '../../src/sim/program/plan.js'
import { SimRandom } from '../../src/sim/random.js'
import type { FrozenPackets, SimEnv, SimNode } from '../../src/sim/sim-env.js'
import { Trace } from '../../src/sim/trace.js'
import { defaultStoreConfig } from '../../src/store/config.js'
import type { RpcChannel } from '../../src/transport/api.js'
import { openChannel } from '../../src/transport/outgoing/rpc-channel.js'
import { seed } from '../seed.js'
import { hello } from '../transport/real.js'
import { fixtureKnobs } from '../knobs.js'

export interface SimClusterOptions {
  /** Of PD: 1 or 3. */
  readonly members?: number
  readonly store?: Partial<ClusterPlan['store']>
  readonly pd?: ClusterPlan['pd']
  /** Puts the machines into zones. There is one store for each entry of `geo.stores`, and one PD member for each of `geo.members`. */
  readonly geo?: GeoPlan
  /** Stores see how much of their disks is free. */
  readonly hasDiskSpace?: boolean
  /** The number of nodes, which get the stores in turn. Default: each store is on a host of its own. */
  readonly nodes?: number
  /** From `drawKnobs`. Default: the usual values, unless the file calls `useDrawnKnobs`. */
  readonly knobs?: DrawnKnobs
  /** PD deletes expired rows. */
  readonly sweepsRows?: boolean
  /** `simulatedQueries`, for tests that query tables. */
  readonly queries?: StoreHost['queries']
}

/** A store and a PD member in each of the zones a, b and c. `near` is the path between a and b, and `far` that from both to c. */
export const threeZones = (far: PathQuality = { rttMs: 70 }, near: PathQuality = { rttMs: 2 }): GeoPlan => ({
  stores: ['a', 'b', 'c'],
  members: ['a', 'b', 'c'],
  paths: [
    ['a', 'b', near],
    ['a', 'c', far],
    ['b', 'c', far],
  ],
})

/** Simulated ms that one test may take. */
const testMsMax = 300_000
const handOverMs = 20_000
/** Assertions run among the events, and tap reads the real clock. */
const unguarded = {
  run: (slice: () => void): void => {
    slice()
  },
}

/**
 * PD and three stores with default settings in virtual time, under the simulator's oracles and without its faults. Time passes only
 * inside `test` and `run`, and a seed always gives the same history.
 */
export class SimCluster {
  readonly #world: ClusterWorld
  readonly #env: SimEnv
  #machines = 0

  private constructor({
    geo,
    members = geo?.members.length ?? 1,
    store,
    pd = {},
    hasDiskSpace,
    nodes,
    sweepsRows,
    knobs = fixtureKnobs(),
  }: SimClusterOptions) {
    const random = new SimRandom(seed, 'test')
    const stores = geo?.stores.length ?? 3
    // The simulator's own options allow at most seven stores.
    const settings = toSettings({ faults: false, stores: Math.min(stores, 7), pd: members }, undefined)
    const calm = drawProgramPlan(random.fork('plan'), settings)
    const hosts = nodes === undefined ? {} : { hosts: { count: nodes, failMs: Infinity } }
    // A plan with full disks makes the stores measure theirs. No fault is injected, because the nemesis is not started.
    const diskFaults = { ...calm.diskFaults, full: Number(hasDiskSpace === true) }
    this.#world = new ClusterWorld(
      { ...calm, ...hosts, stores, diskFaults, store: { ...defaultStoreConfig, ...store }, pd, geo, knobs, sweepsRows },
      random,
      new Trace(undefined),
    )
    this.#env = this.machine()
  }

  static async start(options: SimClusterOptions = {}): Promise<SimCluster> {
    const cluster = new SimCluster(options)
    for (const host of cluster.#world.storeHosts) host.queries = options.queries
    cluster.#world.boot()
    await form(
      cluster.#world,
      until => cluster.#drive(until, () => false),
      () => false,
    )
    return cluster
  }

  #drive(until: number, isOver: () => boolean): Promise<void> {
    const world = this.#world
    return drive({
      scheduler: world.scheduler,
      until,
      hasPromises: true,
      guard: unguarded,
      afterEvent: () => {
        world.afterEvent()
      },
      isOver,
    })
  }

  /** @throws what `body` throws, what an oracle finds, or that it does not end */
  async run(body: () => Promise<unknown>): Promise<void> {
    const ends: PromiseSettledResult<unknown>[] = []
    this.after(0, () => {
      void Promise.allSettled([body()]).then(([end]) => ends.push(end))
    })
    await this.#drive(this.nowMs + testMsMax, () => ends.length > 0)
    const [end] = ends
    if (end === undefined) throw new Error(`not done after ${testMsMax} ms of simulated time`)
    if (end.status === 'rejected') throw end.reason as Error
  }

  readonly test = (name: string, body: (t: Test) => Promise<void>): void => {
    void this.step(t, name, body)
  }

  /** Runs a subtest of `parent`, for a test that is a sequence of steps. */
  async step(parent: Test, name: string, body: (t: Test) => Promise<void>): Promise<void> {
    await parent.test(name, async t => {
      await this.run(() => body(t))
      t.comment(`--seed=${seed}: history ${this.#world.trace.hash}`)
    })
  }

  get nowMs(): number {
    return this.#world.scheduler.now
  }
  after(ms: number, run: () => void): Timer {
    return this.#env.setTimer(ms, run)
  }
  readonly pause = (ms: number): Promise<void> =>
    new Promise(resolve => {
      this.after(ms, resolve)
    })

  /** `AbortSignal.timeout` in virtual time. */
  timeout(ms: number): AbortSignal {
    const stop = new AbortController()
    this.after(ms, () => {
      stop.abort(new DOMException('the time is over', 'TimeoutError'))
    })
    return stop.signal
  }

  /** One more, for a client; by default in the first store's zone. */
  machine(zone = this.#world.plan.geo?.stores[0]): SimEnv {
    return this.#world.addGuest(`guest-${++this.#machines}`, zone).boot()
  }

  /** Changes and cuts the paths between zones, and counts their bytes. */
  get geography(): Geography {
    return this.#world.geography
  }
  /** For a look inside the nodes. */
  get world(): ClusterWorld {
    return this.#world
  }

  connection(env = this.machine()): Omit<Connection, 'close' | 'destroyUnchecked'> {
    const client = connectFrom(env, this.#world.pdAddresses, { pdTimeoutMs: 10_000 })
    const channels = new Map<string, RpcChannel>()
    const channel = (address: string): RpcChannel => {
      if (!channels.has(address)) channels.set(address, openChannel({ env, address, hello: () => hello('client') }))
      return channels.get(address)!
    }
    return { client, pd: client.pd, channel }
  }

  get stores(): readonly Pick<ClusterStore, 'storeId' | 'address' | 'isUp'>[] {
    return this.#world.storeHosts.map(({ identity, address, node }) => ({
      storeId: identity?.storeId ?? 0,
      address,
      isUp: node.isAlive,
    }))
  }

  killStore(index: number): void {
    const host = this.#world.storeHosts[index]!
    host.node.kill('by the test')
    host.ended()
  }

  /** Leaderships go elsewhere first. */
  async stopStore(index: number): Promise<void> {
    await new Promise<void>(resolve => {
      this.#world.storeHosts[index]!.store!.stop(handOverMs, resolve)
    })
    this.killStore(index)
  }

  async startStore(index: number): Promise<void> {
    const host = this.#world.storeHosts[index]!
    host.boot()
    while (host.store === undefined) await this.pause(10)
  }

  async stopPd(index: number): Promise<void> {
    const { pd, node } = this.#world.pdHosts[index]!
    await new Promise<void>(resolve => {
      pd!.stop(handOverMs, resolve)
    })
    node.kill('by the test')
  }

  startPd(index: number): void {
    this.#world.pdHosts[index]!.boot()
  }

  /**
   * Pauses processes together with their clocks, as a hypervisor pauses a host. Pass `world.storeHosts[0]`, `world.pdHosts[0]`, a
   * client's `machine()`, or several that share the host.
   * @returns a function that lets them continue. They see no gap in time, and their timers are late by the pause.
   */
  freeze(processes: readonly { readonly node: SimNode }[], packets: FrozenPackets = 'wait'): () => void {
    for (const { node } of processes) node.freeze(packets)
    return () => {
      for (const { node } of processes) node.thaw()
    }
  }

  jumpPdClocks(byMs: number): void {
    for (const { node } of this.#world.pdHosts) node.clock.jumpWall(byMs)
  }
}
