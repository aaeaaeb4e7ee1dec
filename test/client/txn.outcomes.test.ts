/** The outcome that a transaction reports is the real one, and the caller's buffers are its own. */
import { CommitUndeterminedError, TxnLostError } from '../../src/client/txn/errors.js'
import type { LargeTransaction } from '../../src/client/txn/large-transaction.js'
import type { Transaction } from '../../src/client/txn/transaction.js'
import { fromUtf8, utf8 } from '../../src/common/encoding/bytes.js'
import { ObservedClient } from './observed-client.js'
import { engineKey, TxnWorld } from './txn-kit.js'

const world = await TxnWorld.start()
const { cluster } = world
const { test, pause } = cluster
await cluster.run(() => world.split('n'))
const client = world.client()
const text = (value: Uint8Array | undefined): string | undefined => value && fromUtf8(value)
const stored = async (key: string): Promise<string | undefined> =>
  text(await client.snapshot().get(key, { timeoutMs: 30_000 }))
const put = (key: string, value: string): Promise<void> =>
  client.transact(txn => {
    txn.put(key, value)
  })

test('transact rejects when the client is closed before the commit', async t => {
  for (const pessimistic of [true, false]) {
    const own = new ObservedClient(cluster)
    await t.rejects(
      own.client.transact(
        async txn => {
          await txn.getForUpdate('closed')
          txn.put('closed', 'lost')
          own.close()
        },
        { pessimistic },
      ),
      { code: 'Closed' },
    )
    t.equal(await stored('closed'), undefined)
  }
})

test('transact rejects after an idle rollback', async t => {
  await t.rejects(
    client.transact(
      async txn => {
        await txn.getForUpdate('idle')
        txn.put('idle', 'lost')
        await pause(2_000)
      },
      { pessimistic: true, idleMs: 1_000 },
    ),
    { code: 'TxnEnded', end: 'forgotten' },
  )
  t.equal(await stored('idle'), undefined)
})

test('transact retries a deadlock victim whose body caught the error', async t => {
  for (const writesAfterwards of [false, true]) {
    const name = (key: string): string => `${key}/${writesAfterwards}`
    const cross = (first: string, second: string): Promise<number> =>
      client.transact(
        async txn => {
          await txn.lock([name(first)])
          txn.put(name(`by ${first}`), 'done')
          await pause(50)
          await txn.lock([name(second)]).catch(() => undefined)
          if (writesAfterwards) txn.put(name(first), 'done')
          return txn.attempt
        },
        { pessimistic: true },
      )
    t.ok(Math.max(...(await Promise.all([cross('a', 'z'), cross('z', 'a')]))) > 1)
    t.same([await stored(name('by a')), await stored(name('by z'))], ['done', 'done'])
  }
})

test('transact waits for a commit that the body did not await, and never repeats a body that committed', async t => {
  await put('taken', 'first')
  await t.rejects(
    client.transact(txn => {
      txn.insert('taken', 'again')
      txn.commit().catch(() => undefined)
    }),
    { code: 'KeyExists' },
  )
  let runs = 0
  await t.rejects(
    client.transact(async txn => {
      txn.put('once', String(++runs))
      await txn.commit()
      throw new TxnLostError(1n, 'of another transaction')
    }),
    TxnLostError,
  )
  t.equal(await stored('once'), '1')
  t.equal(await client.transact(txn => txn.rollback().then(() => 'gave up')), 'gave up')
})

test('a transaction that iterates over a scan is not idle', async t => {
  await client.transact(txn => {
    for (let i = 0; i < 8; i++) txn.put(`rows/${i}`, 'row')
  })
  const slowly = async (txn: Transaction | LargeTransaction): Promise<void> => {
    for await (const row of txn.scan({ prefix: 'rows/' })) await pause(100 * row.value.length)
    for await (const page of txn.scan({ prefix: 'rows/' }, { pageRows: 1 }).pages()) await pause(300 * page.length)
  }
  await client.transact(
    async txn => {
      await txn.getForUpdate('scanner')
      await slowly(txn)
      txn.put('scanner', 'done')
    },
    { pessimistic: true, idleMs: 1_000 },
  )
  const large = client.beginLarge({ flushBytes: 1, idleMs: 1_000 })
  await large.put('large scanner', 'done')
  await slowly(large)
  await large.commit()
  t.same([await stored('scanner'), await stored('large scanner')], ['done', 'done'])
})

test('a large transaction is not idle right after a slow flush', async t => {
  const holder = client.begin({ pessimistic: true })
  await holder.lock(['slow flush/2'])
  const large = client.beginLarge({ flushBytes: 1, idleMs: 1_000 })
  await large.put('slow flush/1', 'done')
  await large.put('slow flush/2', 'done')
  await pause(2_000)
  await holder.rollback()
  await pause(800)
  await large.commit()
  t.equal(await stored('slow flush/2'), 'done')
})

