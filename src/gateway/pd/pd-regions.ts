import { compareBytes } from '../../common/encoding/bytes.js'
import type { Clock } from '../../common/env.js'
import type { RegionId } from '../../common/ids.js'
import { isBeforeEnd } from '../../common/keys/key-range.js'
import type { PdClient } from '../../pd/api.js'
import type { RegionRoute, StoreMeta } from '../../wire/messages.js'
import { addressOn, tikvVersion, type Port } from '../keys/key-view.js'
import { NodeState, StoreState } from '../../kvproto/generated/metapb.js'
import type * as metapb from '../../kvproto/generated/metapb.js'
import type * as pdpb from '../../kvproto/generated/pdpb.js'
import type { PDService } from '../../kvproto/generated/pdpb.js'
import { CallError, Status } from '../grpc/call.js'
import type { UnaryCalls } from '../grpc/grpc-server.js'
import { inParts, type Parts } from '../grpc/response-parts.js'
import { callErrorOf, pdCall, refusedHeader, type Header } from './pd-calls.js'
import { ScannedRoutes } from './scanned-routes.js'
import type { Sent } from '../../kvproto/proto-codec.js'
import { peerOut, regionOut } from '../regions.js'

type Queries = Pick<
  UnaryCalls<PDService>,
  'GetStore' | 'GetAllStores' | 'GetRegion' | 'GetPrevRegion' | 'GetRegionByID' | 'ScanRegions' | 'BatchScanRegions'
>

type WallClock = Pick<Clock, 'wallMs'>

const states: Readonly<Record<StoreMeta['state'], readonly [state: number, node: number]>> = {
  up: [StoreState.Up, NodeState.Serving],
  offline: [StoreState.Offline, NodeState.Removing],
  tombstone: [StoreState.Tombstone, NodeState.Removed],
  other: [StoreState.Offline, NodeState.Removing],
}

/** What the schedulers know about a store. */
interface Activity {
  readonly isPreparing?: boolean | undefined
  readonly silentMs?: number | undefined
}

function storeOut(store: StoreMeta, activity: Activity | undefined, port: Port, clock: WallClock): Sent<metapb.Store> {
  const { storeId, statusAddress, labels, state, startedAtWallMs } = store
  const { isPreparing, silentMs } = activity ?? {}
  const [storeState, nodeState] = states[state]
  return {
    id: BigInt(storeId),
    address: addressOn(port, store),
    statusAddress,
    state: storeState,
    nodeState: isPreparing === true ? NodeState.Preparing : nodeState,
    version: tikvVersion,
    labels: Object.entries(labels)
      .filter(([key]) => !key.startsWith('karst-'))
      .map(([key, value]) => ({ key, value })),
    startTimestamp: BigInt(Math.floor(startedAtWallMs / 1_000)),
    // BR skips a store whose last heartbeat is 100 s old, and never one that has none. So a store that has not
    // reported to this PD leader gets the time of the election.
    ...(silentMs !== undefined && { lastHeartbeat: BigInt(Math.floor(clock.wallMs() - silentMs)) * 1_000_000n }),
  }
}

async function fetchActivities(pd: PdClient): Promise<ReadonlyMap<number, Activity>> {
  const scheduling = await pd.getScheduling()
  return new Map(
    scheduling.stores.map(({ storeId, state, silentMs }) => [
      storeId,
      { isPreparing: state === 'preparing', silentMs },
    ]),
  )
}

export const routeOut = ({ region, leader }: RegionRoute): Sent<pdpb.Region> => ({
  region: regionOut(region),
  leader: leader && peerOut(leader),
})

/** In the result of a scan, PD gives a region without a leader an empty peer. */
const scannedOut = (route: RegionRoute): Sent<pdpb.Region> => ({
  ...routeOut(route),
  ...(route.leader === undefined && { leader: {} }),
})

const found = (header: Header, route: RegionRoute | undefined): Sent<pdpb.GetRegionResponse> => ({
  header,
  ...(route && routeOut(route)),
})

