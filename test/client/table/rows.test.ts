import { isDeepStrictEqual } from 'node:util'
import t from 'tap'
import { catalogKey } from '../../../src/client/table/keys.js'
import { bytesOf, latin1Of } from '../../../src/client/table/values.js'
import { count, DuplicateRowError, listTables, openTable, startCluster, type Condition } from '../../../src/index.js'
import { useSteadyClock } from '../../steady-clock.js'
import { byCode, byShelf, createParts, interrupting, partOf } from './alter-kit.js'
import { itemOf, itemsDefinition, range } from './kit.js'
import { ObservedQueries } from './observed-queries.js'

useSteadyClock()

const cluster = await startCluster({ stores: 1 })
t.teardown(() => cluster.close())
const client = cluster.client({ timeoutMs: 120_000 })
const items = await openTable(client, itemsDefinition)
const firstItems = range(1, 4).map(id => ({ ...itemOf(id), code: null }))
await client.transact(txn => items.insert(txn, firstItems))
const invalid = (message: RegExp): { code: string; message: RegExp } => ({ code: 'InvalidArgument', message })

void t.test('rows keep extreme values, under a composite primary key', async t => {
  const columns = { a: 'text', b: 'double', n: 'integer', big: 'bigint', constructor: 'bytes?' } as const
  const table = await openTable(client, {
    name: 'extremes',
    columns,
    primaryKey: ['a', 'b'],
    indexes: { byBig: { columns: ['big', 'a'] } },
  })
  const numbers = [
    0,
    -1,
    127,
    128,
    -128,
    -129,
    32_768,
    -32_769,
    2 ** 31,
    -(2 ** 31) - 1,
    Number.MAX_SAFE_INTEGER,
    Number.MIN_SAFE_INTEGER,
  ]
  const rows = numbers.map((n, at) => ({
    a: '\ufeffé\0',
    b: [-Number.MAX_VALUE, -5e-324, 0][at] ?? at / 3,
    n,
    big: at % 2 === 0 ? -(2n ** 63n) : 2n ** 63n - 1n,
    constructor: at === 0 ? null : new Uint8Array(at === 1 ? 70_000 : at - 2).fill(255),
  }))
  await client.transact(txn => table.insert(txn, rows))
  t.ok(isDeepStrictEqual(await table.query().orderBy('a').orderBy('b').toArray(), rows))
  t.ok(isDeepStrictEqual(await Promise.all(rows.map(row => table.get(client.snapshot(), row))), rows))
  t.equal((await table.get(client.snapshot(), { a: rows[0]!.a, b: -0 }))?.n, 127)
  t.same(
    await table
      .query()
      .where(row => row.big.gt(0n))
      .orderBy('b')
      .select('n')
      .toArray(),
    numbers.filter((_, at) => at % 2).map(n => ({ n })),
  )
  await t.rejects(
    table
      .query()
      .select(row => ({ twice: row.n.times(2) }))
      .toArray(),
    invalid(/twice is 18014398509481982.*not a safe/),
  )
  await t.rejects(
    table
      .query()
      .select(row => ({ next: row.big.plus(1n) }))
      .toArray(),
    invalid(/out of range/),
  )
  t.same(
    await table
      .query()
      .select(row => ({ ratio: row.n.dividedBy(0) }))
      .first(),
    { ratio: null },
  )
})

