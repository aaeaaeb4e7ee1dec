import type { PdClient } from '../../pd/api.js'
import { ignore } from '../../common/assert.js'
import type { RegionId, StoreId } from '../../common/ids.js'
import { regionContains, sameEpoch, type Region } from '../../common/cluster/region.js'
import { compareBytes } from '../../common/encoding/bytes.js'
import type { RegionRoute } from '../../wire/messages.js'
import type { Counts } from '../counts.js'
import { Fifo } from '../flow/fifo.js'
import { Route } from './route.js'
import type { RegionCache } from './region-cache.js'

/** The region of the engine key `key`. With `isBefore`, the region of the greatest key below it (empty: the last region). */
export interface Place {
  readonly key: Uint8Array
  readonly isBefore: boolean
}

interface Search {
  readonly place: Place
  readonly done: (route: Route | undefined, error: unknown) => void
  /** Set if the cache has the route when the search's turn comes. */
  cached: Route | undefined
}

/** The most concurrent requests to PD. A queued search checks the cache again before it sends one. */
const lookupsMax = 8
/** How often a route in use is fetched again while a nearer store might have a replica. */
const reviewMs = 3_000

/** Looks up routes in the cache, then in PD. Concurrent misses share a few requests to PD. */
export class RouteFinder {
  readonly #pd: PdClient
  readonly #cache: RegionCache
  readonly #waiting = new Fifo<Search>()
  /** Searches that the cache has served. One microtask ends them all, because a whole burst may have waited for one route. */
  readonly #served: Search[] = []
  readonly #refreshing = new Set<RegionId>()
  readonly #local: (place: Place) => Promise<RegionRoute | undefined>
  readonly #counts: Counts
  #inFlight = 0
  #reviewing = 0

  /** @param local  looks a route up in the stores of the client's zone */
  constructor(
    pd: PdClient,
    cache: RegionCache,
    local: (place: Place) => Promise<RegionRoute | undefined>,
    counts: Counts,
  ) {
    this.#local = local
    this.#counts = counts
    this.#pd = pd
    this.#cache = cache
  }

  find(place: Place): Route | undefined {
    return place.isBefore ? this.#cache.findBefore(place.key) : this.#cache.find(place.key)
  }

  /**
   * Calls `done` asynchronously with a route, with PD's error, or with neither if no region contains the key yet.
   * @param isLocalFirst  query PD only if no store in the client's zone has a replica
   */
  load(place: Place, done: Search['done'], isLocalFirst = false): void {
    if (isLocalFirst) return this.#loadLocally(place, done)
    this.#waiting.push({ place, done, cached: undefined })
    this.#lookUp()
  }

  #loadLocally(place: Place, done: Search['done']): void {
    this.#local(place)
      .then(found => {
        if (found === undefined) return this.load(place, done)
        this.#counts.add('client_local_routes_total')
        done(this.#take(place, found), undefined)
      })
      .catch(this.#broken)
  }

  /**
   * Fetches a region's replicas in the background. Stores accept a route with outdated members, so no error reveals a new replica.
   * @param isLocalToo  also query the stores in the client's zone, because PD may be unreachable
   */
  review(route: Route, nowMs: number, isLocalToo: boolean): void {
    if (nowMs - (route.reviewedAtMs ?? -Infinity) < reviewMs) return
    const { startKey: key, epoch } = route.region
    const take = (found: RegionRoute | undefined): void => {
      if (found !== undefined && !sameEpoch(found.region.epoch, epoch)) this.#cache.insert(found.region, found.leader)
    }
    const mayQueryPd = this.#reviewing < lookupsMax
    if (!mayQueryPd && !isLocalToo) return
    route.reviewedAtMs = nowMs
    this.#counts.add('client_route_reviews_total')
    if (isLocalToo) this.#local({ key, isBefore: false }).then(take).catch(this.#broken)
    if (!mayQueryPd) return
    this.#reviewing++
    this.#pd
      .getRegion(key)
      .then(take, error => ignore(error, 'a later read asks again'))
      .finally(() => this.#reviewing--)
      .catch(this.#broken)
  }

  /** Fetches a region's replicas from PD when no leader can be found. The route stays until PD responds, because PD may be down too. */
  refresh(route: Route): void {
    const { regionId, startKey } = route.region
    if (this.#refreshing.has(regionId)) return
    this.#refreshing.add(regionId)
    this.#pd
      .getRegion(startKey)
      .then(
        found => {
          if (found !== undefined && !sameReplicas(found.region, route.region)) this.#replace(route, found)
        },
        error => ignore(error, 'the next round through the replicas asks again'),
      )
      .finally(() => this.#refreshing.delete(regionId))
      .catch(this.#broken)
  }

  /** Whether PD reports a new leader for a region that this store leads according to the cache. */
  async isSucceeded(storeId: StoreId): Promise<boolean> {
    const route = this.#cache.firstLedBy(storeId)
    const leader = route && (await this.#pd.getRegion(route.region.startKey))?.leader
    return leader !== undefined && leader.storeId !== storeId
  }

  #replace(route: Route, found: RegionRoute): void {
    this.#cache.invalidate(route)
    this.#cache.insert(found.region, found.leader)
  }

  #lookUp(): void {
    while (this.#inFlight < lookupsMax) {
      const search = this.#waiting.shift()
      if (search === undefined) return
      search.cached = this.find(search.place)
      if (search.cached === undefined) this.#fetch(search)
      else if (this.#served.push(search) === 1) void Promise.resolve().then(this.#deliver)
    }
  }

  readonly #deliver = (): void => {
    for (const { done, cached } of this.#served.splice(0)) done(cached, undefined)
  }

  #fetch({ place, done }: Search): void {
    this.#inFlight++
    const response = place.isBefore ? this.#pd.getPreviousRegion(place.key) : this.#pd.getRegion(place.key)
    response
      .then(
        route => this.#complete(() => done(this.#take(place, route), undefined)),
        error => this.#complete(() => done(undefined, error)),
      )
      .catch(this.#broken)
  }

  #complete(run: () => void): void {
    this.#inFlight--
    run()
    this.#lookUp()
  }

  /** Rethrows an exception from a callback. It is a bug in the client, and must not be swallowed. */
  readonly #broken = (error: unknown): void => {
    throw error
  }

  /**
   * PD may lag behind the stores. A stale route is returned without being cached, because the store's error is the quickest way
   * to learn the current one.
   */
  #take(place: Place, found: RegionRoute | undefined): Route | undefined {
    if (found === undefined) return undefined
    const inserted = this.#cache.insert(found.region, found.leader)
    if (inserted !== undefined && holds(inserted, place)) return inserted
    return this.find(place) ?? Object.assign(new Route(found.region, found.leader), { isContradicted: true })
  }
}

const sameReplicas = (left: Region, right: Region): boolean =>
  sameEpoch(left.epoch, right.epoch) &&
  left.peers.length === right.peers.length &&
  left.peers.every((peer, at) => peer.peerId === right.peers[at]?.peerId)

function holds(route: Route, place: Place): boolean {
  const { region } = route
  if (!place.isBefore) return regionContains(region, place.key)
  if (region.endKey.length === 0) return place.key.length === 0 || compareBytes(region.startKey, place.key) < 0
  return (
    place.key.length > 0 && compareBytes(place.key, region.endKey) <= 0 && compareBytes(region.startKey, place.key) < 0
  )
}
