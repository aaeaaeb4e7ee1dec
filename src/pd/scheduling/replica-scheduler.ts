import type { Env } from '../../common/env.js'
import type { ServerError } from '../../common/errors.js'
import { peerId, type RegionId, type StoreId } from '../../common/ids.js'
import type { PeerRef } from '../../common/cluster/region.js'
import type { Operator, RegionBeat, StoreMeta } from '../../wire/messages.js'
import type { PdConfig } from '../config.js'
import { Backoffs } from '../../common/flow/backoffs.js'
import { Learners } from '../core/learners.js'
import { areRivals, secondVoterText, stepRefusal, type Nodes } from '../core/stores/nodes.js'
import { tombstoneImpact, tombstoneWarning, operatorRefusal } from '../core/operators/operator-safety.js'
import {
  isBegun,
  isSamePlan,
  planOf,
  replacePlan,
  targetsOf,
  votersOf,
  waitsForLearner,
  type OperatorPlan,
} from '../core/operators/operator-steps.js'
import { Operators, type PendingOperator } from '../core/operators/operators.js'
import { peerViewOf, silenceOf } from '../core/peer-view.js'
import { rulesOf } from '../core/placement.js'
import type { RegionRecord } from '../core/regions/region-record.js'
import type { RegionTree } from '../core/regions/region-tree.js'
import { missingVoters, RepairPriority } from '../core/repair-priority.js'
import { inPlace, checkReplicas, type CheckContext, type ReplicaStep } from '../core/replica-checker.js'
import { CopysetMap, voterStoresOf } from '../core/rules/copysets.js'
import { SettledRegions } from '../core/rules/settled.js'
import type { SchedulingState } from '../core/schedule/scheduling-state.js'
import { StoreLimits } from '../core/schedule/store-limits.js'
import { StepBudget, type Steps } from '../core/steps.js'
import { nodesIn, storeViewOf, type StoreView } from '../core/stores/store-view.js'
import type { StoreLiveness } from '../core/stores/store-liveness.js'
import { noSpaceKnown } from '../core/stores/store-space.js'
import { attemptsMax, missingIn, otherSteps, urgencyOf, WaitingRegions } from '../core/waiting-regions.js'

export interface SchedulerPort {
  readonly env: Env
  readonly config: PdConfig
  readonly tree: RegionTree
  readonly liveness: StoreLiveness
  readonly stores: () => ReadonlyMap<StoreId, StoreMeta>
  readonly nodes: () => Nodes
  /** All ids up to this bound have been allocated. */
  readonly idBound: () => number
  /** Takes an id for a new peer. Returns undefined while more ids are being allocated. */
  readonly takeId: () => number | undefined
  readonly settings: () => SchedulingState
  /** Why a store should not receive leaders now. */
  readonly leadsNot: (store: StoreId) => string | undefined
  /** Whether the store's verdict bars new replicas. */
  readonly isBarred: (store: StoreId) => boolean
  /** True if a live store leads the region. Otherwise an operator would use a slot and never run. */
  readonly isLed: (region: RegionRecord) => boolean
  /** Called after a heartbeat has updated the tree, and before the region's operator is advanced. */
  readonly onHeartbeat: (before: RegionRecord | undefined, after: RegionRecord) => void
}

/**
 * Turns region heartbeats into operators: at most one per region, and at most `replicaScheduleLimit` new replicas at a time.
 * Regions whose step cannot start wait in queues (core/waiting-regions.ts), which are retried in each tick.
 */
export class ReplicaScheduler {
  readonly operators: Operators
  readonly learners = new Learners()
  readonly priority = new RepairPriority()
  readonly limits: StoreLimits
  readonly settled: SettledRegions
  /** How many regions were checked in full, and for how many of them the stores were scored. */
  readonly work = { checks: 0, scorings: 0 }
  readonly #port: SchedulerPort
  readonly #lateRegions: Backoffs<RegionId>
  readonly #badStores: Backoffs<StoreId>
  readonly #waiting = new WaitingRegions()
  #copysets: { readonly views: ReadonlyMap<StoreId, StoreView>; readonly map: CopysetMap } | undefined

