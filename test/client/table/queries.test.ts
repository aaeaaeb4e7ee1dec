/** Compares queries with the same computation over an array, on both engines. */
import t, { type Test } from 'tap'
import { count, openTable, startCluster, type Condition, type Fields, type Query } from '../../../src/index.js'
import { temporaryFolder } from '../../engine/helpers.js'
import { rounds } from '../../long.js'
import { useSteadyClock } from '../../steady-clock.js'
import { itemOf, itemsDefinition, range, Regions, type Item } from './kit.js'

useSteadyClock()

const order = (left: unknown, right: unknown): number =>
  typeof left === 'string'
    ? Buffer.compare(Buffer.from(left), Buffer.from(right as string))
    : left === right
      ? 0
      : left === null
        ? -1
        : right === null
          ? 1
          : (left as number) < (right as number)
            ? -1
            : 1
const text = (value: unknown): string =>
  JSON.stringify(value, (_, one: unknown) => (typeof one === 'bigint' ? `${one}n` : one))
const sum = (values: readonly number[]): number | null =>
  values.length === 0 ? null : values.reduce((left, right) => left + right)

const conditions: readonly (readonly [index: string, (row: Fields<Item>) => Condition, (row: Item) => boolean])[] = [
  ['primary', row => row.isNew.or(row.isNew.not()), () => true],
  ['primary', row => row.id.gt(-3).and(row.id.lte(140)), row => row.id > -3 && row.id <= 140],
  ['primary', row => row.id.in([250, -100, 7, 7, 9_999]), row => [250, -100, 7].includes(row.id)],
  ['primary', row => row.id.lt(2.5), row => row.id < 2.5],
  ['primary', row => row.id.gt(5).and(row.id.lt(5)), () => false],
  ['primary', row => row.id.in([]), () => false],
  ['primary', row => row.shop.like('z_r%'), row => row.shop === 'zürich'],
  [
    'primary',
    row => row.stock.times(2).minus(row.price).gt(3),
    row => row.stock !== null && row.stock * 2 - row.price > 3,
  ],
  ['primary', row => row.stock.eq(3).not(), row => row.stock !== null && row.stock !== 3],
  ['primary', row => row.tag.startsWith(Uint8Array.of(255)), row => row.tag?.[0] === 255],
  ['byShop', row => row.shop.eq('a'), row => row.shop === 'a'],
  ['byShop', row => row.shop.startsWith('a').and(row.isNew), row => row.shop.startsWith('a') && row.isNew],
  ['byShop', row => row.shop.gt('\uffff'), row => row.shop === '😀'],
  [
    'byShop',
    row => row.shop.in(['', 'ab']).and(row.price.between(-5, 12)),
    row => ['', 'ab'].includes(row.shop) && row.price >= -5 && row.price <= 12,
  ],
  ['byCode', row => row.code.gte(2n ** 57n), row => row.code !== null && row.code >= 2n ** 57n],
  ['byStock', row => row.stock.isNull(), row => row.stock === null],
  ['byStock', row => row.stock.lt(4), row => row.stock !== null && row.stock < 4],
]

