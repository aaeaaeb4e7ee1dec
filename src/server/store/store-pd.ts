import { ignore } from '../../common/assert.js'
import { emptyBytes } from '../../common/bytes.js'
import type { Env } from '../../common/env.js'
import type { RegionId, StoreId, Ts } from '../../common/ids.js'
import type { LedSummary } from '../../common/led-regions.js'
import type { Region } from '../../common/region.js'
import type { RaftLog } from '../../engine/api.js'
import { PdRefusedError } from '../../pd/api.js'
import type { PdClient } from '../../pd/api.js'
import type { BeatsDone, StorePd } from '../../store/api.js'
import type { RegionBeat, RegionRoute, SplitIds, StoreMeta, StoreStats } from '../../wire/messages.js'
import { loadPdPosition, savePdPosition } from './pd-position.js'
import type { V1Transactions } from './v1-transactions.js'

/**
 * A cluster that starts comes together store by store: for so long after its own start a store asks often who else is there,
 * and tells PD of its regions again when somebody is new, since PD only speaks when it is asked.
 */
const youngMs = 5_000
const youngBeatMs = 150
/** What goes on happening is said again after so long. */
const againMs = 30_000
/** One request carries at most this many region heartbeats. */
const beatsPerRequestMax = 256
/** Between two polls for operators, whatever PD asks for. */
const pollMsMin = 50
const pollMsMax = 10_000

export interface StorePdOptions {
  readonly env: Env
  readonly pd: PdClient
  /** Each answer to a store heartbeat brings the addresses of all stores. */
  readonly onStores: (stores: readonly StoreMeta[]) => void
  /** … and whose disks are full, or may soon be. */
  readonly onShortOfSpace: (full: readonly StoreId[], low: readonly StoreId[]) => void
  /** … and up to where old versions may go. */
  readonly onSafePoint: (safePoint: Ts) => void
  /** … and which features are on in the cluster. */
  readonly onFeatures: (features: bigint) => void
  /** PD does not want this store any more: its id is a tombstone. */
  readonly onRefused: (error: PdRefusedError) => void
  /** A store has joined: PD, who only speaks when it is asked, may have a wish for any region. */
  readonly onNewStore: () => void
  /** Up to when all that is led here is resolved. */
  readonly resolved?: () => Pick<StoreStats, 'resolvedTs' | 'heldBy'> | undefined
  /** Taken when a heartbeat leaves, so that one that is skipped or repeated changes no count. */
  readonly takeTraffic?: () => StoreStats['traffic']
  readonly v1Transactions?: Pick<V1Transactions, 'probe' | 'isHere' | 'isInCluster'>
  readonly storeId: StoreId
  /** As it registered with; 0: not told. */
  readonly incarnation?: number
  /** Where the store keeps its position in PD's history. Absent: it reports none. */
  readonly raftLog?: RaftLog
}

/**
 * What a store asks of PD, over a PdClient. While PD is away heartbeats do not pile up: the newest of each region waits, one
 * request is under way.
 */
export class StorePdAdapter implements StorePd {
  readonly #options: StorePdOptions
  #beats = new Map<RegionId, RegionBeat>()
  /** The store has told all, once #beats have left. */
  #led: (() => LedSummary) | undefined
  /** Operators name their region: whoever told of regions last gets them all. */
  #answer: BeatsDone | undefined
  #isBeating = false
  #stats: StoreStats | undefined
  #lastStats: StoreStats | undefined
  #tsoBound: { readonly boundMs: number; readonly atMs: number } | undefined
  #known = new Set<StoreId>()
  #storeIds: readonly StoreId[] = []
  #bornAtMs: number | undefined
  #isReporting = false
  #isPolling = false
  #isClosed = false
  #awaySinceMs: number | undefined
  #saidAwayAtMs = Number.NEGATIVE_INFINITY
  readonly #saidRefusedAtMs = new Map<string, number>()

