/**
 * Every request field of the .proto files is honoured, refused, or listed here as harmless. The test changes one field at a time and
 * sends the request to the real gRPC servers, behind which a store and a PD only record what they are asked. A field that changes
 * neither those calls nor the response is ignored.
 */
import { once } from 'node:events'
import { createServer, type AddressInfo } from 'node:net'
import { inspect } from 'node:util'
import protobuf from 'protobufjs/light.js'
import t from 'tap'
import { defaultKeyspace } from '../../src/meta/keyspaces.js'
import { Registry } from '../../src/meta/registry.js'
import type { KarstClient } from '../../src/client/client.js'
import type { Env } from '../../src/common/env.js'
import { storeId } from '../../src/common/ids.js'
import { ok } from '../../src/common/result.js'
import { PackedRows } from '../../src/common/encoding/rows.js'
import { V1Keys } from '../../src/gateway/keys/v1-keys.js'
import { definitions } from '../../src/kvproto/generated/definitions.js'
import { Op } from '../../src/kvproto/generated/kvrpcpb.js'
import type { GrpcServer } from '../../src/gateway/grpc/grpc-server.js'
import { pdServices } from '../../src/gateway/pd/pd-services.js'
import { codecOf, methodsOf, type Sent } from '../../src/kvproto/proto-codec.js'
import { storeServices } from '../../src/gateway/kv/store-services.js'
import {
  EtcdError,
  putOp,
  type EtcdCommand,
  type EtcdMember,
  type EtcdOutcome,
  type TxnRequest,
} from '../../src/pd/api.js'
import { EtcdState } from '../../src/pd/core/etcd/etcd-state.js'
import { checkTxn } from '../../src/pd/core/etcd/request-checks.js'
import type { RpcChannel, RpcHandlers } from '../../src/transport/api.js'
import { GrpcClient } from './grpc-client.js'

/** Why no result depends on the field, and the fields for which that holds. */
const harmless: Readonly<Record<string, string>> = {
  'tracing, statistics and accounting': `Context.recordTimeStat Context.recordScanStat Context.taskId
    Context.traceContext Context.requestSource Context.resourceControlContext Context.requestOrigin Context.sourceStmt Context.traceId
    Context.traceControlFlags RequestHeader.senderId RequestHeader.callerId RequestHeader.callerComponent
    BatchCommandsRequest.clientSendTimeNs CommitRequest.commitRole CommitRequest.primaryKey CommitRequest.useAsyncCommit`,
  'a hint for a cache': 'BroadcastTxnStatusRequest.txnStatus',
  'every write is synced': 'Context.syncLog',
  'allows a shortcut that karst does not take': `Context.appliedIndex Context.busyThresholdMs
    ResolveLockRequest.isAsync ScatterRegionRequest.skipStoreLimit`,
  'the kind of write decides what a full disk accepts; the rest gets DiskFull': 'Context.diskFullOpt',
  'the keyspace is the prefix of each key': 'Context.keyspaceName',
  'there are no buckets, as in a TiKV that has them switched off': `Context.bucketsVersion GetRegionRequest.needBuckets
    GetRegionByIDRequest.needBuckets BatchScanRegionsRequest.needBuckets QueryRegionRequest.needBuckets`,
  'ids identify a peer': 'Peer.role Peer.isWitness',
  'every raw write is atomic with compare-and-swap': `RawPutRequest.forCas RawBatchPutRequest.forCas RawDeleteRequest.forCas
    RawBatchDeleteRequest.forCas`,
  'TiKV does not read it either, and uses start_ts + 1': 'FlushRequest.minCommitTs',
  'set only in responses': 'KvPair.error KvPair.commitTs ResponseHeader.error GlobalConfigItem.error',
  'splits and scatters are retried for a fixed time, and the response says how far they got':
    'SplitRegionsRequest.retryLimit SplitAndScatterRegionsRequest.retryLimit ScatterRegionRequest.retryLimit',
  'a region that PD does not know is reported as REGION_NOT_FOUND':
    'ScatterRegionRequest.region ScatterRegionRequest.leader',
  'members always come from the leader': 'MemberListRequest.linearizable',
  "a delay for TiKV's own tests": 'EmptyRequest.delayTime',
}

type Message = Readonly<Record<string, unknown>>
type AnyService = Record<string, { readonly request: unknown; readonly response: unknown }>

