/** How many rows a query reads, and what a serializable transaction then depends on. */
import t, { type Test } from 'tap'
import { KeyOrder } from '../../../src/client/table/keys.js'
import {
  count,
  openTable,
  startCluster,
  tableLimits,
  type Condition,
  type Fields,
  type Query,
  type RowOf,
  type Transaction,
} from '../../../src/index.js'
import { temporaryFolder } from '../../engine/helpers.js'
import { useSteadyClock } from '../../steady-clock.js'
import { range, Regions } from './kit.js'
import { ObservedQueries } from './observed-queries.js'

useSteadyClock()

const folder = temporaryFolder()
const cluster = await startCluster({ stores: 1, dataDir: folder.path })
const observed = new ObservedQueries(cluster)
const { client } = observed
t.teardown(async () => {
  client.close()
  await cluster.close()
  folder.remove()
})

const definition = {
  name: 'tickets',
  columns: { id: 'integer', status: 'integer', created: 'integer', email: 'text', due: 'integer?', note: 'text' },
  primaryKey: ['id'],
  indexes: {
    byCreated: { columns: ['created'] },
    byDue: { columns: ['due'] },
    byEmail: { columns: ['email'], unique: true },
    byStatus: { columns: ['status', 'created'] },
  },
} as const
type Ticket = RowOf<typeof definition.columns>
type Build = (row: Fields<Ticket>) => Condition

/** The statuses 0 to 3 alternate, and the newest tickets all have status 4. */
const ticketOf = (id: number): Ticket => ({
  id,
  status: id >= 1_800 ? 4 : id % 4,
  created: Math.floor(id / 3),
  email: `${id}@example.com`,
  due: id % 2 === 0 ? null : 5_000 - id,
  note: `note ${id % 10}`,
})
const model = range(0, 2_000).map(ticketOf)
const tickets = await openTable(client, definition)
await client.transact(txn => tickets.insert(txn, model))
const regions = new Regions(cluster)
const keys = await regions.tableKeys(client)
for (let at = 700; at < keys.length; at += 1_300) await regions.split(keys[at]!)
// A scan that meets a lock starts again.
await tickets.check()

const all = tickets.query()
const where = (build: Build): Query<Ticket> => all.where(build)
const newestFirst = <Row extends Pick<Ticket, 'created' | 'id'>>(query: Query<Row>): Query<Row> =>
  query.orderBy('created', 'desc').orderBy('id', 'desc')

/** Asserts the result, and that it took at most three rows for each of its own, plus `spare`. */
async function reads(
  t: Test,
  name: string,
  run: () => Promise<unknown[]>,
  wanted: unknown[],
  spare = 0,
): Promise<void> {
  const before = await observed.rowsRead()
  t.strictSame(await run(), wanted, name)
  const read = (await observed.rowsRead()) - before
  t.ok(read <= 3 * wanted.length + spare, `${name} reads ${read} rows for ${wanted.length}`)
}

void t.test('the usual cursor condition reads a page', async t => {
  const forms: Readonly<Record<string, Build>> = {
    nested: row => row.created.gt(300).or(row.created.eq(300).and(row.id.gt(901))),
    bounded: row => row.created.gte(300).and(row.created.gt(300).or(row.id.gt(901))),
    negated: row =>
      row.created
        .lt(300)
        .or(row.created.eq(300).and(row.id.lte(901)))
        .not(),
  }
  for (const [name, build] of Object.entries(forms)) {
    const query = where(build).orderBy('created').orderBy('id')
    await reads(t, name, () => query.limit(20).toArray(), model.slice(902, 922))
    await reads(t, `${name}, first`, () => query.limit(1).toArray(), [model[902]])
    t.match(query.explain(), { index: 'byCreated', ranges: 1, isFullScan: false, isOrdered: true })
  }
  const back = newestFirst(where(row => row.created.lt(300).or(row.created.eq(300).and(row.id.lt(901)))))
  await reads(t, 'descending', () => back.limit(20).toArray(), model.slice(881, 901).reverse())
})

