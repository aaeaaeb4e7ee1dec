/** What programs see of expired rows that are still stored. No sweeper runs here. */
import type { KarstClient } from '../../../src/client/client.js'
import { count, dropTable, listTables, openTable } from '../../../src/client/table/index.js'
import { catalogKey } from '../../../src/client/table/keys.js'
import { bytesOf } from '../../../src/client/table/values.js'
import type { Transaction } from '../../../src/client/txn/transaction.js'
import { fromUtf8 } from '../../../src/common/encoding/bytes.js'
import { expiryQueuePrefix } from '../../../src/meta/expiry-queue.js'
import { invalid, keysUnder, prefixOf } from './alter-kit.js'
import {
  createSessions,
  ExpiryWorld,
  hourMs,
  keysPerRow,
  sessionsDefinition,
  storedKeys,
  type Sessions,
} from './expiry-kit.js'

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
  const row = session(1, 1_000)
  const lasting = session(2, null)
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
  const ahead = clientWithClock(hourMs)
  const behind = clientWithClock(-hourMs)
  const late = clientWithClock(-1_500)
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
  const upsert = async (by: KarstClient) => {
    const sessions = await open(by)
    await by.transact(txn => sessions.upsert(txn, session(2, hourMs)))
  }
  await t.rejects(upsert(behind), { ...duplicate, message: /not by this machine's clock/ }, 'nor is it revived')
  await insert(late, 1)
  t.ok(after(-1_500) >= row.until!, 'a small difference is waited for')
})

test('with read committed, a slow get finds a row that is renewed meanwhile', async t => {
  let isSlow = false
  const reader = world.client(name => (name === 'KvGet' && isSlow ? 'slow' : 'served'))
  await createSessions(client, 'renewed', [session(1, 1_000), session(2, 1_000)], false)
  const sessions = await openTable(reader, { ...sessionsDefinition, name: 'renewed', alterable: false })
  await using txn = reader.begin({ isolation: 'committed' })
  isSlow = true
  const found = Promise.all([1, 2].map(async id => (await sessions.get(txn, { id }))?.id))
  await pause(300)
  isSlow = false
  await reader.transact(other => sessions.update(other, { id: 1 }, { until: after(hourMs) }))
  t.strictSame(await found, [1, undefined])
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

type Run = (query: ReturnType<Sessions['query']>, options?: { withExpired: true }) => Promise<unknown>
const ids = async (rows: Promise<{ id: number }[]>): Promise<number[]> => (await rows).map(({ id }) => id)

/** Each depends on row 1, which is the first to expire. Row 3 has the same user. */
const queries: Record<string, Run> = {
  scan: (query, options) => ids(query.orderBy('id').toArray(options)),
  sorted: (query, options) => ids(query.orderBy('user', 'desc').orderBy('token').limit(2).toArray(options)),
  key: (query, options) => ids(query.where(row => row.id.eq(1)).toArray(options)),
  unique: (query, options) =>
    ids(
      query
        .where(row => row.token.eq('t1'))
        .select('id')
        .toArray(options),
    ),
  indexAlone: (query, options) => ids(query.useIndex('byUser').select('id').orderBy('id').toArray(options)),
  merged: (query, options) =>
    ids(
      query
        .where(row => row.user.in(['u0', 'u1']))
        .select('id')
        .orderBy('id')
        .limit(2)
        .toArray(options),
    ),
  page: async (query, options) => (await query.select('id').page(1, options)).rows,
  count: (query, options) => query.where(row => row.user.eq('u1')).count(options),
  min: (query, options) => query.aggregate(row => ({ id: row.id.min(), token: row.token.min() })).toArray(options),
  groups: (query, options) =>
    query
      .groupBy('user')
      .aggregate(() => ({ rows: count() }))
      .orderBy('rows', 'desc')
      .limit(1)
      .toArray(options),
}
const lasting = (): ReturnType<typeof session>[] => [session(2, hourMs), session(3, null)]

test('no kind of query finds a due row, stored or its own, unless it has withExpired', async t => {
  const without = await createSessions(client, 'without', lasting())
  const all = await createSessions(client, 'all', [session(1, hourMs), ...lasting()])
  const sessions = await createSessions(client, 'queried', [session(1, 300), ...lasting()])
  await pause(400)
  for (const [name, run] of Object.entries(queries)) {
    if (name === 'groups') continue
    const live = await run(without.query())
    const stored = await run(all.query())
    t.notSame(live, stored, name)
    t.strictSame(
      [await run(sessions.query()), await run(sessions.query(), { withExpired: true })],
      [live, stored],
      name,
    )
    await using txn = client.begin()
    await without.insert(txn, session(1, -1_000))
    t.strictSame([await run(sessions.query(txn)), await run(without.query(txn))], [live, live], name)
  }
  const groups = sessions
    .query()
    .groupBy('user')
    .aggregate(() => ({ rows: count() }))
  t.same(await groups.orderBy('user').toArray(), [
    { user: 'u0', rows: 1 },
    { user: 'u1', rows: 1 },
  ])
  const locked = await client.transact(txn => ids(sessions.query(txn).orderBy('id').forUpdate().toArray()), {
    pessimistic: true,
  })
  t.same(locked, [2, 3])
  t.ok(sessions.query().useIndex('byUser').select('id').explain().looksUpRows)
})

test('a serializable query holds until the first of its rows is due, and no other row counts', async t => {
  const locking: Record<string, Run> = {
    forUpdate: query => query.select('id').orderBy('id').forUpdate().first(),
    skipLocked: query => query.orderBy('id').forUpdate({ skipLocked: true }).first(),
  }
  const unaffected: Record<string, Run> = {
    limit: query => query.orderBy('token', 'desc').useIndex('primary').first(),
    filtered: query => query.where(row => row.user.eq('u0')).count(),
    max: query => query.aggregate(row => ({ id: row.id.max() })).toArray(),
    lockedLast: query => query.orderBy('id', 'desc').forUpdate().first(),
    withExpired: query => query.toArray({ withExpired: true }),
    snapshot: query => query.toArray({ snapshot: true }),
  }
  const sessions = await createSessions(client, 'bounded', lasting())
  for (const [name, run] of Object.entries({ ...queries, ...locking, ...unaffected })) {
    await client.transact(txn => sessions.upsert(txn, session(1, 300)))
    const expected = name in locking || name === 'lockedLast' ? undefined : await run(sessions.query())
    const txn = client.begin({ pessimistic: name in locking })
    const result = await run(sessions.query(txn))
    if (expected !== undefined) t.strictSame(result, expected, name)
    txn.put('bounded', name)
    await pause(400)
    await (name in unaffected ? t.resolves(txn.commit(), name) : t.rejects(txn.commit(), expired, name))
  }
})
