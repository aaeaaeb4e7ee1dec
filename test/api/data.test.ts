/** Reads, checked writes and idempotency, through two servers. */
import { setTimeout as sleep } from 'node:timers/promises'
import { isDeepStrictEqual } from 'node:util'
import t from 'tap'
import { apiLimits } from '../../src/api/limits.js'
import { SharedSnapshots } from '../../src/api/shared-snapshots.js'
import { TimeoutError } from '../../src/client/errors.js'
import type { Place } from '../../src/client/routing/route-finder.js'
import { dropTable, openTable } from '../../src/client/table/index.js'
import { TxnCalls } from '../../src/client/txn/calls.js'
import { CommitUndeterminedError } from '../../src/client/txn/errors.js'
import { LockResolver } from '../../src/client/txn/lock-resolver.js'
import { SnapshotReads } from '../../src/client/txn/snapshot-reads.js'
import { Transaction } from '../../src/client/txn/transaction.js'
import { startCluster } from '../../src/server/cluster.js'
import { useSteadyClock } from '../steady-clock.js'
import { key, outcomeOf, put, serveApi, type Caller, type Reply } from './kit.js'

useSteadyClock()
const cluster = await startCluster({ stores: 1 })
t.teardown(() => cluster.close())
const { api, client } = await serveApi(t, cluster)
const { api: second } = await serveApi(t, cluster)
await client.pd.changeKeyspace({ action: 'create', name: 'shop' })

const openOrders = (name: string, more: object = {}) =>
  openTable(client, {
    name,
    columns: { id: 'integer', customer: 'text', price: 'double', code: 'text?', ...more },
    primaryKey: ['id'],
    indexes: { byCode: { columns: ['code'], unique: true } },
    alterable: true,
  })
const order = (id: number, customer = 'ada'): object => ({ id, customer, price: id / 2 })
const insert = (table: string, ...rows: object[]): object => ({ type: 'insert', table, rows })
const add = (name: string, amount: unknown = 1): object => ({ type: 'add', key: name, amount })

/** Follows the cursors, and alternates between the servers. */
async function pagesOf(read: object): Promise<unknown[][]> {
  const pages: unknown[][] = []
  for (let cursor: string | undefined; pages.length === 0 || cursor !== undefined;) {
    const page = await (pages.length % 2 === 0 ? api : second).read({ ...read, cursor })
    pages.push(page.entries?.map(entry => entry.key) ?? page.rows!.map(row => row['id']))
    cursor = page.cursor
  }
  return pages
}

await t.test('keys and values are shared with the library, and come back unchanged', async t => {
  const values = ['', '\ufeffé"\\\n\0', { hex: 'ff00' }]
  t.equal(outcomeOf(await api.write(values.map((value, at) => put(`same/${at}`, value)))), '200')
  for (const [at, value] of values.entries()) t.strictSame((await second.read(key(`same/${at}`))).value, value)
  t.same([...(await client.snapshot().get('same/2'))!], [0xff, 0])
  await api.write([{ type: 'delete', key: 'same/0' }])
  t.strictSame(await api.read(key('same/0')), { version: null })
  t.equal(outcomeOf(await api.write([put('same/3'), put('\ud800')])), '400 InvalidArgument writes[1]')
  t.equal(outcomeOf(await api.write([put({ hex: 'abc' })])), '400 InvalidArgument writes[0]')
  t.equal((await api.read(key('same/3'))).version, null)
})

await t.test('every column type comes back unchanged, and a number that would be rounded is refused', async t => {
  const columns = { id: 'bigint', constructor: 'text', b: 'bytes', at: 'timestamp', j: 'json', n: 'double?' } as const
  const table = await openTable(client, { name: 'types', columns, primaryKey: ['id'] })
  const row = {
    id: '9007199254740993',
    constructor: '',
    b: '\\x00ff',
    at: '2026-01-31T14:30:00.000Z',
    j: { a: [null] },
    n: null,
  }
  const body = JSON.stringify({ writes: [insert('types', row)] }).replace(`"${row.id}"`, row.id)
  t.equal(
    outcomeOf(await api.send('write', body.replace('"n":null', '"n":9007199254740993'))),
    '400 InvalidArgument writes[0]',
  )
  t.equal(outcomeOf(await api.send('write', body)), '200')
  t.strictSame((await second.read({ type: 'row', table: 'types', key: { id: row.id } })).row, row)
  t.strictSame((await table.get(client.snapshot(), { id: 9007199254740993n }))?.at, new Date(row.at))
  t.equal(
    outcomeOf(await api.write([{ type: 'deleteRow', table: 'types', key: row }])),
    '400 InvalidArgument writes[0]',
  )
  t.match((await api.send('tables')).text, '{"name":"n","type":"double","isNullable":true}],"primaryKey":["id"]')
})

