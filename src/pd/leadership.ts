import { grantsOf } from '../meta/grants.js'
import { validateTxnBoundary } from '../common/keys/boundary.js'
import { failed } from '../common/containment.js'
import type { Env } from '../common/env.js'
import type { RequestError, ServerError } from '../common/errors.js'
import { peerId, regionId, type StoreId, type Term } from '../common/ids.js'
import type { Region } from '../common/cluster/region.js'
import { err, ok, type Result } from '../common/result.js'
import { describeFeatures } from '../wire/features.js'
import type { LedRegions, Requests, Responses, SplitIds, StoreStats } from '../wire/messages.js'
import type { PdConfig } from './config.js'
import { BoundaryRepair } from './scheduling/boundary-repair.js'
import { Coordinator } from './scheduling/coordinator.js'
import type { ClusterState, CommandResult } from './core/cluster-state.js'
import type { PdCommand } from './core/commands.js'
import type { Finding } from './core/findings.js'
import { Flows } from './core/flows.js'
import type { HeatHistory } from './core/heat/heat-history.js'
import { HeatRecorder } from './core/heat/heat-recorder.js'
import { Lockout } from './core/lockout.js'
import type { Nodes } from './core/stores/nodes.js'
import type { Operators } from './core/operators/operators.js'
import { RegionLabels } from './core/regions/region-labels.js'
import { RegionTree } from './core/regions/region-tree.js'
import type { Steps } from './core/steps.js'
import { StoreLiveness } from './core/stores/store-liveness.js'
import type { TsoOracle } from './core/tso.js'
import { WallClocks } from './core/wall-clocks.js'
import { FeatureSurvey } from './feature-survey.js'
import { GcKeeper } from './gc-keeper.js'
import { Health } from './health.js'
import { OperatorDispatch } from './scheduling/operator-dispatch.js'
import { PlacementKeeper } from './scheduling/placement-keeper.js'
import { RegionMerger } from './scheduling/region-merger.js'
import { ReplicaScheduler } from './scheduling/replica-scheduler.js'
import { ResourceGroups } from './resource-groups.js'
import { ColdStartGuard } from './cold-start-guard.js'
import { Routes } from './regions/routes.js'
import { RegionPatrol } from './region-patrol.js'
import { completingMax, Slices } from './slices.js'
import { historyBreaksOf } from './core/history-breaks.js'
import { IdService } from './id-service.js'
import { TsoGapKeeper } from './tso-gap-keeper.js'
import { TsoService } from './tso-service.js'
import { ManualOperators } from './scheduling/manual-operators.js'

/** The result of a proposed command; undefined if the outcome is unknown, e.g. because leadership changed. */
export type Proposed = CommandResult | undefined

export interface LeadershipPort {
  readonly env: Env
  readonly config: PdConfig
  readonly state: () => ClusterState
  readonly heatHistory: HeatHistory
  /** The time that requests may wait longer for a command to commit, because the other members are far away. */
  readonly slackMs: () => number
  /** Monotonic time since this member last heard a leader or led, as of the election; undefined if not since the process started. */
  readonly sinceContactMs: number | undefined
  readonly notLeader: () => ServerError
  /** One of this member's client addresses, which names its host. */
  readonly ownAddress?: string | undefined
  /** The features of this build, and those that the members have reported (undefined if a member has not). */
  readonly ownFeatures: bigint
  readonly memberFeatures: () => readonly (bigint | undefined)[]
  /** The conditions of PD's members. */
  readonly memberFindings?: (() => readonly Finding[]) | undefined
  /** Proposes a command to PD's Raft group. `done` runs once, in a later event-loop iteration. */
  readonly propose: (command: PdCommand, done: (result: Proposed) => void) => void
}

const invalid = (reason: string): RequestError => ({ kind: 'InvalidArgument', reason })

