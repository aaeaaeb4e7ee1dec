/** Calls on a transaction that the program does not await. An unhandled rejection would fail the running test. */
import { setTimeout as sleep } from 'node:timers/promises'
import t from 'tap'
import { openTable, type Transaction, type TxnOptions } from '../../../src/index.js'
import { useSteadyClock } from '../../steady-clock.js'
import { oneStore, orderOf, ordersDefinition, text, warnedClient } from './warned-client.js'

useSteadyClock()
const cluster = await oneStore()
const { client } = warnedClient(cluster)
const orders = await openTable(client, ordersDefinition)
const stored = async (key: string) => text(await client.snapshot().get(key))
const quantityOf = async (id: number) => (await orders.get(client.snapshot(), { id }))?.quantity

let lastId = 0
/** A new row, and a key that no other test uses. */
async function fresh(): Promise<{ id: number; key: string }> {
  const id = (lastId += 10)
  await client.transact(txn => orders.insert(txn, orderOf(id)))
  return { id, key: `key/${id}` }
}

type Run = (body: (txn: Transaction) => unknown) => Promise<unknown>
const explicit =
  (options: TxnOptions): Run =>
  async body => {
    const txn = client.begin(options)
    await body(txn)
    await txn.commit()
  }
const runs: Record<string, Run> = {
  transact: body => client.transact(body),
  'a pessimistic transact': body => client.transact(body, { pessimistic: true }),
  commit: explicit({}),
  'a pessimistic commit': explicit({ pessimistic: true }),
}

for (const [name, run] of Object.entries(runs)) {
  await t.test(`${name} waits for the work that was begun`, async t => {
    const change = (txn: Transaction, id: number) => orders.update(txn, { id }, { quantity: 7 })
    const works: Record<string, (txn: Transaction, id: number, key: string) => Promise<unknown>> = {
      update: change,
      'delete, then insert': (txn, id) =>
        Promise.all([orders.delete(txn, { id }), orders.insert(txn, { ...orderOf(id), quantity: 7 })]),
      'after get': (txn, id) => txn.get('absent').then(() => change(txn, id)),
      'after a get of its own write': async (txn, id, key) => {
        await txn.get(key)
        for (let hops = 0; hops < 50; hops++) await Promise.resolve()
        await change(txn, id)
      },
      'after batchGet': (txn, id) => txn.batchGet(['a', 'b']).then(() => change(txn, id)),
      'after lock': (txn, id) => txn.lock([`lock/${id}`]).then(() => change(txn, id)),
      'after getForUpdate': (txn, id) => orders.getForUpdate(txn, { id }).then(() => change(txn, id)),
      'after a scan of many pages': (txn, id) =>
        txn
          .scan({}, { pageRows: 1, limit: 5 })
          .toArray()
          .then(() => change(txn, id)),
      'in the loop of a query': async (txn, id) => {
        for await (const row of orders.query(txn).where(one => one.id.eq(id))) await change(txn, row.id)
      },
    }
    for (const [what, work] of Object.entries(works)) {
      const { id, key } = await fresh()
      await run(txn => {
        txn.put(key, 'put')
        void work(txn, id, key)
      })
      t.same([await stored(key), await quantityOf(id)], ['put', 7], what)
    }
  })

  await t.test(`${name} fails with the work, and writes nothing`, async t => {
    const { id, key } = await fresh()
    const duplicate = (txn: Transaction) => orders.insert(txn, orderOf(id))
    const bodies: Record<string, [(txn: Transaction) => unknown, { code: string }]> = {
      'a duplicate': [txn => void duplicate(txn), { code: 'KeyExists' }],
      'one with a handler': [txn => void duplicate(txn).catch(() => {}), { code: 'KeyExists' }],
      'an invalid row': [txn => void orders.insert(txn, {} as never), { code: 'InvalidArgument' }],
      'an invalid lock': [txn => void txn.lock(['']), { code: 'InvalidArgument' }],
      'an aborted write': [
        txn => void orders.delete(txn, { id }, { signal: AbortSignal.abort() }),
        { code: 'Aborted' },
      ],
      'a failure long before the commit': [
        async txn => {
          void duplicate(txn)
          await orders.update(txn, { id }, { quantity: 1 })
        },
        { code: 'KeyExists' },
      ],
      'a put that follows a read': [
        txn =>
          void txn
            .get('a')
            .then(() => txn.put('', 'v'))
            .catch(() => {}),
        { code: 'InvalidArgument' },
      ],
    }
    for (const [what, [body, error]] of Object.entries(bodies)) {
      const running = run(txn => {
        txn.put(key, 'put')
        return body(txn)
      })
      await t.rejects(running, error, what)
      t.same([await stored(key), await quantityOf(id)], [undefined, 0])
    }
  })

  await t.test(`${name} goes on after a failure that the program has handled`, async t => {
    const { id, key } = await fresh()
    await run(async txn => {
      await t.rejects(orders.insert(txn, orderOf(id)), { code: 'KeyExists' })
      const stop = new AbortController()
      void txn.get('cancelled', { signal: stop.signal }).catch(() => {})
      txn.put(key, 'put')
      stop.abort()
    })
    t.equal(await stored(key), 'put')
  })

  await t.test(`the work can end the transaction while ${name} waits`, async t => {
    const { id, key } = await fresh()
    let inner: Promise<bigint> | undefined
    await run(txn => {
      inner = orders.update(txn, { id }, { quantity: 7 }).then(() => txn.commit())
    })
    t.ok(await inner)
    t.equal(await quantityOf(id), 7)
    const outcome = await run(txn => {
      txn.put(key, 'put')
      void txn.get('a').then(() => txn.rollback())
    }).catch((error: Error) => error.name)
    t.equal(outcome, name.endsWith('commit') ? 'TxnEndedError' : undefined)
    t.equal(await stored(key), undefined)
  })
}

