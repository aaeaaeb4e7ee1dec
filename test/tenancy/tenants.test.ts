/** Tenants from grant to withdrawal, and the harm that does not go through another's keys. tenant-tables.test.ts has each request. */
import { subscribe, unsubscribe } from 'node:diagnostics_channel'
import { once } from 'node:events'
import { connect } from 'node:http2'
import t from 'tap'
import { PermissionDeniedError } from '../../src/client/errors.js'
import { grantChange } from '../../src/meta/grants.js'
import { Registry } from '../../src/meta/registry.js'
import { fromUtf8, utf8 } from '../../src/common/encoding/bytes.js'
import { composeTs, physicalOf, type Ts } from '../../src/common/ids.js'
import { spaceOf, tenantLimits } from '../../src/common/tenant.js'
import { Status } from '../../src/gateway/grpc/call.js'
import { APIVersion } from '../../src/kvproto/generated/kvrpcpb.js'
import type * as kvrpcpb from '../../src/kvproto/generated/kvrpcpb.js'
import { methodsOf, type Sent } from '../../src/kvproto/proto-codec.js'
import { startCluster } from '../../src/server/cluster.js'
import { clientTls } from '../../src/client/connect/connection.js'
import { NodeTls } from '../../src/security/node-tls.js'
import { openClientEnv } from '../../src/client/connect/client-env.js'
import { openChannel } from '../../src/transport/outgoing/rpc-channel.js'
import type { ClientRefusal } from '../../src/transport/tls/acceptor.js'
import { patienceMs, waitFor } from '../../src/verify/waiting.js'
import { protocolVersion } from '../../src/wire/messages.js'
import { karst } from '../cli/kit.js'
import { framed } from '../gateway/raw-grpc.js'
import { useSteadyClock } from '../steady-clock.js'
import { grpc, http, pemOf } from '../security/kit.js'
import { noExtras } from '../../src/wire/context.js'
import { contextOf, keyOf, prewriteOf, startTenantCluster } from './tenant-kit.js'

useSteadyClock()

const { ca, cluster, node, admin, routeOf, call, send, locksAt } = await startTenantCluster(t, { stores: 2 })
const hourMs = 3_600_000
const hoursAgo = async (hours: number): Promise<Ts> => composeTs(physicalOf(await admin.pd.tso(1)) - hours * hourMs, 0)
const tlsFlags = ['--ca-path', node.caPath, '--cert-path', node.certPath, '--key-path', node.keyPath]
const run = (args: readonly string[]) => karst([...args, '--pd', cluster.pdAddresses[0]!, ...tlsFlags])

/** Each test has a certificate and a keyspace of its own. */
async function tenantOf(keyspace: number) {
  const name = `app-${keyspace}`
  const tls = await ca.issue(name)
  await admin.pd.setGrants([{ name, keyspace, access: 'read-write' }])
  const connection = cluster.connection({ tls, keyspace, timeoutMs: patienceMs })
  return { name, tls, connection, client: connection.client }
}

t.test('100 keyspaces share the sockets of one client, within the grants of its certificate', async t => {
  const ids = Array.from({ length: 100 }, (_, at) => 1_000 + at)
  const { name, client } = await tenantOf(ids[0]!)
  await client.raw.put('k', 'cached before the other grants')
  await admin.pd.setGrants(
    ids.map(keyspace => ({ name, keyspace, access: keyspace === 1_099 ? 'read-only' : 'read-write' })),
  )
  let sockets = 0
  const count = (): void => void sockets++
  subscribe('net.client.socket', count)
  t.teardown(() => unsubscribe('net.client.socket', count))
  const own = cluster.client({ tls: await ca.issue(name), keyspace: ids[0]!, timeoutMs: patienceMs })
  for (const id of ids.slice(0, -1)) await (await own.keyspace(id)).raw.put('k', String(id))
  t.ok(sockets > 0 && sockets <= 4, `${sockets} sockets for PD and two stores`)
  t.equal(fromUtf8((await (await client.keyspace(1_050)).raw.get('k'))!), '1050')
  await t.rejects((await own.keyspace(1_099)).raw.put('k', 'v'), PermissionDeniedError)
  await t.rejects((await own.keyspace(1_100)).raw.get('k'), PermissionDeniedError)
  await t.rejects(own.keyspace('DEFAULT'), { message: /keyspace does not exist/ })
  t.equal(fromUtf8((await own.raw.get('k'))!), '1000', 'a refusal in one keyspace leaves the others working')
})