const root = protobuf.Root.fromJSON(definitions as protobuf.INamespace)
root.resolveAll()
const none = new Uint8Array()
const txnKey = (name: string): Buffer => Buffer.from(`x\0\0\0${name}`)
const rawKey = (name: string): Buffer => Buffer.from(`r\0\0\0${name}`)

// —— a store and a PD that record their calls

let calls: unknown[] = []
const env = {
  clock: { monotonicMs: () => 0, wallMs: () => 0 },
  log: () => {},
  defer: (run: () => void) => {
    setImmediate(run)
  },
  setTimer: (_ms: number, run: () => void) => {
    setImmediate(run)
  },
} as unknown as Env

/** Any method can be called. */
const recorder = <T>(fixed: object, answer: (name: string, args: readonly unknown[]) => unknown): T =>
  new Proxy(fixed, {
    get: (target, name: string) =>
      name in target ? (target as Message)[name] : (...args: unknown[]) => answer(name, args),
  }) as T

const regionAt = (startKey: Uint8Array, endKey: Uint8Array = none): object => ({
  regionId: 7 + startKey.length,
  startKey,
  endKey,
  epoch: { confVer: 1, version: 2 },
  peers: [],
})
const noRows = PackedRows.of([])
const handlers = recorder<RpcHandlers>({}, (name, [request, respond]) => {
  calls.push([name, request])
  const rows = PackedRows.of([{ key: txnKey('a'), value: txnKey('value') }])
  const answer = {
    rows,
    errors: [],
    commitTs: name === 'KvGet' ? [] : 0n,
    keysRead: 1,
    values: name === 'KvInspect' ? noRows : [none],
    writes: noRows,
    queues: [],
    statistics: { processedVersions: 1, processedVersionsSize: 1, totalVersions: 1 },
    locked:
      name === 'KvPessimisticLock'
        ? (request as { keys: unknown[] }).keys.map(() => ({ lockedWithConflictTs: 0n }))
        : [],
    locks: [],
    blocked: [],
    index: 1,
    regions: [],
    peers: [{ region: regionAt(none), term: 9 }],
  }
  ;(respond as (result: unknown) => void)(ok(answer))
})

const pdAnswers: Readonly<Record<string, (...args: Uint8Array[]) => unknown>> = {
  tso: () => 100n,
  getMembers: () => [],
  isBootstrapped: () => true,
  getScheduling: () => ({ stores: [] }),
  getStores: () => ['up', 'tombstone'].map((state, at) => ({ storeId: at + 1, state, labels: {}, startedAtWallMs: 0 })),
  getRegion: key => ({ region: regionAt(key!) }),
  getPreviousRegion: () => undefined,
  getRegionById: () => undefined,
  // No region is known at the start of the range.
  scanRegions: start => [{ region: regionAt(Buffer.concat([start!, Buffer.of(0)])) }],
  scatterRegions: () => [],
  getOperators: () => [],
  listKeyspaces: () => ({ keyspaces: Array.from({ length: 20 }, (_, id) => ({ ...defaultKeyspace, id })) }),
  changeKeyspace: () => ({ keyspace: defaultKeyspace }),
}
const barriers = ['backup', 'global:backup'].map(owner => ({ owner, ts: 9n, leftMs: 1_000 }))
const client = {
  pd: recorder({ clusterId: 5n }, (name, args) => {
    if (name !== 'getStores') calls.push([name, args])
    return Promise.resolve((pdAnswers[name] ?? (() => ({ safePoint: 1n, barriers })))(...(args as Uint8Array[])))
  }),
  raw: recorder({ scan: () => ({ toArray: () => Promise.resolve([]) }) }, (name, args) => {
    if (args[0] !== 'doors/pd') calls.push([name, args])
    return Promise.resolve(
      name !== 'get' ? { swapped: true } : typeof args[0] === 'string' ? undefined : new Uint8Array(12),
    )
  }),
} as unknown as KarstClient

