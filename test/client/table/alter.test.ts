/** Tables that change while they are used. Random interleavings and crashes are in test/sim/scenario-indexes.test.ts. */
import {
  dropTable,
  IndexBuildError,
  openTable,
  type BatchOptions,
  type TableProgress,
} from '../../../src/client/table/index.js'
import { readTable, writeTable } from '../../../src/client/table/stored-table.js'
import { wireKeyOf } from '../../../src/client/table/sources.js'
import { bytesOf } from '../../../src/client/table/values.js'
import { engineKeyOf } from '../../../src/rawkv/codec.js'
import { simulatedQueries } from '../../../src/sim/cluster/queries.js'
import { Snapshot } from '../../../src/client/txn/snapshot.js'
import type { Transaction, TxnOptions } from '../../../src/client/txn/transaction.js'
import { TxnWorld } from '../txn-kit.js'
import {
  byCode,
  byShelf,
  createParts,
  failureOf,
  idsBy,
  interrupting,
  invalid,
  keysUnder,
  partOf,
  partsDefinition,
  prefixOf,
  type Parts,
} from './alter-kit.js'
import { range } from './kit.js'

const world = await TxnWorld.start({ queries: simulatedQueries })
const { test, pause } = world.cluster
const client = world.client()
const other = world.client()
const changed = { code: 'TableChanged' }
const dropped = { code: 'TableDropped' }
const aborted = { code: 'Aborted' }

test('a writer of any kind that began before an index was added cannot commit without it', async t => {
  const parts = await createParts(client, 'writers', 4)
  const kinds = [
    {},
    { onePc: false },
    { onePc: false, asyncCommit: false },
    { pessimistic: true },
    { causal: true },
    { isolation: 'committed' },
  ] as const
  const writers = kinds.map(options => client.begin(options))
  for (const [at, txn] of writers.entries()) await parts.insert(txn, partOf(10 + at))
  const reader = client.begin()
  await reader.get('anything')
  await (await openTable(other, { ...partsDefinition, name: 'writers' })).addIndex('byShelf', byShelf)
  await parts.delete(reader, { id: 0 })
  for (const txn of [...writers, reader]) await t.rejects(txn.commit(), changed)
  await client.transact(txn => parts.insert(txn, partOf(4)))
  t.same(await idsBy(parts.query(), 'byShelf'), range(0, 5))
  // @ts-expect-error a large transaction
  await t.rejects(parts.insert(client.beginLarge(), partOf(5)), invalid(/must be a Transaction/))
})

test('a commit that stalls at any of its requests is either refused or found by the build', async t => {
  for (const [at, stalled] of ['KvPrewrite', 'KvGet', 'KvCommit'].entries()) {
    const name = `stalled-${stalled}`
    const parts = await createParts(client, name, 2)
    let isStalled = false
    const slow = world.client(request => (isStalled && request === stalled ? 'broken' : 'served'))
    const txn = slow.begin()
    await (await openTable(slow, { ...partsDefinition, name })).insert(txn, partOf(10 + at))
    isStalled = true
    const commit = failureOf(txn.commit())
    await pause(100)
    await parts.addIndex('byShelf', byShelf)
    isStalled = false
    const error = await commit
    const ids = await idsBy(parts.query(), 'primary')
    t.same(await idsBy(parts.query(), 'byShelf'), ids, stalled)
    t.equal(ids.length, error === undefined ? 3 : 2)
    if (error !== undefined) t.match(error, changed)
    slow.close()
  }
})

