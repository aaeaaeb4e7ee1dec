/** Walks the three tables with a tenant's certificate. Everything of the other application contains `marker`, which no response may. */
import { once } from 'node:events'
import type { IncomingMessage } from 'node:http'
import { connect, type ClientHttp2Session, type IncomingHttpHeaders } from 'node:http2'
import { Agent, request as httpsRequest } from 'node:https'
import { text as bodyOf } from 'node:stream/consumers'
import t, { type Test } from 'tap'
import { emptyBytes, utf8 } from '../../src/common/encoding/bytes.js'
import { encodeBytes } from '../../src/common/encoding/memcomparable.js'
import { PackedKeys } from '../../src/common/encoding/packed-keys.js'
import { PackedRows } from '../../src/common/encoding/rows.js'
import type { Ts } from '../../src/common/ids.js'
import type { KeyMode } from '../../src/common/tenant.js'
import { Status } from '../../src/gateway/grpc/call.js'
import { methodRows, type NamedMethod } from '../../src/gateway/methods.js'
import { savedSafePointKey } from '../../src/gateway/pd/pd-safe-points.js'
import { tenantRuleAt } from '../../src/gateway/tenant-rules.js'
import { APIVersion } from '../../src/kvproto/generated/kvrpcpb.js'
import { methodsOf, type Sent } from '../../src/kvproto/proto-codec.js'
import { pageRoutes, pdPrefix, pdRoutes } from '../../src/http/routes.js'
import { tenantRoutes } from '../../src/http/tenant-routes.js'
import { patienceMs, waitFor } from '../../src/verify/waiting.js'
import type { RegionRoute, Requests, RpcName } from '../../src/wire/messages.js'
import { requestRows, type NamedRow } from '../../src/wire/requests.js'
import { tenantRules } from '../../src/wire/tenant-rules.js'
import { framed } from '../gateway/raw-grpc.js'
import { useSteadyClock } from '../steady-clock.js'
import { requests as samples } from '../wire/samples.js'
import { grpc, http, pemOf } from '../security/kit.js'
import { above, below, contextOf, keyOf, own, prewriteOf, startTenantCluster } from './tenant-kit.js'

useSteadyClock()

/** Short enough to stay in one piece in an engine key. */
const marker = 'ZQXJ'
const { ca, cluster, node, tls, admin, routeOf, call, send, split } = await startTenantCluster(t)
const store = cluster.stores[0]!
const pdAddress = cluster.pdAddresses[0]!
const pdGrpc = cluster.pdGrpcAddresses[0]!

for (const keyspace of [below, own, above]) {
  const client = cluster.client({ keyspace, timeoutMs: patienceMs })
  const text = keyspace === own ? 'a' : marker
  await client.raw.put(text, text)
  await client.transact(txn => {
    txn.put(text, text)
  })
  // The regions of the tenant begin and end at keys of the other application.
  if (keyspace !== own)
    for (const mode of ['raw', 'txn'] as const) await split(keyOf(mode, keyspace, `${marker}-split`))
}
const lockedAt = await admin.pd.tso(1)
const foreignPrimary = keyOf('txn', above, `${marker}-lock`)
const spanning = keyOf('txn', own, 'b')
for (const key of [foreignPrimary, spanning])
  await send(admin, key, 'KvPrewrite', prewriteOf(key, foreignPrimary, lockedAt))
await admin.pd.setGcBarrier({ owner: marker, ts: lockedAt, ttlMs: 600_000, reason: marker })
await grpc(node, pdGrpc, 'etcdserverpb.KV/Put', { key: utf8(`/${marker}`), value: utf8(marker) })
const readerTls = await ca.issue('tenant-reader')
await admin.pd.setGrants([
  { name: 'tenant', keyspace: own, access: 'read-write' },
  { name: 'tenant-reader', keyspace: own, access: 'read-only' },
])
const tenant = cluster.connection({ tls })
const reader = cluster.connection({ tls: readerTls })

function textOf(value: unknown): string {
  if (value instanceof Uint8Array) return Buffer.from(value).toString('latin1')
  return typeof value === 'object' && value !== null ? Object.values(value).map(textOf).join(' ') : String(value)
}
const leaks = (text: string): boolean =>
  text.includes(marker) || text.toLowerCase().includes(Buffer.from(marker).toString('hex'))

/** Collects the wrong outcomes of a walk. One assertion for each of its thousand requests would cost more than the requests. */
class Outcomes {
  readonly wrong: string[] = []
  count = 0

  check(isRight: boolean, what: string, response = ''): void {
    this.count++
    if (!isRight || leaks(response))
      this.wrong.push(`${what}${isRight ? ' leaks' : ''}: ${JSON.stringify(response.slice(0, 300))}`)
  }

