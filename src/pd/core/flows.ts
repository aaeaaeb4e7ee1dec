import type { RegionId, StoreId } from '../../common/ids.js'
import { busiestRows, measures, rowLength, totalsOf, type Measure, type Traffic } from '../../common/cluster/traffic.js'
import { busiestMax } from '../../wire/schedule-messages.js'
import type { RegionRecord } from './regions/region-record.js'

/** Traffic per second. */
export type Rates = Readonly<Record<Measure, number>>

interface Report {
  readonly total: Rates
  readonly busiest: ReadonlyMap<RegionId, Rates>
}

const idle: Report = { total: { reads: 0, readBytes: 0, writes: 0, writtenBytes: 0 }, busiest: new Map() }

/** The traffic that each store served between its last two heartbeats, in total and for its busiest regions. No balancer uses it. */
export class Flows {
  readonly #reports = new Map<StoreId, Report>()
  /** Regions whose leadership a store gave up, with the number of its reports that can still include the leader's reads. */
  readonly #formerlyLed = new Map<StoreId, Map<RegionId, number>>()
  readonly #isUp: (store: StoreId) => boolean

  constructor(isUp: (store: StoreId) => boolean) {
    this.#isUp = isUp
  }

  onHeartbeat(store: StoreId, traffic: Traffic | undefined): void {
    this.#reports.set(store, traffic === undefined ? idle : reportOf(traffic))
    const led = this.#formerlyLed.get(store)
    for (const [region, reports] of led ?? []) {
      if (reports > 1) led?.set(region, reports - 1)
      else led?.delete(region)
    }
  }

  /** After a leader change, the old leader's current report and its next one include what it served as the leader. */
  onRegionHeartbeat(before: RegionRecord | undefined, { regionId, leaderStore }: RegionRecord): void {
    const store = before?.leaderStore
    if (store === undefined || store === leaderStore || !this.busiestOn(store).has(regionId)) return
    this.#formerlyLed.set(store, (this.#formerlyLed.get(store) ?? new Map<RegionId, number>()).set(regionId, 2))
  }

  forget(store: StoreId): void {
    this.#reports.delete(store)
    this.#formerlyLed.delete(store)
  }

  ofStore(store: StoreId): Rates {
    return this.#of(store).total
  }
  busiestOn(store: StoreId): Report['busiest'] {
    return this.#of(store).busiest
  }

  /** A region's traffic over all replicas, because followers serve reads too. undefined if no store lists it among its busiest. */
  ofRegion(region: RegionRecord): Rates | undefined {
    const served = region.peers().flatMap(({ storeId }) => this.busiestOn(storeId).get(region.regionId) ?? [])
    const sum = (measure: Measure): number => served.reduce((total, rates) => total + rates[measure], 0)
    if (served.length === 0) return undefined
    return {
      reads: sum('reads'),
      readBytes: sum('readBytes'),
      writes: sum('writes'),
      writtenBytes: sum('writtenBytes'),
    }
  }

  /** Follower reads and stale reads per second that replicas other than the leader served. */
  followerReadsOf(region: RegionRecord): number {
    const { regionId, leaderStore } = region
    let sum = 0
    for (let at = 0; at < region.peerCount; at++) {
      const store = region.storeAt(at)
      if (store === leaderStore) continue
      const reads = this.#reports.get(store)?.busiest.get(regionId)?.reads ?? 0
      if (reads > 0 && this.#formerlyLed.get(store)?.has(regionId) !== true && this.#isUp(store)) sum += reads
    }
    return sum
  }

  /** The regions that are among the busiest of any store, and are read there. */
  readRegions(): ReadonlySet<RegionId> {
    const ids = new Set<RegionId>()
    for (const store of this.#reports.keys())
      for (const [id, { reads }] of this.busiestOn(store)) if (reads > 0) ids.add(id)
    return ids
  }

  #of(store: StoreId): Report {
    return this.#isUp(store) ? (this.#reports.get(store) ?? idle) : idle
  }
}

function reportOf(traffic: Traffic): Report {
  const { rows, ms } = traffic
  const plus = (rates: Rates, counts: readonly number[], from: number): Rates => {
    const sum = { ...rates }
    for (const [at, measure] of measures.entries())
      sum[measure] += Math.ceil((1_000 * counts[from + at]!) / Math.max(1, ms))
    return sum
  }
  const busiest = new Map<RegionId, Rates>()
  for (const row of busiestRows(traffic, busiestMax)) {
    // A sampled report has a row for each measure of a region.
    const region = rows[row * rowLength] as RegionId
    busiest.set(region, plus(busiest.get(region) ?? idle.total, rows, row * rowLength + 1))
  }
  return { total: plus(idle.total, totalsOf(traffic), 0), busiest }
}