test('a writer commits with one request, wherever the catalog is, and in two phases after any change of the record', async t => {
  const parts = await createParts(client, 'one-phase', 0)
  const sent: string[] = []
  const counted = world.client(name => (sent.push(name), 'served'))
  const own = await openTable(counted, { ...partsDefinition, name: 'one-phase' })
  let id = 0
  const commit = async (options: TxnOptions, meanwhile?: () => Promise<unknown>): Promise<string> => {
    const txn = counted.begin(options)
    await own.insert(txn, partOf(id++))
    await meanwhile?.()
    await pause(50)
    sent.length = 0
    await txn.commit()
    return sent.join()
  }
  const kinds = [
    {},
    { isolation: 'snapshot' },
    { isolation: 'committed' },
    { pessimistic: true },
    { causal: true },
  ] as const
  for (const options of kinds) t.equal(await commit(options), 'KvPrewrite', JSON.stringify(options))
  await world.split(engineKeyOf(wireKeyOf(0, await prefixOf(client, 'one-phase'))))
  await commit({})
  for (const options of kinds) t.equal(await commit(options), 'KvPrewrite', JSON.stringify(options))
  const columns = { ...partsDefinition.columns, added: 'text?' } as const
  const addColumn = (): Promise<unknown> => openTable(other, { ...partsDefinition, name: 'one-phase', columns })
  t.equal(await commit({}, addColumn), 'KvPrewrite,KvGet,KvCommit')
  await t.rejects(
    commit({}, () => parts.addIndex('byShelf', byShelf)),
    changed,
  )
  await t.rejects(
    commit({}, () => dropTable(other, 'one-phase')),
    dropped,
  )
})

test('a table that was copied refuses to store rows, until the target is dropped', async t => {
  const copied = invalid(/was copied to new-.*drop new-/)
  for (const alterable of [false, true]) {
    const name = `old-${alterable}`
    const newName = `new-${alterable}`
    const source = await createParts(client, name, 3, alterable)
    const open = (): Promise<Parts> => openTable(other, { ...partsDefinition, name, alterable })
    const remote = await open()
    const early = other.begin()
    const running = other.begin()
    await early.get('anything')
    await remote.insert(running, partOf(7))
    t.equal(await (await createParts(client, `clone-${alterable}`, 0)).copyFrom(source, { keepWritable: true }), 3)
    await other.transact(txn => remote.insert(txn, partOf(3)))
    t.equal(await (await createParts(client, newName, 0)).copyFrom(source), 4)
    for (const parts of [remote, source, await open()]) {
      const writes = [
        (txn: Transaction) => parts.insert(txn, partOf(4)),
        (txn: Transaction) => parts.upsert(txn, partOf(0)),
        (txn: Transaction) => parts.update(txn, { id: 0 }, { shelf: 9 }),
      ]
      for (const write of writes) await t.rejects(other.transact<unknown>(write), copied)
    }
    const late = await open()
    await t.rejects(
      late.insert(early, partOf(5)).then(() => early.commit()),
      alterable ? { code: /InvalidArgument|TableChanged/ } : copied,
    )
    if (alterable) await t.rejects(running.commit(), copied)
    t.ok(await other.transact(txn => remote.delete(txn, { id: 3 })))
    t.same(await idsBy(remote.query(), 'primary'), [0, 1, 2])
    await dropTable(client, newName)
    await createParts(client, newName, 0)
    await t.resolves(other.transact(txn => remote.insert(txn, partOf(4))))
  }
})

test('a copy that fails at its end leaves the source writable', async t => {
  const source = await createParts(client, 'busy', 3, false)
  const target = await createParts(client, 'unfinished', 0)
  const running = client.begin()
  await source.insert(running, partOf(3))
  const onProgress: BatchOptions['onProgress'] = ({ phase }) => {
    if (phase === 'checking') void pause(500).then(() => running.commit())
  }
  await t.rejects(target.copyFrom(source, { onProgress }), invalid(/changed while table busy was copied/))
  await t.resolves(client.transact(txn => source.insert(txn, partOf(4))))
})