/** @param share  selects a quarter of the conditions, unless this is a long run */
async function compare(t: Test, all: Query<Item>, model: readonly Item[], share: number): Promise<void> {
  for (const [index, condition, holds] of conditions.filter((_, at) => at === 0 || (at + share) % rounds(4, 1) === 0)) {
    const query = all.where(condition)
    const rows = model.filter(holds).sort((left, right) => left.id - right.id)
    const sorted = (key: keyof Item, sign: number): Item[] =>
      [...rows].sort((left, right) => sign * (order(left[key], right[key]) || left.id - right.id))
    const stocks = rows.flatMap(({ stock }) => stock ?? [])
    const groups = [...new Set(rows.map(row => row.shop))]
      .sort(order)
      .flatMap(shop =>
        [false, true].map(isNew => {
          const members = rows.filter(row => row.shop === shop && row.isNew === isNew)
          return { shop, isNew, rows: members.length, total: sum(members.map(row => row.price)) }
        }),
      )
      .filter(group => group.rows > 0)
    const expected = {
      index,
      unordered: rows,
      descending: sorted('id', -1).slice(0, 90),
      top: sorted('price', -1).slice(0, 7),
      byStock: sorted('stock', 1).slice(0, 70),
      byStockDown: sorted('stock', -1).map(({ id, stock }) => ({ id, stock })),
      limited: Math.min(rows.length, 5),
      groups,
      totals: [
        {
          rows: rows.length,
          stocked: stocks.length,
          stock: sum(stocks),
          mean: stocks.length === 0 ? null : sum(stocks)! / stocks.length,
          last: sorted('shop', -1)[0]?.shop ?? null,
          least: sorted('price', 1)[0]?.price ?? null,
          codes: rows.reduce<bigint | null>((total, { code }) => (code === null ? total : (total ?? 0n) + code), null),
        },
      ],
    }
    const found = {
      index: query.explain().index,
      unordered: (await query.toArray()).sort((left, right) => left.id - right.id),
      descending: await query.orderBy('id', 'desc').limit(90).toArray(),
      top: await query
        .orderBy(row => row.price.times(2), 'desc')
        .orderBy('id', 'desc')
        .limit(7)
        .toArray(),
      byStock: await query.orderBy('stock').orderBy('id').limit(70).toArray(),
      byStockDown: await query.orderBy('stock', 'desc').orderBy('id', 'desc').select('id', 'stock').toArray(),
      limited: (await query.limit(5).toArray()).length,
      groups: await query
        .groupBy('shop', 'isNew')
        .aggregate(row => ({ rows: count(), total: row.price.sum() }))
        .orderBy('shop')
        .orderBy('isNew')
        .toArray(),
      totals: await query
        .aggregate(row => ({
          rows: count(),
          stocked: row.stock.count(),
          stock: row.stock.sum(),
          mean: row.stock.avg(),
          last: row.shop.max(),
          least: row.price.min(),
          codes: row.code.sum(),
        }))
        .toArray(),
    }
    const wrong = (Object.keys(expected) as (keyof typeof found)[]).filter(
      name => text(found[name]) !== text(expected[name]),
    )
    t.same(
      wrong.map(name => [name, found[name]]),
      wrong.map(name => [name, expected[name]]),
      String(condition),
    )
    t.equal(wrong.length, 0)
  }
}

for (const [share, engine] of ['memory', 'RocksDB'].entries()) {
  void t.test(engine, async t => {
    const folder = temporaryFolder()
    const cluster = await startCluster({ stores: 1, ...(engine === 'RocksDB' && { dataDir: folder.path }) })
    t.teardown(async () => {
      await cluster.close()
      folder.remove()
    })
    const client = cluster.client({ timeoutMs: 120_000 })
    const regions = new Regions(cluster)
    const items = await openTable(client, itemsDefinition)
    const model = new Map(range(-100, 260).map(id => [id, itemOf(id)]))
    await client.transact(txn => items.insert(txn, [...model.values()]))
    const keys = await regions.tableKeys(client)
    for (let at = 150; at < keys.length; at += 230) await regions.split(keys[at]!)

    await t.test('queries over several regions agree with the model', t =>
      compare(t, items.query(), [...model.values()], share),
    )

    await t.test('a transaction sees its own inserts, updates and deletes', async t => {
      const txn = client.begin()
      const before = await items.query().count()
      for (const id of range(-100, 260).filter(id => id % 9 === 0)) {
        if (id % 2 === 0 && model.delete(id)) await items.delete(txn, { id })
        else await items.update(txn, { id }, model.set(id, itemOf(id, 1)).get(id)!)
      }
      await items.insert(
        txn,
        range(300, 330).map(id => model.set(id, itemOf(id)).get(id)!),
      )
      await compare(t, items.query(txn), [...model.values()], share + 2)
      t.equal(await items.query().count(), before, 'others do not')
      await txn.commit()
      for (const index of ['primary', 'byShop', 'byCode', 'byStock'])
        t.equal(await items.query().useIndex(index).count(), model.size)
    })
  })
}
