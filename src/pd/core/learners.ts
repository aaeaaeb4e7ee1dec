import type { PeerId, RegionId, StoreId } from '../../common/ids.js'
import type { PeerRef } from '../../common/cluster/region.js'
import type { RegionRecord } from './regions/region-record.js'

/**
 * The learner that is being added to the region: one that lags, and if possible the one that is already tracked.
 * @param known  the tracked learner's store. A learner that the checker requests has no peer id yet
 */
function joiningOf(region: RegionRecord, known: StoreId | undefined, staying: number): PeerRef | undefined {
  const learners = region.peers().filter(peer => peer.role === 'learner')
  const behind = learners.filter(peer => region.pending.includes(peer.peerId))
  const down = learners.filter(peer => region.down.some(one => one.peerId === peer.peerId))
  const others = down.length > 0 ? down : learners
  const candidates = behind.length === 0 && learners.length > staying ? others : behind
  return candidates.find(peer => peer.storeId === known) ?? candidates[0]
}

interface Joining {
  readonly storeId: StoreId
  readonly peerId: PeerId
  /** Whether a region heartbeat has shown the learner. Until then only its operator exists. */
  isSeen: boolean
  /** This PD leader requested the learner, so it is not an old one that has fallen behind. */
  readonly isNew: boolean
  /** For a repair: the store that led the region when it began, and so sends the snapshot. */
  readonly source: StoreId | undefined
  /** The learner's highest progress so far, and when that last increased. */
  progress: number
  movedAtMs: number
  contactAtMs: number
}

/**
 * Tracks the replicas being added, from the addLearner operator until promotion or removal. Each takes a slot in the cluster's
 * limit and in its store's, because a store that is sent more snapshots than it can take would keep refusing most of them.
 */
export class Learners {
  readonly #joining = new Map<RegionId, Joining>()
  readonly #perStore = new Map<StoreId, number>()
  readonly #perSource = new Map<StoreId, number>()
  #repairs = 0

  /** The number of learners that the replica checker has requested. */
  get repairs(): number {
    return this.#repairs
  }
  get size(): number {
    return this.#joining.size
  }
  on(store: StoreId): number {
    return this.#perStore.get(store) ?? 0
  }
  /** The number of repairs for which the store sends the snapshot. */
  from(store: StoreId): number {
    return this.#perSource.get(store) ?? 0
  }
  has(region: RegionId): boolean {
    return this.#joining.has(region)
  }

  /** The store of the region's learner, if that learner is known to be new. */
  newOn(region: RegionId): StoreId | undefined {
    const joining = this.#joining.get(region)
    return joining?.isNew === true ? joining.storeId : undefined
  }

  /** @param source  the leader's store, if the replica checker adds the learner */
  requested(region: RegionId, peer: PeerRef, nowMs: number, source?: StoreId): void {
    this.#begin(region, peer, false, nowMs, source)
  }

  /** Frees the slot of an operator that was not executed. `observe` frees that of an executed one. */
  givenUp(region: RegionId): void {
    if (this.#joining.get(region)?.isSeen === false) this.#end(region)
  }

  /**
   * Updates from a region heartbeat, which also discovers learners that an earlier PD leader added.
   * @param staying  the number of permanent learners. They take no slot once they have caught up.
   */
  observe(region: RegionRecord, nowMs: number, staying = 0): void {
    const known = this.#joining.get(region.regionId)
    if (known === undefined && !region.hasLearner) return
    if (known?.isSeen === false && !region.peers().some(peer => peer.storeId === known.storeId)) return
    const learner = joiningOf(region, known?.storeId, staying)
    if (learner === undefined) {
      if (known?.isSeen === true) this.#end(region.regionId)
      return
    }
    if (known?.peerId !== learner.peerId) this.#begin(region.regionId, learner, true, nowMs, known?.source)
    const joining = this.#joining.get(region.regionId)!
    joining.isSeen = true
    joining.contactAtMs = nowMs
    const isDown = region.down.some(down => down.peerId === learner.peerId)
    const isWaiting = !isDown && !region.pending.includes(learner.peerId)
    // A failed snapshot starts again from zero, so only a new maximum counts as progress.
    if (!isWaiting && region.pendingProgress <= joining.progress) return
    joining.progress = Math.max(joining.progress, region.pendingProgress)
    joining.movedAtMs = nowMs
  }

  /** How long the region's learner has made no progress. */
  stuckMs(region: RegionId, nowMs: number): number {
    return nowMs - (this.#joining.get(region)?.movedAtMs ?? nowMs)
  }

  /** Frees the slots of regions that no longer exist or have not reported for `silentMsMax`. */
  expire(nowMs: number, silentMsMax: number): void {
    for (const [region, { contactAtMs }] of this.#joining) if (nowMs - contactAtMs >= silentMsMax) this.#end(region)
  }

  #begin(region: RegionId, peer: PeerRef, isSeen: boolean, nowMs: number, source: StoreId | undefined): void {
    const { storeId, peerId } = peer
    const isNew = !isSeen || this.newOn(region) === storeId
    this.#end(region)
    this.#joining.set(region, {
      storeId,
      peerId,
      isSeen,
      isNew,
      source,
      progress: 0,
      movedAtMs: nowMs,
      contactAtMs: nowMs,
    })
    this.#perStore.set(storeId, this.on(storeId) + 1)
    this.#countSource(source, 1)
  }

  #countSource(source: StoreId | undefined, by: 1 | -1): void {
    if (source === undefined) return
    this.#perSource.set(source, this.from(source) + by)
    this.#repairs += by
  }

  #end(region: RegionId): void {
    const joining = this.#joining.get(region)
    if (joining === undefined) return
    this.#joining.delete(region)
    this.#countSource(joining.source, -1)
    const left = this.on(joining.storeId) - 1
    if (left > 0) this.#perStore.set(joining.storeId, left)
    else this.#perStore.delete(joining.storeId)
  }
}