test('a table refuses rows while any of its copies exists, and accepts them as the target of a copy', async t => {
  const source = await createParts(client, 'origin', 1)
  const first = await createParts(client, 'heir', 0)
  const second = await createParts(client, 'scratch', 0)
  const insertInto = (parts: Parts): Promise<void> => client.transact(txn => parts.upsert(txn, partOf(0)))
  await first.copyFrom(source)
  await second.copyFrom(source)
  await dropTable(client, 'scratch')
  await t.rejects(insertInto(source), invalid(/was copied to heir/))
  await client.transact(txn => source.delete(txn, { id: 0 }))
  t.equal(await source.copyFrom(first), 1)
  await t.resolves(insertInto(source))
  await t.rejects(insertInto(first), invalid(/was copied to origin/))
})

test('writers do not conflict with each other, and transact repeats one that a change refuses', async t => {
  const parts = await createParts(client, 'parallel', 0)
  const writers = range(0, 8).map(at => client.begin({ pessimistic: at % 2 === 0 }))
  for (const [id, txn] of writers.entries()) await parts.insert(txn, partOf(id), { waitMs: 0 })
  for (const txn of writers) await txn.commit()
  const attempts = await client.transact(async txn => {
    await parts.insert(txn, partOf(8))
    if (txn.attempt === 1) await parts.addIndex('byCode', byCode)
    return txn.attempt
  })
  t.same([attempts, await idsBy(parts.query(), 'byCode')], [2, range(0, 9)])
})

test('a program that does not declare a column maintains the index on it', async t => {
  const old = await createParts(client, 'columns', 3)
  const columns = { ...partsDefinition.columns, seenAt: 'timestamp?' } as const
  const parts = await openTable(other, { ...partsDefinition, name: 'columns', columns })
  await other.transact(txn => parts.update(txn, { id: 1 }, { seenAt: new Date(5) }))
  await parts.addIndex('bySeen', { columns: ['shelf', 'seenAt'], unique: true })
  await client.transact(async txn => {
    await old.update(txn, { id: 1 }, { shelf: 9 })
    await old.insert(txn, partOf(3))
  })
  t.same(await parts.check(), { isConsistent: true, rows: 4, indexes: ['bySeen'], problems: [] })
  const query = old.query().where(row => row.shelf.eq(9))
  t.same([query.explain().index, await query.toArray()], ['bySeen', [{ ...partOf(1), shelf: 9 }]])
})

test('a query uses the indexes that were complete at its snapshot', async t => {
  const parts = await createParts(client, 'snapshots', 6)
  const now = async (): Promise<ReturnType<typeof parts.query>> => parts.query(client.snapshot(await client.pd.tso(1)))
  const before = await now()
  await t.rejects(parts.addIndex('byShelf', byShelf, interrupting()), aborted)
  const during = await now()
  await parts.addIndex('byShelf', byShelf)
  const complete = await now()
  t.same([await parts.dropIndex('byShelf'), await parts.dropIndex('byShelf')], [true, false])
  for (const query of [before, during, complete, await now()]) {
    t.equal(await query.where(row => row.shelf.eq(2)).count(), 2)
    if (query === complete) t.same(await idsBy(query, 'byShelf'), range(0, 6))
    else await t.rejects(idsBy(query, 'byShelf'), invalid(/there is no index "byShelf"/))
  }
})

test('a change waits longer than the locks of a crashed process last', async t => {
  const parts = await createParts(client, 'locked', 4)
  await parts.addIndex('byCode', byCode)
  const [entry] = await keysUnder(client, `${await prefixOf(client, 'locked')}_i`)
  const holder = other.begin({ pessimistic: true })
  await holder.getForUpdate(bytesOf(entry!))
  const [isDropped] = await Promise.all([parts.dropIndex('byCode'), pause(21_000).then(() => holder.rollback())])
  t.equal(isDropped, true)
  t.equal((await keysUnder(client, await prefixOf(client, 'locked'))).length, 4)
})

