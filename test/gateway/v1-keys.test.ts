/** Clusters of API version 1 as TiKV's clients see them: bare raw keys and boundaries, transactional keys without a prefix. */
import t, { type Test } from 'tap'
import { encodeBytes } from '../../src/common/encoding/memcomparable.js'
import { crc64 } from '../../src/common/encoding/crc64.js'
import type { KeyspaceService } from '../../src/kvproto/generated/keyspacepb.js'
import type { Context } from '../../src/kvproto/generated/kvrpcpb.js'
import type { PDService, TsoResponse } from '../../src/kvproto/generated/pdpb.js'
import type { TikvService } from '../../src/kvproto/generated/tikvpb.js'
import { codecOf, type Sent } from '../../src/kvproto/proto-codec.js'
import { startCluster } from '../../src/server/cluster.js'
import { patienceMs, waitFor } from '../../src/verify/waiting.js'
import { useSteadyClock } from '../steady-clock.js'
import { answersOf, GrpcClient } from './grpc-client.js'

useSteadyClock()

const anyPort = '127.0.0.1:0'
const bytes = (text: string): Buffer => Buffer.from(text)
const none = Buffer.alloc(0)
const textOf = (key: Uint8Array | undefined): string => Buffer.from(key ?? none).toString()

interface Endpoints {
  readonly pd: GrpcClient<PDService>
  readonly tikv: GrpcClient<TikvService>
  readonly keyspaces: GrpcClient<KeyspaceService>
  contextOf(regionKey: Uint8Array): Promise<Sent<Context>>
  timestamp(): Promise<bigint>
}

async function open(t: Test, hasTtl: boolean): Promise<Endpoints> {
  const storeConfig = { 'server.grpc-addr': anyPort, 'storage.api-version': 1, 'storage.enable-ttl': hasTtl }
  const cluster = await startCluster({ stores: 1, storeConfig, pdConfig: { 'grpc-addr': anyPort } })
  const endpoint = cluster.pdGrpcAddresses[0]!
  const pd = new GrpcClient<PDService>(endpoint, 'pdpb.PD')
  const keyspaces = new GrpcClient<KeyspaceService>(endpoint, 'keyspacepb.Keyspace')
  const { header } = await pd.call('GetMembers', {})
  const [store] = (await pd.call('GetAllStores', { header })).stores
  t.same(store!.labels, [])
  const tikv = new GrpcClient<TikvService>(store!.address, 'tikvpb.Tikv')
  t.teardown(async () => {
    for (const client of [pd, keyspaces, tikv]) client.close()
    await cluster.close()
  })
  return {
    pd,
    tikv,
    keyspaces,
    contextOf: regionKey =>
      waitFor('a leader', patienceMs, async () => {
        const { region, leader: peer } = await pd.call('GetRegion', { header, regionKey })
        return peer && { regionId: region!.id, regionEpoch: region!.regionEpoch, peer }
      }),
    timestamp: async () => {
      const stream = pd.stream('Tso')
      stream.write(codecOf('pdpb.TsoRequest').encode({ header, count: 1 }))
      const [answer] = await answersOf<TsoResponse>(stream, 'pdpb.TsoResponse', 1)
      return (answer!.timestamp!.physical << 18n) + answer!.timestamp!.logical
    },
  }
}

/** What PD tells of the regions there are. */
async function boundaries({ pd }: Endpoints, decode: (key: Uint8Array) => string): Promise<string> {
  const { regions } = await pd.call('ScanRegions', {})
  return regions.map(({ region }) => `${decode(region!.startKey)}-${decode(region!.endKey)}`).join(' ')
}

