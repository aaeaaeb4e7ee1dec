import { textKeyAt } from '../../common/encoding/bytes.js'
import type { RegionId, StoreId } from '../../common/ids.js'
import {
  epochIsStale,
  peerOnStore,
  sameEpoch,
  type Epoch,
  type PeerRef,
  type Region,
} from '../../common/cluster/region.js'
import { SpanIndex } from '../../common/cluster/span-index.js'
import { Route, type RouteOwner } from './route.js'

const doubtedMax = 1_024
/** Unpacking adds about this multiple of a route's packed size. */
const unpackedFactor = 4
/** Routes stay unpacked while the cache has space for that. In a full cache, 1/n of them do. */
const unpackedShare = 64

/** About the memory that a packed route with three replicas takes, including its share of the indexes. */
export const bytesOfRoute = ({ start, end }: Route): number => 300 + start.length + end.length

/**
 * Routes by engine key, disjoint and sorted. The cache may be stale, and responses from stores correct it. It does no I/O.
 * Invariant: of two overlapping regions, only the one with the newer epoch version is kept.
 */
export class RegionCache implements RouteOwner {
  readonly #bytesMax: number
  readonly #routes = new SpanIndex<Route>()
  /** In the order in which the routes were cached. */
  readonly #byId = new Map<RegionId, Route>()
  readonly #doubted = new Map<RegionId, Epoch>()
  /** In the order in which the routes were unpacked. */
  readonly #unpacked = new Set<Route>()
  /** The stores that may lead a route. Each failed dial reports a lost store again, which must not cost a pass over all routes. */
  readonly #leaderStores = new Set<StoreId>()
  #bytes = 0
  #unpackedBytes = 0
  /** No bound of a route is longer. */
  #boundLengthMax = 0

  /** @param bytesMax  by `bytesOfRoute`. Above it the oldest routes are evicted, which only costs lookups. */
  constructor(bytesMax = 256 * 2 ** 20) {
    this.#bytesMax = bytesMax
  }

  get size(): number {
    return this.#routes.size
  }
  get(regionId: RegionId): Route | undefined {
    return this.#byId.get(regionId)
  }
  all(): readonly Route[] {
    return this.#routes.overlapping({ start: '', end: '' })
  }

  /** The route whose region contains `key`. */
  // Hot path: measure changes with bench regions spread.
  find(key: Uint8Array): Route | undefined {
    const text = this.#textOf(key)
    const route = this.#routes.floor(text)
    return route !== undefined && (route.end === '' || text < route.end) ? route : undefined
  }

  /** The route that contains the greatest key below `key`. The empty key means the end of the key space. */
  findBefore(key: Uint8Array): Route | undefined {
    const text = this.#textOf(key)
    const route = text === '' ? this.#routes.last() : this.#routes.lower(text)
    return route !== undefined && (route.end === '' || (text !== '' && text <= route.end)) ? route : undefined
  }

