/** Upserts, locking queries and watches of rows, in virtual time. */
import type { Test } from 'tap'
import { openTable } from '../../../src/client/table/index.js'
import { wireKeyOf } from '../../../src/client/table/sources.js'
import { bytesOf } from '../../../src/client/table/values.js'
import { TxnCalls } from '../../../src/client/txn/calls.js'
import type { Transaction } from '../../../src/client/txn/transaction.js'
import { engineKeyOf } from '../../../src/rawkv/codec.js'
import { simulatedQueries } from '../../../src/sim/cluster/queries.js'
import { ObservedClient } from '../observed-client.js'
import { TxnWorld } from '../txn-kit.js'
import { byCode, byShelf, createParts, invalid, keysUnder, partOf, partsDefinition, prefixOf } from './alter-kit.js'
import { range } from './kit.js'

const world = await TxnWorld.start({ queries: simulatedQueries })
const { test, pause } = world.cluster
const client = world.client()
const begin = (): Transaction => client.begin({ pessimistic: true })
const idsOf = (rows: readonly { id: number }[]): number[] => rows.map(({ id }) => id)

test('upsert inserts or replaces, and its rows may exchange unique values', async t => {
  for (const alterable of [false, true]) {
    const definition = { ...partsDefinition, name: `upsert-${alterable}`, alterable, indexes: { byCode, byShelf } }
    const parts = await openTable(client, definition)
    const wider = await openTable(client, { ...definition, columns: { ...definition.columns, note: 'text?' } })
    await client.transact(txn => wider.upsert(txn, [{ ...partOf(0), note: 'kept' }, partOf(1), partOf(2)]))
    await client.transact(
      async txn => {
        await t.rejects(parts.upsert(txn, [partOf(7), { ...partOf(0), code: 'c2' }]), { code: 'KeyExists' })
        await t.rejects(parts.upsert(txn, [partOf(7), partOf(7)]), invalid(/two rows with id 7/))
        await parts.upsert(txn, [
          { ...partOf(0), code: 'c1' },
          { ...partOf(1), code: 'c0' },
          { id: 2, shelf: 5 },
          partOf(3),
        ])
      },
      { pessimistic: alterable },
    )
    const rows = await wider.query().orderBy('id').toArray()
    t.same(
      rows.map(({ code, note }) => [code, note]),
      [
        ['c1', 'kept'],
        ['c0', null],
        [null, null],
        ['c3', null],
      ],
    )
    await Promise.all(range(0, 3).map(shelf => client.transact(txn => parts.upsert(txn, { id: 9, shelf }))))
    t.match(await parts.check(), { isConsistent: true, rows: 5 })
  }
})

test('skipLocked gives concurrent transactions different rows, beyond the first search', async t => {
  const parts = await createParts(client, 'skipped', 30)
  await parts.addIndex('byShelf', byShelf)
  const take = async (txn: Transaction, rows: number): Promise<number[]> =>
    idsOf(await parts.query(txn).orderBy('shelf').orderBy('id').limit(rows).forUpdate({ skipLocked: true }).toArray())
  const order = idsOf(await parts.query().orderBy('shelf').orderBy('id').toArray())
  const first = begin()
  const second = begin()
  const third = begin()
  const fourth = begin()
  const startMs = world.cluster.nowMs
  t.same(await take(first, 20), order.slice(0, 20))
  t.same(await take(second, 2), order.slice(20, 22))
  t.same(await take(third, 100), order.slice(22))
  t.same(await take(fourth, 1), [])
  t.ok(world.cluster.nowMs - startMs < 2_000, 'nobody has waited for a lock')
  await parts.delete(second, { id: order[20]! })
  t.same(await take(second, 1), [order[21]], 'a transaction does not skip its own locks')
  await first.rollback()
  t.same(await take(fourth, 1), [order[0]])
  await Promise.all([second, third, fourth].map(txn => txn.commit()))
})

