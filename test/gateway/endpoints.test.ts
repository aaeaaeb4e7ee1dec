/** A cluster as a client of TiKV finds it: through PD's gRPC endpoint, then through those of the stores. */
import t from 'tap'
import { useSteadyClock } from '../steady-clock.js'
import { Health } from './health.js'
import { answersOf, GrpcClient } from './grpc-client.js'
import { key, OpenEndpoint } from './open-endpoint.js'
import { encodeBytes } from '../../src/common/encoding/memcomparable.js'
import type { ClusterService, KVService } from '../../src/kvproto/generated/etcdserverpb.js'
import type { KeyspaceService } from '../../src/kvproto/generated/keyspacepb.js'
import { OperatorStatus, type PDService, type TsoRequest, type TsoResponse } from '../../src/kvproto/generated/pdpb.js'
import type { BatchCommandsRequest, BatchCommandsResponse } from '../../src/kvproto/generated/tikvpb.js'
import { codecOf } from '../../src/kvproto/proto-codec.js'
import { startCluster } from '../../src/server/cluster.js'

useSteadyClock()

const anyPort = '127.0.0.1:0'
const cluster = await startCluster({
  stores: 1,
  storeConfig: { 'server.grpc-addr': anyPort },
  pdConfig: { 'grpc-addr': anyPort, 'gc.life-time': '0ms' },
})
t.teardown(() => cluster.close())
const endpoint = cluster.pdGrpcAddresses[0]!
const open = await OpenEndpoint.at(endpoint)
t.teardown(() => {
  open.close()
})
const {
  pd,
  tikv,
  store,
  members: { header, leader },
  timestamp,
  contextOf,
} = open
const raw = (name: string): Buffer => Buffer.from(`r\0\0\0${name}`)

t.test('members and stores advertise their gRPC addresses, which are healthy', async t => {
  t.same(leader?.clientUrls, [`http://${endpoint}`])
  t.equal(store.address, cluster.stores[0]?.grpcAddress)
  t.ok(await Health.isServing(endpoint))
  t.ok(await Health.isServing(store.address))
  t.equal((await pd.call('GetStore', { header, storeId: store.id })).store?.address, store.address)
  await t.rejects(pd.call('GetStore', { header, storeId: 99n }), /invalid store ID 99, not found/)
  await t.rejects(pd.call('GetStore', { header: { clusterId: 1n }, storeId: store.id }), /mismatch cluster id/)
  t.same((await pd.call('GetClusterInfo', {})).serviceModes, [1])
})

t.test('a read index covers earlier writes', async t => {
  const context = await contextOf(raw('index'))
  const index = async (): Promise<bigint> =>
    (await tikv.call('ReadIndex', { context, startTs: await timestamp() })).readIndex
  const before = await index()
  await tikv.call('RawPut', { context, key: raw('index'), value: raw('index') })
  await tikv.call('RawDelete', { context, key: raw('index') })
  t.ok((await index()) > before)
})

t.test('PD has its pages at the same port; a store has none', async t => {
  const page = async (path: string): Promise<Record<string, unknown>> =>
    (await (await fetch(`http://${endpoint}/pd/api/v1/${path}`)).json()) as Record<string, unknown>
  t.match(await page('regions'), { count: Number, regions: [{ id: Number }] })
  t.match(await page('min-resolved-ts'), { min_resolved_ts: Number, is_real_time: Boolean })
  await t.rejects(fetch(`http://${store.address}/`))
})

t.test('timestamps come in order, in the requested number', async t => {
  const stream = pd.stream('Tso')
  const codec = codecOf<TsoRequest>('pdpb.TsoRequest')
  const counts = [1, 100, 7]
  for (const count of counts) stream.write(codec.encode({ header, count }))
  const answers = await answersOf<TsoResponse>(stream, 'pdpb.TsoResponse', counts.length)
  t.same(
    answers.map(answer => answer.count),
    counts,
  )
  let last = 0n
  for (const { count, timestamp: now } of answers) {
    const whole = (now!.physical << 18n) + now!.logical
    t.ok(whole - BigInt(count) >= last, 'the first of them is above all before')
    last = whole
  }
  const wrong = pd.stream('Tso')
  wrong.write(codec.encode({ header, count: 0 }))
  await t.rejects(answersOf(wrong, 'pdpb.TsoResponse', 1), /tso count should be positive/)
})