/** A real store with two keys and a lease, made anew for each request. Watchers end after the events that it has. */
let etcdState = new EtcdState()
function resetEtcd(): void {
  etcdState = new EtcdState()
  etcdState.apply({ kind: 'import', keys: [], revision: 0n, isLast: true })
  etcdState.apply({ kind: 'grant', id: 1n, ttlSeconds: 5 })
  for (const key of [
    txnKey('a'),
    txnKey('a'),
    Buffer.from('/global/config/a'),
    Buffer.from('resource_group/settings/DEFAULT'),
  ]) {
    etcdState.txn({ compare: [], success: [putOp({ key, value: groupValue, lease: 1n })], failure: [] })
  }
}
const groupValue = codecOf<{ name: string }>('resource_manager.ResourceGroup').encode({ name: 'DEFAULT' })
const applied = (command: EtcdCommand, ...more: unknown[]): Promise<EtcdOutcome> => {
  calls.push([command, ...more])
  const result = etcdState.apply(command)
  return result.ok ? Promise.resolve(result.value) : Promise.reject(new EtcdError(result.error))
}
const etcd = {
  isEnabled: true,
  isClosed: true,
  get state() {
    return etcdState
  },
  status: { clusterId: 5n, memberId: 1, leaderId: 1, term: 1, applied: 1 },
  sync: () => Promise.resolve(),
  leaseLeftMs: () => 0,
  propose: applied,
  txn: async (txn: TxnRequest, isSerializable: boolean) => {
    const mistake = checkTxn(txn)
    if (mistake !== undefined) throw new EtcdError(mistake)
    return (await applied({ kind: 'txn', txn }, isSerializable)).txn
  },
  subscribe: (listener: () => void) => {
    const timer = setTimeout(listener, 0)
    return () => {
      clearTimeout(timer)
    }
  },
} as unknown as EtcdMember

async function listen(server: GrpcServer): Promise<string> {
  const listener = createServer(socket => {
    server.accept(socket)
  })
  await new Promise<void>(resolve => {
    listener.listen(0, '127.0.0.1', resolve)
  })
  t.teardown(() => {
    server.close()
    listener.close()
  })
  return `127.0.0.1:${(listener.address() as AddressInfo).port}`
}

const storeWith = (v1Keys: V1Keys | undefined): Promise<string> =>
  listen(
    storeServices({
      env,
      handlers,
      v1Keys,
      storeId: () => storeId(1),
      clusterId: () => 5n,
      destroyRange: (...range) => Promise.resolve(void calls.push(range)),
    }),
  )
const storeV2 = await storeWith(undefined)
const storeV1 = await storeWith(new V1Keys('1'))
const pd = await listen(
  pdServices({
    env,
    client,
    channel: () => ({}) as RpcChannel,
    etcd,
    registry: { registry: new Registry(), onRegistryChange: () => () => undefined },
    name: 'pd',
    memberId: () => 1,
    url: () => '',
  }).server,
)

// —— requests

const context = {
  regionId: 7n,
  regionEpoch: { confVer: 1n, version: 2n },
  peer: { id: 8n, storeId: 1n },
  apiVersion: 2,
}

/** Where a field's name has another meaning. */
const special: Readonly<Record<string, Message>> = {
  LeaseGrant: { ID: 2n },
  Compact: { revision: 2n },
  LeaseTimeToLive: { keys: false },
  WatchGlobalConfig: { revision: 4n },
  AcquireTokenBuckets: { requests: [{ ruItems: { items: [{}] } }] },
}

/** A valid request: each of these fields is set in every message that has it. */
function usual(method: string, apiVersion: number): Message {
  const key = method.startsWith('Raw') ? rawKey : txnKey
  const range = { startKey: key('a'), endKey: key('y') }
  const mutation = { op: method === 'KvPessimisticLock' ? Op.PessimisticLock : Op.Put, key: key('a') }
  const operation = { requestPut: { key: key('a') } }
  return {
    context: { ...context, apiVersion },
    header: { clusterId: 5n },
    key: key('a'),
    keys: [key('a')],
    primaryLock: key('a'),
    primaryKey: key('a'),
    ...range,
    ranges: [range],
    keyRange: range,
    mutations: [mutation, { ...mutation, key: key('b') }],
    pairs: [{ key: key('a') }],
    limit: ['Range', 'Get'].includes(method) ? 0n : 5,
    eachLimit: 5,
    startVersion: 3n,
    startTs: 3n,
    forUpdateTs: 3n,
    useAsyncCommit: true,
    pessimisticActions: [0, 0],
    forUpdateTsConstraints: [{ index: 0, expectedForUpdateTs: 3n }],
    splitKeys: [key('m')],
    count: 1,
    storeId: 1n,
    regionId: 7n,
    TTL: 5n,
    timestamp: 5n,
    serviceId: Buffer.from('backup'),
    name: 'DEFAULT',
    requests: [{ Empty: { testId: 1n } }],
    requestIds: [1n],
    ID: 1n,
    startRevision: 2n,
    resourceGroupName: 'DEFAULT',
    compare: [{ key: key('a') }],
    success: [operation],
    failure: [operation],
    target: 1n,
    barrierId: 'backup',
    ttlSeconds: 5n,
    keyspaceScope: { keyspaceId: 0xffff_ffff },
    changes: [{ name: 'a' }],
    names: ['a'],
    ...(method.endsWith('ResourceGroup') && {
      group: { name: 'DEFAULT', mode: 1, ruSettings: { ru: { settings: {} } }, ruStats: {}, backgroundSettings: {} },
    }),
    ...special[method],
  }
}