t.test('raw keys and boundaries have no prefix', async t => {
  const endpoints = await open(t, false)
  const { tikv, contextOf } = endpoints
  t.equal(await boundaries(endpoints, textOf), '-')
  const names = ['a', 'b', 'longer than eight bytes', 'x\0\0\0y', '\xff\xff']
  const context = await contextOf(none)
  for (const name of names) t.same(await tikv.call('RawPut', { context, key: bytes(name), value: bytes(name) }), {})
  t.equal(textOf((await tikv.call('RawGet', { context, key: bytes('b') })).value), 'b')
  const scan = async (more: object): Promise<string[]> =>
    (await tikv.call('RawScan', { context, limit: 10, ...more })).kvs.map(
      ({ key, value }) => `${textOf(key)}${textOf(key) === textOf(value) ? '' : '!'}`,
    )
  t.same(await scan({}), names)
  t.same(await scan({ startKey: bytes('b'), endKey: bytes('x') }), names.slice(1, 3))
  t.same(await scan({ reverse: true }), [...names].reverse())
  t.same(await scan({ startKey: bytes('x'), endKey: bytes('b'), reverse: true }), names.slice(1, 3).reverse())
  const { checksum } = await tikv.call('RawChecksum', {
    context,
    ranges: [{ startKey: bytes('a'), endKey: bytes('c') }],
  })
  t.equal(checksum, crc64(bytes('a'), bytes('a')) ^ crc64(bytes('b'), bytes('b')))

  const { regions } = await tikv.call('SplitRegion', { context, splitKeys: [bytes('m')], isRawKv: true })
  t.same(
    regions.map(({ startKey, endKey }) => [textOf(startKey), textOf(endKey)]),
    [
      ['', 'm'],
      ['m', ''],
    ],
  )
  const { regionError } = await tikv.call('RawGet', { context, key: bytes('a') })
  t.same(regionError?.epochNotMatch?.currentRegions.map(({ startKey }) => textOf(startKey)).sort(), ['', 'm'])
  await waitFor(
    'PD hears of the split',
    patienceMs,
    async () => (await boundaries(endpoints, textOf)) === '-m m-' || undefined,
  )
  t.equal((await contextOf(bytes('z'))).regionId, regions[1]!.id)
  t.equal((await contextOf(bytes('a'))).regionId, regions[0]!.id)
  await endpoints.pd.call('SplitRegions', { splitKeys: [bytes('c')] })
  t.equal(await boundaries(endpoints, textOf), '-c c-m m-')
  t.match(
    (await tikv.call('RawPut', { context, key: bytes('k'), value: none, ttl: 5n })).regionError?.message,
    /TTL is not enabled/,
  )
  t.match(
    (await tikv.call('RawGet', { context: { ...context, apiVersion: 2 }, key: bytes('k') })).regionError?.message,
    /API version 1/,
  )
  t.match((await endpoints.keyspaces.call('LoadKeyspace', { name: 'DEFAULT' })).header?.error?.message, /API version 1/)
})

t.test('transactional keys have no prefix, and their boundaries are memcomparable', async t => {
  const endpoints = await open(t, false)
  const { tikv, contextOf, timestamp } = endpoints
  const context = await contextOf(encodeBytes(bytes('a')))
  const names = ['a', 'b', 'longer than eight bytes', 'z']
  const startVersion = await timestamp()
  const mutations = names.map(name => ({ op: 0, key: bytes(name), value: bytes(name) }))
  const written = await tikv.call('KvPrewrite', {
    context,
    mutations,
    primaryLock: bytes('a'),
    startVersion,
    lockTtl: 3_000n,
    txnSize: 4n,
  })
  t.same([written.regionError, written.errors], [undefined, []])
  const { error } = await tikv.call('KvGet', { context, key: bytes('b'), version: await timestamp() })
  t.same([error?.locked?.key, error?.locked?.primaryLock].map(textOf), ['b', 'a'])
  const { locks } = await tikv.call('KvScanLock', { context, maxVersion: await timestamp(), limit: 10 })
  t.same(
    locks.map(({ key }) => textOf(key)),
    names,
  )
  const keys = names.map(bytes)
  t.notOk((await tikv.call('KvCommit', { context, keys, startVersion, commitVersion: await timestamp() })).error)
  const scan = async (more: object): Promise<string[]> =>
    (await tikv.call('KvScan', { context, limit: 10, version: await timestamp(), ...more })).pairs.map(({ key }) =>
      textOf(key),
    )
  t.same(await scan({}), names)
  t.same(await scan({ startKey: bytes('b'), endKey: bytes('z') }), names.slice(1, 3))
  t.same(await scan({ reverse: true }), [...names].reverse())
  t.same(
    (await tikv.call('KvBatchGet', { context, keys, version: await timestamp() })).pairs.map(({ key }) => textOf(key)),
    names,
  )
  await tikv.call('SplitRegion', { context, splitKeys: [bytes('m')] })
  await endpoints.pd.call('SplitRegions', { splitKeys: [encodeBytes(bytes('c'))] })
  const m = textOf(encodeBytes(bytes('m')))
  const c = textOf(encodeBytes(bytes('c')))
  t.equal(await boundaries(endpoints, textOf), `-${c} ${c}-${m} ${m}-`)
})

t.test('with TTL raw keys expire, and there are no transactions', async t => {
  const { tikv, contextOf, timestamp } = await open(t, true)
  const context = await contextOf(bytes('a'))
  t.same(await tikv.call('RawPut', { context, key: bytes('a'), value: bytes('1'), ttl: 100n }), {})
  t.ok((await tikv.call('RawGetKeyTTL', { context, key: bytes('a') })).ttl > 90n)
  t.same(
    (await tikv.call('RawScan', { context, limit: 10 })).kvs.map(({ key }) => textOf(key)),
    ['a'],
  )
  t.match(
    (await tikv.call('KvGet', { context, key: bytes('a'), version: await timestamp() })).regionError?.message,
    /raw keys only/,
  )
})
