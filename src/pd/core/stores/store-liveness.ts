import { compareDistances } from '../../../common/cluster/distance.js'
import type { StoreId } from '../../../common/ids.js'
import type { StoreMeta, StoreStats } from '../../../wire/messages.js'

/** `unheard`: no heartbeat since this leader was elected. Such a store is not treated as down before `maxStoreDownMs`. */
export type Liveness = 'up' | 'unheard' | 'disconnected' | 'down'

export interface LivenessConfig {
  /** Time without a heartbeat after which a store is `disconnected`, and no longer a scheduling target. */
  readonly storeDisconnectMs: number
  /** `max-store-down-time`: time without a heartbeat after which a store's replicas are rebuilt elsewhere. */
  readonly maxStoreDownMs: number
}

/** A store with less free space than this multiple of its reserve may be full before its next heartbeat. */
const nearReserves = 8

/** A delayed heartbeat makes a clock look behind, never ahead, so this many heartbeats must agree that it is behind. */
const clockSamples = 3

/**
 * A heartbeat is overdue after this multiple of the store's last interval. The minimum matches the default interval, because
 * extra heartbeats make the last interval short.
 */
const overdueIntervals = 1.5
const overdueMsMin = 7_500

interface LastHeartbeat {
  readonly atMs: number
  /** Time since the previous heartbeat. */
  readonly intervalMs: number
  readonly stats: StoreStats
  /** How far the store's clock was ahead in its latest heartbeats. */
  readonly aheadMs: readonly number[]
}

/** Tracks each store's last heartbeat on the leader's monotonic clock. Starts empty in each leadership. */
export class StoreLiveness {
  readonly #lastHeartbeats = new Map<StoreId, LastHeartbeat>()
  readonly #joinedAtMs = new Map<StoreId, number>()

  constructor(
    readonly config: LivenessConfig,
    readonly sinceMs: number,
  ) {}

  /** @param wallMs  PD's wall clock, to measure the store's clock offset */
  onHeartbeat(stats: StoreStats, nowMs: number, wallMs = 0): void {
    const aheadMs = stats.wallMs === 0 || wallMs === 0 ? 0 : stats.wallMs - wallMs
    const before = this.#lastHeartbeats.get(stats.storeId)?.aheadMs ?? []
    const intervalMs = this.silentMs(stats.storeId, nowMs)
    this.#lastHeartbeats.set(stats.storeId, {
      atMs: nowMs,
      intervalMs,
      stats,
      aheadMs: [...before, aheadMs].slice(-clockSamples),
    })
  }

  /** A new store is silent only since it registered, however long this leader has led. */
  onJoining(storeId: StoreId, nowMs: number): void {
    this.#joinedAtMs.set(storeId, nowMs)
  }

  forget(storeId: StoreId): void {
    this.#joinedAtMs.delete(storeId)
    this.#lastHeartbeats.delete(storeId)
  }

  statsOf(storeId: StoreId): StoreStats | undefined {
    return this.#lastHeartbeats.get(storeId)?.stats
  }

  /** Why no leader should move between these stores yet. Only the source can tell: PD may be on either side of a partition. */
  instability(from: StoreId | undefined, to: StoreId): string | undefined {
    const isUnstable = from !== undefined && this.statsOf(from)?.unstableStoreIds?.includes(to) === true
    return isUnstable ? `the connection from store ${from} to store ${to} was interrupted recently` : undefined
  }

  /** Orders equally fit targets of a leader transfer: stable ones first, and then the nearest to the source. */
  compareTargets(from: StoreId | undefined, left: StoreId, right: StoreId): number {
    const links = from === undefined ? undefined : this.statsOf(from)?.links
    const rttMs = (to: StoreId): number => links?.find(link => link.storeId === to)?.rttMs ?? 0
    const isUnstable = (to: StoreId): number => Number(this.instability(from, to) !== undefined)
    return isUnstable(left) - isUnstable(right) || compareDistances(rttMs(left), rttMs(right))
  }

  /** Whether any store's last report says that the V1 key view holds transactional data. */
  get hasV1Transactions(): boolean {
    for (const { stats } of this.#lastHeartbeats.values()) if (stats.hasV1Transactions === true) return true
    return false
  }

  /** How far the store's clock is ahead of PD's. A negative offset is reported only after `clockSamples` heartbeats. */
  clockAheadMs(storeId: StoreId): number {
    const aheadMs = this.#lastHeartbeats.get(storeId)?.aheadMs ?? []
    return aheadMs.length < clockSamples ? Math.max(0, ...aheadMs) : Math.max(...aheadMs)
  }

  /** The smallest split sizes among the stores; Infinity if no store has reported one. */
  splitSizes(): { readonly bytes: number; readonly keys: number } {
    const reports = [...this.#lastHeartbeats.values()].map(({ stats }) => stats)
    const least = (sizes: readonly number[]): number => Math.min(...sizes.filter(size => size > 0))
    return {
      bytes: least(reports.map(one => one.regionSplitBytes)),
      keys: least(reports.map(one => one.regionSplitKeys)),
    }
  }

  /** The stores whose last heartbeat reported a full disk, and those that are full or nearly so. */
  shortOfSpace(): { readonly full: readonly StoreId[]; readonly low: readonly StoreId[] } {
    const full: StoreId[] = []
    const low: StoreId[] = []
    for (const [id, { stats }] of this.#lastHeartbeats) {
      if (stats.isDiskFull) full.push(id)
      if (stats.isDiskFull || (stats.capacityBytes > 0 && stats.availableBytes < nearReserves * stats.reserveBytes))
        low.push(id)
    }
    return { full, low }
  }

  /** The stores that are down, and not yet tombstones. */
  downAmong(stores: readonly StoreMeta[], nowMs: number): readonly StoreId[] {
    return stores
      .filter(({ storeId, state }) => state !== 'tombstone' && this.of(storeId, nowMs) === 'down')
      .map(({ storeId }) => storeId)
  }

  silentMs(storeId: StoreId, nowMs: number): number {
    return nowMs - (this.#lastHeartbeats.get(storeId)?.atMs ?? this.#joinedAtMs.get(storeId) ?? this.sinceMs)
  }

  /** True if the store has missed a heartbeat. That is enough to cancel work that can be retried, but not to move replicas. */
  isOverdue(storeId: StoreId, nowMs: number): boolean {
    return (
      this.silentMs(storeId, nowMs) >
      Math.max(overdueMsMin, overdueIntervals * (this.#lastHeartbeats.get(storeId)?.intervalMs ?? 0))
    )
  }

  of(storeId: StoreId, nowMs: number): Liveness {
    const silentMs = this.silentMs(storeId, nowMs)
    if (silentMs >= this.config.maxStoreDownMs) return 'down'
    if (!this.#lastHeartbeats.has(storeId)) return 'unheard'
    return silentMs >= this.config.storeDisconnectMs ? 'disconnected' : 'up'
  }
}
