/** Pauses during which the clocks stand still, as when a hypervisor pauses a guest. */
import { regionContains } from '../../../common/cluster/region.js'
import { engineKeyOf } from '../../../rawkv/codec.js'
import type { RunUntil } from '../../cut.js'
import { rawKeyOf, txnEngineKeyOf } from '../../gateway/stored-keys.js'
import type { Links } from '../../links.js'
import type { SimRandom } from '../../random.js'
import type { SimNode } from '../../sim-env.js'
import { counterKey, CounterProber } from '../checks/counter-prober.js'
import type { PdProber } from '../checks/pd-prober.js'
import type { Prober } from '../checks/prober.js'
import type { ClusterPlan } from '../plan.js'
import type { Scene } from '../scene.js'
import type { StoreHost } from '../store-host.js'
import type { Transactions } from '../transactions.js'

/** The share of the seeds that have freezes, and the share of the others whose stores serve raw reads from the lease. */
const freezesShare = 0.4
const leaseReadsShare = 0.25
/** The time in which the counter's clients fill their caches before a freeze. */
const warmUpMs = 300
const recoveryMs = 1_500

/** What is frozen: one store, the processes of a host, PD's leader, that leader with a host, some clients, or all stores and PD. */
const kinds = ['store', 'host', 'pd', 'pd+host', 'clients', 'servers'] as const
type Kind = (typeof kinds)[number]

/** `raftstore.confirm-reads-by = lease` is safe only without freezes. */
export function withFreezes(plan: ClusterPlan, random: SimRandom): ClusterPlan {
  if (random.chance(freezesShare)) return { ...plan, freezeMs: random.pick([2_000, 8_000])! }
  return random.chance(leaseReadsShare) ? { ...plan, store: { ...plan.store, readsByLease: true } } : plan
}

/** `leadership.confirm-by = lease` is safe while no clock stands still. */
export const withPdLease = (plan: ClusterPlan, random: SimRandom): ClusterPlan =>
  plan.freezeMs === undefined && random.chance(0.25) ? { ...plan, pd: { ...plan.pd, confirmBy: 'lease' } } : plan

export const describePdLease = ({ pd }: ClusterPlan): string =>
  pd.confirmBy === 'lease' ? '; PD confirms timestamps by lease' : ''

export const describeFreezes = ({ freezeMs, store }: ClusterPlan): string =>
  freezeMs !== undefined ? `; freezes/${freezeMs}ms` : store.readsByLease ? '; raw reads by lease' : ''

interface FreezeScene extends Scene {
  readonly storeHosts: readonly StoreHost[]
  readonly pdHosts: readonly { readonly node: SimNode }[]
  readonly clients: readonly { readonly node: SimNode; stir(): void }[]
  readonly watcher: { readonly node: SimNode } | undefined
  readonly links: Links
  readonly prober: Prober
  readonly pdProber: PdProber
  readonly transactions: Transactions
  leadingPd(): SimNode | undefined
}

/** Freezes one group of processes at a time, and has clients use its outdated leaders as soon as it continues. */
export class Freezes {
  readonly #scene: FreezeScene
  readonly #meanMs: number
  readonly #random: SimRandom
  readonly #counter: CounterProber | undefined
  #thaw: (() => void) | undefined

  constructor(scene: FreezeScene, meanMs: number, machine: (name: string) => SimNode) {
    this.#scene = scene
    this.#meanMs = meanMs
    this.#random = scene.random.fork('freezes')
    const { transactions } = scene
    this.#counter = transactions.hasAny
      ? new CounterProber(
          scene.scheduler,
          this.#random,
          text => scene.nemesis.note('counter', text),
          name => transactions.addClient(machine(name)),
        )
      : undefined
  }

  /**
   * Freezes a store and PD's leader before the other faults begin. Those often leave no quorum, and a freeze does harm only if a new
   * leader commits meanwhile.
   */
  async runAlone(runUntil: RunUntil): Promise<void> {
    const { scheduler } = this.#scene
    const random = this.#random
    for (const kind of random.shuffled<Kind>([random.pick(['store', 'host'])!, random.pick(['pd', 'pd+host'])!])) {
      this.#counter?.warmUp()
      await runUntil(scheduler.now + warmUpMs)
      const ms = random.between(3_000, 5_000)
      this.#freeze(kind, ms)
      await runUntil(scheduler.now + ms + recoveryMs)
    }
  }

