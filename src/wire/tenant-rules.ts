/**
 * What a tenant may do with each request of the binary protocol: the tenant column of requests.ts. It is a record of its own because its
 * cells are code. A request below admin without a rule does not compile, and one that needs admin is refused.
 *
 * The gateway's commands become these requests, so the rules for a store's keys are written once, for both protocols.
 */
import { compareBytes, emptyBytes } from '../common/encoding/bytes.js'
import { limits } from '../common/flow/limits.js'
import type { KeyError } from '../common/keys/key-error.js'
import type { KeyRange } from '../common/keys/key-range.js'
import { err, ok } from '../common/result.js'
import type { Identity } from '../common/roles.js'
import { keyspaceIn, spaceOf, tenantLimits, type GrantAccess, type KeyMode, type Tenant } from '../common/tenant.js'
import type { GcStatus, Requests, Responses, RouteAnswer, RpcName, RpcResult } from './messages.js'
import { findKey, keyFieldsOf } from './request-keys.js'
import { requestRows, rowOf, type BelowAdmin } from './requests.js'
import { shownError, shownKeyError, shownLock } from './tenant-views.js'

interface Rule<N extends RpcName> {
  /** @returns the request to run, or why it is refused */
  readonly admit: (request: Requests[N], tenant: Tenant, name: N) => Requests[N] | string
  /** Removes the keys of others from the response. Its `errors` need no rule. */
  readonly show?: (response: Responses[N], tenant: Tenant) => Responses[N]
}

const needsOf = (name: RpcName): GrantAccess => (rowOf(name).role === 'read-only' ? 'read-only' : 'read-write')

const keyFields = new Map(requestRows.map(({ name }) => [name, keyFieldsOf(name, 'data', 'lock')]))

const keyBytesMax = limits.keyBytesMax + 4

/** The request names no key. */
const any = <Request>(request: Request): Request => request

/**
 * All keys, the primary and the secondaries among them, are in one granted keyspace. Another tenant of that keyspace can then resolve
 * the locks. A request without keys acts on its region, which the store confines to one keyspace (tenancy/store/tenant-regions.ts).
 */
const keysOf =
  (mode: KeyMode) =>
  <Request extends Requests[RpcName]>(request: Request, tenant: Tenant, name: RpcName): Request | string => {
    let first: number | undefined
    let refusal: string | undefined
    const isRefused = (key: Uint8Array): boolean => {
      const keyspace = keyspaceIn(mode, key)
      // A store checks the length of the keys that it locks, but GC could never look up a longer primary or secondary.
      if (key.length > keyBytesMax) refusal = `a key is longer than ${limits.keyBytesMax} bytes`
      else if (first === undefined || keyspace !== first)
        refusal =
          tenant.lacks(keyspace, needsOf(name)) ??
          (first === undefined ? undefined : 'the keys are in several keyspaces')
      first = keyspace
      return refusal !== undefined
    }
    for (const field of keyFields.get(name)!) if (findKey(request, field, isRefused) !== undefined) break
    return refusal ?? request
  }
const rawKeys = keysOf('raw')
const txnKeys = keysOf('txn')

function rawRange<Request extends KeyRange>(request: Request, tenant: Tenant, name: RpcName): Request | string {
  const keyspace = keyspaceIn('raw', request.start)
  const refusal = tenant.lacks(keyspace, needsOf(name))
  if (refusal !== undefined) return refusal
  const end = spaceOf('raw', keyspace!).end.subarray(0, 4)
  return compareBytes(request.end, end) > 0 ? `the range ends outside keyspace ${keyspace!}` : request
}

const rangeOf =
  (mode?: KeyMode) =>
  <Request extends KeyRange>(request: Request, tenant: Tenant): Request | string => {
    const range = tenant.range(request.start, request.end, mode)
    return typeof range === 'string' ? range : { ...request, ...range }
  }
const txnRange = rangeOf('txn')

/** The handlers refuse bounds that are empty or out of order, so the first and the last enclose all ranges. */
function boundsRefusal(bounds: readonly Uint8Array[] | undefined, tenant: Tenant): string | undefined {
  if (bounds === undefined || bounds.length === 0) return undefined
  const range = tenant.range(bounds[0]!, bounds.at(-1)!, 'txn')
  return typeof range === 'string' ? range : undefined
}

