/** Estimates what each region costs its leader and its replicas, in shares of an event loop. */
import type { RegionId, StoreId } from '../../../common/ids.js'
import { busyPercentMin, type Flow } from '../../../wire/schedule-messages.js'
import type { RegionTree } from '../regions/region-tree.js'
import { reportWindowMs, type Report } from './busy-stores.js'

/**
 * The cost of a write relative to a read: on every replica, and additionally on the leader. Each `bytes` written count as another write.
 */
const writeWork = { replica: 0.7, leader: 1.8, bytes: 4_096 }
/** A store with less work per second is busy with something that moving regions would not change. */
const workMin = 20
/**
 * Under many requests in flight all stores are busy, and only the one that limits the clients has a long queue. If the longest wait is at
 * least `longMs`, a store counts as up to `discount` less busy, in proportion to how much shorter its own wait is. This applies only
 * to reads: the splits that would even out writes shrink their Raft batches, which costs more than the balance gains.
 */
const queues = { longMs: 1, discount: 0.2, writeShareMax: 0.1 }
/**
 * Two stores count as equally loaded within `base`, plus allowances for load drift and sampling error in the averaged reports. Stores
 * report at different times, so a cluster whose rate changes looks uneven. The drift is therefore at least `swings` times the mean swing.
 */
const tolerance = { base: 0.04, drift: 0.12, swings: 3, deviations: 2 }

export interface RegionCost {
  /** The cost on the leader's store, which moves with the leadership. */
  readonly leader: number
  /** The cost on every replica, including the leader. */
  readonly replica: number
}

export interface StoreEstimate {
  /** The share of time in which its event loop was busy, less the discount for a short queue. */
  readonly busy: number
  /** The store's total estimated load. */
  readonly load: number
  /** The part of `load` that belongs to no listed region. */
  readonly fixed: number
}

export interface LoadEstimate {
  readonly stores: ReadonlyMap<StoreId, StoreEstimate>
  readonly regions: Map<RegionId, RegionCost>
  /** A store within this share of the mean load may be exactly at it. */
  readonly tolerance: number
}

const meanOf = (reports: readonly Report[], of: (report: Report) => number): number =>
  reports.reduce((sum, report) => sum + of(report), 0) / reports.length

function workOf({ reads, writes, writtenBytes }: Flow): RegionCost {
  const units = writes + writtenBytes / writeWork.bytes
  return { leader: reads + writeWork.leader * units, replica: writeWork.replica * units }
}

/** The average work of the regions that the reporting store still leads, and each store's total. */
function averageWork(
  measured: ReadonlyMap<StoreId, readonly Report[]>,
  tree: RegionTree,
): { readonly regions: ReadonlyMap<RegionId, RegionCost>; readonly stores: ReadonlyMap<StoreId, number> } {
  const regions = new Map<RegionId, RegionCost>()
  const stores = new Map<StoreId, number>()
  const add = (store: StoreId, work: number): void => {
    stores.set(store, (stores.get(store) ?? 0) + work)
  }
  for (const [store, reports] of measured) {
    for (const { load } of reports) {
      const all = workOf(load)
      add(store, (all.leader + all.replica) / reports.length)
      for (const flow of load.busiest) {
        const region = tree.byId(flow.regionId)
        if (region?.leaderStore !== store) continue
        const work = workOf(flow)
        const sum = regions.get(flow.regionId) ?? { leader: 0, replica: 0 }
        const leader = work.leader / reports.length
        const replica = work.replica / reports.length
        regions.set(flow.regionId, { leader: sum.leader + leader, replica: sum.replica + replica })
        for (let at = 0; at < region.peerCount; at++) if (region.storeAt(at) !== store) add(region.storeAt(at), replica)
      }
    }
  }
  return { regions, stores }
}

/** The mean wait of requests at each busy store that reports one and serves mostly reads. */
function busyWaitsOf(measured: ReadonlyMap<StoreId, readonly Report[]>): ReadonlyMap<StoreId, number> {
  return new Map(
    [...measured].flatMap(([store, reports]) => {
      const waitMs = meanOf(reports, report => report.load.queueMs ?? NaN)
      const isRead = reports.every(({ load }) => load.writes <= queues.writeShareMax * (load.reads + load.writes))
      const isBusy = meanOf(reports, report => report.percent) >= busyPercentMin
      return isRead && isBusy && Number.isFinite(waitMs) && waitMs >= 0 ? [[store, waitMs]] : []
    }),
  )
}

/**
 * Estimates each store's load. Neither requests nor busy time alone show a store's load. Requests differ in cost, and a store with few
 * requests is busier than they explain, because its batches are small. So a store's load is what its requests would cost on the busiest
 * store, kept between its busy share and the cube of that share. Saturated stores with equal queues thereby count as equal, whatever
 * their requests.
 * @returns undefined if no busy store serves enough requests
 */
export function estimateLoad(
  measured: ReadonlyMap<StoreId, readonly Report[]>,
  tree: RegionTree,
): LoadEstimate | undefined {
  const work = averageWork(measured, tree)
  const waitsMs = busyWaitsOf(measured)
  const longestMs = Math.max(0, ...waitsMs.values())
  const all = [...measured].map(([storeId, reports]) => {
    const share = meanOf(reports, report => report.percent) / 100
    const shortness = longestMs < queues.longMs ? 0 : 1 - (waitsMs.get(storeId) ?? longestMs) / longestMs
    return {
      storeId,
      reports,
      share,
      busy: share * (1 - queues.discount * shortness),
      work: work.stores.get(storeId) ?? 0,
    }
  })
  const [busiest] = all
    .filter(store => store.work >= workMin)
    .sort((left, right) => right.busy - left.busy || right.work - left.work)
  if (busiest === undefined) return undefined
  const unit = busiest.share / busiest.work
  const stores = new Map(
    all.map(({ storeId, share, busy, work: own }) => {
      const load = Math.min(share, Math.max(busy ** 3, own * unit))
      return [storeId, { busy, load, fixed: load, unit: own >= workMin ? load / own : unit }]
    }),
  )
  const regions = new Map<RegionId, RegionCost>()
  for (const [id, { leader, replica }] of work.regions) {
    const region = tree.byId(id)!
    const home = stores.get(region.leaderStore!)!
    const holders = region.peers().flatMap(peer => stores.get(peer.storeId) ?? [])
    // A replica costs no more than the least busy of its stores explains, or that store would seem to have room once it is rid of it.
    const replicaUnit = Math.min(unit, ...holders.map(store => store.unit))
    const cost = {
      leader: leader * home.unit + replica * (Math.min(unit, home.unit) - replicaUnit),
      replica: replica * replicaUnit,
    }
    regions.set(id, cost)
    home.fixed -= cost.leader
    for (const store of holders) store.fixed -= cost.replica
  }
  const windows = 1 + (busiest.reports.at(-1)!.atMs - busiest.reports[0]!.atMs) / reportWindowMs
  const chance = tolerance.deviations / Math.sqrt((busiest.work * windows * reportWindowMs) / 1_000)
  const drift = Math.max(
    tolerance.drift,
    tolerance.swings * meanOf([...measured.values()].flat(), report => report.swing),
  )
  return { stores, regions, tolerance: tolerance.base + drift / windows + chance }
}