t.test("only an admin can have a request checked against a restore's run", async t => {
  const { connection } = await tenantOf(9)
  const key = keyOf('raw', 9, 'key')
  const route = await routeOf(key)
  const { address } = cluster.stores.find(({ storeId }) => storeId === route.leader!.storeId)!
  const context = { ...contextOf(route), extras: { ...noExtras, restoreRun: 1 } }
  const barrier = { owner: 'mine', ts: await admin.pd.tso(1), reason: '', ttlMs: 1_000, restoreRun: 1 }
  const denied = { error: { kind: 'PermissionDenied', reason: /restoreRun/ } }
  t.match(await call(connection, address, 'RawBatchDelete', { context, keys: [key] }), denied)
  t.match(await call(connection, cluster.pdAddresses[0]!, 'SetGcBarrier', barrier), denied)
  t.match(await call(admin, cluster.pdAddresses[0]!, 'SetGcBarrier', barrier), { error: { reason: /has ended/ } })
})

t.test("karst's client works in its keyspace, and a withdrawal ends its watch and its feed", async t => {
  const { name, tls, client } = await tenantOf(10)
  const changes = client.watch({ prefix: 'k', from: await admin.pd.tso(1) })[Symbol.asyncIterator]()
  await client.raw.put('k', 'raw')
  await client.transact(async txn => {
    await txn.get('k1')
    txn.put('k1', '1')
    txn.put('k2', '2')
  })
  t.match(await changes.next(), { value: { key: utf8('k1') } })
  const keys = async (rows: AsyncIterable<{ readonly key: Uint8Array }>): Promise<string[]> => {
    const found: string[] = []
    for await (const { key } of rows) found.push(fromUtf8(key))
    return found
  }
  t.same([await keys(client.raw.scan({})), await keys(client.raw.reverseScan({}))], [['k'], ['k']])
  t.same(await client.transact(async txn => [await keys(txn.scan({})), await keys(txn.reverseScan({}))]), [
    ['k1', 'k2'],
    ['k2', 'k1'],
  ])
  await t.rejects(cluster.client({ tls, keyspace: 11 }).raw.get('k'), PermissionDeniedError)

  const { region, leader } = await routeOf(keyOf('txn', 10, 'k'))
  const session = connect(
    `https://${cluster.stores.find(one => one.storeId === leader!.storeId)!.grpcAddress}`,
    pemOf(tls),
  )
  const path = '/cdcpb.ChangeData/EventFeed'
  const feed = session
    .on('error', () => {})
    .request({ ':method': 'POST', ':path': path, 'content-type': 'application/grpc' })
  const { start: startKey, end: endKey } = spaceOf('txn', 10)
  const regionEpoch = { version: BigInt(region.epoch.version) }
  const subscription = {
    regionId: BigInt(region.regionId),
    regionEpoch,
    startKey,
    endKey,
    checkpointTs: await admin.pd.tso(1),
  }
  const { request } = methodsOf('cdcpb.ChangeData').find(one => one.path === path)!
  feed.on('error', () => {}).write(framed(request.encode(subscription as Sent<unknown>)))
  await once(feed, 'data')
  const closed = new Promise(resolve => feed.resume().on('close', resolve))

  t.match(await run(['ctl', 'grant', 'add', name, '10', '--read-only']), { code: 0, out: /has read-only access/ })
  await closed
  await waitFor('the narrower grant', patienceMs, () =>
    client.raw.put('k', 'new').then(
      () => t.fail('a read-only grant lets it write'),
      (error: unknown) => (error instanceof PermissionDeniedError ? true : undefined),
    ),
  )
  t.match(await run(['ctl', 'grant']), { out: /app-10 +10 +read-only/ })
  t.match(await run(['ctl', 'grant', 'remove', name]), { code: 0, out: /withdrew/ })
  t.match(await http(tls, cluster.pdAddresses[0]!, '/live'), { status: 401, body: /karst ctl grant/ })
  await cluster.client({ keyspace: 10 }).transact(txn => {
    txn.put('k-late', 'secret')
  })
  const seen: string[] = []
  await t.rejects(async () => {
    for (;;) seen.push(fromUtf8(((await changes.next()).value as { key: Uint8Array }).key))
  }, PermissionDeniedError)
  t.notOk(seen.includes('k-late'))
  t.match(await run(['ctl', 'grant', 'remove', name]), { code: 1, err: /has no grant/ })
})

