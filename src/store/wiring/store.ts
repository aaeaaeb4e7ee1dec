import { contain, failed } from '../../common/containment.js'
import type { ServerError } from '../../common/errors.js'
import type { LogIndex, RegionId, StoreId, Term, Ts } from '../../common/ids.js'
import type { RequestRange } from '../../common/keys/request-range.js'
import { noIngests, type IngestHistory } from '../../meta/files/ingest-history.js'
import type { PeerRef, Region } from '../../common/cluster/region.js'
import { err, ok, type Result } from '../../common/result.js'
import { knobValue } from '../../common/knobs.js'
import type { TableReads } from '../../engine/api.js'
import type { PeerInfo, RaftEnvelope, RequestContext, StoreStats } from '../../wire/messages.js'
import type {
  PdTime,
  PointRead,
  ReadTimes,
  RegionObserver,
  RegionView,
  RowDeletes,
  StoreApi,
  StoreDependencies,
} from '../api.js'
import { validateStoreConfig } from '../config.js'
import { lagSuspects, LagMonitor } from '../health/lag-suspects.js'
import { leave } from './leave.js'
import { storeMetrics, storeStats } from './metrics.js'
import { StoreParts } from './parts.js'
import { Peer } from '../replica/peer.js'
import { peerInfo } from '../replica/peer-info.js'
import { Recovery, writeFirstRegion } from '../recovery/recovery.js'
import { replicaFor } from '../context/requests.js'
import type { StoreShared } from '../context/shared.js'
import { StoreTimers } from './timers.js'
import { deletedRows, deleteRows } from '../write/row-deletes.js'
import { noOptions, type WriteDone } from '../replica/propose/write-ledger.js'

/** @throws Error if the configuration is invalid */
export function createStore(deps: StoreDependencies): StoreApi {
  return new Store(deps)
}

/**
 * The entry point of this module. It starts and stops the store, and passes every other call to the part that has the job:
 * WriteAdmission, LeaderReads and ReplicaReads for requests, RaftRouter for Raft messages, and StoreTimers for periodic work.
 * They mark peers dirty, and `Turn` does the resulting work.
 */
class Store implements StoreApi {
  readonly #lagMonitor = new LagMonitor()
  readonly #parts: StoreParts
  readonly #shared: StoreShared
  readonly #deletedRowsMax: number
  readonly #timers: StoreTimers
  #isStarted = false
  /** The table reads up to the end of recovery, which may block the event loop. */
  #startupReads: TableReads | undefined
  readonly checks: StoreParts['checks']
  readonly ingests: StoreParts['ingests']
  readonly unsafeRecovery: StoreParts['unsafeRecovery']
  readonly snapshots: StoreApi['snapshots']

