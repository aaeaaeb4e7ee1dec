// The change feed of a real store, in both key views.
import t from 'tap'
import { encodeBytes } from '../../../src/common/encoding/memcomparable.js'
import { KvAPI, OpType } from '../../../src/kvproto/generated/cdcpb.js'
import { Op } from '../../../src/kvproto/generated/kvrpcpb.js'
import type { PDService } from '../../../src/kvproto/generated/pdpb.js'
import type { TikvService } from '../../../src/kvproto/generated/tikvpb.js'
import { startCluster } from '../../../src/server/cluster.js'
import { karst } from '../../cli/kit.js'
import { GrpcClient } from '../grpc-client.js'
import { RawGrpc, until } from '../raw-grpc.js'
import { bytes, FeedClient, multiplexed, text, type FeedRequest } from './feed-client.js'

const anyPort = '127.0.0.1:0'
const cluster = await startCluster({
  stores: 1,
  storeConfig: { 'server.grpc-addr': anyPort, 'raftstore.pd-store-heartbeat-tick-interval': '200ms' },
  pdConfig: { 'grpc-addr': anyPort },
})
const store = cluster.stores[0]!
const native = cluster.client()
const pd = new GrpcClient<PDService>(cluster.pdAddresses[0]!, 'pdpb.PD')
const tikv = new GrpcClient<TikvService>(store.standardGrpcAddress, 'tikvpb.Tikv')
const v1 = new RawGrpc(t, store.standardGrpcAddress)
const v2 = new RawGrpc(t, store.grpcAddress)
t.teardown(async () => {
  for (const client of [pd, tikv]) client.close()
  await cluster.close()
})

const now = (): Promise<bigint> => native.pd.tso(1)
const { header: pdHeader, region, leader: peer } = await pd.call('GetRegion', {})
const context = { regionId: region!.id, regionEpoch: region!.regionEpoch, peer }
const header = { clusterId: pdHeader!.clusterId, ticdcVersion: '8.5.1' }

function follow(grpc: RawGrpc, checkpointTs: bigint, more: FeedRequest = {}): FeedClient {
  const client = new FeedClient(grpc, multiplexed)
  client.send({ header, regionId: region!.id, regionEpoch: region!.regionEpoch, checkpointTs, requestId: 1n, ...more })
  return client
}

/** Commits one V1 key in two phases. @param value  undefined: a delete */
async function commit(name: string, value: string | undefined, txnSource = 0n): Promise<readonly bigint[]> {
  const key = bytes(name)
  const startVersion = await now()
  const mutations = [value === undefined ? { key, op: Op.Del } : { key, value: bytes(value) }]
  const prewrite = { context: { ...context, txnSource }, mutations, primaryLock: key, startVersion, lockTtl: 60_000n }
  t.same((await tikv.call('KvPrewrite', prewrite)).errors, [])
  for (;;) {
    const commitVersion = await now()
    const { error } = await tikv.call('KvCommit', { context, keys: [key], startVersion, commitVersion })
    if (error?.commitTsExpired === undefined) return [startVersion, commitVersion]
  }
}

const rowsOf = ({ rows }: FeedClient) =>
  rows
    .toSorted((left, right) => Number(left.commitTs - right.commitTs))
    .map(row => [
      text(row.key),
      row.opType,
      text(row.value),
      text(row.oldValue),
      row.txnSource,
      row.startTs,
      row.commitTs,
    ])