t.test('a forwarded call keeps its limits', async t => {
  const { tls } = await tenantOf(20)
  for (const keyspace of [20, 21]) {
    await cluster.client({ keyspace, timeoutMs: patienceMs }).raw.put('k', 'v')
    const key = keyOf('raw', keyspace, 'k')
    const response = await waitFor('the leader', patienceMs, async () => {
      const { region, leader } = await routeOf(key)
      const [target, proxy] = [true, false].map(
        is => cluster.stores.find(one => (one.storeId === leader!.storeId) === is)!,
      )
      const regionEpoch = { confVer: BigInt(region.epoch.confVer), version: BigInt(region.epoch.version) }
      const context = {
        regionId: BigInt(region.regionId),
        regionEpoch,
        apiVersion: APIVersion.V2,
        keyspaceId: keyspace,
      }
      const headers = { 'tikv-forwarded-host': target!.grpcAddress, 'karst-forwarded-caller': `admin ${btoa('node')}` }
      const called = await grpc<kvrpcpb.RawGetResponse>(
        tls,
        proxy!.grpcAddress,
        'tikvpb.Tikv/RawGet',
        { context, key },
        headers,
      )
      return called.response.regionError === undefined ? called.response : undefined
    })
    t.match(response.error + fromUtf8(response.value), keyspace === 20 ? /^v$/ : /no grant for keyspace 21/)
  }

  const { env, close } = openClientEnv({ name: 'tunnel', log: () => {}, tls: clientTls(tls) })
  t.teardown(close)
  const [{ address }, { address: forwardTo }] = [cluster.stores[0]!, cluster.stores[1]!]
  const greeting = { protocolVersion, clusterId: 0n, role: 'client', nodeId: 0, forwardedFor: 'admin node' } as const
  for (const hello of [greeting, { ...greeting, forwardTo }]) {
    const channel = openChannel({ env, address, hello: () => hello })
    const lookUp = (keyspace: number) =>
      channel.call('GetRegion', { key: spaceOf('raw', keyspace).start }, { timeoutMs: patienceMs })
    t.match(
      [await lookUp(20), await lookUp(21)],
      [{ result: { ok: true } }, { result: { error: { kind: 'PermissionDenied' } } }],
    )
    channel.close()
  }
})

t.test("a start timestamp of another keyspace's transaction does not reach it", async t => {
  const { connection } = await tenantOf(30)
  const theirs = keyOf('txn', 31, 'k')
  const mine = keyOf('txn', 30, 'k')
  const startTs = await admin.pd.tso(1)
  await send(admin, theirs, 'KvPrewrite', { ...prewriteOf(theirs, theirs, startTs), lockTtl: 600_000n })
  t.match(await send(connection, mine, 'KvPrewrite', prewriteOf(mine, mine, startTs)), {
    value: { errors: { length: 0 } },
  })
  t.match(await locksAt(mine), [{ lockTtl: BigInt(tenantLimits.lockTtlMsMax) }], 'its lock expires')
  t.match(await send(connection, mine, 'KvResolveLock', { fates: [{ startTs, commitTs: 0n as Ts }], keys: [] }), {
    ok: true,
  })
  t.same([(await locksAt(mine)).length, (await locksAt(theirs))[0]?.lockVersion], [0, startTs])

  const [{ region }, { region: next }] = [await routeOf(mine), await routeOf(theirs)]
  t.same({ start: region.startKey, end: region.endKey }, spaceOf('txn', 30))
  const merge = { kind: 'mergeRegion', regionId: region.regionId, epoch: region.epoch, target: next.regionId } as const
  await waitFor('the refusal of the merge', patienceMs, () =>
    admin.pd.addOperator(merge).then(
      () => t.fail('PD merges the keyspace with another'),
      (error: unknown) => (String(error).includes('keyspace 30 has a grant') ? true : undefined),
    ),
  )
  const ahead = composeTs(physicalOf(startTs) + hourMs, 0)
  t.match(await send(connection, mine, 'KvPrewrite', prewriteOf(mine, mine, ahead)), {
    value: { errors: [{ reason: 'InvalidMaxTsUpdate' }] },
  })
  await send(admin, theirs, 'KvBatchRollback', { keys: [theirs], startTs })
})

