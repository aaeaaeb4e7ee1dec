import type { RegionId, StoreId } from '../../common/ids.js'
import type { Operator, RegionBeat } from '../../wire/messages.js'
import { PatrolPace } from '../core/patrol-pace.js'
import type { RegionRecord } from '../core/region-record.js'
import type { RegionTree } from '../core/region-tree.js'
import { Lazy } from '../scheduling/replica-scheduler.js'
import type { ReplicaScheduler } from '../scheduling/replica-scheduler.js'

/** Regions looked at in one tick: a few milliseconds. */
const regionsPerTick = 2_048
/** That one answer carries. */
const operatorsMax = 1_024

/**
 * Regions that report nothing because nothing has changed in them. They may need something all the same: a store is gone, or
 * another one came. PD goes round all of them, a piece at a time, and what it wishes waits for the next report or poll of the store
 * that leads them.
 */
export class SilentRegions {
  readonly #tree: RegionTree
  readonly #scheduler: ReplicaScheduler
  readonly #isLed: (region: RegionRecord) => boolean
  #after: string | undefined
  readonly #pace = new PatrolPace(regionsPerTick)

  /** @param isLed  by a store that lives: nobody else would carry a wish out, and it would take the place of another */
  constructor(tree: RegionTree, scheduler: ReplicaScheduler, isLed: (region: RegionRecord) => boolean) {
    this.#isLed = isLed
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
      // Term 0: others have told of it, and its leader is only a guess.
      if (region.term > 0 && this.#isLed(region)) this.#scheduler.consider(region, views)
      if (--left > 0) return true
      this.#after = region.start
      return false
    })
  }

  /** @param but  regions that have just been answered */
  operatorsFor(store: StoreId, but: readonly RegionBeat[]): readonly Operator[] {
    const answered = new Set<RegionId>(but.map(beat => beat.region.regionId))
    const views = new Lazy(() => this.#scheduler.storeViews())
    const operators: Operator[] = []
    for (const { operator: { regionId } } of this.#scheduler.operators.all()) {
      if (operators.length === operatorsMax) break
      const region = this.#tree.byId(regionId)
      if (region?.leaderStore !== store || answered.has(regionId)) continue
      const operator = this.#scheduler.wishFor(region, views)
      if (operator !== undefined) operators.push(operator)
    }
    return operators
  }
}
