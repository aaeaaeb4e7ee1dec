import t from 'tap'
import type { KarstClient } from '../../src/client/client.js'
import { OverloadedError, TimeoutError } from '../../src/client/errors.js'
import type { Requests } from '../../src/wire/messages.js'
import type { WaitCause } from '../../src/wire/queue-report.js'
import { failure } from './kit.js'
import { QueueingCluster } from './queueing-cluster.js'
import type { Outcome } from './queueing-cluster.js'

// Thousands of calls fail, and tap maps every frame of their errors to its source.
Error.stackTraceLimit = 0

function clusterOf(costMs: number, reports?: WaitCause): QueueingCluster {
  const cluster = new QueueingCluster()
  for (const store of cluster.stores) Object.assign(store, { costMs: () => costMs, reports })
  return cluster
}

const failures = (outcomes: readonly Outcome[]): Outcome[] => outcomes.filter(({ error }) => error !== undefined)
const transfer = (client: KarstClient): Promise<void> =>
  client.transact(
    async txn => {
      await txn.batchGet(['a', 'z'])
      txn.put('a', '1')
      txn.put('z', '1')
    },
    { withinMs: 3_000 },
  )

/** `requests` is how many requests one call sends to the busiest store. */
const workloads: Record<string, { requests: number; call: (client: KarstClient) => Promise<unknown> }> = {
  gets: { requests: 1, call: client => client.raw.get('k') },
  puts: { requests: 1, call: client => client.raw.put('k', 'v') },
  'transactions on two stores': { requests: 3, call: transfer },
  'blind writes': {
    requests: 2,
    call: client =>
      client.transact(
        txn => {
          for (const key of ['a', 'z']) txn.put(key, '1')
        },
        { withinMs: 3_000 },
      ),
  },
  'transactions of five steps': {
    requests: 6,
    call: client =>
      client.transact(
        async txn => {
          for (const key of ['a', 'b', 'c', 'd']) await txn.get(key)
          txn.put('a', '1')
        },
        { withinMs: 3_000 },
      ),
  },
}

const overloads = Object.entries(workloads).flatMap(([name, workload]) => [
  { ...workload, name, reports: 'admission' as const },
  { ...workload, name: `without queue reports, ${name}`, reports: undefined },
])

for (const { name, requests, call, reports } of overloads) {
  t.test(`${name} at four times the capacity keep the store useful, fail quickly, and recover`, async t => {
    const capacity = 40
    const cluster = clusterOf(1_000 / capacity / requests, reports)
    const client = cluster.client()
    const outcomes = cluster.offer(4 * capacity, 0, 20_000, () => call(client))
    cluster.offer(0.7 * capacity, 20_000, 25_000, () => call(client), outcomes)
    await cluster.advance(30_000)
    const inTime = outcomes.filter(({ error, endMs }) => error === undefined && endMs < 20_000).length
    t.ok(inTime >= 0.85 * 20 * capacity, `${inTime} of ${20 * capacity}`)
    const open = outcomes.filter(({ error }) => error?.isUndetermined === true).length
    t.ok(open <= 0.01 * outcomes.length, `${open} are undetermined`)
    const refused = failures(outcomes).filter(({ dueMs }) => dueMs > 5_000)
    const quick = refused.filter(({ error, dueMs, endMs }) => error instanceof OverloadedError && endMs - dueMs < 100)
    t.ok(quick.length >= 0.85 * refused.length, `${quick.length} of ${refused.length} failures are quick`)
    t.equal(refused.filter(({ dueMs }) => dueMs > 21_500).length, 0, 'no failure afterwards')
  })
}

for (const reports of ['write', undefined] as const) {
  t.test(
    `a small burst at a constant delay does not slow the next one, ${reports ? 'with' : 'without'} reports`,
    async t => {
      const cluster = new QueueingCluster()
      const [store, { raw }] = [cluster.stores[0], cluster.client(10_000)]
      Object.assign(store, { delayMs: () => 150, reports })
      const burst = (length: number) => cluster.env.settle(Promise.all(Array.from({ length }, () => raw.put('k', 'v'))))
      await burst(100)
      const fromMs = cluster.env.nowMs
      await burst(1_000)
      t.equal(cluster.env.nowMs - fromMs, 150)
    },
  )
}

