/**
 * Confines a tenant's locks and watches to regions that hold a single keyspace.
 *
 * Within a region a transaction is known by its start timestamp alone: ResolveLock without keys, the resolved timestamp and the bounds
 * that watchers report all go by it. A tenant can choose any start timestamp, so in a shared region it could have another keyspace's
 * transaction rolled back, or make its watches skip a commit. So the first such request splits the region at the edges of the keyspace,
 * and PD does not merge across them (pd/core/merge-checker.ts). Keyspaces that are never used in this way cost no region.
 */
import { type Region, rangeOfRegion } from '../../common/cluster/region.js'
import { compareBytes } from '../../common/encoding/bytes.js'
import { isRegionError, type ServerError } from '../../common/errors.js'
import type { RegionId } from '../../common/ids.js'
import { type KeyRange, isBeforeEnd, overlaps } from '../../common/keys/key-range.js'
import { wholeRegion } from '../../common/keys/request-range.js'
import { err } from '../../common/result.js'
import { keyModes, keyspaceIn, spaceOf, type Tenant } from '../../common/tenant.js'
import type { StoreApi } from '../../store/api.js'
import type { RpcHandler, RpcHandlers } from '../../transport/api.js'
import type { RequestContext, RpcName } from '../../wire/messages.js'
import { keyAt, keyFieldsOf } from '../../wire/request-keys.js'
import { rowOf } from '../../wire/requests.js'

type Store = Pick<StoreApi, 'peers' | 'leaderOf' | 'splitRegion'>

const splitting: Extract<ServerError, { kind: 'ServerIsBusy' }> = {
  kind: 'ServerIsBusy',
  reason: 'the region is being split at its keyspace',
  backoffMs: 20,
}
const firstTxnKey = Uint8Array.of(keyModes.txn)

const edgesInside = ({ startKey, endKey }: Region, { start, end }: KeyRange): Uint8Array[] =>
  [start, end].filter(key => compareBytes(startKey, key) < 0 && isBeforeEnd(key, endKey))

/** The keyspace of the request's first key. For a request without keys, the tenant's first one from the region's start. */
function spaceFor(tenant: Tenant, key: Uint8Array, { startKey }: Region): KeyRange | undefined {
  const keyspace = keyspaceIn('txn', key)
  if (keyspace !== undefined) return spaceOf('txn', keyspace)
  return tenant.spaceFrom(compareBytes(startKey, firstTxnKey) < 0 ? firstTxnKey : startKey)
}

/** @param handlers  the store's. The keys of a tenant's requests have been checked against its grants. */
export function withTenantRegions(handlers: RpcHandlers, storeNow: () => Store | undefined): RpcHandlers {
  const inSplit = new Set<RegionId>()
  const split = (
    store: Store,
    context: RequestContext,
    keys: Uint8Array[],
    fail: (error: ServerError) => void,
  ): void => {
    if (inSplit.has(context.regionId)) return fail(splitting)
    inSplit.add(context.regionId)
    store.splitRegion(context, keys, result => {
      inSplit.delete(context.regionId)
      if (result.ok) fail({ kind: 'EpochNotMatch', currentRegions: result.value })
      else fail(isRegionError(result.error) ? result.error : splitting)
    })
  }
  const confined = (name: RpcName, handler: RpcHandler<RpcName>): RpcHandler<RpcName> => {
    if (rowOf(name).work !== 'command' && rowOf(name).work !== 'watch') return handler
    const [keyField = ''] = keyFieldsOf(name, 'data', 'lock', 'engineStart')
    return (request, respond, rpc) => {
      const tenant = rpc.identity?.tenant
      if (tenant === undefined) return handler(request, respond, rpc)
      const fail = (error: ServerError): void => {
        respond(err(error))
      }
      const store = storeNow()
      if (store === undefined) return fail({ ...splitting, reason: 'the server is starting' })
      const { context } = request as { readonly context: RequestContext }
      const leader = store.leaderOf(context, wholeRegion)
      if (!leader.ok) return fail(leader.error)
      const { regionId } = context
      if (leader.value !== undefined) return fail({ kind: 'NotLeader', regionId, leader: leader.value })
      const region = store.peers(regionId)[0]!.region
      const space = spaceFor(tenant, keyAt(request, keyField), region)
      // The request is applied only in the epoch that it names, so the bounds that are checked here must be that epoch's.
      if (
        space === undefined ||
        !overlaps(rangeOfRegion(region), space) ||
        region.epoch.version !== context.epoch.version
      )
        return fail({ kind: 'EpochNotMatch', currentRegions: [region] })
      const edges = edgesInside(region, space)
      if (edges.length === 0) handler(request, respond, rpc)
      else split(store, { ...context, epoch: region.epoch }, edges, fail)
    }
  }
  return Object.fromEntries(
    Object.entries(handlers).map(([name, run]) => [name, confined(name as RpcName, run as RpcHandler<RpcName>)]),
  )
}
