import type { StoreId } from '../../../common/ids.js'
import { slowMsMin, type StoreLoad } from '../../../wire/schedule-messages.js'
import type { Nodes } from '../stores/nodes.js'
import type { SchedulingChange } from './scheduling-state.js'

const slowScore = 100
/** Hysteresis: a score between this and `slowScore` does not change a store's status. */
const wellScore = 50
/** A store is slow when its latency is this many times the median of the other nodes. */
const slowFactor = 4
/** A store counts as slow only once all its reports for this long have been slow. */
const confirmMs = 2_500
/** Latencies are medians of several seconds, so another store's report shows a common slowdown up to this much later. */
const lagMs = 1_500
/** Slow event loops make all latencies vary widely, so an eviction compares with the others' highest of this long. */
const peakMs = 10_000
const recentMax = 32
/**
 * Some stores are slow only while they lead. An eviction within `relapsePeriods` recovery periods of the last recovery
 * is a relapse, which multiplies the time that the next recovery takes.
 */
const relapsePeriods = 30
const relapseFactor = 4
const recoveryPeriodsMax = 16

type SlowVerdict = Extract<SchedulingChange, { kind: 'slow' | 'recovered' }>

interface Sample extends Pick<StoreLoad, 'syncMs' | 'applyMs'> {
  readonly atMs: number
}

interface Pace extends Sample {
  /** The reports of the last `peakMs`, with this one. */
  readonly recent: readonly Sample[]
  readonly score: number
  /** The start of the current run of slow (or healthy) reports; Infinity if the last report was not one. */
  readonly slowSinceMs: number
  readonly wellSinceMs: number
  readonly isConfirmed: boolean
}

type Latency = keyof typeof slowMsMin
/** The latency of another store to compare with; undefined leaves that store out. */
type LatencyOf = (pace: Pace, latency: Latency) => number | undefined

const latest: LatencyOf = (pace, latency) => pace[latency]
/** The highest recent latency of a store that has reported since that time. */
const peakIfSince =
  (sinceMs: number): LatencyOf =>
  (pace, latency) =>
    pace.atMs >= sinceMs ? Math.max(...pace.recent.map(one => one[latency])) : undefined

/**
 * Detects a store that is much slower than those of other nodes, and the recovery of its whole node. The stores of a node often share a
 * disk, so they count as one opinion and as one failure. If all nodes are slow, none is reported.
 */
export class SlowStores {
  readonly #paces = new Map<StoreId, Pace>()
  readonly #recoveredAtMs = new Map<StoreId, number>()
  /** For how many recovery periods an evicted store must be healthy; 1 if absent. */
  readonly #periods = new Map<StoreId, number>()

  constructor(
    readonly recoveryMs: number,
    readonly nodes: () => Nodes,
  ) {}

