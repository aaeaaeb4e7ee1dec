import type { RegionId, StoreId } from '../../../common/ids.js'
import { busiestMax, busyPercentMin, requestsOf, type StoreLoad } from '../../../wire/schedule-messages.js'
import type { RegionTree } from '../regions/region-tree.js'

/** A report averages over about this long, so one that arrives sooner after a change is ignored. */
export const reportWindowMs = 5_000
const settleMs = 4_000
/** A store must stay busy for this long, so that a burst moves nothing. It stops being busy below `stillBusyPercent`. */
const confirmMs = 4_500
export const stillBusyPercent = 70
const reportsMax = 12
const staleMs = 120_000
/** How long a measurement waits for a store that has not reported. */
const waitMsMax = 12_000
/** A store's requests changing by this factor is a new workload. That restarts a measurement that is at least `afterMs` old. */
const jump = { factor: 1.5, percentMin: 50, afterMs: 15_000 }
/** A region with this share of a store's requests invalidates the store's reports when it moves or splits. */
const notableShare = 0.03
/** The rate of a nearly idle store swings by chance, so a change is taken as a share of at least this many requests per second. */
const swingRequestsMin = 20

export interface Report {
  readonly atMs: number
  readonly percent: number
  readonly load: StoreLoad
  /** How much the store's requests differ from those of an earlier report, as a share of the higher rate. */
  readonly swing: number
}

interface Kept extends Report {
  /** The start of this report's time slot. A report that arrives within `settleMs` of that replaces this one. */
  readonly slotAtMs: number
  readonly versions: readonly (readonly [RegionId, number | undefined])[]
}

interface Known {
  latest: Report
  /** The last two reports that are at least `settleMs` apart, whether or not they belong to the measurement. */
  anchors: readonly [Report, Report]
  busySinceMs: number
  ignoredUntilMs: number
  reports: Kept[]
}

function swingOf(before: StoreLoad, after: StoreLoad): number {
  const from = requestsOf(before)
  const to = requestsOf(after)
  return Math.abs(to - from) / Math.max(swingRequestsMin, from, to)
}

/** Tracks how busy each store's event loop is. While any is busy, it collects comparable reports from all of them. */
export class BusyStores {
  /** The load spreader counts as active until this time. It expires if the spreader is paused. */
  spreadingUntilMs = -Infinity
  readonly #tree: RegionTree
  readonly #stores = new Map<StoreId, Known>()
  /** The start of the current measurement; undefined if none is running. */
  #sinceMs: number | undefined
  #waitingSinceMs: number | undefined

  constructor(tree: RegionTree) {
    this.#tree = tree
  }