test("a change waits for as long as its client's longer timeout", async t => {
  const parts = await createParts(world.client(undefined, undefined, { timeoutMs: 60_000 }), 'patient', 4)
  await parts.addIndex('byCode', byCode)
  const [entry] = await keysUnder(client, `${await prefixOf(client, 'patient')}_i`)
  const holder = other.begin({ pessimistic: true })
  await holder.getForUpdate(bytesOf(entry!))
  const [isDropped] = await Promise.all([parts.dropIndex('byCode'), pause(32_000).then(() => holder.rollback())])
  t.equal(isDropped, true)
})

test('the locks of a change that has crashed in a retry expire before other transactions time out', async t => {
  let hasCrashed = false
  let hasLocked = false
  const doomed = world.client(name => {
    hasLocked ||= name === 'KvPessimisticLock'
    hasCrashed ||= hasLocked && name === 'KvPrewrite'
    return hasCrashed ? 'deaf' : 'served'
  })
  const parts = await createParts(doomed, 'doomed', 4)
  await parts.addIndex('byShelf', byShelf)
  const entry = bytesOf((await keysUnder(client, `${await prefixOf(client, 'doomed')}_i`))[0]!)
  const rival = other.begin({ pessimistic: true })
  rival.put(entry, (await rival.getForUpdate(entry))!)
  hasLocked = false
  const stop = new AbortController()
  const dropping = failureOf(parts.dropIndex('byShelf', { signal: stop.signal }))
  await pause(200)
  await rival.commit()
  await pause(1_000)
  t.ok(hasCrashed)
  await t.resolves(other.transact(txn => txn.getForUpdate(entry), { pessimistic: true }))
  stop.abort()
  await dropping
  doomed.close()
})

test('an interrupted build or drop is resumed, also by two processes at once', async t => {
  const parts = await createParts(client, 'resumed', 10)
  const second = await openTable(other, { ...partsDefinition, name: 'resumed' })
  await t.rejects(parts.addIndex('byCode', byCode, interrupting()), aborted)
  t.same(await second.indexes(), [{ name: 'byCode', columns: ['code'], unique: true, isReady: false }])
  await t.rejects(
    openTable(other, { ...partsDefinition, name: 'resumed', indexes: { byCode } }),
    invalid(/call addIndex/),
  )
  await t.rejects(second.addIndex('byCode', byShelf), invalid(/already has the index unique byCode \(code\)/))
  const reports: TableProgress[] = []
  const options = { batchRows: 2, onProgress: (progress: TableProgress) => reports.push(progress) }
  await Promise.all([parts, second].map(table => table.addIndex('byCode', byCode, options)))
  t.same(
    [reports[0], reports.at(-1)],
    [4, 10].map(done => ({ phase: 'building', done })),
  )
  await openTable(other, { ...partsDefinition, name: 'resumed', indexes: { byCode } })
  t.match(await parts.check(), { isConsistent: true, indexes: ['byCode'] })

  const prefix = await prefixOf(client, 'resumed')
  const [firstEntry] = await keysUnder(client, `${prefix}_i`)
  const late = client.begin()
  await parts.insert(late, partOf(20))
  await t.rejects(parts.dropIndex('byCode', interrupting()), aborted)
  await t.rejects(late.commit(), changed)
  t.same(await Promise.all([parts, second].map(table => table.dropIndex('byCode'))), [false, false])
  t.equal((await keysUnder(client, prefix)).length, 10)
  await parts.addIndex('byCode', byCode)
  t.not((await keysUnder(client, `${prefix}_i`))[0], firstEntry, 'the id is not used again')
})

test('a build ends with an error if its index is dropped, and does not finish a later one of that name', async t => {
  const parts = await createParts(client, 'overtaken', 6)
  const onProgress = async (): Promise<void> => {
    await parts.dropIndex('index')
    await t.rejects(parts.addIndex('index', byCode, interrupting()), aborted)
  }
  await t.rejects(parts.addIndex('index', byShelf, { batchRows: 10, onProgress }), {
    code: 'IndexBuild',
    message: /another call/,
  })
  t.match(await parts.indexes(), [{ columns: ['code'], isReady: false }])
})