  constructor(deps: StoreDependencies) {
    const problems = validateStoreConfig(deps.config)
    if (problems.length > 0) throw new Error(`store configuration: ${problems.join('; ')}`)
    const parts = (this.#parts = new StoreParts(deps, () => this.#timers.resumeTicks()))
    this.#shared = parts.shared
    this.#deletedRowsMax = knobValue(deletedRows, deps.env.knobs)
    this.checks = parts.checks
    this.ingests = parts.ingests
    this.unsafeRecovery = parts.unsafeRecovery
    this.snapshots = parts.snapshots.handlers
    this.#timers = new StoreTimers(parts, () => this.stats())
  }

  // --- start and stop -----------------------------------------------------------------------------------------------

  bootstrapRegion(region: Region): void {
    writeFirstRegion(this.#shared, region)
  }

  start(): void {
    const { env, peers, table, leaving } = this.#shared
    const startedMs = env.clock.monotonicMs()
    this.ingests.start()
    const recovered = new Recovery(this.#shared).run()
    for (const { regionId, region } of recovered.destroyed) {
      leaving.add(regionId)
      if (region !== undefined) table.set(region)
    }
    for (const { regionId, peerId } of recovered.lost) {
      this.#parts.lifecycle.lost.set(regionId, peerId)
      env.log('error', 'peer.lost', {
        region: regionId,
        peer: peerId,
        advice: 'its metadata is damaged: offline until PD replaces it',
      })
    }
    for (const start of recovered.peers) {
      const peer = new Peer(this.#parts.context, start)
      if (peer.region !== undefined) table.set(peer.region)
      // A sole voter has granted no lease, so it can campaign at once.
      if (peer.isSoleVoter) peer.node.campaign()
      else peer.driver.campaignEarly(env.random.below(5))
      this.#shared.adopt(peer)
      this.#parts.merges.track(peer)
      if (peer.hasWork) this.#parts.turn.markDirty(peer)
    }
    this.#isStarted = true
    this.#parts.snapshots.installer.settleWiped(recovered.wiped.map(id => peers.get(id)!))
    for (const one of recovered.destroyed) this.#parts.lifecycle.tombstone(one)
    env.log('info', 'store.recovered', {
      regions: peers.size,
      entries: recovered.entriesReplayed,
      ms: Math.round(env.clock.monotonicMs() - startedMs),
    })
    this.#startupReads = this.#shared.engine.stats().tableReads
    this.#timers.start()
  }

  stop(timeoutMs: number, done: () => void): void {
    leave(this.#parts, timeoutMs, () => this.stats(), done)
  }

  // --- requests -----------------------------------------------------------------------------------------------------

  get traffic(): StoreApi['traffic'] {
    return this.#shared.traffic
  }
  get budget(): StoreApi['budget'] {
    return this.#shared.budget
  }
  get isBusy(): boolean {
    return this.#parts.writes.isBusy
  }
  get busyReason(): string | undefined {
    return this.#parts.writes.busyReason
  }

  leads(id: RegionId): boolean {
    return this.#shared.peers.get(id)?.isLeader === true
  }

  redirect(id: RegionId): number {
    const peer = this.#shared.peers.get(id)
    if (peer === undefined || peer.isLeader) return 0
    this.#shared.elections.prioritize(peer)
    return peer.node.lead
  }

  write(context: RequestContext, range: RequestRange, records: Uint8Array, done: WriteDone, options = noOptions): void {
    this.#parts.writes.write(context, range, records, done, options)
  }

  deleteRows(job: RowDeletes, done: (result: Result<unknown, ServerError>) => void): void {
    deleteRows(this, job, this.#deletedRowsMax, done)
  }

  read(context: RequestContext, range: RequestRange, done: (result: Result<RegionView, ServerError>) => void): void {
    this.#parts.leaderReads.read(context, range, done)
  }

  readPoint<T>(context: RequestContext, range: RequestRange, read: PointRead<T>): void {
    this.#parts.leaderReads.readPoint(context, range, read)
  }

  readAt(
    context: RequestContext,
    range: RequestRange,
    times: ReadTimes,
    done: (result: Result<RegionView, ServerError>) => void,
  ): void {
    this.#parts.leaderReads.read(context, range, done, times)
  }

  useTime(time: PdTime): void {
    this.#shared.horizons.use(time)
  }

  readReplica(
    context: RequestContext,
    range: RequestRange,
    index: LogIndex,
    done: (result: Result<RegionView, ServerError>) => void,
  ): void {
    this.#parts.replicaReads.read(context, range, index, contain(this.#shared.env, done, failed))
  }

  leaderOf(context: RequestContext, range: RequestRange): Result<PeerRef | undefined, ServerError> {
    const found = replicaFor(this.#shared, context, range)
    if (!found.ok) return found
    const { isLeader, leaderRef } = found.value
    return isLeader || leaderRef !== undefined ? ok(isLeader ? undefined : leaderRef) : err(found.value.notLeader())
  }

  termOf(regionId: RegionId): Term | undefined {
    return this.#shared.peers.get(regionId)?.node.term
  }
  ingestHistory(regionId: RegionId): IngestHistory {
    return this.#shared.peers.get(regionId)?.state?.ingests ?? noIngests
  }
  regionAt(engineKey: Uint8Array): Region | undefined {
    return this.#shared.table.at(engineKey)
  }
  regionBefore(engineKey: Uint8Array): Region | undefined {
    return this.#shared.table.below(engineKey)
  }

  splitRegion(
    context: RequestContext,
    keys: readonly Uint8Array[],
    done: (result: Result<readonly Region[], ServerError>) => void,
  ): void {
    this.#shared.guarded(() => {
      this.#parts.splits.split(context, keys, done)
    })
  }

  transferLeader(context: RequestContext, to: StoreId, done: Parameters<StoreApi['transferLeader']>[2]): void {
    this.#shared.guarded(() => {
      this.#parts.handOver.transfer(context, to, done)
    })
  }

  warmLog(id: RegionId, fromIndex: number, done: () => void): void {
    this.#shared.guarded(() => {
      this.#parts.handOver.warming.warm(id, fromIndex, done)
    })
  }

  logNeeds(regionIds: readonly RegionId[]): readonly number[] {
    return this.#parts.needs.serve(regionIds)
  }

  // --- raft ---------------------------------------------------------------------------------------------------------

  onRaft(envelope: RaftEnvelope): void {
    if (this.#isStarted) this.#parts.router.onRaft(envelope)
  }
  onLinkDown(storeId: StoreId): void {
    this.#parts.router.onLinkDown(storeId)
  }
  onLinkUp(storeId: StoreId): void {
    this.#parts.router.onLinkUp(storeId)
  }

  // --- PD and settings ----------------------------------------------------------------------------------------------

  onConfigChanged(): void {
    for (const peer of this.#shared.peers.values()) if (peer.isLeader) this.#parts.splitChecker.note(peer)
  }
  onPdForgot(): void {
    if (this.#isStarted)
      this.#shared.guarded(() => {
        this.#parts.heartbeats.resend()
      })
  }

  observe(observer: RegionObserver): void {
    this.#shared.observers.add(observer)
  }

  get safePoint(): Ts {
    return this.#shared.safePoint.ts
  }
  onSafePoint(safePoint: Ts): void {
    this.#shared.learnSafePoint(safePoint)
  }

  onShortOfSpace(full: readonly StoreId[], low: readonly StoreId[]): void {
    this.#parts.disk.learn(full, low)
  }

  // --- status -------------------------------------------------------------------------------------------------------

  peers(regionId: RegionId | 0): readonly PeerInfo[] {
    const { peers, log } = this.#shared
    const found = regionId === 0 ? [...peers.values()] : [peers.get(regionId) ?? []].flat()
    return found.map(peer => peerInfo(peer, log))
  }

  lagSuspects(countMax: number): readonly PeerInfo[] {
    const { ingests } = this.#parts
    const suspects = lagSuspects(this.#shared, peer => ingests.snapshots.hasLostEntries(peer), countMax)
    return suspects.map(peer => peerInfo(peer, this.#shared.log))
  }

  isClaimedByMerge(regionId: RegionId): boolean {
    return this.#shared.peers.get(regionId)?.isClaimed === true
  }

  queuedSizeChecks(): number {
    return this.#parts.splitChecker.queued
  }

  leasedRegions(): readonly Region[] {
    const regions: Region[] = []
    for (const peer of this.#shared.peers.values()) if (peer.canReadLocally()) regions.push(peer.region!)
    return regions
  }

  stats(): StoreStats {
    return storeStats(this.#parts)
  }

  metrics(): Readonly<Record<string, number>> {
    const behind = this.#lagMonitor.metrics(this.#shared, peer => this.#parts.ingests.snapshots.hasLostEntries(peer))
    return { ...storeMetrics(this.#parts, this.#startupReads), ...behind }
  }
}
