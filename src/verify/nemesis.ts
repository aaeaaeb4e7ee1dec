import { assert } from '../common/assert.js'
import type { Connection } from '../client/connect/connection.js'
import { hostOf, portOf } from '../runtime/network/advertise.js'
import { leaderNode, storeIdOf } from './cluster-access.js'
import type { HistoryRecorder } from './history.js'
import { isAlive, isPaused, type NodeProcess, type ProcessCluster } from './process-cluster.js'
import { seededRandom } from './random.js'
import { regionFaultKinds, RegionFaults } from './region-faults.js'
import { disturbances } from './relays.js'
import { patienceMs, sleep, waitFor } from './waiting.js'

/** The fault kinds that need relays in front of the stores. */
export const relayFaultKinds = ['partition', 'partition-leader', ...disturbances] as const
/** The faults that work on loopback. */
export const faultKinds = [
  'kill',
  'kill-leader',
  'kill-all',
  'kill-pd',
  'pause',
  'pause-leader',
  ...relayFaultKinds,
  ...regionFaultKinds,
] as const
/**
 * One-way partitions, which need network namespaces. Clients still reach every node. The dropped packets are:
 * - `cut-in`: from other nodes to the leading store
 * - `cut-out`: from the leading store to other nodes
 * - `cut-dialled`: only those of connections that it has dialled to other stores
 * - `cut-pd`: from other nodes to PD's leader
 */
export const cutKinds = ['cut-in', 'cut-out', 'cut-dialled', 'cut-pd'] as const
export type FaultKind = (typeof faultKinds)[number] | (typeof cutKinds)[number]

export const isAmong = <K extends FaultKind>(kinds: readonly K[], kind: FaultKind): kind is K =>
  kinds.some(one => one === kind)

export interface FaultReport {
  readonly kind: FaultKind
  readonly nodes: readonly string[]
  /** The fault verifiably took effect: the process died or stopped, bytes were delayed or dropped, or the region changed. */
  readonly bit: boolean
  /** When the signals were sent, by performance.now(). */
  readonly struckAtMs: number
}

export interface NemesisOptions {
  readonly cluster: ProcessCluster
  readonly connection: Connection
  readonly random: () => number
  readonly recorder?: HistoryRecorder
  /** The workload's engine keys. Leader faults target the leader of the first key's region, and region faults pick any of them. */
  readonly keys: readonly Uint8Array[]
}

/** The least duration of a partition. It is added to the random duration, so that most partitions outlast an election. */
const partitionMsMin = 1_500

/** Kills, pauses, partitions and restarts the processes of a cluster, one fault at a time, and reports whether each took effect. */
export class Nemesis {
  readonly #options: NemesisOptions
  readonly #regions: RegionFaults

  constructor(options: NemesisOptions) {
    this.#options = options
    this.#regions = new RegionFaults(options.cluster, options.connection, options.random)
  }

  /** @param outageMs  how long the target stays down or paused */
  async inflict(kind: FaultKind, outageMs: number): Promise<FaultReport> {
    if (isAmong(regionFaultKinds, kind)) return await this.#reshape(kind)
    const nodes = await this.#targets(kind)
    const names = nodes.map(node => `${node.kind}-${node.index}`)
    this.#note(kind, names)
    const struckAtMs = performance.now()
    const bit = await this.#strike(kind, nodes, outageMs)
    this.#note(`${kind}-over`, names)
    return { kind, nodes: names, bit, struckAtMs }
  }

