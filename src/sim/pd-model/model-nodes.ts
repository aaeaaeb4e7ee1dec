/** Modelled nodes with several stores each, and measures of their placement. */
import { nodeLabel } from '../../meta/nodes.js'
import { type ModelStore, regionBytes } from './model-store.js'
import type { PdModel } from './model.js'

/** The number of stores on each node. */
export const unequalNodes = { 3: [3, 4, 6], 4: [2, 4, 4, 5], 7: [1, 2, 3, 3, 4, 4, 6] } as const

export const addNode = (model: PdModel, name: string, stores: number): readonly ModelStore[] =>
  Array.from({ length: stores }, () => model.addStore({ [nodeLabel]: name }))

/** Builds a balanced cluster without copysets: each replica is on a store with the fewest, chosen at random among those. */
export function fillNodes(model: PdModel, sizes: readonly number[], regions: number, bytes = regionBytes): void {
  const stores = sizes.flatMap((size, at) => addNode(model, `n${at}`, size))
  const storesOf = (): readonly ModelStore[] => {
    const ranks = new Map(stores.map(store => [store, store.regions + model.random.between(0, 1)]))
    const chosen: ModelStore[] = []
    for (const store of stores.toSorted((left, right) => ranks.get(left)! - ranks.get(right)!))
      if (chosen.length < 3 && chosen.every(one => one.labels[nodeLabel] !== store.labels[nodeLabel]))
        chosen.push(store)
    return chosen.sort((left, right) => left.led.size - right.led.size)
  }
  model.fill(regions, storesOf, bytes)
}

export function regionsOutsideCopysets({ pd: { leadership }, regions }: PdModel): number {
  const round = leadership.coordinator.round()
  return regions.filter(region => {
    const record = leadership.tree.byId(region.regionId)
    return record === undefined || region.peers.length !== 3 || round.isOutsideCopysets(record)
  }).length
}

/** The mean number of other stores with which a store shares a region. */
export function peersPerStore({ regions, stores }: PdModel): number {
  const peersOf = new Map<number, Set<number>>()
  for (const { peers } of regions) {
    for (const { storeId } of peers) {
      const known = peersOf.get(storeId) ?? new Set()
      peersOf.set(storeId, known)
      for (const other of peers) known.add(other.storeId)
    }
  }
  return [...peersOf.values()].reduce((sum, known) => sum + known.size - 1, 0) / stores.length
}

/** The sets of stores that can hold equal amounts: each node that has a replica of every region, and all other nodes together. */
export function comparableStores({ stores }: PdModel): readonly (readonly ModelStore[])[] {
  if (stores.every(store => store.labels[nodeLabel] === undefined)) return [stores]
  const names = new Set(stores.map(store => store.labels[nodeLabel]))
  const nodes = [...names].map(name => stores.filter(store => store.labels[nodeLabel] === name))
  nodes.sort((left, right) => right.length - left.length)
  const full: ModelStore[][] = []
  while (nodes.length > 0 && nodes[0]!.length * (3 - full.length) >= nodes.flat().length) full.push(nodes.shift()!)
  return nodes.length === 0 ? full : [...full, nodes.flat()]
}
