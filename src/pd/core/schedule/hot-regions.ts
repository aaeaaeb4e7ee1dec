import type { RegionId, StoreId } from '../../../common/ids.js'
import { busiestMax, requestsOf, type Flow, type RegionFlow, type StoreLoad } from '../../../wire/schedule-messages.js'
import type { RegionRecord } from '../regions/region-record.js'
import type { RegionTree } from '../regions/region-tree.js'
import { BusyStores } from './busy-stores.js'

/** After a transfer, clients need this long to find the new leader, and only then does its average reflect the region's load. */
const settleMs = 6_000
/** Load that no store has confirmed for this long is ignored. It is twice the longest heartbeat interval. */
const staleMs = 120_000
/** A region is loaded if it takes this much of its leader's event loop, with at least so many requests per second. */
const loadedMin = { percent: 2, requests: 5 }

interface Heat {
  readonly flow: RegionFlow
  readonly contactAtMs: number
  readonly movedAtMs: number
}

/** The load of the hot regions that one store leads. */
export interface LedLoad {
  readonly requests: number
  /** For each store that has replicas of them: which regions, and the bytes written to those. */
  readonly replicas: ReadonlyMap<StoreId, { readonly regionIds: readonly RegionId[]; readonly writtenBytes: number }>
}

/**
 * The busiest regions according to store heartbeats, tracked whether or not a scheduler uses them. Load belongs to the region,
 * so it moves with the leader at once and is counted once, however old the two stores' reports are.
 */
export class HotRegions {
  readonly busy: BusyStores
  readonly #tree: RegionTree
  /** The heat of regions, indexed by the store that leads them. */
  readonly #heat = new Map<StoreId, Map<RegionId, Heat>>()
  /** The requests per second of all regions that a store did not list individually. */
  readonly #rest = new Map<StoreId, number>()
  /** Every round needs these sums. They hold until the store's heat or the digest of its regions changes, or some heat is stale. */
  readonly #loads = new Map<StoreId, LedLoad & { readonly digest: number; readonly untilMs: number }>()

  constructor(tree: RegionTree) {
    this.#tree = tree
    this.busy = new BusyStores(tree)
  }

  onHeartbeat(store: StoreId, load: StoreLoad, nowMs: number): void {
    this.busy.onHeartbeat(store, load, nowMs)
    const named = load.busiest.slice(0, busiestMax)
    const heat = new Map([...(this.#heat.get(store) ?? [])].filter(([, { movedAtMs }]) => nowMs - movedAtMs < settleMs))
    let rest = named.reduce((sum, flow) => sum - requestsOf(flow), requestsOf(load))
    for (const [id, { flow }] of heat) if (!named.some(one => one.regionId === id)) rest -= requestsOf(flow)
    for (const flow of named) {
      if (heat.has(flow.regionId) || this.#tree.byId(flow.regionId)?.leaderStore !== store) continue
      heat.set(flow.regionId, { flow, contactAtMs: nowMs, movedAtMs: -Infinity })
    }
    this.#heat.set(store, heat)
    this.#loads.delete(store)
    this.#rest.set(store, Math.max(0, rest))
  }

  leaderMoved(region: RegionId, from: StoreId, to: StoreId, nowMs: number): void {
    this.busy.leaderMoved(region, from, to, nowMs)
    const heat = this.#heat.get(from)?.get(region)
    if (heat === undefined) return
    this.#heat.get(from)?.delete(region)
    this.#heat.get(to)?.set(region, { ...heat, movedAtMs: nowMs })
    this.#loads.delete(from)
    this.#loads.delete(to)
  }

  forget(store: StoreId): void {
    this.busy.forget(store)
    this.#heat.delete(store)
    this.#rest.delete(store)
    this.#loads.delete(store)
  }

  restOn(store: StoreId): number {
    return this.#rest.get(store) ?? 0
  }

  flowOf({ regionId, leaderStore }: RegionRecord): Flow | undefined {
    return leaderStore === undefined ? undefined : this.#heat.get(leaderStore)?.get(regionId)?.flow
  }

  /** Requests per second; 0 for a region that its store does not list among the busiest. */
  requestsOf(region: RegionRecord): number {
    const flow = this.flowOf(region)
    return flow === undefined ? 0 : requestsOf(flow)
  }

  /** The percentage of a store's event loop that leading the region takes; 0 if that is too little to matter, or unknown. */
  busyPercentOf(region: RegionRecord, store = region.leaderStore): number {
    const requests = this.requestsOf(region)
    const percent = store === undefined || requests < loadedMin.requests ? 0 : this.busy.percentFor(store, requests)
    return percent < loadedMin.percent ? 0 : percent
  }

  each(nowMs: number, visit: (region: RegionRecord, flow: RegionFlow, leader: StoreId) => void): void {
    for (const store of this.#heat.keys())
      this.#eachLedBy(store, nowMs, (region, { flow }) => visit(region, flow, store))
  }

  /** The hot regions that have a replica on the store. */
  on(store: StoreId, nowMs: number): RegionRecord[] {
    return [...this.#heat.keys()]
      .flatMap(leader => this.ledBy(leader, nowMs).replicas.get(store)?.regionIds ?? [])
      .flatMap(id => this.#tree.byId(id) ?? [])
  }

  ledBy(store: StoreId, nowMs: number): LedLoad {
    const known = this.#loads.get(store)
    const digest = this.#tree.digestOf(store)
    if (known?.digest === digest && nowMs < known.untilMs) return known
    const replicas = new Map<StoreId, { regionIds: RegionId[]; writtenBytes: number }>()
    const load = { requests: 0, replicas, digest, untilMs: Infinity }
    this.#eachLedBy(store, nowMs, (region, { flow, contactAtMs }) => {
      load.requests += requestsOf(flow)
      load.untilMs = Math.min(load.untilMs, contactAtMs + staleMs)
      for (let at = 0; at < region.peerCount; at++) {
        let replica = replicas.get(region.storeAt(at))
        if (replica === undefined) replicas.set(region.storeAt(at), (replica = { regionIds: [], writtenBytes: 0 }))
        replica.regionIds.push(region.regionId)
        replica.writtenBytes += flow.writtenBytes
      }
    })
    this.#loads.set(store, load)
    return load
  }

  #eachLedBy(store: StoreId, nowMs: number, visit: (region: RegionRecord, heat: Heat) => void): void {
    for (const heat of this.#heat.get(store)?.values() ?? []) {
      const region = this.#tree.byId(heat.flow.regionId)
      if (region?.leaderStore === store && nowMs - heat.contactAtMs < staleMs) visit(region, heat)
    }
  }
}