/** The PD leader's in-memory state. Created when a term's leader is ready and the state has the floor, and dropped when it steps down. */
export class Leadership {
  /** The regions that stores have confirmed to this leader. Clients are served from `routes`, which may hold more. */
  readonly tree = new RegionTree()
  readonly routes: Routes
  readonly lockout = new Lockout()
  readonly liveness: StoreLiveness
  readonly wallClocks: WallClocks
  readonly flows = new Flows(store => this.liveness.of(store, this.#nowMs) === 'up')
  readonly scheduler: ReplicaScheduler
  readonly slices: Slices
  readonly labels: RegionLabels
  readonly merger: RegionMerger
  readonly coordinator: Coordinator
  readonly dispatch: OperatorDispatch
  readonly health: Health
  readonly features: FeatureSurvey
  readonly gc: GcKeeper
  readonly guard: ColdStartGuard
  readonly groups: ResourceGroups
  readonly heat: HeatRecorder
  readonly placement: PlacementKeeper
  readonly timestamps: TsoService
  readonly tsoGaps: TsoGapKeeper
  readonly ids: IdService
  readonly manualOperators: ManualOperators
  readonly #port: LeadershipPort
  /** The member's configuration, overridden by run-time settings. */
  readonly config: PdConfig
  readonly #patrol: RegionPatrol
  readonly #repair: BoundaryRepair
  #patrolAtMs: number

  constructor(
    port: LeadershipPort,
    readonly term: Term,
    inherited?: RegionTree,
  ) {
    this.slices = new Slices(port.env)
    this.routes = new Routes(port.env, term, { confirmed: this.tree, inherited, slices: this.slices })
    this.#port = port
    const { env, state, notLeader, propose } = port
    const waitMsMax = (): number => port.config.waitMsMax + port.slackMs()
    const windowPorts = { env, config: port.config, notLeader, propose, waitMsMax }
    this.timestamps = new TsoService(windowPorts, state(), port.sinceContactMs)
    // An earlier leader may have recorded its gap and lost its first window. A timestamp in that gap would fail its consumer.
    this.tso.advanceTo(historyBreaksOf(state().scheduling.tuning).tsoGaps.at(-1)?.toMs ?? 0)
    // Stores get no response before the guard's epoch is applied, so the first one has the gap.
    this.tsoGaps = new TsoGapKeeper(port, this.tso.physicalMs)
    this.guard = new ColdStartGuard({ env, state, propose }, port.sinceContactMs === undefined)
    this.placement = new PlacementKeeper({ ...port, validateKey: this.validateKey })
    const config = (this.config = this.placement.config)
    this.liveness = new StoreLiveness(config, this.#nowMs)
    this.wallClocks = new WallClocks(port.ownAddress ?? '', () => state().stores.values())
    const { tree, liveness } = this
    this.scheduler = new ReplicaScheduler({
      env,
      config,
      tree,
      liveness,
      stores: () => state().stores,
      idBound: () => state().idBound,
      takeId: () => this.ids.take(),
      nodes: () => state().nodes,
      settings: () => state().scheduling,
      leadsNot: store => this.coordinator.leaderBar(store),
      isBarred: store => this.coordinator.cluster.conditions.of(store).replicaBar !== undefined,
      isLed: region => this.health.isLed(region),
      onHeartbeat: (before, after) => {
        this.flows.onRegionHeartbeat(before, after)
        this.coordinator.onHeartbeat(before, after)
      },
    })
    this.labels = new RegionLabels(
      () => state().etcd.history,
      () => env.clock.wallMs(),
    )
    this.merger = this.#newMerger()
    this.#repair = new BoundaryRepair({
      env,
      tree,
      operators: this.operators,
      placement: this.placement,
      merger: this.merger,
    })
    this.groups = new ResourceGroups({ config, state, nowMs: () => this.#nowMs })
    this.health = this.#newHealth()
    this.#patrol = new RegionPatrol(env, this, () => state().changes)
    this.dispatch = new OperatorDispatch({ tree, scheduler: this.scheduler, storeCount: () => state().stores.size })
    this.coordinator = new Coordinator({
      env,
      config,
      tree,
      liveness,
      state,
      propose,
      notLeader,
      checker: this.scheduler,
      merger: this.merger,
      takeId: () => this.ids.take(),
      isLed: region => this.health.isLed(region),
      onChanged: () => {
        this.placement.reconfigure()
      },
      labels: this.labels,
    })
    this.features = new FeatureSurvey(port.ownFeatures)
    this.ids = new IdService(windowPorts)
    this.manualOperators = new ManualOperators(this)
    this.#patrolAtMs = this.#nowMs + port.config.patrolMs
    this.gc = new GcKeeper({
      config,
      state,
      notLeader,
      propose,
      tsoMs: () => this.timestamps.clockMs,
      monotonicMs: () => this.#nowMs,
    })
    this.heat = new HeatRecorder(port.heatHistory, {
      tree: () => this.routes.tree,
      storeCount: () => state().stores.size,
      nowMs: () => this.timestamps.clockMs,
    })
    this.#nameCluster()
    this.timestamps.saveWindow()
    this.ids.reserve(0)
  }

  #newHealth(): Health {
    const { state, memberFindings } = this.#port
    const { config, tree, liveness } = this
    return new Health({
      config,
      tree,
      liveness,
      state,
      stores: () => this.scheduler.storeViews(),
      nowMs: () => this.#nowMs,
      isSettled: region => this.scheduler.settled.has(region),
      unmatchedRules: () => this.placement.unmatched(() => this.scheduler.storeViews()),
      verdicts: () => this.coordinator.cluster.conditions.refresh(),
      memberFindings,
      gcProblems: () => this.gc.problems(),
    })
  }

  #newMerger(): RegionMerger {
    const { env, state } = this.#port
    const { config, tree, liveness } = this
    return new RegionMerger({
      env,
      config,
      tree,
      labels: this.labels,
      operators: this.operators,
      takeId: () => this.ids.take(),
      requestsOf: region => this.coordinator.cluster.heat.requestsOf(region) + this.flows.followerReadsOf(region),
      busyPercentOf: region => this.coordinator.cluster.heat.busyPercentOf(region),
      isOverdue: store => liveness.isOverdue(store, this.#nowMs),
      troubleOf: store => this.coordinator.cluster.conditions.of(store).trouble,
      nodeOf: store => state().nodes.of(store),
      bounds: () => ({
        ...liveness.splitSizes(),
        rules: this.placement.rules,
        isOutsideCopysets: this.scheduler.outsideCopysets(),
        isGranted: keyspace => grantsOf(state().registry).accessTo(keyspace) !== undefined,
      }),
    })
  }

  get #nowMs(): number {
    return this.#port.env.clock.monotonicMs()
  }

  get operators(): Operators {
    return this.scheduler.operators
  }
  get nodes(): Nodes {
    return this.#port.state().nodes
  }
  /** The value of `leadership.confirm-by` that is in effect. */
  get confirmBy(): 'quorum' | 'lease' {
    return this.config.confirmBy === 'lease' ? 'lease' : 'quorum'
  }
  get tso(): TsoOracle {
    return this.timestamps.oracle
  }

  /** Why the data that the cluster holds now rules out a new boundary at this engine key. */
  readonly validateKey = (key: Uint8Array): string | undefined =>
    this.liveness.hasV1Transactions ? validateTxnBoundary(key) : undefined

  #nameCluster(): void {
    if (this.#port.state().clusterId !== 0n) return
    const bytes = this.#port.env.random.bytes(8)
    // Below 2^63, because BR stores the id in a signed column, and looks it up there to resume or continue a restore.
    const drawn = new DataView(bytes.buffer, bytes.byteOffset).getBigUint64(0) >> 1n
    this.#port.propose({ kind: 'initCluster', clusterId: drawn === 0n ? 1n : drawn }, () => {})
  }

  end(): void {
    this.slices.end()
    this.guard.end()
    this.timestamps.end()
    this.ids.end()
  }

  onTick(): void {
    this.guard.onTick()
    this.timestamps.onTick()
    const nowMs = this.#nowMs
    this.ids.onTick(nowMs)
    this.placement.reconfigure()
    this.scheduler.onTick(nowMs)
    this.#patrol.onTick(nowMs)
    this.heat.onTick()
    this.coordinator.onTick()
    this.dispatch.onTick(nowMs)
    this.#enableFeatures()
    if (nowMs < this.#patrolAtMs || !this.guard.isOpen) return
    this.#patrolAtMs = nowMs + this.config.patrolMs
    this.scheduler.patrol(nowMs)
    if (this.liveness.hasV1Transactions && !this.#port.state().scheduling.isPaused) this.#repair.patrol(nowMs)
    this.merger.patrol(nowMs, this.#port.state().scheduling.isPaused)
    this.routes.patrol()
    this.#forgetStores()
    this.#tombstoneEmptyStores()
  }

  #enableFeatures(): void {
    const { env, state, memberFeatures, propose } = this.#port
    const features = this.features.next(state(), memberFeatures())
    if (features === 0n) return
    env.log('info', 'pd.features-on', { features: describeFeatures(features) })
    propose({ kind: 'enableFeatures', features }, result => {
      if (result?.ok !== true) this.features.failed(features)
    })
  }

  // --- regions and stores ------------------------------------------------------------------------------------------

  askSplit(region: Region, count: number, done: (result: Result<readonly SplitIds[], ServerError>) => void): void {
    const known = this.tree.byId(region.regionId)
    if (known !== undefined && known.version > region.epoch.version) {
      done(err({ kind: 'EpochNotMatch', currentRegions: [known.region()] }))
      return
    }
    const each = 1 + region.peers.length
    this.ids.allocate(count * each, result => {
      if (!result.ok) {
        done(result)
        return
      }
      const first = result.value
      done(
        ok(
          Array.from({ length: count }, (_, i) => ({
            regionId: regionId(first + i * each),
            peerIds: region.peers.map((_peer, at) => peerId(first + i * each + 1 + at)),
          })),
        ),
      )
    })
  }

  /** Records the new regions before their first heartbeats, assuming that their leaders are on the same store as the parent's. */
  reportSplit(regions: readonly Region[], isAutomatic = false): void {
    const nowMs = this.#nowMs
    this.merger.onSplit(regions)
    this.coordinator.onSplit(regions, isAutomatic)
    let leaderStore: StoreId | undefined
    for (const region of regions) leaderStore ??= this.tree.byId(region.regionId)?.leader?.storeId
    for (const region of regions) {
      this.tree.putRegion(region, region.peers.find(peer => peer.storeId === leaderStore)?.peerId ?? peerId(0), nowMs)
    }
  }

  bootstrapped(region: Region): void {
    this.tree.putRegion(region, region.peers[0]!.peerId, this.#nowMs)
  }

  storeRegisters(id: StoreId): void {
    const { stores, idBound } = this.#port.state()
    if (!stores.has(id) && id <= idBound) this.liveness.onJoining(id, this.#nowMs)
  }

  storeHeartbeat(stats: StoreStats, incarnation: number): RequestError | undefined {
    const known = this.#port.state().stores.get(stats.storeId)
    if (known === undefined) return invalid(`store ${stats.storeId} is not known; it must register first`)
    if (known.state === 'tombstone')
      return { kind: 'InvalidArgument', reason: `store ${stats.storeId} is a tombstone`, code: 'StoreTombstone' }
    const registered = this.#port.state().incarnations.get(stats.storeId) ?? 0
    if (registered !== incarnation) {
      return invalid(
        `store ${stats.storeId} is now run by another process, at ${known.address}, which was started from a copy ` +
          'of this folder',
      )
    }
    this.tsoGaps.onHeartbeat(stats.storeId, incarnation)
    const wallMs = this.#port.env.clock.wallMs()
    const monotonicMs = this.#nowMs
    const { load, traffic, ...rest } = stats
    this.flows.onHeartbeat(stats.storeId, traffic)
    if (traffic !== undefined) this.heat.onHeartbeat(stats.storeId, incarnation, traffic)
    this.liveness.onHeartbeat({ ...rest, load: load && { ...load, busiest: [] } }, monotonicMs, wallMs)
    this.wallClocks.onHeartbeat(known.address, stats.wallMs, monotonicMs)
    this.coordinator.onStoreHeartbeat(stats.storeId, load)
    return undefined
  }

  /**
   * Applies the reports of changed regions. If the store also sent a digest of all that it leads and it matches, the response
   * includes the operators for its unchanged regions.
   */
  regionHeartbeat({ beats, led }: Requests['RegionHeartbeat']): Responses['RegionHeartbeat'] {
    const operators = this.scheduler.onHeartbeats(beats)
    const knowsAll = led !== undefined && this.#confirm(led)
    if (led !== undefined) this.coordinator.onDigest(led, knowsAll)
    const all = knowsAll ? [...operators, ...this.dispatch.operatorsFor(led.storeId, beats)] : operators
    this.dispatch.sent(all)
    return { operators: all, knowsAll }
  }

  #confirm(led: LedRegions): boolean {
    const { tree, health } = this
    if (tree.claimedBy(led.storeId) > led.count && health.missedDigests(led.storeId) > 0)
      tree.disown(led.storeId, region => !health.isLed(region))
    return tree.confirm(led.storeId, led, this.#nowMs)
  }

  /** Runs a request's check that may have to read many regions. */
  inSlices<Value>(steps: Steps<Result<Value, ServerError>>, done: (result: Result<Value, ServerError>) => void): void {
    this.slices.complete(steps, completion => {
      if (completion.kind === 'done') done(completion.value)
      else if (completion.kind === 'failed') done(err(failed(completion.reason)))
      else if (completion.kind === 'ended') done(err(this.#port.notLeader()))
      else done(err({ kind: 'ServerIsBusy', reason: `${completingMax} checks of regions are running`, backoffMs: 500 }))
    })
  }

  /** Fails if the store cannot be made a tombstone without force. */
  *checkTombstone(storeId: StoreId): Steps<Result<undefined, ServerError>> {
    const reason = yield* this.scheduler.tombstoneRefusal(storeId)
    return reason === undefined ? ok(undefined) : err(invalid(reason))
  }

  /** Drops the in-memory state of tombstone stores. */
  #forgetStores(): void {
    for (const { state, storeId } of this.#port.state().stores.values()) {
      if (state !== 'tombstone') continue
      this.liveness.forget(storeId)
      this.flows.forget(storeId)
      this.features.forget(storeId)
      this.heat.forget(storeId)
      this.coordinator.forget(storeId)
    }
  }

  /** Makes an offline store a tombstone once it has no regions. That is certain only when PD knows all regions. */
  #tombstoneEmptyStores(): void {
    for (const store of this.#port.state().stores.values()) {
      if (store.state !== 'offline' || this.tree.countsOf(store.storeId).regions > 0) continue
      if (!this.tree.coversAllKeys()) return
      this.#port.propose({ kind: 'setStoreState', storeId: store.storeId, state: 'tombstone' }, () => {})
    }
  }
}