t.test('a tenant holds GC back only for a limited time', async t => {
  const { name, tls, connection } = await tenantOf(40)
  const barrier = { owner: 'mine', reason: '', ttlMs: 60_000 }
  await t.rejects(connection.pd.setGcBarrier({ ...barrier, ts: await hoursAgo(25) }), /at most 24 h ago/)
  await t.rejects(
    connection.pd.setGcBarrier({ ...barrier, ts: await hoursAgo(0), ttlMs: 25 * hourMs }),
    /more than 24 h/,
  )
  const old = { serviceId: utf8('mine'), TTL: 60n, safePoint: await hoursAgo(25) }
  t.match(await grpc(tls, cluster.pdGrpcAddresses[0]!, 'pdpb.PD/UpdateServiceGCSafePoint', old), {
    details: /at most 24 h/,
  })
  t.match(await connection.pd.setGcBarrier({ ...barrier, ts: await hoursAgo(0) }), {
    barriers: [{ owner: `${name}/mine` }],
  })
  await connection.pd.dropGcBarrier('mine')

  // Locks that no outcome fits: a primary that names another, and an async commit whose secondary has committed too early.
  const [a, b, c, d, e, f] = ['a', 'b', 'c', 'd', 'e', 'f'].map(text => keyOf('txn', 40, text))
  const first = await hoursAgo(5)
  const second = await hoursAgo(4)
  const commitTs = await hoursAgo(3)
  const target = await hoursAgo(2)
  t.match(await send(connection, a!, 'KvPrewrite', prewriteOf(a!, b!, first)), {
    value: { errors: [{ kind: 'Abort', detail: /start a new one/ }] },
  })
  // So an admin writes the guarded locks that the tenant could have written hours ago.
  const lockTtl = BigInt(tenantLimits.lockTtlMsMax)
  for (const prewrite of [prewriteOf(a!, b!, first), prewriteOf(b!, c!, first)])
    t.match(await send(admin, a!, 'KvPrewrite', { ...prewrite, lockTtl }), { value: { errors: { length: 0 } } })
  await waitFor('an async commit', patienceMs, async () => {
    const probe = keyOf('txn', 40, 'probe')
    const result = await send(connection, a!, 'KvPrewrite', {
      ...prewriteOf(probe, probe, await admin.pd.tso(1)),
      tryOnePc: true,
      lockTtl: 0n,
    })
    if (result.ok && result.value.onePcCommitTs > 0n) return true
    await connection.client.transact(txn => txn.get('probe'))
    return undefined
  })
  for (const key of [e!, f!, d!]) {
    const secondaries = key === d ? [e!, f!] : []
    const minCommitTs = await admin.pd.tso(1)
    await send(admin, a!, 'KvPrewrite', { ...prewriteOf(key, d!, second), secondaries, minCommitTs, lockTtl })
  }
  t.match(await send(admin, a!, 'KvCommit', { keys: [e!], startTs: second, commitTs }), {
    value: { errors: { length: 0 } },
  })
  t.match(await run(['ctl', 'grant', 'remove', name]), { code: 0 }, 'the locks outlive the grant')
  t.equal((await admin.pd.raiseSafePoint(target)).safePoint, target)
  t.same(await locksAt(a!), [])
  const values = await cluster
    .client({ keyspace: 40 })
    .transact(txn => Promise.all(['a', 'd', 'e', 'f'].map(key => txn.get(key))))
  t.same(values.map(Boolean), [false, false, true, true])
})

t.test('a tenant cannot commit over a version', async t => {
  const { connection } = await tenantOf(45)
  const key = keyOf('txn', 45, 'k')
  const other = keyOf('txn', 45, 'other')
  const asPrimary = await admin.pd.tso(1)
  const asSecondary = await admin.pd.tso(1)
  const first = await admin.pd.tso(1)
  let commitTs: Ts | undefined
  const write = async (startTs: Ts, primary: Uint8Array, text: string) => {
    const prewrite = prewriteOf(key, primary, startTs)
    const mutations = [{ ...prewrite.mutations[0]!, value: utf8(text) }]
    await send(connection, key, 'KvPrewrite', { ...prewrite, mutations, skipConstraintCheck: true })
    commitTs ??= await admin.pd.tso(1)
    return await send(connection, key, 'KvCommit', { keys: [key], startTs, commitTs })
  }
  t.match(await write(first, key, 'first'), { value: { errors: { length: 0 } } })
  t.match(await write(asPrimary, key, 'refused'), { value: { errors: [{ kind: 'CommitTsExpired' }] } })
  await send(connection, key, 'KvBatchRollback', { keys: [key], startTs: asPrimary })
  t.match(await write(asSecondary, other, 'second'), { value: { errors: { length: 0 } } })
  const committedAt = async (startTs: Ts): Promise<Ts | undefined> => {
    const result = await send(admin, key, 'KvCleanup', { key, startTs, currentTs: 0n as Ts })
    return result.ok && result.value.errors[0]?.kind === 'Committed' ? result.value.errors[0].commitTs : undefined
  }
  t.equal(await committedAt(first), commitTs)
  t.ok((await committedAt(asSecondary))! > commitTs!)
})