await t.test('ranges have pages in both directions, and a cursor cannot widen one', async t => {
  await api.write(['p/1', 'p/2', 'p/3', 'p/4', 'p0', 'o'].map(name => put(name)))
  const range = { type: 'range', prefix: 'p/', limit: 2 }
  t.strictSame(await pagesOf(range), [
    ['p/1', 'p/2'],
    ['p/3', 'p/4'],
  ])
  t.strictSame(await pagesOf({ ...range, limit: 3, reverse: true }), [['p/4', 'p/3', 'p/2'], ['p/1']])
  t.strictSame(await pagesOf({ type: 'range', start: 'p/2', end: 'p/4' }), [['p/2', 'p/3']])
  for (const cursor of ['a', 'q'].map(text => Buffer.from(text).toString('base64url')))
    t.equal(outcomeOf(await api.send('read', { reads: [{ ...range, cursor }] })), '400 InvalidArgument reads[0]')
})

await t.test('queries filter, sort, select, aggregate and have pages', async t => {
  await openOrders('queried')
  await api.write([insert('queried', order(1), order(2, 'bob'), order(3), order(4, 'cy'), order(5))])
  const query = { type: 'query', table: 'queried' }
  const ada = { column: 'customer', op: 'eq', value: 'ada' }
  t.strictSame(await pagesOf({ ...query, where: [ada], orderBy: [{ column: 'price', direction: 'desc' }], limit: 2 }), [
    [5, 3],
    [1],
  ])
  const either = {
    op: 'or',
    conditions: [
      { op: 'not', conditions: [ada] },
      { column: 'id', op: 'in', values: [5] },
    ],
  }
  const where = [either, { column: 'code', op: 'isNull' }, { column: 'price', op: 'gt', value: 1 }]
  t.strictSame((await api.read({ ...query, where, select: ['id'] })).rows, [{ id: 4 }, { id: 5 }])
  const aggregates = [
    { name: 'n', op: 'count' },
    { name: 'sum', op: 'sum', column: 'price' },
  ]
  t.strictSame((await api.read({ ...query, aggregates })).rows, [{ n: 5, sum: 7.5 }])
  const grouped = { ...query, aggregates, groupBy: ['customer'] }
  t.strictSame(
    (await api.read(grouped)).rows!.map(row => Object.values(row).join()),
    ['ada,3,4.5', 'bob,1,1', 'cy,1,2'],
  )
  const refusals: [object, string][] = [
    [{ ...grouped, limit: 2 }, '413 LimitExceeded reads[0]'],
    [{ ...query, where: [{ ...ada, column: 'constructor' }] }, '400 InvalidArgument reads[0]'],
    [{ ...query, where: [{ ...ada, op: 'constructor' }] }, '400 InvalidArgument reads[0].where[0].op'],
    [{ ...query, where: [{ ...ada, value: null }] }, '400 InvalidArgument reads[0]'],
    [{ ...query, cursor: 'abc' }, '400 InvalidArgument reads[0]'],
    [{ ...query, were: [] }, '400 InvalidArgument reads[0].were'],
    [{ ...query, table: 'absent' }, '404 NotFound reads[0]'],
  ]
  for (const [read, outcome] of refusals) t.equal(outcomeOf(await api.send('read', { reads: [read] })), outcome)
})

await t.test('a page ends at its size in bytes, and a request at the size of its results', async t => {
  const large = 'x'.repeat(apiLimits.pageBytes / 2)
  await openOrders('wide')
  for (const id of [1, 2, 3]) await api.write([put(`large/${id}`, large), insert('wide', order(id, large))])
  t.strictSame(await pagesOf({ type: 'range', prefix: 'large/' }), [['large/1', 'large/2'], ['large/3']])
  t.strictSame(await pagesOf({ type: 'query', table: 'wide' }), [[1, 2], [3]])
  t.match(outcomeOf(await api.send('read', { reads: Array(17).fill(key('large/1')) })), /^413 LimitExceeded/)
})

