import type { Env } from '../../common/env.js'
import type { ServerError } from '../../common/errors.js'
import { Histogram } from '../../common/metrics/histogram.js'
import type { StoreId } from '../../common/ids.js'
import type { Region } from '../../common/cluster/region.js'
import type { LedRegions } from '../../wire/messages.js'
import { scatterName, type StoreLoad } from '../../wire/schedule-messages.js'
import type { PdConfig } from '../config.js'
import type { ClusterState, CommandResult } from '../core/cluster-state.js'
import type { PdCommand } from '../core/commands.js'
import { MoveHistory } from '../core/operators/move-history.js'
import { noteOf, OperatorHistory } from '../core/operators/operator-history.js'
import { targetsOf, votersOf, type OperatorPlan } from '../core/operators/operator-steps.js'
import type { EndCause, EndListener, OperatorOutcome, PendingOperator } from '../core/operators/operators.js'
import type { RegionRecord } from '../core/regions/region-record.js'
import type { RegionTree } from '../core/regions/region-tree.js'
import { Cooldowns } from '../core/schedule/cooldowns.js'
import { Decisions } from '../core/schedule/decisions.js'
import { HotRegions } from '../core/schedule/hot-regions.js'
import { placeOf } from '../core/schedule/moves.js'
import { Round, type Cluster, type Scheduler } from '../core/schedule/round.js'
import { Scatterer } from '../core/schedule/scatterer.js'
import { isEviction } from '../core/schedule/scheduler-names.js'
import { createScheduler, needsAllRegions } from '../core/schedule/schedulers.js'
import type { SchedulerEntry, SchedulingChange } from '../core/schedule/scheduling-state.js'
import { SplitQueue } from '../core/schedule/split-queue.js'
import { StoreConditions } from '../core/schedule/store-conditions.js'
import { StoreProgresses } from '../core/schedule/store-progress.js'
import { withdrawalReason } from '../core/schedule/withdrawal.js'
import type { StoreLiveness } from '../core/stores/store-liveness.js'
import { NodeKeeper } from './node-keeper.js'
import { pollIntervalMs } from './operator-dispatch.js'
import type { RegionMerger } from './region-merger.js'
import type { ReplicaScheduler } from './replica-scheduler.js'

export interface CoordinatorPort extends Pick<Cluster, 'takeId' | 'isLed' | 'labels'> {
  readonly env: Env
  readonly config: PdConfig
  readonly tree: RegionTree
  readonly liveness: StoreLiveness
  readonly checker: ReplicaScheduler
  readonly merger: RegionMerger
  readonly state: () => ClusterState
  /** Called after a scheduling change was proposed and its outcome is in. */
  readonly onChanged: () => void
  readonly notLeader: () => ServerError
  readonly propose: (command: PdCommand, done: (result: CommandResult | undefined) => void) => void
}

export interface Running {
  readonly entry: SchedulerEntry
  readonly scheduler: Scheduler
  readonly decisions: Decisions
}

/** The interval between rounds while no operator is running. */
const idleMs = 1_000
/**
 * Rounds take longer with more stores. Up to `idleMs`, they start at least this many times their duration apart. An eviction moves a
 * fixed number of leaders in each round, and a restart or a slow store's clients wait for it, so it gets a larger share.
 */
const intervalPerRound = { usual: 20, evicting: 4 }
/** Without a match, a store counts as fully reported this long after its first digest: `least` if PD has as many of its regions. */
const fullReportMs = { least: 5_000, most: 60_000 }

/** Runs the schedulers (core/schedule) on PD's leader, and feeds them the data from heartbeats. */
export class Coordinator {
  readonly cluster: Cluster
  readonly history = new OperatorHistory()
  readonly moves = new MoveHistory()
  readonly scatterer = new Scatterer(this.history)
  readonly progress = new StoreProgresses()
  readonly roundTimes = new Histogram()
  /** The durations of completed operators, from any source. */
  readonly operatorTimes = new Histogram()
  readonly #port: CoordinatorPort
  #running = new Map<string, Running>()
  readonly nodeKeeper: NodeKeeper
  readonly #firstDigestAtMs = new Map<StoreId, number>()
  /** Stores that have reported all the regions they lead. */
  readonly #fullyReported = new Set<StoreId>()
  readonly #reportedWeights = new Map<StoreId, number>()
  #knowsAll = false
  #roundAtMs = -Infinity
  #restMs = 0
  #isBusy = false
  #isEvaluating = false
  #rules: PdConfig['rules']

