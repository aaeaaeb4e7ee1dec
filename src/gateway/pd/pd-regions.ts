import { ignore } from '../../common/assert.js'
import { compareBytes } from '../../common/encoding/bytes.js'
import type { Clock } from '../../common/env.js'
import type { RegionId } from '../../common/ids.js'
import { isBeforeEnd } from '../../common/keys/key-range.js'
import type { PdClient } from '../../pd/api.js'
import type { RegionRoute, StoreMeta } from '../../wire/messages.js'
import { addressOn, tikvVersion } from '../keys/key-view.js'
import type { Port } from '../keys/key-view.js'
import { NodeState, StoreState } from '../../kvproto/generated/metapb.js'
import type * as metapb from '../../kvproto/generated/metapb.js'
import type * as pdpb from '../../kvproto/generated/pdpb.js'
import type { PDService } from '../../kvproto/generated/pdpb.js'
import { CallError, Status } from '../grpc/call.js'
import type { UnaryCalls } from '../grpc/grpc-server.js'
import { pdCall, refusedHeader } from './pd-calls.js'
import type { Header } from './pd-calls.js'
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
  const scheduling = await pd.getScheduling().catch((error: unknown) => {
    ignore(error, 'a leader of an older version has no schedulers, and clients need the addresses')
  })
  return new Map(
    scheduling?.stores.map(({ storeId, state, silentMs }) => [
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

/** @param heapBytes  the size of the heap at which the process aborts */
export const regionQueries = (pd: PdClient, port: Port, clock: WallClock, heapBytes = Infinity): Queries => ({
  GetStore: pdCall(pd, async ({ storeId }, header) => {
    const response = storeId > BigInt(Number.MAX_SAFE_INTEGER) ? undefined : await pd.getStore(Number(storeId))
    const store = response?.stores.find(one => one.storeId === Number(storeId))
    // Clients look for these words to learn that a store is gone for good.
    if (store === undefined) throw new CallError(Status.UNKNOWN, `invalid store ID ${storeId}, not found`)
    const activity = response?.silentMs === undefined ? (await fetchActivities(pd)).get(store.storeId) : response
    return { header, store: storeOut(store, activity, port, clock) }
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
  ScanRegions: pdCall(pd, async ({ startKey, endKey, limit }, header) => {
    const routes = await scanRegions(pd, { startKey, endKey }, limit > 0 ? limit : Infinity, heapBytes)
    const regions = routes.map(scannedOut)
    const regionMetas = regions.map(({ region }) => region!)
    return { header, regions, regionMetas, leaders: regions.map(({ leader = {} }) => leader) }
  }),
  BatchScanRegions: pdCall(pd, async ({ ranges, limit, containAllKeyRange }, header) => {
    const mistake = validateRanges(ranges)
    if (mistake !== undefined)
      return { header: refusedHeader(pd.clusterId, 'UNKNOWN', `invalid key range, ${mistake}`) }
    const routes = new Map<RegionId, RegionRoute>()
    const regionsMax = limit > 0 ? limit : Infinity
    for (const range of ranges) {
      if (routes.size >= regionsMax) break
      const taken: RegionRoute[] = []
      // Scan one more region than needed, because the first may also be the last region of the previous range.
      for (const route of await scanRegions(pd, range, regionsMax - routes.size + 1, heapBytes)) {
        if (routes.size >= regionsMax) break
        routes.set(route.region.regionId, route)
        taken.push(route)
      }
      checkResponseSize(routes.size, heapBytes)
      if (containAllKeyRange && hasHole(range, taken, routes.size >= regionsMax)) {
        return {
          header: refusedHeader(
            pd.clusterId,
            'REGIONS_NOT_CONTAIN_ALL_KEY_RANGE',
            'no region is known for a part of the keys',
          ),
        }
      }
    }
    return { header, regions: [...routes.values()].map(scannedOut) }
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

/** The heap that a region of three replicas takes while a response is built, plus a third as a margin. */
const heapBytesPerRegion = 2_048

/** TiDB, BR and TiCDC scan without a limit, so only a response that would abort the process is refused. */
function checkResponseSize(regions: number, heapBytes: number): void {
  const responseRegionsMax = Math.floor(heapBytes / heapBytesPerRegion)
  if (regions <= responseRegionsMax) return
  throw new CallError(
    Status.RESOURCE_EXHAUSTED,
    `the scan covers more than ${responseRegionsMax} regions, which do not fit into PD's heap: ` +
      'set a limit and continue from the last end key, or raise --max-old-space-size in NODE_OPTIONS',
  )
}

/** Lists up to `regionsMax` regions of a range, fetching them from PD page by page. */
async function scanRegions(
  pd: PdClient,
  { startKey, endKey }: Range,
  regionsMax: number,
  heapBytes: number,
): Promise<readonly RegionRoute[]> {
  const routes: RegionRoute[] = []
  for (let start = startKey; routes.length < regionsMax; ) {
    const page = await pd.scanRegions(start, endKey, Number.isFinite(regionsMax) ? regionsMax - routes.length : 0)
    checkResponseSize(routes.push(...page), heapBytes)
    const last = page.at(-1)?.region.endKey
    if (last === undefined || last.length === 0 || !isBeforeEnd(last, endKey)) break
    start = last
  }
  return routes
}

/** @param isCut  the limit ended the scan, so the rest of the range need not be covered */
function hasHole({ startKey, endKey }: Range, routes: readonly RegionRoute[], isCut: boolean): boolean {
  let next = startKey
  for (const { region } of routes) {
    if (compareBytes(region.startKey, next) > 0) return true
    next = region.endKey
    if (next.length === 0) return false
  }
  return !isCut && isBeforeEnd(next, endKey)
}
