/** The transactions that wait for a key do not slow down the one that holds it. Each of their attempts may read from the disk. */
import t from 'tap'
import type { KarstClient } from '../../../src/index.js'
import { TxnWorld } from '../../client/txn-kit.js'
import { around, key, put, TxnStores } from '../stores.js'

t.test('300 adds to one key finish within the default time limit', async t => {
  const world = await TxnWorld.start()
  const client = world.client()
  await world.cluster.run(async () => {
    const sums = await Promise.all(Array.from({ length: 300 }, () => client.add('hot', 1)))
    t.equal(new Set(sums).size, 300)
  })
})

const workloads: Record<string, (client: KarstClient, at: number) => Promise<unknown>> = {
  'transactions with another key and two phases': (client, at) =>
    client.transact(
      async txn => {
        await txn.add('hot', 1)
        txn.put(`own/${at}`, 'v')
      },
      { pessimistic: true, onePc: false, asyncCommit: false },
    ),
  'transactions that lock two keys at once': (client, at) =>
    client.transact(
      async txn => {
        await txn.lock([`cold/${at}`, 'hot'])
        await txn.add('hot', 1)
      },
      { pessimistic: true },
    ),
}

for (const [name, run] of Object.entries(workloads)) {
  t.test(`300 ${name} commit at least 15 times a second`, async t => {
    const world = await TxnWorld.start()
    const client = world.client()
    await world.cluster.run(async () => {
      let finished = 0
      const all = Promise.all(Array.from({ length: 300 }, (_, at) => run(client, at).then(() => finished++)))
      await Promise.race([all, world.cluster.pause(1_000)])
      const before = finished
      await Promise.race([all, world.cluster.pause(2_000)])
      t.ok(finished - before >= 30, `${finished - before} commits in 2 s`)
    })
  })
}

t.test('a pessimistic rollback does not overtake its lock request in the line for a latch', async t => {
  const stores = new TxnStores()
  const writer = stores.now()
  stores.must('KvPrewrite', stores.prewriteOf(writer, [put('row', 'v')]))
  const lock = stores.lockOf(stores.now(), 'row')
  stores.stallLogs(true)
  stores.ask('KvBatchRollback', { keys: [key('row')], startTs: writer })
  // This request heads the line, and fails.
  stores.ask('KvPessimisticLock', stores.lockOf(writer, 'row'))
  const locked = stores.ask('KvPessimisticLock', lock)
  stores.cluster.world.runFor(50)
  const { startTs, forUpdateTs } = lock
  const rollback = stores.ask('KvPessimisticRollback', { keys: [key('row')], startTs, forUpdateTs })
  stores.cluster.world.runFor(50)
  stores.stallLogs(false)
  t.strictSame([stores.answerOf(locked).errors, stores.answerOf(rollback).errors], [[], []])
  t.strictSame(stores.must('KvPessimisticLock', stores.lockOf(stores.now(), 'row')).errors, [], 'the key is free')
})

t.test('a lock request from the line for a latch fetches all its long values at once', async t => {
  let reads = 0
  const stores = new TxnStores(3, {}, store =>
    around(store, {
      read: (...args) => {
        reads++
        store.read(...args)
      },
    }),
  )
  const names = Array.from({ length: 20 }, (_, at) => `row${at}`)
  const writer = stores.now()
  stores.must(
    'KvPrewrite',
    stores.prewriteOf(
      writer,
      names.map(name => put(name, 'v'.repeat(5_000))),
    ),
  )
  stores.stallLogs(true)
  stores.ask('KvCommit', { keys: names.map(name => key(name)), startTs: writer, commitTs: stores.now() })
  stores.cluster.world.runFor(50)
  reads = 0
  const locking = stores.ask('KvPessimisticLock', {
    ...stores.lockOf(stores.now(), 'row0'),
    keys: names.map(name => ({ key: key(name), shouldNotExist: false })),
    returnValues: true,
  })
  stores.cluster.world.runFor(50)
  stores.stallLogs(false)
  t.strictSame(
    stores.answerOf(locking).locked.map(({ value }) => value?.length),
    names.map(() => 5_000),
  )
  t.ok(reads <= 2, `${reads} reads`)
})