void t.test('alternatives read their own rows', async t => {
  const cases: readonly (readonly [Build, number[]])[] = [
    [row => row.id.eq(7).or(row.id.eq(200)), [7, 200]],
    [
      row =>
        row.id
          .lt(2)
          .or(row.id.gt(1_998))
          .or(row.id.in([1, 50])),
      [0, 1, 50, 1_999],
    ],
    [row => row.id.between(1, 1_998).not(), [0, 1_999]],
    [row => row.created.lt(1).or(row.created.gt(665)), [0, 1, 2, 1_998, 1_999]],
    [row => row.email.eq('7@example.com').or(row.email.startsWith('200@')), [7, 200]],
    [
      row =>
        row.status
          .eq(1)
          .and(row.created.eq(3))
          .or(row.status.eq(2).and(row.created.lt(1))),
      [2, 9],
    ],
    [
      row =>
        row.id
          .eq(7)
          .and(row.note.like('%7'))
          .or(row.id.eq(8).and(row.note.like('%7'))),
      [7],
    ],
    [row => row.id.isNull().or(row.due.in([])), []],
  ]
  for (const [build, ids] of cases) {
    const run = async (): Promise<Ticket[]> => (await where(build).toArray()).sort((left, right) => left.id - right.id)
    await reads(t, String(build), run, ids.map(ticketOf))
  }
})

void t.test('alternatives on different columns each use their index', async t => {
  const query = where(row =>
    row.email
      .eq('7@example.com')
      .or(row.id.in([7, 8]))
      .or(row.due.gt(4_996)),
  )
  t.match(query.explain(), { index: /^byEmail or primary or byDue$/, isFullScan: false })
  await reads(t, 'rows', () => query.orderBy('id', 'desc').toArray(), [8, 7, 3, 1].map(ticketOf))
  const totals = query.aggregate(row => ({ rows: count(), ids: row.id.sum() }))
  await reads(t, 'aggregates', () => totals.toArray(), [{ rows: 4, ids: 19 }], 5)
  await reads(t, 'max', () => query.aggregate(row => ({ id: row.id.max() })).toArray(), [{ id: 8 }], 5)
  const orNull = where(row => row.due.eq(4_999).or(row.id.eq(2)))
  t.equal((await orNull.toArray()).length, 2, 'a row for which an earlier alternative is null')

  const wide = where(row => row.status.eq(1).or(row.created.lt(100))).select('id', 'status', 'created')
  const newest = model.filter(({ status }) => status === 1).map(({ id, status, created }) => ({ id, status, created }))
  await reads(t, 'a page of each', () => newestFirst(wide).limit(50).toArray(), newest.reverse().slice(0, 50), 3 * 50)
  t.match(where(row => row.id.eq(1).or(row.note.eq(''))).explain(), { index: /^primary$/, isFullScan: true })

  const { alternativesMax } = tableLimits
  for (const [alternatives, isFullScan] of [
    [alternativesMax, false],
    [alternativesMax + 1, true],
  ] as const) {
    const many = where(row => range(1, alternatives).reduce((any, id) => any.or(row.id.eq(id)), row.created.eq(500)))
    t.strictSame([many.explain().isFullScan, await many.count()], [isFullScan, alternatives + 2])
  }
})

void t.test('a condition that keeps nearly all values is no reason to look up rows', async t => {
  const builds: Build[] = [row => row.status.ne(1), row => row.due.isNotNull(), row => row.due.in([1, 2]).not()]
  for (const build of builds) t.match(where(build).explain(), { index: 'primary', isFullScan: true }, String(build))
  await reads(t, 'but it narrows an index that suffices', () => where(builds[1]!).select('due').limit(1).toArray(), [
    { due: 3_001 },
  ])
})