/** A second request, for fields that count only in place of others. */
const alternatives: Readonly<Record<string, Message>> = {
  KvResolveLock: { startVersion: 0n, keys: [], txnInfos: [{ txn: 3n }] },
  // A service safe point of 0 is set at 1, so those two do not differ.
  UpdateServiceGCSafePoint: { safePoint: 5n },
  Watch: { rangeEnd: txnKey('a') },
}

/** Other values for a field. */
function variants(field: protobuf.Field, value: unknown): readonly unknown[] {
  switch (field.type) {
    case 'bool':
      return [value !== true]
    case 'string':
      return ['other']
    case 'bytes':
      return [Buffer.concat([(value as Buffer | undefined) ?? txnKey('m'), Buffer.from('z')])]
    case 'uint64':
    case 'int64':
      return [((value as bigint | undefined) ?? 0n) + 1n]
    default:
      return field.resolvedType instanceof protobuf.Type ? [{}] : [((value as number | undefined) ?? 0) + 1, 2]
  }
}

/** Their fields belong to the unary methods, or are not read at all. */
const isOpaque = (field: protobuf.Field): boolean =>
  field.parent!.name === 'BatchedRequest'
    ? field.name !== 'Empty'
    : field.name === 'error' || field.name === 'requestTxn'

/** Meta storage has messages with the same names as those of TiKV and etcd. */
const nameOf = (type: protobuf.Type): string =>
  type.parent!.name === 'meta_storagepb' ? `meta.${type.name}` : type.name

/** Each field at any depth, with the message after a change to it. */
function* changes(type: protobuf.Type, message: Message): Generator<readonly [field: string, changed: Message]> {
  for (const field of type.fieldsArray) {
    const all = message[field.name]
    const value = field.repeated ? (all as readonly unknown[] | undefined)?.[0] : all
    const put = (one: unknown): Message => ({
      ...message,
      [field.name]: field.repeated ? [one, ...((all as readonly unknown[] | undefined)?.slice(1) ?? [])] : one,
    })
    if (field.resolvedType instanceof protobuf.Type && !isOpaque(field)) {
      // Without the enclosing message, its mere presence would count as an effect of each field.
      if (value === undefined) for (const [name] of changes(field.resolvedType, {})) yield [name, message]
      else for (const [name, inner] of changes(field.resolvedType, value as Message)) yield [name, put(inner)]
    } else if (type.name !== 'BatchedRequest') {
      for (const one of variants(field, value)) yield [`${nameOf(type)}.${field.name}`, put(one)]
    }
  }
}

const clients = new Map<string, GrpcClient<AnyService>>()
t.teardown(() => {
  for (const one of clients.values()) one.close()
})

async function send(address: string, service: string, method: string, request: Message): Promise<unknown> {
  const grpc = clients.get(address + service) ?? new GrpcClient<AnyService>(address, service)
  clients.set(address + service, grpc)
  calls = []
  resetEtcd()
  const codecs = methodsOf(service).find(({ name }) => name === method)!
  try {
    if (!codecs.isStream) return await grpc.call(method, request as Sent<unknown>)
    const stream = grpc.stream(method)
    stream.end(codecs.request.encode(request as Sent<unknown>))
    const responses: unknown[] = []
    stream.on('data', (bytes: Buffer) => responses.push(codecs.response.decode(bytes)))
    await once(stream, 'end').catch((error: unknown) => {
      if (!String(error).includes('server stopped')) throw error
    })
    return responses
  } catch (error) {
    return { status: (error as Error).message }
  }
}