test('a locking query returns the latest version of a row, and only if that still matches', async t => {
  const parts = await createParts(client, 'latest', 12)
  // A serializable transaction that has read both versions of a row cannot commit.
  const txn = client.begin({ pessimistic: true, isolation: 'snapshot' })
  const holder = begin()
  const query = parts
    .query(txn)
    .where(row => row.shelf.eq(0))
    .orderBy('id')
  t.same(idsOf(await query.toArray()), [0, 3, 6, 9])
  await parts.update(holder, { id: 0 }, { shelf: 1 })
  await parts.delete(holder, { id: 3 })
  await parts.update(holder, { id: 6 }, { code: 'new' })
  await t.rejects(query.forUpdate({ waitMs: 50 }).first(), { code: 'LockTimeout' })
  const waiting = query.select('code').forUpdate().first()
  await pause(100)
  await holder.commit()
  t.same(await waiting, { code: 'new' })
  const rival = begin()
  t.equal((await parts.getForUpdate(rival, { id: 9 }, { waitMs: 0 }))?.id, 9, 'no row beyond the limit is locked')
  await Promise.all([txn.commit(), rival.commit()])
})

test('in an optimistic transaction, a locking query fails the commit if a row has changed', async t => {
  const parts = await createParts(client, 'optimistic', 3)
  const txn = client.begin()
  t.same(idsOf(await parts.query(txn).orderBy('id', 'desc').forUpdate().toArray()), [2, 1, 0])
  t.throws(() => parts.query(txn).forUpdate({ skipLocked: true }), invalid(/pessimistic: true/))
  t.throws(() => parts.query().forUpdate(), invalid(/needs a transaction/))
  t.throws(
    () =>
      parts
        .query(txn)
        .groupBy('id')
        .aggregate(() => ({}))
        .forUpdate(),
    invalid(/cannot follow aggregate/),
  )
  t.throws(() => parts.query(begin()).forUpdate({ skipLocked: true, waitMs: 5 }), invalid(/never waits/))
  txn.put('total', '3')
  await client.transact(other => parts.delete(other, { id: 1 }))
  await t.rejects(txn.commit(), { code: 'WriteConflict' })
})

