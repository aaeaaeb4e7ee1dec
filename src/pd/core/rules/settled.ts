import type { StoreId } from '../../../common/ids.js'
import { sharedLevels } from '../../../meta/labels.js'
import type { StoreMeta } from '../../../wire/messages.js'
import { rulesOf, type PlacementConfig } from '../placement.js'
import type { RegionRecord } from '../regions/region-record.js'
import type { Nodes } from '../stores/nodes.js'
import { isTogether, matches } from './constraints.js'

export interface SettledPort {
  readonly config: PlacementConfig
  readonly stores: () => ReadonlyMap<StoreId, StoreMeta>
  readonly nodes: () => Nodes
  /** Whether the store sends heartbeats. */
  readonly isResponsive: (store: StoreId) => boolean
}

/**
 * A quick test for the regions that need nothing, which are nearly all: the checker would find no step, and the census no violation. It
 * reads only the region's own stores. A region that fails it may be fine too, and is fitted to its rules in full.
 */
export class SettledRegions {
  readonly #port: SettledPort
  #nodes: Nodes | undefined
  #commonLevels = new WeakMap<readonly string[], number>()

  constructor(port: SettledPort) {
    this.#port = port
  }

  /** Whether one rule of voters applies, and is met by healthy replicas that no other store could isolate better. */
  has(region: RegionRecord): boolean {
    const { config, stores, nodes, isResponsive } = this.#port
    if (region.pending.length + region.down.length > 0 || !region.hasOnlyVoters) return false
    const layout = rulesOf(config, region.peerCount)
    const { rules, locationLabels } = layout.at(region.start)
    const rule = rules[0]!
    if (rules.length > 1 || rule.role !== 'voter' || rule.count !== region.peerCount) return false
    if (region.leaderStore === undefined || layout.bordersIn(region.start, region.end, 1).length > 0) return false
    const grouping = nodes()
    const common = this.#commonLevelsOf(grouping, locationLabels)
    const others: StoreMeta[] = []
    for (let at = 0; at < region.peerCount; at++) {
      const store = stores().get(region.storeAt(at))
      if (store?.state !== 'up' || !isResponsive(store.storeId) || !matches(store.labels, rule.constraints))
        return false
      for (const { storeId, labels } of others) {
        if (grouping.of(storeId) === grouping.of(store.storeId) || isTogether(labels, store.labels, rule)) return false
        if (sharedLevels(labels, store.labels, locationLabels) > common) return false
      }
      others.push(store)
    }
    return true
  }

  /** The location labels that all stores share, such as the zone of a cluster that has only one. */
  #commonLevelsOf(nodes: Nodes, locationLabels: readonly string[]): number {
    if (nodes !== this.#nodes) this.#commonLevels = new WeakMap()
    this.#nodes = nodes
    let common = this.#commonLevels.get(locationLabels)
    if (common === undefined) {
      const all = nodes.all.flatMap(node => node.stores)
      common = Math.min(...all.map(store => sharedLevels(all[0]!.labels, store.labels, locationLabels)))
      this.#commonLevels.set(locationLabels, common)
    }
    return common
  }
}
