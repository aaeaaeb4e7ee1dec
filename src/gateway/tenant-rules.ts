/**
 * What a tenant may do with each gRPC method: the tenant column of methods.ts. A method below admin without a rule does not compile, and
 * one that needs admin is refused.
 *
 * A store's commands become requests of the binary protocol in the tenant's name, so wire/tenant-rules.ts checks their keys. PD's calls
 * are served with the member's own rights, so their rules here check the requests and filter the responses.
 */
import { emptyBytes, fromUtf8 } from '../common/encoding/bytes.js'
import type { Identity } from '../common/roles.js'
import type { Tenant } from '../common/tenant.js'
import type * as pdpb from '../kvproto/generated/pdpb.js'
import type { Services } from '../kvproto/generated/services.js'
import type { Method, Sent } from '../kvproto/proto-codec.js'
import { CallError, Status } from './grpc/call.js'
import { methodAt, type BelowAdmin } from './methods.js'
import { refusedHeader } from './pd/pd-calls.js'
import { savedSafePointKey } from './pd/pd-safe-points.js'

interface Filter<Request, Response> {
  /** @returns the fields to replace, or why the request is refused. Absent: it names no key. */
  readonly admit?: (request: Request, tenant: Tenant) => Partial<Request> | string
  /** Removes the keys and names of others from a response. */
  readonly show?: (response: Sent<Response>, tenant: Tenant) => Sent<Response>
}

type Rule<Types> =
  | 'refused'
  /** It neither takes nor returns anything of a keyspace. */
  | 'open'
  /** It reaches the store only through requests of the binary protocol. */
  | 'requests'
  /** Its handler checks the tenant itself, because it uses the coprocessor or the change stream. */
  | 'handler'
  | (Types extends { readonly request: infer Request; readonly response: infer Response }
      ? Filter<Request, Response>
      : never)

type Rules = {
  readonly [Service in keyof Services as [BelowAdmin<Service>] extends [never] ? never : Service]: {
    readonly [Name in BelowAdmin<Service> & keyof Services[Service]]: Rule<Services[Service][Name]>
  }
}

const noKeyspace =
  'keyspace does not exist, or this certificate has no grant for it, or this port serves API V1: see karst ctl grant'
const outside = 'the key is outside its keyspaces'

/** client-go finds the region before a range's end by looking up the end itself, so the end of a keyspace counts as inside it. */
const isOwn = (tenant: Tenant, key: Uint8Array): boolean =>
  (tenant.spaceAt(key) ?? tenant.spaceBefore(key)) !== undefined

const regionKey = (request: pdpb.GetRegionRequest, tenant: Tenant): Partial<pdpb.GetRegionRequest> | string =>
  isOwn(tenant, request.regionKey) ? {} : outside

function keyRange({ startKey, endKey }: pdpb.KeyRange, tenant: Tenant): pdpb.KeyRange | string {
  const range = tenant.range(startKey, endKey)
  return typeof range === 'string' ? range : { startKey: range.start, endKey: range.end }
}

function shownRoutes(routes: readonly Sent<pdpb.Region>[] | undefined, tenant: Tenant): Sent<pdpb.Region>[] {
  return (routes ?? []).flatMap(({ region: whole, leader }) => {
    const region = whole && tenant.region(whole)
    return region === undefined ? [] : [{ region, leader }]
  })
}

const shownRoute = (found: Sent<pdpb.GetRegionResponse>, tenant: Tenant): Sent<pdpb.GetRegionResponse> => ({
  header: found.header,
  ...shownRoutes([found], tenant)[0],
})

function shownQuery(found: Sent<pdpb.QueryRegionResponse>, tenant: Tenant): Sent<pdpb.QueryRegionResponse> {
  const regionsById = (found.regionsById ?? []).flatMap(({ key, value }) =>
    shownRoutes([value ?? {}], tenant).map(shown => ({ key, value: shown })),
  )
  const ids = new Set(regionsById.map(({ key }) => key))
  const idOf = (id: bigint): bigint => (ids.has(id) ? id : 0n)
  return { ...found, regionsById, keyIdMap: found.keyIdMap?.map(idOf), prevKeyIdMap: found.prevKeyIdMap?.map(idOf) }
}

