/** Nodes: the hosts that stores run on. A node is the unit of failure and of capacity (docs/design/pd.md). */
import type { StoreId } from '../common/ids.js'
import { labelOf, placeOf, type Labels } from './labels.js'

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
  /** The node's name: its `host` label, or else its node id, or else `store-ID`. A repeated host is qualified: `h1@z1.r1`. */
  readonly name: string
  /** The node's stores, in the order given. */
  readonly stores: readonly Store[]
}

export const hasNodeIds = (stores: readonly Labelled[]): boolean =>
  stores.some(store => labelOf(store.labels, nodeLabel) !== '')

/** The labels above `host` in the default `location-labels`. PD's replicated state starts with them, so they never change. */
export const defaultHostParents: readonly string[] = ['zone', 'rack']

/** A store's zone with the labels above it, such as `eu/z1` if `region` comes before `zone`; '' if it has no zone. */
export function zoneNameOf(labels: Labels, hostParents: readonly string[]): string {
  const zone = labelOf(labels, 'zone')
  // `rack` comes first only if the location labels have it and lack `zone`.
  const above = hostParents.slice(0, Math.max(0, hostParents.indexOf('zone'))).filter(name => name !== 'rack')
  return zone && [...above.map(name => labelOf(labels, name)), zone].filter(Boolean).join('/')
}

/**
 * A name for each store's zone, equal for the stores of one zone. It is the `zone` label as the first of them spells it, with the
 * labels above it only where zones of that name differ in them.
 */
export function zoneNames(stores: readonly Labelled[], hostParents: readonly string[]): ReadonlyMap<StoreId, string> {
  const fullName = ({ labels }: Labelled): string => zoneNameOf(labels, hostParents)
  const names = new Map<StoreId, string>()
  for (const sameName of withEqual(stores, 'zone', placeOf)) {
    const zones = groupBy(sameName, store => fullName(store).toLowerCase())
    const isRepeated = zones.filter(([first]) => fullName(first!) !== labelOf(first!.labels, 'zone')).length > 1
    for (const zone of zones) {
      const name = isRepeated ? fullName(zone[0]!) : labelOf(sameName[0]!.labels, 'zone')
      for (const { storeId } of zone) names.set(storeId, name)
    }
  }
  return names
}

/**
 * Groups stores by node. Two stores are on one node if they share a node id or a host, directly or through other stores. In a
 * cluster without any node id, each store is a node of its own. PD's members derive replicated state from this, so a
 * different grouping needs a new feature.
 *
 * @param hostParents  the labels above `host`. As in TiKV, `h1` in one zone is not the `h1` of another. Empty until the feature
 *   `nodeState` is enabled; until then, hosts also differ by case.
 */
export function groupByNode<Store extends Labelled>(
  stores: readonly Store[],
  hostParents: readonly string[] = [],
): readonly StoreGroup<Store>[] {
  if (!hasNodeIds(stores)) return stores.map(store => ({ name: `store-${store.storeId}`, stores: [store] }))
  const parents = new Map<Store, Store>()
  const rootOf = (store: Store): Store => {
    const parent = parents.get(store)
    if (parent === undefined) return store
    const root = rootOf(parent)
    parents.set(store, root)
    return root
  }
  const hosts = withEqual(stores, 'host', hostParents.length > 0 ? placeOf : labelOf).flatMap(sameName =>
    splitByParents(sameName, hostParents),
  )
  for (const together of [...withEqual(stores, nodeLabel), ...hosts]) {
    const root = rootOf(together[0]!)
    for (const store of together) if (rootOf(store) !== root) parents.set(rootOf(store), root)
  }
  const groups = groupBy(stores, rootOf).map(members => ({ name: nameOf(members), stores: members }))
  const located = qualified(groups, group => `${group.name}@${locationOf(group.stores, hostParents)}`)
  return qualified(located, group => `${group.name}@${group.stores[0]!.storeId}`)
}

function groupBy<Item>(items: readonly Item[], keyOf: (item: Item) => unknown): Item[][] {
  const groups = new Map<unknown, Item[]>()
  for (const item of items) if (groups.get(keyOf(item))?.push(item) === undefined) groups.set(keyOf(item), [item])
  return [...groups.values()]
}

const withEqual = <Store extends Labelled>(stores: readonly Store[], label: string, valueOf = labelOf): Store[][] =>
  groupBy(
    stores.filter(store => labelOf(store.labels, label) !== ''),
    store => valueOf(store.labels, label),
  )

/**
 * Divides the stores with one `host` label into hosts. A label that a store lacks matches any value, as in TiKV. A store that
 * would match two different hosts joins neither.
 */
function splitByParents<Store extends Labelled>(stores: readonly Store[], hostParents: readonly string[]): Store[][] {
  const places = groupBy(stores, ({ labels }) => JSON.stringify(hostParents.map(name => placeOf(labels, name))))
  const agree = ([left]: readonly Store[], [right]: readonly Store[]): boolean =>
    hostParents.every(name => {
      const one = placeOf(left!.labels, name)
      const other = placeOf(right!.labels, name)
      return one === '' || other === '' || one === other
    })
  const matchesOf = new Map(places.map(place => [place, places.filter(other => agree(place, other))]))
  const isClear = (place: Store[]): boolean => {
    const matches = matchesOf.get(place)!
    return matches.every(one => matches.every(other => agree(one, other)))
  }
  const clear = new Set(places.filter(isClear))
  return places.map(place =>
    clear.has(place)
      ? matchesOf
          .get(place)!
          .filter(one => clear.has(one))
          .flat()
      : place,
  )
}

/** Renames the groups whose name is not unique. */
function qualified<Store>(
  groups: readonly StoreGroup<Store>[],
  rename: (group: StoreGroup<Store>) => string,
): readonly StoreGroup<Store>[] {
  const repeated = new Set(groupBy(groups, group => group.name).flatMap(same => (same.length > 1 ? same : [])))
  return groups.map(group => (repeated.has(group) ? { ...group, name: rename(group) } : group))
}

const leastValue = (stores: readonly Labelled[], label: string): string | undefined =>
  stores
    .map(store => labelOf(store.labels, label))
    .filter(Boolean)
    .sort()[0]

const nameOf = (stores: readonly Labelled[]): string =>
  leastValue(stores, 'host') ?? leastValue(stores, nodeLabel) ?? `store-${stores[0]!.storeId}`

const locationOf = (stores: readonly Labelled[], hostParents: readonly string[]): string =>
  hostParents.flatMap(label => leastValue(stores, label) ?? []).join('.') || `${stores[0]!.storeId}`