  assert(t: Test, rows: number): void {
    t.same(this.wrong, [])
    t.ok(this.count > rows)
  }
}

/** `misrouted`: its own keys, in a request to the other's region. `stale`: to its own region, with an old epoch. */
const aims = ['own', 'other', 'across', 'misrouted', 'stale'] as const
type Aim = (typeof aims)[number]

interface Target {
  readonly keyspace: number
  /** The key of a request with one, and the start of a range. */
  readonly first: Uint8Array
  /** The second key of a list, the primary, and the end of a range. */
  readonly last: Uint8Array
  readonly route: RegionRoute
  readonly now: Ts
}

async function targetOf(mode: KeyMode, aim: Aim): Promise<Target> {
  const first = aim === 'other' ? keyOf(mode, above, 'A') : keyOf(mode, own, 'a')
  const last = aim === 'other' || aim === 'across' ? keyOf(mode, above, 'z') : keyOf(mode, own, 'b')
  const found = await routeOf(aim === 'misrouted' ? keyOf(mode, above, 'z') : first)
  const route = aim === 'stale' ? { ...found, region: { ...found.region, epoch: { confVer: 1, version: 1 } } } : found
  return { keyspace: aim === 'other' ? above : own, first, last, route, now: await admin.pd.tso(1) }
}

/** The rows whose requests hold a single key or keyspace, and so cannot cross the boundary. */
const hasOneKey = (keys: object): boolean => {
  const fields = Object.keys(keys).filter(field => !['at', 'data', 'tasks'].includes(field))
  return fields.length === 1 && !fields[0]!.endsWith('s')
}

function requestOf({ name, keys }: NamedRow, { keyspace, first, last, route, now }: Target): Requests[RpcName] {
  const sample = samples[name][0]!
  const at = {
    ts: now,
    isolation: 'SI',
    resolvedLocks: [],
    committedLocks: [],
    isReplicaRead: false,
    isIssued: true,
    needCommitTs: false,
  }
  const prewrite = prewriteOf(first, last, now)
  const both = [first, last]
  const fields: Record<string, unknown> = {
    ...prewrite,
    ...{ context: contextOf(route), regionId: route.region.regionId, at, keyspace, obtainsTs: false, waitMs: 0 },
    ...{ lockTs: now, callerStartTs: now, currentTs: now, maxTs: now, commitTs: now, after: now, wanted: 0n, ts: now },
    ...{
      rowsMax: 100,
      locksMax: 100,
      limit: 100,
      count: 1,
      ttlMs: 1_000,
      ttlSeconds: 0,
      lockTtl: 1n,
      afterKey: emptyBytes,
    },
    ...{
      fates: [{ startTs: now, commitTs: 0n }],
      generation: name === 'KvFlush' ? 1n : 0n,
      isReverse: false,
      reverse: false,
    },
    key: keys['key' as never] === 'engineKey' ? encodeBytes(first) : first,
    keys:
      name === 'RawBatchGet'
        ? PackedKeys.of(both)
        : name === 'KvPessimisticLock'
          ? [{ key: first, shouldNotExist: false }]
          : both,
    pairs: both.map(key => ({ key, value: utf8('v'), ttlSeconds: 0 })),
    start: keys['start' as never] === 'start' ? first : encodeBytes(first),
    end: keys['end' as never] === 'end' ? last : encodeBytes(last),
    bounds: name === 'Query' || name === 'KvCheckReads' ? both.map(key => encodeBytes(key)) : [],
    ...(name === 'KvCheckReads' && { keys: [], readTs: now }),
    rows: PackedRows.of([]),
  }
  const request = Object.entries(sample).map(([field, value]) => [field, field in fields ? fields[field] : value])
  return Object.fromEntries(request) as Requests[RpcName]
}

/** The requests without keys, and those that replace a foreign range instead of refusing it. */
const takesAnyKey = (name: string, keys: object): boolean =>
  Object.keys(keys).length === 0 || ['GetSafeTs', 'GetStoreSafeTS', 'BroadcastTxnStatus'].includes(name)