  #strike(kind: FaultKind, nodes: readonly NodeProcess[], outageMs: number): Promise<boolean> {
    if (isAmong(relayFaultKinds, kind)) return this.#disturb(kind, nodes[0]!, outageMs)
    if (isAmong(cutKinds, kind)) return this.#cut(kind, nodes[0]!, outageMs)
    return kind.startsWith('pause') ? this.#pause(nodes, outageMs) : this.#kill(nodes, outageMs)
  }

  async #reshape(kind: (typeof regionFaultKinds)[number]): Promise<FaultReport> {
    const { random, keys } = this.#options
    const struckAtMs = performance.now()
    this.#note(kind, [])
    const bit = await this.#regions[kind](keys[Math.floor(random() * keys.length)]!).then(
      () => true,
      () => false,
    )
    return { kind, nodes: [], bit, struckAtMs }
  }

  async #targets(kind: FaultKind): Promise<readonly NodeProcess[]> {
    const { cluster, random } = this.#options
    if (kind.endsWith('-pd')) return [await this.#pdLeader()]
    if (kind === 'kill-all') return cluster.stores
    if (kind.endsWith('-leader') || isAmong([...cutKinds, ...disturbances], kind)) return [await this.leader()]
    const node = cluster.stores[Math.floor(random() * cluster.stores.length)]
    return node === undefined ? [] : [node]
  }

  async leader(): Promise<NodeProcess> {
    const { cluster, connection, keys } = this.#options
    return await waitFor('a running leader', patienceMs, () => leaderNode(cluster, connection, keys[0]!))
  }

  #pdLeader(): Promise<NodeProcess> {
    const { cluster, connection } = this.#options
    return waitFor('a leader of PD', patienceMs, async () => {
      const name = (await connection.pd.getMembers()).find(member => member.isLeader)?.name
      return cluster.members.find(node => `pd-${node.index}` === name)
    })
  }

  async #disturb(kind: FaultKind, node: NodeProcess, outageMs: number): Promise<boolean> {
    const {
      cluster: { relays },
      connection,
      random,
    } = this.#options
    const island = {
      address: node.address,
      nodeId: await waitFor('the id of a store', patienceMs, () => storeIdOf(connection, node)),
    }
    // A separate random stream, because the number of draws that the relays make depends on timing.
    if (isAmong(disturbances, kind)) relays.disturb(island, kind, seededRandom(Math.floor(random() * 2 ** 32)))
    else relays.isolate(island)
    await sleep(partitionMsMin + outageMs)
    return relays.heal()
  }

  async #cut(kind: (typeof cutKinds)[number], node: NodeProcess, outageMs: number): Promise<boolean> {
    const { hosts, nodes, stores } = this.#options.cluster
    assert(hosts !== undefined, 'one-way partitions need karst verify hosts')
    const own = hostOf(node.address)
    hosts.cut(
      (kind === 'cut-dialled' ? stores : nodes)
        .filter(other => other !== node)
        .map(({ address }) => {
          if (kind === 'cut-dialled') return { from: own, to: hostOf(address), port: portOf(address) }
          return kind === 'cut-out' ? { from: own, to: hostOf(address) } : { from: hostOf(address), to: own }
        }),
    )
    // Some partitions outlast the idle timeout of a connection.
    await sleep(partitionMsMin + 3 * outageMs)
    return hosts.heal()
  }

  async #kill(nodes: readonly NodeProcess[], outageMs: number): Promise<boolean> {
    const { cluster } = this.#options
    const killed = await Promise.all(nodes.map(node => cluster.kill(node)))
    if (outageMs > 0) await sleep(outageMs)
    for (const node of nodes) cluster.launch(node)
    return killed.length > 0 && killed.every(Boolean)
  }

  async #pause(nodes: readonly NodeProcess[], outageMs: number): Promise<boolean> {
    const { cluster } = this.#options
    for (const node of nodes) cluster.pause(node)
    try {
      // A process stops only when it is next scheduled.
      await waitFor(
        'the pause',
        patienceMs,
        () => nodes.every(node => isPaused(node) || !isAlive(node)) || undefined,
        1,
      )
      await sleep(Math.max(outageMs, 20))
      return nodes.length > 0 && nodes.every(isPaused)
    } finally {
      for (const node of nodes) cluster.resume(node)
    }
  }

  #note(f: string, nodes: readonly string[]): void {
    this.#options.recorder?.record({ process: 'nemesis', type: 'info', f, value: nodes })
  }
}