t.test('a restarted store without role lists does not take a tenant for an admin', t => {
  const names = { admin: [], 'read-write': [], 'read-only': [] }
  const tls = new NodeTls({ ...node, allowedNames: [], names, hosts: { advertised: [], statusOnly: [] } }, () => {})
  const registry = Registry.of(1, [grantChange('app', 1, 'read-only')])
  const source = { registry, isCurrent: false, onRegistryChange: () => () => {} }
  tls.followGrants(source)
  t.match(
    [tls.identify('app', ''), tls.identify('other', '')],
    [{ reason: /has not received the grants/ }, { standing: 'admin' }],
  )
  tls.followGrants({ ...source, isCurrent: true })
  t.match(tls.identify('app', ''), { standing: 'tenant' })
  t.end()
})

t.test('a starting node gives no final refusal to a tenant whose grant it has yet to learn', t => {
  const names = { admin: ['node'], 'read-write': [], 'read-only': [] }
  const settings = { ...node, allowedNames: ['node', 'app'], names, hosts: { advertised: [], statusOnly: [] } }
  const source = { registry: Registry.of(1, []), isCurrent: false, onRegistryChange: () => () => {} }
  const starts = {
    'a store with an older copy': (tls: NodeTls) => tls.followGrants(source),
    'a PD member': (tls: NodeTls) => {
      tls.awaitGrantsWhile(() => !source.isCurrent)
      tls.followGrants({ registry: source.registry, onRegistryChange: source.onRegistryChange })
    },
  }
  for (const [what, start] of Object.entries(starts)) {
    const tls = new NodeTls(settings, () => {})
    const areFinal = (): boolean[] =>
      ['app', 'other'].map(name => (tls.identify(name, '') as ClientRefusal).code === 'NameRefused')
    source.isCurrent = false
    start(tls)
    t.same(areFinal(), [false, true], what)
    source.isCurrent = true
    t.same(areFinal(), [true, true])
  }
  t.end()
})

t.test('a call that is forwarded to a store before it has its grants can be retried', async t => {
  const own = await startTenantCluster(t, { stores: 2 })
  const tls = await own.ca.issue('relayed')
  await own.admin.pd.setGrants([{ name: 'relayed', keyspace: 7, access: 'read-write' }])
  const proxy = own.cluster.stores[0]!
  const target = own.cluster.stores[1]!
  const { env, close } = openClientEnv({ name: 'tunnel', log: () => {}, tls: clientTls(tls) })
  t.teardown(close)
  const hello = { protocolVersion, clusterId: 0n, role: 'client', nodeId: 0, forwardTo: target.address } as const
  const ping = async () => {
    const channel = openChannel({ env, address: proxy.address, hello: () => hello })
    return await channel.call('Ping', { sentAtMs: 0 }, { timeoutMs: patienceMs }).finally(() => channel.close())
  }
  const untilServed = () =>
    waitFor('a relayed ping', patienceMs, async () => {
      const outcome = await ping()
      return (outcome.answered && outcome.result.ok) || undefined
    })
  await untilServed()

  await own.cluster.stopPd(0)
  await own.cluster.killStore(1)
  const starting = own.cluster.startStore(1)
  const headers = { 'karst-forwarded-caller': `tenant ${btoa('relayed')}` }
  const get = () => grpc(own.node, target.grpcAddress, 'tikvpb.Tikv/RawGet', { key: keyOf('raw', 7, 'k') }, headers)
  t.match(await waitFor('the gRPC port', patienceMs, get), { code: Status.UNAVAILABLE, details: /has not received/ })
  t.match(await ping(), { answered: false })
  await own.cluster.startPd(0)
  await starting
  t.ok(await untilServed())
})

t.test('a grant is refused if it would not hold', async t => {
  const grant = (name: string, keyspace = 50) => [{ name, keyspace, access: 'read-write' }]
  await t.rejects(admin.pd.setGrants(grant('writer')), /has the role read-write/)
  await t.rejects(admin.pd.setGrants(grant('node')), /has the role admin/)
  await t.rejects(admin.pd.setGrants(grant('a/b')), /cannot have a grant/)
  await t.rejects(admin.pd.setGrants(grant('app', 0xff_fffe)), /reserved/)
  t.match(await run(['ctl', 'grant', 'add', 'app', 'nowhere']), { code: 1, err: /no keyspace "nowhere"/ })

  // Only PD has role lists here.
  const open = await startCluster({ stores: 1, tls: node, pdConfig: { 'security.admin-cn': 'admin' } })
  t.teardown(() => open.close())
  await t.rejects(open.connection().pd.setGrants(grant('app')), /on store \d+, the role lists are empty/)
})
