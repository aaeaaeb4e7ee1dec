/** `page` and its cursors. */
import t from 'tap'
import { datum } from '../../../src/client/table/keys.js'
import { bytesOf, type Cell, type ColumnType } from '../../../src/client/table/values.js'
import {
  InvalidArgumentError,
  InvalidCursorError,
  openTable,
  startCluster,
  tableLimits,
  type Query,
} from '../../../src/index.js'
import { crc32c } from '../../../src/wire/crc32c.js'
import { useSteadyClock } from '../../steady-clock.js'
import { itemOf, itemsDefinition, range } from './kit.js'

useSteadyClock()

const cluster = await startCluster({ stores: 1 })
t.teardown(() => cluster.close())
const client = cluster.client({ timeoutMs: 120_000 })
const items = await openTable(client, itemsDefinition)
const model = range(0, 40).map(id => itemOf(id))
await client.transact(txn => items.insert(txn, model))

async function allPages<Row>(query: Query<Row>, size: number): Promise<Row[][]> {
  const pages: Row[][] = []
  let after: string | undefined
  do {
    const { rows, next } = await query.page(size, { after })
    if (next !== undefined && !/^[\w-]+$/.test(next)) throw new Error(`${next} cannot go into a URL`)
    pages.push(rows)
    after = next
  } while (after !== undefined)
  return pages
}

const refusalOf = (query: Query<unknown>, after: string): Promise<unknown> =>
  query.page(3, { after }).then(
    () => 'accepted',
    (error: unknown) => (error instanceof InvalidCursorError ? error.reason : error),
  )

/** Keeps the cursor's query, and gives it other values and a valid checksum. */
function forged(cursor: string, ...keys: (readonly [ColumnType, Cell])[]): string {
  const values = keys.map(([type, cell]) => bytesOf(datum({ id: 0, name: '', type, isNullable: true }, cell)))
  const bytes = Buffer.concat([Buffer.from(cursor, 'base64url').subarray(0, 5), ...values, Buffer.alloc(4)])
  bytes.writeUInt32BE(crc32c(bytes, 0, bytes.length - 4) >>> 0, bytes.length - 4)
  return bytes.toString('base64url')
}

void t.test('pages have each row once, whatever the ties, nulls and types of the order', async t => {
  const all = items.query()
  for (const direction of ['asc', 'desc'] as const) {
    for (const column of ['shop', 'code', 'price', 'stock', 'isNew', 'tag'] as const) {
      const query = all.orderBy(column, direction)
      const ties = (column === 'shop' ? query.orderBy('price', direction) : query).orderBy('id', direction)
      t.strictSame((await allPages(query, 7)).flat(), await ties.toArray(), `${column} ${direction}`)
    }
  }
  const computed = all.orderBy(row => row.price.dividedBy(row.stock), 'desc').orderBy('isNew')
  const fields = ['id', 'price', 'stock', 'isNew'] as const
  t.strictSame(
    (await allPages(computed.select(...fields), 7)).flat(),
    await computed
      .orderBy('id')
      .select(...fields)
      .toArray(),
  )
  const named = all.select(row => ({ 'sort key 1': row.price, id: row.id }))
  t.strictSame((await allPages(named, 30)).flat(), await named.toArray())
})

void t.test('the last page has no cursor, and is not empty', async t => {
  const sizes = async (size: number): Promise<number[]> =>
    (await allPages(items.query(), size)).map(({ length }) => length)
  t.strictSame([await sizes(20), await sizes(39), await sizes(40)], [[20, 20], [39, 1], [40]])
  const none = items.query().where(row => row.id.eq(-1))
  t.strictSame(await none.page(5, { after: null }), { rows: [], next: undefined })
})

void t.test('a cursor outlives its row, and works in another client and with another size', async t => {
  const definition = { name: 'moving', columns: { at: 'timestamp' }, primaryKey: ['at'] } as const
  const table = await openTable(client, definition)
  const rowAt = (ms: number): { at: Date } => ({ at: new Date(ms) })
  await client.transact(txn => table.insert(txn, [10, 20, 30, 40].map(rowAt)))
  const { next } = await table.query().page(2)
  await client.transact(async txn => {
    await table.delete(txn, rowAt(20))
    await table.insert(txn, [15, 25].map(rowAt))
  })
  const other = await openTable(cluster.client({ timeoutMs: 120_000 }), 'moving')
  t.strictSame(await other.query().page(9, { after: next }), { rows: [25, 30, 40].map(rowAt), next: undefined })
})