/** client-go polls the GC safe point in the etcd store. With a keyspace, TiDB puts the key under that keyspace's prefix. */
function isSafePointKey(key: Uint8Array, tenant: Tenant): boolean {
  const [, keyspace, rest] = /^(?:\/keyspaces\/tidb\/(\d{1,8}))?(.*)$/s.exec(fromUtf8(key))!
  return rest === savedSafePointKey && (keyspace === undefined || tenant.keyspaces.has(Number(keyspace)))
}

export const tenantRules: Rules = {
  'tikvpb.Tikv': {
    RawGet: 'requests',
    RawBatchGet: 'requests',
    RawPut: 'requests',
    RawBatchPut: 'requests',
    RawDelete: 'requests',
    RawBatchDelete: 'requests',
    RawScan: 'requests',
    RawBatchScan: 'requests',
    RawDeleteRange: 'requests',
    RawGetKeyTTL: 'requests',
    RawChecksum: 'requests',
    RawCompareAndSwap: 'requests',
    KvGet: 'requests',
    KvBatchGet: 'requests',
    KvScan: 'requests',
    KvBufferBatchGet: 'requests',
    KvPrewrite: 'requests',
    KvFlush: 'requests',
    KvCommit: 'requests',
    KvBatchRollback: 'requests',
    KvCleanup: 'requests',
    KvPessimisticLock: 'requests',
    KVPessimisticRollback: 'requests',
    KvTxnHeartBeat: 'requests',
    KvCheckTxnStatus: 'requests',
    KvCheckSecondaryLocks: 'requests',
    KvScanLock: 'requests',
    KvResolveLock: 'requests',
    GetLockWaitInfo: 'requests',
    GetStoreSafeTS: 'requests',
    // Its request is refused. client-go splits before a large commit, and takes a failed call for a failed store.
    SplitRegion: 'requests',
    Coprocessor: 'handler',
    // Each command has the rule of its unary method.
    BatchCommands: 'handler',
    BroadcastTxnStatus: 'open',
    GetHealthFeedback: 'open',
    MvccGetByKey: 'refused',
    MvccGetByStartTs: 'refused',
    ReadIndex: 'refused',
  },
  'cdcpb.ChangeData': { EventFeed: 'handler', EventFeedV2: 'handler' },
  'pdpb.PD': {
    GetMembers: 'open',
    GetClusterInfo: 'open',
    Tso: 'open',
    IsBootstrapped: 'open',
    GetClusterConfig: 'open',
    GetStore: 'open',
    GetAllStores: 'open',
    GetExternalTimestamp: 'open',
    GetGCSafePoint: 'open',
    GetRegion: { admit: regionKey, show: shownRoute },
    GetPrevRegion: { admit: regionKey, show: shownRoute },
    GetRegionByID: { show: shownRoute },
    QueryRegion: {
      admit: ({ keys, prevKeys }, tenant) => ([...keys, ...prevKeys].every(key => isOwn(tenant, key)) ? {} : outside),
      show: shownQuery,
    },
    ScanRegions: {
      admit: keyRange,
      show: ({ header, regions: all }, tenant) => {
        const regions = shownRoutes(all, tenant)
        const regionMetas = regions.map(({ region = {} }) => region)
        return { header, regions, regionMetas, leaders: regions.map(({ leader = {} }) => leader) }
      },
    },
    BatchScanRegions: {
      admit: (request, tenant) => {
        const ranges = request.ranges.map(range => keyRange(range, tenant))
        return ranges.find(range => typeof range === 'string') ?? { ranges: ranges as pdpb.KeyRange[] }
      },
      show: ({ header, regions }, tenant) => ({ header, regions: shownRoutes(regions, tenant) }),
    },
    // A barrier is stored under the certificate's name, and PD limits its age (tenancy/pd/tenant-gc.ts).
    UpdateServiceGCSafePoint: {
      show: (lowest, tenant) =>
        tenant.ownsBarrier(fromUtf8(lowest.serviceId ?? emptyBytes)) ? lowest : { ...lowest, serviceId: emptyBytes },
    },
    SetGCBarrier: 'open',
    DeleteGCBarrier: 'open',
    GetGCState: {
      show: ({ header, gcState }, tenant) => ({
        header,
        gcState: gcState && {
          ...gcState,
          gcBarriers: gcState.gcBarriers?.filter(({ barrierId = '' }) => tenant.ownsBarrier(barrierId)),
        },
      }),
    },
    SetGlobalGCBarrier: 'refused',
    DeleteGlobalGCBarrier: 'refused',
    GetAllKeyspacesGCStates: 'refused',
    SplitRegions: 'refused',
    SplitAndScatterRegions: 'refused',
    ScatterRegion: 'refused',
    GetOperator: 'refused',
    LoadGlobalConfig: 'refused',
    WatchGlobalConfig: 'refused',
  },
  'keyspacepb.Keyspace': {
    // A name that does not exist gets the same error as another's, so that names cannot be probed.
    LoadKeyspace: {
      show: (found, tenant) =>
        found.keyspace !== undefined && tenant.keyspaces.has(found.keyspace.id ?? 0)
          ? found
          : { header: refusedHeader(found.header?.clusterId ?? 0n, 'ENTRY_NOT_FOUND', noKeyspace) },
    },
    GetAllKeyspaces: 'refused',
    WatchKeyspaces: 'refused',
  },
  'etcdserverpb.KV': {
    Range: {
      admit: ({ key, rangeEnd }, tenant) =>
        rangeEnd.length === 0 && isSafePointKey(key, tenant)
          ? {}
          : 'of the etcd store it may read only the GC safe point',
    },
  },
  'etcdserverpb.Watch': { Watch: 'refused' },
  'etcdserverpb.Lease': { LeaseTimeToLive: 'refused', LeaseLeases: 'refused' },
  'etcdserverpb.Cluster': { MemberList: 'open' },
  'etcdserverpb.Maintenance': { Status: 'refused' },
  'meta_storagepb.MetaStorage': { Watch: 'refused', Get: 'refused' },
  'resource_manager.ResourceManager': {
    ListResourceGroups: 'refused',
    GetResourceGroup: 'refused',
    AcquireTokenBuckets: 'refused',
  },
  'grpc.health.v1.Health': { Check: 'open' },
}

