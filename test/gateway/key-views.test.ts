import t from 'tap'
import { encodeBytes } from '../../src/common/encoding/memcomparable.js'
import type { PDService } from '../../src/kvproto/generated/pdpb.js'
import type { TikvService } from '../../src/kvproto/generated/tikvpb.js'
import { patienceMs, waitFor } from '../../src/verify/waiting.js'
import { GrpcClient } from './grpc-client.js'
import { GrpcCluster } from './grpc-cluster.js'
import { startCluster } from '../../src/server/cluster.js'

const anyPort = '127.0.0.1:0'
const cluster = await startCluster({
  stores: 1,
  storeConfig: { 'server.grpc-addr': anyPort },
  pdConfig: { 'grpc-addr': anyPort },
})
const store = cluster.stores[0]!
const standard = cluster.pdAddresses[0]!
const extra = cluster.pdGrpcAddresses[0]!
const pd1 = new GrpcClient<PDService>(standard, 'pdpb.PD')
const pd2 = new GrpcClient<PDService>(extra, 'pdpb.PD')
const v1 = new GrpcClient<TikvService>(store.standardGrpcAddress, 'tikvpb.Tikv')
const v2 = new GrpcClient<TikvService>(store.grpcAddress, 'tikvpb.Tikv')
t.teardown(async () => {
  for (const client of [pd1, pd2, v1, v2]) client.close()
  await cluster.close()
})

const bytes = (text: string): Buffer => Buffer.from(text, 'latin1')
const hex = (text: string): string =>
  Buffer.from(encodeBytes(bytes(text)))
    .toString('hex')
    .toUpperCase()
const http = async (address: string, path: string, body?: unknown): Promise<unknown> =>
  await (
    await fetch(
      `http://${address}/pd/api/v1/${path}`,
      body === undefined ? {} : { method: 'POST', body: JSON.stringify(body) },
    )
  ).json()

await t.test('each port returns its own addresses and version', async t => {
  t.same((await pd1.call('GetMembers', {})).leader?.clientUrls, [`http://${standard}`])
  t.equal((await pd1.call('GetAllStores', {})).stores[0]?.address, store.standardGrpcAddress)
  t.equal((await pd2.call('GetAllStores', {})).stores[0]?.address, store.grpcAddress)
  t.equal(await http(standard, 'config/cluster-version'), '8.5.0')
  t.match(await http(extra, 'config/cluster-version'), /^0\./)
})

await t.test('the nested settings of a store describe the standard port, and the flat ones stay', async t => {
  t.match(await (await fetch(`http://${store.statusAddress}/config`)).json(), {
    'storage.api-version': 2,
    storage: { 'api-version': 1, 'enable-ttl': false },
  })
})

await t.test('the views of one region, and of the regions that bundles split from it', async t => {
  await t.test('the V2 view cannot reach V1 keys', async t => {
    const { region, leader: peer } = await pd1.call('GetRegion', {})
    const context = { regionId: region!.id, regionEpoch: region!.regionEpoch, peer }
    const key = bytes('any')
    const value = bytes('v')
    const startVersion = await cluster.client().pd.tso(2)
    const version = startVersion + 1n
    t.equal((await v1.call('RawPut', { context, key, value })).error, '')
    await v1.call('KvPrewrite', {
      context,
      mutations: [{ key, value }],
      primaryLock: key,
      startVersion,
      lockTtl: 60_000n,
    })
    t.same((await v2.call('KvScanLock', { context, maxVersion: version })).locks, [])
    await v1.call('KvCommit', { context, keys: [key], startVersion, commitVersion: version })
    t.same((await v2.call('KvScan', { context, startKey: bytes('t'), limit: 9, version })).pairs, [])
    t.match(
      (await v2.call('RawGet', { context: { ...context, apiVersion: 2 }, key: bytes('x\xff\xff\xfeany') })).error,
      /reserved for API V1/,
    )
    t.match(
      (await v2.call('MvccGetByKey', { context: { ...context, apiVersion: 2 }, key: bytes('x\xff\xff\xfeany') })).error,
      /reserved for API V1/,
    )
    t.equal((await v2.call('UnsafeDestroyRange', { startKey: bytes('x'), endKey: bytes('y') })).error, '')
    t.equal((await v1.call('KvScan', { context, limit: 9, version })).pairs.length, 1)
    t.same((await v1.call('RawGet', { context, key })).value, value)
  })

  const layouts = [
    ['V1', standard, pd1, ''],
    ['unprefixed', extra, pd2, ''],
    ['keyspace', extra, pd2, 'x\0\0\0'],
  ] as const
  for (const [layout, address, pd, prefix] of layouts) {
    await t.test(`a TiDB bundle splits regions in the ${layout} layout`, async t => {
      const keys = { start_key: hex(`${prefix}t1`), end_key: hex(`${prefix}t2`) }
      const constraints = [{ key: 'engine', op: 'notIn', values: ['tiflash'] }]
      const rules = [
        { group_id: layout, id: 'table', index: 40, role: 'voter', count: 1, label_constraints: constraints, ...keys },
      ]
      const bundle = { group_id: layout, group_index: 40, group_override: true, rules }
      await waitFor(
        'the bundle',
        patienceMs,
        async () =>
          typeof (await http(address, 'config/placement-rule?partial=true', [bundle])) === 'string' || undefined,
      )
      t.match(await http(address, `config/placement-rule/${layout}`), bundle)
      await waitFor('the split', patienceMs, async () => {
        const { region } = await pd.call('GetRegion', { regionKey: encodeBytes(bytes(`${prefix}t11`)) })
        const found = [region?.startKey, region?.endKey].map(key =>
          Buffer.from(key ?? [])
            .toString('hex')
            .toUpperCase(),
        )
        return found.join() === Object.values(keys).join() || undefined
      })
    })
  }

  await t.test('a region inside the V1 view is empty in the V2 view', async t => {
    const { region, leader: peer } = await pd1.call('GetRegion', { regionKey: encodeBytes(bytes('t11')) })
    const context = { regionId: region!.id, regionEpoch: region!.regionEpoch, peer }
    const key = bytes('t11')
    const startVersion = await cluster.client().pd.tso(1)
    await v1.call('KvPrewrite', {
      context,
      mutations: [{ key, value: key }],
      primaryLock: key,
      startVersion,
      lockTtl: 60_000n,
    })
    const request = { context, maxVersion: startVersion + 1n }
    t.same(
      (await v1.call('KvScanLock', request)).locks.map(lock => lock.key),
      [key],
    )
    const { locks, error, regionError } = await v2.call('KvScanLock', request)
    t.same([locks, error, regionError], [[], undefined, undefined])
  })
})

await t.test('an explicit API version 2 is the view of the client port', async t => {
  const explicit = await GrpcCluster.start(2)
  const client = new GrpcClient<PDService>(explicit.cluster.pdAddresses[0]!, 'pdpb.PD')
  t.teardown(async () => {
    client.close()
    await explicit.close()
  })
  await explicit.cluster.client().raw.put('k', 'v')
  const key = explicit.key('raw', 'k')
  const tikv = new GrpcClient<TikvService>((await client.call('GetAllStores', {})).stores[0]!.address, 'tikvpb.Tikv')
  t.same((await tikv.call('RawGet', { context: await explicit.contextOf('raw', key), key })).value, bytes('v'))
  tikv.close()
})
