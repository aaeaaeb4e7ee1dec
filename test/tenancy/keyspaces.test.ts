// Named keyspaces through their interfaces: HTTP, gRPC, `karst ctl`, `connect`, change feeds and backups.
import { randomBytes } from 'node:crypto'
import { join } from 'node:path'
import t from 'tap'
import { createBackup } from '../../src/backup/create.js'
import { restoreBackup } from '../../src/backup/restore.js'
import { DirectoryStorage } from '../../src/backup/storage/directory.js'
import { defaultKeyspace, keyspaceChange, keyspaceRanges } from '../../src/meta/keyspaces.js'
import { Registry } from '../../src/meta/registry.js'
import { fromUtf8 } from '../../src/common/encoding/bytes.js'
import {
  KeyspaceState,
  type KeyspaceService,
  type WatchKeyspacesResponse,
} from '../../src/kvproto/generated/keyspacepb.js'
import { codecOf } from '../../src/kvproto/proto-codec.js'
import { startCluster } from '../../src/server/cluster.js'
import { connect } from '../../src/client/connect/connection.js'
import { patienceMs, waitFor } from '../../src/verify/waiting.js'
import { checksumOf, onCluster } from '../backup/kit.js'
import { karst, type Run } from '../cli/kit.js'
import { FeedClient, multiplexed } from '../gateway/cdc/feed-client.js'
import { GrpcClient } from '../gateway/grpc-client.js'
import { GrpcCluster } from '../gateway/grpc-cluster.js'
import { framed, RawGrpc, until } from '../gateway/raw-grpc.js'
import { useSteadyClock } from '../steady-clock.js'
import { startTenantCluster } from './tenant-kit.js'

useSteadyClock()
const root = t.testdir()
const grpc = await GrpcCluster.start(2, { dataDir: join(root, 'data') })
const { cluster } = grpc
const [pdAddress, { pd }] = [cluster.pdAddresses[0]!, cluster.client()]
const service = new GrpcClient<KeyspaceService>(cluster.pdGrpcAddresses[0]!, 'keyspacepb.Keyspace')
t.teardown(async () => {
  service.close()
  await grpc.close()
})

const run = (...args: string[]): Promise<Run> => karst([...args, '--pd', pdAddress])
const ctl = (...args: string[]): Promise<Run> => run('ctl', 'keyspace', ...args)
const create = async (name: string): Promise<number> =>
  (await pd.changeKeyspace({ action: 'create', name })).keyspace.id

async function http(method: string, path: string, body?: object): Promise<{ status: number; body: unknown }> {
  const response = await fetch(`http://${pdAddress}/pd/api/v2/keyspaces${path}`, {
    method,
    ...(body && { body: JSON.stringify(body) }),
  })
  return { status: response.status, body: await response.json() }
}

await t.test("PD's HTTP API", async t => {
  const created = await http('POST', '', { name: 'web', config: { a: '1', b: '2' } })
  t.match(created, { status: 200, body: { name: 'web', state: 'ENABLED', created_at: Number, config: { a: '1' } } })
  const { id } = created.body as { id: number }
  t.same(await http('GET', '/web'), created)
  t.same(await http('GET', `/id/${id}`), created)
  t.same((await http('GET', '/DEFAULT')).body, { id: 0, name: 'DEFAULT', state: 'ENABLED' })
  t.match((await http('GET', '?limit=1')).body, { keyspaces: { length: 1, 0: { id: 0 } }, next_page_token: /^\d+$/ })
  t.same((await http('GET', `?page_token=${id}`)).body, { keyspaces: [created.body], next_page_token: '' })
  const patched = await http('PATCH', '/web/config', { config: { a: null, c: '3' } })
  t.same((patched.body as { config: unknown }).config, { b: '2', c: '3' })
  t.match(await http('PUT', '/web/state', { state: 'DISABLED' }), { body: { state: 'DISABLED' } })
  for (const [method, path, body, status, error] of [
    ['POST', '', { name: 'web' }, 400, /already exists/],
    ['POST', '', { name: 7 }, 400, /must be a string/],
    ['POST', '', { name: 'big', config: { a: 'x'.repeat(3_000) } }, 400, /the limit is 2048/],
    ['POST', '', { name: 'gc', config: { gc_management_type: 'keyspace_level_gc' } }, 400, /share one GC/],
    ['GET', '/none', undefined, 404, /keyspace does not exist/],
    ['GET', '/id/99999', undefined, 404, /keyspace does not exist/],
    ['PUT', '/web/state', { state: 'tombstone' }, 400, /from disabled to tombstone/],
    ['PUT', '/web/state', { state: 'beginRemoval' }, 400, /must be one of/],
  ] as const)
    t.match(await http(method, path, body), { status, body: { error } })
})