for (const reportedShare of [1, 0.5]) {
  t.test(`a sudden flood leaves no write undetermined if the store sees ${reportedShare} of the wait`, async t => {
    const cluster = new QueueingCluster()
    const [store, { raw }] = [cluster.stores[0], cluster.client()]
    Object.assign(store, { costMs: () => 5, reports: 'admission', reportedShare })
    const outcomes = cluster.offer(2_000, 0, 2_000, () => raw.put('k', 'v'))
    await cluster.advance(6_000)
    t.equal(outcomes.filter(({ error }) => error?.isUndetermined === true).length, 0)
    const finished = outcomes.filter(({ error }) => error === undefined).length
    t.ok(finished > 800, `${finished} finished`)
  })
}

for (const reports of ['write', undefined] as const) {
  t.test(
    `a flood of seven times the capacity leaves no write undetermined (reports: ${reports ?? 'none'})`,
    async t => {
      const cluster = clusterOf(5, reports)
      const { raw } = cluster.client()
      const outcomes = cluster.offer(1_400, 0, 1_000, () => raw.put('k', 'v'))
      await cluster.advance(5_000)
      t.ok(failures(outcomes).length > 500, `${failures(outcomes).length} failed`)
      t.equal(outcomes.filter(({ error }) => error?.isUndetermined === true).length, 0)
    },
  )
}

t.test('one slow sync does not slow the next burst', async t => {
  const cluster = new QueueingCluster()
  const [store, { raw }] = [cluster.stores[0], cluster.client(10_000)]
  const isInSlowSync = (): boolean => store.received.length > 10 && store.received.length <= 100
  Object.assign(store, { delayMs: () => (isInSlowSync() ? 400 : 150), reports: 'write' })
  const burst = (length: number) => cluster.env.settle(Promise.all(Array.from({ length }, () => raw.put('k', 'v'))))
  await burst(100)
  const fromMs = cluster.env.nowMs
  await burst(1_000)
  t.equal(cluster.env.nowMs - fromMs, 150)
})

t.test('transactions keep the store useful if only their writes queue', async t => {
  const cluster = clusterOf(0, 'write')
  const client = cluster.client()
  for (const store of cluster.stores) {
    store.overtakes = name => name === 'KvGet'
    store.costMs = name => (name === 'KvGet' ? 5 : 10)
  }
  const outcomes = cluster.offer(160, 0, 20_000, () => transfer(client))
  await cluster.advance(20_000)
  const inTime = outcomes.length - failures(outcomes).length
  t.ok(inTime >= 0.85 * 800, `${inTime} of 800`)
  const open = outcomes.filter(({ error }) => error?.isUndetermined === true).length
  t.ok(open <= 0.01 * outcomes.length, `${open} are undetermined`)
})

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

t.test('a client that needs little is not squeezed by one that floods the store', async t => {
  const cluster = clusterOf(5)
  const [flood, modest] = [cluster.client(), cluster.client()]
  cluster.offer(800, 0, 12_000, () => flood.raw.get('k'))
  const outcomes = cluster.offer(40, 0, 12_000, () => modest.raw.put('k', 'v'))
  await cluster.advance(16_000)
  t.same([outcomes.length, failures(outcomes).length], [480, 0])
})

t.test('a burst that fits its time limit succeeds, also beside calls that cannot wait', async t => {
  const cluster = clusterOf(6)
  const { raw } = cluster.client(30_000)
  const puts = (): Promise<unknown> => Promise.all(Array.from({ length: 500 }, () => raw.put('k', 'v')))
  const hasty = cluster.offer(5, 2_000, 6_000, () => raw.get('k', { timeoutMs: 200 }))
  const bursts = cluster.offer(1, 0, 8_000, puts)
  await cluster.advance(30_000)
  t.same([bursts.length, failures(bursts)], [8, []])
  t.equal(cluster.stores[0].countOf('RawPut'), 4_000, 'none was sent twice')
  t.ok(hasty.every(({ error }) => error instanceof TimeoutError))
})

t.test('a closed loop has no failure through a cold start and a pause', async t => {
  const cluster = clusterOf(0)
  const { env, stores } = cluster
  const startMs = env.nowMs
  stores[0].costMs = () => (env.nowMs - startMs < 1_000 ? 6 : 2)
  env.setTimer(5_000, () => (stores[0].freeAtMs += 1_500))
  const { raw } = cluster.client()
  const { done, errors } = await cluster.closedLoop(300, 10_000, () => raw.put('k', 'v'))
  t.same(errors, [])
  t.ok(done > 3_500, `${done}`)
})

t.test('a closed loop stops failing after a pause that was too long for it', async t => {
  const cluster = clusterOf(30)
  const { raw } = cluster.client()
  cluster.env.setTimer(3_000, () => (cluster.stores[0].freeAtMs += 4_000))
  const first = await cluster.closedLoop(40, 16_000, () => raw.get('k'))
  t.ok(first.errors.length > 0)
  t.same((await cluster.closedLoop(40, 4_000, () => raw.get('k'))).errors, [])
})

