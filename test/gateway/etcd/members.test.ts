/** The etcd store over gRPC, on three PD members. */
import { readFileSync } from 'node:fs'
import t from 'tap'
import type { Event } from '../../../src/kvproto/generated/etcdserverpb.js'
import type { MetaStorageService } from '../../../src/kvproto/generated/meta_storagepb.js'
import {
  ErrorType,
  EventType,
  type PDService,
  type WatchGlobalConfigResponse,
} from '../../../src/kvproto/generated/pdpb.js'
import type {
  ResourceManagerService,
  TokenBucketsRequest,
  TokenBucketsResponse,
} from '../../../src/kvproto/generated/resource_manager.js'
import { codecOf } from '../../../src/kvproto/proto-codec.js'
import { startCluster } from '../../../src/server/cluster.js'
import { useSteadyClock } from '../../steady-clock.js'
import { answersOf, GrpcClient } from '../grpc-client.js'
import { bytes, Contender, EtcdClient, prefixed, text } from './etcd-client.js'
import { recordedTranscript, recordingUrl } from './transcript.js'

useSteadyClock()

const cluster = await startCluster({ pd: 3, stores: 1 })
const leaderAt = async (of = cluster): Promise<number> =>
  of.pdAddresses.indexOf(
    (await of.client().pd.getMembers()).find(one => one.isLeader)!.clientUrls[0]!.replace('http://', ''),
  )
const clients = cluster.pdAddresses.map(address => new EtcdClient(address))
const followerAt = ((await leaderAt()) + 1) % 3
const follower = clients[followerAt]!
const address = cluster.pdAddresses[followerAt]!
const pd = new GrpcClient<PDService>(address, 'pdpb.PD')
const meta = new GrpcClient<MetaStorageService>(address, 'meta_storagepb.MetaStorage')
const groups = new GrpcClient<ResourceManagerService>(address, 'resource_manager.ResourceManager')
t.teardown(async () => {
  for (const client of [...clients, pd, meta, groups]) client.close()
  await cluster.close()
})

await t.test('a follower responds as etcd 3.4.23 did, in elections too', async t => {
  // The recording starts with an empty store.
  const fresh = await startCluster({ pd: 3, stores: 1 })
  const leader = await leaderAt(fresh)
  const members = [1, 2, 0].map(step => new EtcdClient(fresh.pdAddresses[(leader + step) % 3]!))
  t.teardown(async () => {
    for (const client of members) client.close()
    await fresh.close()
  })
  const lines = await recordedTranscript(members)
  const recorded = readFileSync(recordingUrl, 'utf8').trimEnd().split('\n')
  const at = recorded.findIndex((line, index) => line.trimEnd() !== lines[index]?.trimEnd())
  t.equal(lines[at], recorded[at], `${recorded.length} responses`)
  t.equal(lines.length, recorded.length)
})

await t.test('every member reads a write that another has acknowledged', async t => {
  const read: unknown[] = []
  for (let round = 0; round < 30; round++) {
    await clients[round % 3]!.put('fresh', String(round))
    read.push(await Promise.all(clients.map(client => client.get('fresh'))))
  }
  t.same(
    read,
    read.map((_, round) => clients.map(() => String(round))),
  )
})

