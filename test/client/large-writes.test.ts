// The bound on the bytes of large writes in flight to one store.
import t from 'tap'
import { Flight } from '../../src/client/flow/flight.js'
import { StoreWindow } from '../../src/client/flow/store-window.js'
import { Rank } from '../../src/client/progress.js'
import type { RpcChannel } from '../../src/transport/api.js'
import { rowOf } from '../../src/wire/requests.js'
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
  const [store, txn] = [cluster.stores[0], cluster.client(10_000).begin()]
  store.delayMs = () => 500
  for (const key of longKeys) txn.delete(key)
  await cluster.env.settle(txn.commit())
  await cluster.advance(100)
  t.equal(store.countOf('KvCommit'), 1 + store.countOf('KvPrewrite'))
})

t.test('a large prewrite that waits for a lock soon gives up its bytes', async t => {
  const cluster = new QueueingCluster()
  const { env } = cluster
  const [window, bytes, rank] = [new StoreWindow(env), 20 << 20, Rank.normal]
  const lane = window.laneOf(rowOf('KvPrewrite'), { timeoutMs: 60_000, bytes }, env.nowMs)!
  const request = { bytes, rank, writes: true, waitsForLock: true, limitMs: 60_000, sentAtMs: env.nowMs }
  const flight = new Flight(env, { ...request, window, lane, channel: { rttMs: 1 } as RpcChannel })
  t.equal(lane.admits(rank), false)
  await cluster.advance(60)
  t.equal(lane.admits(rank), true)
  flight.leave()
  t.equal(lane.inFlight, 0)
})

t.test('it keeps them while a slow link is still sending', async t => {
  const cluster = new QueueingCluster()
  const { env } = cluster
  const [window, bytes, rank] = [new StoreWindow(env), 20 << 20, Rank.normal]
  const lane = window.laneOf(rowOf('KvPrewrite'), { timeoutMs: 60_000, bytes }, env.nowMs)!
  const request = { bytes, rank, writes: true, waitsForLock: true, limitMs: 60_000, sentAtMs: env.nowMs }
  const channel = { rttMs: 1, bulkAtMs: -Infinity }
  const flight = new Flight(env, { ...request, window, lane, channel: channel as RpcChannel })
  for (let segment = 0; segment < 20; segment++) {
    await cluster.advance(30)
    channel.bulkAtMs = env.nowMs
  }
  t.equal(lane.admits(rank), false)
  await cluster.advance(110)
  t.equal(lane.admits(rank), true)
  flight.leave()
  t.equal(lane.inFlight, 0)
})
