/** The scenarios of `karst sim pd`. Each disturbs a balanced cluster, and PD must reach a goal and then stop moving regions. */
import type { PdConfig } from '../../pd/config.js'
import { OracleFailure } from '../failure.js'
import {
  addNode,
  comparableStores,
  fillNodes,
  peersPerStore,
  regionsOutsideCopysets,
  unequalNodes,
} from './model-nodes.js'
import { regionBytes, type ModelStore } from './model-store.js'
import { evenly, PdModel, spreadOf } from './model.js'

export interface ModelSize {
  readonly seed: number
  readonly stores: number
  readonly regions: number
  /** The setting `schedule.store-limit`. */
  readonly storeLimit: number
}

export interface CaseResult {
  /** Simulated time from the disturbance to the goal. */
  readonly seconds: number
  readonly leaderMoves: number
  readonly replicaMoves: number
  readonly regions: number
  /** At the end: the largest deviation of a store from the mean, as a fraction of the mean. */
  readonly leaderSpread: number
  readonly dataSpread: number
  /** The mean number of other stores with which a store shares a region. */
  readonly peers: number
}

interface Case {
  readonly config?: Partial<PdConfig>
  /** The number of stores on each node. It replaces the given number of stores. */
  readonly nodes?: readonly number[]
  readonly labelsOf?: (at: number, stores: number) => Record<string, string>
  /** @returns a function that is true once the goal is reached */
  readonly disturb: (model: PdModel) => () => boolean
}

export const caseMsMax = 24 * 3_600_000

/** Whether all stores are within 10 % of the mean, or within PD's tolerance, which is larger in a small cluster. */
export function isBalanced(model: PdModel): boolean {
  const { stores, pd } = model
  const isEven = (values: readonly number[], unit: number): boolean =>
    spreadOf(values) <= 0.1 || Math.max(...values) - Math.min(...values) <= pd.config.tolerantRegions * unit
  return (
    isEven(
      stores.map(store => store.led.size),
      1,
    ) &&
    comparableStores(model).every(some =>
      isEven(
        some.map(store => store.bytes),
        regionBytes,
      ),
    )
  )
}

const someOf = ({ stores }: PdModel): number => Math.ceil(stores.length / 10)
const addStores = (model: PdModel): readonly ModelStore[] =>
  Array.from({ length: someOf(model) }, () => model.addStore())

/** All load is on regions that one store leads. */
const hotSpot =
  (load: 'reads' | 'writes'): Case['disturb'] =>
  model => {
    const perRegion = 1_000
    const hot = [...model.stores[0]!.led].slice(0, 4 * model.stores.length)
    for (const region of hot) region[load] = perRegion
    const mean = (hot.length * perRegion) / model.stores.length
    return () => model.stores.every(store => store.requests <= Math.max(1.2 * mean, mean + perRegion))
  }

/** Copysets are turned on in a cluster that had none. Then a store is removed, and one is added to another node. */
const copysetsOn = (nodes: readonly number[]): Case => ({
  nodes,
  config: { copysets: 'on' },
  disturb: model => {
    const isDone = (): boolean => isBalanced(model) && regionsOutsideCopysets(model) === 0
    model.until('regions are within copysets', isDone, caseMsMax)
    const removed = model.stores.at(-2)!
    model.remove(removed)
    addNode(model, 'n0', 1)
    return () => model.isRemoved(removed) && isDone()
  },
})

export const cases = {
  'add-nodes': {
    disturb: model => {
      addStores(model)
      return () => isBalanced(model)
    },
  },
  'add-nodes-dynamic': {
    disturb: model => {
      for (let wave = 0; wave < 3; wave++) {
        addStores(model)
        model.run(60_000)
      }
      return () => isBalanced(model)
    },
  },
  'scale-in-out': {
    disturb: model => {
      const added = addStores(model)
      model.until('new stores are filled', () => isBalanced(model), caseMsMax)
      for (const store of added) model.remove(store)
      return () => added.every(store => model.isRemoved(store)) && isBalanced(model)
    },
  },
  'delete-nodes': {
    config: { maxStoreDownMs: 60_000 },
    disturb: model => {
      const dead = model.stores[0]!
      model.kill(dead)
      return () => dead.regions === 0 && isBalanced(model)
    },
  },
  'hot-read': { disturb: hotSpot('reads') },
  'hot-write': { disturb: hotSpot('writes') },
  'region-split': {
    disturb: model => {
      // Like an import: the last region grows and splits repeatedly.
      const last = model.regions.at(-1)!
      for (let left = Math.min(1_000, model.regions.length / 2); left > 0; left--) {
        model.groups.change(last, { bytes: 2 * regionBytes })
        model.groups.split(last, last.start + 1, true)
        model.run(500)
      }
      return () => isBalanced(model)
    },
  },
  'region-merge': {
    config: { splitMergeIntervalMs: 10_000 },
    disturb: model => {
      const before = model.groups.regions.size
      for (const region of model.regions) model.groups.change(region, { bytes: Math.round(regionBytes / 10) })
      return () => model.groups.regions.size <= Math.ceil(before / 3) && isBalanced(model)
    },
  },
  'label-isolation': {
    labelsOf: (at, stores) => ({ zone: `z${Math.floor((3 * at) / stores)}`, host: `h${at}` }),
    disturb: model => () =>
      model.regions.every(
        ({ peers }) =>
          peers.length === 3 && new Set(peers.map(peer => model.groups.storeOf(peer).labels['zone'])).size === 3,
      ),
  },
  'copysets-3-nodes': copysetsOn(unequalNodes[3]),
  'copysets-4-nodes': copysetsOn(unequalNodes[4]),
  'copysets-7-nodes': copysetsOn(unequalNodes[7]),
} as const satisfies Record<string, Case>
export type CaseName = keyof typeof cases

export function resultOf(model: PdModel, tookMs: number): CaseResult {
  const {
    groups: { moves, regions },
    stores,
  } = model
  const leaderMoves = moves.filter(move => move.of === 'leader').length
  return {
    seconds: Math.round(tookMs / 1_000),
    leaderMoves,
    replicaMoves: moves.length - leaderMoves,
    regions: regions.size,
    leaderSpread: spreadOf(stores.map(store => store.led.size)),
    dataSpread: Math.max(...comparableStores(model).map(some => spreadOf(some.map(store => store.bytes)))),
    peers: peersPerStore(model),
  }
}

/** @throws OracleFailure */
export function runCase(name: CaseName, { seed, stores, regions, storeLimit }: ModelSize): CaseResult {
  const { config, nodes, labelsOf, disturb }: Case = cases[name]
  const model = new PdModel(seed, { storeLimit, ...config })
  if (nodes !== undefined) fillNodes(model, nodes, regions)
  else model.fill(regions, evenly(Array.from({ length: stores }, (_, at) => model.addStore(labelsOf?.(at, stores)))))
  model.run(1_000)
  const fromMs = model.time.now
  const isReached = disturb(model)
  model.until('PD reaches the goal', isReached, caseMsMax)
  const tookMs = model.time.now - fromMs
  model.settle(caseMsMax)
  if (!isReached())
    throw new OracleFailure('PD stays at the goal', 'sim/pd-model/cases.ts', JSON.stringify(resultOf(model, tookMs)))
  return resultOf(model, tookMs)
}