void t.test('a duplicate fails its whole call, and the transaction goes on', async t => {
  for (const pessimistic of [false, true]) {
    const base = pessimistic ? 100 : 400
    const [one, two, three] = range(1, 4).map(id => itemOf(base + id))
    await client.transact(txn => items.insert(txn, one!))
    await client.transact(
      async txn => {
        await t.rejects(items.insert(txn, [two!, one!]), {
          code: 'KeyExists',
          message: /already has a row with id \d+ \(primary key/,
        })
        t.type(await items.insert(txn, [two!, two!]).catch((error: unknown) => error), DuplicateRowError)
        await t.rejects(items.insert(txn, { ...two!, code: one!.code }), { message: /unique index byCode/ })
        await t.rejects(items.insert(txn, [two!, { ...three!, shop: 'x'.repeat(9_000) }]), { code: 'LimitExceeded' })
        const settled = await Promise.allSettled([
          items.insert(txn, two!),
          items.insert(txn, { ...three!, code: two!.code }),
        ])
        t.same(
          settled.map(({ status }) => status),
          ['fulfilled', 'rejected'],
        )
        await t.rejects(items.update(txn, two!, { code: one!.code }), { message: /unique index byCode/ })
        await items.update(txn, one!, { code: null })
        t.match(await items.update(txn, two!, { code: one!.code }), { id: two!.id, code: one!.code })
        await items.insert(txn, { ...three!, code: null })
      },
      { pessimistic },
    )
    const query = items
      .query()
      .where(row => row.id.between(base, base + 9))
      .orderBy('id')
      .select('code')
    for (const index of ['primary', 'byCode'])
      t.same(
        await query.useIndex(index).toArray(),
        [null, one!.code, null].map(code => ({ code })),
      )
  }
})

void t.test('of concurrent transactions that claim one unique value, one commits', async t => {
  const settled = await Promise.allSettled(
    range(200, 206).map(id =>
      client.transact(txn => items.insert(txn, { ...itemOf(id), code: 42n }), { pessimistic: id % 2 === 0 }),
    ),
  )
  t.same(settled.map(one => (one.status === 'fulfilled' ? 'ok' : (one.reason as DuplicateRowError).index)).sort(), [
    ...Array<string>(5).fill('byCode'),
    'ok',
  ])
  t.equal(
    await items
      .query()
      .where(row => row.code.eq(42n))
      .count(),
    1,
  )
})

void t.test('a row that a pessimistic transaction locks after another changed it appears once', async t => {
  await client.transact(txn => items.insert(txn, { ...itemOf(301), stock: 1_000 }))
  // A serializable transaction that has read both versions of a row cannot commit.
  const txn = client.begin({ pessimistic: true, isolation: 'snapshot' })
  const stocks = items
    .query(txn)
    .where(row => row.stock.gte(1_000))
    .select('stock')
  t.same(await stocks.toArray(), [{ stock: 1_000 }])
  await client.transact(other => items.update(other, { id: 301 }, { stock: 1_001 }))
  t.equal((await items.getForUpdate(txn, { id: 301 }))?.stock, 1_001)
  t.same(await stocks.toArray(), [{ stock: 1_001 }])
  await items.update(txn, { id: 301 }, { stock: 1_002 })
  t.same(await stocks.toArray(), [{ stock: 1_002 }])
  await txn.commit()
  t.same(
    await items
      .query()
      .where(row => row.stock.gte(1_000))
      .select('stock')
      .toArray(),
    [{ stock: 1_002 }],
  )
  await t.rejects(stocks.toArray(), { code: 'TxnEnded' })
})

void t.test('a definition may differ from the stored one only in nullable columns', async t => {
  const first = { name: 'notes', columns: { id: 'integer', title: 'text' }, primaryKey: ['id'] } as const
  const old = await openTable(client, first)
  const added = await openTable(client, { ...first, columns: { body: 'text?', title: 'text', id: 'integer' } })
  await client.transact(async txn => {
    await old.insert(txn, { id: 1, title: 'one' })
    await added.insert(txn, { id: 2, title: 'two', body: 'kept' })
    await old.update(txn, { id: 2 }, { title: 'second' })
  })
  t.same(await added.query().orderBy('id').toArray(), [
    { id: 1, title: 'one', body: null },
    { id: 2, title: 'second', body: 'kept' },
  ])
  await t.rejects(
    openTable(client, { ...first, columns: { id: 'integer', title: 'bytes' } }),
    invalid(/title is text, not bytes/),
  )
  await t.rejects(openTable(client, { ...first, columns: { id: 'integer' } }), invalid(/title is text, not absent/))
  await t.rejects(
    openTable(client, { ...first, columns: { ...first.columns, more: 'text' } }),
    invalid(/more is absent, not text/),
  )
  await t.rejects(openTable(client, { ...first, primaryKey: ['title'] }), invalid(/its primary key is id/))
  await t.rejects(
    openTable(client, { ...first, indexes: { byTitle: { columns: ['title'] } } }),
    invalid(/it has no indexes/),
  )
  const elsewhere = cluster.client({ keyspace: 9, timeoutMs: 120_000 })
  t.equal(await (await openTable(elsewhere, first)).query().count(), 0)
  t.throws(() => old.query(elsewhere.snapshot()), invalid(/opened in keyspace 0/))
})

void t.test('computed columns and groups have the values of their inferred types', async t => {
  const row = await items
    .query()
    .where(one => one.id.eq(1))
    .select(one => ({ worth: one.price.times(one.stock), cost: one.price.plus(1) }))
    .first()
  const typed: { worth: number | null; cost: number } = row!
  t.same(typed, { worth: itemOf(1).price * itemOf(1).stock!, cost: itemOf(1).price + 1 })
  // @ts-expect-error stock is nullable
  const worth: number = row!.worth
  const groups: { isNew: boolean; rows: number; codes: bigint | null }[] = await items
    .query()
    .where(one => one.id.eq(1))
    .groupBy('isNew')
    .aggregate(one => ({ rows: count(), codes: one.code.sum() }))
    .toArray()
  t.same([groups, typeof worth], [[{ isNew: false, rows: 1, codes: null }], 'number'])
})

void t.test('what the compiler rejects also fails at run time', async t => {
  const txn = client.begin()
  const query = items.query()
  // @ts-expect-error a missing column
  await t.rejects(items.insert(txn, { id: 900 }), invalid(/shop must be a well-formed string, not undefined/))
  // @ts-expect-error an unknown column
  await t.rejects(items.insert(txn, { ...itemOf(900), colour: 1 }), invalid(/no column "colour"/))
  // @ts-expect-error the primary key
  await t.rejects(items.update(txn, { id: 1 }, { id: 2 }), invalid(/id is in the primary key/))
  // @ts-expect-error a snapshot
  await t.rejects(items.delete(client.snapshot(), { id: 1 }), invalid(/must be a Transaction/))
  // @ts-expect-error a string for a number
  t.throws(() => query.where(row => row.price.gt('5')), invalid(/must be a finite number/))
  // @ts-expect-error null
  t.throws(() => query.where(row => row.stock.eq(null)), invalid(/use isNull/))
  // @ts-expect-error a JavaScript comparison
  t.throws(() => query.where(row => row.id === row.stock), invalid(/needs an expression/))
  // @ts-expect-error a sum of text
  t.throws(() => query.aggregate(row => ({ all: row.shop.sum() })), invalid(/sum needs/))
  // @ts-expect-error not selected
  t.throws(() => query.select('id').orderBy('shop'), invalid(/no column "shop"/))
  for (const bad of [{ id: 0.5 }, { price: NaN }, { code: 2n ** 63n }, { shop: '\ud800' }]) {
    await t.rejects(items.insert(txn, { ...itemOf(900), ...bad }), invalid(/must be/))
  }
  const nested = (depth: number): Promise<number> =>
    query.where(row => range(0, depth).reduce<Condition>((any, id) => any.or(row.id.eq(-id)), row.id.eq(1))).count()
  t.equal(await nested(490), 1)
  t.throws(() => nested(10_000), { message: /expressionDepthMax/ })
  await t.rejects(query.toArray({ concurrency: 0 }), invalid(/concurrency/))
  await t.rejects(query.orderBy('isNew').toArray({ bufferRows: 2 }), { message: /bufferRows/ })
  await t.rejects(
    query
      .groupBy('id')
      .aggregate(() => ({}))
      .toArray({ bufferRows: 2 }),
    { message: /bufferRows/ },
  )
  t.same([await items.update(txn, { id: 900 }, {}), await items.delete(txn, { id: 900 })], [undefined, false])
  await txn.rollback()
})

void t.test('timestamps sort and compare, and JSON comes back as it was written', async t => {
  const columns = { at: 'timestamp', data: 'json', extra: 'json?', until: 'timestamp?' } as const
  const definition = { name: 'typed', columns, primaryKey: ['at'] } as const
  const table = await openTable(client, { ...definition, indexes: { byUntil: { columns: ['until'] } } })
  const values = [{ a: [1, null, { 'ü\ud800': '😀\0' }], b: {} }, '7', 7, false, []]
  const rows = [-8.64e15, -1, 0, 1_700_000_000_123, 8.64e15].map((ms, at) => ({
    at: new Date(ms),
    data: values[at]!,
    extra: null,
    until: at === 2 ? null : new Date(-ms),
  }))
  await client.transact(txn => table.insert(txn, rows))
  t.ok(isDeepStrictEqual(await table.query().orderBy('at').toArray(), rows))
  t.ok(isDeepStrictEqual(await table.get(client.snapshot(), { at: new Date(-1) }), rows[1]))
  const later = table.query().where(row => row.until.gt(new Date(0)).and(row.extra.isNull()))
  t.same(
    [later.explain().index, await later.orderBy('until').select('data').toArray()],
    ['byUntil', [{ data: '7' }, { data: values[0] }]],
  )
  t.strictSame(
    await table
      .query()
      .aggregate(row => ({ last: row.at.max(), all: row.data.count() }))
      .first(),
    { last: rows[4]!.at, all: 5 },
  )

  const circular: unknown[] = []
  circular.push(circular)
  const txn = client.begin()
  for (const data of [
    null,
    undefined,
    NaN,
    1n,
    new Date(),
    { at: new Date() },
    [undefined],
    { map: new Map() },
    { f: () => 1 },
    circular,
  ])
    await t.rejects(table.insert(txn, { at: new Date(5), data: data as never }), invalid(/data must be JSON data/))
  for (const at of [5, '2020-01-01', new Date(NaN)])
    await t.rejects(table.insert(txn, { at: at as never, data: 1 }), invalid(/at must be a valid Date/))
  await txn.rollback()
  const query = table.query()
  const comparisons = [
    () => query.where(row => row.data.eq(7)),
    () => query.orderBy('data'),
    () => query.groupBy('data'),
    () => query.aggregate(row => ({ least: row.data.min() })),
  ]
  for (const build of comparisons) t.throws(build, invalid(/cannot compare JSON values/))
  await t.rejects(
    openTable(client, { ...definition, primaryKey: ['data'] }),
    invalid(/cannot have the JSON column data/),
  )
})

void t.test(
  'after writes in its transaction, a query with a limit still reads only the start of its range',
  async t => {
    const observed = new ObservedQueries(cluster)
    t.teardown(() => {
      observed.client.close()
    })
    const table = await openTable(observed.client, {
      name: 'limited',
      columns: { id: 'integer', rank: 'integer', note: 'text?' },
      primaryKey: ['id'],
      indexes: { byRank: { columns: ['rank'] } },
    })
    const model = new Map(range(0, 400).map(at => [2 * at, { id: 2 * at, rank: -2 * at, note: null }]))
    await observed.client.transact(txn => table.insert(txn, [...model.values()]))
    const txn = observed.client.begin()
    for (const id of [-1, 3, 4, 401, 797, 900])
      await table.upsert(txn, model.set(id, { id, rank: -id, note: null }).get(id)!)
    for (const id of [0, 798]) t.equal(await table.delete(txn, { id }), model.delete(id))
    observed.scanRowsMax = 10
    for (const column of ['id', 'rank'] as const) {
      for (const direction of ['asc', 'desc'] as const) {
        const sorted = [...model.values()].sort(
          (left, right) => (left[column] - right[column]) * (direction === 'asc' ? 1 : -1),
        )
        const query = table.query(txn).orderBy(column, direction)
        observed.requests = 0
        t.same(await query.limit(5).toArray(), sorted.slice(0, 5))
        t.ok(observed.requests <= 6, `${observed.requests} requests, where the range takes 40`)
        if (column === 'id') t.same(await query.toArray(), sorted)
        t.same(await query.limit(5).forUpdate().toArray(), sorted.slice(0, 5))
      }
    }
    await txn.rollback()
  },
)

void t.test('wide rows end a batch early, and a value that is too long for a key fails the build', async t => {
  const parts = await createParts(client, 'wide', 2)
  for (const id of range(2, 5))
    await client.transact(txn => parts.insert(txn, { ...partOf(id), code: 'x'.repeat(2 << 20) }))
  const done: number[] = []
  await parts.addIndex('byShelf', byShelf, { onProgress: progress => done.push(progress.done) })
  t.same(done, [4, 5])
  await t.rejects(parts.addIndex('byCode', byCode, interrupting()), { code: 'Aborted' })
  t.equal(await client.transact(txn => parts.delete(txn, { id: 2 })), true)
  await t.rejects(parts.addIndex('byCode', byCode), {
    code: 'IndexBuild',
    message: /row with id 3 would have \d+ bytes.*8192/,
  })
  t.match(await parts.indexes(), { length: 1 })
})

void t.test('the catalog has the record of 0.5.0, or one with a required column that 0.5.0 refuses', async t => {
  const recordOf = async (name: string): Promise<string> =>
    latin1Of((await client.snapshot().get(bytesOf(catalogKey(name))))!).replace(/^\{"id":\d+,/, '')
  const first = { name: 'released', columns: { id: 'integer', a: 'text?' }, primaryKey: ['id'] } as const
  const indexes = { z: { columns: ['a'], unique: true }, y: { columns: ['a', 'id'] } } as const
  await openTable(client, { ...first, indexes })
  t.equal(
    await recordOf('released'),
    '"columns":[["id","integer"],["a","text?"]],"primaryKey":["id"],"indexes":[["y",["a","id"],false],["z",["a"],true]]}',
  )
  await openTable(client, { ...first, indexes, columns: { ...first.columns, added: 'json?' } })
  t.match(await recordOf('released'), '"columns":[["id","integer"],["a","text?"],["added","json?"]],"primaryKey":')
  await openTable(client, { ...first, name: 'alterable', alterable: true })
  t.match(await recordOf('alterable'), /^"columns":\[\["\(format\)","2, which needs [^"]*later"\]\]/)
  await client.transact(txn => {
    txn.put(bytesOf(catalogKey('future')), '{"format":4}')
  })
  await t.rejects(openTable(client, { ...first, name: 'future' }), { code: 'Unsupported', message: /format 4/ })
})

void t.test('a failed insert or upsert of many rows names the row', async t => {
  const table = await openTable(client, {
    name: 'named rows',
    columns: { key: 'text', code: 'integer', note: 'text?' },
    primaryKey: ['key'],
    indexes: { byCode: { columns: ['code'], unique: true } },
  })
  await client.transact(txn => table.insert(txn, { key: 'old', code: -1 }))
  const faults = {
    'a wrong type': [{ code: 'x' }, 'InvalidArgument'],
    'an unknown column': [{ other: 1 }, 'InvalidArgument'],
    'a stored unique value': [{ code: -1 }, 'KeyExists'],
    'a repeated unique value': [{ code: 3 }, 'KeyExists'],
    'a repeated key': [{ key: 'k3' }, /KeyExists|InvalidArgument/],
    'a long key': [{ key: 'k'.repeat(9_000) }, 'LimitExceeded'],
    'a large row': [{ note: 'n'.repeat(8 << 20) }, 'LimitExceeded'],
  } as const
  for (const method of ['insert', 'upsert'] as const) {
    for (const [name, [fault, code]] of Object.entries(faults)) {
      const rows = range(0, 500).map(at => ({ key: `k${at}`, code: at, ...(at === 317 && fault) }))
      const written = client.transact(txn => table[method](txn, rows as never))
      await t.rejects(written, { code, rowIndex: 317, message: /^rows\[317\]: / }, `${method}: ${name}`)
    }
  }
  await t.rejects(
    client.transact(txn => table.insert(txn, { key: 'old', code: 0 })),
    { message: /^table named rows already has/ },
    'a single row needs no number',
  )
})

void t.test('tables are listed, and opened by their names', async t => {
  const own = cluster.client({ keyspace: 136, timeoutMs: 120_000 })
  t.strictSame(await listTables(own), [])
  await t.rejects(openTable(own, 'items'), invalid(/keyspace 136 has no table "items"/))
  t.strictSame(await listTables(own), [], 'a name creates nothing')

  const plain = { name: 'é', columns: { id: 'bigint' }, primaryKey: ['id'], indexes: {}, alterable: false } as const
  await openTable(own, plain)
  const declared = await openTable(own, { ...itemsDefinition, alterable: true })
  await declared.dropIndex('byStock')
  const indexes = { byCode: itemsDefinition.indexes.byCode, byShop: { columns: ['shop', 'price'], unique: false } }
  t.strictSame(await listTables(own), [{ ...itemsDefinition, indexes, alterable: true }, plain])

  const named = await openTable(own, 'items')
  await own.transact(txn => named.insert(txn, { ...itemOf(1) }))
  t.strictSame(await declared.get(own.snapshot(), { id: 1 }), itemOf(1))
  t.ok((await declared.check()).isConsistent, 'it maintains the indexes')
})