t.test('two phases; a reader meets the lock, then the value', async t => {
  const context = await contextOf(key('a'))
  const startVersion = await timestamp()
  const prewritten = await tikv.call('KvPrewrite', {
    context,
    mutations: [{ op: 0, key: key('a'), value: Buffer.from('1') }],
    primaryLock: key('a'),
    startVersion,
    lockTtl: 3_000n,
    txnSize: 1n,
    minCommitTs: startVersion + 1n,
  })
  t.same([prewritten.regionError, prewritten.errors], [undefined, []])
  t.equal(
    (await tikv.call('KvGet', { context, key: key('a'), version: await timestamp() })).error?.locked?.lockVersion,
    startVersion,
  )
  const commitVersion = await timestamp()
  t.equal(
    (await tikv.call('KvCommit', { context, keys: [key('a')], startVersion, commitVersion })).commitVersion,
    commitVersion,
  )
  t.same((await tikv.call('KvGet', { context, key: key('a'), version: await timestamp() })).value, Buffer.from('1'))
  const { info } = await tikv.call('MvccGetByKey', { context, key: key('a') })
  t.match(info?.writes, [{ startTs: startVersion, commitTs: commitVersion, shortValue: Buffer.from('1') }])
  t.match(
    (await tikv.call('KvGet', { context: { ...context, apiVersion: 0 }, key: key('a'), version: 1n })).error?.abort,
    /API version V2/,
  )
})

t.test('a batch responds to each command under its id', async t => {
  const context = await contextOf(raw('a'))
  const stream = tikv.stream('BatchCommands')
  stream.write(
    codecOf<BatchCommandsRequest>('tikvpb.BatchCommandsRequest').encode({
      requestIds: [3n, 1n << 60n, 5n, 9n],
      requests: [
        { RawPut: { context, key: raw('a'), value: Buffer.from('1') } },
        { Empty: { testId: 8n } },
        {},
        { RawGet: { context: {}, key: raw('a') } },
      ],
    }),
  )
  stream.end()
  const frames = await answersOf<BatchCommandsResponse>(stream, 'tikvpb.BatchCommandsResponse', Infinity)
  const answers = new Map(frames.flatMap(frame => frame.requestIds.map((id, at) => [id, frame.responses[at]!])))
  t.equal(answers.size, 4)
  t.equal(answers.get(3n)?.cmd, 'RawPut')
  t.equal(answers.get(1n << 60n)?.Empty?.testId, 8n)
  t.equal(answers.get(5n)?.cmd, undefined, 'what is not known is answered as well')
  t.ok(answers.get(9n)?.RawGet?.regionError, 'without a region there is nothing to read')
})

t.test('an invalid batch ends the stream with a message', async t => {
  const stream = tikv.stream('BatchCommands')
  stream.write(Buffer.from([0xff, 0xff]))
  await t.rejects(answersOf(stream, 'tikvpb.BatchCommandsResponse', 1), /INVALID_ARGUMENT/)
})