test('a unique index over duplicates fails, names them, and leaves nothing', async t => {
  const parts = await createParts(client, 'duplicates', 8)
  await client.transact(txn =>
    parts.upsert(txn, [
      { ...partOf(1), code: 'c0' },
      { ...partOf(7), code: 'c2' },
      { id: 4, shelf: 0 },
      { id: 5, shelf: 0 },
    ]),
  )
  const error = await failureOf(parts.addIndex('byCode', byCode, { batchRows: 3 }))
  t.type(error, IndexBuildError)
  t.match(error, { message: /the rows with id 0 and with id 1 both have code "c0"; the rows with id 2 and with id 7/ })
  t.same((error as IndexBuildError).duplicates, [
    { values: { code: 'c0' }, keys: [{ id: 0 }, { id: 1 }] },
    { values: { code: 'c2' }, keys: [{ id: 2 }, { id: 7 }] },
  ])
  t.same([await parts.indexes(), (await keysUnder(client, await prefixOf(client, 'duplicates'))).length], [[], 8])
})

test('a duplicate that is removed during the build does not take the claim of the other row along', async t => {
  const parts = await createParts(client, 'claims', 6)
  await client.transact(txn => parts.update(txn, { id: 5 }, { code: 'c0' }))
  await t.rejects(parts.addIndex('byCode', byCode, interrupting()), aborted)
  await client.transact(txn => parts.delete(txn, { id: 5 }))
  await client.transact(txn => parts.update(txn, { id: 1 }, { code: 'new' }))
  await parts.addIndex('byCode', byCode)
  await t.rejects(
    client.transact(txn => parts.insert(txn, { ...partOf(9), code: 'c0' })),
    { code: 'KeyExists' },
  )
  await client.transact(txn => parts.insert(txn, { ...partOf(9), code: 'c1' }))
  t.same((await parts.check()).problems, [])
})

test('a duplicate of a row that the build has not reached fails the build', async t => {
  const parts = await createParts(client, 'ahead', 6)
  await t.rejects(parts.addIndex('byCode', byCode, interrupting()), aborted)
  await client.transact(txn => parts.update(txn, { id: 0 }, { code: 'c4' }))
  t.match(await failureOf(parts.addIndex('byCode', byCode)), { duplicates: [{ keys: [{ id: 0 }, { id: 4 }] }] })
})

test('a batch does not write the entry of a row that has changed since it was read', async t => {
  const parts = await createParts(client, 'raced', 4)
  await t.rejects(parts.addIndex('byShelf', byShelf, interrupting()), aborted)
  let isStalled = true
  const slow = world.client(request => (isStalled && request === 'KvPrewrite' ? 'broken' : 'served'))
  const build = (await openTable(slow, { ...partsDefinition, name: 'raced' })).addIndex('byShelf', byShelf)
  await pause(100)
  await client.transact(txn => Promise.all([parts.delete(txn, { id: 2 }), parts.update(txn, { id: 3 }, { shelf: 7 })]))
  isStalled = false
  await build
  t.match(await parts.check(), { isConsistent: true, rows: 3, indexes: ['byShelf'] })
  slow.close()
})

