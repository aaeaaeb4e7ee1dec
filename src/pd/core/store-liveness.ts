import type { StoreId } from '../../common/ids.js'
import type { StoreStats } from '../../wire/messages.js'

/** `unheard`: this leader has not heard it yet; nothing bad is concluded before maxStoreDownMs. */
export type Liveness = 'up' | 'unheard' | 'disconnected' | 'down'

export interface LivenessConfig {
  /** Silence after which a store is `disconnected`: no target for anything. */
  readonly storeDisconnectMs: number
  /** `max-store-down-time`: silence after which its replicas are rebuilt elsewhere. */
  readonly maxStoreDownMs: number
}

/** A store with less than this many of its reserves free may be full before its next report. */
const nearReserves = 8

/** A beat that was long on its way makes a clock look late by as much, never early: so many beats have to agree. */
const clockBeats = 3

/** A heartbeat is missed after this many of the store's last intervals, and no sooner than at the default one: some come out of turn. */
const overdueIntervals = 1.5
const overdueMsMin = 7_500

interface Heard {
  readonly atMs: number
  /** Since the beat before. */
  readonly intervalMs: number
  readonly stats: StoreStats
  /** By how much the store's clock was ahead in its last beats. */
  readonly aheadMs: readonly number[]
}

/** When each store was last heard, on the monotonic clock of the leader. Starts empty with each leadership. */
export class StoreLiveness {
  readonly #heard = new Map<StoreId, Heard>()

  constructor(readonly config: LivenessConfig, readonly sinceMs: number) {}

  /** @param wallMs  our wall clock, to compare the store's with */
  heard(stats: StoreStats, nowMs: number, wallMs = 0): void {
    const aheadMs = stats.wallMs === 0 || wallMs === 0 ? 0 : stats.wallMs - wallMs
    const before = this.#heard.get(stats.storeId)?.aheadMs ?? []
    const intervalMs = this.silentMs(stats.storeId, nowMs)
    this.#heard.set(stats.storeId, { atMs: nowMs, intervalMs, stats, aheadMs: [...before, aheadMs].slice(-clockBeats) })
  }

  forget(storeId: StoreId): void { this.#heard.delete(storeId) }

  statsOf(storeId: StoreId): StoreStats | undefined { return this.#heard.get(storeId)?.stats }

  /** Whether any store's last report says that the V1 key view holds transactional data. */
  get hasV1Transactions(): boolean {
    for (const { stats } of this.#heard.values()) if (stats.hasV1Transactions === true) return true
    return false
  }

  /** Negative: behind ours, which takes some beats to tell. */
  clockAheadMs(storeId: StoreId): number {
    const aheadMs = this.#heard.get(storeId)?.aheadMs ?? []
    return aheadMs.length < clockBeats ? Math.max(0, ...aheadMs) : Math.max(...aheadMs)
  }

  /** The least that any of them cuts regions into; Infinity: none has told. */
  splitSizes(): { readonly bytes: number; readonly keys: number } {
    const told = [...this.#heard.values()].map(({ stats }) => stats)
    const least = (sizes: readonly number[]): number => Math.min(...sizes.filter(size => size > 0))
    return { bytes: least(told.map(one => one.regionSplitBytes)), keys: least(told.map(one => one.regionSplitKeys)) }
  }

  /** Stores whose disks are full by what they said last, and those that soon may be. */
  shortOfSpace(): { readonly full: readonly StoreId[]; readonly low: readonly StoreId[] } {
    const full: StoreId[] = []
    const low: StoreId[] = []
    for (const [id, { stats }] of this.#heard) {
      if (stats.isDiskFull) full.push(id)
      if (stats.isDiskFull || (stats.capacityBytes > 0 && stats.availableBytes < nearReserves * stats.reserveBytes)) low.push(id)
    }
    return { full, low }
  }

  silentMs(storeId: StoreId, nowMs: number): number { return nowMs - (this.#heard.get(storeId)?.atMs ?? this.sinceMs) }

  /** It has missed a heartbeat: too little to move anything, and enough to give up what can be tried again. */
  isOverdue(storeId: StoreId, nowMs: number): boolean {
    return this.silentMs(storeId, nowMs) > Math.max(overdueMsMin, overdueIntervals * (this.#heard.get(storeId)?.intervalMs ?? 0))
  }

  of(storeId: StoreId, nowMs: number): Liveness {
    const silentMs = this.silentMs(storeId, nowMs)
    if (silentMs >= this.config.maxStoreDownMs) return 'down'
    if (!this.#heard.has(storeId)) return 'unheard'
    return silentMs >= this.config.storeDisconnectMs ? 'disconnected' : 'up'
  }
}