const servicesOf = (namespace: protobuf.NamespaceBase): readonly protobuf.Service[] =>
  namespace.nestedArray.flatMap(item =>
    item instanceof protobuf.Service ? [item] : item instanceof protobuf.Namespace ? servicesOf(item) : [],
  )

t.test(
  'a request field has an effect or is listed as harmless, and a harmless one has none in any request',
  async t => {
    const all = new Set<string>()
    const effective = new Set<string>()
    for (const { fullName, methodsArray } of servicesOf(root)) {
      const service = fullName.slice(1)
      for (const { name, resolvedRequestType } of methodsArray) {
        // Its request is a query plan, which a recording store cannot run.
        if (name.includes('Coprocessor')) continue
        // These need a sequence of requests: etcd/members.test.ts and the ingest tests send them.
        if (['etcdserverpb.Watch', 'import_sstpb.ImportSST'].includes(service)) continue
        // A node adds this service, and health/diagnostics.test.ts sends its requests.
        if (service === 'diagnosticspb.Diagnostics') continue
        // This one needs a running task, and logbackup/commands.test.ts sends its requests.
        if (service === 'logbackup.LogBackup') continue
        if (
          resolvedRequestType!.name === 'UnsupportedRequest' ||
          ['cdcpb.ChangeData', 'backup.Backup'].includes(service)
        )
          continue
        // Only API V1 encodes raw and transactional split keys differently.
        const [address, apiVersion] =
          service !== 'tikvpb.Tikv' ? [pd, 2] : name === 'SplitRegion' ? [storeV1, 0] : [storeV2, 2]
        const outcome = async (request: Message): Promise<string> =>
          inspect([await send(address, service, name, request), calls], { depth: null })
        const first = usual(name, apiVersion)
        for (const request of name in alternatives ? [first, { ...first, ...alternatives[name] }] : [first]) {
          const before = await outcome(request)
          if (/status: '|raftEntryTooLarge: \w|abort: '/.test(before))
            t.fail(`${name} accepts the unchanged request`, { before })
          for (const [field, changed] of changes(resolvedRequestType!, request)) {
            all.add(field)
            if (changed !== request && !effective.has(field) && (await outcome(changed)) !== before)
              effective.add(field)
          }
        }
      }
    }
    t.ok(all.size > 250, `${all.size} fields were tried`)
    t.same(
      [...all].filter(field => !effective.has(field)).sort(),
      Object.values(harmless)
        .flatMap(list => list.split(/\s+/))
        .sort(),
    )
  },
)