type AnyRule = 'refused' | 'open' | 'requests' | 'handler' | Filter<object, object>

/** @param path  such as `/tikvpb.Tikv/RawGet` */
export function tenantRuleAt(path: string): AnyRule | undefined {
  const row = methodAt(path)
  return row && (tenantRules as Partial<Record<string, Partial<Record<string, AnyRule>>>>)[row.service]?.[row.name]
}

/** @returns why a client may not call a method, by its role or as a tenant; that is logged */
export function methodDenial(identity: Identity, path: string): string | undefined {
  const { tenant } = identity
  if (tenant === undefined) return identity.denial(path, methodAt(path)?.role)
  const isRefused = (tenantRuleAt(path) ?? 'refused') === 'refused' || tenant.keyspaces.size === 0
  return isRefused ? identity.tenantDenial(path) : undefined
}

/** The method as a tenant calls it. Its filter is part of the codecs, which every message of every kind of call passes. */
export function methodFor(identity: Identity | undefined, method: Method): Method {
  const rule = identity?.tenant && tenantRuleAt(method.path)
  if (identity === undefined || typeof rule !== 'object') return method
  const { request, response } = method
  const decode = (bytes: Uint8Array): object => {
    const message = request.decode(bytes) as object
    const fields = rule.admit?.(message, identity.tenant!) ?? {}
    if (typeof fields === 'string')
      throw new CallError(Status.PERMISSION_DENIED, identity.tenantDenial(method.path, fields))
    return Object.assign(message, fields)
  }
  const encode = (message: Sent<object>): Buffer => response.encode(rule.show?.(message, identity.tenant!) ?? message)
  return { ...method, request: { ...request, decode }, response: { ...response, encode } }
}

/** The boundaries of the V1 view are not engine keys, so no rule can tell whose they are. @throws CallError */
export function refuseTenantInV1(identity: Identity | undefined): void {
  if (identity?.tenant === undefined) return
  const reason = "this port serves API V1, which has no keyspaces: use the address of PD's --grpc-addr"
  throw new CallError(Status.PERMISSION_DENIED, identity.tenantDenial('a region lookup', reason))
}