  /** As much of a key as decides how it compares with any bound. */
  #textOf(key: Uint8Array): string {
    return textKeyAt(key, 0, Math.min(key.length, this.#boundLengthMax + 1))
  }

  /**
   * Adds a region that PD or a store reported, and removes older routes that overlap it.
   * @returns the region's current route, or undefined if the cache already has newer information, or the range is empty
   */
  insert(region: Region, leader: PeerRef | undefined): Route | undefined {
    const known = this.#byId.get(region.regionId)
    if (known !== undefined && epochIsStale(region.epoch, known.region.epoch)) return undefined
    if (known !== undefined && sameEpoch(known.region.epoch, region.epoch)) {
      if (leader !== undefined) known.setLeader(leader)
      return known
    }
    const route = new Route(region, leader, this)
    if (route.end !== '' && route.start >= route.end) return undefined
    const isNewer = (other: Route): boolean => other !== known && other.region.epoch.version > region.epoch.version
    if (this.#routes.overlapping(route).some(isNewer)) return undefined
    this.#clear(route)
    this.#routes.put(route)
    this.#byId.set(region.regionId, route)
    this.#bytes += bytesOfRoute(route)
    this.#boundLengthMax = Math.max(this.#boundLengthMax, route.start.length, route.end.length)
    this.onUnpacked(route)
    if (this.#bytes > this.#bytesMax) this.#evict()
    return route
  }

  /**
   * Caches a route that the cache contradicts, but that PD has reported and its leader has served. The newer epochs are then gone,
   * because the cluster was started from an older copy of its folders. If the response was merely late, the next one corrects the cache.
   */
  confirm(route: Route): void {
    route.isContradicted = false
    this.#clear(route)
    this.insert(route.region, route.leader)
  }

  /** Drops a route. Does nothing to a route that has replaced it. */
  invalidate(route: Route): void {
    if (this.#byId.get(route.regionId) === route) this.#remove(route)
    route.isCurrent = false
  }

  /**
   * Drops a route that a store contradicted, so that it is fetched from PD again.
   * @returns false if PD has already returned the same epoch again. The route is then kept, and the stores must correct it
   */
  doubt(route: Route): boolean {
    const { regionId, epoch } = route.region
    const before = this.#doubted.get(regionId)
    if (route.isCurrent && before !== undefined && sameEpoch(before, epoch)) return false
    if (this.#doubted.size >= doubtedMax) this.#doubted.clear()
    this.#doubted.set(regionId, epoch)
    this.invalidate(route)
    return true
  }

  /** @returns false if the peer is not in the cached region, which means that the route is stale */
  switchLeader(route: Route, leader: PeerRef): boolean {
    const peer = peerOnStore(route.region, leader.storeId)
    if (peer === undefined || peer.peerId !== leader.peerId) return false
    route.setLeader(peer)
    return true
  }

  /** Clears the leader of every route that an unreachable store led. */
  storeLost(storeId: StoreId): void {
    if (!this.#leaderStores.delete(storeId)) return
    for (const route of this.#byId.values()) if (route.leaderStore === storeId) route.forgetLeader()
  }

  firstLedBy(storeId: StoreId): Route | undefined {
    if (!this.#leaderStores.has(storeId)) return undefined
    let found: Route | undefined
    this.#routes.walk(route => {
      if (route.leaderStore === storeId) found = route
      return found === undefined
    })
    return found
  }

  onLeader(storeId: StoreId): void {
    this.#leaderStores.add(storeId)
  }

  /** Packs the routes that were unpacked first, to make room for this one. Like `#evict`, it frees a hundredth at a time. */
  onUnpacked(route: Route): void {
    if (!route.isCurrent) return
    this.#unpackedBytes += bytesOfRoute(route)
    const bytesMax = Math.max(this.#bytesMax / unpackedShare, (this.#bytesMax - this.#bytes) / unpackedFactor)
    if (this.#unpackedBytes > bytesMax) {
      for (const oldest of this.#unpacked) {
        if (this.#unpackedBytes <= 0.99 * bytesMax) break
        this.#unpacked.delete(oldest)
        this.#unpackedBytes -= bytesOfRoute(oldest)
        oldest.pack()
      }
    }
    this.#unpacked.add(route)
  }

  /** Removes the routes that have this one's region id, or a part of its range. */
  #clear(route: Route): void {
    for (const other of this.#routes.overlapping(route)) this.#remove(other)
    const known = this.#byId.get(route.regionId)
    if (known !== undefined) this.#remove(known)
  }

  #remove(route: Route): void {
    route.isCurrent = false
    this.#routes.remove(route.start)
    this.#byId.delete(route.regionId)
    this.#bytes -= bytesOfRoute(route)
    if (this.#unpacked.delete(route)) this.#unpackedBytes -= bytesOfRoute(route)
  }

  /** Drops the routes that were cached first: a hundredth at a time, because a Map is slow to find its first entry after deletes. */
  #evict(): void {
    for (const route of this.#byId.values()) {
      if (this.#bytes <= 0.99 * this.#bytesMax) break
      this.#remove(route)
    }
  }
}