void t.test('a damaged cursor is refused', async t => {
  const query = items.query().orderBy('stock')
  const next = (await query.page(20)).next!
  const changed = Array.from(next, (char, at) => next.slice(0, at) + (char === 'A' ? 'B' : 'A') + next.slice(at + 1))
  const cut = range(0, next.length).map(length => next.slice(0, length))
  const illTyped = [
    forged(next, ['integer', 1]),
    forged(next, ['integer', 1], ['integer', 1], ['integer', 1]),
    forged(next, ['text', 'a'], ['integer', 1]),
    forged(next, ['double', 1], ['integer', 1]),
    forged(next, ['double', 0.5], ['integer', 1]),
    forged(next, ['double', NaN], ['integer', 1]),
    forged(next, ['integer', 2n ** 60n], ['integer', 1]),
    forged(next, ['integer', 1], ['integer', null]),
  ]
  const damaged = [...changed, ...cut, ...illTyped, `${next}=`, ` ${next}`, `${next}A`, 'undefined', 'é'.repeat(1e5)]
  t.strictSame([...new Set(await Promise.all(damaged.map(after => refusalOf(query, after))))], ['damaged'])
  const error: unknown = await query.page(1, { after: 'x' }).catch((failure: unknown) => failure)
  t.type(error, InvalidArgumentError)
  t.match(error, { code: 'InvalidArgument', message: /^the cursor is damaged: .*start at the first page$/ })
})

void t.test('a cursor of another query is refused', async t => {
  const ofShop = (table: typeof items, shop: string): ReturnType<typeof items.query> =>
    table.query().where(row => row.shop.eq(shop))
  const next = (await ofShop(items, 'a').orderBy('price').page(1)).next!
  const twin = await openTable(client, { ...itemsDefinition, name: 'twin' })
  const tenant = await openTable(cluster.client({ keyspace: 7, timeoutMs: 120_000 }), itemsDefinition)
  const others = [
    ofShop(items, 'ab').orderBy('price'),
    ofShop(items, 'a').orderBy('price', 'desc'),
    ofShop(items, 'a').orderBy('stock'),
    items.query().orderBy('price'),
    ofShop(twin, 'a').orderBy('price'),
    ofShop(tenant, 'a').orderBy('price'),
  ]
  for (const query of others) t.equal(await refusalOf(query, next), 'otherQuery')
  t.equal(await refusalOf(ofShop(items, 'a').orderBy('price').select('id', 'price'), next), 'accepted')
})

void t.test('a forged cursor only moves within the query', async t => {
  const query = items
    .query()
    .where(row => row.shop.eq('a ').and(row.price.between(5, 20)))
    .orderBy('shop')
    .orderBy('price')
  const rows = await query.toArray()
  const next = (await query.page(1)).next!
  const from = async (shop: string, price: number): Promise<unknown> =>
    (await query.page(50, { after: forged(next, ['text', shop], ['double', price], ['integer', -1]) })).rows
  t.ok(rows.length > 1)
  t.strictSame(
    [await from('', 0), await from('a ', -1e300), await from('a ', 21), await from('ab', 0)],
    [rows, rows, [], []],
  )
})

void t.test('a cursor does not disclose an index column that the query does not return', async t => {
  const definition = { name: 'secrets', columns: { id: 'integer', team: 'integer', token: 'text' } } as const
  const indexes = { byTeam: { columns: ['team', 'token'] } } as const
  const table = await openTable(client, { ...definition, primaryKey: ['id'], indexes })
  const rows = range(0, 3).map(id => ({ id, team: 1, token: `secret${9 - id}` }))
  await client.transact(txn => table.insert(txn, rows))
  const discloses = async (query: Query<unknown>): Promise<boolean> =>
    Buffer.from((await query.page(1)).next!, 'base64url').includes('secret')
  const query = table.query().orderBy('team')
  t.strictSame([await discloses(query), await discloses(query.select('id', 'team'))], [true, false])
})