test('a dropped table refuses every use, also after its name is used again', async t => {
  const early = client.snapshot(await client.pd.tso(1))
  const parts = await createParts(client, 'dropped', 5)
  await parts.addIndex('byCode', byCode)
  const prefix = await prefixOf(client, 'dropped')
  await world.split(engineKeyOf(wireKeyOf(0, `${prefix}_r`)))
  const before = client.snapshot(await client.pd.tso(1))
  const writer = client.begin()
  await parts.insert(writer, partOf(9))
  const watched = failureOf(parts.watch()[Symbol.asyncIterator]().next())
  await pause(10)
  await t.rejects(dropTable(other, 'dropped', interrupting()), aborted)
  await t.rejects(openTable(client, { ...partsDefinition, name: 'dropped' }), { ...dropped, message: /call dropTable/ })
  t.match(await watched, dropped)
  t.same(await Promise.all([dropTable(client, 'dropped'), dropTable(other, 'dropped')]), [true, true])
  t.same([await dropTable(client, 'dropped'), await keysUnder(client, prefix)], [false, []])
  const again = await createParts(client, 'dropped', 1)
  await t.rejects(writer.commit(), dropped)
  const uses: (() => Promise<unknown>)[] = [
    () => parts.get(client.snapshot(), { id: 0 }),
    () => parts.query().count(),
    () => client.transact(txn => parts.insert(txn, partOf(9))),
    () => client.transact(txn => parts.update(txn, { id: 0 }, {})),
    () => client.transact(txn => parts.getForUpdate(txn, { id: 0 })),
    () => parts.addIndex('byShelf', byShelf),
    () => parts.dropIndex('byCode'),
    () => parts.check(),
    () => parts.watch({ withState: true })[Symbol.asyncIterator]().next(),
  ]
  for (const use of uses) await t.rejects(use(), dropped)
  t.same(await idsBy(parts.query(before), 'byCode'), range(0, 5))
  t.same(
    await Promise.all([parts.query(early), again.query(before), again.query()].map(query => query.count())),
    [0, 0, 1],
  )
})

test('a watch does not resume from the position of an earlier table of its name', async t => {
  for (const alterable of [true, false]) {
    const name = `replaced-${alterable}`
    const early = await client.pd.tso(1)
    const watch = (await createParts(client, name, 2)).watch()
    await pause(100)
    const from = watch.position!
    watch.close()
    await dropTable(client, name)
    const again = await createParts(client, name, 1, alterable)
    await t.rejects(again.watch({ from })[Symbol.asyncIterator]().next(), { ...dropped, message: /withState/ })
    const whole = again.watch({ from: early })
    t.match(await whole[Symbol.asyncIterator]().next(), { value: { row: partOf(0) } })
    whole.close()
  }
})

test('a watch that is resumed during an outage waits for its end', async t => {
  let isDown = false
  const parts = await createParts(
    world.client(() => (isDown ? 'deaf' : 'served')),
    'outage',
    1,
    false,
  )
  const from = await client.pd.tso(1)
  await client.transact(txn => parts.insert(txn, partOf(1)))
  isDown = true
  using watch = parts.watch({ from })
  const [next] = await Promise.all([watch[Symbol.asyncIterator]().next(), pause(12_000).then(() => (isDown = false))])
  t.match(next, { value: { row: partOf(1) } })
})

test('a transaction from before a table was created is repeated', async t => {
  const attempts = await client.transact(async txn => {
    await txn.get('anything')
    await (await openTable(client, { ...partsDefinition, name: 'young' })).insert(txn, partOf(1))
    return txn.attempt
  })
  t.equal(attempts, 2)
})

test('a table that is not alterable refuses changes, and converts by a copy', async t => {
  const fixed = await createParts(client, 'fixed', 5, false)
  for (const change of [
    () => fixed.addIndex('byShelf', byShelf),
    () => fixed.dropIndex('x'),
    () => dropTable(client, 'fixed'),
  ])
    t.match(await failureOf(change()), invalid(/not created with alterable: true/))
  await t.rejects(openTable(client, { ...partsDefinition, name: 'fixed' }), invalid(/it is not alterable/))
  const narrow = await openTable(client, {
    ...partsDefinition,
    name: 'narrow',
    columns: { id: 'integer', shelf: 'integer' },
  })
  const partial = await openTable(client, {
    name: 'fixed',
    columns: { id: 'integer', shelf: 'integer' },
    primaryKey: ['id'],
  })
  await t.rejects(narrow.copyFrom(partial), invalid(/needs the column code of type text\?/))
  await t.rejects((await createParts(client, 'filled', 1)).copyFrom(fixed), invalid(/needs an empty table/))

  const columns = { more: 'json?', code: 'text?', shelf: 'integer', id: 'integer' } as const
  const copy = await openTable(client, { ...partsDefinition, name: 'copy', columns, indexes: { byCode } })
  await t.rejects(copy.copyFrom(partial, interrupting()), aborted)
  t.same(await Promise.all([copy.copyFrom(partial, { batchRows: 2 }), copy.copyFrom(fixed)]), [5, 5])
  t.same(
    await copy.query().orderBy('code').toArray(),
    range(0, 5).map(id => ({ ...partOf(id), more: null })),
  )
  await client.transact(txn => copy.delete(txn, { id: 0 }))
  t.same([await copy.copyFrom(fixed), (await copy.check()).rows], [5, 4], 'a finished copy is not repeated')
})