test('a commit that fails with KeyExistsError stays invisible if the client exits at once', async t => {
  await put('z/exists', 'there')
  const own = new ObservedClient(cluster)
  own.deliver = name => (name === 'KvBatchRollback' ? { delay: 1_000 } : 'normal')
  const txn = own.client.begin()
  txn.put('a/with check', 'lost')
  txn.insert('z/exists', 'mine')
  txn.delete('z/exists')
  await t.rejects(txn.commit(), { code: 'KeyExists' })
  own.crash()
  t.equal(await stored('a/with check'), undefined)
})

test('a repeated prewrite with an absence check does not report a conflict for a transaction that committed', async t => {
  const own = new ObservedClient(cluster)
  let prewrites = 0
  own.deliver = name => (name !== 'KvPrewrite' ? 'normal' : ++prewrites === 1 ? 'lost' : { delay: 200 })
  const txn = own.client.begin()
  txn.insert('b/checked', 'mine')
  txn.delete('b/checked')
  txn.put('b/written', 'mine')
  const isCommitted = txn.commit().then(
    () => true,
    () => false,
  )
  await pause(100)
  await put('b/checked', 'theirs')
  t.equal(await isCommitted, (await stored('b/written')) === 'mine')
})

test('an insert of a key whose lock is still being requested fails if the key exists', async t => {
  await put('raced', 'there')
  const txn = client.begin({ pessimistic: true })
  await txn.lock(['raced first'])
  const locking = txn.lock(['raced'])
  await pause(0.01)
  txn.insert('raced', 'mine')
  await locking.catch(() => undefined)
  await t.rejects(txn.commit(), { code: 'KeyExists' })
  t.equal(await stored('raced'), 'there')
})

test('a transaction whose commit is undetermined does not claim to be rolled back', async t => {
  for (const kind of ['begin', 'beginLarge'] as const) {
    const own = new ObservedClient(cluster)
    own.deliver = name => (name === (kind === 'begin' ? 'KvPrewrite' : 'KvCommit') ? 'lost' : 'normal')
    const txn = own.client[kind]()
    await txn.put(`open/${kind}`, 'stored')
    await t.rejects(txn.commit({ timeoutMs: 300 }), CommitUndeterminedError)
    await t.rejects(txn.get('open'), { code: 'TxnEnded', end: 'undetermined' })
    t.equal(await stored(`open/${kind}`), 'stored')
  }
})

test('changing keys, values or options after a call changes nothing', async t => {
  for (const kind of ['begin', 'beginLarge'] as const) {
    const options = { timeoutMs: 5_000 }
    const txn = client[kind](options)
    options.timeoutMs = -1
    const name = `alias/${kind}`
    const key = utf8(name)
    const value = utf8('value')
    const putting = txn.put(key, value)
    for (const bytes of [key, value]) bytes.fill(0)
    await putting
    const rows = [
      ...(await txn.scan({ prefix: name }).toArray()),
      ...(await txn.reverseScan({ prefix: name }).toArray()),
    ]
    const handedOut = [
      await txn.get(name),
      ...(await txn.batchGet([name, name])),
      ...rows.flatMap(row => [row.key, row.value]),
    ]
    for (const bytes of handedOut) {
      t.match(text(bytes), /^(value|alias.*)$/)
      bytes?.fill(0)
    }
    await txn.commit()
    t.equal(await stored(name), 'value')
  }
  for (const pessimistic of [true, false]) {
    const txn = client.begin({ pessimistic })
    const key = utf8('alias/begin')
    const reading = txn.getForUpdate(key)
    key.fill(1)
    t.equal(text(await reading), 'value')
    for (const bytes of [await reading, await txn.get('alias/begin')]) bytes?.fill(0)
    t.equal(text(await txn.getForUpdate('alias/begin')), 'value')
    await txn.rollback()
  }
})

test('an optimistic transaction that only locked a key fails if the key has changed', async t => {
  const txn = client.begin()
  await txn.getForUpdate('guarded')
  await put('guarded', 'changed')
  await t.rejects(txn.commit(), { code: 'WriteConflict' })
})

test('a transaction that only locked a key fails if the lock was lost with its leader and the key has changed', async t => {
  const txns = await Promise.all(
    ['lost/changed', 'lost/taken', 'lost/untouched'].map(async key => {
      await client.snapshot().get(key)
      return { key, txn: client.begin({ pessimistic: true, timeoutMs: 30_000, lockTtlMs: 60_000 }) }
    }),
  )
  const leader = (await client.pd.getRegion(engineKey('lost')))?.leader?.storeId
  await pause(100)
  await Promise.all(txns.map(({ key, txn }) => txn.lock([key])))
  cluster.killStore(cluster.stores.findIndex(store => store.storeId === leader))
  await put('lost/changed', 'theirs')
  await client.begin({ pessimistic: true }).lock(['lost/taken'], { waitMs: 0 })
  const outcomes = await Promise.all(
    txns.map(({ txn }) =>
      txn.commit().then(
        () => 'committed',
        (error: Error) => error.name,
      ),
    ),
  )
  t.same(outcomes, ['TxnLostError', 'TxnLostError', 'committed'])
})
