// The locks of a live transaction must not expire while its first lock or its prewrite is delayed.
import t from 'tap'
import type { KarstClient } from '../../src/client/client.js'
import { Transaction } from '../../src/client/txn/transaction.js'
import { connectFrom } from '../../src/sim/cluster/connect-from.js'
import { burst, closedLoop, underLoad } from './load-kit.js'
import { QueueingCluster } from './queueing-cluster.js'
import { TxnWorld } from './txn-kit.js'

function twoPhaseWrite(client: KarstClient): Transaction {
  const txn = client.begin({ onePc: false, asyncCommit: false })
  txn.put('a', 'v')
  return txn
}

t.test('a reader does not roll back a commit whose prewrite has queued for longer than its TTL', t =>
  underLoad({ requestMs: 40 }, async (client, cluster) => {
    const reader = connectFrom(cluster.machine(), cluster.world.pdAddresses, { pdTimeoutMs: 10_000 })
    await reader.snapshot().get('a')
    const gets = burst(100, () => client.raw.get('k'))
    const txn = twoPhaseWrite(client)
    // The reader comes between the two phases.
    let read: Promise<unknown> | undefined
    Transaction.checkAtCommit(txn, async () => {
      read ??= reader.snapshot().get('a')
      await cluster.pause(500)
    })
    await t.resolves(txn.commit())
    await read
    t.strictSame(await gets, {})
  }),
)

t.test('a primary lock gets heartbeats while the responses to its prewrite are lost', async t => {
  const world = await TxnWorld.start()
  const { cluster } = world
  const untilMs = cluster.nowMs + 6_000
  const writer = world.client(name => (name === 'KvPrewrite' && cluster.nowMs < untilMs ? 'lost' : 'served'))
  const reader = world.client()
  await cluster.run(async () => {
    const reads = closedLoop(cluster, { workers: 1, ms: 6_000 }, () =>
      cluster.pause(200).then(() => reader.snapshot().get('a')),
    )
    await t.resolves(twoPhaseWrite(writer).commit())
    t.strictSame(await reads, {})
  })
})

/** Each locks the key `a` with its request, runs `work`, and commits. */
const firstLocks = {
  async KvPessimisticLock(client: KarstClient, lockTtlMs: number, work: () => Promise<void>): Promise<void> {
    const txn = client.begin({ pessimistic: true, lockTtlMs })
    await txn.getForUpdate('a')
    await work()
    txn.put('a', 'v')
    await txn.commit()
  },
  async KvFlush(client: KarstClient, lockTtlMs: number, work: () => Promise<void>): Promise<void> {
    const txn = client.beginLarge({ flushBytes: 1, lockTtlMs })
    await txn.put('a', 'v')
    await work()
    await txn.commit()
  },
}

for (const [request, write] of Object.entries(firstLocks)) {
  t.test(`a first lock gets heartbeats while the responses to its ${request} are lost`, async t => {
    const world = await TxnWorld.start()
    const { cluster } = world
    const untilMs = cluster.nowMs + 6_000
    const writer = world.client(name => (name === request && cluster.nowMs < untilMs ? 'lost' : 'served'))
    const rival = world.client().begin({ pessimistic: true })
    await cluster.run(async () => {
      const written = t.resolves(write(writer, 3_000, () => cluster.pause(0)))
      await cluster.pause(500)
      await t.rejects(rival.lock(['a'], { waitMs: 5_000 }), { name: 'LockTimeoutError' })
      await rival.rollback()
      await written
    })
  })

  t.test(`heartbeats that find no lock do not end a transaction whose ${request} has not arrived`, async t => {
    const world = await TxnWorld.start()
    const { cluster } = world
    let untilMs = cluster.nowMs + 4_000
    let heartbeats = 0
    const writer = world.client(name => {
      if (name === 'KvTxnHeartBeat') heartbeats++
      return name === request && cluster.nowMs < untilMs ? 'broken' : 'served'
    })
    await cluster.run(async () => {
      await t.resolves(write(writer, 3_000, () => cluster.pause(0)))
      t.ok(heartbeats > 0)
      untilMs = Infinity
      await t.rejects(write(writer, 3_000, () => cluster.pause(0)))
      heartbeats = 0
      await cluster.pause(5_000)
      t.equal(heartbeats, 0, 'they stop when the request has failed')
    })
  })

  t.test(`the first heartbeat is timed from when the ${request} was sent`, async t => {
    const cluster = new QueueingCluster()
    const [store] = cluster.stores
    store.delayMs = name => (name === request ? 2_500 : 1)
    void write(cluster.client(10_000), 6_000, () => new Promise(() => undefined))
    await cluster.advance(2_400)
    t.equal(store.countOf('KvTxnHeartBeat'), 0)
    await cluster.advance(800)
    t.equal(store.countOf('KvTxnHeartBeat'), 1)
  })
}