  onHeartbeat(store: StoreId, load: StoreLoad, atMs: number): void {
    const syncMs = measured(load.syncMs)
    const applyMs = measured(load.applyMs)
    const ratioTo = (latencyOf: LatencyOf): number =>
      Math.max(this.#ratio(store, 'syncMs', syncMs, latencyOf), this.#ratio(store, 'applyMs', applyMs, latencyOf))
    const ratio = ratioTo(latest)
    const score = ratio === 0 ? 0 : Math.max(1, Math.min(slowScore, Math.floor(slowScore * ratio)))
    const before = this.#paces.get(store)
    const slowSinceMs = score === slowScore ? Math.min(atMs, before?.slowSinceMs ?? atMs) : Infinity
    const isConfirmed =
      atMs - slowSinceMs >= confirmMs &&
      (before?.isConfirmed === true || ratioTo(peakIfSince(slowSinceMs + lagMs)) >= 1)
    this.#paces.set(store, {
      syncMs,
      applyMs,
      score,
      atMs,
      recent: [
        ...(before?.recent ?? []).filter(one => atMs - one.atMs < peakMs).slice(-recentMax),
        { syncMs, applyMs, atMs },
      ],
      slowSinceMs,
      isConfirmed,
      wellSinceMs: score < wellScore ? Math.min(atMs, before?.wellSinceMs ?? atMs) : Infinity,
    })
  }

  /** The ratio of `ms` to the store's slow threshold; 0 if that depends on the other nodes, and none has a latency. */
  #ratio(store: StoreId, of: Latency, ms: number, latencyOf: LatencyOf): number {
    if (slowScore * ms < wellScore * slowMsMin[of]) return ms / slowMsMin[of]
    const nodes = this.nodes()
    const median = medianOf(
      nodes.all
        .filter(node => node !== nodes.of(store))
        .flatMap(({ stores }) => {
          const active = stores.flatMap(({ storeId }) => this.#paces.get(storeId) ?? []).filter(pace => pace.syncMs > 0)
          return medianOf(active.flatMap(pace => latencyOf(pace, of) ?? [])) ?? []
        }),
    )
    return median === undefined ? 0 : ms / Math.max(slowMsMin[of], slowFactor * median)
  }

  /** The store's slow score: 1 to 100, or 0 if unknown. */
  scoreOf(store: StoreId): number {
    return this.#paces.get(store)?.score ?? 0
  }
  isSlow(store: StoreId): boolean {
    return this.scoreOf(store) === slowScore
  }

  /** True if the store has been slow in every report for `confirmMs`, also against what the others measured after it slowed down. */
  isConfirmed(store: StoreId): boolean {
    return this.#paces.get(store)?.isConfirmed === true
  }

  /**
   * @param evicted  the slow store in the replicated state
   * @param isGone  true for an unreachable store, which leads nothing and must not block the eviction of another
   */
  next(evicted: StoreId | undefined, isGone: (store: StoreId) => boolean): SlowVerdict | undefined {
    const slow = [...this.#paces.keys()].find(store => this.isConfirmed(store) && !isGone(store))
    if (evicted === undefined) return slow === undefined ? undefined : { kind: 'slow', storeId: slow }
    // Only one node is evicted at a time, so the longer wait after a relapse must not keep a slower store leading.
    const waitMs = this.recoveryMs * (slow === undefined ? (this.#periods.get(evicted) ?? 1) : 1)
    const isOver = (store: StoreId): boolean => {
      const pace = this.#paces.get(store)
      return isGone(store) || (pace !== undefined && pace.atMs - pace.wellSinceMs >= waitMs)
    }
    return this.nodes().storesWith(evicted).every(isOver) ? { kind: 'recovered', storeId: evicted } : undefined
  }

  evicted(store: StoreId, nowMs: number): void {
    const recoveredAtMs = this.#recoveredAtMs.get(store)
    // PD may propose an eviction again before it has been applied.
    if (recoveredAtMs === undefined) return
    const isRelapse = nowMs - recoveredAtMs < relapsePeriods * this.recoveryMs
    const periods = isRelapse ? Math.min(recoveryPeriodsMax, relapseFactor * (this.#periods.get(store) ?? 1)) : 1
    for (const id of this.nodes().storesWith(store)) {
      this.#periods.set(id, periods)
      this.#recoveredAtMs.delete(id)
    }
  }

  recovered(store: StoreId, nowMs: number): void {
    for (const id of this.nodes().storesWith(store)) this.#recoveredAtMs.set(id, nowMs)
  }

  /** The fraction of its leader share that a store may hold. It rises from 0 at recovery to 1 after `recoveryMs`. */
  shareOf(store: StoreId, nowMs: number): number {
    return Math.min(1, (nowMs - (this.#recoveredAtMs.get(store) ?? -Infinity)) / this.recoveryMs)
  }

  forget(store: StoreId): void {
    this.#paces.delete(store)
    this.#recoveredAtMs.delete(store)
    this.#periods.delete(store)
  }
}

const medianOf = (values: readonly number[]): number | undefined =>
  values.toSorted((left, right) => left - right)[values.length >> 1]
const measured = (ms: number): number => (Number.isFinite(ms) && ms > 0 ? ms : 0)