void t.test('a page may sort by a computed value that it returns, without the columns behind it', async t => {
  const totals = (query: ReturnType<typeof items.query>) =>
    query.select(row => ({ id: row.id, total: row.price.times(2) }))
  const byPriceTimes = (factor: number) => totals(items.query().orderBy(row => row.price.times(factor)))
  for (const query of [totals(items.query()).orderBy('total'), byPriceTimes(2)])
    t.strictSame((await allPages(query, 7)).flat(), await query.orderBy('id').toArray())
  await t.rejects(byPriceTimes(3).page(7), { message: /would disclose price,/ })
})

void t.test('a cursor does not disclose a primary key or a sort key that the query does not return', async t => {
  const columns = { user: 'integer', token: 'text', device: 'text' } as const
  const table = await openTable(client, { name: 'sessions', columns, primaryKey: ['user', 'token'] })
  const rows = range(0, 3).map(at => ({ user: 1, token: `secret${at}`, device: `phone ${at}` }))
  await client.transact(txn => table.insert(txn, rows))
  const mine = table.query().where(row => row.user.eq(1))
  for (const query of [mine, mine.orderBy('device'), mine.orderBy('token')])
    await t.rejects(query.select('device').page(1), { code: 'InvalidArgument', message: /would disclose token,/ })
  for (const query of [mine.select('token'), mine.orderBy('token').select('device', 'token')])
    t.equal((await allPages<unknown>(query, 1)).length, 3)
})

void t.test('the row that only shows that a page follows does not count as read under its lock', async t => {
  const columns = { id: 'integer', n: 'integer' } as const
  const table = await openTable(client, { name: 'counters', columns, primaryKey: ['id'] })
  await client.transact(txn =>
    table.insert(
      txn,
      [1, 2].map(id => ({ id, n: 0 })),
    ),
  )
  const txn = client.begin({ pessimistic: true, isolation: 'snapshot' })
  const stale = (await table.get(txn, { id: 2 }))!
  await client.transact(other => table.update(other, { id: 2 }, { n: 10 }))
  await table
    .query(txn)
    .where(row => row.id.eq(2))
    .select('id')
    .forUpdate()
    .toArray()
  await table.query(txn).page(1)
  await table.update(txn, { id: 2 }, { n: stale.n + 1 })
  await t.rejects(txn.commit(), { code: /Conflict/ })
})

void t.test('the limits of a page and of its cursor', async t => {
  const { pageRowsMax, cursorLengthMax } = tableLimits
  t.equal((await items.query().page(pageRowsMax)).rows.length, model.length)
  for (const size of [0, 1.5, pageRowsMax + 1, '5', undefined])
    await t.rejects(items.query().page(size as number), { message: /^the size of a page must be .* from 1 to 10000/ })
  await t.rejects(items.query().page(1, { after: 7 as never }), { message: /^after must be the next of an earlier/ })
  await t.rejects(items.query().page(1, { cursor: 'x' } as never), { code: 'InvalidArgument', message: /cursor/ })
  await t.rejects(items.query().page(1, 'x' as never), { code: 'InvalidArgument' })
  await t.rejects(items.query().page(1, { timeoutMs: -1 }), { code: 'InvalidArgument' })

  const columns = { id: 'integer', text: 'text' } as const
  const table = await openTable(client, { name: 'long', columns, primaryKey: ['id'] })
  // Eight bytes of text take nine in a key, and the rest of this cursor takes 19.
  const longest = 8 * Math.floor((0.75 * cursorLengthMax - 19) / 9) - 1
  const rows = [longest, longest + 1, longest + 2].map((length, id) => ({ id, text: 'x'.repeat(length) }))
  await client.transact(txn => table.insert(txn, rows))
  const query = table.query().orderBy('text')
  const after = (await query.page(1)).next
  t.strictSame((await query.page(2, { after })).rows, rows.slice(1))
  await t.rejects(query.page(1, { after }), { code: 'LimitExceeded', limit: 'cursorLengthMax' })
})
