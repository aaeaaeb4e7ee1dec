// How the client queues, retries and fails calls. Its results under load are in sim/loads.
import t from 'tap'
import { OverloadedError } from '../../src/client/errors.js'
import type { Requests } from '../../src/wire/messages.js'
import { failure } from './kit.js'
import { clusterOf, failures, QueueingCluster, transfer } from './queueing-cluster.js'

// Thousands of calls fail, and tap maps every frame of their errors to its source.
Error.stackTraceLimit = 0

t.test('large writes are limited by their bytes in flight, and small ones pass them', async t => {
  const cluster = clusterOf(0)
  const store = cluster.stores[0]
  const { raw } = cluster.client()
  await cluster.env.settle(raw.get('k'))
  store.delayMs = () => 100
  const value = new Uint8Array(4 << 20)
  const puts = Promise.all([...Array.from({ length: 8 }, () => raw.put('k', value)), raw.delete('k')])
  await cluster.advance(50)
  t.strictSame([store.countOf('RawPut'), store.countOf('RawDelete')], [5, 1])
  await t.resolves(cluster.env.settle(puts))
})

t.test('a commit sends heartbeats only once its primary key is locked', async t => {
  const cluster = clusterOf(0)
  const { stores } = cluster
  stores[0].delayMs = name => (name === 'KvPrewrite' ? 2_000 : 1)
  stores[1].delayMs = name => (name === 'KvPrewrite' ? 2_800 : 1)
  const done = transfer(cluster.client())
  await cluster.advance(1_900)
  t.equal(stores[0].countOf('KvTxnHeartBeat'), 0)
  await cluster.env.settle(done)
  t.equal(stores[0].countOf('KvTxnHeartBeat'), 1)
})

for (const name of ['gets', 'puts']) {
  t.test(`${name} that time out after a long wait in the client do not send the others to a follower`, async t => {
    const cluster = clusterOf(5)
    cluster.hasFollower = true
    const client = cluster.client()
    cluster.env.setTimer(2_600, () => (cluster.stores[0].freeAtMs += 900))
    const outcomes = cluster.offer(800, 0, 5_000, () =>
      name === 'gets' ? client.raw.get('k') : client.raw.put('k', 'v'),
    )
    await cluster.advance(9_000)
    const sent = cluster.stores[0].received.length
    t.ok(sent > outcomes.length - failures(outcomes).length, 'some requests were sent and timed out')
    t.same(cluster.stores[1].received, [])
    t.ok(failures(outcomes).every(({ error }) => error instanceof OverloadedError || error!.isUndetermined))
  })
}

t.test('a long queue is failed in small groups, so that the program keeps running', async t => {
  const cluster = clusterOf(1)
  const { raw } = cluster.client()
  const outcomes = cluster.offer(2_000, 0, 1_000, () => raw.get('k'))
  // These have the same deadline, so those that do not fit are too late at the same moment.
  for (let at = 0; at < 4_000; at++) cluster.offer(1, 1_000, 1_001, () => raw.get('k'), outcomes)
  await cluster.advance(8_000)
  const together = new Map<number, number>()
  for (const { endMs } of failures(outcomes)) together.set(endMs, (together.get(endMs) ?? 0) + 1)
  const most = Math.max(...together.values())
  t.ok(most > 100 && most <= 256, `${most} calls failed at once`)
  t.ok(failures(outcomes).every(({ error }) => error instanceof OverloadedError))
  t.equal(outcomes.length, 6_000)
})

t.test('refused calls do not pile up in a program that starts more than a group in each iteration', async t => {
  const cluster = clusterOf(5)
  const { raw } = cluster.client()
  cluster.offer(800, 0, 4_000, () => raw.get('k'))
  await cluster.advance(4_000)
  // A millisecond of virtual time stands for one iteration.
  const outcomes = cluster.offer(600_000, 0, 15, () => raw.get('k'))
  await cluster.advance(30)
  t.ok(failures(outcomes).length > 8_800, `${failures(outcomes).length} of 9,000 calls have failed`)
  await cluster.advance(4_000)
})

t.test('closing the client ends the calls that are queued or refused', async t => {
  const cluster = clusterOf(25)
  const client = cluster.client()
  const outcomes = cluster.offer(200, 0, 6_000, () => client.raw.get('k'))
  await cluster.advance(5_996)
  const ended = outcomes.length
  client.close()
  await cluster.advance(0)
  t.ok(outcomes.slice(ended).some(({ error }) => error?.code === 'Closed'))
  t.ok(outcomes.some(({ dueMs }) => dueMs === 5_995))
})

t.test('calls that wait for locks do not keep other calls from the store', async t => {
  const cluster = clusterOf(0)
  const [{ env }, store, client] = [cluster, cluster.stores[0], cluster.client(10_000)]
  store.refuses = name => name === 'RawGet' && store.countOf('RawGet') === 1
  await env.settle(client.raw.get('k'))
  store.delayMs = name => (name === 'KvPessimisticLock' ? 60_000 : 1)
  for (let waiters = 0; waiters < 12; waiters++)
    client
      .begin({ pessimistic: true })
      .lock(['a'])
      .catch(() => undefined)
  await env.advance(10)
  await t.resolves(env.settle(client.raw.get('k', { timeoutMs: 1_500 })))
})

t.test('refusals are retried at a limited rate, and end in a definite error that names the overload', async t => {
  const cluster = clusterOf(0)
  const [store, { raw }] = [cluster.stores[0], cluster.client()]
  store.refuses = () => true
  const outcomes = cluster.offer(100, 0, 10_000, () => raw.put('k', 'v'))
  await cluster.advance(14_000)
  t.equal(outcomes.filter(({ error }) => error instanceof OverloadedError && !error.isUndetermined).length, 1_000)
  t.ok(store.received.length <= 1_000 + 250, `${store.received.length} requests`)
  t.match(outcomes.at(-1)!.error, {
    code: 'Timeout',
    server: 'store 1',
    message: /store 1 is overloaded.*ServerIsBusy/,
  })
})

t.test('patient calls outlast refusals', async t => {
  const cluster = clusterOf(0)
  const [{ env }, { raw }] = [cluster, cluster.client(60_000)]
  const untilMs = env.nowMs + 5_000
  cluster.stores[0].refuses = () => env.nowMs < untilMs
  await t.resolves(env.settle(Promise.all(Array.from({ length: 1_000 }, () => raw.put('k', 'v')))))
})

t.test('a refused prewrite fails its commit definitely, and only the written keys are rolled back', async t => {
  const cluster = clusterOf(0)
  const { env, stores } = cluster
  stores[1].refuses = name => name === 'KvPrewrite'
  const error = await failure(env, transfer(cluster.client()))
  t.ok(error instanceof OverloadedError)
  await env.advance(100)
  t.same(
    stores.map(store => store.countOf('KvBatchRollback')),
    [1, 0],
  )
  const last = stores[1].received.at(-1)!.request as Requests['KvPrewrite']
  t.equal(last.context.extras?.continues, true, 'the store is told that the transaction is under way')
})

t.test('a PD that refuses timestamps is named in the error', async t => {
  const cluster = new QueueingCluster()
  cluster.pd.refuses = name => name === 'Tso'
  t.match(await failure(cluster.env, cluster.client().snapshot().get('k')), { name: 'OverloadedError', server: 'PD' })
})
