import type { RegionId, StoreId } from '../common/ids.js'
import { keepsVote, type PeerRef } from '../common/cluster/region.js'
import { closingMarkOf } from '../meta/closure.js'
import { markOf, unfinishedRestoreText } from '../meta/files/restore-record.js'
import { tsZero } from '../common/keys/ts-codec.js'
import { unfinishedKeyspaceText, unfinishedRestores } from '../meta/keyspace-restores.js'
import { type KnownProblem, type ProblemKind, schedulingPaused } from '../meta/problems.js'
import type { ClusterHealth, PlacementReport, StoreHealth, StoreStats } from '../wire/messages.js'
import type { PdConfig } from './config.js'
import type { ClusterState } from './core/cluster-state.js'
import { findingsOf, firstProblems, problemOf, withEncryptionCompared, type Finding } from './core/findings.js'
import { regionViolations, rulesOf } from './core/placement.js'
import {
  problemsMax,
  RegionCensus,
  type RegionCounts,
  type RegionVerdict,
  type VerdictOf,
} from './core/regions/region-census.js'
import type { RegionRecord } from './core/regions/region-record.js'
import type { RegionTree } from './core/regions/region-tree.js'
import { matchedVoters } from './core/rules/unmatched.js'
import type { StoreView } from './core/stores/store-view.js'
import type { StoreLiveness } from './core/stores/store-liveness.js'
import type { StoreVerdict } from './core/stores/store-verdict.js'
import { tidbKeyspaceProblems } from './core/tidb-keyspaces.js'
import { inconsistentRegions } from './inconsistent-regions.js'
import { Lazy } from './scheduling/replica-scheduler.js'
import { stalledReplicaProblems } from './stalled-replicas.js'

export interface HealthPort {
  readonly config: PdConfig
  readonly tree: RegionTree
  readonly liveness: StoreLiveness
  readonly state: () => ClusterState
  readonly stores: () => ReadonlyMap<StoreId, StoreView>
  readonly nowMs: () => number
  readonly isSettled: (region: RegionRecord) => boolean
  /** Describes the placement rules that no store matches, if any. */
  readonly unmatchedRules: () => string | undefined
  readonly verdicts: () => ReadonlyMap<StoreId, StoreVerdict>
  readonly memberFindings: (() => readonly Finding[]) | undefined
  readonly gcProblems: () => readonly KnownProblem[]
}

/** A cluster of up to this many regions is counted afresh for each request. */
const recountedRegionsMax = 1_024
/** A region counts as leaderless after this many heartbeat intervals without a report from its leader. */
const heartbeatsMissedMax = 3
/** The region heartbeat interval that is assumed for a store that does not report its own. */
const regionHeartbeatMsDefault = 10_000

/** Cluster health as PD's leader derives it from heartbeats: region leaders, store liveness and current problems. */
export class Health {
  readonly #port: HealthPort
  readonly #census: RegionCensus
  #countedAtMs = 0
  /** Set by the coordinator of log backup, which builds on PD. */
  logBackupProblems: () => readonly KnownProblem[] = () => []