await t.test('a snapshot serves later requests at any server, but only in its own keyspace', async t => {
  await api.write([put('snap', 'old')])
  const { snapshot } = (await api.send('read', { reads: [key('snap')] })).body
  await api.write([put('snap', 'new')])
  t.equal((await second.read(key('snap'), snapshot)).value, 'old')
  t.equal(outcomeOf(await api.as('app', 'shop').send('read', { reads: [key('snap')], snapshot })), '410 MissedIngest')
  const future = snapshot!.replace(/^\d+/, String(2n ** 62n))
  t.match(outcomeOf(await api.send('read', { reads: [key('snap')], snapshot: future })), /^400 /)
})

await t.test('concurrent reads share a request, and each gets its own result', async t => {
  const names = ['absent', 'empty', 'one', 'one', 'large', 'large', 'large', 'two'].map(name => `joint/${name}`)
  for (const [name, value] of Object.entries({ empty: '', one: '1', large: 'x'.repeat(3 << 20), two: '2' }))
    await api.write([put(`joint/${name}`, value)])
  const { snapshot } = (await api.send('read', { reads: [key('k')] })).body
  const alone = await Promise.all(names.map(name => api.read(key(name), snapshot)))
  const calls = t.capture(SnapshotReads.prototype, 'getEach', SnapshotReads.prototype.getEach)
  // A server's first read always shares its snapshot, however far PD looks.
  const { api: fresh } = await serveApi(t, cluster)
  t.ok(isDeepStrictEqual((await fresh.send('read', { reads: names.map(key) })).body.results, alone))
  t.equal(calls().length, 1)
})

await t.test("a key's lock delays only the reads of that key", async t => {
  await api.write([put('joint/free', 'free'), put('joint/locked', 'old')])
  const prewritten = Promise.withResolvers<void>()
  const passing = Promise.withResolvers<void>()
  const txn = client.begin({ asyncCommit: false, onePc: false })
  txn.put('joint/locked', 'new')
  Transaction.checkAtCommit(txn, () => {
    prewritten.resolve()
    return passing.promise
  })
  const commit = txn.commit()
  await prewritten.promise
  const { pass } = LockResolver.prototype
  t.capture(LockResolver.prototype, 'pass', async function (this: LockResolver, ...args: Parameters<typeof pass>) {
    await commit
    return await pass.apply(this, args)
  })
  const shared = (await new SharedSnapshots(client).next())!
  const [locked, free] = ['joint/locked', 'joint/free'].map(name => shared.get(Buffer.from(name)))
  t.equal(Buffer.from((await free!).value!).toString(), 'free')
  passing.resolve()
  const { value, commitTs } = await locked!
  t.strictSame([Buffer.from(value!).toString(), commitTs], ['new', await commit])
})

await t.test('a key whose region PD cannot name does not fail the reads of other keys', async t => {
  await api.write([put('joint/a', 'a'), put('joint/z', 'z')])
  const shared = (await new SharedSnapshots(client).next())!
  const { router } = shared.reads.calls
  const find = router.find.bind(router)
  const locate = router.locate.bind(router)
  const isInHole = (place: Place): boolean => Buffer.from(place.key).includes('????')
  t.capture(router, 'find', (place: Place) => (isInHole(place) ? undefined : find(place)))
  t.capture(router, 'locate', (...args: Parameters<typeof locate>) =>
    isInHole(args[0]) ? Promise.reject(new TimeoutError(1, 'no region holds the key yet')) : locate(...args),
  )
  const gets = ['????????', 'a', 'z'].map(name => shared.get(Buffer.from(`joint/${name}`)))
  const [, ...others] = await Promise.allSettled(gets)
  t.has(others, [{ status: 'fulfilled' }, { status: 'fulfilled' }])
})

await t.test("the wait for a shared timestamp counts against a read's time limit", async t => {
  const { api: fresh } = await serveApi(t, cluster)
  const { timestamp } = TxnCalls.prototype
  t.capture(TxnCalls.prototype, 'timestamp', async function (this: TxnCalls, ...args: Parameters<typeof timestamp>) {
    await sleep(200)
    return await timestamp.apply(this, args)
  })
  const timeouts = t.capture(AbortSignal, 'timeout', AbortSignal.timeout)
  await fresh.read({ type: 'range', prefix: 'joint/a' })
  t.ok(timeouts().at(-1)!.args[0] <= apiLimits.requestMs - 100)
})

await t.test('a read that follows a write sees it, while other reads keep snapshots open', async t => {
  const stale = await Promise.all(
    Array.from({ length: 8 }, async (_, at) => {
      for (let round = 0; round < 20; round++) {
        await client.transact(txn => txn.put(`fresh/${at}`, String(round)))
        if ((await api.read(key(`fresh/${at}`))).value !== String(round)) return true
      }
      return false
    }),
  )
  t.notOk(stale.includes(true))
})