  constructor(options: StorePdOptions) { this.#options = options }

  get #pd(): PdClient { return this.#options.pd }

  /**
   * No timestamp that this store knows of is above this. Whatever comes to know more of them, such as the highest that a
   * transaction read or committed at, has its word here: a PD that is made anew begins above it.
   */
  get timestampMs(): number {
    const { clock } = this.#options.env
    const { boundMs, atMs } = this.#tsoBound ?? { boundMs: 0, atMs: clock.monotonicMs() }
    return Math.max(clock.wallMs(), boundMs + clock.monotonicMs() - atMs)
  }

  close(): void {
    this.#isClosed = true
    this.#beats.clear()
    this.#answer = undefined
    this.#led = undefined
  }

  allocIds(count: number, done: (first: number | undefined) => void): void {
    this.#ask('AllocId', this.#pd.allocIds(count), done)
  }

  askSplit(region: Region, count: number, done: (ids: readonly SplitIds[] | undefined) => void): void {
    this.#ask('AskSplit', this.#pd.askSplit(region, count), done)
  }

  reportSplit(regions: readonly Region[], isAutomatic: boolean): void {
    this.#ask('ReportSplit', this.#pd.reportSplit(regions, isAutomatic), () => {})
  }

  getRegionById(regionId: RegionId, done: (region: Region | undefined) => void): void {
    this.#ask('GetRegionById', this.#pd.getRegionById(regionId), route => { done(route?.region) })
  }

  getRegion(engineKey: Uint8Array, done: (region: Region | undefined) => void): void {
    this.#ask('GetRegion', this.#pd.getRegion(engineKey), route => { done(route?.region) })
  }

  storeIds(): readonly StoreId[] { return this.#storeIds }

  /** For transactions: undefined while PD is away. */
  timestamp(done: (now: Ts | undefined) => void): void { this.#ask('Tso', this.#pd.tso(1), done) }

  /** The region that begins where all keys do, and who leads it. */
  firstRegion(done: (route: RegionRoute | undefined) => void): void {
    this.#ask<RegionRoute | undefined>('GetRegion', this.#pd.getRegion(emptyBytes), done)
  }

  regionHeartbeat(beats: readonly RegionBeat[], done: BeatsDone, led?: () => LedSummary): void {
    if (this.#isClosed) return
    for (const beat of beats) {
      this.#beats.delete(beat.region.regionId)
      this.#beats.set(beat.region.regionId, beat)
    }
    this.#led = led ?? this.#led
    this.#answer = done
    this.#sendBeats()
  }

  #sendBeats(): void {
    if (this.#isBeating || this.#isClosed || (this.#beats.size === 0 && this.#led === undefined)) return
    this.#isBeating = true
    const beats: RegionBeat[] = []
    for (const [regionId, beat] of this.#beats) {
      if (beats.length === beatsPerRequestMax) break
      beats.push(beat)
      this.#beats.delete(regionId)
    }
    // What is told from now on leaves behind the digest, and is not in it.
    const isAll = this.#led !== undefined && this.#beats.size === 0
    const from = isAll ? { storeId: this.#options.storeId, ...this.#led!() } : undefined
    if (isAll) this.#led = undefined
    this.#ask('RegionHeartbeat', this.#pd.regionHeartbeat(beats, from), answer => {
      this.#isBeating = false
      this.#answer?.(answer?.operators ?? [], isAll ? answer?.knowsAll : undefined)
      this.#sendBeats()
    })
  }

  /** A PD that has just started serves only after store heartbeats have confirmed its state, so one is sent at once. */
  onLeaderFound(): void { this.repeatHeartbeat() }

  repeatHeartbeat(): void {
    if (this.#lastStats !== undefined) this.storeHeartbeat(this.#lastStats)
  }

  storeHeartbeat(stats: StoreStats): void {
    this.#stats = this.#lastStats = stats
    if (this.#bornAtMs === undefined) {
      this.#bornAtMs = this.#options.env.clock.monotonicMs()
      this.#whileYoung()
    }
    if (this.#isReporting || this.#isClosed) return
    this.#isReporting = true
    this.#stats = undefined
    const { incarnation = 0, raftLog, v1Transactions } = this.#options
    v1Transactions?.probe()
    const told = {
      ...stats, ...this.#options.resolved?.(), traffic: this.#options.takeTraffic?.(), hasV1Transactions: v1Transactions?.isHere === true,
      // `stats` may be seconds old, and PD compares this with its own clock.
      wallMs: this.#options.env.clock.wallMs(),
    }
    const position = raftLog && loadPdPosition(raftLog)
    this.#ask('StoreHeartbeat', this.#pd.storeHeartbeat(told, incarnation, this.#tsoBound?.boundMs ?? 0, position), answer => {
      this.#isReporting = false
      if (answer !== undefined) {
        if (raftLog !== undefined && answer.position !== undefined) savePdPosition(raftLog, answer.position)
        this.#tsoBound = { boundMs: Math.max(answer.tsoBoundMs, this.#tsoBound?.boundMs ?? 0), atMs: this.#options.env.clock.monotonicMs() }
        this.#learn(answer.stores)
        this.#options.onShortOfSpace(answer.fullStoreIds, answer.lowStoreIds)
        this.#options.onSafePoint(answer.safePoint)
        this.#options.onFeatures(answer.features)
        if (v1Transactions !== undefined) v1Transactions.isInCluster = answer.hasV1Transactions === true
        this.#poll(answer.pollMs)
      }
      const newer = this.#stats
      if (newer !== undefined) this.storeHeartbeat(newer)
    })
  }

  /** Sleeping regions send no heartbeats that an operator could answer: while PD moves regions, the store asks on their behalf. */
  #poll(afterMs: number): void {
    if (afterMs === 0 || this.#isPolling) return
    this.#isPolling = true
    this.#options.env.setTimer(Math.min(Math.max(afterMs, pollMsMin), pollMsMax), () => {
      if (this.#isClosed) return
      this.#ask('PollOperators', this.#pd.pollOperators(), answer => {
        this.#isPolling = false
        this.#answer?.(answer?.operators ?? [], undefined)
        this.#poll(answer?.pollMs ?? 0)
      })
    })
  }