  constructor(port: CoordinatorPort) {
    const { env, config, tree, liveness, checker, takeId, isLed, labels } = (this.#port = port)
    const { operators, limits, priority } = checker
    const settings: Cluster['settings'] = () => port.state().scheduling
    this.cluster = {
      config,
      random: env.random,
      tree,
      liveness,
      operators,
      limits,
      priority,
      settings,
      takeId,
      isLed,
      labels,
      heat: new HotRegions(tree),
      conditions: new StoreConditions({ config, tree, liveness, state: port.state, nowMs: () => this.nowMs }),
      cooldowns: new Cooldowns(config.cooldownMs),
      splits: new SplitQueue(),
      copysetsIn: checker.copysetsIn,
      joiningOn: store => checker.learners.on(store),
      isPreparing: store => this.progress.isPreparing(store),
      reportedWeight: store => this.#reportedWeights.get(store) ?? tree.byStore.weightOn(store),
      mergePlan: (source, target) => this.#mergePlan(source, target),
      start: (plan, reason) => {
        checker.addScheduled(plan, reason)
      },
    }
    this.nodeKeeper = new NodeKeeper({
      ...port,
      onChanged: () => {
        this.#isBusy = true
      },
    })
    operators.onEnd(this.#onEnd)
    operators.onEnd(({ startedAtMs }, outcome) => {
      if (outcome === 'done') this.operatorTimes.observe(this.nowMs - startedAtMs)
    })
  }

  get nowMs(): number {
    return this.#port.env.clock.monotonicMs()
  }

  silentMs(storeId: StoreId): number {
    return this.#port.liveness.silentMs(storeId, this.nowMs)
  }
  get wallMs(): number {
    return Math.floor(this.#port.env.clock.wallMs())
  }
  get hostParents(): readonly string[] {
    return this.#port.state().hostParents
  }

  /** The schedulers in the current replicated state. One is recreated when its entry changes. */
  running(): readonly Running[] {
    this.#running = new Map(
      this.cluster.settings().schedulers.map(entry => {
        const known = this.#running.get(entry.name)
        if (known?.entry === entry) return [entry.name, known]
        return [
          entry.name,
          { entry, scheduler: createScheduler(entry), decisions: known?.decisions ?? new Decisions(entry.name) },
        ]
      }),
    )
    return [...this.#running.values()]
  }

  round(): Round {
    this.cluster.conditions.refresh()
    const { nowMs } = this
    return new Round(this.cluster, this.#port.checker.storeViews(), nowMs, () => this.nowMs - nowMs)
  }
  leaderBar(store: StoreId): string | undefined {
    return this.cluster.conditions.of(store).leaderBar
  }

  /**
   * Why the store totals are still incomplete in this leadership. A silent store is waited for until it counts as disconnected, or until it
   * has missed a heartbeat if the other stores lead all regions.
   */
  unknown(): string | undefined {
    const { state, liveness, config, tree } = this.#port
    if (this.#knowsAll) return undefined
    // A digest may have matched the regions that this leader inherited.
    for (const store of this.#firstDigestAtMs.keys()) if (tree.isConfirmed(store)) this.#fullyReported.add(store)
    const awaited = [...state().stores.values()].find(
      ({ storeId, state: storeState }) =>
        storeState !== 'tombstone' &&
        !this.#fullyReported.has(storeId) &&
        liveness.silentMs(storeId, this.nowMs) < config.storeDisconnectMs &&
        !(tree.coversAllKeys() && liveness.isOverdue(storeId, this.nowMs) && tree.countsOf(storeId).leaders === 0),
    )
    if (awaited !== undefined) return `store ${awaited.storeId} has not confirmed its regions to this PD leader yet`
    this.#knowsAll = this.#fullyReported.size > 0
    return this.#knowsAll ? undefined : 'no store has confirmed its regions to this PD leader yet'
  }

  /** Why a scheduler does not run now. */
  blockedReason(entry: SchedulerEntry): string | undefined {
    if (this.cluster.settings().isPaused) return 'all scheduling is paused'
    return entry.isPaused ? 'it is paused' : needsAllRegions(entry) ? this.unknown() : undefined
  }

  onTick(): void {
    const {
      nowMs,
      cluster: { operators, cooldowns },
    } = this
    const busyMs = Math.max(this.#restMs, pollIntervalMs(this.#port.state().stores.size))
    // Add half a tick, because ticks come a little early or late.
    const sinceMs = nowMs - this.#roundAtMs + this.#port.config.tickMs / 2
    if (sinceMs < (this.#isBusy || this.scatterer.size > 0 ? busyMs : Math.max(idleMs, busyMs))) return
    this.#roundAtMs = nowMs
    cooldowns.expire(nowMs)
    this.#evaluateSlowStores()
    this.#endPauses()
    this.nodeKeeper.onTick()
    const first = this.round()
    const round = this.#withdraw(first) ? this.round() : first
    this.scatterer.run(round)
    for (const { entry, scheduler, decisions } of this.running()) {
      decisions.concluded(this.blockedReason(entry) ?? scheduler.run(round, decisions), nowMs)
    }
    if (this.unknown() === undefined) this.progress.observe(round)
    this.#isBusy = operators.countOf('scheduler') > 0
    const isEvicting = operators.all().some(({ by }) => by !== undefined && isEviction(by))
    const roundMs = this.nowMs - nowMs
    this.#restMs = Math.min(idleMs, intervalPerRound[isEvicting ? 'evicting' : 'usual'] * roundMs)
    this.roundTimes.observe(roundMs)
  }

  /** @returns true if any operator was cancelled */
  #withdraw(round: Round): boolean {
    const {
      operators,
      config: { rules },
    } = this.cluster
    const before = operators.size
    for (const pending of operators.all()) {
      if (pending.source !== 'scheduler') continue
      const reason = rules === this.#rules ? withdrawalReason(round, pending) : 'the placement rules have changed'
      if (reason !== undefined) operators.cancel(pending.operator.regionId, reason)
    }
    this.#rules = rules
    return operators.size < before
  }

  #endPauses(): void {
    const {
      wallMs: nowMs,
      cluster: { settings },
    } = this
    // If it fails, the next round tries again.
    if (settings().tuning.pausesOver(nowMs).length > 0) this.change({ kind: 'endPauses', nowMs }, () => {})
  }

  #evaluateSlowStores(): void {
    const { env, liveness, config } = this.#port
    const {
      conditions: { slow },
      settings,
    } = this.cluster
    if (this.#isEvaluating || !settings().isOn('evict-slow-store')) return
    const change = slow.next(
      settings().slowStore,
      store => liveness.silentMs(store, this.nowMs) >= config.storeDisconnectMs,
    )
    if (change === undefined) return
    if (change.kind === 'recovered') slow.recovered(change.storeId, this.nowMs)
    else slow.evicted(change.storeId, this.nowMs)
    env.log(change.kind === 'slow' ? 'warn' : 'info', `pd.store-${change.kind}`, { store: change.storeId })
    this.#isEvaluating = true
    this.change(change, () => {
      this.#isEvaluating = false
    })
  }

  /** @param done  receives undefined on success */
  change(change: SchedulingChange, done: (error: ServerError | undefined) => void): void {
    this.#port.propose({ kind: 'changeScheduling', change }, result => {
      this.#isBusy = true
      this.#port.onChanged()
      done(result === undefined ? this.#port.notLeader() : result.ok ? undefined : result.error)
    })
  }

  #mergePlan(source: RegionRecord, target: RegionRecord): OperatorPlan | string {
    const { merger, takeId, labels } = this.#port
    const merge = { kind: 'mergeRegion', ...placeOf(source), target: target.regionId } as const
    const denial = labels.mergeRefusal(source) ?? labels.mergeRefusal(target)
    if (denial !== undefined) return denial
    const refusal = merger.refusal(source, merge)
    if (refusal !== undefined) return 'reason' in refusal ? refusal.reason : refusal.kind
    const ids = Array.from({ length: merger.newPeersOf(source, merge) }, takeId).filter(id => id !== undefined)
    return merger.planFor(merge, ids) ?? 'PD is waiting to allocate more ids'
  }

  // --- heartbeats --------------------------------------------------------------------------------------------------

  onStoreHeartbeat(store: StoreId, load: StoreLoad | undefined): void {
    if (this.#knowsAll) this.#reportedWeights.set(store, this.#port.tree.byStore.weightOn(store))
    this.cluster.conditions.onHeartbeat(store, load, this.nowMs)
    if (load !== undefined) this.cluster.heat.onHeartbeat(store, load, this.nowMs)
  }

  /** After a mismatch, the store reports its regions again. Later digests may keep differing while some region has no leader. */
  onDigest({ storeId: store, count }: LedRegions, isSame: boolean): void {
    const firstAtMs = this.#firstDigestAtMs.get(store) ?? this.nowMs
    this.#firstDigestAtMs.set(store, firstAtMs)
    const waitMs = this.#port.tree.claimedBy(store) >= count ? fullReportMs.least : fullReportMs.most
    if (isSame || this.nowMs - firstAtMs >= waitMs) this.#fullyReported.add(store)
  }

  onSplit(regions: readonly Region[], isAutomatic: boolean): void {
    if (isAutomatic)
      this.cluster.splits.add(
        regions.map(region => region.regionId),
        this.nowMs,
      )
    for (const { regionId } of regions) this.cluster.cooldowns.changed(regionId, 'split', this.nowMs)
  }

  onHeartbeat(before: RegionRecord | undefined, after: RegionRecord): void {
    if (before === undefined || (before.leaderId === after.leaderId && before.confVer === after.confVer)) return
    const {
      nowMs,
      cluster: { cooldowns, conditions, heat, operators },
    } = this
    const regionId = after.regionId
    const from = before.leaderStore
    const to = after.leaderStore
    this.moves.observe(before, after, nowMs)
    if (before.confVer !== after.confVer) cooldowns.changed(regionId, 'replica', nowMs)
    if (from === to || from === undefined || to === undefined) return
    conditions.refusals.succeeded(from, to)
    heat.leaderMoved(regionId, from, to, nowMs)
    // No cooldown after an eviction: the store may get its leaders back as soon as it can lead again.
    if (conditions.of(from).leaderBar === undefined) cooldowns.changed(regionId, 'leader', nowMs)
    const pending = operators.pendingOf(regionId)
    if (pending === undefined && before.term > 0) conditions.doubt(from, 'has lost a leader')
    if (
      pending?.source === 'scheduler' &&
      pending.operator.kind === 'transferLeader' &&
      pending.operator.peer.storeId !== to
    ) {
      operators.cancel(regionId, `store ${to} has become the leader meanwhile`)
    }
  }

  readonly #onEnd: EndListener = (ended, outcome, detail, cause) => {
    const {
      nowMs,
      cluster: { cooldowns, conditions },
    } = this
    const { operator, source, by } = ended
    this.history.add(noteOf(ended, outcome, detail), nowMs)
    if (by === scatterName) this.scatterer.onEnd(operator.regionId, outcome, nowMs)
    this.#trackTargets(ended, outcome, cause)
    if (source !== 'scheduler' || outcome === 'done') return
    // Start the region's cooldown, so that other regions are tried first.
    cooldowns.changed(operator.regionId, 'failure', nowMs)
    if (operator.kind !== 'transferLeader') return
    const from = this.#port.tree.byId(operator.regionId)?.leaderStore
    const to = operator.peer.storeId
    conditions.doubt(to, 'did not complete a leader transfer')
    if (from !== undefined && cause === 'notTaken') conditions.refusals.failed(from, to, nowMs)
  }

  /** Without a back-off, a broken link between two stores would make balancing copy regions and move their leaders in vain for ever. */
  #trackTargets({ operator, steps, at, source }: PendingOperator, outcome: OperatorOutcome, cause?: EndCause): void {
    const { conditions } = this.cluster
    const { failedTargets } = conditions
    const region = this.#port.tree.byId(operator.regionId)
    // A plan that only adds a learner is done before that learner has caught up.
    const reached = outcome === 'done' ? steps.flatMap(steps.length > 1 ? targetsOf : votersOf) : []
    for (const { storeId } of reached) failedTargets.succeeded(storeId)
    if (outcome === 'done' || source !== 'scheduler' || region === undefined) return
    const hasWaited = outcome === 'late' || cause === 'stuck'
    for (const { peerId, storeId } of steps.slice(at).flatMap(targetsOf)) {
      const isUnreached =
        region.down.some(down => down.peerId === peerId) || (hasWaited && region.pending.includes(peerId))
      // Moves that fail together count once. PD knows by itself when a store that is down returns.
      const counts = !failedTargets.isPaused(storeId, this.nowMs) && conditions.of(storeId).absence === undefined
      if (isUnreached && counts)
        failedTargets.failed(
          storeId,
          `a move to store ${storeId} failed, because its replica did not keep up`,
          this.nowMs,
        )
    }
  }

  /** Called when the store is a tombstone. */
  forget(store: StoreId): void {
    this.cluster.conditions.forget(store)
    this.cluster.heat.forget(store)
  }
}
