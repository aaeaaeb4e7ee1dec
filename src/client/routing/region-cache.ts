import { compareBytes, equalBytes, textKeyAt } from '../../common/encoding/bytes.js'
import type { RegionId, StoreId } from '../../common/ids.js'
import { ceilDecoded } from '../../common/encoding/memcomparable.js'
import { epochIsStale, peerOnStore, regionContains, regionsOverlap, sameEpoch } from '../../common/cluster/region.js'
import type { Epoch, PeerRef, Region } from '../../common/cluster/region.js'
import type { RequestContext } from '../../wire/messages.js'

const missRoundsMax = 8
const doubtedMax = 1_024

/** A key's first bytes as a string. Keys whose heads differ sort as their heads do. */
const headOf = (key: Uint8Array): string => textKeyAt(key, 0, Math.min(key.length, 64))

/** A cached region and its leader. Only the leader changes. `isCurrent` becomes false when the route is replaced. */
export class Route {
  readonly region: Region
  #leader: PeerRef | undefined
  #context: RequestContext | undefined
  /** The region's bounds as wire keys, computed on first use. */
  #bounds: { readonly start: Uint8Array; readonly end: Uint8Array | undefined } | undefined
  isCurrent = true
  /** PD reported this route, but it is not cached, because the cache has a newer epoch for a part of it. */
  isContradicted = false
  /** The number of consecutive attempts that found no leader. */
  misses = 0
  /** The number of responses in which a store had an older epoch of the region. */
  olderEpochs = 0
  /** When the region's replicas were last fetched to look for a nearer one. */
  reviewedAtMs = -Infinity
  /** Rotates through the peers while no leader is known. */
  #next = 0
  #nextReplica = 0

  constructor(region: Region, leader: PeerRef | undefined) {
    this.region = region
    this.#leader = leader
  }

  get leader(): PeerRef | undefined {
    return this.#leader
  }