await t.test('a rollback discards the work', async t => {
  const { id } = await fresh()
  const thrown = client.transact(txn => {
    void orders.update(txn, { id }, { quantity: 7 })
    throw new Error('of the body')
  })
  await t.rejects(thrown, /of the body/)
  const txn = client.begin({ pessimistic: true })
  const update = orders.update(txn, { id }, { quantity: 8 })
  await txn.rollback()
  await t.rejects(update, { code: 'TxnEnded' })
  t.equal(await quantityOf(id), 0)
})

await t.test('a rollback that directly follows commit does nothing', async t => {
  const { id } = await fresh()
  const txn = client.begin()
  void orders.update(txn, { id }, { quantity: 7 })
  const commit = txn.commit()
  await txn.rollback()
  await t.rejects(txn.commit(), { code: 'TxnEnded' })
  await commit
  t.equal(await quantityOf(id), 7)
  await t.rejects(orders.delete(txn, { id }), { code: 'TxnEnded' })
})

await t.test('each attempt has its own work', async t => {
  const { id } = await fresh()
  const increment = () =>
    client.transact(txn => {
      void orders.get(txn, { id }).then(row => orders.update(txn, { id }, { quantity: row!.quantity + 1 }))
    })
  await Promise.all([increment(), increment(), increment()])
  t.equal(await quantityOf(id), 3)
})

await t.test('a closed client does not commit without the work', async t => {
  const [{ id }, own] = [await fresh(), cluster.client()]
  const txn = own.begin()
  void orders.update(txn, { id }, { quantity: 7 })
  own.close()
  await t.rejects(txn.commit(), { code: 'Closed' })
})

await t.test('a read-only commit succeeds if the client is closed right after it', async t => {
  const own = cluster.client()
  const txn = own.begin()
  await txn.get('a')
  const committed = txn.commit()
  own.close()
  t.ok((await committed) > 0n)
})

await t.test('transact ends if the client is closed while it waits', async t => {
  const outcomes: unknown[] = []
  for (const isWrite of [false, true]) {
    const own = cluster.client()
    const running = own.transact(async txn => {
      await txn.get('a')
      if (isWrite) txn.put('closed', 'put')
      process.nextTick(() => own.close())
    })
    const outcome = running.catch((error: Error) => error.name)
    outcomes.push(await Promise.race([outcome, sleep(10_000, 'still waiting', { ref: false })]))
  }
  t.strictSame(outcomes, [undefined, 'ClosedError'])
  t.equal(await stored('closed'), undefined)
})

await t.test('a program may handle more failures at once than are recorded', async t => {
  const run = (key: string, handled: number) =>
    client.transact(async txn => {
      txn.put(key, 'put')
      const calls = Array.from({ length: 1_100 }, () => orders.insert(txn, {} as never))
      await Promise.allSettled(calls.slice(0, handled))
    })
  await t.resolves(run('all handled', 1_100))
  await t.rejects(run('one left', 1_099), { code: 'InvalidArgument' })
  t.same([await stored('all handled'), await stored('one left')], ['put', undefined])
})

await t.test('a large transaction', async t => {
  const load = client.beginLarge({ flushBytes: 1_000 })
  const copy = async () => {
    await load.get('absent')
    for (let at = 0; at < 100; at++) await load.put(`large/${at}`, 'value')
  }
  void copy()
  await load.commit()
  t.equal((await client.snapshot().scan({ prefix: 'large/' }).toArray()).length, 100)

  const failing = client.beginLarge()
  void failing.put('half', 'value')
  void failing.put('', 'value')
  await t.rejects(failing.commit(), { code: 'InvalidArgument' })
  t.equal(await stored('half'), undefined)
})
