import type { Env } from '../common/env.js'
import type { RegionId, StoreId } from '../common/ids.js'
import { knob, knobValue } from '../common/knobs.js'
import { PatrolPace } from './core/patrol-pace.js'
import type { RegionRecord } from './core/regions/region-record.js'
import type { RegionTree } from './core/regions/region-tree.js'
import { lookupUnits } from './core/steps.js'
import type { StoreView } from './core/stores/store-view.js'
import { UniqueQueue } from './core/unique-queue.js'
import type { Health } from './health.js'
import { Lazy, type ReplicaScheduler } from './scheduling/replica-scheduler.js'
import type { Slices } from './slices.js'

/** The most regions that a walk checks from one tick to the next. */
const regionsPerTick = knob('pd.silent-regions.regions', { usual: 2_048, least: 1 })
/** A slice examines this many regions in full. A sound one takes only a fraction of that work. */
const regionsPerSlice = 128
/** A lost host puts a large share of all regions in trouble. Examining them must leave time for their heartbeats and their repair. */
const slicesPerTick = 4

export interface PatrolPort {
  readonly tree: RegionTree
  readonly scheduler: ReplicaScheduler
  readonly health: Health
  readonly slices: Slices
}

type Views = Lazy<ReadonlyMap<StoreId, StoreView>>

/**
 * Decides which regions the census counts again and the checker checks again, apart from the check of each heartbeat. In this order:
 *
 * 1. A region that has changed is counted.
 * 2. The regions of a store are checked when it fails or returns, and while its digest is overdue.
 * 3. All regions are checked when the stores, rules or settings have changed, and otherwise slowly (core/patrol-pace.ts).
 *
 * An operator that results waits for the next report or poll of the leader's store.
 */
export class RegionPatrol {
  readonly #port: PatrolPort
  readonly #stateChanges: () => number
  readonly #pace: PatrolPace
  readonly #changed = new UniqueQueue<RegionId>()
  readonly #stores = new UniqueQueue<StoreId>()
  /** The regions that are left of the store that is being checked. */
  #ofStore: RegionId[] = []
  /** What mattered to each store's regions a second ago. */
  readonly #standings = new Map<StoreId, string>()
  /** The start key of the last region in the current walk, and how many more it may check for now. */
  #after: string | undefined
  #allowed = 0
  #walkBeganAtMs = 0
  #slicesLeft = 0

  /** @param stateChanges  increases when the replicated state changes */
  constructor(env: Env, port: PatrolPort, stateChanges: () => number) {
    this.#port = port
    this.#stateChanges = stateChanges
    this.#pace = new PatrolPace(knobValue(regionsPerTick, env.knobs))
    port.tree.onChange = (id, isRoutine) => {
      if (port.health.isTroubled(id) || (!isRoutine && this.#isDoubtful(id))) this.#changed.add(id)
    }
  }

  onTick(nowMs: number): void {
    const isWalking = this.#after !== undefined || this.#allowed > 0
    const regions = this.#pace.step(nowMs, this.#port.tree.size, isWalking, this.#sample)
    if (!isWalking) this.#walkBeganAtMs = nowMs
    this.#allowed = Math.max(this.#allowed, regions)
    this.#slicesLeft = slicesPerTick
    if (this.#hasBacklog || this.#allowed > 0) this.#port.slices.run(this.#slice)
    const isHurried = this.#pace.isHurried(this.#after !== undefined || this.#allowed > 0)
    if (!this.#hasBacklog && !isHurried) this.#port.health.countedAsOf(nowMs)
  }

  #isDoubtful(id: RegionId): boolean {
    const region = this.#port.tree.byId(id)
    return region !== undefined && !this.#port.health.isSound(region)
  }

  get #hasBacklog(): boolean {
    return this.#changed.size + this.#stores.size + this.#ofStore.length > 0
  }

  /** Queues the stores whose standing has changed. @returns a fingerprint of what matters to all regions */
  readonly #sample = (): string => {
    const { tree, scheduler, health } = this.#port
    const views = scheduler.storeViews()
    // A small cluster is simply walked.
    const isSmall = tree.size <= this.#pace.regionsPerStep
    const all = [...views].map(([id, { meta, standing }]) => {
      const now = [meta.state, standing.isSilent, standing.isDown, health.missedDigests(id)].join()
      if (!isSmall && now !== (this.#standings.get(id) ?? now)) this.#stores.add(id)
      this.#standings.set(id, now)
      // A store's first matching digest can confirm inherited regions, which no heartbeat has shown to the checker.
      return [tree.isConfirmed(id), isSmall ? now : '']
    })
    return [this.#stateChanges(), scheduler.circumstances(views), ...all].join()
  }

  readonly #slice = (): boolean => this.#examineSome() && --this.#slicesLeft > 0

  /** @returns whether more is left for this tick */
  #examineSome(): boolean {
    const { tree, scheduler, health } = this.#port
    const views: Views = new Lazy(() => scheduler.storeViews())
    for (let left = regionsPerSlice; left > 0;) {
      const changed = this.#changed.shift()
      const id = changed ?? this.#nextOfStores()
      if (id === undefined) return this.#walk(left, views)
      const region = tree.byId(id)
      if (changed === undefined && region !== undefined) left -= this.#check(region, views)
      else left -= health.recount(id, region, views) ? 1 : lookupUnits
    }
    return true
  }

  #nextOfStores(): RegionId | undefined {
    while (this.#ofStore.length === 0) {
      const store = this.#stores.shift()
      if (store === undefined) return undefined
      this.#ofStore = [...this.#port.tree.byStore.on(store)]
    }
    return this.#ofStore.pop()
  }

  /** @returns whether the walk may go on before the next tick */
  #walk(regionsMax: number, views: Views): boolean {
    if (this.#allowed === 0) return false
    const from = this.#after
    let left = regionsMax
    this.#after = undefined
    this.#port.tree.walkAfter(from, region => {
      left -= this.#check(region, views)
      if (--this.#allowed > 0 && left > 0) return true
      this.#after = region.start
      return false
    })
    if (this.#after !== undefined) return this.#allowed > 0
    this.#allowed = 0
    this.#port.health.countedAsOf(this.#walkBeganAtMs)
    return false
  }

  /** @returns the work, in regions that are examined in full */
  #check(region: RegionRecord, views: Views): number {
    if (!this.#port.health.recount(region.regionId, region, views)) return lookupUnits
    this.#port.scheduler.consider(region, views)
    return 1
  }
}