await t.test('of concurrent calls that create a key, one wins, and the others name their check', async t => {
  const absent = (name: string): object => ({ ...key(name), version: null })
  const create = (at: number): Promise<Reply> =>
    api.write(
      [put(`new/${at}`), put('new/seat', String(at)), put('new/log', String(at))],
      [absent(`new/${at}`), absent('new/seat')],
    )
  await api.write([put('new/log'), put('new/seat')])
  await api.write([{ type: 'delete', key: 'new/seat' }])
  const outcomes = (await Promise.all([0, 1, 2, 3, 4, 5, 6, 7].map(create))).map(outcomeOf)
  t.strictSame(outcomes.toSorted(), ['200', ...Array<string>(7).fill('409 CheckFailed checks[1]')])
  const winner = String(outcomes.indexOf('200'))
  t.strictSame((await api.read({ type: 'range', prefix: 'new/' })).entries, [
    { key: `new/${winner}`, value: 'v' },
    { key: 'new/log', value: winner },
    { key: 'new/seat', value: winner },
  ])
  t.equal(outcomeOf(await api.write([put('new/bad', '\ud800')], [absent('new/bad')])), '400 InvalidArgument writes[0]')
})

await t.test('a check fails after any change of what its read returned, and then nothing is written', async t => {
  await openOrders('checked')
  const row = { table: 'checked', key: { id: 2 } }
  const reads = [
    key('c/2'),
    { type: 'range', prefix: 'c/' },
    { type: 'row', ...row },
    { type: 'query', table: 'checked' },
  ]
  const changes: [writes: object[], failing: number[]][] = [
    [[put('elsewhere')], []],
    [
      [put('c/2'), insert('checked', order(2))],
      [0, 1, 2, 3],
    ],
    [
      [put('c/1'), insert('checked', order(1))],
      [1, 3],
    ],
    [
      [put('c/2', 'w'), { type: 'update', ...row, set: { code: 'a' } }],
      [0, 1, 2, 3],
    ],
    [
      [
        { type: 'delete', key: 'c/1' },
        { type: 'deleteRow', ...row, key: { id: 1 } },
      ],
      [1, 3],
    ],
    [[put('c/2', 'w')], [0]],
    [
      [
        { type: 'delete', key: 'c/2' },
        { type: 'deleteRow', ...row },
      ],
      [0, 1, 2, 3],
    ],
  ]
  for (const [step, [writes, failing]] of changes.entries()) {
    const { results } = (await api.send('read', { reads })).body
    t.equal(outcomeOf(await api.write(writes)), '200')
    for (const [at, read] of reads.entries()) {
      const checks = [
        { ...key('absent'), version: null },
        { ...read, version: results![at]!.version },
      ]
      const outcome = outcomeOf(await second.write([put(`proof/${step}/${at}`)], checks))
      const isWritten = (await client.snapshot().get(`proof/${step}/${at}`)) !== undefined
      t.same(
        [outcome, isWritten],
        failing.includes(at) ? ['409 CheckFailed checks[1]', false] : ['200', true],
        `${step} ${at}`,
      )
    }
  }
})

await t.test('a version names its history, and whether a page is the last', async t => {
  const range = { type: 'range', prefix: 'h/', limit: 1 }
  const shop = api.as('app', 'shop')
  for (const caller of [api, shop]) await caller.write([put('h/1')])
  const check = { ...range, version: (await api.read(range)).version }
  t.equal((await shop.write([put('x')], [check])).status, 409)
  t.equal((await api.write([put('h/2')], [check])).status, 200)
  t.equal((await api.write([put('x')], [check])).status, 409)
})

await t.test('a server sees a column that was added, and a table that was created again', async t => {
  await openOrders('altered')
  await api.write([insert('altered', order(1))])
  const read = { type: 'row', table: 'altered', key: { id: 1 } }
  const { results, snapshot } = (await api.send('read', { reads: [read] })).body
  const check = { ...read, version: results![0]!.version }
  await openOrders('altered', { note: 'text?' })
  t.equal((await second.write([{ ...read, type: 'update', set: { note: 'new' } }], [check])).status, 200)
  t.equal((await api.write([put('x')], [check])).status, 409)
  await dropTable(client, 'altered')
  t.equal(outcomeOf(await api.send('read', { reads: [read] })), '404 NotFound reads[0]')
  await openOrders('altered')
  t.equal(outcomeOf(await api.write([insert('altered', order(1))])), '200')
  t.equal(outcomeOf(await api.send('read', { reads: [read], snapshot })), '404 TableDropped reads[0]')
})