  #learn(stores: readonly StoreMeta[]): void {
    this.#options.onStores(stores)
    this.#storeIds = stores.filter(store => store.state !== 'tombstone').map(store => store.storeId)
    const isAnyNew = this.#known.size > 0 && stores.some(store => store.state === 'up' && !this.#known.has(store.storeId))
    this.#known = new Set(stores.filter(store => store.state === 'up').map(store => store.storeId))
    if (isAnyNew) this.#options.onNewStore()
  }

  #whileYoung(): void {
    const { env } = this.#options
    if (this.#isClosed || env.clock.monotonicMs() - (this.#bornAtMs ?? 0) > youngMs) return
    env.setTimer(youngBeatMs, () => {
      this.repeatHeartbeat()
      this.#whileYoung()
    })
  }

  #ask<T>(request: string, answer: Promise<T>, done: (value: T | undefined) => void): void {
    answer.then(
      value => {
        if (this.#isClosed) return
        this.#isReached()
        done(value)
      },
      (error: unknown) => {
        if (this.#isClosed) return ignore(error, 'nobody waits for it any more')
        if (error instanceof PdRefusedError) {
          this.#isReached()
          this.#warnRefused(request, error)
          if (request === 'StoreHeartbeat') this.#options.onRefused(error)
        } else {
          this.#isAway(request, error)
        }
        done(undefined)
      },
    )
  }

  /** Said when it begins, again once in a while, and when it is over: heartbeats fail many times a second. */
  #isAway(request: string, error: unknown): void {
    const { env } = this.#options
    const nowMs = env.clock.monotonicMs()
    this.#awaySinceMs ??= nowMs
    const isDue = nowMs - this.#saidAwayAtMs >= againMs
    if (isDue) this.#saidAwayAtMs = nowMs
    const seconds = Math.round((nowMs - this.#awaySinceMs) / 1_000)
    env.log(isDue ? 'warn' : 'debug', 'store.pd-away', { request, seconds, reason: error instanceof Error ? error.message : String(error) })
  }

  #isReached(): void {
    if (this.#awaySinceMs === undefined) return
    const { env } = this.#options
    env.log('info', 'store.pd-is-back', { seconds: Math.round((env.clock.monotonicMs() - this.#awaySinceMs) / 1_000) })
    this.#awaySinceMs = undefined
    this.#saidAwayAtMs = Number.NEGATIVE_INFINITY
  }

  #warnRefused(request: string, error: PdRefusedError): void {
    const { env } = this.#options
    const nowMs = env.clock.monotonicMs()
    const isDue = nowMs - (this.#saidRefusedAtMs.get(request) ?? Number.NEGATIVE_INFINITY) >= againMs
    if (isDue) this.#saidRefusedAtMs.set(request, nowMs)
    env.log(isDue ? 'warn' : 'debug', 'store.pd-refused', { request, reason: error.message })
  }
}