await t.test('global config', async t => {
  const watch = (revision: bigint) => {
    const stream = pd.stream('WatchGlobalConfig').on('error', () => {})
    stream.end(codecOf<{ revision: bigint }>('pdpb.WatchGlobalConfigRequest').encode({ revision }))
    return (count: number) => answersOf<WatchGlobalConfigResponse>(stream, 'pdpb.WatchGlobalConfigResponse', count)
  }
  await pd.call('StoreGlobalConfig', {
    changes: [
      { name: 'a', value: '1' },
      { name: 'b', payload: bytes('\xff') },
    ],
  })
  t.match((await pd.call('LoadGlobalConfig', { names: ['b', 'none'] })).items, [
    { name: 'b', payload: bytes('\xff') },
    { name: 'none', error: { type: ErrorType.GLOBAL_CONFIG_NOT_FOUND } },
  ])
  const { items, revision } = await pd.call('LoadGlobalConfig', {})
  t.same(
    items.map(({ name }) => name),
    ['/global/config/a', '/global/config/b'],
  )
  await pd.call('StoreGlobalConfig', { configPath: '/elsewhere', changes: [{ name: 'a', value: '2' }] })
  t.equal(await follower.get('/elsewhere/a'), '2')
  await pd.call('StoreGlobalConfig', { changes: [{ name: 'a', kind: EventType.DELETE }] })
  t.match(await watch(revision + 1n)(1), [
    {
      revision: revision + 2n,
      changes: { length: 1, 0: { name: '/global/config/a', kind: EventType.DELETE, payload: bytes('1') } },
    },
  ])
  await follower.kv.call('Compact', { revision: revision + 2n })
  t.match(await watch(revision)(1), [{ header: { error: { type: ErrorType.DATA_COMPACTED } } }])
  await t.rejects(pd.call('LoadGlobalConfig', { names: Array.from({ length: 1_025 }, String) }), /at most 1024 names/)
})

await t.test('resource groups are stored where meta storage shows them', async t => {
  const group = { name: 'rg', mode: 1, priority: 3, ruSettings: { ru: { settings: { fillRate: 100n } } } }
  const names = async (): Promise<string[]> =>
    (await groups.call('ListResourceGroups', {})).groups.map(({ name }) => name)
  await t.rejects(groups.call('ModifyResourceGroup', { group }), /NOT_FOUND/)
  await groups.call('AddResourceGroup', { group })
  t.match((await groups.call('GetResourceGroup', { resourceGroupName: 'rg' })).group, group)
  t.same(await names(), ['default', 'rg'])
  t.same(
    (await meta.call('Get', prefixed('resource_group/'))).kvs.map(({ key }) => text(key)),
    ['resource_group/settings/rg'],
  )
  await groups.call('DeleteResourceGroup', { resourceGroupName: 'rg' })
  t.same(await names(), ['default'])
})

await t.test("all members grant tokens from the leader's bucket", async t => {
  const add = (name: string, burstLimit: bigint): Promise<unknown> =>
    groups.call('AddResourceGroup', {
      group: { name, mode: 1, ruSettings: { ru: { settings: { fillRate: 8n, burstLimit } } } },
    })
  await Promise.all([add('limited', 8n), add('bursting', -1n)])
  const message = codecOf<TokenBucketsRequest>('resource_manager.TokenBucketsRequest').encode({
    clientUniqueId: 1n,
    requests: ['limited', 'bursting', 'missing'].map(resourceGroupName => ({
      resourceGroupName,
      ruItems: { items: [{ value: Infinity }] },
      consumption: { rru: NaN },
    })),
  })
  const grants: unknown[] = []
  for (const member of cluster.pdAddresses.slice(0, 2)) {
    const client = new GrpcClient<ResourceManagerService>(member, 'resource_manager.ResourceManager')
    t.teardown(() => {
      client.close()
    })
    const stream = client.stream('AcquireTokenBuckets').on('error', () => {})
    stream.write(Buffer.from(message))
    const [response] = await answersOf<TokenBucketsResponse>(stream, 'resource_manager.TokenBucketsResponse', 1)
    const [limited, ...others] = response!.responses.map(({ grantedRuTokens }) => grantedRuTokens[0]!)
    const { tokens, settings } = limited!.grantedTokens!
    grants.push([(1_000 * tokens) / Number(limited!.trickleTimeMs), settings!.fillRate, settings!.burstLimit])
    t.same(
      others.map(({ grantedTokens }) => grantedTokens!.settings!.burstLimit),
      [-1n, -1n],
    )
  }
  t.same(grants, [
    [8, 0n, 8n],
    [4, 0n, 4n],
  ])
})

