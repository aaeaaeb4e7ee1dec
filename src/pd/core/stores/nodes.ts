/** The nodes of a cluster as PD sees them, and the rule that a node holds at most one voter of a region. */
import { listText } from '../../../common/error-text.js'
import type { StoreId } from '../../../common/ids.js'
import { hostNameOf } from '../../../meta/host-name.js'
import { labelOf } from '../../../meta/labels.js'
import { defaultHostLabel, diskLabel, groupByNode, hasNodeIds, nodeLabel } from '../../../meta/nodes.js'
import { keepsVote, type PeerRef } from '../../../common/cluster/region.js'
import type { Operator, StoreMeta } from '../../../wire/messages.js'
import type { StoreSpace } from './store-space.js'

/** With this many nodes, a region can survive the loss of any one. */
export const safeNodesMin = 3

/** A host name or an IP address. With a port it would name one store, and must not select that store's whole node. */
const hostPattern = /^([\w.-]{1,253}|\[?[\da-f]{0,4}(:[\da-f.]{0,15}){2,7}\]?)$/i

export interface NodeView {
  readonly name: string
  /** The node's stores, except tombstones. */
  readonly stores: readonly StoreMeta[]
  /** Whether PD refuses to add a second voter of a region to this node. The value is the same for all nodes of a cluster. */
  readonly takesOneVoter: boolean
  /** Whether the replicated state records the node as in maintenance. `isInMaintenance` also counts plain evictions. */
  readonly hasMaintenanceRecord: boolean
}

/** What the replicated state knows of the nodes, beyond their stores' labels (node-state.ts). */
export interface NodeFacts {
  /** The labels above `host`. */
  readonly hostParents?: readonly string[] | undefined
  /** The cluster has had `safeNodesMin` nodes before. */
  readonly hadThree?: boolean
  readonly isMaintained?: (store: StoreId) => boolean
}

/** The grouping of one set of stores. Immutable. */
export class Nodes {
  /** Whether stores have node ids. If not, each store is a node of its own. */
  readonly hasIds: boolean
  readonly all: readonly NodeView[]
  /** The nodes that have a store which is not being removed. */
  readonly inService: number
  readonly keepsVotersApart: boolean
  readonly #byStore = new Map<StoreId, NodeView>()
  /** For each store on a shared disk, the number of stores there. */
  readonly #onDisk = new Map<StoreId, number>()

  constructor(stores: Iterable<StoreMeta>, { hostParents, hadThree = false, isMaintained }: NodeFacts = {}) {
    const live = [...stores]
      .filter(store => store.state !== 'tombstone')
      .sort((left, right) => left.storeId - right.storeId)
    const groups = groupByNode(live, hostParents).map(group => ({
      ...group,
      hasMaintenanceRecord: group.stores.some(store => isMaintained?.(store.storeId) === true),
    }))
    this.hasIds = hasNodeIds(live)
    this.inService = groups.filter(group => group.stores.some(store => store.state === 'up')).length
    this.keepsVotersApart = hadThree || (this.hasIds && this.inService >= safeNodesMin)
    this.all = groups.map(group => ({ ...group, takesOneVoter: this.keepsVotersApart }))
    for (const node of this.all) for (const { storeId } of node.stores) this.#byStore.set(storeId, node)
    const disks = new Map<string, StoreId[]>()
    for (const { storeId, labels } of live) {
      const disk = labelOf(labels, diskLabel)
      if (disk !== '') disks.set(disk, [...(disks.get(disk) ?? []), storeId])
    }
    for (const ids of disks.values()) for (const id of ids.length > 1 ? ids : []) this.#onDisk.set(id, ids.length)
  }

  of(store: StoreId): NodeView | undefined {
    return this.#byStore.get(store)
  }

  /** The stores that fail together with this one, including itself. */
  storesWith(store: StoreId): readonly StoreId[] {
    return this.of(store)?.stores.map(one => one.storeId) ?? [store]
  }

  /** Adds to a store's report how many stores share its disk. */
  spaceOf(store: StoreId, reported: StoreSpace): StoreSpace {
    const storesOnDisk = this.#onDisk.get(store)
    const { capacityBytes, availableBytes, reserveBytes, isDiskFull } = reported
    return storesOnDisk === undefined
      ? reported
      : { capacityBytes, availableBytes, reserveBytes, isDiskFull, storesOnDisk }
  }

