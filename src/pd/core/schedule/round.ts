import type { Random } from '../../../common/env.js'
import type { RegionId, StoreId } from '../../../common/ids.js'
import type { OperatorPlan } from '../operators/operator-steps.js'
import type { Operators } from '../operators/operators.js'
import { rulesOf } from '../placement.js'
import type { RegionLabels } from '../regions/region-labels.js'
import type { RegionRecord } from '../regions/region-record.js'
import type { RegionTree } from '../regions/region-tree.js'
import type { RepairPriority } from '../repair-priority.js'
import type { ReplicaConfig } from '../replica-checker.js'
import { voterStoresOf, type CopysetMap, type Copysets } from '../rules/copysets.js'
import type { StoreLiveness } from '../stores/store-liveness.js'
import type { Part } from '../stores/store-regions.js'
import type { StoreView } from '../stores/store-view.js'
import type { ScheduleConfig } from './config.js'
import type { Cooldowns } from './cooldowns.js'
import type { Decisions } from './decisions.js'
import type { HotRegions } from './hot-regions.js'
import type { SchedulerEntry, SchedulingState } from './scheduling-state.js'
import type { SplitQueue } from './split-queue.js'
import type { StoreConditions } from './store-conditions.js'
import type { StoreLimits } from './store-limits.js'
import { addInfluence, influenceOf, sumsOf, type StoreSums } from './store-sums.js'

/** The state and services that schedulers use. Lives for one leadership. */
export interface Cluster {
  readonly config: ScheduleConfig & ReplicaConfig
  readonly random: Random
  readonly tree: RegionTree
  readonly liveness: StoreLiveness
  readonly operators: Operators
  readonly heat: HotRegions
  readonly labels: RegionLabels
  readonly conditions: StoreConditions
  readonly cooldowns: Cooldowns
  readonly splits: SplitQueue
  readonly limits: StoreLimits
  readonly priority: RepairPriority
  readonly settings: () => SchedulingState
  /** Returns undefined if copysets are off, or if no node has enough stores for two. */
  readonly copysetsIn: (views: ReadonlyMap<StoreId, StoreView>) => CopysetMap | undefined
  /** The number of learners that are catching up on a store. */
  readonly joiningOn: (store: StoreId) => number
  /** The weight of a store's replicas when it last reported its disk usage. */
  readonly reportedWeight: (store: StoreId) => number
  readonly isPreparing: (store: StoreId) => boolean
  /** True if a live store has recently confirmed that it leads the region. */
  readonly isLed: (region: RegionRecord) => boolean
  /** Takes an id for a new peer. Returns undefined while more ids are being allocated. */
  readonly takeId: () => number | undefined
  /** @returns the plan, or why the two regions cannot merge */
  readonly mergePlan: (source: RegionRecord, target: RegionRecord) => OperatorPlan | string
  readonly start: (plan: OperatorPlan, reason: string) => void
}

export interface Scheduler {
  /** Starts operators. @returns a verdict for display */
  run(round: Round, decisions: Decisions): string
  /** Why the scheduler would or would not move the region now: one sentence per candidate target. */
  explain?(round: Round, region: RegionRecord): readonly string[]
}

/**
 * One run of all schedulers. Store totals are recomputed from the region tree and the running operators, and each new operator
 * is added to them, so every decision accounts for what PD has already started.
 */
export class Round {
  readonly stores: ReadonlyMap<StoreId, StoreSums>
  /** The stores that are in state `up` and send heartbeats. */
  readonly serving: readonly StoreSums[]
  /** The serving stores among which leaders are balanced. */
  readonly leading: readonly StoreSums[]
  /** The key ranges that have an active scatter-range scheduler. */
  readonly ranges: readonly SchedulerEntry[]
  /** Regions that are the target of a running merge. */
  readonly mergeTargets = new Set<RegionId>()
  readonly copysets: CopysetMap | undefined
  #moving = 0

  constructor(
    readonly cluster: Cluster,
    readonly views: ReadonlyMap<StoreId, StoreView>,
    readonly nowMs: number,
    /** The time since `nowMs`, at which the round began. */
    readonly elapsedMs: () => number,
  ) {
    const { tree, heat, operators, settings, conditions } = cluster
    this.stores = sumsOf(views, tree, heat, nowMs)
    this.copysets = cluster.copysetsIn(views)
    this.serving = [...this.stores.values()].filter(({ view }) => view.standing.isServing)
    this.leading = this.serving.filter(
      ({ storeId }) => conditions.of(storeId).leaderBar === undefined && !conditions.isGranted(storeId),
    )
    this.ranges = settings().schedulers.filter(one => one.kind === 'scatter-range' && !one.isPaused)
    for (const { steps, at, operator, source } of operators.all()) {
      for (const step of steps) if (step.kind === 'mergeRegion') this.mergeTargets.add(step.target)
      const region = tree.byId(operator.regionId)
      if (region === undefined) continue
      const influence = influenceOf(steps.slice(at), region)
      addInfluence(this.stores, region, influence, heat)
      if (source === 'scheduler') this.#moving += influence.removed.length
    }
  }

  /** The number of replicas that schedulers are moving. */
  get moving(): number {
    return this.#moving
  }

  /** Samples a store's regions round-robin, so that each call returns different ones. */
  sample({ storeId }: StoreSums, part: Part, count: number): readonly RegionRecord[] {
    const { tree } = this.cluster
    return tree.byStore.next(storeId, part, count).flatMap(id => tree.byId(id) ?? [])
  }

  /** The copysets under the region's rules; undefined if any placement is as good as another. */
  copysetsOf(region: RegionRecord): Copysets | undefined {
    return this.copysets?.under(rulesOf(this.cluster.config, region.peerCount).at(region.start))
  }

  isOutsideCopysets(region: RegionRecord): boolean {
    return this.copysetsOf(region)?.holds(voterStoresOf(region)) === false
  }

  leaderOf({ leaderStore }: RegionRecord): StoreSums | undefined {
    return leaderStore === undefined ? undefined : this.stores.get(leaderStore)
  }

  /** The stores of all replicas except the leader, ordered by leader count, lowest first. */
  followersOf(region: RegionRecord): readonly StoreSums[] {
    return region
      .peers()
      .flatMap(peer => (peer.peerId === region.leaderId ? [] : (this.stores.get(peer.storeId) ?? [])))
      .sort((left, right) => left.leaders - right.leaders)
  }

  start(decisions: Decisions, region: RegionRecord, plan: OperatorPlan, reason: string): void {
    const { limits, heat, start } = this.cluster
    const influence = influenceOf(plan.steps, region)
    const { added, removed, leader } = influence
    start({ ...plan, by: decisions.scheduler }, reason)
    addInfluence(this.stores, region, influence, heat)
    this.#moving += removed.length
    for (const store of added) limits.take(store, 'add', region.approximateBytes, this.nowMs)
    for (const store of removed) limits.take(store, 'remove', region.approximateBytes, this.nowMs)
    const leaders =
      leader === region.leaderStore ? [] : [region.leaderStore, leader].filter(store => store !== undefined)
    const what =
      [
        ...(added.length === 0 ? [] : [`replica from store ${removed.join(', ')} to store ${added.join(', ')}`]),
        ...(leaders.length === 0 ? [] : [`leader from store ${leaders.join(' to store ')}`]),
      ].join(', ') || plan.name
    decisions.moved(
      region.regionId,
      [...added, ...removed, ...leaders],
      `region ${region.regionId}, ${what}: ${reason}`,
      this.nowMs,
    )
  }
}