t.test('regions are split, and a range is destroyed across them', async t => {
  await t.test('regions are split, and found on both sides', async t => {
    const context = await contextOf(key('m'))
    const split = await tikv.call('SplitRegion', { context, splitKeys: [key('m')] })
    t.equal(split.regions.length, 2)
    t.same(split.regions[1]?.startKey, encodeBytes(key('m')))
    const stale = await tikv.call('KvScan', {
      context,
      startKey: key('a'),
      endKey: key('z'),
      limit: 5,
      version: await timestamp(),
    })
    t.equal(stale.regionError?.epochNotMatch?.currentRegions.length, 2)
    const found = async (): Promise<readonly (bigint | undefined)[]> => [
      (await pd.call('GetRegion', { header, regionKey: encodeBytes(key('m')) })).region?.id,
      (await pd.call('GetPrevRegion', { header, regionKey: encodeBytes(key('n')) })).region?.id,
      ...(await pd.call('ScanRegions', { header })).regions.map(one => one.region?.id),
      ...(
        await pd.call('BatchScanRegions', {
          header,
          ranges: [{ startKey: encodeBytes(key('a')), endKey: encodeBytes(key('b')) }],
          containAllKeyRange: true,
        })
      ).regions.map(one => one.region?.id),
    ]
    const [left, right] = split.regions.map(region => region.id)
    let now = await found()
    for (let tries = 0; now.length < 5 && tries < 2_400; tries++) {
      await new Promise(resolve => {
        setTimeout(resolve, 50)
      })
      now = await found()
    }
    t.same(now, [right, left, left, right, left])
  })

  await t.test('PD splits regions at keys of several of them', async t => {
    const splitKeys = [key('c'), key('e'), key('p')].map(encodeBytes)
    const { finishedPercentage, regionsId } = await pd.call('SplitRegions', { header, splitKeys })
    t.equal(finishedPercentage, 100n)
    t.equal(new Set(regionsId).size, 3)
    t.equal(
      (await pd.call('SplitRegions', { header, splitKeys })).finishedPercentage,
      100n,
      'again, there is nothing left to do',
    )
    const scattered = await pd.call('SplitAndScatterRegions', { header, splitKeys })
    t.match(scattered, { splitFinishedPercentage: 100n, scatterFinishedPercentage: 100n, regionsId: { length: 3 } })
    for (const regionId of regionsId) {
      let operator = await pd.call('GetOperator', { header, regionId })
      for (let tries = 0; operator.status === OperatorStatus.RUNNING && tries < 1_200; tries++) {
        await new Promise(resolve => setTimeout(resolve, 100))
        operator = await pd.call('GetOperator', { header, regionId })
      }
      t.same([String(Buffer.from(operator.desc)), operator.status], ['scatter-region', OperatorStatus.SUCCESS])
    }
    const unknown = [99_999n, 2n ** 63n]
    t.match(await pd.call('ScatterRegion', { header, regionsId: unknown }), {
      finishedPercentage: 0n,
      failedRegionsId: unknown,
    })
    t.match(await pd.call('GetOperator', { header, regionId: 99_999n }), {
      header: { error: { message: /no recent operator/ } },
    })
  })

  await t.test('a range is destroyed in all regions, whatever it holds and whichever store gets the call', async t => {
    const committed = async (...names: readonly string[]): Promise<void> => {
      for (const name of names) {
        const context = await contextOf(key(name))
        const startVersion = await timestamp()
        const { errors } = await tikv.call('KvPrewrite', {
          context,
          mutations: [{ op: 0, key: key(name), value: Buffer.from('1') }],
          primaryLock: key(name),
          startVersion,
          lockTtl: 3_000n,
          txnSize: 1n,
        })
        t.same(errors, [])
        t.notOk(
          (await tikv.call('KvCommit', { context, keys: [key(name)], startVersion, commitVersion: await timestamp() }))
            .error,
        )
      }
    }
    const isThere = async (name: string): Promise<boolean> =>
      !(await tikv.call('KvGet', { context: await contextOf(key(name)), key: key(name), version: await timestamp() }))
        .notFound
    await committed('c', 'd', 'f', 'q', 'z')
    await tikv.call('RawPut', { context: await contextOf(raw('d')), key: raw('d'), value: Buffer.from('1') })
    t.same(await tikv.call('UnsafeDestroyRange', { startKey: key('d'), endKey: key('r') }), {})
    t.same(await Promise.all(['c', 'd', 'f', 'q', 'z'].map(isThere)), [true, false, false, false, true])
    t.same(await tikv.call('UnsafeDestroyRange', { startKey: raw(''), endKey: raw('z') }), {})
    t.ok((await tikv.call('RawGet', { context: await contextOf(raw('d')), key: raw('d') })).notFound)
    t.match((await tikv.call('UnsafeDestroyRange', { startKey: key('d') })).error, /both bounds/)
    const request = { context: await contextOf(key('z')), startKey: key('z'), endKey: key('zz') }
    t.same(await tikv.call('KvDeleteRange', { ...request, notifyOnly: true }), {})
    t.ok(await isThere('z'))
    t.same(await tikv.call('KvDeleteRange', request), {})
    t.notOk(await isThere('z'))
  })
})

t.test('the external timestamp grows, up to the present', async t => {
  const now = await timestamp()
  const set = async (value: bigint): Promise<string | undefined> =>
    (await pd.call('SetExternalTimestamp', { header, timestamp: value })).header?.error?.message
  t.equal((await pd.call('GetExternalTimestamp', { header })).timestamp, 0n)
  t.equal(await set(now), undefined)
  t.match(await set(now), /larger than the current one/)
  t.match(await set(now + (3_600_000n << 18n)), /not be larger than the time of PD/)
  t.equal((await pd.call('GetExternalTimestamp', { header })).timestamp, now)
})

