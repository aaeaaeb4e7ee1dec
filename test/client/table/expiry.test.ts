/** What programs see of expired rows that are still stored. No sweeper runs here. */
import type { KarstClient } from '../../../src/client/client.js'
import { dropTable, listTables, openTable } from '../../../src/client/table/index.js'
import { catalogKey } from '../../../src/client/table/keys.js'
import { bytesOf } from '../../../src/client/table/values.js'
import type { Transaction } from '../../../src/client/txn/transaction.js'
import { fromUtf8 } from '../../../src/common/encoding/bytes.js'
import { expiryQueuePrefix } from '../../../src/meta/expiry-queue.js'
import { invalid, keysUnder, prefixOf } from './alter-kit.js'
import { createSessions, ExpiryWorld, hourMs, keysPerRow, sessionsDefinition, storedKeys } from './expiry-kit.js'

const world = await ExpiryWorld.start()
const { test, pause } = world.cluster
const { after, session } = world
const client = world.client()
const duplicate = { code: 'KeyExists' }
const expired = { code: 'WriteConflict', message: /expires at .* before the commit/ }
const modes = [false, true].flatMap(alterable => [false, true].map(pessimistic => ({ alterable, pessimistic })))

function clientWithClock(byMs: number): KarstClient {
  const env = world.cluster.machine()
  env.node.clock.jumpWall(byMs)
  return world.cluster.connection(env).client
}

test('the definition names a timestamp column, which never changes', async t => {
  const definition = { ...sessionsDefinition, name: 'declared' }
  const { expiresAt: _, ...plain } = definition
  await t.rejects(openTable(client, { ...definition, expiresAt: 'user' }), invalid(/must name a timestamp column/))
  await t.rejects(openTable(client, { ...definition, expiresAt: 'none' as 'id' }), invalid(/not "none"/))
  await openTable(client, definition)
  await t.rejects(openTable(client, plain), invalid(/it has expiresAt: 'until'/))
  await openTable(client, { ...plain, name: 'plain' })
  await t.rejects(openTable(client, { ...definition, name: 'plain' }), invalid(/its rows do not expire/))
  t.equal((await openTable(client, 'declared')).definition.expiresAt, 'until')
  t.equal((await listTables(client)).find(({ name }) => name === 'declared')?.expiresAt, 'until')
  for (const alterable of [false, true]) {
    await openTable(client, { ...definition, name: `format-${alterable}`, alterable })
    const record = await client.snapshot().get(bytesOf(catalogKey(`format-${alterable}`)))
    t.has(JSON.parse(fromUtf8(record!)), { format: 3 }, 'a client of 0.8.0 refuses every format above 2')
  }
})

test('a row is absent from the millisecond at which it is due, but not from an earlier snapshot', async t => {
  const [row, lasting] = [session(1, 1_000), session(2, null)]
  const sessions = await createSessions(client, 'gets', [row, lasting])
  await pause(1_500)
  const at = (ms: number) => client.snapshot(BigInt(row.until!.getTime() + ms) << 18n)
  t.same([await sessions.get(at(-1), row), await sessions.get(at(0), row)], [row, undefined])
  t.same(await sessions.get(client.snapshot(), lasting), lasting)
  t.same(await sessions.get(client.snapshot(), row, { withExpired: true }), row)
  await t.rejects(sessions.get(client.snapshot(), row, { withExpired: 1 as never }), invalid(/withExpired must be/))
  for (const pessimistic of [false, true]) {
    const calls = async (txn: Transaction): Promise<unknown[]> => [
      await sessions.get(txn, row),
      await sessions.getForUpdate(txn, row),
      await sessions.update(txn, row, { until: after(hourMs) }),
      await sessions.delete(txn, row),
    ]
    t.strictSame(await client.transact(calls, { pessimistic }), [undefined, undefined, undefined, false])
  }
})