  /** Whether the region contains a wire key. It saves encoding the key. */
  holds(key: Uint8Array): boolean {
    const { startKey, endKey } = this.region
    const { start, end } = (this.#bounds ??= {
      start: ceilDecoded(startKey),
      end: endKey.length === 0 ? undefined : ceilDecoded(endKey),
    })
    return (end === undefined || compareBytes(key, end) < 0) && compareBytes(key, start) >= 0
  }

  setLeader(leader: PeerRef | undefined): void {
    // The failed leader is tried last.
    if (leader === undefined && this.#leader !== undefined) this.#next = this.region.peers.indexOf(this.#leader) + 1
    this.#leader = leader
    this.#context = undefined
    if (leader !== undefined) this.misses = 0
  }

  /**
   * The peer to send to: the leader if it is known, otherwise each voter in turn.
   * @param isSuspect  stores to skip, unless all are suspect
   */
  target(isSuspect: (storeId: StoreId) => boolean): PeerRef | undefined {
    if (this.#leader !== undefined) return this.#leader
    const peers = this.region.peers
    let fallback: PeerRef | undefined
    for (let step = 0; step < peers.length; step++) {
      const peer = peers[(this.#next + step) % peers.length]
      if (peer === undefined || peer.role === 'learner') continue
      fallback ??= peer
      if (isSuspect(peer.storeId)) continue
      this.#next = (this.#next + step + 1) % peers.length
      return peer
    }
    this.#next = (this.#next + 1) % Math.max(1, peers.length)
    return fallback
  }

  /** The next replica other than the leader, round-robin and including learners. undefined if there is no usable one. */
  replica(isSuspect: (storeId: StoreId) => boolean): PeerRef | undefined {
    const { peers } = this.region
    for (let step = 0; step < peers.length; step++) {
      const peer = peers[this.#nextReplica++ % peers.length]!
      if (peer.peerId !== this.#leader?.peerId && !isSuspect(peer.storeId)) return peer
    }
    return undefined
  }

  /**
   * The nearest replica, including learners, with ties taken in turn. undefined if no usable replica is nearer than the leader.
   * @param nearness  higher means nearer
   */
  nearest(isSuspect: (storeId: StoreId) => boolean, nearness: (storeId: StoreId) => number): PeerRef | undefined {
    const { peers } = this.region
    const leader = this.#leader
    let best = leader === undefined || isSuspect(leader.storeId) ? -1 : nearness(leader.storeId)
    let found: PeerRef | undefined
    const first = this.#nextReplica++
    for (let step = 0; step < peers.length; step++) {
      const peer = peers[(first + step) % peers.length]!
      const near = nearness(peer.storeId)
      if (near <= best || peer.peerId === leader?.peerId || isSuspect(peer.storeId)) continue
      best = near
      found = peer
    }
    return found
  }

  /** Records an attempt that found no leader. @returns true after several rounds through all voters: refresh the route from PD */
  missed(): boolean {
    this.misses++
    const voters = this.region.peers.filter(peer => peer.role !== 'learner').length
    return this.misses % (missRoundsMax * Math.max(1, voters)) === 0
  }

  /** The request context for a peer. It is cached for the next request with the same peer and timeout. */
  context(peer: PeerRef, timeoutMs: number, limitMs?: number): RequestContext {
    const kept = this.#context
    if (kept?.timeoutMs === timeoutMs && kept.limitMs === limitMs && kept.peerId === peer.peerId) return kept
    const { regionId, epoch } = this.region
    const context = { regionId, epoch, peerId: peer.peerId, timeoutMs, limitMs }
    if (peer === this.#leader) this.#context = context
    return context
  }
}

/**
 * Routes by engine key, disjoint and sorted. The cache may be stale, and responses from stores correct it. It does no I/O.
 * Invariant: of two overlapping regions, only the one with the newer epoch version is kept.
 */
export class RegionCache {
  readonly #routesMax: number
  #routes: Route[] = []
  /** The head of each route's start key. A search over thousands of routes then has one cache miss for each step, and not four. */
  #heads: string[] = []
  readonly #byId = new Map<RegionId, Route>()
  readonly #doubted = new Map<RegionId, Epoch>()

  /** @param routesMax  above this size the oldest routes are evicted, which only costs lookups */
  constructor(routesMax = 100_000) {
    this.#routesMax = routesMax
  }

  get size(): number {
    return this.#routes.length
  }
  get(regionId: RegionId): Route | undefined {
    return this.#byId.get(regionId)
  }
  all(): readonly Route[] {
    return this.#routes
  }

  /** The route whose region contains `key`. */
  find(key: Uint8Array): Route | undefined {
    const at = this.#upperBound(key) - 1
    const route = this.#routes[at]
    return route !== undefined && regionContains(route.region, key) ? route : undefined
  }

  /** The route that contains the greatest key below `key`. The empty key means the end of the key space. */
  findBefore(key: Uint8Array): Route | undefined {
    const at = key.length === 0 ? this.#routes.length - 1 : this.#lowerBound(key) - 1
    const route = this.#routes[at]
    if (route === undefined) return undefined
    const { endKey } = route.region
    const reaches = endKey.length === 0 || (key.length > 0 && compareBytes(key, endKey) <= 0)
    return reaches ? route : undefined
  }

  /**
   * Adds a region that PD or a store reported, and removes older routes that overlap it.
   * @returns the region's current route, or undefined if the cache already has newer information
   */
  insert(region: Region, leader: PeerRef | undefined): Route | undefined {
    const known = this.#byId.get(region.regionId)
    if (known !== undefined && epochIsStale(region.epoch, known.region.epoch)) return undefined
    if (known !== undefined && sameEpoch(known.region.epoch, region.epoch)) {
      if (leader !== undefined) known.setLeader(leader)
      return known
    }
    const { from, to } = this.#overlapping(region)
    for (let at = from; at < to; at++) {
      const other = this.#routes[at]!
      if (other !== known && other.region.epoch.version > region.epoch.version) return undefined
    }
    const route = new Route(region, leader)
    this.#replace(from, to, route)
    if (known?.isCurrent) this.#remove(known)
    this.#byId.set(region.regionId, route)
    if (this.#routes.length > this.#routesMax) this.#evict()
    return route
  }

  /**
   * Caches a route that the cache contradicts, but that PD has reported and its leader has served. The newer epochs are then gone,
   * because the cluster was started from an older copy of its folders. If the response was merely late, the next one corrects the cache.
   */
  confirm(route: Route): void {
    const { region, leader } = route
    route.isContradicted = false
    const { from, to } = this.#overlapping(region)
    this.#replace(from, to)
    const known = this.#byId.get(region.regionId)
    if (known !== undefined) this.#remove(known)
    this.insert(region, leader)
  }

  /** Drops a route. Does nothing if the route was already replaced. */
  invalidate(route: Route): void {
    if (route.isCurrent) this.#remove(route)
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
    for (const route of this.#routes) if (route.leader?.storeId === storeId) route.setLeader(undefined)
  }

  #overlapping(region: Region): { from: number; to: number } {
    let from = this.#upperBound(region.startKey)
    const before = this.#routes[from - 1]
    if (before !== undefined && regionsOverlap(before.region, region)) from--
    const to = region.endKey.length === 0 ? this.#routes.length : this.#lowerBound(region.endKey)
    return { from, to: Math.max(from, to) }
  }

  #remove(route: Route): void {
    const at = this.#upperBound(route.region.startKey) - 1
    if (this.#routes[at] === route) this.#replace(at, at + 1)
    else this.#forget(route)
  }

  #replace(from: number, to: number, ...routes: readonly Route[]): void {
    this.#heads.splice(from, to - from, ...routes.map(({ region }) => headOf(region.startKey)))
    for (const gone of this.#routes.splice(from, to - from, ...routes)) this.#forget(gone)
  }

  #forget(route: Route): void {
    route.isCurrent = false
    if (this.#byId.get(route.region.regionId) === route) this.#byId.delete(route.region.regionId)
  }

  /** Drops the routes that were cached first: a hundredth at a time, because it takes a pass over all. */
  #evict(): void {
    let left = Math.ceil(this.#routesMax / 100)
    for (const route of this.#byId.values()) {
      if (left-- === 0) break
      this.#forget(route)
    }
    this.#heads = this.#heads.filter((_, at) => this.#routes[at]!.isCurrent)
    this.#routes = this.#routes.filter(route => route.isCurrent)
  }

  // Hot path: measure changes with bench regions spread.
  /** Number of routes that start at or below `key`. */
  #upperBound(key: Uint8Array): number {
    const head = headOf(key)
    let low = 0
    let high = this.#heads.length
    while (low < high) {
      const middle = (low + high) >>> 1
      const other = this.#heads[middle]!
      if (other < head || (other === head && compareBytes(this.#routes[middle]!.region.startKey, key) <= 0))
        low = middle + 1
      else high = middle
    }
    return low
  }

  /** Number of routes that start below `key`. */
  #lowerBound(key: Uint8Array): number {
    const count = this.#upperBound(key)
    return count > 0 && equalBytes(this.#routes[count - 1]!.region.startKey, key) ? count - 1 : count
  }
}