await t.test("the collector's saved safe point", async t => {
  await t.test('PD stores metadata for clients', async t => {
    const etcd = new GrpcClient<KVService>(endpoint, 'etcdserverpb.KV')
    const members = new GrpcClient<ClusterService>(endpoint, 'etcdserverpb.Cluster')
    const keyspaces = new GrpcClient<KeyspaceService>(endpoint, 'keyspacepb.Keyspace')
    t.teardown(() => {
      for (const client of [etcd, members, keyspaces]) client.close()
    })
    const safePoint = Buffer.from('/tidb/store/gcworker/saved_safe_point')
    t.same((await etcd.call('Range', { key: safePoint })).kvs, [])
    await etcd.call('Put', { key: safePoint, value: Buffer.from('42') })
    const {
      kvs: [kv],
      header: head,
    } = await etcd.call('Range', { key: safePoint })
    t.same(kv?.value, Buffer.from('42'))
    t.ok(head!.revision === kv!.modRevision && kv!.modRevision > 0n)
    t.same((await etcd.call('Range', { key: safePoint, rangeEnd: Buffer.from('z') })).kvs, [kv])
    t.same((await members.call('MemberList', {})).members[0]?.clientURLs, [`http://${endpoint}`])
    t.match((await keyspaces.call('LoadKeyspace', { header, name: 'DEFAULT' })).keyspace, { id: 0, state: 0 })
    t.equal((await keyspaces.call('LoadKeyspace', { header, name: 'other' })).header?.error?.type, 9)
  })

  await t.test('safe points: the lowest one counts, and none goes back', async t => {
    const need = async (service: string, point: bigint, TTL = 100n): Promise<string> => {
      const { serviceId, minSafePoint } = await pd.call('UpdateServiceGCSafePoint', {
        header,
        serviceId: Buffer.from(service),
        TTL,
        safePoint: point,
      })
      return `${Buffer.from(serviceId).toString()} ${minSafePoint}`
    }
    t.equal(await need('lightning', 1n), 'gc_worker 0')
    t.equal(await need('lightning', 0n), 'gc_worker 0', 'Lightning pauses GC at the minimum that it was sent')
    t.equal(await need('lightning', 0n, 0n), 'gc_worker 0')
    t.equal(await need('backup', 10n), 'gc_worker 0', "as in TiKV's PD, which TiCDC needs to accept a start timestamp")
    t.equal(await need('gc_worker', 20n, 0x7fff_ffff_ffff_ffffn), 'backup 10')
    t.equal(await need('late', 5n), 'backup 10', 'below the lowest nobody gets a place')
    t.equal(await need('backup', 0n, 0n), 'gc_worker 20')
    t.equal((await pd.call('UpdateGCSafePoint', { header, safePoint: 15n })).newSafePoint, 15n)
    t.equal((await pd.call('UpdateGCSafePoint', { header, safePoint: 12n })).newSafePoint, 15n)
    t.equal((await pd.call('GetGCSafePoint', { header })).safePoint, 15n)
    const etcd = new GrpcClient<KVService>(endpoint, 'etcdserverpb.KV')
    t.teardown(() => {
      etcd.close()
    })
    const saved = async (): Promise<string> => {
      const {
        kvs: [kv],
      } = await etcd.call('Range', { key: Buffer.from('/tidb/store/gcworker/saved_safe_point') })
      return Buffer.from(kv!.value).toString()
    }
    t.equal(await saved(), '42', 'as the collector wrote it')
    t.equal((await pd.call('UpdateGCSafePoint', { header, safePoint: 60n })).newSafePoint, 60n)
    t.equal(await saved(), '60', 'or as it is, when that is more')
  })
})

t.test('every member lists the gRPC addresses of all members', async t => {
  const group = await startCluster({
    stores: 1,
    pd: 3,
    storeConfig: { 'server.grpc-addr': anyPort },
    pdConfig: { 'grpc-addr': anyPort },
  })
  t.teardown(() => group.close())
  const members = group.pdGrpcAddresses.map(address => new GrpcClient<PDService>(address, 'pdpb.PD'))
  t.teardown(() => {
    for (const member of members) member.close()
  })
  const wanted = group.pdGrpcAddresses.map(address => `http://${address}`).sort()
  for (const member of members) {
    let found: string[] = []
    for (let tries = 0; found.length < 3 && tries < 1_200; tries++) {
      found = (await member.call('GetMembers', {})).members.flatMap(one => one.clientUrls).sort()
      await new Promise(resolve => {
        setTimeout(resolve, 100)
      })
    }
    t.same(found, wanted)
  }
  const leaders = await Promise.all(members.map(async member => (await member.call('GetMembers', {})).leader?.name))
  t.equal(new Set(leaders).size, 1)
})