t.test("karst's protocol", async t => {
  const outcomes = new Outcomes()
  for (const row of requestRows) {
    const { name, role, keys, server } = row
    const rule = (tenantRules as Partial<Record<RpcName, unknown>>)[name]
    outcomes.check((rule === undefined) === (role === 'admin'), `${name} has a rule unless it needs admin`)
    const addresses = new Set(server.map(one => (one.startsWith('store') ? store.address : pdAddress)))
    for (const address of addresses) {
      if (rule === undefined || rule === 'refused') {
        const result = await call(tenant, address, name, samples[name][0]!)
        outcomes.check(!result.ok && result.error.kind === 'PermissionDenied', name, textOf(result))
        continue
      }
      const mode = name.startsWith('Raw') ? 'raw' : 'txn'
      for (const aim of aims) {
        if (aim === 'across' && hasOneKey(keys)) continue
        const result = await waitFor(`${name} at its region`, patienceMs, async () => {
          const one = await call(tenant, address, name, requestOf(row, await targetOf(mode, aim)))
          outcomes.check(true, `${name} ${aim}`, textOf(one))
          return aim === 'own' && !one.ok && /EpochNotMatch|NotLeader|Busy|NotSynced/.test(one.error.kind)
            ? undefined
            : one
        })
        const outcome = result.ok ? 'ok' : result.error.kind
        const what = `${name} ${aim}`
        const text = textOf(result)
        if (aim === 'misrouted' || aim === 'stale') outcomes.check(outcome !== 'PermissionDenied', what, text)
        // The sample's plan is not valid. Its handler refuses bounds in another keyspace too.
        else if (name === 'Query' && aim !== 'other')
          outcomes.check(text.includes(aim === 'own' ? 'plan' : 'outside'), what, text)
        else
          outcomes.check(outcome === (aim === 'own' || takesAnyKey(name, keys) ? 'ok' : 'PermissionDenied'), what, text)
      }
      const read = await call(reader, address, name, requestOf(row, await targetOf(mode, 'own')))
      const isDenied = !read.ok && read.error.kind === 'PermissionDenied'
      outcomes.check(isDenied === (role === 'read-write'), `${name} with a read-only grant`, textOf(read))
    }
  }
  outcomes.assert(t, requestRows.length)
})

function messageOf(
  { name, keys, server }: NamedMethod,
  { keyspace, first, last, route, now }: Target,
  aim: Aim,
): { readonly context: object } {
  const { region, leader } = route
  const isEncoded = server === 'pd' || name.startsWith('EventFeed')
  const [start, end] = isEncoded ? [encodeBytes(first), encodeBytes(last)] : [first, last]
  const range = { startKey: start, endKey: end, start, end }
  const regionEpoch = { confVer: BigInt(region.epoch.confVer), version: BigInt(region.epoch.version) }
  const place = { regionId: BigInt(region.regionId), regionEpoch }
  const peer = { id: BigInt(leader!.peerId), storeId: BigInt(leader!.storeId) }
  const pairs = [start, end].map(key => ({ key, value: utf8('v') }))
  return {
    context: { ...place, peer, apiVersion: APIVersion.V2, keyspaceId: keyspace },
    ...{ ...place, ...range, ranges: [range], keyRange: range, ids: [place.regionId], requestId: 1n },
    ...{
      key: start,
      regionKey: start,
      keys: [start, end],
      splitKeys: [end],
      pairs,
      mutations: pairs,
      value: utf8('v'),
    },
    ...{ primaryLock: hasOneKey(keys) ? start : end, primaryKey: hasOneKey(keys) ? start : end, lockTtl: 1n },
    ...{
      version: now,
      startVersion: now,
      startTs: now,
      lockTs: now,
      maxVersion: now,
      checkpointTs: now,
      barrierTs: now,
    },
    ...{
      safePoint: now,
      limit: 100,
      eachLimit: 100,
      count: 1,
      generation: 1n,
      TTL: 1n,
      ttlSeconds: 1n,
      storeId: peer.storeId,
    },
    ...{
      serviceId: utf8('mine'),
      barrierId: 'mine',
      ...(name === 'KvPessimisticLock' && { forUpdateTs: now, waitTimeout: -1n }),
    },
    ...(name === 'Range' && { key: utf8(aim === 'other' || aim === 'across' ? '/' : savedSafePointKey), limit: 0n }),
    ...(name === 'Range' && aim === 'across' && { rangeEnd: utf8('0') }),
  }
}

/** @returns the status and the first message of a call, as text */
async function exchange(
  session: ClientHttp2Session,
  { service, name, path }: NamedMethod,
  message: object,
): Promise<string> {
  const method = methodsOf(service).find(one => one.name === name)!
  const stream = session.request({ ':method': 'POST', ':path': path, 'content-type': 'application/grpc' })
  stream.write(framed(method.request.encode(message as Sent<unknown>)))
  if (method.kind !== 'bidiStream') stream.end()
  try {
    return await new Promise((resolve, reject) => {
      let received = Buffer.alloc(0)
      const onStatus = ({ 'grpc-status': code, 'grpc-message': text = '' }: IncomingHttpHeaders): void => {
        if (code !== undefined) resolve(`status ${String(code)} ${decodeURI(String(text))}`)
      }
      stream.on('response', onStatus).on('trailers', onStatus).on('error', reject)
      stream.on('data', (chunk: Buffer) => {
        received = Buffer.concat([received, chunk])
        if (received.length >= 5 && received.length >= 5 + received.readUInt32BE(1))
          resolve(received.toString('latin1'))
      })
    })
  } finally {
    stream.close()
  }
}