test('a copy fails if its source has changed', async t => {
  for (const kind of ['update', 'delete', 'insert']) {
    const source = await createParts(client, `source-${kind}`, 5, false)
    const target = await createParts(client, `target-${kind}`, 0)
    await t.rejects(target.copyFrom(source, interrupting()), aborted)
    await client.transact(async txn => {
      if (kind === 'delete') await source.delete(txn, { id: 1 })
      else await source.upsert(txn, { id: kind === 'update' ? 1 : -1, shelf: 9 })
    })
    await t.rejects(target.copyFrom(source, { batchRows: 2 }), invalid(/the row with id -?1 changed while/), kind)
  }
})

test('a copy fails if a row changes after it was compared', async t => {
  for (const last of [2, 5]) {
    const source = await createParts(client, `compared-${last}`, 5, false)
    const target = await createParts(client, `behind-${last}`, 0)
    const onProgress = async ({ phase, done }: TableProgress): Promise<void> => {
      if (phase === 'checking' && done === last)
        await other.transact(txn => source.update(txn, { id: 0 }, { shelf: 9 }))
    }
    const refused = invalid(/the row with id 0 changed while/)
    await t.rejects(target.copyFrom(source, { batchRows: 2, onProgress }), refused)
    await t.rejects(target.copyFrom(source), refused, 'the copy does not count as finished')
  }
})

test('check finds each kind of damage', async t => {
  for (const alterable of [false, true]) {
    const name = `damaged-${alterable}`
    const parts = await openTable(client, { ...partsDefinition, name, alterable, indexes: { byCode } })
    await client.transact(txn => parts.insert(txn, [...range(0, 4).map(partOf), { id: 4, shelf: 0 }]))
    t.match(await parts.check({ batchRows: 2 }), { isConsistent: true, rows: 5 })
    const prefix = await prefixOf(client, name)
    const [rows, entries, claims] = await Promise.all(
      ['r', 'i', 'u'].map(kind => keysUnder(client, `${prefix}_${kind}`)),
    )
    await client.transact(txn => {
      for (const key of [entries![1]!, claims![1]!, rows![2]!]) txn.delete(bytesOf(key))
      txn.put(bytesOf(`${entries![4]!.slice(0, -1)}\x09`), '0')
    })
    const { isConsistent, problems } = await parts.check({ batchRows: 2 })
    t.equal(isConsistent, false)
    t.same(
      problems.map(({ kind, values }) => [kind, values]),
      [
        ['missingEntry', { code: 'c0', id: 0 }],
        ['missingClaim', { code: 'c1', id: 1 }],
        ['staleEntry', { code: 'c2', id: 2 }],
        ['staleEntry', { code: 'c3', id: 9 }],
        ['staleClaim', { code: 'c0' }],
        ['duplicate', { code: 'c3' }],
      ],
    )
  }
})

