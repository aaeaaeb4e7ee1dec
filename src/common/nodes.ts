/** Nodes: the hosts that stores run on. A node is the unit of failure and of capacity (docs/design/pd.md). */
import type { StoreId } from './ids.js'
import { labelOf } from './labels.js'
import type { Labels } from './labels.js'

/** Reserved labels that a store of `karst node` sets: its node's id, and a name that all stores on its file system share. */
export const nodeLabel = 'karst-node'
export const diskLabel = 'karst-disk'

export const isNodeId = (text: string): boolean => /^[\w.-]{1,64}$/.test(text)

/** The `host` label of a node that was given none. It includes part of the id, because equal labels would join two nodes. */
export const defaultHostLabel = (hostName: string, nodeId: string): string =>
  `${hostName.replace(/[^\w.-]/g, '-').substring(0, 64) || 'node'}-${nodeId.substring(0, 6)}`

interface Labelled {
  readonly storeId: StoreId
  readonly labels: Labels
}

/** The stores that fail together. */
export interface StoreGroup<Store> {
  /** The node's name: its `host` label, or else its node id, or else `store-ID`. */
  readonly name: string
  /** The node's stores, in the order given. */
  readonly stores: readonly Store[]
}

export const hasNodeIds = (stores: readonly Labelled[]): boolean =>
  stores.some(store => labelOf(store.labels, nodeLabel) !== '')

/**
 * Groups stores by node. Two stores are on one node if they share a node id or a `host` label, directly or through other stores. In a
 * cluster without any node id, each store is a node of its own. PD's members derive replicated state from this, so a different grouping
 * needs a new feature.
 */
export function groupByNode<Store extends Labelled>(stores: readonly Store[]): readonly StoreGroup<Store>[] {
  if (!hasNodeIds(stores)) return stores.map(store => ({ name: `store-${store.storeId}`, stores: [store] }))
  const parents = stores.map((_store, at) => at)
  const rootOf = (at: number): number => (parents[at] === at ? at : (parents[at] = rootOf(parents[at]!)))
  for (const label of [nodeLabel, 'host']) {
    const firsts = new Map<string, number>()
    for (const [at, { labels }] of stores.entries()) {
      const value = labelOf(labels, label)
      const first = firsts.get(value)
      if (first !== undefined) parents[rootOf(at)] = rootOf(first)
      else if (value !== '') firsts.set(value, at)
    }
  }
  const groups = new Map<number, Store[]>()
  for (const [at, store] of stores.entries()) {
    if (groups.get(rootOf(at))?.push(store) === undefined) groups.set(rootOf(at), [store])
  }
  return [...groups.values()].map(members => ({ name: nameOf(members), stores: members }))
}

function nameOf(stores: readonly Labelled[]): string {
  const least = (label: string): string | undefined =>
    stores
      .map(store => labelOf(store.labels, label))
      .filter(Boolean)
      .sort()[0]
  return least('host') ?? least(nodeLabel) ?? `store-${stores[0]!.storeId}`
}
