import { ignore } from '../../common/assert.js'
import type { Env } from '../../common/env.js'
import type { RegionId, StoreId, Ts } from '../../common/ids.js'
import type { LedSummary } from '../../meta/led-regions.js'
import type { Region } from '../../common/cluster/region.js'
import { summarized } from '../../common/cluster/traffic.js'
import { knob, knobValues, type KnobValues } from '../../common/knobs.js'
import type { RaftLog } from '../../engine/api.js'
import { announceRecovery } from '../../logbackup/announce-recovery.js'
import { PdRefusedError, type PdClient } from '../../pd/api.js'
import type { HeartbeatsDone, StorePd } from '../../store/api.js'
import type { RegionBeat, RegionRoute, Responses, SplitIds, StoreMeta, StoreStats } from '../../wire/messages.js'
import { busiestMax } from '../../wire/schedule-messages.js'
import { loadPdPosition, savePdPosition } from '../../datadir/pd-position.js'
import type { V1Transactions } from '../requests/v1-transactions.js'

const knobs = {
  /** One request carries at most this many region heartbeats. */
  heartbeatsPerRequestMax: knob('store.heartbeats.per-request', { usual: 256, least: 1 }),
}

/**
 * Stores of a new cluster join one by one, and PD never calls a store. So for this long after its start a store sends frequent
 * heartbeats, to notice new stores and report its regions again.
 */
export const youngMs = 5_000
const earlyHeartbeatMs = 150
/** In a cluster of more stores the interval grows, so that PD's load is bounded when all of them start together. */
const earlyStoresMax = 16
/** A recurring warning is logged at most this often. */
const againMs = 30_000
/** Bounds on the polling interval that PD requests. */
const pollMsMin = 50
const pollMsMax = 10_000
const refreshingMax = 1_024

export interface StorePdOptions {
  readonly env: Env
  readonly pd: PdClient
  /** Called with the list of all stores from each store heartbeat response. */
  readonly onStores: (stores: readonly StoreMeta[]) => void
  /** Called after each store heartbeat with the whole response. */
  readonly onResponse?: (response: Responses['StoreHeartbeat']) => void
  /** Called after each store heartbeat with the stores whose disks are full or nearly full. */
  readonly onShortOfSpace: (full: readonly StoreId[], low: readonly StoreId[]) => void
  /** Called after each store heartbeat with the GC safe point. */
  readonly onSafePoint: (safePoint: Ts) => void
  /** Called when PD refuses a store heartbeat, e.g. because the store is a tombstone. */
  readonly onRefused: (error: PdRefusedError) => void
  /** Called when a store has joined. PD may now have an operator for any region, but sends it only in a response. */
  readonly onNewStore: () => void
  /** The resolved timestamp of all regions that this store leads. */
  readonly resolved?: () => Pick<StoreStats, 'resolvedTs' | 'heldBy'> | undefined
  /** Called only when a heartbeat is sent, so that skipped or repeated heartbeats do not distort the counts. */
  readonly takeTraffic?: () => StoreStats['traffic']
  readonly takeQueueMs?: () => number | undefined
  readonly links?: () => StoreStats['links']
  readonly v1Transactions?: Pick<V1Transactions, 'probe' | 'isHere' | 'isInCluster'>
  readonly registryRevision?: () => number | undefined
  readonly storeId: StoreId
  /** The incarnation that the store registered with; 0 for none. */
  readonly incarnation?: number
  /** Where the store keeps its position in PD's history. Absent: it reports none. */
  readonly raftLog?: RaftLog
}

/**
 * A store's requests to PD, over a PdClient. Heartbeats do not pile up while PD is unreachable: one request is in flight, and
 * only each region's latest heartbeat is queued.
 */
