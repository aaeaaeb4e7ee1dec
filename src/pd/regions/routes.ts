import type { Env } from '../../common/env.js'
import type { RegionId, StoreId } from '../../common/ids.js'
import { knob, knobValues, type KnobValues } from '../../common/knobs.js'
import type { LedRegions } from '../../wire/messages.js'
import { RegionFeed } from '../core/regions/region-feed.js'
import type { RegionRecord } from '../core/regions/region-record.js'
import type { RegionTree } from '../core/regions/region-tree.js'
import type { Slices } from '../slices.js'

const knobs = {
  /** The inherited regions that one slice confirms. */
  regionsPerStep: knob('pd.routes.step-regions', { usual: 256, least: 1 }),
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
  readonly #slices: Slices
  readonly #confirmed: RegionTree
  /** The region tree from this member's time as a follower. It also receives every update of `#confirmed`. */
  #inherited: RegionTree | undefined
  /** The matching digests whose regions have not all been confirmed yet, each with the regions that are left. */
  readonly #matched = new Map<StoreId, { readonly led: LedRegions; ids?: RegionId[] }>()
  /** All stores whose digest has matched. */
  readonly #vouching = new Set<StoreId>()
  /** Confirmed regions of which the inherited tree has a newer record, or a successor. */
  readonly #outdated = new Set<RegionId>()
  #isAdopting = false

  constructor(
    env: Env,
    term: number,
    parts: { readonly confirmed: RegionTree; readonly inherited: RegionTree | undefined; readonly slices: Slices },
  ) {
    this.#limits = knobValues(knobs, env.knobs)
    this.#env = env
    this.feed = new RegionFeed(term)
    this.#slices = parts.slices
    this.#confirmed = parts.confirmed
    this.#inherited = parts.inherited?.size === 0 ? undefined : parts.inherited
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
    for (const store of this.#vouching) vouchedFor += inherited.claimedBy(store)
    if (vouchedFor === inherited.size) this.#adoptAll(inherited)
    else if (!isConfirmed) {
      this.#matched.set(led.storeId, { ...this.#matched.get(led.storeId), led })
      this.#slices.run(this.#adoptSome)
    }
    return true
  }

  /** Takes over the whole tree. Copying a million regions would take many seconds and double the memory. */
  #adoptAll(inherited: RegionTree): void {
    // `become` reports no changes, and a walk does not meet a region that is gone, so the census would go on counting it.
    for (const id of this.#outdated) this.#confirmed.forget(id)
    this.#confirmed.become(inherited)
    this.#inherited = undefined
  }

  /** Confirms the next regions of the first store whose digest has matched. @returns whether more are left */
  readonly #adoptSome = (): boolean => {
    const inherited = this.#inherited
    const [first] = this.#matched.values()
    if (inherited === undefined || first === undefined) return false
    const nowMs = this.#env.clock.monotonicMs()
    const { storeId } = first.led
    first.ids ??= [...inherited.byStore.ledBy(storeId)]
    this.#isAdopting = true
    for (const id of first.ids.splice(-this.#limits.regionsPerStep)) {
      const record = inherited.byId(id)
      if (record?.leaderStore !== storeId || this.#confirmed.byId(id) !== undefined) continue
      // The digest does not cover a disowned region.
      if (inherited.contactAtMs(record) >= inherited.confirmedAtMs(storeId))
        this.#confirmed.putRecord(record.confirmedAt(nowMs))
    }
    this.#isAdopting = false
    if (first.ids.length > 0) return true
    this.#confirmed.confirm(storeId, first.led, nowMs)
    this.#matched.delete(storeId)
    return this.#matched.size > 0
  }

  patrol(): void {
    if (this.#inherited !== undefined && this.unconfirmed === 0 && this.#confirmed.coversAllKeys())
      this.#inherited = undefined
  }

  /** @returns the tree to continue with as a follower */
  end(): RegionTree {
    this.#matched.clear()
    this.#confirmed.onPut = undefined
    this.#confirmed.onChange = undefined
    return this.tree
  }
}