const lockTtlMax = BigInt(tenantLimits.lockTtlMsMax)

const locking = <Request extends Requests['KvPrewrite' | 'KvPessimisticLock' | 'KvFlush']>(
  request: Request,
  tenant: Tenant,
  name: RpcName,
): Request | string =>
  txnKeys(request.lockTtl > lockTtlMax ? { ...request, lockTtl: lockTtlMax } : request, tenant, name)

const outside = 'the key is outside its keyspaces'

function shownRoute(found: RouteAnswer, tenant: Tenant): RouteAnswer {
  const region = found.route && tenant.region(found.route.region)
  return region === undefined
    ? { route: undefined, heardStoreId: 0, heardMsAgo: 0 }
    : { ...found, route: { ...found.route!, region } }
}

/** `heldBy` can name a locked key. */
const shownGc = (status: GcStatus, tenant: Tenant): GcStatus => ({
  ...status,
  barriers: status.barriers.filter(({ owner }) => tenant.ownsBarrier(owner)),
  heldBy: '',
})

export const tenantRules: { readonly [N in BelowAdmin]: Rule<N> | 'refused' } = {
  RawGet: { admit: rawKeys },
  RawPut: { admit: rawKeys },
  RawDelete: { admit: rawKeys },
  RawBatchGet: { admit: rawKeys },
  RawBatchPut: { admit: rawKeys },
  RawBatchDelete: { admit: rawKeys },
  RawScan: { admit: rawRange },
  RawDeleteRange: { admit: rawRange },
  RawCas: { admit: rawKeys },
  RawGetTtl: { admit: rawKeys },

  KvGet: { admit: txnKeys },
  KvScan: { admit: txnRange },
  KvPrewrite: {
    admit: (request, tenant, name) => boundsRefusal(request.readBounds, tenant) ?? locking(request, tenant, name),
  },
  KvPessimisticLock: { admit: locking },
  KvFlush: { admit: locking },
  KvTxnHeartBeat: {
    admit: (request, tenant, name) =>
      txnKeys(request.adviseLockTtl > lockTtlMax ? { ...request, adviseLockTtl: lockTtlMax } : request, tenant, name),
  },
  KvPessimisticRollback: { admit: txnKeys },
  KvCheckTxnStatus: {
    admit: txnKeys,
    show: (status, tenant) => ({ ...status, lock: status.lock && shownLock(tenant, status.lock) }),
  },
  KvCheckSecondaryLocks: {
    admit: txnKeys,
    show: (found, tenant) => ({ ...found, locks: found.locks.map(lock => shownLock(tenant, lock)) }),
  },
  KvCommit: { admit: txnKeys },
  KvCleanup: { admit: txnKeys },
  KvBatchRollback: { admit: txnKeys },
  KvScanLock: {
    admit: txnRange,
    show: (page, tenant) => ({ ...page, locks: page.locks.map(lock => shownLock(tenant, lock)) }),
  },
  KvResolveLock: { admit: txnKeys },
  KvBufferGet: { admit: txnKeys },
  KvCheckReads: {
    admit: (request, tenant, name) => boundsRefusal(request.bounds, tenant) ?? txnKeys(request, tenant, name),
  },
  KvWatch: {
    admit: txnRange,
    show: (poll, tenant) => ({
      ...poll,
      heldBy: poll.heldBy && shownLock(tenant, poll.heldBy),
      alsoHeldBy: poll.alsoHeldBy?.map(lock => shownLock(tenant, lock)),
    }),
  },
  // The handler refuses bounds outside the keyspace.
  Query: { admit: (request, tenant) => tenant.lacks(request.keyspace, 'read-only') ?? request },
  ListLockWaits: {
    admit: any,
    show: ({ queues }, tenant) => ({ queues: queues.filter(({ key }) => tenant.sees(key)) }),
  },
  // client-go polls this for all keys. Any other foreign range gets the same response, or it could be used to find region boundaries.
  GetSafeTs: {
    admit: ({ start, end }, tenant) => {
      const range = tenant.range(start, end)
      return typeof range === 'string' ? { start: emptyBytes, end: emptyBytes } : range
    },
  },
  ListPeers: {
    admit: any,
    show: ({ peers, ...rest }, tenant) => ({
      ...rest,
      peers: peers.flatMap(peer => {
        const region = tenant.region(peer.region)
        return region === undefined ? [] : [{ ...peer, region }]
      }),
    }),
  },

  GetRegion: { admit: (request, tenant) => (tenant.spaceAt(request.key) ? request : outside), show: shownRoute },
  GetPreviousRegion: {
    admit: (request, tenant) => (tenant.spaceBefore(request.key) ? request : outside),
    show: shownRoute,
  },
  GetRegionById: { admit: any, show: shownRoute },
  ScanRegions: {
    admit: rangeOf(),
    show: ({ routes, heardStoreIds, heardMsAgo }, tenant) => {
      const regions = routes.map(({ region }) => tenant.region(region))
      const isShown = (_item: unknown, at: number): boolean => regions[at] !== undefined
      return {
        routes: routes.map((route, at) => ({ ...route, region: regions[at]! })).filter(isShown),
        heardStoreIds: heardStoreIds.filter(isShown),
        heardMsAgo: heardMsAgo.filter(isShown),
      }
    },
  },
  // A name that it has no grant for looks like one that does not exist.
  ListKeyspaces: {
    admit: request => (request.name === undefined ? 'it may only look a keyspace up by its name' : request),
    show: ({ keyspaces }, tenant) => ({
      keyspaces: keyspaces.filter(({ id }) => tenant.keyspaces.has(id)),
      nextId: undefined,
    }),
  },
  GetHistory: { admit: (request, tenant) => (tenant.keyspaces.has(request.keyspace) ? request : outside) },
  GetMembers: { admit: any },
  IsBootstrapped: { admit: any },
  GetStores: { admit: any },
  Tso: { admit: any },
  Ping: { admit: any },
  GetGcStatus: { admit: any, show: shownGc },
  // PD limits the age of the barrier, whichever protocol sets it (tenancy/pd/tenant-gc.ts).
  SetGcBarrier: { admit: any, show: shownGc },

  // These return records as they are stored, with whatever keys a lock names.
  KvInspect: 'refused',
  RawExport: 'refused',
  // Every region costs the whole cluster memory and heartbeats. Stores split a tenant's regions by size and load.
  SplitRegion: 'refused',
  ScatterRegions: 'refused',
  // These describe the whole cluster.
  SurveyLocks: 'refused',
  SurveyKeyspaces: 'refused',
  StoreVitals: 'refused',
  ListSubscriptions: 'refused',
  GetHealth: 'refused',
  GetScheduling: 'refused',
  GetOperators: 'refused',
  Explain: 'refused',
  GetHotRegions: 'refused',
  GetPlacement: 'refused',
  CheckPlacement: 'refused',
  GetEvents: 'refused',
}