  constructor(port: SchedulerPort) {
    this.#port = port
    const { operatorBackoffMsMin, operatorBackoffMsMax } = port.config
    this.operators = new Operators(port.config)
    this.operators.onEnd(({ operator }, outcome) => {
      if (outcome === 'done') return
      this.learners.givenUp(operator.regionId)
      this.#waiting.add(otherSteps, operator.regionId, undefined)
    })
    this.limits = new StoreLimits(store => port.settings().limitOf(store) ?? port.config.storeLimit)
    this.settled = new SettledRegions({ ...port, isResponsive: store => port.liveness.of(store, this.#nowMs) === 'up' })
    this.#lateRegions = new Backoffs(operatorBackoffMsMin, operatorBackoffMsMax)
    this.#badStores = new Backoffs(operatorBackoffMsMin, operatorBackoffMsMax)
  }

  get #nowMs(): number {
    return this.#port.env.clock.monotonicMs()
  }

  storeViews(): ReadonlyMap<StoreId, StoreView> {
    const { liveness, tree, config } = this.#port
    const nowMs = this.#nowMs
    const views = new Map<StoreId, StoreView>()
    const nodes = this.#port.nodes()
    for (const meta of this.#port.stores().values()) {
      const { storeId } = meta
      const stats = liveness.statsOf(storeId)
      const facts = {
        meta,
        liveness: liveness.of(storeId, nowMs),
        isBusy: stats?.isBusy ?? false,
        regions: tree.countsOf(storeId).regions,
        space: nodes.spaceOf(storeId, stats ?? noSpaceKnown),
        node: nodes.of(storeId),
      }
      views.set(storeId, storeViewOf(facts, config))
    }
    return views
  }

  /** The copysets of a result of `storeViews`; undefined if they are off, or if no node has enough stores for two. */
  readonly copysetsIn = (views: ReadonlyMap<StoreId, StoreView>): CopysetMap | undefined => {
    const { config, settings } = this.#port
    const { tuning } = settings()
    if (config.copysets === 'off') return undefined
    if (this.#copysets?.views !== views)
      this.#copysets = { views, map: new CopysetMap(views.values(), config, store => tuning.weightsOf(store).region) }
    return this.#copysets.map.isDivided ? this.#copysets.map : undefined
  }

  /** A test for regions outside the copysets. It reads the stores once, when it is first used. */
  outsideCopysets(): (region: RegionRecord) => boolean {
    const copysets = new Lazy(() => ({ map: this.copysetsIn(this.storeViews()) }))
    return region =>
      copysets.value.map
        ?.under(rulesOf(this.#port.config, region.peerCount).at(region.start))
        ?.holds(voterStoresOf(region)) === false
  }

  /** A fingerprint of the checker's inputs, apart from the regions and the replicated state. */
  circumstances(views: ReadonlyMap<StoreId, StoreView>): string {
    const { leadsNot, isBarred, settings } = this.#port
    const stores = [...views].map(([id, { standing, isBusy }]) => [
      standing.liveness,
      isBusy,
      standing.isShortOfSpace,
      leadsNot(id) === undefined,
      isBarred(id),
      this.#badStores.isPaused(id, this.#nowMs),
      this.#port.liveness.statsOf(id)?.unstableStoreIds?.join(' '),
    ])
    return [settings().isPaused, ...stores].join()
  }

  #around(region: RegionRecord, nowMs: number, mayScore?: () => boolean): CheckContext {
    return {
      mayScore,
      stuckMs: this.learners.stuckMs(region.regionId, nowMs),
      newOn: this.learners.newOn(region.regionId),
      joiningOn: store => this.learners.on(store),
      avoided: store => this.#badStores.reason(store, nowMs),
      repairsFrom: store => this.learners.from(store),
      leadsNot: this.#port.leadsNot,
      isBarred: this.#port.isBarred,
      copysetsIn: this.copysetsIn,
      links: this.#port.liveness,
    }
  }

  onHeartbeats(beats: readonly RegionBeat[]): readonly Operator[] {
    const { tree } = this.#port
    const operators: Operator[] = []
    const views = new Lazy(() => this.storeViews())
    const nowMs = this.#nowMs
    for (const heartbeat of beats) {
      const before = tree.byId(heartbeat.region.regionId)
      if (tree.putHeartbeat(heartbeat, nowMs) === 'stale') continue
      const record = tree.byId(heartbeat.region.regionId)
      if (record === undefined) continue
      this.#port.onHeartbeat(before, record)
      this.#observe(record, nowMs)
      if (heartbeat.unknownOperator) this.#isUnknown(record.regionId)
      this.#reconsider(record, views)
      const operator = this.operators.of(record.regionId) ?? this.#schedule(record, views, nowMs)
      if (operator !== undefined) operators.push(operator)
    }
    return operators
  }

  /** Checks a region that has sent no heartbeat. The region has not changed, but its stores may have. */
  consider(record: RegionRecord, views: Lazy<ReadonlyMap<StoreId, StoreView>>): void {
    // Term 0 means that the region is known only from a split or bootstrap report, and its leader is a guess.
    if (record.term > 0 && this.operators.of(record.regionId) === undefined && this.#port.isLed(record))
      this.#schedule(record, views, this.#nowMs)
  }

  /** Retries the regions at the front of each queue, as far as slots are free. */
  onTick(nowMs: number): void {
    const waiting = this.#waiting
    const views = new Lazy(() => this.storeViews())
    waiting.onTick(store => this.learners.from(store))
    for (const urgency of waiting.urgencies) {
      for (
        let left = Math.min(attemptsMax, waiting.sizeOf(urgency));
        left > 0 && this.#mayTry(urgency, nowMs);
        left--
      ) {
        const id = waiting.shift(urgency)
        const record = id === undefined ? undefined : this.#port.tree.byId(id)
        if (record !== undefined) this.consider(record, views)
      }
    }
  }

  /**
   * Whether a region of this queue could get an operator now. Without a free slot, one is still tried from time to time: less urgent work
   * gives way only to regions for which a store can be found.
   */
  #mayTry(urgency: number, nowMs: number): boolean {
    if (urgency === otherSteps) return this.operators.checkerHasSlot
    const missing = missingIn(urgency)
    if (!this.#waiting.hasAttempt(urgency) || this.priority.refusal(missing, nowMs) !== undefined) return false
    return this.#mayAdd || !this.priority.isConfirmed(missing, nowMs)
  }

  /** Revalidates the region's operator before it is sent without a heartbeat. @returns the operator, unless it was cancelled */
  operatorFor(record: RegionRecord, views: Lazy<ReadonlyMap<StoreId, StoreView>>): Operator | undefined {
    this.#reconsider(record, views)
    return this.operators.of(record.regionId)
  }

  /** Advances the region's operator and learner tracking from its latest report. */
  #observe(record: RegionRecord, nowMs: number): void {
    const { regionId } = record
    const pending = this.operators.pendingOf(regionId)
    const end = this.operators.observe(record, nowMs)
    if (end === 'late') this.#isLate(regionId)
    else if (end === 'done') this.#lateRegions.succeeded(regionId)
    if (end === 'done')
      for (const { storeId } of pending?.steps.flatMap(votersOf) ?? []) this.#badStores.succeeded(storeId)
    const staying = record.hasLearner ? rulesOf(this.#port.config, record.peerCount).at(record.start).learners : 0
    // Caught-up learners may be kept for a long time while a voter is unreachable, and must not hold slots meanwhile.
    const areKept = record.down.some(down => 1_000 * down.downSeconds < this.#port.config.maxStoreDownMs)
    this.learners.observe(record, nowMs, areKept ? Infinity : staying)
  }

  /** Cancels an operator that cannot finish any more, or that has become unsafe. The checker then plans the region's next step. */
  #reconsider(record: RegionRecord, views: Lazy<ReadonlyMap<StoreId, StoreView>>): void {
    const pending = this.operators.pendingOf(record.regionId)
    if (pending === undefined) return
    const reason =
      this.#silentTarget(pending, record, views.value) ??
      this.#unstableTarget(pending, record) ??
      this.#secondVoter(pending, record, views.value) ??
      (pending.source === 'checker'
        ? this.#obsolescence(pending, record, views.value)
        : this.#danger(pending, record, views.value))
    if (reason === undefined) return
    this.operators.cancel(record.regionId, reason, this.#isStuck(record) ? 'stuck' : undefined)
    const level = pending.source === 'manual' ? 'warn' : 'info'
    this.#port.env.log(level, 'pd.operator-withdrawn', { region: record.regionId, kind: pending.operator.kind, reason })
  }

  /** Describes an unresponsive replica that the operator has yet to create, promote or make the leader; undefined if there is none. */
  #silentTarget(
    pending: PendingOperator,
    record: RegionRecord,
    views: ReadonlyMap<StoreId, StoreView>,
  ): string | undefined {
    const { steps, at, operator } = pending
    // The region's leader completes a joint change by itself.
    if (operator.kind === 'changePeers' && isBegun(operator, record)) return undefined
    const targets = steps.slice(at).flatMap(step => (step.kind === 'transferLeader' ? [step.peer] : targetsOf(step)))
    return targets.flatMap(peer => silenceOf(peer, record, views, this.#port.config) ?? [])[0]
  }

  /**
   * Rejects an operator that would put a second voter on a node. It is the last check of every operator, because a third node may have
   * joined, or a label changed, since it was planned.
   */
  #secondVoter(
    { operator }: PendingOperator,
    record: RegionRecord,
    views: ReadonlyMap<StoreId, StoreView>,
  ): string | undefined {
    return isBegun(operator, record) ? undefined : stepRefusal(nodesIn(views), operator, record.peers())
  }

  /**
   * Why a leader transfer's target is too unstable now. The transfer is planned again once the target is stable.
   * Evictions and manual transfers are exempt, because they cannot wait.
   */
  #unstableTarget({ operator, source }: PendingOperator, { leaderStore: from }: RegionRecord): string | undefined {
    if (operator.kind !== 'transferLeader' || source === 'manual' || from === undefined) return undefined
    return this.#port.leadsNot(from) === undefined
      ? this.#port.liveness.instability(from, operator.peer.storeId)
      : undefined
  }

  /**
   * Why a checker's operator is out of date. The region's leader refuses a change that relies on a failed replica, so the checker plans
   * again while any replica is unhealthy.
   */
  #obsolescence(
    pending: PendingOperator,
    record: RegionRecord,
    views: ReadonlyMap<StoreId, StoreView>,
  ): string | undefined {
    const { operator, steps, at } = pending
    const { config } = this.#port
    const isMerge = steps.at(-1)!.kind === 'mergeRegion'
    if (at > 0 || isMerge || operator.kind === 'addLearner' || operator.kind === 'splitRegion') return undefined
    const failed = record.peers().find(peer => !peerViewOf(peer, record, views, config, true).isHealthy)
    if (failed === undefined || isBegun(operator, record)) return undefined
    const step = checkReplicas(record, views, config, this.#around(record, this.#nowMs))
    const plan = step.kind === 'none' || step.kind === 'addLearner' ? undefined : this.#planFor(record, step)
    return plan !== undefined && isSamePlan(plan, pending)
      ? undefined
      : `the replica on store ${failed.storeId} does not respond`
  }

  /** Why an operator of an administrator or a scheduler, harmless when it was requested, would now cost the quorum. */
  #danger(pending: PendingOperator, record: RegionRecord, views: ReadonlyMap<StoreId, StoreView>): string | undefined {
    const { operator } = pending
    const isForced = 'isForced' in operator && operator.isForced === true
    // Do not cancel because a caught-up learner lags briefly, which is common in a hot region. The leader waits for the learner. A new
    // leader also reports a distant learner as lagging, so a move that replaces the leader would be cancelled every time.
    const isLagging = record.down.length === 0 && waitsForLearner(operator, record)
    // A stuck learner holds a slot. The checker removes it afterwards.
    if (isLagging || isBegun(operator, record))
      return this.#isStuck(record) ? 'the new replica makes no progress' : undefined
    const refusal = operatorRefusal(operator, record, views, this.#port.config, this.#port.idBound(), isForced)
    return refusal && ('reason' in refusal ? refusal.reason : refusal.kind)
  }

  #isStuck({ regionId }: RegionRecord): boolean {
    return this.learners.stuckMs(regionId, this.#nowMs) >= this.#port.config.learnerTimeoutMs
  }

  /** The leader's store is too old to know the operator. Another store may lead at the next attempt. */
  #isUnknown(regionId: RegionId): void {
    const pending = this.operators.pendingOf(regionId)
    if (pending === undefined) return
    this.operators.cancel(regionId)
    this.#lateRegions.failed(regionId, "the leader's store does not support this operator", this.#nowMs)
    this.#port.env.log('warn', 'pd.operator-unknown', { region: regionId, kind: pending.operator.kind })
  }

  #isLate(regionId: RegionId): void {
    this.#lateRegions.failed(regionId, 'an operator timed out', this.#nowMs)
    this.#port.env.log('warn', 'pd.operator-late', { region: regionId })
  }

  #schedule(record: RegionRecord, views: Lazy<ReadonlyMap<StoreId, StoreView>>, nowMs: number): Operator | undefined {
    const { regionId } = record
    if (this.#port.settings().isPaused) return undefined
    if (this.settled.has(record)) return this.#rest(record)
    if (this.#lateRegions.isPaused(regionId, nowMs)) return this.#wait(otherSteps, record)
    const { step, urgency, isPostponed } = this.#check(record, views.value, nowMs)
    const missing = missingIn(urgency)
    if (isPostponed) return this.#wait(urgency, record)
    const isSaturated = step.kind === 'none' ? step.isSaturated === true : step.kind === 'addLearner' && !this.#mayAdd
    if (isSaturated) {
      this.priority.waits(missing, nowMs)
      return this.#wait(urgency, record)
    }
    // The store for a learner or for better isolation may be receiving other replicas, which the checker reports only for voters.
    if (step.kind === 'none' && missing === 0 && this.learners.size > 0) return this.#wait(urgency, record)
    if (step.kind === 'none') return this.#rest(record)
    // Promoting or removing a learner needs no slot, because it frees one.
    const mayStart =
      step.kind === 'addLearner'
        ? this.#delay(record, step.storeId, views.value) === undefined
        : this.operators.checkerHasSlot || this.learners.has(regionId)
    const plan = mayStart ? this.#planFor(record, step) : undefined
    if (plan === undefined) return this.#wait(step.kind === 'addLearner' ? urgency : otherSteps, record)
    this.#waiting.delete(regionId)
    if (urgency !== otherSteps) this.#waiting.refill(urgency)
    const [operator] = plan.steps
    if (step.kind === 'addLearner') {
      this.learners.requested(
        regionId,
        { peerId: peerId(0), storeId: step.storeId, role: 'learner' },
        nowMs,
        record.leaderStore,
      )
      this.limits.take(step.storeId, 'add', record.approximateBytes, nowMs)
      const from = leavingStoreOf(record, views.value)
      if (from !== undefined) this.limits.take(from.storeId, 'remove', record.approximateBytes, nowMs)
    } else if ('isFailure' in step) this.#badStores.failed(step.peer.storeId, step.reason, nowMs)
    this.operators.add(plan, 'checker', nowMs, step.reason)
    this.#log(plan, 'checker', step.reason)
    return operator
  }

  #rest({ regionId }: RegionRecord): undefined {
    this.#waiting.delete(regionId)
    return undefined
  }

  #wait(urgency: number, { regionId, leaderStore }: RegionRecord): undefined {
    this.#waiting.add(urgency, regionId, leaderStore)
    return undefined
  }

  /**
   * Runs the checker, and lets it score the stores only if a new replica could start now.
   * @returns also the region's queue, which is `otherSteps` if the checker wants no new replica
   */
  #check(
    record: RegionRecord,
    views: ReadonlyMap<StoreId, StoreView>,
    nowMs: number,
  ): { readonly step: ReplicaStep; readonly urgency: number; readonly isPostponed: boolean } {
    const { config } = this.#port
    let urgency = otherSteps
    let isPostponed = false
    const mayScore = (): boolean => {
      if (urgency !== otherSteps) return !isPostponed
      const missing = missingVoters(record, views, config)
      const hasLostPeer = record.peers().some(peer => peerViewOf(peer, record, views, config, true).isLost)
      urgency = urgencyOf(missing, hasLostPeer)
      const from = missing === 0 ? leavingStoreOf(record, views) : undefined
      isPostponed =
        !this.#mayTry(urgency, nowMs) ||
        (from !== undefined && this.limits.refusal(from.storeId, 'remove', nowMs) !== undefined)
      if (isPostponed) return false
      this.#waiting.spend(urgency)
      this.work.scorings++
      return true
    }
    this.work.checks++
    const step = checkReplicas(record, views, config, this.#around(record, nowMs, mayScore))
    return { step, urgency, isPostponed }
  }

  /** Why a new replica must wait despite a free slot. A region that is missing a voter does not wait for the store limit. */
  #delay(record: RegionRecord, store: StoreId, views: ReadonlyMap<StoreId, StoreView>): string | undefined {
    const missing = missingVoters(record, views, this.#port.config)
    const refusal = this.priority.refusal(missing, this.#nowMs)
    if (refusal !== undefined || missing > 0) return refusal
    const from = leavingStoreOf(record, views)
    return (
      this.limits.refusal(store, 'add', this.#nowMs) ??
      (from && this.limits.refusal(from.storeId, 'remove', this.#nowMs))
    )
  }

  /** Learners added by schedulers have a separate limit. */
  get #mayAdd(): boolean {
    const beyond = this.learners.size - this.#port.config.replicaScheduleLimit
    if (beyond < 0) return true
    if (beyond >= Math.min(this.operators.countOf('scheduler'), this.learners.size - this.learners.repairs))
      return false
    // A scheduler's leader transfer has no learner, so it frees no slot.
    const moves = this.operators
      .all()
      .filter(one => one.source === 'scheduler' && this.learners.has(one.operator.regionId))
    return beyond < moves.length && this.#port.config.replicaScheduleLimit > 0
  }

  #planFor(record: RegionRecord, step: Exclude<ReplicaStep, { kind: 'none' }>): OperatorPlan | undefined {
    const place = { regionId: record.regionId, epoch: { confVer: record.confVer, version: record.version } }
    if (step.kind === 'replacePeer') {
      const change = {
        kind: 'changePeers',
        ...place,
        peers: [
          { ...step.by, role: 'voter' },
          { ...step.peer, role: 'learner' },
        ],
      } as const
      return step.stays === true ? planOf(change) : replacePlan(change)
    }
    if (step.kind === 'splitRegion') return planOf({ kind: step.kind, ...place, keys: step.keys })
    if (step.kind === 'demoteVoter')
      return planOf({ kind: 'changePeers', ...place, peers: [{ ...step.peer, role: 'learner' }] })
    if (step.kind !== 'addLearner') return planOf({ kind: step.kind, ...place, peer: step.peer })
    const id = this.#port.takeId()
    if (id === undefined) return undefined
    return planOf({
      kind: 'addLearner',
      ...place,
      peer: { peerId: peerId(id), storeId: step.storeId, role: 'learner' },
    })
  }

  #log({ name, steps: [first] }: OperatorPlan, source: string, reason: string): void {
    const stores = 'peers' in first ? first.peers.map(peer => peer.storeId).join(' ') : undefined
    const store = 'peer' in first ? first.peer.storeId : stores
    this.#port.env.log('info', 'pd.operator', { region: first.regionId, kind: name, store, source, reason })
  }

  /** Explains what the checker is doing for a region, or what blocks it. */
  explain(record: RegionRecord, hasDownReplica = false): string {
    const nowMs = this.#nowMs
    const pending = this.operators.pendingOf(record.regionId)
    if (pending !== undefined && pending.reason !== '') return pending.reason
    const step = checkReplicas(record, this.storeViews(), this.#port.config, this.#around(record, nowMs))
    if (step === inPlace && hasDownReplica)
      return `PD replaces a replica that has not responded for ${this.#port.config.maxStoreDownMs / 1_000} s (max-store-down-time)`
    if (step.kind === 'none') return step.reason
    const late = this.#lateRegions.reason(record.regionId, nowMs)
    if (late !== undefined) return `${step.reason}; ${late}`
    if (step.kind === 'addLearner' && !this.#mayAdd)
      return `${step.reason}; waiting: ${this.learners.size} replicas are being created`
    const delay = this.#port.settings().isPaused
      ? 'all scheduling is paused'
      : step.kind === 'addLearner'
        ? this.#delay(record, step.storeId, this.storeViews())
        : undefined
    return delay === undefined ? step.reason : `${step.reason}; waiting: ${delay}`
  }

  /** Why a manual operator is refused. The caller has found the region and checked its epoch. */
  refusal(operator: Operator, record: RegionRecord, isForced: boolean): ServerError | undefined {
    const refusal =
      operatorRefusal(operator, record, this.storeViews(), this.#port.config, this.#port.idBound(), isForced) ??
      this.#nodeRefusal(operator, record)
    if (refusal !== undefined) this.operators.count(operator.kind, 'refused')
    return refusal
  }

  /**
   * Refuses a manual operator, even a forced one, that would put a second voter of the region on a node.
   * A learner that could never be promoted is refused too, unless the rules have learners.
   */
  #nodeRefusal(operator: Operator, record: RegionRecord): ServerError | undefined {
    const { config } = this.#port
    const views = this.storeViews()
    const isRival = (peer: PeerRef): boolean =>
      operator.kind === 'addLearner' &&
      peer.role === 'voter' &&
      areRivals(nodesIn(views), operator.peer.storeId, peer.storeId) &&
      !peerViewOf(peer, record, views, config, false).isLost
    const rival =
      rulesOf(config, record.peerCount).at(record.start).learners > 0 ? undefined : record.peers().find(isRival)
    const reason =
      rival === undefined
        ? stepRefusal(nodesIn(views), operator, record.peers())
        : secondVoterText(views.get(rival.storeId)!.node!, rival.storeId)
    return reason === undefined
      ? undefined
      : { kind: 'InvalidArgument', reason: `${reason}: move that replica, or choose another node` }
  }

  addManual(plan: OperatorPlan): ServerError | undefined {
    const nowMs = this.#nowMs
    const [first] = plan.steps
    if (!this.operators.add(plan, 'manual', nowMs, 'by hand')) {
      this.operators.count(plan.name, 'refused')
      return { kind: 'InvalidArgument', reason: `region ${first.regionId} has another operator under way` }
    }
    this.#lateRegions.succeeded(first.regionId)
    if (first.kind === 'addLearner') this.learners.requested(first.regionId, first.peer, nowMs)
    this.#log(plan, 'manual', 'by hand')
    return undefined
  }

  /** Adds a scheduler's operator. The region must have no operator, or another one of a scheduler, which is replaced. */
  addScheduled(plan: OperatorPlan, reason: string): void {
    this.operators.add(plan, 'scheduler', this.#nowMs, reason)
    this.#log(plan, plan.by ?? 'scheduler', reason)
  }

  /** Why the store cannot be made a tombstone without force. */
  *tombstoneRefusal(storeId: StoreId): Steps<string | undefined> {
    const { tree, config } = this.#port
    const there = [...tree.byStore.on(storeId)].flatMap(id => tree.byId(id) ?? [])
    // A store without regions takes one step, so nothing can change between that check and the command.
    if (there.length >= StepBudget.perStep) yield
    there.sort((left, right) => (left.start < right.start ? -1 : 1))
    const text = tombstoneWarning(storeId, yield* tombstoneImpact(storeId, there, this.storeViews(), config))
    if (text !== undefined || tree.coversAllKeys()) return text
    return `not all regions have reported yet, so PD does not know what store ${storeId} holds; wait, or use --force`
  }

  patrol(nowMs: number): void {
    for (const regionId of this.operators.expire(nowMs)) this.#isLate(regionId)
    this.learners.expire(nowMs, this.#port.config.learnerTimeoutMs)
    this.#lateRegions.expire(nowMs)
    this.#badStores.expire(nowMs)
  }
}

/** The offline store that the region is leaving. Its own limit applies too, or all receiving stores would work on draining it at once. */
const leavingStoreOf = (record: RegionRecord, views: ReadonlyMap<StoreId, StoreView>): StoreMeta | undefined =>
  record
    .peers()
    .map(({ storeId }) => views.get(storeId)?.meta)
    .find(meta => meta?.state === 'offline')

/** A value that is computed on first use. */
export class Lazy<T> {
  #value: T | undefined
  constructor(readonly make: () => T) {}
  get value(): T {
    return (this.#value ??= this.make())
  }
}
