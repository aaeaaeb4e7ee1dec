import { singleKey } from '../../common/keys/request-range.js'
import { BusyMonitor } from '../../store/context/busy-monitor.js'
import { LoadDivider } from '../../store/split/load-divider.js'
import { keyOf, numberOf, type ModelRegion } from './model-region.js'
import type { ModelStore } from './model-store.js'
import type { PdModel } from './model.js'

/** Clients that send requests as fast as the slowest of their stores responds. */
export interface ModelClients {
  /** The key below which this share of the requests falls at this time. */
  readonly keyAt: (share: number, nowMs: number) => number
  readonly writeShare: number
  /** What a request costs, relative to the usual. Default 1. */
  readonly cost?: number
  /** Requests per second. Default: unlimited. */
  readonly rateMax?: number
}

/** The wait of a request at a store that is half used, and at one that limits its clients. */
const queueMs = { half: 0.1, max: 20 }
/** The most requests that are sampled per region at a time, which bounds the model's own CPU cost. */
const samplesMax = 2_000
/** A store reports the mean rates of this many seconds. */
const reportedSeconds = 5

/** Gives a model's stores limited CPU, and derives the load of its regions from clients. Stores split by load with the real code. */
export class ModelLoad {
  clients: readonly ModelClients[] = []
  /** Each group of clients' requests in the last second. */
  rates: readonly number[] = []
  /** Reads per second that a store can serve. */
  capacityOf: (store: ModelStore) => number = () => 3_000
  /** A store at a share of its maximum load is busy for `share ** busyExponent` of the time, because its batches are smaller. */
  busyExponent = 0.6
  /** The cost of a write in units of reads. It differs from PD's estimate on purpose, as real costs do. */
  writeCost = { leader: 3, follower: 0.8 }
  reportsQueues = true
  readonly #model: PdModel
  readonly #monitors = new Map<ModelStore, { readonly monitor: BusyMonitor; busyMs: number }>()
  #recentRates: readonly (readonly number[])[] = []
  readonly #dividers = new Map<ModelRegion, LoadDivider>()

  constructor(model: PdModel) {
    this.#model = model
    model.groups.onLoadSplit = (region, shares) => {
      if (!this.#dividers.has(region)) this.#dividers.set(region, new LoadDivider(shares, model.random, key => key))
    }
    this.#second()
  }

  #second(): void {
    const { time, regions, random, groups } = this.#model
    time.after(1_000, () => {
      this.#second()
    })
    const spans = this.clients.map(
      clients =>
        new Map(
          regions.map(region => [
            region,
            [shareBelow(clients, region.start, time.now), shareBelow(clients, region.end, time.now)] as const,
          ]),
        ),
    )
    const used = this.#serve(spans)
    for (const [region, divider] of this.#dividers) {
      for (const [at, clients] of this.clients.entries()) {
        const [from, to] = spans[at]!.get(region) ?? [0, 0]
        const count = this.rates[at]! * (to - from) * Math.min(1, samplesMax / (region.reads + region.writes))
        for (let left = count; left >= 1; left--)
          divider.count(singleKey(keyOf(clients.keyAt(random.between(from, to), time.now))))
      }
      const keys = divider.endSecond()
      if (keys === undefined) continue
      this.#dividers.delete(region)
      for (const key of keys) groups.split(region, numberOf(key))
    }
    for (const store of this.#model.stores) this.#report(store, used.get(store) ?? 0)
  }

  /** Raises the rates of all clients together, until each meets its limit or a saturated store. @returns each store's used share */
  #serve(spans: readonly ReadonlyMap<ModelRegion, readonly [number, number]>[]): ReadonlyMap<ModelStore, number> {
    const [{ regions, groups }, { writeCost }] = [this.#model, this]
    const costs = this.clients.map(({ writeShare, cost = 1 }, at) => {
      const each = new Map<ModelStore, number>()
      for (const [region, [from, to]] of spans[at]!) {
        for (const peer of region.peers) {
          const work =
            peer.peerId === region.leader?.peerId
              ? 1 + writeShare * (writeCost.leader - 1)
              : writeShare * writeCost.follower
          const store = groups.storeOf(peer)
          each.set(store, (each.get(store) ?? 0) + ((to - from) * work * cost) / this.capacityOf(store))
        }
      }
      return each
    })
    const rates = this.clients.map(() => 0)
    const sumOn = (store: ModelStore, of: (at: number) => number): number =>
      costs.reduce((sum, each, at) => sum + (each.get(store) ?? 0) * of(at), 0)
    const usedOf = (store: ModelStore): number => sumOn(store, at => rates[at]!)
    const { stores } = this.#model
    const leftOf = (at: number): number => (this.clients[at]!.rateMax ?? Infinity) - rates[at]!
    for (let open = rates.map((_, at) => at); open.length > 0;) {
      const growing = open
      const steps = stores.map(store => (1 - usedOf(store)) / sumOn(store, at => Number(growing.includes(at))))
      const step = Math.min(...growing.map(leftOf), ...steps.filter(Number.isFinite))
      for (const at of growing) rates[at]! += step
      open = growing.filter(
        at => leftOf(at) > 1e-6 && stores.every(store => (costs[at]!.get(store) ?? 0) === 0 || usedOf(store) < 0.999),
      )
    }
    this.rates = rates
    const recent = (this.#recentRates = [...this.#recentRates, rates].slice(-reportedSeconds))
    const means = rates.map((_, at) => recent.reduce((sum, past) => sum + (past[at] ?? 0), 0) / recent.length)
    for (const region of regions) {
      region.reads = region.writes = 0
      for (const [at, { writeShare }] of this.clients.entries()) {
        const [from, to] = spans[at]!.get(region)!
        region.reads += means[at]! * (to - from) * (1 - writeShare)
        region.writes += means[at]! * (to - from) * writeShare
      }
    }
    return new Map(stores.map(store => [store, usedOf(store)]))
  }

  #report(store: ModelStore, used: number): void {
    const { time } = this.#model
    const own = this.#monitors.get(store) ?? { monitor: new BusyMonitor(), busyMs: 0 }
    this.#monitors.set(store, own)
    own.busyMs += 1_000 * used ** this.busyExponent
    if (own.monitor.endSecond({ monotonicMs: () => time.now, wallMs: () => 0, busyMs: () => own.busyMs }))
      store.heartbeatAtMs = time.now
    store.busyPercent = own.monitor.percent
    store.queueMs = this.reportsQueues
      ? Math.min(queueMs.max, (queueMs.half * used) / Math.max(Number.EPSILON, 1 - used))
      : undefined
  }
}

function shareBelow({ keyAt }: ModelClients, key: number, nowMs: number): number {
  if (keyAt(0, nowMs) >= key) return 0
  let low = 0
  let high = 1
  for (let steps = 0; steps < 24; steps++) {
    const middle = (low + high) / 2
    if (keyAt(middle, nowMs) < key) low = middle
    else high = middle
  }
  return high
}