export class StorePdAdapter implements StorePd {
  readonly #limits: KnobValues<typeof knobs>
  readonly #options: StorePdOptions
  #beats = new Map<RegionId, RegionBeat>()
  /** Set when a digest of all led regions is due after `#beats`. */
  #led: (() => LedSummary) | undefined
  /** The latest caller's callback. Operators name their region, so it can receive all of them. */
  #onResponse: HeartbeatsDone | undefined
  #isSending = false
  #stats: StoreStats | undefined
  #lastStats: StoreStats | undefined
  #tsoBound: { readonly boundMs: number; readonly atMs: number } | undefined
  #known = new Set<StoreId>()
  #storeIds: readonly StoreId[] = []
  /** The last list of stores, which PD sends again only when it has changed. */
  #listed: Pick<Responses['StoreHeartbeat'], 'stores' | 'storesDigest'> = { stores: [] }
  /** From PD's last response. */
  #sampledRowsMax: number | undefined
  #bornAtMs: number | undefined
  #isReporting = false
  /** The callers of `refresh` that wait for the next heartbeat. */
  #refreshing: ((isFresh: boolean) => void)[] = []
  /** PD's history mark when the last heartbeat that got a response was sent. */
  #heardMark: number | undefined
  #isPolling = false
  #isClosed = false
  #awaySinceMs: number | undefined
  #loggedAwayAtMs = Number.NEGATIVE_INFINITY
  readonly #loggedRefusedAtMs = new Map<string, number>()

  constructor(options: StorePdOptions) {
    this.#limits = knobValues(knobs, options.env.knobs)
    this.#options = options
  }