test('a watch delivers typed rows, and nothing of indexes or other tables', async t => {
  const columns = { room: 'text', at: 'timestamp', level: 'double', data: 'json?' } as const
  const events = await openTable(client, {
    name: 'events',
    columns,
    primaryKey: ['room', 'at', 'level'],
    alterable: true,
  })
  const key = { room: 'küche\0 and more', at: new Date(-5), level: -1.5 }
  const first = { ...key, data: { a: [1] } }
  const second = { ...key, level: 2, data: null }
  await client.transact(txn => events.insert(txn, first))
  const watch = events.watch({ withState: true, withOldValues: true })
  const transactions = watch.transactions()
  const next = async (): Promise<unknown> => {
    const step = await transactions.next()
    return step.done === true
      ? undefined
      : [step.value.type, ...step.value.changes.map(({ commitTs: _, ...change }) => change)]
  }
  t.strictSame([await next(), await next()], [['state', { key, row: first, oldRow: undefined }], ['ready']])
  await events.addIndex('byAt', { columns: ['at'] })
  await createParts(client, 'neighbour', 1)
  await client.transact(txn => Promise.all([events.delete(txn, key), events.insert(txn, second)]))
  t.strictSame(await next(), [
    'commit',
    { key, row: undefined, oldRow: first },
    { key: { ...key, level: 2 }, row: second, oldRow: undefined },
  ])
  const from = JSON.parse(JSON.stringify(watch.position)) as string
  watch.close()
  await client.transact(txn => events.update(txn, second, { data: 'text' }))
  for await (const { row } of events.watch({ from })) {
    t.strictSame(row, { ...second, data: 'text' })
    break
  }
  // @ts-expect-error a change is not a position
  t.throws(() => events.watch({ from: { key, commitTs: 1n } }), invalid(/from must be a watch's position/))
})

test('a watch of a table that is not alterable decodes an integer key', async t => {
  const parts = await createParts(client, 'handles', 0, false)
  const changes = parts.watch({ from: await client.pd.tso(1) })
  await client.transact(txn => parts.insert(txn, partOf(-3)))
  for await (const { key, row } of changes) {
    t.same([key, row?.code], [{ id: -3 }, 'c-3'])
    break
  }
})

/** Takes and deletes the first free row in a new client. */
async function takeFirst(t: Test, name: string): Promise<{ id: number; requests: number }> {
  const worker = new ObservedClient(world.cluster)
  const own = await openTable(worker.client, { ...partsDefinition, name })
  const timestamps = t.capture(TxnCalls.prototype, 'timestamp', Reflect.get(TxnCalls.prototype, 'timestamp'))
  worker.sent.length = 0
  const take = async (txn: Transaction): Promise<number> => {
    const part = (await own.query(txn).orderBy('id').forUpdate({ skipLocked: true }).first())!
    await own.delete(txn, part)
    return part.id
  }
  const id = await worker.client.transact(take, { pessimistic: true })
  return { id, requests: worker.sent.length + timestamps().length }
}

test('taking a row behind 100 locked ones costs at most 20 requests, with the commit', async t => {
  const parts = await createParts(client, 'behind', 102)
  const holders = range(0, 100).map(begin)
  await Promise.all(holders.map((txn, id) => parts.getForUpdate(txn, { id })))
  const { id, requests } = await takeFirst(t, 'behind')
  t.equal(id, 100)
  t.ok(requests <= 20, `${requests} requests`)
  await Promise.all(holders.map(txn => txn.rollback()))
})

test('so it does behind old holders, wherever their first locks are, and a dead one among them loses its row', async t => {
  const parts = await createParts(client, 'old', 102)
  await world.split(engineKeyOf(wireKeyOf(0, 'worker/5')))
  const dying = new ObservedClient(world.cluster)
  const hold = async (id: number): Promise<Transaction> => {
    const txn = (id === 90 ? dying.client : client).begin({ pessimistic: true, lockTtlMs: 2_000 })
    // The first lock is before the table, behind it in one of two regions, or the row itself.
    if (id % 4 !== 3) await txn.lock([`${id % 4 === 0 ? 'account' : 'worker'}/${id}`])
    await parts.getForUpdate(txn, { id })
    return txn
  }
  const holders = await Promise.all(range(0, 100).map(hold))
  await pause(2_100)
  const { id, requests } = await takeFirst(t, 'old')
  t.equal(id, 100)
  t.ok(requests <= 20, `${requests} requests`)
  dying.crash()
  await pause(2_100)
  t.equal((await takeFirst(t, 'old')).id, 90)
  await Promise.all(holders.filter((_, at) => at !== 90).map(txn => txn.rollback()))
})

test("skipLocked takes a dead transaction's rows, and passes a living one's old locks in several regions", async t => {
  const parts = await createParts(client, 'aged', 40)
  const rowKeys = await keysUnder(client, await prefixOf(client, 'aged'))
  await world.split(engineKeyOf(wireKeyOf(0, rowKeys[20]!)))
  const dead = new ObservedClient(world.cluster)
  const worker = new ObservedClient(world.cluster)
  const options = { pessimistic: true, lockTtlMs: 1_500 }
  await using living = client.begin(options)
  await living.lock(['elsewhere', ...rowKeys.slice(2).map(bytesOf)])
  await dead.client.begin(options).lock([bytesOf(rowKeys[1]!)])
  dead.crash()
  await pause(2_000)
  const unlisted = world.client(name => (name === 'KvScanLock' ? 'deaf' : 'served'))
  for (const taker of [worker.client, unlisted]) {
    await using txn = taker.begin({ pessimistic: true })
    t.same(idsOf(await parts.query(txn).orderBy('id', 'desc').forUpdate({ skipLocked: true }).limit(1).toArray()), [1])
  }
  t.ok(worker.sent.length <= 20, worker.sent.join())
})

test('a guard key lets only one of four callers book an empty range', async t => {
  for (const pessimistic of [false, true]) {
    const parts = await createParts(client, `rooms-${pessimistic}`, 0)
    const book = async (txn: Transaction, id: number): Promise<void> => {
      if ((await parts.query(txn).first()) !== undefined) return
      txn.put(`guard-${pessimistic}`, '')
      await parts.insert(txn, partOf(id))
    }
    await Promise.all(range(0, 4).map(id => client.transact(txn => book(txn, id), { pessimistic })))
    t.equal(await parts.query().count(), 1)
  }
})