test('an insert takes the key or the unique value of a due row, and deletes all of that row', async t => {
  for (const { alterable, pessimistic } of modes) {
    const name = `taken-${alterable}-${pessimistic}`
    const rows = [1, 2, 3, 4, 5].map(id => session(id, 500))
    const sessions = await createSessions(client, name, [...rows, session(6, hourMs)], alterable)
    const run = (body: (txn: Transaction) => Promise<unknown>) => client.transact(body, { pessimistic })
    await t.rejects(
      run(txn => sessions.insert(txn, session(1, hourMs, 'new'))),
      duplicate,
    )
    await pause(600)
    await run(async txn => {
      await t.rejects(sessions.insert(txn, [session(1, hourMs), session(9, hourMs, 't6')]), {
        ...duplicate,
        rowIndex: 1,
      })
    })
    t.equal(await storedKeys(client, name), 6 * keysPerRow, 'a failed call has deleted nothing')
    await run(async txn => {
      // Rows 1 and 2 go for one new row. Two new rows share what row 3 had.
      await sessions.insert(txn, [session(1, hourMs, 't2'), session(3, hourMs, 'x'), session(7, hourMs, 't3')])
      await sessions.update(txn, { id: 6 }, { token: 't4' })
      await sessions.upsert(txn, session(8, hourMs, 't5'))
    })
    t.equal(await storedKeys(client, name), 5 * keysPerRow)
    t.has(await sessions.check(), { isConsistent: true, rows: 5 })
  }
})

test('an upsert of a due row keeps none of its columns, and two rows of it cannot share a value', async t => {
  const sessions = await createSessions(client, 'upserts', [])
  const columns = { ...sessionsDefinition.columns, secret: 'text?' } as const
  const wide = await openTable(client, { ...sessionsDefinition, name: 'upserts', columns })
  await client.transact(txn =>
    wide.insert(
      txn,
      [500, hourMs].map((ms, id) => ({ ...session(id, ms), secret: 's' })),
    ),
  )
  await pause(600)
  await t.rejects(
    client.transact(txn => sessions.upsert(txn, [session(0, hourMs), session(2, hourMs, 't0')])),
    duplicate,
  )
  await client.transact(txn => sessions.upsert(txn, [session(0, hourMs), session(1, hourMs)]))
  const secretOf = async (id: number) => (await wide.get(client.snapshot(), { id }))!.secret
  t.strictSame([await secretOf(0), await secretOf(1)], [null, 's'])
  t.equal(await storedKeys(client, 'upserts'), 2 * keysPerRow)
})