void t.test('min and max read one row each', async t => {
  const cases: readonly (readonly [Query<Ticket>, keyof Ticket, unknown, unknown])[] = [
    [all, 'id', 0, 1_999],
    [all, 'due', 3_001, 4_999],
    [all, 'email', '0@example.com', '9@example.com'],
    [where(row => row.status.eq(2)), 'created', 0, 599],
    [where(row => row.id.lt(900)), 'id', 0, 899],
    [where(row => row.due.isNull()), 'due', null, null],
  ]
  for (const [query, name, least, most] of cases) {
    const both = query.aggregate(row => ({ least: row[name].min(), most: row[name].max() }))
    await reads(t, name, () => both.toArray(), [{ least, most }])
    t.match(both.explain(), { isOrdered: true })
  }
  const listed = where(row => row.status.in([1, 2])).aggregate(row => ({ most: row.created.max() }))
  await reads(t, 'of a list', () => listed.toArray(), [{ most: 599 }])
  const counted = all.aggregate(row => ({ most: row.id.max(), rows: count() }))
  t.strictSame(await counted.toArray(), [{ most: 1_999, rows: 2_000 }])
  const rare = where(row => row.note.eq('none')).aggregate(row => ({ most: row.created.max() }))
  t.match(rare.explain(), { index: 'primary' }, 'a scan is faster than looking up every row')
})

void t.test('the values of a list are merged in order', async t => {
  for (const statuses of [
    [1, 3],
    [0, 1, 2, 3, 4],
    [2, 7, 8],
  ]) {
    const query = newestFirst(where(row => row.status.in(statuses)))
    const wanted = model.filter(({ status }) => statuses.includes(status)).reverse()
    for (const limit of [1, 50, 300]) {
      const name = `${limit} of ${statuses.join()}`
      const page = wanted.slice(0, limit)
      const spare = Math.min(64, limit * statuses.length)
      await reads(t, name, () => query.limit(limit).toArray(), page, spare)
      const ids = page.map(({ id }) => ({ id }))
      await reads(t, `${name}, from the index`, () => query.select('id').limit(limit).toArray(), ids, spare)
    }
  }
  observed.reset()
  await newestFirst(where(row => row.status.in([0, 1, 2])))
    .select('id')
    .limit(50)
    .toArray()
  t.ok(observed.requests <= 4, `evenly mixed values take ${observed.requests} requests`)
})

void t.test('every page reads a page', async t => {
  const queries = {
    'in any order': [all, model],
    'by an index with ties': [all.orderBy('created'), model],
    'by a prefix of an index': [all.orderBy('status'), model.toSorted((left, right) => left.status - right.status)],
    'through nulls': [
      all.orderBy('due', 'desc'),
      model.toSorted((left, right) => (right.due ?? 0) - (left.due ?? 0) || right.id - left.id),
    ],
    'of one value': [where(row => row.status.eq(2)), model.filter(({ status }) => status === 2)],
    'of a list': [
      where(row => row.status.in([1, 2, 4])).orderBy('created', 'desc'),
      model.filter(({ status }) => [1, 2, 4].includes(status)).reverse(),
    ],
  } as const
  for (const [name, [query, wanted]] of Object.entries(queries)) {
    let after = (await query.page(Math.floor(0.49 * wanted.length))).next
    const next = async (): Promise<Ticket[]> => {
      const page = await query.page(50, { after })
      after = page.next
      return page.rows
    }
    for (const from of [0, 50].map(skipped => Math.floor(0.49 * wanted.length) + skipped))
      await reads(t, name, next, wanted.slice(from, from + 50), name === 'of a list' ? 64 : 0)
  }
})