export const regionQueries = (pd: PdClient, port: Port, clock: WallClock): Queries => ({
  GetStore: pdCall(pd, async ({ storeId }, header) => {
    const response = storeId > BigInt(Number.MAX_SAFE_INTEGER) ? undefined : await pd.getStore(Number(storeId))
    const store = response?.stores[0]
    // Clients look for these words to learn that a store is gone for good.
    if (store === undefined) throw new CallError(Status.UNKNOWN, `invalid store ID ${storeId}, not found`)
    return { header, store: storeOut(store, response, port, clock) }
  }),
  GetAllStores: pdCall(pd, async ({ excludeTombstoneStores }, header) => {
    const [all, activities] = await Promise.all([pd.getStores(), fetchActivities(pd)])
    const stores = all.filter(({ state }) => !excludeTombstoneStores || state !== 'tombstone')
    return { header, stores: stores.map(store => storeOut(store, activities.get(store.storeId), port, clock)) }
  }),
  GetRegion: pdCall(pd, async ({ regionKey }, header) => found(header, await pd.getRegion(regionKey))),
  GetPrevRegion: pdCall(pd, async ({ regionKey }, header) => found(header, await previousRegion(pd, regionKey))),
  GetRegionByID: pdCall(pd, async ({ regionId }, header) =>
    found(
      header,
      regionId > BigInt(Number.MAX_SAFE_INTEGER) ? undefined : await pd.getRegionById(Number(regionId) as RegionId),
    ),
  ),
  ScanRegions: pdCall(pd, (request, header) => Promise.resolve(inParts(scan(pd, request, header)))),
  BatchScanRegions: pdCall(pd, (request, header) => {
    const mistake = validateRanges(request.ranges)
    return Promise.resolve(
      mistake === undefined
        ? inParts(batchScan(pd, request, header))
        : { header: refusedHeader(pd.clusterId, 'UNKNOWN', `invalid key range, ${mistake}`) },
    )
  }),
})

function validateRanges(ranges: readonly Range[]): string | undefined {
  for (const [at, { startKey, endKey }] of ranges.entries()) {
    if (at > 0 && compareBytes(startKey, ranges[at - 1]!.endKey) < 0)
      return `ranges overlapped at range ${at}: sort and merge them`
    if (endKey.length > 0 && compareBytes(startKey, endKey) > 0) return `start key > end key in range ${at}`
  }
  return undefined
}

/** The region before the one that contains `key`. */
export async function previousRegion(pd: PdClient, key: Uint8Array): Promise<RegionRoute | undefined> {
  const route = await pd.getRegion(key)
  return route === undefined || route.region.startKey.length === 0
    ? undefined
    : await pd.getPreviousRegion(route.region.startKey)
}

type Range = Pick<pdpb.KeyRange, 'startKey' | 'endKey'>

/** TiDB, BR and TiCDC scan without a limit. Timestamps wait only for one page, which takes a few milliseconds. */
const regionsPerPage = 1_024

/** The regions of a range, while `routes` is below its limit. @throws CallError */
async function* pagesOf(
  pd: PdClient,
  { startKey, endKey }: Range,
  routes: ScannedRoutes,
): AsyncGenerator<readonly RegionRoute[], void> {
  for (let start = startKey; routes.left > 0;) {
    const page = await pd.scanRegions(start, endKey, Math.min(routes.left, regionsPerPage)).catch((error: unknown) => {
      throw callErrorOf(error)
    })
    yield page
    const last = page.at(-1)?.region.endKey
    if (last === undefined || last.length === 0 || !isBeforeEnd(last, endKey)) return
    start = last
  }
}

function scanResponseOf(routes: readonly RegionRoute[]): Sent<pdpb.ScanRegionsResponse> {
  const regions = routes.map(scannedOut)
  const regionMetas = regions.map(({ region }) => region!)
  return { regions, regionMetas, leaders: regions.map(({ leader = {} }) => leader) }
}

async function* scan(pd: PdClient, request: pdpb.ScanRegionsRequest, header: Header): Parts<pdpb.ScanRegionsResponse> {
  const routes = new ScannedRoutes(request.limit)
  for await (const page of pagesOf(pd, request, routes)) {
    for (const route of page) routes.add(route)
    if (routes.unsentCount >= regionsPerPage) yield scanResponseOf(routes.takeSettled())
  }
  yield { header, ...scanResponseOf(routes.takeRest()) }
  return undefined
}

async function* batchScan(
  pd: PdClient,
  { ranges, limit, containAllKeyRange }: pdpb.BatchScanRegionsRequest,
  header: Header,
): Parts<pdpb.BatchScanRegionsResponse> {
  const routes = new ScannedRoutes(limit)
  for (const range of ranges) {
    /** The regions cover the range below this key; undefined if they reach the end of all keys. */
    let reached: Uint8Array | undefined = range.startKey
    let hasHole = false
    for await (const page of pagesOf(pd, range, routes)) {
      for (const route of page) {
        const { startKey, endKey } = route.region
        routes.add(route)
        hasHole ||= reached !== undefined && compareBytes(startKey, reached) > 0
        reached = endKey.length === 0 ? undefined : endKey
      }
      if (routes.unsentCount >= regionsPerPage) yield { regions: routes.takeSettled().map(scannedOut) }
    }
    // If the limit has ended the scan, the rest of the range need not be covered.
    hasHole ||= routes.left > 0 && reached !== undefined && isBeforeEnd(reached, range.endKey)
    if (containAllKeyRange && hasHole) {
      const reason = 'no region is known for a part of the keys'
      return { header: refusedHeader(pd.clusterId, 'REGIONS_NOT_CONTAIN_ALL_KEY_RANGE', reason) }
    }
  }
  yield { header, regions: routes.takeRest().map(scannedOut) }
  return undefined
}