  get #pd(): PdClient {
    return this.#options.pd
  }

  /**
   * An upper bound on the timestamps that this store knows of. A rebuilt PD starts above it, so any other source of timestamps,
   * such as the highest read or commit, must be included here.
   */
  get timestampMs(): number {
    const { clock } = this.#options.env
    const { boundMs, atMs } = this.#tsoBound ?? { boundMs: 0, atMs: clock.monotonicMs() }
    return Math.max(clock.wallMs(), boundMs + clock.monotonicMs() - atMs)
  }

  close(): void {
    this.#isClosed = true
    this.#beats.clear()
    this.#onResponse = undefined
    this.#led = undefined
  }

  allocIds(count: number, done: (first: number | undefined) => void): void {
    this.#request('AllocId', this.#pd.allocIds(count), done)
  }

  announceRecovery(done: (now: Ts | undefined) => void): void {
    // The last step repeats a heartbeat, so PD must have responded to one.
    if (this.#tsoBound === undefined) return done(undefined)
    this.#request(
      'ControlLogBackup',
      announceRecovery(this.#pd).then(() => this.#pd.tso(1)),
      now => {
        if (now === undefined) return done(undefined)
        // The heartbeat's response has the time of the recovery, which so precedes the new regions in the Raft log.
        this.refresh(isFresh => {
          done(isFresh ? now : undefined)
        })
      },
    )
  }

  askSplit(region: Region, count: number, done: (ids: readonly SplitIds[] | undefined) => void): void {
    this.#request('AskSplit', this.#pd.askSplit(region, count), done)
  }

  reportSplit(regions: readonly Region[], isAutomatic: boolean): void {
    this.#request('ReportSplit', this.#pd.reportSplit(regions, isAutomatic), () => {})
  }

  getRegionById(regionId: RegionId, done: (region: Region | undefined) => void): void {
    this.#request('GetRegionById', this.#pd.getRegionById(regionId), route => {
      done(route?.region)
    })
  }

  getRegion(engineKey: Uint8Array, done: (region: Region | undefined) => void): void {
    this.#request('GetRegion', this.#pd.getRegion(engineKey), route => {
      done(route?.region)
    })
  }

  storeIds(): readonly StoreId[] {
    return this.#storeIds
  }

  /**
   * A timestamp for transactions; undefined if PD is unreachable. If a history has changed, a heartbeat fetches that first. Otherwise
   * a store that was cut off from PD could move a watch past the bound of a rewind before it learns of it.
   */
  timestamp(done: (now: Ts | undefined) => void): void {
    this.#request('Tso', this.#pd.tso(1), now => {
      if (now === undefined || this.#heardMark === undefined || this.#heardMark === this.#historyMark) return done(now)
      this.refresh(isFresh => {
        done(isFresh ? now : undefined)
      })
    })
  }

  get #historyMark(): number {
    return this.#pd.path?.historyMark ?? 0
  }

  /** The route of the region that contains a key. */
  route(engineKey: Uint8Array, done: (route: RegionRoute | undefined) => void): void {
    this.#request<RegionRoute | undefined>('GetRegion', this.#pd.getRegion(engineKey), done)
  }

  regionHeartbeat(beats: readonly RegionBeat[], done: HeartbeatsDone, led?: () => LedSummary): void {
    if (this.#isClosed) return
    // A region keeps its place in the queue, or one that changes often would never be sent.
    for (const heartbeat of beats) this.#beats.set(heartbeat.region.regionId, heartbeat)
    this.#led = led ?? this.#led
    this.#onResponse = done
    this.#sendHeartbeats()
  }

  #sendHeartbeats(): void {
    if (this.#isSending || this.#isClosed || (this.#beats.size === 0 && this.#led === undefined)) return
    this.#isSending = true
    const beats: RegionBeat[] = []
    for (const [regionId, heartbeat] of this.#beats) {
      if (beats.length === this.#limits.heartbeatsPerRequestMax) break
      beats.push(heartbeat)
      this.#beats.delete(regionId)
    }
    // Heartbeats that are queued from now on are sent after the digest, and are not part of it.
    const isAll = this.#led !== undefined && this.#beats.size === 0
    const from = isAll ? { storeId: this.#options.storeId, ...this.#led!() } : undefined
    if (isAll) this.#led = undefined
    this.#request('RegionHeartbeat', this.#pd.regionHeartbeat(beats, from), response => {
      this.#isSending = false
      this.#onResponse?.(
        response?.operators ?? [],
        isAll ? response?.knowsAll : undefined,
        response === undefined ? beats : [],
      )
      this.#sendHeartbeats()
    })
  }

  /** A PD that has just started serves only after store heartbeats have confirmed its state, so one is sent at once. */
  onLeaderFound(): void {
    this.repeatHeartbeat()
  }

  repeatHeartbeat(): void {
    if (this.#lastStats !== undefined) this.storeHeartbeat(this.#lastStats)
  }

  /** Sends a store heartbeat. @param done  called after the response to one that was sent after this call, or its failure */
  refresh(done: (isFresh: boolean) => void): void {
    if (this.#lastStats === undefined || this.#refreshing.length === refreshingMax) return done(false)
    this.#refreshing.push(done)
    this.repeatHeartbeat()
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
    const waiting = this.#refreshing.splice(0)
    const { incarnation = 0, raftLog, v1Transactions } = this.#options
    v1Transactions?.probe()
    const report = {
      ...stats,
      ...this.#options.resolved?.(),
      traffic: this.#takeTraffic(),
      hasV1Transactions: v1Transactions?.isHere === true,
      links: this.#options.links?.(),
      load: stats.load && { ...stats.load, queueMs: this.#options.takeQueueMs?.() },
      // `stats` may be seconds old, and PD compares this with its own clock.
      wallMs: this.#options.env.clock.wallMs(),
    }
    const position = raftLog && loadPdPosition(raftLog)
    const mark = this.#historyMark
    this.#request(
      'StoreHeartbeat',
      this.#pd.storeHeartbeat(
        report,
        incarnation,
        this.#tsoBound?.boundMs ?? 0,
        position,
        this.#options.registryRevision?.(),
        this.#listed.storesDigest,
      ),
      received => {
        const response = received && this.#withStores(received)
        this.#isReporting = false
        if (response !== undefined) {
          if (raftLog !== undefined && response.position !== undefined) savePdPosition(raftLog, response.position)
          this.#tsoBound = {
            boundMs: Math.max(response.tsoBoundMs, this.#tsoBound?.boundMs ?? 0),
            atMs: this.#options.env.clock.monotonicMs(),
          }
          this.#heardMark = mark
          this.#sampledRowsMax = response.sampledRowsMax
          this.#options.onResponse?.(response)
          this.#learn(response.stores)
          this.#options.onShortOfSpace(response.fullStoreIds, response.lowStoreIds)
          this.#options.onSafePoint(response.safePoint)
          if (v1Transactions !== undefined) v1Transactions.isInCluster = response.hasV1Transactions === true
          this.#poll(response.pollMs)
        }
        for (const done of waiting) done(response !== undefined)
        const newer = this.#stats
        if (newer !== undefined) this.storeHeartbeat(newer)
      },
    )
  }

  #takeTraffic(): StoreStats['traffic'] {
    const traffic = this.#options.takeTraffic?.()
    const sampledMax = this.#sampledRowsMax
    return traffic && (sampledMax === undefined ? traffic : summarized(traffic, { exactMax: busiestMax, sampledMax }))
  }

  #withStores(response: Responses['StoreHeartbeat']): Responses['StoreHeartbeat'] {
    const { stores, storesDigest } = response
    if (storesDigest === undefined || storesDigest !== this.#listed.storesDigest)
      this.#listed = { stores, storesDigest }
    return { ...response, stores: this.#listed.stores }
  }

  /** Idle regions send no heartbeats for PD to answer with an operator, so the store polls while PD has operators. */
  #poll(afterMs: number): void {
    if (afterMs === 0 || this.#isPolling) return
    this.#isPolling = true
    this.#options.env.setTimer(Math.min(Math.max(afterMs, pollMsMin), pollMsMax), () => {
      if (this.#isClosed) return
      this.#request('PollOperators', this.#pd.pollOperators(), response => {
        this.#isPolling = false
        this.#onResponse?.(response?.operators ?? [], undefined)
        this.#poll(response?.pollMs ?? 0)
      })
    })
  }

  #learn(stores: readonly StoreMeta[]): void {
    this.#options.onStores(stores)
    this.#storeIds = stores.filter(store => store.state !== 'tombstone').map(store => store.storeId)
    const isAnyNew =
      this.#known.size > 0 && stores.some(store => store.state === 'up' && !this.#known.has(store.storeId))
    this.#known = new Set(stores.filter(store => store.state === 'up').map(store => store.storeId))
    if (isAnyNew) this.#options.onNewStore()
  }

  #whileYoung(): void {
    const { env } = this.#options
    if (this.#isClosed || env.clock.monotonicMs() - (this.#bornAtMs ?? 0) > youngMs) return
    env.setTimer(earlyHeartbeatMs * Math.max(1, Math.ceil(this.#storeIds.length / earlyStoresMax)), () => {
      this.repeatHeartbeat()
      this.#whileYoung()
    })
  }

  #request<T>(request: string, response: Promise<T>, done: (value: T | undefined) => void): void {
    response.then(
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

  get isUnreachable(): boolean {
    return this.#awaySinceMs !== undefined
  }

  /** Warns when an outage begins and then periodically, because heartbeats fail many times a second. */
  #isAway(request: string, error: unknown): void {
    const { env } = this.#options
    const nowMs = env.clock.monotonicMs()
    this.#awaySinceMs ??= nowMs
    const isDue = nowMs - this.#loggedAwayAtMs >= againMs
    if (isDue) this.#loggedAwayAtMs = nowMs
    const seconds = Math.round((nowMs - this.#awaySinceMs) / 1_000)
    env.log(isDue ? 'warn' : 'debug', 'store.pd-away', {
      request,
      seconds,
      reason: error instanceof Error ? error.message : String(error),
    })
  }

  #isReached(): void {
    if (this.#awaySinceMs === undefined) return
    const { env } = this.#options
    env.log('info', 'store.pd-is-back', { seconds: Math.round((env.clock.monotonicMs() - this.#awaySinceMs) / 1_000) })
    this.#awaySinceMs = undefined
    this.#loggedAwayAtMs = Number.NEGATIVE_INFINITY
  }

  #warnRefused(request: string, error: PdRefusedError): void {
    const { env } = this.#options
    const nowMs = env.clock.monotonicMs()
    const isDue = nowMs - (this.#loggedRefusedAtMs.get(request) ?? Number.NEGATIVE_INFINITY) >= againMs
    if (isDue) this.#loggedRefusedAtMs.set(request, nowMs)
    env.log(isDue ? 'warn' : 'debug', 'store.pd-refused', { request, reason: error.message })
  }
}