  onHeartbeat(store: StoreId, load: StoreLoad, nowMs: number): void {
    if (load.busyPercent === undefined) return this.forget(store)
    const earlier = this.#stores.get(store)?.anchors.findLast(anchor => nowMs - anchor.atMs >= settleMs)
    const report: Report = {
      atMs: nowMs,
      percent: Math.min(100, load.busyPercent),
      load: { ...load, busiest: load.busiest.slice(0, busiestMax) },
      swing: earlier === undefined ? 0 : swingOf(earlier.load, load),
    }
    const known = this.#stores.get(store) ?? {
      latest: report,
      anchors: [report, report],
      busySinceMs: Infinity,
      ignoredUntilMs: -Infinity,
      reports: [],
    }
    this.#stores.set(store, known)
    known.latest = report
    if (earlier === known.anchors[1]) known.anchors = [earlier, report]
    if (report.percent < stillBusyPercent) known.busySinceMs = Infinity
    if (report.percent >= busyPercentMin) {
      known.busySinceMs = Math.min(known.busySinceMs, nowMs)
      this.#sinceMs ??= nowMs
    }
    if (this.#sinceMs === undefined || nowMs < Math.max(this.#sinceMs, known.ignoredUntilMs)) return
    const last = known.reports.at(-1)
    if (last !== undefined && nowMs - this.#sinceMs >= jump.afterMs && isJump(last, report)) return this.restart(nowMs)
    const versions = report.load.busiest
      .filter(flow => requestsOf(flow) >= notableShare * requestsOf(load))
      .map(({ regionId }) => [regionId, this.#tree.byId(regionId)?.version] as const)
    const slotAtMs = last !== undefined && nowMs - last.slotAtMs < settleMs ? known.reports.pop()!.slotAtMs : nowMs
    if (known.reports.push({ ...report, slotAtMs, versions }) > reportsMax) known.reports.shift()
  }

  /** Discards the measurement, because the load has changed. */
  restart(nowMs: number, pauseMs = settleMs): void {
    this.#clear()
    this.#sinceMs = nowMs + pauseMs
  }

  #clear(): void {
    for (const known of this.#stores.values()) known.reports = []
    this.#sinceMs = this.#waitingSinceMs = undefined
  }

  leaderMoved(region: RegionId, from: StoreId, to: StoreId, nowMs: number): void {
    if (
      this.#stores
        .get(from)
        ?.reports.at(-1)
        ?.versions.some(([id]) => id === region) !== true
    )
      return
    for (const store of [from, to]) this.#invalidate(this.#stores.get(store), nowMs)
  }

  #invalidate(known: Known | undefined, nowMs: number): void {
    if (known === undefined) return
    known.reports = []
    known.ignoredUntilMs = nowMs + settleMs
  }

  forget(store: StoreId): void {
    this.#stores.delete(store)
  }

  /** The store's event-loop utilization in percent, from its latest report; 0 if unknown. */
  percentOf(store: StoreId): number {
    return this.#stores.get(store)?.latest.percent ?? 0
  }

  /** Estimates the percentage of the store's event loop that `requests` per second take. */
  percentFor(store: StoreId, requests: number): number {
    const latest = this.#stores.get(store)?.latest
    return latest === undefined ? 0 : latest.percent * Math.min(1, requests / Math.max(1, requestsOf(latest.load)))
  }

  isLongBusy(store: StoreId): boolean {
    const known = this.#stores.get(store)
    return (
      known !== undefined &&
      known.latest.percent >= busyPercentMin &&
      known.latest.atMs - known.busySinceMs >= confirmMs
    )
  }

  /** @returns the reports of those stores that have any, oldest first; undefined if no store is busy, or reports are still expected */
  measurement(stores: readonly StoreId[], nowMs: number): ReadonlyMap<StoreId, readonly Report[]> | undefined {
    if (this.#sinceMs === undefined || nowMs < this.#sinceMs) return undefined
    if (stores.every(store => this.percentOf(store) < stillBusyPercent)) this.#clear()
    // Use only reports from after a store became busy, because earlier ones may predate the load.
    const fromMs = Math.min(
      ...stores.filter(store => this.isLongBusy(store)).map(store => this.#stores.get(store)!.busySinceMs),
    )
    if (fromMs === Infinity) return undefined
    const measured = new Map<StoreId, readonly Report[]>()
    let isComplete = true
    for (const store of stores) {
      const known = this.#stores.get(store)
      if (known === undefined) continue
      const hasSplit =
        known.reports[0]?.versions.some(([id, version]) => this.#tree.byId(id)?.version !== version) === true
      if (hasSplit) this.#invalidate(known, nowMs)
      const reports = known.reports.filter(report => report.atMs >= fromMs && nowMs - report.atMs < staleMs)
      if (reports.length > 0) measured.set(store, reports)
      else isComplete = false
    }
    this.#waitingSinceMs = isComplete ? undefined : (this.#waitingSinceMs ?? nowMs)
    return nowMs - (this.#waitingSinceMs ?? -Infinity) >= waitMsMax ? measured : undefined
  }
}

function isJump(before: Report, after: Report): boolean {
  const requests = [requestsOf(before.load), requestsOf(after.load)]
  return (
    Math.max(before.percent, after.percent) >= jump.percentMin &&
    Math.max(...requests) > jump.factor * Math.min(...requests)
  )
}