await t.test('a region is followed until it splits and GC passes it', async t => {
  await t.test('live and stored changes have their old value, source and timestamps, each in its own view', async t => {
    const long = 'v'.repeat(1_000)
    await commit('ta', 'before')
    const fromTs = await now()
    const live = [follow(v1, fromTs), follow(v2, fromTs, { kvApi: KvAPI.TxnKV })] as const
    for (const client of live) await client.untilResolved(fromTs + 1n)
    const expected = [
      ['ta', OpType.PUT, long, 'before', 0n, ...(await commit('ta', long))],
      ['ta', OpType.DELETE, '', long, 3n, ...(await commit('ta', undefined, 3n))],
      ['ta', OpType.PUT, 'again', '', 0n, ...(await commit('ta', 'again'))],
    ]
    await commit('tb', 'backfill', 1n << 8n)
    await native.transact(txn => {
      txn.put('own', 'v2')
      return Promise.resolve()
    })
    const toTs = await now()
    const javaRange = { header: { ticdcVersion: '5.0.0' }, startKey: bytes('tb'), endKey: bytes('tc') }
    const later = [follow(v1, fromTs), follow(v2, fromTs)] as const
    const looped = follow(v1, fromTs, { filterLoop: true })
    const java = follow(v1, fromTs, javaRange)
    const empty = follow(v1, fromTs, { startKey: encodeBytes(bytes('z')), endKey: encodeBytes(bytes('a')) })
    const all = [...live, ...later, looped, java, empty]
    for (const client of all) await client.untilResolved(toTs)
    for (const [inV1, inV2] of [live, later]) {
      t.same(rowsOf(inV1), expected)
      t.same(
        rowsOf(inV2).map(row => row.slice(0, 4)),
        [['x\0\0\0own', OpType.PUT, 'v2', '']],
      )
    }
    t.same(rowsOf(looped), [expected[0], expected[2]])
    t.same([rowsOf(java), rowsOf(empty)], [[], []])
    for (const client of all) client.stream.end()
    for (const client of all) await client.untilEnded()
  })

  await t.test('karst ctl and the metrics show the subscriptions', async t => {
    const ctl = (...args: string[]) => karst(['ctl', 'feed', '--pd', cluster.pdAddresses[0]!, ...args])
    t.match(await ctl(), { code: 0, out: /^no subscriptions/ })
    const fromTs = await now()
    const range = { startKey: encodeBytes(bytes('ta')), endKey: encodeBytes(bytes('tb')) }
    const clients = [follow(v1, fromTs, range), follow(v1, fromTs, range)]
    for (const client of clients) await client.untilResolved(fromTs + 1n)
    t.match(
      (await ctl('--limit', '1')).out,
      /127\.0\.0\.1:\d+ +live +"?ta"? \(v1-txn\) +"?tb"? \(v1-txn\)\s+and 1 more/,
    )
    for (const filter of [[], ['--store', String(store.storeId)], ['--node', `store-${store.storeId}`]]) {
      const subscription = { storeId: store.storeId, regionId: Number(region!.id), kind: 'feed', resolvedTs: /^\d+$/ }
      t.match(JSON.parse((await ctl('--json', ...filter)).out), {
        count: 2,
        subscriptions: [subscription, subscription],
      })
    }
    t.match(await ctl('--store', '999'), { code: 1, err: /999/ })
    const metrics = await (await fetch(`http://${store.statusAddress}/metrics`)).text()
    t.match(metrics, /^karst_cdc_streams\{.*\} 2$/m)
    t.match(metrics, /^karst_change_stream_delay_seconds\{/m)
    for (const client of clients) client.stream.end()
  })

  await t.test('a wrong epoch or region gets a region error, and a split ends the subscription', async t => {
    const fromTs = await now()
    const clients = [follow(v1, fromTs, { regionEpoch: { version: 99n } }), follow(v1, fromTs, { regionId: 999n })]
    const split = follow(v1, fromTs)
    await split.untilResolved(fromTs + 1n)
    await tikv.call('SplitRegion', { context, splitKeys: [bytes('tm')] })
    await until(() => [...clients, split].every(({ errors }) => errors.length > 0))
    t.same(
      [...clients, split].map(({ errors }) => Object.keys(errors[0]!.error!)),
      [['epochNotMatch'], ['regionNotFound'], ['epochNotMatch']],
    )
  })

  await t.test('a checkpoint below the GC safe point stops the consumer, with the reason', async t => {
    const fromTs = await now()
    await native.pd.raiseSafePoint(await native.pd.tso(1))
    let client!: FeedClient
    // The store learns the safe point from its next heartbeat.
    await until(async () => {
      const { region: found } = await pd.call('GetRegion', { regionKey: encodeBytes(bytes('tz')) })
      client = follow(v1, fromTs, { regionId: found!.id, regionEpoch: found!.regionEpoch })
      await until(() => client.errors.length + client.batches.length > 0)
      client.stream.end()
      return client.errors[0]?.error?.compatibility !== undefined
    })
    t.match(client.errors[0]!.error!.compatibility!.requiredVersion, /safe point/)
  })
})
