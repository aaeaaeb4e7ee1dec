import type { Env, Timer } from '../../common/env.js'
import type { StoreId } from '../../common/ids.js'
import type { LedRegions } from '../../wire/messages.js'
import { RegionFeed } from '../core/region-feed.js'
import type { RegionRecord } from '../core/region-record.js'
import type { RegionTree } from '../core/region-tree.js'

/** Regions looked at between two turns of the loop: some milliseconds. */
const regionsPerStep = 4_096

/**
 * What a leader answers clients from. It begins with the tree that it *inherits* from its time as a follower: good enough for a route,
 * which stores correct, and not for a decision. So checkers, schedulers and figures have a tree of their own that begins empty. A region
 * enters it by its own heartbeat, or when the digest of its leader's store matches the inherited tree. Once it is whole, the other goes.
 */
export class Routes {
  readonly feed: RegionFeed
  readonly #env: Env
  readonly #confirmed: RegionTree
  /** Gets all that `#confirmed` gets. */
  #inherited: RegionTree | undefined
  /** Digests that matched, for the next walk over the inherited tree. */
  #matched = new Map<StoreId, LedRegions>()
  /** All stores of which one has. */
  readonly #vouching = new Set<StoreId>()
  #walk: Timer | undefined
  #isAdopting = false

  constructor(env: Env, term: number, trees: { readonly confirmed: RegionTree; readonly inherited: RegionTree | undefined }) {
    this.#env = env
    this.feed = new RegionFeed(term)
    this.#confirmed = trees.confirmed
    this.#inherited = trees.inherited?.size === 0 ? undefined : trees.inherited
    this.#confirmed.onPut = (record, before) => {
      if (this.#isAdopting) return
      this.feed.note(record, this.#inherited?.byId(record.regionId) ?? before)
      this.#inherited?.putRecord(record)
    }
  }

  get tree(): RegionTree { return this.#inherited ?? this.#confirmed }
  /** Regions that are routed to, and of which nothing else is known yet. */
  get unconfirmed(): number { return Math.max(0, this.tree.size - this.#confirmed.size) }

  /** @returns the record as stores have told it to this leader; undefined: they have not */
  confirmedOf({ regionId, leaderId }: RegionRecord): RegionRecord | undefined {
    const record = this.#confirmed.byId(regionId)
    return record?.leaderId === leaderId ? record : undefined
  }

  /**
   * @param isConfirmed  the confirmed regions alone explain it
   * @returns does the inherited tree? Then the store need not tell of its regions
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

  /** A walk over a million regions takes many seconds, and as much memory again. */
  #adoptAll(inherited: RegionTree): void {
    this.#walk?.cancel()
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
    let left = regionsPerStep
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
      this.#walk = this.#env.setTimer(1, () => { this.#adopt(stores, last) })
      return
    }
    for (const led of stores.values()) this.#confirmed.confirm(led.storeId, led, nowMs)
    this.#beginWalk()
  }

  patrol(): void {
    if (this.#inherited !== undefined && this.unconfirmed === 0 && this.#confirmed.coversAllKeys()) this.#inherited = undefined
  }

  /** @returns the tree to go on with as a follower */
  end(): RegionTree {
    this.#walk?.cancel()
    this.#confirmed.onPut = undefined
    return this.tree
  }
}
