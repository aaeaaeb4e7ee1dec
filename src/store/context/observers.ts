import type { LogIndex, RegionId, Term } from '../../common/ids.js'
import type { Region } from '../../common/cluster/region.js'
import type { Entry } from '../../raft/types.js'
import type { BeforeEvent, RegionObserver } from '../api.js'
import { storeLimits } from '../config.js'
import { entryHeaderBytes } from '../replica/apply/entry.js'
import type { Peer } from '../replica/peer.js'
import type { Guard } from './guard.js'

interface ObservedStore extends Guard {
  readonly peers: ReadonlyMap<RegionId, Peer>
}

/**
 * Dispatches region events to a store's observers, in a reliable order. Each leadership is announced once, and ends before the
 * next one of the same region begins, even if it was lost and regained within one turn.
 */
export class Observers {
  readonly #store: ObservedStore
  readonly #all: RegionObserver[] = []
  /** The observers that implement `onApplied`. */
  readonly #readers: RegionObserver[] = []
  /** The leaderships that were announced and have not ended. */
  readonly #led = new Map<RegionId, Term>()

  constructor(store: ObservedStore) {
    this.#store = store
  }

  add(observer: RegionObserver): void {
    this.#all.push(observer)
    if (observer.onApplied !== undefined) this.#readers.push(observer)
    for (const [regionId, term] of this.#led) {
      const state = this.#store.peers.get(regionId)?.state
      if (state !== undefined) observer.onLeading?.(state.region, term, state.appliedIndex)
    }
  }

  leading(peer: Peer): void {
    const {
      regionId,
      state,
      node: { term },
      isMerging,
    } = peer
    if (state === undefined || isMerging || this.#led.get(regionId) === term) return
    this.following(regionId)
    this.#led.set(regionId, term)
    for (const observer of this.#all) observer.onLeading?.(state.region, term, state.appliedIndex)
    if (peer.shapeIndex > state.appliedIndex) this.reshaping(peer)
  }

  reshaping({ regionId, shapeIndex }: Peer): void {
    if (this.#led.has(regionId)) for (const observer of this.#all) observer.onReshaping?.(regionId, shapeIndex)
  }

  following(regionId: RegionId): void {
    if (this.#led.delete(regionId)) for (const observer of this.#all) observer.onFollowing?.(regionId)
  }

  // Hot path: measure changes with bench put.
  applied(regionId: RegionId, { index, data }: Entry): void {
    if (this.#readers.length === 0 || !this.#led.has(regionId)) return
    const records = data.subarray(entryHeaderBytes)
    for (const observer of this.#readers) observer.onApplied!(regionId, index, records)
  }

  ingested(regionId: RegionId, index: LogIndex): void {
    if (this.#led.has(regionId)) for (const observer of this.#all) observer.onIngested?.(regionId, index)
  }

  split(regions: readonly Region[], index: LogIndex): void {
    for (const observer of this.#all) observer.onSplit?.(regions, index)
  }

  members(region: Region): void {
    for (const observer of this.#all) observer.onMembers?.(region)
  }

  term(regionId: RegionId, term: Term): void {
    for (const observer of this.#all) observer.onTerm?.(regionId, term)
  }

  installed(region: Region): void {
    for (const observer of this.#all) observer.onInstalled?.(region)
  }

  destroyed(regionId: RegionId): void {
    this.following(regionId)
    for (const observer of this.#all) observer.onDestroyed?.(regionId)
  }

  mergeObstacle(regionId: RegionId): string | undefined {
    return this.#all.map(observer => observer.mergeObstacle?.(regionId)).find(reason => reason !== undefined)
  }

  /**
   * Lets the observers replicate their in-memory state before an event.
   * @param go  runs once: synchronously if no observer needs time, and at the latest after `observersMsMax`
   */
  before(event: BeforeEvent, peer: Peer, go: () => void): void {
    const {
      region,
      node: { term },
    } = peer
    let busy = 1
    const end = (): void => {
      if (--busy === 0) go()
    }
    // A replica that cannot apply entries cannot complete the observers' writes, so do not wait.
    if (region !== undefined && !peer.isStuck && this.#led.get(peer.regionId) === term) {
      for (const observer of this.#all) {
        if (observer.before === undefined) continue
        busy++
        this.#once(end, ready => {
          observer.before!(event, region, term, ready)
        })
      }
    }
    end()
  }

  #once(end: () => void, prepare: (ready: () => void) => void): void {
    let isReady = false
    const ready = (): void => {
      if (isReady) return
      isReady = true
      this.#store.guarded(end)
    }
    prepare(ready)
    if (!isReady) this.#store.later(storeLimits.observersMsMax, ready)
  }
}