await t.test("PD's gRPC API", async t => {
  const id = await create('rpc')
  const stream = new RawGrpc(t, cluster.pdGrpcAddresses[0]!).open('/keyspacepb.Keyspace/WatchKeyspaces')
  const watched: string[] = []
  stream.on('data', (chunk: Buffer) => {
    for (let at = 0; at < chunk.length; at += 5 + chunk.readUInt32BE(at + 1)) {
      const message = chunk.subarray(at + 5, at + 5 + chunk.readUInt32BE(at + 1))
      const { keyspaces } = codecOf<WatchKeyspacesResponse>('keyspacepb.WatchKeyspacesResponse').decode(message)
      watched.push(...keyspaces.map(({ name, state }) => `${name} ${state}`))
    }
  })
  stream.end(framed(new Uint8Array()))
  await until(() => watched.includes('rpc 0'))
  t.equal(watched.splice(0)[0], 'DEFAULT 0')
  t.match(await service.call('LoadKeyspace', { name: 'rpc' }), { keyspace: { id, state: KeyspaceState.ENABLED } })
  t.match(await service.call('LoadKeyspace', { name: 'none' }), { header: { error: { message: /does not exist/ } } })
  t.match((await service.call('GetAllKeyspaces', { startId: id, limit: 1 })).keyspaces, {
    length: 1,
    0: { name: 'rpc' },
  })
  const disable = { id, state: KeyspaceState.DISABLED }
  t.match(await service.call('UpdateKeyspaceState', disable), { keyspace: disable })
  t.match(await service.call('UpdateKeyspaceState', { ...disable, id: 0 }), {
    header: { error: { message: /cannot be/ } },
  })
  await until(() => watched.length > 0)
  t.same(watched, ['rpc 1'])

  const key = Buffer.from([0x78, 0, 0, id, 1])
  const context = { ...(await grpc.contextOf('txn', key)), keyspaceId: id }
  const version = await grpc.timestamp()
  const ranges = [{ start: key, end: Buffer.from([0x78, 0, 0, id, 2]) }]
  for (const response of [
    await grpc.tikv.call('KvGet', { context, key, version }),
    await grpc.tikv.call('KvScan', { context, startKey: key, version, limit: 1 }),
    await grpc.tikv.call('RawGet', { context, key: Buffer.from([0x72, 0, 0, id, 1]) }),
    await grpc.tikv.call('Coprocessor', { context, tp: 103n, startTs: version, ranges }),
  ])
    t.match(
      JSON.stringify(response, (_, value: unknown) => (typeof value === 'bigint' ? 0 : value)),
      /rpc.*is disabled/,
    )
})

await t.test("a TiDB that reads the safe point by setting it to 0 does not pause PD's GC", async t => {
  await grpc.pd.call('UpdateGCSafePoint', { safePoint: 0n })
  t.same((await pd.getGcStatus()).barriers, [])
})

