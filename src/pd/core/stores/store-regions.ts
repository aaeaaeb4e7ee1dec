import type { RegionId, StoreId } from '../../../common/ids.js'
import type { RegionRecord } from '../regions/region-record.js'

/** The minimum weight of a region in balancing, because an empty region has a cost too. */
const weightBytesMin = 1 << 20

export const weightOf = (region: RegionRecord): number => Math.max(region.approximateBytes, weightBytesMin)

export type Part = 'led' | 'followed'

interface Held extends Record<Part, Set<RegionId>> {
  bytes: number
  ledBytes: number
  /** The sum of weightOf. */
  weight: number
}

/** The region tree's index by store: which regions have a replica on each store, and their total size. */
export class StoreRegions {
  readonly #stores = new Map<StoreId, Held>()

  bytesOn(store: StoreId): number {
    return this.#stores.get(store)?.bytes ?? 0
  }
  ledBytesOn(store: StoreId): number {
    return this.#stores.get(store)?.ledBytes ?? 0
  }
  weightOn(store: StoreId): number {
    return this.#stores.get(store)?.weight ?? 0
  }

  ledBy(store: StoreId): Iterable<RegionId> {
    return this.#stores.get(store)?.led ?? []
  }

  *on(store: StoreId): Generator<RegionId> {
    yield* this.ledBy(store)
    yield* this.#stores.get(store)?.followed ?? []
  }

  /** Returns regions round-robin, continuing after the previous call, so that an unmovable region does not block the others. */
  next(store: StoreId, part: Part, count: number): readonly RegionId[] {
    const ids = this.#stores.get(store)?.[part] ?? new Set()
    const found: RegionId[] = []
    for (const id of ids) if (found.push(id) >= count) break
    for (const id of found) {
      ids.delete(id)
      ids.add(id)
    }
    return found
  }

  add(region: RegionRecord): void {
    this.#weigh(region, 1)
    for (let at = 0; at < region.peerCount; at++) this.#idsAt(region, at).add(region.regionId)
  }

  remove(region: RegionRecord): void {
    this.#weigh(region, -1)
    for (let at = 0; at < region.peerCount; at++) this.#idsAt(region, at).delete(region.regionId)
  }

  // Hot path: measure changes with karst sim pd.
  replace(before: RegionRecord, after: RegionRecord): void {
    const isUnmoved =
      before.leaderId === after.leaderId &&
      before.peerCount === after.peerCount &&
      before.packedPeers.every((value, at) => value === after.packedPeers[at])
    if (isUnmoved) {
      this.#weigh(before, -1)
      this.#weigh(after, 1)
    } else {
      this.remove(before)
      this.add(after)
    }
  }

  #weigh(region: RegionRecord, by: 1 | -1): void {
    for (let at = 0; at < region.peerCount; at++) {
      const held = this.#of(region.storeAt(at))
      held.bytes += by * region.approximateBytes
      if (region.peerIdAt(at) === region.leaderId) held.ledBytes += by * region.approximateBytes
      held.weight += by * weightOf(region)
    }
  }

  #idsAt(region: RegionRecord, at: number): Set<RegionId> {
    const held = this.#of(region.storeAt(at))
    return region.peerIdAt(at) === region.leaderId ? held.led : held.followed
  }

  #of(store: StoreId): Held {
    let held = this.#stores.get(store)
    if (held === undefined)
      this.#stores.set(store, (held = { led: new Set(), followed: new Set(), bytes: 0, ledBytes: 0, weight: 0 }))
    return held
  }
}