  constructor(port: HealthPort) {
    const { tree, state } = (this.#port = port)
    this.#census = new RegionCensus({
      regionOf: id => tree.byId(id),
      regions: () => tree.size,
      holes: () => (tree.size > 0 || state().isBootstrapped ? tree.holes : 0),
    })
  }

  get counts(): Readonly<RegionCounts> {
    return this.#census.counts
  }
  get countedMsAgo(): number {
    return Math.max(0, Math.round(this.#port.nowMs() - this.#countedAtMs))
  }

  /** Records that the totals include every change up to this time. */
  countedAsOf(atMs: number): void {
    this.#countedAtMs = Math.max(this.#countedAtMs, atMs)
  }

  /** A limited number of the regions that count as leaderless, in the order of their keys. */
  leaderless(): readonly RegionId[] {
    return this.#census.leaderless()
  }

  isTroubled(id: RegionId): boolean {
    return this.#census.has(id)
  }

  /** A quick test for a region that adds to no total, and needs no operator. */
  isSound(region: RegionRecord): boolean {
    return this.#port.isSettled(region) && this.isLed(region)
  }

  /**
   * Brings a region's part of the totals up to date.
   * @param region  its current record; undefined if it no longer exists
   * @returns whether it had to be examined in full, because it exists and is not sound
   */
  recount(id: RegionId, region: RegionRecord | undefined, stores: Lazy<ReadonlyMap<StoreId, StoreView>>): boolean {
    const isDoubtful = region !== undefined && !this.isSound(region)
    this.#census.update(id, isDoubtful ? this.#classify(region, stores) : undefined)
    return isDoubtful
  }

  #verdicts(): VerdictOf {
    const stores = new Lazy(this.#port.stores)
    return id => {
      const region = this.#port.tree.byId(id)
      return region && this.#classify(region, stores)
    }
  }

  #recountIfSmall(): void {
    const { tree, stores, nowMs } = this.#port
    if (tree.size > recountedRegionsMax) return
    const views = new Lazy(stores)
    tree.walk(region => {
      this.recount(region.regionId, region, views)
      return true
    })
    this.countedAsOf(nowMs())
  }

  /** For how many intervals a store that is up has not confirmed the regions that it leads, once that can make them leaderless; else 0. */
  missedDigests(store: StoreId): number {
    const { tree, liveness, nowMs } = this.#port
    const agoMs = nowMs() - Math.max(liveness.sinceMs, tree.confirmedAtMs(store))
    const isOverdue = agoMs >= this.#contactMsMax(store) && tree.countsOf(store).leaders > 0 && this.#isThere(store)
    return isOverdue ? Math.floor(agoMs / regionHeartbeatMsDefault) : 0
  }

  /** False if no leader is known, its store is a tombstone or disconnected, or its last report is too old. */
  isLed(region: RegionRecord): boolean {
    const store = region.leaderStore
    if (store === undefined || !this.#isThere(store)) return false
    return this.#port.nowMs() - this.#port.tree.contactAtMs(region) < this.#contactMsMax(store)
  }

  leaderOf(region: RegionRecord): PeerRef | undefined {
    return this.isLed(region) ? region.leader : undefined
  }

  #contactMsMax(store: StoreId): number {
    const intervalMs = this.#port.liveness.statsOf(store)?.regionHeartbeatMs ?? 0
    return Math.max(
      this.#port.config.storeDisconnectMs,
      heartbeatsMissedMax * (intervalMs === 0 ? regionHeartbeatMsDefault : intervalMs),
    )
  }

  #isThere(storeId: StoreId): boolean {
    const state = this.#port.state().stores.get(storeId)?.state
    if (state === undefined || state === 'tombstone') return false
    const liveness = this.#port.liveness.of(storeId, this.#port.nowMs())
    return liveness === 'up' || liveness === 'unheard'
  }

  #classify(region: RegionRecord, stores: Lazy<ReadonlyMap<StoreId, StoreView>>): RegionVerdict {
    const peers = region.peers()
    const leader = this.leaderOf(region)
    const isReportedDown = (peer: PeerRef): boolean => region.down.some(down => down.peerId === peer.peerId)
    const down = peers.filter(peer => !this.#isThere(peer.storeId) || isReportedDown(peer))
    const last = region.leader
    const agoMs = this.#port.nowMs() - this.#port.tree.contactAtMs(region)
    const rules = rulesOf(this.#port.config, peers.length)
    return {
      votersWanted: rules.at(region.start).voters,
      votersMatched: matchedVoters(rules.at(region.start), stores.value),
      violations:
        leader === undefined
          ? ['PD knows no leader for it']
          : regionViolations(region, stores.value, this.#port.config, rules),
      hasLeader: leader !== undefined,
      voters: peers.filter(keepsVote).length,
      learners: peers.filter(peer => peer.role === 'learner').length,
      pendingStores: peers.filter(peer => region.pending.includes(peer.peerId)).map(peer => peer.storeId),
      downStores: down.map(peer => peer.storeId),
      lastLeaderStore: last?.storeId,
      leaderText:
        last === undefined
          ? 'none has reported'
          : `store ${last.storeId} was the last, ${Math.round(agoMs / 1_000)} s ago`,
    }
  }

  // --- reports -----------------------------------------------------------------------------------------------------

  placement(): PlacementReport {
    this.#recountIfSmall()
    const violations = this.#census.violations(this.#verdicts())
    const { regions, holes, misplaced } = this.#census.counts
    return { regions, holes, countedMsAgo: this.countedMsAgo, violations, violationCount: misplaced }
  }

  /** The response to GetHealth. It leaves out paused scheduling, which `karst ctl status` of every release adds by itself. */
  describe(): ClusterHealth {
    this.#recountIfSmall()
    return this.#report(problem => problem !== schedulingPaused)
  }

  /** Counts only the listed regions again, for frequent callers. */
  asCounted(): ClusterHealth {
    return this.#report(() => true)
  }

  /** How many problems there are of each present kind, including those that a report has no space for. */
  problemCounts(): ReadonlyMap<ProblemKind, number> {
    const counts = new Map(this.#census.problemCounts)
    for (const { kind } of this.#problemsBesideCensus(this.stores())) counts.set(kind, (counts.get(kind) ?? 0) + 1)
    return counts
  }

  #report(isWanted: (problem: KnownProblem) => boolean): ClusterHealth {
    const stores = this.stores()
    const first = this.#problemsBesideCensus(stores).filter(isWanted)
    const problems = this.#census.problems(this.#verdicts())
    return {
      ...this.#census.counts,
      countedMsAgo: this.countedMsAgo,
      stores,
      problems: firstProblems([...first, ...problems], problemsMax),
      problemCount: first.length + this.#census.problemCount,
    }
  }

  #problemsBesideCensus(stores: readonly StoreHealth[]): KnownProblem[] {
    const findings = this.findings()
    const isStall = ({ kind }: Finding): boolean => kind === 'apply-stalled'
    const stalled = findings.filter(isStall).map(({ subject }) => subject.storeId)
    return [
      ...(this.#port.state().scheduling.isPaused ? [schedulingPaused] : []),
      ...this.#restoreProblems(),
      ...inconsistentRegions(stores),
      ...findings.flatMap(finding => (isStall(finding) ? [] : (problemOf(finding) ?? []))),
      ...this.#versionProblems(),
      ...this.#port.gcProblems(),
      ...this.logBackupProblems(),
      ...tidbKeyspaceProblems(this.#port.state().etcd.history, this.#port.state().placement.rules.values()),
      ...stores.filter(({ storeId }) => stalled.includes(storeId)).flatMap(stalledReplicaProblems),
    ]
  }

  /** All stores except tombstones. */
  stores(): readonly StoreHealth[] {
    const { liveness } = this.#port
    const nowMs = this.#port.nowMs()
    const stores: StoreHealth[] = []
    for (const [storeId, { meta, standing }] of this.#port.stores()) {
      if (meta.state === 'tombstone') continue
      const stats = liveness.statsOf(storeId) ?? emptyStats(storeId)
      stores.push({
        storeId,
        liveness: standing.liveness,
        silentMs: Math.round(liveness.silentMs(storeId, nowMs)),
        isLowSpace: standing.isShortOfSpace,
        clockAheadMs: liveness.clockAheadMs(storeId),
        stats,
      })
    }
    return stores
  }

  /** The conditions of all stores except tombstones, of PD's members, and of the cluster. */
  findings(): readonly Finding[] {
    const { verdicts, state, memberFindings } = this.#port
    const ofStores = [...verdicts()]
      .filter(([storeId]) => state().stores.get(storeId)?.state !== 'tombstone')
      .flatMap(([storeId, { conditions }]) => findingsOf({ storeId }, conditions))
    const rules = this.#port.unmatchedRules()
    const ofCluster = findingsOf({}, rules === undefined ? [] : [{ kind: 'rule-unmatched', detail: rules }])
    return withEncryptionCompared([...ofStores, ...(memberFindings?.() ?? []), ...ofCluster])
  }

  #restoreProblems(): readonly KnownProblem[] {
    const record = markOf(this.#port.state()) ?? closingMarkOf(this.#port.state().registry)
    const ofKeyspaces = unfinishedRestores(this.#port.state().registry).map(unfinishedKeyspaceText)
    const text = [...(record === undefined ? [] : [unfinishedRestoreText(record)]), ...ofKeyspaces].join('; ')
    return text === '' ? [] : [{ kind: 'restore-unfinished', subject: 0, text }]
  }

  #versionProblems(): readonly KnownProblem[] {
    const versions = new Map<string, StoreId[]>()
    for (const { storeId, state, version } of this.#port.state().stores.values())
      if (state !== 'tombstone') versions.set(version, [...(versions.get(version) ?? []), storeId])
    if (versions.size <= 1) return []
    const text = [...versions].map(([version, ids]) => `${version} on store ${ids.join(', ')}`).join('; ')
    return [{ kind: 'versions', subject: 0, text: `stores run different versions: ${text}` }]
  }
}

const emptyStats = (storeId: StoreId): StoreStats => ({
  storeId,
  capacityBytes: 0,
  availableBytes: 0,
  usedBytes: 0,
  regionCount: 0,
  leaderCount: 0,
  isBusy: false,
  snapshotsReceiving: 0,
  snapshotsSending: 0,
  isDiskFull: false,
  reserveBytes: 0,
  wallMs: 0,
  regionHeartbeatMs: 0,
  regionSplitBytes: 0,
  regionSplitKeys: 0,
  resolvedTs: tsZero,
  heldBy: undefined,
})