  /** Freezes at random times, until the cluster is healed. */
  start(afterMs = 0): void {
    const { scheduler } = this.#scene
    const random = this.#random
    scheduler.after(afterMs + random.exponential(this.#meanMs), () => {
      this.#counter?.warmUp()
      scheduler.after(warmUpMs, () => {
        if (this.#scene.isHealed) return
        // A few freezes outlast connections and `max-store-down-time`.
        const ms = random.chance(0.05) ? random.between(10_000, 18_000) : random.between(20, 5_000)
        this.#freeze(random.pick(kinds)!, ms)
        this.start(ms)
      })
    })
  }

  heal(): void {
    this.#thaw?.()
  }

  #freeze(kind: Kind, ms: number): void {
    const { scheduler, nemesis, prober, pdProber } = this.#scene
    const random = this.#random
    const nodes = this.#nodesOf(kind).filter(node => node.isAlive)
    if (nodes.length === 0) return
    const packets = random.pick(['wait', 'lost'] as const)!
    for (const node of nodes) node.freeze(packets)
    nemesis.count('freeze')
    nemesis.note('freeze', `${nodes.map(({ name }) => name).join(' ')} for ${ms.toFixed(0)} ms, packets: ${packets}`)
    if (random.chance(0.7)) this.#delayPeers(nodes, ms + random.exponential(random.pick([10, 400])!))
    const release = this.#counter?.onFreeze(ms)
    scheduler.after(ms * 0.9, () => {
      prober.sweep('write', ({ node }) => !node.isFrozen)
      pdProber.sweep(name => !nodes.some(node => node.name === name))
    })
    const thaw = (): void => {
      this.#thaw = undefined
      end.run = undefined
      for (const node of nodes) node.thaw()
      release?.()
      prober.sweep('read', ({ node }) => nodes.includes(node))
      pdProber.sweep(name => nodes.some(node => node.name === name))
      // NTP may correct the wall clocks later.
      if (random.chance(0.5))
        scheduler.after(random.exponential(1_000), () => {
          for (const { clock } of this.#scene.isHealed ? [] : nodes) clock.jumpWall(Math.round(ms))
        })
    }
    const end = scheduler.after(ms, thaw)
    this.#thaw = thaw
  }

  #nodesOf(kind: Kind): readonly SimNode[] {
    const { storeHosts, pdHosts, clients, watcher, transactions } = this.#scene
    const random = this.#random
    const someClients = [...clients, ...transactions.clients, ...(watcher === undefined ? [] : [watcher])]
      .filter(() => random.chance(kind === 'clients' ? 0.5 : 0.1))
      .map(({ node }) => node)
    if (kind === 'clients') return someClients
    if (kind === 'servers') return [...storeHosts, ...pdHosts].map(({ node }) => node)
    const pd = this.#scene.leadingPd() ?? random.pick(pdHosts)!.node
    if (kind === 'pd') return [pd]
    const store = (random.chance(0.8) ? this.#aimedStore() : undefined) ?? random.pick(storeHosts)!
    if (kind === 'store') return [store.node]
    const stores = storeHosts.filter(one => one === store || (one.nodeId !== undefined && one.nodeId === store.nodeId))
    return [...stores.map(({ node }) => node), ...someClients, ...(kind === 'pd+host' ? [pd] : [])]
  }

  /** The store that leads the counter, or in a run without transactions a raw key. */
  #aimedStore(): StoreHost | undefined {
    const { plan, keys, storeHosts } = this.#scene
    const key =
      this.#counter === undefined
        ? engineKeyOf(rawKeyOf(plan, this.#random.pick(keys)!))
        : txnEngineKeyOf(plan, counterKey)
    const leader = this.#scene.leaders().find(({ region }) => regionContains(region, key))
    const storeId = leader?.region.peers.find(({ peerId }) => peerId === leader.peerId)?.storeId
    return storeId === undefined ? undefined : storeHosts.find(({ identity }) => identity?.storeId === storeId)
  }

  /** Lets clients reach the frozen processes before their peers do, whose first message would depose them. */
  #delayPeers(nodes: readonly SimNode[], ms: number): void {
    const { links, scheduler, storeHosts, pdHosts } = this.#scene
    if (links.cutCount > 0) return
    const owner = {}
    for (const hosts of [storeHosts, pdHosts]) {
      const group = hosts.map(({ node }) => node)
      for (const to of group.filter(node => nodes.includes(node)))
        for (const from of group.filter(node => !nodes.includes(node))) links.cut(from.name, to.name, owner)
    }
    scheduler.after(ms, () => {
      if (!this.#scene.isHealed) links.healCutsOf(owner)
    })
  }
}