await t.test('from `create` to `remove`', async t => {
  t.match((await ctl('create', 'shop')).out, /^created keyspace shop, number \d+\n$/)
  await run('kv', 'put', 'key', 'value', '--keyspace', 'shop')
  const shop = await connect({ pd: pdAddress, keyspace: 'shop' })
  t.teardown(() => shop.close())
  t.equal(fromUtf8((await shop.raw.get('key'))!), 'value')
  t.equal(await cluster.client().raw.get('key'), undefined)
  await t.rejects(connect({ pd: pdAddress, keyspace: 'shoe' }), {
    name: 'InvalidArgumentError',
    message: /does not exist/,
  })
  t.match(await run('kv', 'get', 'key', '--keyspace', 'shoe'), { err: /keyspace does not exist: "shoe"/ })

  for (let at = 0; at < 40; at++) await shop.raw.put(`large-${at}`, randomBytes(100_000))
  const compact = async (): Promise<number> =>
    (JSON.parse((await run('ctl', 'compact', '--all', '--json')).out) as { stores: { bytesAfter: number }[] })
      .stores[0]!.bytesAfter
  t.ok((await compact()) > 4e6)
  t.match((await ctl()).out, /^shop +\d+ +enabled +3\.\d+ MiB$/m)

  t.match(await ctl('remove', 'shop', '--confirm', 'shop'), { code: 1, err: /Disable it first/ })
  await ctl('disable', 'shop')
  await t.rejects(connect({ pd: pdAddress, keyspace: 'shop' }), /is disabled/)
  t.match(await ctl('remove', 'shop'), { code: 2, err: /add --confirm shop/ })
  t.match(await ctl('remove', 'shop', '--confirm', 'shoe'), { code: 1, err: /Nothing was changed/ })
  t.match(await ctl('remove', 'shop', '--confirm', 'shop'), { code: 0, out: /^removed keyspace shop/ })
  t.notMatch((await ctl('list')).out, /shop/)
  const store = cluster.connection().channel(cluster.stores[0]!.address)
  await waitFor('the space', patienceMs, async () => {
    const poll = { start: new Uint8Array(), end: new Uint8Array(), isPoll: true }
    const called = await store.call('CompactRange', poll, { timeoutMs: patienceMs })
    return (called.answered && called.result.ok && called.result.value.diskBytes < 1e6) || undefined
  })
})

await t.test('a change feed pauses while its keyspace is disabled, and cannot miss a removal', async t => {
  const [, { start, end }] = keyspaceRanges(await create('fed'))
  const raw = new RawGrpc(t, cluster.stores[0]!.grpcAddress)
  const { regionId, regionEpoch } = await grpc.contextOf('txn', Buffer.from('x\0\0\0'))
  const follow = (checkpointTs: bigint, range: object = { startKey: start, endKey: end }): FeedClient => {
    const feed = new FeedClient(raw, multiplexed)
    const header = { clusterId: pd.clusterId, ticdcVersion: '8.5.1' }
    feed.send({ header, regionId, regionEpoch, checkpointTs, requestId: 1n, ...range })
    return feed
  }
  const errorOf = async (feed: FeedClient): Promise<unknown> => {
    await until(() => feed.errors.length > 0)
    return feed.errors[0]!.error
  }
  const from = await grpc.timestamp()
  const own = follow(from)
  const wide = follow(from, {})
  for (const feed of [own, wide]) await feed.untilResolved(from)
  await ctl('disable', 'fed')
  for (const feed of [own, follow(from)]) t.match(await errorOf(feed), { serverIsBusy: { reason: /is disabled/ } })
  t.match(await ctl('remove', 'fed', '--confirm', 'fed'), {
    code: 1,
    err: /the change feed of .*\nNothing was deleted/,
  })
  t.match(await ctl('remove', 'fed', '--confirm', 'fed', '--ignore-feeds'), { code: 0 })
  t.match(await errorOf(follow(from)), { compatibility: { requiredVersion: /was removed/ } })
  await wide.untilResolved(await grpc.timestamp())
})

