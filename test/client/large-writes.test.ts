// The bound on the bytes of large writes in flight to one store.
import t from 'tap'
import { Flight } from '../../src/client/flow/flight.js'
import type { Lane } from '../../src/client/flow/lane.js'
import { StoreWindow } from '../../src/client/flow/store-window.js'
import { Rank } from '../../src/client/progress.js'
import { utf8 } from '../../src/common/encoding/bytes.js'
import type { RpcChannel, RpcHandler } from '../../src/transport/api.js'
import { rowOf } from '../../src/wire/requests.js'
import { incompressible, Pair } from '../transport/zones/kit.js'
import { context } from '../wire/samples.js'
import { QueueingCluster } from './queueing-cluster.js'

/** 24 MB, in requests of 512 KiB. */
const longKeys = Array.from({ length: 6_000 }, (_, at) => String(at).padEnd(4_000, 'k'))

t.test('keys count towards the bytes in flight, and small calls pass them', async t => {
  const cluster = new QueueingCluster()
  const [store, { raw }] = [cluster.stores[0], cluster.client(10_000)]
  store.delayMs = name => (name === 'RawBatchDelete' ? 500 : 1)
  const deleted = raw.batchDelete(longKeys)
  await cluster.advance(100)
  t.equal(store.countOf('RawBatchDelete'), 41)
  await t.resolves(cluster.env.settle(raw.put('k', 'v', { timeoutMs: 100 })))
  await t.resolves(cluster.env.settle(deleted))
})

t.test('the commit of many long keys does not wait', async t => {
  const cluster = new QueueingCluster()
  const store = cluster.stores[0]
  const txn = cluster.client(10_000).begin()
  store.delayMs = () => 500
  for (const key of longKeys) txn.delete(key)
  await cluster.env.settle(txn.commit())
  await cluster.advance(100)
  t.equal(store.countOf('KvCommit'), 1 + store.countOf('KvPrewrite'))
})

t.test('a large prewrite that waits for a lock soon gives up its bytes', async t => {
  const cluster = new QueueingCluster()
  const { env } = cluster
  const window = new StoreWindow(env)
  const bytes = 20 << 20
  const rank = Rank.normal
  const lane = window.laneOf(rowOf('KvPrewrite'), { timeoutMs: 60_000, bytes }, env.nowMs)!
  const request = { bytes, rank, writes: true, isRaw: true, waitsForLock: true, limitMs: 60_000, sentAtMs: env.nowMs }
  const flight = new Flight(env, { ...request, window, lane, channel: { rttMs: 1 } as RpcChannel })
  t.equal(lane.admits(rank), false)
  await cluster.advance(60)
  t.equal(lane.admits(rank), true)
  flight.leave()
  t.equal(lane.inFlight, 0)
})

t.test("a transaction's further lock requests wait until the channel has sent the earlier ones", async t => {
  const cluster = new QueueingCluster()
  const store = cluster.stores[0]
  const txn = cluster.client(10_000).begin({ pessimistic: true })
  await cluster.env.settle(txn.lock(['0']))
  Object.assign(store, { uploadMs: 500, delayMs: () => 1_000 })
  const locked = txn.lock(longKeys)
  await cluster.advance(450)
  const whileUploading = store.countOf('KvPessimisticLock')
  await cluster.advance(150)
  const onceSent = store.countOf('KvPessimisticLock')
  t.ok(whileUploading < onceSent, `${whileUploading} requests, and then ${onceSent}`)
  await cluster.env.settle(locked)
})

/** A large write that waits for a lock at the other end of a slow link. It counts for so many bytes that it fills its lane. */
async function contendedUpload(): Promise<{ pair: Pair; put: (bytes: number) => void; arrived: number[]; lane: Lane }> {
  const arrived: number[] = []
  const RawPut: RpcHandler<'RawPut'> = ({ value }) => {
    arrived.push(value.length)
  }
  const pair = await Pair.start({ rttMs: 70, mbitPerSecond: 8 }, { handlers: { RawPut } })
  const channel = pair.clientChannel()
  pair.call(channel, 'Ping', { sentAtMs: 0 }, { timeoutMs: 1_000 })
  const put = (length: number, upload?: Flight): void => {
    const request = { context, key: utf8('k'), value: incompressible(length), ttlSeconds: 0 }
    pair.begin(channel, 'RawPut', request, { timeoutMs: 60_000, upload })
  }
  const window = new StoreWindow(pair.near)
  const bytes = 20 << 20
  const sentAtMs = pair.near.clock.monotonicMs()
  const lane = window.laneOf(rowOf('KvPrewrite'), { timeoutMs: 60_000, bytes }, sentAtMs)!
  const request = { bytes, rank: Rank.normal, writes: true, isRaw: true, waitsForLock: true, limitMs: 60_000, sentAtMs }
  put(1e6, new Flight(pair.near, { ...request, window, lane, channel }))
  return { pair, put, arrived, lane }
}

t.test('it keeps them until it has been sent, also if the upload stalls', async t => {
  const { pair, arrived, lane } = await contendedUpload()
  pair.pass(500)
  t.equal(lane.admits(Rank.normal), false)
  pair.far.node.pause()
  pair.pass(1_000)
  t.equal(lane.admits(Rank.normal), false)
  pair.far.node.resume()
  pair.until(() => arrived.length > 0)
  pair.pass(150)
  t.equal(lane.admits(Rank.normal), true)
})

t.test('another upload does not keep them counted', async t => {
  const { pair, put, arrived, lane } = await contendedUpload()
  put(2e6)
  pair.until(() => arrived.length > 0)
  pair.pass(400)
  t.strictSame([arrived, lane.admits(Rank.normal)], [[1e6], true])
})