t.test('gRPC', async t => {
  const addresses = [store.grpcAddress, pdGrpc, store.standardGrpcAddress, pdAddress]
  const sessions = addresses.map(address => connect(`https://${address}`, pemOf(tls)))
  t.teardown(() => {
    for (const session of sessions) session.destroy()
  })
  await Promise.all(sessions.map(session => once(session, 'connect')))
  const batchCommands = methodRows.find(({ name }) => name === 'BatchCommands')!
  const isDenied = (text: string): boolean => text.includes('permission denied')
  const outcomes = new Outcomes()
  for (const row of methodRows) {
    const { name, path, role, keys, batch } = row
    const rule = tenantRuleAt(path)
    outcomes.check((rule === undefined) === (role === 'admin'), `${path} has a rule unless it needs admin`)
    if (row === batchCommands) continue
    const [session, v1Session] = row.server === 'pd' ? [sessions[1]!, sessions[3]!] : [sessions[0]!, sessions[2]!]
    const isRefused = rule === undefined || rule === 'refused'
    const mode = name.startsWith('Raw') ? 'raw' : 'txn'
    for (const aim of isRefused ? (['own'] as const) : aims) {
      if (aim === 'across' && (hasOneKey(keys) || name === 'Coprocessor')) continue
      const message = isRefused ? {} : messageOf(row, await targetOf(mode, aim), aim)
      const texts = [await exchange(session, row, message)]
      if (typeof batch === 'string')
        texts.push(await exchange(session, batchCommands, { requests: [{ [batch]: message }], requestIds: [1n] }))
      const hasKeys = !takesAnyKey(name, keys) && Object.values(keys).some(use => use !== 'noKey' && use !== 'keyspace')
      const isOther = aim === 'other' || aim === 'across'
      for (const text of texts) {
        // A lock scan first looks its region up, and a tenant finds none of the other's.
        const isStopped =
          isDenied(text) || (name === 'KvScanLock' && aim === 'other' && text.includes('RegionNotFound'))
        const isRight = isStopped === (isRefused || name === 'SplitRegion' || (isOther && hasKeys))
        outcomes.check(isRight && !text.startsWith(`status ${Status.INTERNAL} `), `${path} ${aim}`, text)
      }
    }
    if (isRefused) continue
    // The V1 view has no keyspaces, so a tenant gets no key and no region there.
    const inV2 = messageOf(row, await targetOf(mode, 'own'), 'own')
    const text = await exchange(v1Session, row, { ...inV2, context: { ...inV2.context, apiVersion: APIVersion.V1 } })
    const isStopped = isDenied(text) || /RegionNotFound|TTL/.test(text)
    outcomes.check(isStopped || !/Region|^Raw|^Kv|^Coprocessor|^EventFeed/.test(name), `${path} in the V1 view`, text)
  }
  outcomes.assert(t, methodRows.length)
})

t.test('HTTP', async t => {
  const rules = tenantRoutes as Partial<Record<string, boolean>>
  const places = [
    ...pageRoutes.map(route => ({ route, prefix: '', addresses: [store.statusAddress, pdAddress] })),
    ...pdRoutes.map(route => ({ route, prefix: pdPrefix, addresses: [pdAddress] })),
  ]
  const agent = new Agent({ ...pemOf(tls), keepAlive: true })
  t.teardown(() => {
    agent.destroy()
  })
  const outcomes = new Outcomes()
  for (const { route, prefix, addresses } of places) {
    const { name, method, path, role } = route
    outcomes.check((rules[name] === undefined) === (role === 'admin'), `${name} has a rule unless it needs admin`)
    for (const address of addresses) {
      const sent = httpsRequest(`https://${address}${prefix}${path.replace(/\{\w+\}/g, '1')}`, { method, agent })
      const [response] = (await once(sent.end(), 'response')) as [IncomingMessage]
      outcomes.check(response.statusCode === (rules[name] === true ? 200 : 403), name, await bodyOf(response))
    }
  }
  outcomes.assert(t, places.length)
  t.equal((await http(tls, pdAddress, '/unknown')).status, 403)
})

t.test('the marker is found where it is, and nothing of the other application has changed', async t => {
  t.ok(leaks((await http(node, cluster.pdStatusAddresses[0]!, `${pdPrefix}regions`)).body))
  t.ok(leaks(textOf(await admin.pd.getRegion(encodeBytes(keyOf('raw', own, 'a'))))))
  for (const keyspace of [below, above]) {
    const { raw } = cluster.client({ keyspace, timeoutMs: patienceMs })
    t.same(textOf((await raw.scan({}).toArray()).map(({ key, value }) => [key, value])), `${marker} ${marker}`)
  }
})
