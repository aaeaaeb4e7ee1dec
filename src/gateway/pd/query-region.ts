/** QueryRegion: batches of GetRegion, GetPrevRegion and GetRegionByID on one stream. Current PD clients use nothing else for these. */
import { compareBytes } from '../../common/encoding/bytes.js'
import type { RegionId } from '../../common/ids.js'
import { regionContains } from '../../common/cluster/region.js'
import type { PdClient } from '../../pd/api.js'
import type { RegionRoute } from '../../wire/messages.js'
import { refuseTenantInV1 } from '../tenant-rules.js'
import type { V1Keys } from '../keys/v1-keys.js'
import type * as pdpb from '../../kvproto/generated/pdpb.js'
import { CallError, Status, type BidiStream } from '../grpc/call.js'
import type { Sent } from '../../kvproto/proto-codec.js'
import { callErrorOf, checkCluster } from './pd-calls.js'
import { previousRegion, routeOut } from './pd-regions.js'

/** The most lookups in one message. TiKV's PD client sends at most 10,000. */
const lookupsMax = 65_536
const concurrency = 64

type Found = RegionRoute | undefined

/** Runs a few lookups at a time. @param lookUp  also gets the last result of the lookups before it */
export async function lookUpAll<Item>(
  items: readonly Item[],
  lookUp: (item: Item, last: Found) => Promise<Found>,
): Promise<Found[]> {
  const found: Found[] = []
  for (let at = 0; at < items.length; at += concurrency) {
    const last = found.at(-1)
    found.push(...(await Promise.all(items.slice(at, at + concurrency).map(item => lookUp(item, last)))))
  }
  return found
}

/** Looks up regions in key order, so that the many keys of one region cost few requests to PD's leader. */
async function byKeys(pd: PdClient, keys: readonly Uint8Array[]): Promise<readonly Found[]> {
  const sorted = keys.toSorted(compareBytes)
  const routes = await lookUpAll(sorted, (key, last) =>
    last !== undefined && regionContains(last.region, key) ? Promise.resolve(last) : pd.getRegion(key),
  )
  const byKey = new Map(sorted.map((key, at) => [key, routes[at]]))
  return keys.map(key => byKey.get(key))
}

async function query(
  pd: PdClient,
  view: V1Keys | undefined,
  request: pdpb.QueryRegionRequest,
): Promise<Sent<pdpb.QueryRegionResponse>> {
  const count = request.keys.length + request.prevKeys.length + request.ids.length
  if (count > lookupsMax) {
    throw new CallError(
      Status.RESOURCE_EXHAUSTED,
      `a message has ${count} lookups, and the limit is ${lookupsMax}: send several messages`,
    )
  }
  const engineKey = (key: Uint8Array): Uint8Array => view?.boundary(key) ?? key
  const ids = [...new Set(request.ids)].filter(id => id > 0n && id <= BigInt(Number.MAX_SAFE_INTEGER))
  const [ofKeys, ofPrevKeys, ofIds] = await Promise.all([
    byKeys(pd, request.keys.map(engineKey)),
    lookUpAll(request.prevKeys, key => previousRegion(pd, engineKey(key))),
    lookUpAll(ids, id => pd.getRegionById(Number(id) as RegionId)),
  ])
  const newest = new Map<RegionId, RegionRoute>()
  for (const route of [...ofKeys, ...ofPrevKeys, ...ofIds]) {
    if (route === undefined) continue
    const { regionId, epoch } = route.region
    if (epoch.version >= (newest.get(regionId)?.region.epoch.version ?? 0)) newest.set(regionId, route)
  }
  const regionsById: Sent<pdpb.RegionsByIdEntry>[] = []
  for (const [id, route] of newest) {
    const value = routeOut(route)
    const region = view === undefined ? value.region : view.region(value.region!)
    if (region === undefined) newest.delete(id)
    else regionsById.push({ key: BigInt(id), value: { ...value, region } })
  }
  // 0 means "not found", and the client retries. That includes a region that was split or merged between two of the lookups.
  const idOf = (route: Found): bigint =>
    route !== undefined && newest.get(route.region.regionId)?.region.epoch.version === route.region.epoch.version
      ? BigInt(route.region.regionId)
      : 0n
  return {
    header: { clusterId: pd.clusterId },
    keyIdMap: ofKeys.map(idOf),
    prevKeyIdMap: ofPrevKeys.map(idOf),
    regionsById,
  }
}

type Stream = BidiStream<pdpb.QueryRegionRequest, pdpb.QueryRegionResponse>

/** Serves a QueryRegion stream. @param viewOf  resolves to the port's key translation, or to undefined for API V2 */
export const queryRegionStream =
  (pd: PdClient, viewOf: () => Promise<V1Keys | undefined>) =>
  async (stream: Stream): Promise<void> => {
    try {
      for await (const request of stream) {
        if (pd.clusterId === 0n) await pd.getMembers()
        checkCluster(pd, request.header)
        const view = await viewOf()
        if (view !== undefined) refuseTenantInV1(stream.call.identity)
        await stream.send(await query(pd, view, request))
      }
    } catch (error) {
      throw callErrorOf(error)
    }
  }
