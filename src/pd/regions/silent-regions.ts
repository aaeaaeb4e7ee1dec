import type { RegionId, StoreId } from '../../common/ids.js'
import { knob, knobValue } from '../../common/knobs.js'
import type { Knobs } from '../../common/knobs.js'
import type { Operator, RegionBeat } from '../../wire/messages.js'
import { PatrolPace } from '../core/patrol-pace.js'
import type { RegionRecord } from '../core/regions/region-record.js'
import type { RegionTree } from '../core/regions/region-tree.js'
import { Lazy } from '../scheduling/replica-scheduler.js'
import type { ReplicaScheduler } from '../scheduling/replica-scheduler.js'

/** Regions checked in one tick, which takes a few milliseconds. */
const regionsPerTick = knob('pd.silent-regions.regions', { usual: 2_048, least: 1 })
/** The most operators in one response. */
const operatorsMax = 1_024

/**
 * Checks regions that send no heartbeats because they have not changed. They may still need an operator, e.g. after a store
 * fails or joins. PD walks all regions in batches, and each operator waits for the next report or poll of the leader's store.
 */
export class SilentRegions {
  readonly #tree: RegionTree
  readonly #scheduler: ReplicaScheduler
  #after: string | undefined
  readonly #pace: PatrolPace

  constructor(tree: RegionTree, scheduler: ReplicaScheduler, knobs?: Knobs) {
    this.#pace = new PatrolPace(knobValue(regionsPerTick, knobs))
    this.#tree = tree
    this.#scheduler = scheduler
  }

  onTick(nowMs: number, circumstances: () => string): void {
    let left = this.#pace.step(nowMs, this.#tree.size, this.#after !== undefined, circumstances)
    if (left === 0) return
    const views = new Lazy(() => this.#scheduler.storeViews())
    const from = this.#after
    this.#after = undefined
    this.#tree.walkAfter(from, region => {
      this.#scheduler.consider(region, views)
      if (--left > 0) return true
      this.#after = region.start
      return false
    })
  }

  /** @param but  regions whose operators are already in the response */
  operatorsFor(store: StoreId, but: readonly RegionBeat[]): readonly Operator[] {
    const reported = new Set<RegionId>(but.map(heartbeat => heartbeat.region.regionId))
    const views = new Lazy(() => this.#scheduler.storeViews())
    const operators: Operator[] = []
    for (const {
      operator: { regionId },
    } of this.#scheduler.operators.all()) {
      if (operators.length === operatorsMax) break
      const region = this.#tree.byId(regionId)
      if (region?.leaderStore !== store || reported.has(regionId)) continue
      const operator = this.#scheduler.operatorFor(region, views)
      if (operator !== undefined) operators.push(operator)
    }
    return operators
  }
}