test("a client's clock hides no row, and a row is replaced only when that clock finds it due too", async t => {
  const row = session(1, 1_000)
  await createSessions(client, 'clocks', [row, session(2, 1_000)])
  const [ahead, behind, late] = [clientWithClock(hourMs), clientWithClock(-hourMs), clientWithClock(-1_500)]
  const open = (by: KarstClient) => openTable(by, { ...sessionsDefinition, name: 'clocks' })
  const insert = async (by: KarstClient, id: number) => {
    const sessions = await open(by)
    await by.transact(txn => sessions.insert(txn, session(id, hourMs)))
  }
  t.same(await (await open(ahead)).get(ahead.snapshot(), row), row)
  await t.rejects(insert(ahead, 1), duplicate)
  await pause(1_000)
  t.equal(await (await open(behind)).get(behind.snapshot(), row), undefined)
  await t.rejects(insert(behind, 1), { ...duplicate, message: /not by this machine's clock/ })
  await insert(late, 1)
  t.ok(after(-1_500) >= row.until!, 'a small difference is waited for')
})

test('a serializable transaction does not commit after a row that it has seen is due', async t => {
  for (const { alterable, pessimistic } of modes) {
    const sessions = await createSessions(client, `serial-${alterable}-${pessimistic}`, [], alterable)
    const reads: Record<string, (txn: Transaction, id: number) => Promise<unknown>> = {
      get: (txn, id) => sessions.get(txn, { id }),
      getForUpdate: (txn, id) => sessions.getForUpdate(txn, { id }),
      renewal: (txn, id) => sessions.update(txn, { id }, { until: after(hourMs) }),
      duplicate: (txn, id) => t.rejects(sessions.insert(txn, session(100 + id, null, `t${id}`)), duplicate),
    }
    for (const [id, [name, read]] of Object.entries(reads).entries()) {
      await client.transact(txn => sessions.insert(txn, session(id, 300)))
      const txn = client.begin({ pessimistic })
      await read(txn, id)
      txn.put('effect', name)
      await pause(400)
      await t.rejects(txn.commit(), expired, name)
    }
  }
  t.equal(await client.snapshot().get('effect'), undefined)
})

test('transact then runs again, and other transactions are not held to the expiry', async t => {
  const sessions = await createSessions(client, 'retried', [])
  const slow = async (id: number, options: object, readOptions = {}, writes = true): Promise<unknown> => {
    await client.transact(txn => sessions.insert(txn, session(id, 300)))
    return await client.transact(async txn => {
      const row = await sessions.get(txn, { id }, readOptions)
      await pause(400)
      if (writes) txn.put('retried', '')
      return [txn.attempt, row !== undefined]
    }, options)
  }
  t.same(await slow(1, {}), [2, false])
  t.same(await slow(2, { isolation: 'snapshot' }), [1, true])
  t.same(await slow(3, {}, { snapshot: true }), [1, true])
  t.same(await slow(4, {}, {}, false), [1, true])

  await client.transact(txn => sessions.insert(txn, session(5, 300)))
  const holder = client.begin({ pessimistic: true })
  await sessions.getForUpdate(holder, { id: 5 })
  await pause(400)
  await t.rejects(holder.commit(), expired, 'one that only holds locks has a commit timestamp too')
})

test('a renewal in time commits in one phase', async t => {
  const sent: string[] = []
  const counted = world.client(name => (sent.push(name), 'served'))
  const sessions = await createSessions(counted, 'fast', [session(1, 5_000)], false)
  await pause(100)
  sent.length = 0
  await counted.transact(txn => sessions.update(txn, { id: 1 }, { until: after(hourMs) }))
  t.same(
    sent.filter(name => name !== 'KvGet'),
    ['KvPrewrite'],
  )
})

test('addIndex deletes the due rows that stand in its way, and no others', async t => {
  const long = { ...session(9, 300), user: 'x'.repeat(9_000) }
  const users = ['a', 'a', 'b', 'c', 'd', 'b', 'c', 'e', 'e']
  const lives = [300, hourMs, 300, hourMs, 300, hourMs, 300, 300, 300]
  const rows = users.map((user, id) => ({ ...session(id, lives[id]!), user }))
  const sessions = await openTable(client, { ...sessionsDefinition, name: 'built', indexes: {}, alterable: true })
  await client.transact(txn => sessions.insert(txn, [...rows, long]))
  const unique = { columns: ['user'], unique: true } as const
  await t.rejects(sessions.addIndex('byUser', unique), { code: 'IndexBuild' })
  await pause(400)
  await sessions.addIndex('byUser', unique, { batchRows: 3 })
  t.has(await sessions.check(), { isConsistent: true, rows: 3 })
  t.same(await sessions.get(client.snapshot(), { id: 4 }, { withExpired: true }), rows[4])
})

test('check finds a row that the cluster would never delete, and dropTable leaves nothing in the queue', async t => {
  const sessions = await createSessions(client, 'checked', [session(1, hourMs), session(2, hourMs), session(3, null)])
  const prefix = await prefixOf(client, 'checked')
  const [entry] = (await keysUnder(client, expiryQueuePrefix)).filter(key => key.includes(prefix))
  await client.transact(txn => txn.delete(bytesOf(entry!)))
  t.same((await sessions.check()).problems, [{ index: '(expiry)', kind: 'missingEntry', values: { id: 1 } }])
  await dropTable(client, 'checked')
  t.equal(await storedKeys(client, 'checked', prefix), 0)
})