void t.test('a row by its unique index takes two reads of a key, and no plan', async t => {
  const byEmail = (email: string, txn?: Transaction): Query<Ticket> =>
    tickets.query(txn).where(row => row.email.eq(email))
  const requestsOf = async (query: Query<unknown>): Promise<unknown[]> => {
    observed.reset()
    return [await query.first(), observed.keyReads, observed.requests]
  }
  const seven = byEmail('7@example.com')
  t.strictSame(await requestsOf(seven), [model[7], 2, 0])
  t.strictSame(await requestsOf(seven.select('id')), [{ id: 7 }, 1, 0])
  t.strictSame(await requestsOf(byEmail('nobody')), [undefined, 1, 0])
  t.strictSame(await requestsOf(seven.where(row => row.due.isNull().or(row.due.gt(4_993)))), [undefined, 2, 0])
  t.strictSame(await requestsOf(where(row => row.id.eq(7))), [model[7], 1, 0])
  t.strictSame(await requestsOf(seven.where(row => row.note.like('%7'))), [model[7], 0, 2], 'only a store knows like')
  t.strictSame(await requestsOf(byEmail('x'.repeat(8_000))), [undefined, 0, 1], 'no key is this long')

  const txn = client.begin()
  await tickets.update(txn, { id: 7 }, { email: 'moved' })
  t.strictSame(await requestsOf(byEmail('7@example.com', txn)), [undefined, 1, 0])
  t.strictSame(await requestsOf(byEmail('moved', txn)), [{ ...model[7], email: 'moved' }, 1, 0])
  await txn.rollback()
})

void t.test('a limit that few looked-up rows satisfy takes few requests', async t => {
  observed.reset()
  const rare = where(row => row.note.eq('note 3').and(row.email.like('1__3@%'))).orderBy('created')
  t.strictSame(await rare.limit(2).toArray(), [model[1_003], model[1_013]])
  t.ok(observed.requests <= 20, `${observed.requests} requests`)
})

void t.test('beyond its limits, the planner reads more and returns the same', async t => {
  const { mergedValuesMax, rangesMax } = tableLimits
  const newest = model.toReversed().slice(0, 3)
  for (const [values, isOrdered] of [
    [mergedValuesMax, true],
    [mergedValuesMax + 1, false],
  ] as const) {
    const query = newestFirst(where(row => row.status.in(range(0, values)))).limit(3)
    t.strictSame([query.explain().isOrdered, await query.toArray()], [isOrdered, newest])
  }

  const evens = (length: number): number[] => range(0, length).map(at => 2 * at)
  const pairs = (times: number): Query<Ticket> =>
    where(row => row.status.in(evens(100)).and(row.created.in(evens(times)))).useIndex('byStatus')
  const times = rangesMax / 100
  t.strictSame([pairs(times).explain().ranges, pairs(times + 1).explain().ranges], [rangesMax, 100])
  const wanted = model.filter(({ status, created }) => status % 2 === 0 && created % 2 === 0 && created <= 2 * times)
  t.equal(await pairs(times + 1).count(), wanted.length)

  // Multiplied out, this has 2^40 alternatives.
  const clauses = range(0, 40).reduce(
    (query, at) => query.where(row => row.created.ne(at).or(row.id.ne(3 * at))),
    where(row => row.status.eq(1)),
  )
  t.equal(await clauses.count(), 440)
  await reads(t, 'its simple part still narrows', () => clauses.select('id').limit(1).toArray(), [{ id: 1 }])

  const long = where(row => row.email.eq('x'.repeat(9_000)).not().and(row.id.lt(2)))
  t.equal(await long.count(), 2, 'a value that no key can hold')
})

void t.test('the planner does not encode a long value once for each range', async t => {
  const columns = { id: 'integer', n: 'integer', text: 'text' } as const
  const indexes = { textFirst: { columns: ['text', 'n'] }, textLast: { columns: ['n', 'text'] } } as const
  const table = await openTable(client, { name: 'wordy', columns, primaryKey: ['id'], indexes })
  const texts = range(0, 20).map(at => `${at}`.padEnd(7_000, 'x'))
  await client.transact(txn => table.insert(txn, { id: 2, n: 2, text: texts[0]! }))
  const listed = table.query().where(row => row.text.in(texts))
  const queries = {
    textLast: listed.where(row => row.n.in(range(0, 200))),
    textFirst: listed.where(row =>
      range(0, 200)
        .map(at => row.n.eq(at).and(row.id.eq(at)))
        .reduce((any, pair) => any.or(pair)),
    ),
  }
  const parts = t.capture(KeyOrder.prototype, 'part', Reflect.get(KeyOrder.prototype, 'part'))
  for (const [index, query] of Object.entries(queries)) {
    t.equal(query.useIndex(index).explain().isFullScan, false)
    const bytes = parts().reduce((sum, { args }) => sum + String(args[1]).length, 0)
    t.ok(bytes < 1 << 20, `${index} encodes ${bytes} bytes`)
    t.equal(await query.useIndex(index).count(), 1)
    parts()
  }
})