for (const name of ['gets', 'puts']) {
  t.test(`${name} that time out after a long wait in the client do not send the others to a follower`, async t => {
    const cluster = clusterOf(5)
    cluster.hasFollower = true
    const client = cluster.client()
    cluster.env.setTimer(2_600, () => (cluster.stores[0].freeAtMs += 900))
    const outcomes = cluster.offer(800, 0, 5_000, () => workloads[name]!.call(client))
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

t.test('a store that stops responding is not buried in writes with an unknown outcome', async t => {
  const cluster = clusterOf(1)
  const { raw } = cluster.client()
  cluster.env.setTimer(500, () => (cluster.stores[0].freeAtMs += 60_000))
  const outcomes = cluster.offer(200, 0, 3_000, () => raw.put('k', 'v'))
  await cluster.advance(3_700)
  t.ok(failures(outcomes).length > 0)
  const sent = cluster.stores[0].countOf('RawPut')
  t.ok(sent < 300, `${sent} of 600 were sent`)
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

t.test('a delay that is not caused by load costs little throughput', async t => {
  const cluster = clusterOf(0)
  cluster.stores[0].delayMs = () => 800
  const { raw } = cluster.client(10_000)
  const { done, errors } = await cluster.closedLoop(200, 24_000, () => raw.put('k', 'v'))
  t.same(errors, [])
  t.ok(done >= 0.8 * 200 * 30, `${done} of ${200 * 30}`)
})

/** Adds callers that put in a loop until the test ends. @returns the counts of their calls */
function addCallers({ raw }: KarstClient, callers: number): { done: number; failed: number } {
  const counts = { done: 0, failed: 0 }
  const next = (): void => {
    raw.put('k', 'v').then(
      () => {
        counts.done++
        next()
      },
      () => counts.failed++,
    )
  }
  for (let at = 0; at < callers; at++) next()
  return counts
}

for (const callers of [8, 5]) {
  t.test(`a distant client whose window has narrowed with ${callers} callers widens it when more arrive`, async t => {
    const cluster = clusterOf(0)
    const [store, client] = [cluster.stores[0], cluster.client(60_000)]
    store.delayMs = () => 1_500
    store.refuses = name => name === 'RawPut' && store.countOf(name) === 1
    addCallers(client, callers)
    await cluster.advance(9_000)
    const counts = addCallers(client, 40 - callers)
    await cluster.advance(15_000)
    const before = store.received.length
    await cluster.advance(15_000)
    const sent = store.received.length - before
    t.ok(sent >= 0.7 * 40 * 10, `${sent} of ${40 * 10}`)
    t.equal(counts.failed, 0)
  })
}

for (const reports of ['admission', 'write', undefined] as const) {
  t.test(
    `a store that is late even with the smallest window gets more requests only briefly (reports: ${reports ?? 'none'})`,
    async t => {
      const cluster = clusterOf(200, reports)
      const [{ env }, store] = [cluster, cluster.stores[0]]
      const counts = addCallers(cluster.client(30_000), 30)
      await cluster.advance(20_000)
      const backlogs: number[] = []
      store.delayMs = () => {
        backlogs.push(Math.round((store.freeAtMs - env.nowMs) / 200))
        return 1
      }
      await cluster.advance(60_000)
      t.equal(counts.failed, 0)
      t.ok(Math.max(...backlogs) <= 16, `at most ${Math.max(...backlogs)} requests at the store`)
      const long = backlogs.filter(length => length > 12).length
      t.ok(long < backlogs.length / 4, `${long} of ${backlogs.length} requests found a long queue`)
    },
  )
}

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

t.test('a slow PD gets fewer and larger batches of timestamps', async t => {
  const cluster = new QueueingCluster()
  cluster.pd.costMs = () => 10
  const { pd } = cluster.client()
  const outcomes = cluster.offer(400, 0, 10_000, () => pd.tso(1))
  await cluster.advance(12_000)
  t.same([outcomes.length, failures(outcomes)], [4_000, []])
  t.ok(outcomes.every(({ dueMs, endMs }) => endMs - dueMs < (dueMs > 3_000 ? 500 : 1_500)))
})

t.test('a PD that refuses timestamps is named in the error', async t => {
  const cluster = new QueueingCluster()
  cluster.pd.refuses = name => name === 'Tso'
  t.match(await failure(cluster.env, cluster.client().snapshot().get('k')), { name: 'OverloadedError', server: 'PD' })
})