await t.test('a backup has the names, and the rows of a disabled keyspace', async t => {
  const ids = { live: await create('live'), paused: await create('paused') }
  for (const [name, keyspace] of Object.entries(ids)) {
    const client = cluster.client({ keyspace })
    await client.raw.put('key', name)
    await client.transact(txn => txn.put('key', name))
  }
  await ctl('disable', 'paused')
  const work = { concurrency: 1, bytesPerSecond: 0 }
  const storage = new DirectoryStorage(join(root, 'backup'))
  await onCluster(cluster, link =>
    createBackup(link, storage, { ...work, isIncremental: false, holdMs: 0, karstVersion: 'test' }),
  )
  const target = await startCluster({ stores: 1 })
  t.teardown(() => target.close())
  const restore = () => onCluster(target, link => restoreBackup(link, storage, { ...work, withMetadata: false }))
  const change = (action: string, id?: number) => target.client().pd.changeKeyspace({ action, name: 'live', id })
  await change('create', 900)
  await target.client({ keyspace: 900 }).transact(txn => txn.put('key', 'own'))
  await target.client({ keyspace: 900 }).transact(txn => txn.delete('key'))
  await t.rejects(restore(), /keyspace "live" \(900\) has data or old versions/)
  t.match(await checksumOf(target), /^0 rows/)
  for (const action of ['disabled', 'beginRemoval', 'finishRemoval']) await change(action)

  t.match((await restore()).warnings, [/"paused" is disabled/, /keeps its data in memory/])
  t.same(await target.client().pd.listKeyspaces(), await pd.listKeyspaces())
  t.equal(await checksumOf(target), await checksumOf(cluster))
  await t.rejects(target.client({ keyspace: ids.paused }).raw.get('key'), /is disabled/)
})

await t.test('adopt moves a name without data to the rows of a number', async t => {
  const old = cluster.client({ keyspace: await create('heir') })
  await cluster.client({ keyspace: 700 }).raw.put('key', 'found')
  t.match(await ctl('adopt', 'live', '700'), { code: 1, err: /"live" .* has data/ })
  t.match(await ctl('adopt', 'heir', '700'), { code: 0 })
  t.match(await karst(['kv', 'get', 'key', '--keyspace', 'heir', '--pd', pdAddress]), { out: /found/ })
  await t.rejects(old.raw.put('key', 'late'), /was removed/)
  t.match(await ctl('adopt', 'thief', '700'), { code: 1, err: /belongs to keyspace "heir"/ })
})

await t.test('10,000 keyspaces', async t => {
  const many = await startCluster({ stores: 1 })
  t.teardown(() => many.close())
  const entries = Array.from({ length: 10_000 }, (_, at) =>
    keyspaceChange({ ...defaultKeyspace, id: at + 1, name: `k${at}` }),
  )
  const registry = Registry.of(1, entries).encode()
  await onCluster(many, link => link.callPd('RestoreRegistry', { registry, isCheck: false }))
  const address = ['--pd', many.pdAddresses[0]!]
  t.match((await karst(['ctl', 'keyspace', 'create', 'last', ...address])).out, /number 10001/)
  await karst(['kv', 'put', 'key', 'value', '--keyspace', 'last', ...address])
  const lines = (await karst(['ctl', 'keyspace', 'list', ...address])).out.trimEnd().split('\n')
  t.equal(lines.length, 10_003)
  t.match(lines.at(-1), /^last +10001 +enabled +[1-9]/)
  const listed = await fetch(`http://${many.pdAddresses[0]!}/pd/api/v2/keyspaces`)
  t.match(await listed.json(), { keyspaces: { length: 10_002 } })
})

await t.test('a tenant connects by name, cannot probe other names, and loses its grant with the keyspace', async t => {
  const { cluster: secure, admin, tls } = await startTenantCluster(t)
  await admin.pd.setGrants([{ name: 'early', keyspace: 1, access: 'read-only' }])
  const change = (action: string, name = 'own') => admin.pd.changeKeyspace({ action, name })
  const { id } = (await change('create')).keyspace
  t.equal(id, 2, 'a number with a grant is not free')
  await change('create', 'other')
  await admin.pd.setGrants([{ name: 'tenant', keyspace: id, access: 'read-write' }])
  const client = await connect({ pd: secure.pdAddresses, keyspace: 'own', tls })
  t.teardown(() => client.close())
  await client.raw.put('key', 'value')
  await t.rejects(connect({ pd: secure.pdAddresses, keyspace: 'other', tls }), /keyspace does not exist/)
  await t.rejects(client.pd.listKeyspaces(), /permission denied/)
  for (const action of ['disabled', 'beginRemoval', 'finishRemoval']) await change(action)
  t.same(
    [
      ...Registry.decode(await admin.pd.getRegistry())
        .table('grants')
        .keys(),
    ],
    ['1 early'],
  )
})