await t.test('calls that write different rows are serializable', async t => {
  await openOrders('skew')
  const checks = [
    { type: 'query', table: 'skew', where: [{ column: 'customer', op: 'eq', value: 'ada' }], version: null },
  ]
  const book = (id: number) => (id % 2 === 0 ? api : second).write([insert('skew', order(id))], checks)
  const replies = await Promise.all([0, 1, 2, 3, 4, 5, 6, 7].map(book))
  t.strictSame(replies.map(({ status }) => status).sort(), [200, 409, 409, 409, 409, 409, 409, 409])
})

await t.test('a write that fails is named, and undoes those before it', async t => {
  await openOrders('failing')
  await api.write([insert('failing', { ...order(1), code: 'a' }), put('text', 'abc')])
  const failures: [object, string][] = [
    [insert('failing', { ...order(2), code: 'a' }), '409 KeyExists writes[1]'],
    [{ type: 'update', table: 'failing', key: { id: 9 }, set: { price: 1 } }, '409 NoSuchRow writes[1]'],
    [add('text'), '409 InvalidValue writes[1]'],
    [insert('failing', { id: 3 }), '400 InvalidArgument writes[1]'],
    [put('k'.repeat(9_000)), '413 LimitExceeded writes[1]'],
  ]
  for (const [write, outcome] of failures) t.equal(outcomeOf(await api.write([put('undone'), write])), outcome)
  t.equal((await api.read(key('undone'))).version, null)
})

await t.test('concurrent additions all count', async t => {
  await Promise.all([api, second, api, second].map(caller => caller.write([add('sum', 2)])))
  t.equal(
    (await api.write([put('x'), add('sum', '9007199254740993')])).text,
    '{"results":[{},{"sum":"9007199254741001"}]}\n',
  )
})

await t.test('a call with an Idempotency-Key applies once, at any server, and belongs to its caller', async t => {
  const call = (caller: Caller) => caller.write([add('once')], [{ ...key('once'), version: null }], 'k1')
  const replies = await Promise.all([api, second, api, second].map(call))
  t.strictSame([...new Set([...replies, await call(second)].map(reply => reply.text))], ['{"results":[{"sum":"1"}]}\n'])
  t.equal(outcomeOf(await api.write([add('once', 2)], [], 'k1')), '422 IdempotencyKeyReused')
  t.equal(outcomeOf(await call(api.as('other'))), '409 CheckFailed checks[0]')
  await api.write([{ type: 'delete', key: 'once' }])
  t.equal(outcomeOf(await call(second.as('other'))), '409 CheckFailed checks[0]', 'a late copy fails as the first did')
  t.equal((await api.read(key('once'))).version, null)
  t.equal(outcomeOf(await api.write([add('once')], [], 'a b')), '400 InvalidArgument')
})

await t.test('an idempotency record expires', async t => {
  const call = async () => (await api.write([add('expiring')], [], 'k2')).text
  await call()
  const records = await openTable(client, 'karst.idempotency')
  const id = { caller: 'app', key: 'k2' }
  const leftMs = ((await records.get(client.snapshot(), id))!['expires'] as Date).getTime() - Date.now()
  t.equal(Math.round(leftMs / 3_600_000), 24)
  await client.transact(txn => records.update(txn, id, { expires: new Date(Date.now() - 60_000) }))
  t.match(await call(), '"sum":"2"')
})

await t.test('an unknown outcome is reported as such, and a key resolves it', async t => {
  await api.write([put('x')], [], 'opens-the-records')
  const { commit } = Transaction.prototype
  let error: Error | undefined
  t.capture(Transaction.prototype, 'commit', async function (this: Transaction) {
    const ts = await commit.call(this)
    if (error !== undefined) throw error
    return ts
  })
  error = new CommitUndeterminedError(1n, Uint8Array.of(1), 'lost')
  t.match(await api.write([add('lost')]), {
    status: 504,
    body: { error: { code: 'Undetermined', isUndetermined: true } },
  })
  t.equal((await api.write([add('lost')], [], 'k3')).status, 504)
  error = new TypeError('a bug')
  t.match(await api.write([add('lost')]), { status: 500, body: { error: { code: 'Internal', isUndetermined: true } } })
  error = undefined
  t.match((await second.write([add('lost')], [], 'k3')).text, '"sum":"2"')
  t.equal((await api.read(key('lost'))).value, '3')
})