void t.test('many extremes share one scan, instead of a plan for each', async t => {
  for (const [length, isOrdered] of [
    [16, true],
    [17, false],
  ] as const) {
    const named = <T>(value: T): Record<string, T> => Object.fromEntries(range(0, length).map(at => [`m${at}`, value]))
    const query = all.aggregate(row => named(row.id.max()))
    t.strictSame([query.explain().isOrdered, await query.first()], [isOrdered, named(1_999)])
  }
})

void t.test('a serializable transaction depends on what precedes its last row, and on nothing after it', async t => {
  const table = await openTable(client, { ...definition, name: 'guarded' })
  const rowOf = (id: number, status: number, created: number): Ticket => ({ ...ticketOf(id), status, created })
  const rows = [rowOf(1, 1, 10), rowOf(2, 2, 20), rowOf(3, 1, 30), rowOf(4, 2, 40)]
  type Change = (txn: Transaction) => Promise<unknown>
  const adding =
    (status: number, created: number, email = 'new'): Change =>
    txn =>
      table.insert(txn, { ...rowOf(9, status, created), email })
  const editing =
    (id: number): Change =>
    txn =>
      table.update(txn, { id }, { note: 'edited' })
  const conflicts = async (read: (query: Query<Ticket>) => Promise<unknown>, changes: Change[]): Promise<boolean[]> => {
    const found: boolean[] = []
    for (const change of changes) {
      await client.transact(txn => Promise.all([table.delete(txn, { id: 9 }), table.upsert(txn, rows)]))
      const txn = client.begin({ isolation: 'serializable' })
      await read(table.query(txn))
      await client.transact(change)
      txn.put('guard', '')
      found.push(
        await txn.commit().then(
          () => false,
          (error: unknown) => /Conflict|Serializ/.test(String(error)),
        ),
      )
    }
    return found
  }
  const listed = (query: Query<Ticket>): Query<Ticket> => query.where(row => row.status.in([1, 2, 3]))
  t.strictSame(
    await conflicts(
      query => listed(query).orderBy('created').limit(2).toArray(),
      [adding(1, 15), adding(3, 5), editing(1), editing(2), adding(1, 25), adding(3, 25), adding(4, 5), editing(3)],
    ),
    [true, true, true, true, false, false, false, false],
  )
  t.strictSame(
    await conflicts(
      query => listed(query).orderBy('created', 'desc').select('id').limit(2).toArray(),
      [adding(2, 35), adding(3, 50), adding(2, 25), adding(3, 25)],
    ),
    [true, true, false, false],
  )
  t.strictSame(
    await conflicts(
      query => query.aggregate(row => ({ last: row.created.max() })).first(),
      [adding(1, 50), adding(1, 35)],
    ),
    [true, false],
  )
  const either = (query: Query<Ticket>): Query<Ticket> => query.where(row => row.status.eq(3).or(row.created.lt(15)))
  for (const read of [
    (query: Query<Ticket>) => either(query).count(),
    (query: Query<Ticket>) => either(query).toArray(),
  ])
    t.strictSame(await conflicts(read, [adding(3, 50), adding(1, 5), adding(1, 50)]), [true, true, false])
  const byEmail = (email: string) => (query: Query<Ticket>) => query.where(row => row.email.eq(email)).first()
  t.strictSame(await conflicts(byEmail('new'), [adding(1, 1), adding(1, 1, 'other')]), [true, false])
  t.strictSame(await conflicts(byEmail('1@example.com'), [editing(1), editing(2)]), [true, false])
})
