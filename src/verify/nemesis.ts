import type { Connection } from '../server/connection.js'
import { concatBytes, equalBytes, utf8 } from '../common/bytes.js'
import { peerId } from '../common/ids.js'
import { encodeBytes } from '../common/memcomparable.js'
import { userKey } from '../mvcc/keys.js'
import { leaderNode, storeIdOf, transferTo } from './cluster-access.js'
import type { HistoryRecorder } from './history.js'
import { isAlive, isPaused } from './process-cluster.js'
import type { NodeProcess, ProcessCluster } from './process-cluster.js'
import { patienceMs, sleep, waitFor } from './waiting.js'

export const faultKinds = [
  'kill', 'kill-leader', 'kill-all', 'kill-pd', 'pause', 'pause-leader', 'partition', 'partition-leader', 'transfer', 'split',
] as const
export type FaultKind = (typeof faultKinds)[number]

export interface FaultReport {
  readonly kind: FaultKind
  readonly nodes: readonly string[]
  /** The system confirms it: the process died of our signal, stood still, or had bytes held up. */
  readonly bit: boolean
  /** By performance.now(): when the signals were sent. */
  readonly struckAtMs: number
}

export interface NemesisOptions {
  readonly cluster: ProcessCluster
  readonly connection: Connection
  readonly random: () => number
  readonly recorder?: HistoryRecorder
  /** Of the workload, as engine keys: whoever leads the region of the first is meant by kill-leader; `split` cuts at the others. */
  readonly keys: readonly Uint8Array[]
}

/** What takes longer did not bite. */
const reshapeMsMax = 15_000
/** Added to the drawn time: most partitions then outlast an election. */
const partitionMsMin = 1_500

/** Kills, pauses, cuts off and restarts the processes of one cluster, one fault at a time, and says whether it bit. */
export class Nemesis {
  readonly #options: NemesisOptions
  /** How often each of the keys was drawn for a split. */
  readonly #cuts = new Map<Uint8Array, number>()

  constructor(options: NemesisOptions) { this.#options = options }

  /** @param outageMs how long what is hit stays down or still */
  async inflict(kind: FaultKind, outageMs: number): Promise<FaultReport> {
    if (kind === 'transfer' || kind === 'split') return await this.#reshape(kind)
    const nodes = await this.#targets(kind)
    const names = nodes.map(node => `${node.kind}-${node.index}`)
    this.#note(kind, names)
    const struckAtMs = performance.now()
    const bit = kind.startsWith('pause') ? await this.#pause(nodes, outageMs)
      : kind.startsWith('partition') ? await this.#partition(nodes[0]!, outageMs) : await this.#kill(nodes, outageMs)
    this.#note(`${kind}-over`, names)
    return { kind, nodes: names, bit, struckAtMs }
  }

  /** Nothing ends; the regions of the workload are led by another store, or become more. */
  async #reshape(kind: 'transfer' | 'split'): Promise<FaultReport> {
    const { cluster, connection, random, keys } = this.#options
    const struckAtMs = performance.now()
    const key = keys[Math.floor(random() * keys.length)]!
    const leading = kind === 'transfer' ? await leaderNode(cluster, connection, key).catch(() => undefined) : undefined
    const others = cluster.stores.filter(node => isAlive(node) && node !== leading)
    const node = others[Math.floor(random() * others.length)]!
    this.#note(kind, [`${node.kind}-${node.index}`])
    try {
      if (kind === 'transfer') await transferTo(connection, node, key, reshapeMsMax)
      else await this.#split(this.#uncut(key))
      return { kind, nodes: kind === 'transfer' ? [`${node.kind}-${node.index}`] : [], bit: true, struckAtMs }
    } catch {
      return { kind, nodes: [], bit: false, struckAtMs }
    }
  }

  /** The key itself the first time, then keys right behind it: a cut where regions meet already would be none. */
  #uncut(key: Uint8Array): Uint8Array {
    const cuts = this.#cuts.get(key) ?? 0
    this.#cuts.set(key, cuts + 1)
    return cuts === 0 ? key : encodeBytes(concatBytes(userKey(key), utf8(`/${cuts}`)))
  }

  async #split(key: Uint8Array): Promise<void> {
    const { cluster, connection } = this.#options
    await waitFor('a split', reshapeMsMax, async () => {
      const region = (await connection.pd.getRegion(key))?.region
      if (region === undefined) return undefined
      if (equalBytes(region.startKey, key)) return true
      const leader = await leaderNode(cluster, connection, key)
      const context = { regionId: region.regionId, epoch: region.epoch, peerId: peerId(0), timeoutMs: 2_000 }
      await connection.channel(leader?.address ?? '').call('SplitRegion', { context, keys: [key] }, { timeoutMs: 2_000 })
      return undefined
    }, 50)
  }

  async #targets(kind: FaultKind): Promise<readonly NodeProcess[]> {
    const { cluster, random } = this.#options
    if (kind === 'kill-pd') return [await this.#pdLeader()]
    if (kind === 'kill-all') return cluster.stores
    if (kind.endsWith('-leader')) return [await this.leader()]
    const node = cluster.stores[Math.floor(random() * cluster.stores.length)]
    return node === undefined ? [] : [node]
  }

  async leader(): Promise<NodeProcess> {
    const { cluster, connection, keys } = this.#options
    return await waitFor('a leader that runs', patienceMs, () => leaderNode(cluster, connection, keys[0]!))
  }

  #pdLeader(): Promise<NodeProcess> {
    const { cluster, connection } = this.#options
    return waitFor('a leader of PD', patienceMs, async () => {
      const name = (await connection.pd.getMembers()).find(member => member.isLeader)?.name
      return cluster.members.find(node => `pd-${node.index}` === name)
    })
  }

  async #partition(node: NodeProcess, outageMs: number): Promise<boolean> {
    const { cluster: { relays }, connection } = this.#options
    relays.isolate({ address: node.address, storeId: await waitFor('the id of a store', patienceMs, () => storeIdOf(connection, node)) })
    await sleep(partitionMsMin + outageMs)
    return relays.heal()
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
      // A process stops when it next has a core.
      await waitFor('the pause', patienceMs, () => nodes.every(node => isPaused(node) || !isAlive(node)) || undefined, 1)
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