await t.test('a slow watcher gets every event in order, and a large revision in fragments', async t => {
  const watch = await follower.watch({ ...prefixed('large/'), fragment: true })
  const success = [1, 2, 3].map(at => ({ requestPut: { key: bytes(`large/${at}`), value: Buffer.alloc(300_000) } }))
  await follower.kv.call('Txn', { success })
  const parts = [await watch.next(), await watch.next(), await watch.next()]
  t.same(
    parts.map(({ fragment, events }) => [fragment, text(events[0]!.kv!.key)]),
    [
      [true, 'large/1'],
      [true, 'large/2'],
      [false, 'large/3'],
    ],
  )
  const revisions = await Promise.all(
    Array.from({ length: 200 }, (_, at) => clients[at % 3]!.put(`large/${at}`, 'x'.repeat(2_000))),
  )
  revisions.sort((left, right) => Number(left - right))
  t.same(
    ((await watch.until(revisions.at(-1)!)) as Event[]).map(({ kv }) => kv!.modRevision),
    revisions,
  )
  watch.close()
  await t.rejects(follower.watch({ key: Buffer.alloc(17 << 10) }), /the limit is 16384/)
})

await t.test('writes that compact the history at once do not cancel a prompt watcher', async t => {
  for (const at of [1, 2, 3, 4]) await follower.put(`bulk/${at}`, 'x'.repeat(1 << 20))
  const watch = await follower.watch({ ...prefixed('bulk'), prevKv: true, fragment: true })
  const first = await follower.put('bulk-first', '')
  const puts = (): Promise<bigint>[] => Array.from({ length: 4 }, () => follower.put('bulk-small', ''))
  await Promise.all([...puts(), follower.kv.call('DeleteRange', prefixed('bulk/')), ...puts()])
  const last = await follower.put('bulk-last', '')
  await follower.kv.call('Compact', { revision: last })
  const events = (await watch.until(last)) as Event[]
  t.same(
    [...new Set(events.map(({ kv }) => Number(kv!.modRevision - first)))],
    Array.from({ length: 11 }, (_, at) => at),
  )
  t.same(
    events.filter(({ type }) => type !== 0).map(({ prevKv }) => prevKv?.value.length),
    [1, 2, 3, 4].map(() => 1 << 20),
  )
  const late = await follower.watch({ ...prefixed('bulk'), startRevision: first })
  t.match(
    await late.until(last),
    { canceled: true, compactRevision: last },
    'a new watcher cannot start below the compacted revision',
  )
  for (const one of [watch, late]) one.close()
})

await t.test('a lease, a watcher and an election survive the PD leader', async t => {
  const stoppedAt = await leaderAt()
  const [left, right] = clients.filter((_, at) => at !== stoppedAt) as [EtcdClient, EtcdClient]
  const first = await Contender.join(left, 'ddl/', 21n)
  const second = await Contender.join(right, 'ddl/', 22n)
  const elected = second.elected().then(() => right.get('ddl/21'))
  const watch = await right.watch(prefixed('seen/'))
  const revisions = [await left.put('seen/1', '')]
  await cluster.stopPd(stoppedAt)
  revisions.push(await left.put('seen/2', ''))
  t.equal((await left.keepAlive(21n)).TTL, 600n)
  t.same(
    ((await watch.until(revisions[1]!)) as Event[]).map(({ kv }) => kv!.modRevision),
    revisions,
  )
  watch.close()
  t.ok(await first.resign())
  t.equal(await elected, undefined, 'the second contender leads only after the first has resigned')

  await cluster.startPd(stoppedAt)
  const restarted = new EtcdClient(cluster.pdAddresses[stoppedAt]!)
  t.teardown(() => {
    restarted.close()
  })
  const replay = await restarted.watch({ ...prefixed('seen/'), startRevision: revisions[0] })
  t.same(
    ((await replay.until(revisions[1]!)) as Event[]).map(({ kv }) => kv!.modRevision),
    revisions,
    'the restarted member has the history',
  )
  replay.close()
  t.same((await restarted.leases.call('LeaseTimeToLive', { ID: 22n, keys: true })).keys.map(text), ['ddl/22'])
})