type Respond<N extends RpcName> = (result: RpcResult<N>) => void

/** Runs a tenant's request under its rule. @param run  gets the request if it is admitted */
export function serveTenant<N extends RpcName>(
  identity: Identity,
  name: N,
  request: Requests[N],
  respond: Respond<N>,
  run: (request: Requests[N], respond: Respond<N>) => void,
): void {
  const tenant = identity.tenant!
  const rule = (tenantRules as Partial<Record<RpcName, unknown>>)[name] as Rule<N> | 'refused' | undefined
  if (rule === undefined || rule === 'refused' || tenant.keyspaces.size === 0)
    return respond(err({ kind: 'PermissionDenied', reason: identity.tenantDenial(name) }))
  const admitted = rule.admit(request, tenant, name)
  if (typeof admitted === 'string')
    return respond(err({ kind: 'PermissionDenied', reason: identity.tenantDenial(name, admitted) }))
  run(admitted, result => {
    if (!result.ok) return respond(err(shownError(tenant, result.error)))
    const shown = rule.show?.(result.value, tenant) ?? result.value
    const { errors = [] } = shown as { readonly errors?: readonly KeyError[] }
    respond(ok(errors.length === 0 ? shown : { ...shown, errors: errors.map(error => shownKeyError(tenant, error)) }))
  })
}