t.test('what karst does not implement is refused by name, before anything is read or written', async t => {
  const withContext = (more: Message): Message => ({ context: { ...context, ...more } })
  const mutations = (more: Message): Message => ({ mutations: [{ key: txnKey('a'), ...more }], pessimisticActions: [] })
  const refused: readonly (readonly [service: string, method: string, fields: Message, message: RegExp])[] = [
    ...['KvCommit', 'KvBatchRollback', 'KvTxnHeartBeat', 'KvCheckTxnStatus', 'KvResolveLock'].map(
      method => ['tikvpb.Tikv', method, { isTxnFile: true }, /is_txn_file/] as const,
    ),
    ...(
      [
        ['KvResolveLock', { txnInfos: [{ isTxnFile: true }] }, /is_txn_file/],
        ['KvResolveLock', { startVersion: 0n, txnInfos: [{ txn: 3n }] }, /needs a start_version/],
        ['KvPrewrite', { txnFileChunks: [1n] }, /txn_file_chunks/],
        ['KvPrewrite', mutations({ op: Op.SharedLock }), /kind 7/],
        ['KvPrewrite', mutations({ assertion: 3 }), /assertion 3/],
        ['KvPrewrite', { assertionLevel: 3 }, /assertion_level 3/],
        ['KvFlush', { assertionLevel: 3 }, /assertion_level 3/],
        ['KvPrewrite', { pessimisticActions: [1] }, /1 pessimistic_actions for 2 mutations/],
        ['KvPrewrite', { pessimisticActions: [1, 3] }, /pessimistic_actions 3/],
        ['KvPrewrite', { forUpdateTsConstraints: [{ index: 2 }] }, /names mutation 2/],
        ['KvPessimisticLock', mutations({ op: Op.SharedPessimisticLock }), /no shared locks/],
        ['KvPessimisticLock', { force: true }, /force is not supported/],
        ['KvPessimisticLock', { wakeUpMode: 2 }, /wake_up_mode 2/],
        ['KvGet', withContext({ isolationLevel: 3 }), /isolation_level 3/],
        ['KvGet', withContext({ apiVersion: 3 }), /api_version 3/],
        ['KvGet', withContext({ keyspaceIdentity: Buffer.of(8, 1) }), /keyspace_identity/],
        ['RawPut', { ...withContext({ apiVersion: 0 }), key: Buffer.from('rabbit') }, /connect with API version V2/],
        ['RawChecksum', { algorithm: 1 }, /algorithm 1/],
        ['UnsafeDestroyRange', withContext({ clusterId: 6n }), /this is cluster 5, not 6/],
        ['UnsafeDestroyRange', { startKey: txnKey('z') }, /start_key is above end_key/],
        [
          'KvDeleteRange',
          { ...withContext({ apiVersion: 0 }), startKey: Buffer.from('m'), endKey: Buffer.from('u') },
          /end at or before `n`/,
        ],
        ['BatchCommands', { requestIds: [] }, /0 request_ids for 1 requests/],
      ] as const
    ).map(row => ['tikvpb.Tikv', ...row] as const),
    ['pdpb.PD', 'Tso', { dcLocation: 'dc-1' }, /dc_location/],
    ['keyspacepb.Keyspace', 'LoadKeyspace', { namespace: Buffer.of(8, 1) }, /namespaces/],
    ['keyspacepb.Keyspace', 'GetAllKeyspaces', { startKeyspaceIdentity: Buffer.of(8, 1) }, /namespaces/],
    ['etcdserverpb.KV', 'Put', { key: none }, /key is not provided/],
    ['etcdserverpb.KV', 'Range', { sortOrder: 3 }, /invalid sort option/],
    ['etcdserverpb.KV', 'Txn', { compare: [{ key: txnKey('a'), target: 5 }] }, /unknown comparison/],
    ['pdpb.PD', 'AdvanceTxnSafePoint', { keyspaceScope: { keyspaceId: 1 } }, /keyspace 1 has no GC of its own/],
    ['pdpb.PD', 'GetGCState', { keyspaceScope: { keyspaceIdentity: Buffer.of(8, 1) } }, /keyspace_identity/],
    ['pdpb.PD', 'StoreGlobalConfig', { changes: [{ kind: 2 }] }, /kind 2/],
    ['grpc.health.v1.Health', 'Check', { service: 'other' }, /NOT_FOUND/],
  ]
  for (const [service, method, fields, message] of refused) {
    const response = await send(service === 'tikvpb.Tikv' ? storeV2 : pd, service, method, {
      ...usual(method, 2),
      ...fields,
    })
    t.match(inspect(response, { depth: null }), message, `${method}: ${message.source}`)
    t.same(calls, [])
  }
})

t.test('a raw client without API V2 may write the keyspace prefix itself, as in release 290b2f5', async t => {
  const key = Buffer.from('r\0\0\0key')
  await send(storeV2, 'tikvpb.Tikv', 'RawPut', { ...usual('RawPut', 2), context: { ...context, apiVersion: 0 }, key })
  t.match(calls, [['RawPut', { key }]])
})

t.test('a prewrite may have more pessimistic actions than mutations, as those of client-rust do', async t => {
  await send(storeV2, 'tikvpb.Tikv', 'KvPrewrite', { ...usual('KvPrewrite', 2), pessimisticActions: [1, 1, 1] })
  const checked = { pessimisticAction: 'DoPessimisticCheck' }
  t.match(calls, [['KvPrewrite', { mutations: [checked, checked] }]])
})

t.test('a request is stale when the region is two terms ahead of it', async t => {
  const get = (term: bigint): Promise<unknown> =>
    send(storeV2, 'tikvpb.Tikv', 'KvGet', { ...usual('KvGet', 2), context: { ...context, term } })
  t.match(await get(7n), { regionError: { message: 'StaleCommand' } })
  for (const term of [8n, 9n, 10n]) t.match(await get(term), { value: txnKey('value') })
})

t.test('ResolveLock reads txn_infos only without a start_version', async t => {
  await send(storeV2, 'tikvpb.Tikv', 'KvResolveLock', {
    ...usual('KvResolveLock', 2),
    commitVersion: 4n,
    txnInfos: [{ txn: 8n }],
  })
  t.match(calls, [['KvResolveLock', { fates: [{ startTs: 3n, commitTs: 4n }] }]])
})