  /** Finds a node by its name, or else by the id, `host` label or host name of one of its stores if no other node has that. */
  named(name: string): NodeView | undefined {
    const matches = this.matching(name)
    return matches.length === 1 ? matches[0] : undefined
  }

  matching(name: string): readonly NodeView[] {
    const isNamed = ({ labels }: StoreMeta): boolean =>
      name !== '' && [nodeLabel, 'host'].some(label => labelOf(labels, label) === name)
    const exact = this.all.filter(node => node.name === name)
    const labelled = exact.length > 0 || !this.hasIds ? exact : this.all.filter(node => node.stores.some(isNamed))
    if (labelled.length > 0 || !hostPattern.test(name)) return labelled
    const host = hostNameOf(name)
    return this.all.filter(node => node.stores.some(store => hostNamesOf(store).includes(host)))
  }

  /** A warning if the cluster has no stores, or too few nodes to survive the loss of one. */
  get warning(): string | undefined {
    if (this.all.length === 0) return 'the cluster has no stores, so it cannot serve data: start a node'
    if (!this.hasIds || this.inService >= safeNodesMin) return undefined
    return `the cluster has ${this.inService} of the ${safeNodesMin} nodes that it needs to survive the loss of one: add a node`
  }
}

/** The names of a store's host: that in its address, and that in a default `host` label, each with and without its domain. */
function hostNamesOf({ address, labels }: StoreMeta): readonly string[] {
  const host = labelOf(labels, 'host')
  const suffix = defaultHostLabel('-', labelOf(labels, nodeLabel)).slice(1)
  const isDefault = suffix !== '-' && host.endsWith(suffix)
  const names = [hostNameOf(address), ...(isDefault ? [host.slice(0, -suffix.length).toLowerCase()] : [])]
  return names.flatMap(name => (/^[\d.]+$/.test(name) ? name : [name, name.split('.')[0]!]))
}

export function noNodeText(name: string, nodes: Nodes): string {
  const shown = JSON.stringify(name.substring(0, 100))
  const matches = nodes.matching(name)
  const isLabel = matches.some(node => node.stores.some(({ labels }) => labelOf(labels, 'host') === name))
  return matches.length > 1
    ? `${matches.length} nodes have the host ${isLabel ? 'label' : 'name'} ${shown}: use one of ${listText(matches.map(node => node.name))}`
    : `there is no node ${shown}; there are ${listText(nodes.all.map(node => node.name))}`
}

export type NodeOf = (store: StoreId) => NodeView | undefined

/** Whether both stores are on the same node, and that node may hold only one voter of a region. */
export function areRivals(nodeOf: NodeOf, left: StoreId, right: StoreId): boolean {
  const node = nodeOf(left)
  return left !== right && node?.takesOneVoter === true && node === nodeOf(right)
}

export const secondVoterText = (node: NodeView, other: StoreId): string =>
  `node ${node.name} has a voter of the region on store ${other} already, and a node takes only one`

/** Rejects a membership change that would give a node a second voter of the region. @returns the reason, or undefined */
export function secondVoterRefusal(
  nodeOf: NodeOf,
  before: readonly PeerRef[],
  after: readonly PeerRef[],
): string | undefined {
  const votersOn = (peers: readonly PeerRef[], node: NodeView): readonly PeerRef[] =>
    peers.filter(peer => keepsVote(peer) && nodeOf(peer.storeId) === node)
  for (const { storeId } of after) {
    const node = nodeOf(storeId)
    if (node?.takesOneVoter !== true) continue
    const had = votersOn(before, node)
    const gets = votersOn(after, node)
    if (gets.length <= Math.max(1, had.length)) continue
    const kept = gets.find(peer => had.some(one => one.storeId === peer.storeId))
    if (kept !== undefined) return secondVoterText(node, kept.storeId)
    return `stores ${gets.map(peer => peer.storeId).join(' and ')} are on node ${node.name}, which takes only one voter of a region`
  }
  return undefined
}

/** `secondVoterRefusal` for one step of an operator. Only a promotion and a joint change make voters. */
export function stepRefusal(nodeOf: NodeOf, step: Operator, peers: readonly PeerRef[]): string | undefined {
  if (step.kind !== 'promoteLearner' && step.kind !== 'changePeers') return undefined
  const changed: readonly PeerRef[] = step.kind === 'changePeers' ? step.peers : [{ ...step.peer, role: 'voter' }]
  return secondVoterRefusal(nodeOf, peers, [
    ...peers.filter(peer => changed.every(one => one.storeId !== peer.storeId)),
    ...changed,
  ])
}
