import type { Env, Timer } from '../../common/env.js'
import type { RegionId, StoreId } from '../../common/ids.js'
import { knob, knobValues } from '../../common/knobs.js'
import type { KnobValues } from '../../common/knobs.js'
import type { LedRegions } from '../../wire/messages.js'
import { RegionFeed } from '../core/regions/region-feed.js'
import type { RegionRecord } from '../core/regions/region-record.js'
import type { RegionTree } from '../core/regions/region-tree.js'

const knobs = {
  /** Regions processed in one event-loop turn, which takes a few milliseconds. */
  regionsPerStep: knob('pd.routes.step-regions', { usual: 4_096, least: 1 }),
}

/**
 * The region tree that a leader serves routes from. It starts with the tree *inherited* from its time as a follower, which is
 * good enough for routing, since stores correct stale routes, but not for scheduling. So checkers, schedulers and metrics use a
 * *confirmed* tree that starts empty. A region enters it by its own heartbeat, or when the digest of its leader's store matches
 * the inherited tree. The inherited tree is dropped once the confirmed one is complete.
 */
export class Routes {
  readonly #limits: KnobValues<typeof knobs>
  readonly feed: RegionFeed
  readonly #env: Env
  readonly #confirmed: RegionTree
  /** The region tree from this member's time as a follower. It also receives every update of `#confirmed`. */
  #inherited: RegionTree | undefined
  /** Matching digests that wait for the next walk over the inherited tree. */
  #matched = new Map<StoreId, LedRegions>()
  /** All stores whose digest has matched. */
  readonly #vouching = new Set<StoreId>()
  /** Confirmed regions of which the inherited tree has a newer record, or a successor. */
  readonly #outdated = new Set<RegionId>()
  #walk: Timer | undefined
  #isAdopting = false

  constructor(
    env: Env,
    term: number,
    trees: { readonly confirmed: RegionTree; readonly inherited: RegionTree | undefined },
  ) {
    this.#limits = knobValues(knobs, env.knobs)
    this.#env = env
    this.feed = new RegionFeed(term)
    this.#confirmed = trees.confirmed
    this.#inherited = trees.inherited?.size === 0 ? undefined : trees.inherited
    this.#confirmed.onPut = (record, before) => {
      if (this.#isAdopting) return
      this.feed.note(record, this.#inherited?.byId(record.regionId) ?? before)
      if (this.#inherited?.putRecord(record) === 'stale') this.#outdated.add(record.regionId)
    }
  }

  get tree(): RegionTree {
    return this.#inherited ?? this.#confirmed
  }
  /** The number of regions that have a route but are not confirmed yet. */
  get unconfirmed(): number {
    return Math.max(0, this.tree.size - this.#confirmed.size)
  }

  /** @returns the confirmed record, or undefined if no store has confirmed the region with this leader */
  confirmedOf({ regionId, leaderId }: RegionRecord): RegionRecord | undefined {
    const record = this.#confirmed.byId(regionId)
    return record?.leaderId === leaderId ? record : undefined
  }

  /**
   * @param isConfirmed  the digest already matches the confirmed tree
   * @returns true if it matches the inherited tree, in which case the store need not report its regions
   */
  onDigest(led: LedRegions, isConfirmed = false): boolean {
    const inherited = this.#inherited
    if (inherited?.confirm(led.storeId, led, this.#env.clock.monotonicMs()) !== true) return false
    this.#vouching.add(led.storeId)
    let vouchedFor = 0
    for (const store of this.#vouching) vouchedFor += inherited.countsOf(store).leaders
    if (vouchedFor === inherited.size) this.#adoptAll(inherited)
    else if (!isConfirmed) {
      this.#matched.set(led.storeId, led)
      if (this.#walk === undefined) this.#beginWalk()
    }
    return true
  }

  /** Takes over the whole tree. Copying a million regions would take many seconds and double the memory. */
  #adoptAll(inherited: RegionTree): void {
    this.#walk?.cancel()
    // `become` reports no changes, and a walk does not meet a region that is gone, so the census would go on counting it.
    for (const id of this.#outdated) this.#confirmed.forget(id)
    this.#confirmed.become(inherited)
    this.#inherited = undefined
  }

  #beginWalk(): void {
    const stores = this.#matched
    this.#matched = new Map()
    this.#walk = undefined
    if (stores.size > 0) this.#adopt(stores, undefined)
  }

  #adopt(stores: ReadonlyMap<StoreId, LedRegions>, after: string | undefined): void {
    const nowMs = this.#env.clock.monotonicMs()
    let left = this.#limits.regionsPerStep
    let last = after
    this.#isAdopting = true
    this.#inherited?.walkAfter(after, record => {
      const store = record.leaderStore
      const isNew = store !== undefined && stores.has(store) && this.#confirmed.byId(record.regionId) === undefined
      if (isNew) this.#confirmed.putRecord(record.confirmedAt(nowMs))
      last = record.start
      return --left > 0
    })
    this.#isAdopting = false
    if (left === 0) {
      this.#walk = this.#env.setTimer(1, () => {
        this.#adopt(stores, last)
      })
      return
    }
    for (const led of stores.values()) this.#confirmed.confirm(led.storeId, led, nowMs)
    this.#beginWalk()
  }

  patrol(): void {
    if (this.#inherited !== undefined && this.unconfirmed === 0 && this.#confirmed.coversAllKeys())
      this.#inherited = undefined
  }

  /** @returns the tree to continue with as a follower */
  end(): RegionTree {
    this.#walk?.cancel()
    this.#confirmed.onPut = undefined
    return this.tree
  }
}