test('bad arguments are refused before anything changes', async t => {
  const parts = await createParts(client, 'arguments', 0)
  // @ts-expect-error an unknown column
  await t.rejects(parts.addIndex('index', { columns: ['colour'] }), invalid(/must list one or more of its columns/))
  await t.rejects(parts.addIndex('primary', byShelf), invalid(/reserved/))
  await t.rejects(
    parts.addIndex('index', byShelf, { batchRows: 0 }),
    invalid(/batchRows must be a whole number from 1 to 4096/),
  )
  // @ts-expect-error not a function
  await t.rejects(parts.addIndex('index', byShelf, { onProgress: 1 }), invalid(/onProgress must be a function/))
  await t.rejects(parts.dropIndex('primary'), invalid(/cannot be dropped/))
  await t.rejects(dropTable(client, ''), invalid(/needs a name/))
  await t.rejects(parts.copyFrom(parts), invalid(/the same table/))
  t.same(await parts.indexes(), [])
})

test('a build that resumes reports only the duplicates that are left', async t => {
  for (const deleted of [[1, 2], [0, 1], [0]]) {
    const parts = await createParts(client, `corrected-${deleted.join()}`, 6)
    await client.transact(txn =>
      parts.upsert(
        txn,
        [1, 2].map(id => ({ ...partOf(id), code: 'c0' })),
      ),
    )
    await t.rejects(parts.addIndex('byCode', byCode, { ...interrupting(), batchRows: 3 }), aborted)
    await client.transact(txn => Promise.all(deleted.map(id => parts.delete(txn, { id }))))
    const failure = await failureOf(parts.addIndex('byCode', byCode))
    if (deleted.length === 1) t.match(failure, { duplicates: [{ keys: [{ id: 1 }, { id: 2 }] }] })
    else t.match(await parts.check(), { isConsistent: true, indexes: ['byCode'] })
  }
})

test('a build that has stopped at a long row resumes after the row was shortened', async t => {
  const parts = await createParts(client, 'shortened', 6)
  await client.transact(txn => parts.update(txn, { id: 1 }, { code: 'c'.repeat(9_000) }))
  await t.rejects(parts.addIndex('byCode', byCode, interrupting()), aborted)
  await client.transact(txn => parts.update(txn, { id: 1 }, { code: 'short' }))
  await parts.addIndex('byCode', byCode)
  t.match(await parts.check(), { isConsistent: true, indexes: ['byCode'] })
})

test('a table opens at each step of the repair of an index that its definition declares', async t => {
  const definition = { ...partsDefinition, name: 'repaired', indexes: { byCode } }
  const open = () => openTable(client, definition)
  const parts = await open()
  const warnings = t.capture(Snapshot.accessOf(client.snapshot()).warnings, 'warn')
  await client.transact(txn => parts.insert(txn, [0, 1, 2].map(partOf)))
  await parts.dropIndex('byCode')
  await t.rejects((await open()).addIndex('byCode', byCode, interrupting()), aborted)
  t.match(warnings(), [{ args: ['KARST_MISSING_INDEX', /refuses no duplicates/] }])
  await t.rejects(openTable(client, { ...definition, indexes: { byCode: byShelf } }), invalid(/call addIndex/))
  await (await open()).addIndex('byCode', byCode)
  t.match(await (await open()).check(), { isConsistent: true, indexes: ['byCode'] })
})

test('a drop by a client of 0.6.0 does not excuse a unique index that was never built', async t => {
  const definition = { ...partsDefinition, name: 'dropped by 0.6.0' }
  await openTable(client, { ...definition, indexes: { byShelf } })
  // The record as 0.6.0 changes it.
  await client.transact(async txn => {
    const table = (await readTable(txn, definition.name))!
    writeTable(txn, definition.name, { ...table, indexes: [], droppedIndexIds: [1] })
  })
  const open = () => openTable(client, { ...definition, indexes: { byCode } })
  await t.rejects(open(), invalid(/Leave that index out of the definition, and call addIndex/))
  await (await openTable(client, definition)).addIndex('byCode', byCode)
  await t.resolves(open())
})
