/** `isolation: 'serializable'`, in virtual time. `karst sim scenario serializable` replays random transactions under faults. */
import t from 'tap'
import type { KarstClient } from '../../src/client/client.js'
import { openTable } from '../../src/client/table/index.js'
import type { WriteConflictError } from '../../src/client/txn/errors.js'
import type { Transaction, TxnOptions } from '../../src/client/txn/transaction.js'
import { fromUtf8, utf8 } from '../../src/common/encoding/bytes.js'
import { limits } from '../../src/common/flow/limits.js'
import { simulatedQueries } from '../../src/sim/cluster/queries.js'
import { useDrawnKnobs } from '../knobs.js'
import { TxnWorld } from './txn-kit.js'

useDrawnKnobs(t)
const world = await TxnWorld.start({ queries: simulatedQueries })
const { test, pause } = world.cluster
const serializable = { isolation: 'serializable' } as const
const clientWith = (meddle?: Parameters<TxnWorld['client']>[0]): KarstClient =>
  world.client(meddle, undefined, serializable)
const client = clientWith()
const rival = world.client()
const set = (key: string, value?: string): Promise<void> =>
  rival.transact(txn => (value === undefined ? txn.delete(key) : txn.put(key, value)))
const outcomeOf = (work: Promise<unknown>): Promise<string> =>
  work.then(
    () => 'committed',
    (error: Error) => error.name,
  )
const conflict = 'WriteConflictError'
const committed = 'committed'

let outputs = 0
/** Reads, lets a rival change something, writes another key and commits. */
async function race(
  read: (txn: Transaction) => Promise<unknown>,
  change: () => Promise<unknown>,
  options: TxnOptions = {},
): Promise<string> {
  const txn = client.begin(options)
  await read(txn)
  await change()
  txn.put(`out/${outputs++}`, '')
  return await outcomeOf(txn.commit())
}

test('of eight clients that find a room free, one books it', async t => {
  for (const [isolation, expected] of [
    ['snapshot', 8],
    ['serializable', 1],
  ] as const) {
    const prefix = `booking/${isolation}/`
    const clients = Array.from({ length: 8 }, () => world.client())
    await Promise.all(clients.map(one => one.snapshot().get(prefix)))
    const book = (one: KarstClient, at: number): Promise<void> =>
      one.transact(
        async txn => {
          const found = await txn.scan({ prefix }, { limit: 1 }).toArray()
          await pause(20)
          if (found.length === 0) txn.insert(`${prefix}${at}`, '')
        },
        { isolation },
      )
    await Promise.all(clients.map(book))
    t.equal((await client.snapshot().scan({ prefix }).toArray()).length, expected, isolation)
  }
})

test('each way to read keys conflicts with a change of what it read, and with no other', async t => {
  const first = async (rows: AsyncIterable<unknown>): Promise<unknown> => await rows[Symbol.asyncIterator]().next()
  const reads: Record<string, readonly [(txn: Transaction, p: string) => Promise<unknown>, string]> = {
    get: [(txn, p) => txn.get(`${p}2`), '2'],
    absent: [(txn, p) => txn.get(`${p}3`), '3'],
    withCommitTs: [(txn, p) => txn.get(`${p}4`, { withCommitTs: true }), '4'],
    batchGet: [(txn, p) => txn.batchGet([`${p}1`, `${p}4`]), '14'],
    scan: [(txn, p) => txn.scan({ start: `${p}2`, end: `${p}5` }).toArray(), '234'],
    limit: [(txn, prefix) => txn.scan({ prefix }, { limit: 1, keysOnly: true }).toArray(), '12'],
    reverse: [(txn, prefix) => txn.reverseScan({ prefix }, { limit: 1 }).toArray(), '45'],
    left: [(txn, prefix) => first(txn.scan({ prefix }, { pageRows: 1 })), '12'],
    follower: [(txn, p) => txn.get(`${p}2`), '2'],
  }
  for (const [name, [read, expected]] of Object.entries(reads)) {
    let conflicts = ''
    for (const changed of '12345') {
      const prefix = `way/${name}/${changed}/`
      await Promise.all([set(`${prefix}2`, 'old'), set(`${prefix}4`, 'old')])
      const options = name === 'follower' ? ({ readFrom: 'follower' } as const) : {}
      const change = (): Promise<void> => set(`${prefix}${changed}`, changed === '4' ? undefined : 'new')
      if ((await race(txn => read(txn, prefix), change, options)) === conflict) conflicts += changed
    }
    t.equal(conflicts, expected, name)
  }
})

test('a range is checked in all its regions, and the error names the key and the range', async t => {
  const txn = client.begin()
  await txn.scan({ start: 'wide/a', end: 'wide/z' }).toArray()
  await world.split('wide/g')
  await world.split('wide/p')
  await set('wide/x', 'phantom')
  txn.put('wide', '')
  const error = (await txn.commit().catch((thrown: unknown) => thrown)) as WriteConflictError
  t.same([error.key, error.range], [utf8('wide/x'), { start: utf8('wide/a'), end: utf8('wide/z') }])
  t.match(error.message, /"wide\/x" was changed.*from "wide\/a" to "wide\/z".*\{ snapshot: true \}/)
  t.equal(await client.snapshot().get('wide'), undefined)
})

test('queries conflict with the changes that could alter their result', async t => {
  const cases: Record<string, readonly [(query: Query) => Promise<unknown>, string]> = {
    count: [query => query.count(), 'front append'],
    first: [query => query.select('id').first(), 'front'],
    lookUp: [query => query.orderBy('id').first(), 'front updateFirst'],
    last: [query => query.orderBy('id', 'desc').first(), 'append updateLast'],
    all: [query => query.toArray(), 'front append updateFirst updateLast'],
    sorted: [query => query.orderBy('n').first(), 'front append updateFirst updateLast'],
    locked: [query => query.orderBy('id').forUpdate().first(), 'front updateFirst'],
  }
  const definition = {
    name: 'queried',
    columns: { room: 'integer', id: 'integer', n: 'integer' },
    primaryKey: ['id'],
    indexes: { byRoom: { columns: ['room'] } },
  } as const
  const mine = await openTable(client, definition)
  const theirs = await openTable(rival, definition)
  type Query = ReturnType<typeof mine.query>
  const changes = { front: 1, append: 9, updateFirst: 3, updateLast: 5, otherRoom: 7 }
  let room = 0
  for (const [name, [read, expected]] of Object.entries(cases)) {
    const conflicts: string[] = []
    for (const [change, id] of Object.entries(changes)) {
      const own = ++room
      const rowOf = (at: number, n: number) => ({ room: at === 7 ? -1 : own, id: own * 10 + at, n })
      await rival.transact(txn => theirs.insert(txn, [rowOf(3, 0), rowOf(5, 0)]))
      const outcome = await race(
        txn => read(mine.query(txn).where(row => row.room.eq(own))),
        () => rival.transact(txn => theirs.upsert(txn, rowOf(id, 1))),
      )
      if (outcome === conflict) conflicts.push(change)
    }
    t.equal(conflicts.join(' '), expected, name)
  }
})

test('a query through an index that is dropped meanwhile does not miss a new row', async t => {
  const definition = {
    name: 'altered',
    columns: { id: 'integer', n: 'integer' },
    primaryKey: ['id'],
    alterable: true,
  } as const
  const table = await openTable(client, { ...definition, indexes: { byN: { columns: ['n'] } } })
  const change = async (): Promise<void> => {
    await table.dropIndex('byN')
    await client.transact(txn => table.insert(txn, { id: 1, n: 1 }))
  }
  t.equal(await race(txn => table.query(txn).useIndex('byN').count(), change), conflict)
})

test('the longest keys, and bounds that are longer, can be checked', async t => {
  const longest = 'long/'.padEnd(limits.keyBytesMax, 'x')
  await set(longest, 'old')
  const read = (txn: Transaction): Promise<unknown> => txn.scan({ prefix: 'long/' }, { limit: 1 }).toArray()
  t.equal(await race(read, () => set('long/y', '')), committed)
  t.equal(await race(read, () => set(longest)), conflict)
  const table = await openTable(client, { name: 'long', columns: { name: 'text' }, primaryKey: ['name'] })
  t.equal(
    await race(
      txn =>
        table
          .query(txn)
          .where(row => row.name.gt(longest))
          .count(),
      () => pause(1),
    ),
    committed,
  )
})

test('a key that was read and then locked, added to, or inserted and deleted is still checked', async t => {
  const after = async (key: string, then: (txn: Transaction) => unknown, pessimistic = false): Promise<string> => {
    const txn = client.begin({ pessimistic })
    await txn.get(key)
    await set(key, '1')
    await then(txn)
    return await outcomeOf(txn.commit())
  }
  t.equal(await after('late/lock', txn => txn.lock(['late/lock']), true), conflict)
  t.equal(await after('late/add', txn => txn.add('late/add', 1)), conflict)
  t.equal(await after('late/other', txn => txn.getForUpdate('late/lock'), true), conflict, 'without a write')
  t.equal(await after('late/read', () => undefined), committed, 'a snapshot needs no check')

  let change: Promise<void> | undefined
  const slow = clientWith(name => {
    // The check of the inserted key has passed, and the other region's response is lost.
    if (name !== 'KvPrewrite' || change !== undefined) return 'served'
    change = pause(100).then(() => set('late/undone', '1'))
    return 'mute'
  })
  await world.split('late/b')
  const txn = slow.begin()
  txn.put('late/a', '')
  txn.insert('late/undone', '')
  txn.delete('late/undone')
  t.equal(await outcomeOf(txn.commit()), conflict)
})

test('only a transaction with a read in another region has more requests', async t => {
  await world.split('trip')
  const requestsOf = async (options: TxnOptions, body: (txn: Transaction) => Promise<unknown>): Promise<string> => {
    const sent = new Set<string>()
    await world.client(name => (sent.add(name), 'served')).transact(body, options)
    return [...sent].join()
  }
  const update = (read: string) => async (txn: Transaction) => txn.put('trip/a', String(await txn.get(read)))
  const locked = async (txn: Transaction): Promise<void> => txn.put('trip/a', String(await txn.getForUpdate('trip/b')))
  t.equal(await requestsOf(serializable, txn => txn.scan({ prefix: 'trip/' }).toArray()), 'KvScan')
  t.equal(await requestsOf(serializable, update('trip/a')), 'KvGet,KvPrewrite')
  t.equal(
    await requestsOf({ ...serializable, pessimistic: true }, locked),
    await requestsOf({ pessimistic: true }, locked),
  )
  t.equal(await requestsOf({ isolation: 'snapshot' }, update('trip/b')), 'KvGet,KvPrewrite')
  t.equal(await requestsOf(serializable, update('a/far')), 'KvGet,KvPrewrite,KvCheckReads,KvCommit')
})

test("a rival's lock passes only if the rival commits outside the transaction's time", async t => {
  /** A commit of `key` whose first KvCommit is lost, which delays it by 3 s. */
  const stalled = async (key: string, options: TxnOptions): Promise<{ done: Promise<bigint> }> => {
    let isFirst = true
    const txn = world
      .client(name => (name === 'KvCommit' && isFirst ? ((isFirst = false), 'deaf') : 'served'))
      .begin(options)
    txn.put(key, 'rival')
    const done = txn.commit()
    await pause(100)
    return { done }
  }
  const reader = client.begin()
  await reader.get('rival/pushed')
  const pushed = await stalled('rival/pushed', { onePc: false, asyncCommit: false })
  reader.put('rival/out', '')
  t.ok((await reader.commit()) < (await pushed.done), 'a two-phase commit is pushed above it')

  t.equal(
    await race(
      txn => txn.get('rival/key'),
      () => stalled('rival/key', { onePc: false }),
    ),
    conflict,
    'async commit',
  )
  t.equal(
    await race(
      txn => txn.scan({ prefix: 'rival/range' }).toArray(),
      () => stalled('rival/range/1', { onePc: false }),
    ),
    conflict,
  )
  const holder = rival.begin({ pessimistic: true })
  t.equal(
    await race(
      txn => txn.get('rival/held'),
      () => holder.lock(['rival/held']),
    ),
    committed,
    'a pessimistic lock',
  )
  await holder.rollback()
})

test('a commit that was pushed checks its reads again', async t => {
  let isFirst = true
  const txn = clientWith(name => (name === 'KvCommit' && isFirst ? ((isFirst = false), 'deaf') : 'served')).begin({
    onePc: false,
  })
  await txn.get('push/in')
  txn.put('push/out', '')
  const outcome = outcomeOf(txn.commit())
  await pause(200)
  await set('push/in', 'changed')
  t.equal(await rival.snapshot().get('push/out'), undefined)
  t.equal(await outcome, conflict)
})

test("rivals that read each other's keys all commit, and hot keys do not starve their reader", async t => {
  const keys = Array.from({ length: 8 }, (_, at) => `ring/${at}`)
  const next = async (txn: Transaction, key: string): Promise<void> => {
    const values = await txn.batchGet(keys)
    txn.put(key, String(1 + Math.max(...values.map(value => Number(value === undefined ? 0 : fromUtf8(value))))))
  }
  await Promise.all(keys.map(key => clientWith().transact(txn => next(txn, key))))
  t.same(
    (await client.snapshot().batchGet(keys))
      .map(value => fromUtf8(value!))
      .sort()
      .join(''),
    '12345678',
  )

  const state = { isOver: false }
  const writers = ['hot/1', 'hot/2'].map(async key => {
    while (!state.isOver) await Promise.all([set(key, 'new'), pause(10)])
  })
  const many = Array.from({ length: 40 }, (_, at) => `hot/${at}`)
  for (const read of [
    (txn: Transaction) => txn.batchGet(many.slice(0, 3)),
    (txn: Transaction) => txn.batchGet(many),
    (txn: Transaction) => txn.scan({ prefix: 'hot/' }).toArray(),
  ]) {
    const attempts = await client.transact(async txn => {
      await read(txn)
      await pause(50)
      txn.put('hot', '')
      return txn.attempt
    })
    t.ok(attempts > 1 && attempts <= 3, `${attempts} attempts`)
  }
  state.isOver = true
  await Promise.all(writers)
})

test('a scan over many hot keys does not starve', async t => {
  const state = { isOver: false }
  const writers = Array.from({ length: 20 }, async (_, at) => {
    while (!state.isOver) await Promise.all([set(`warm/${at}`, 'new'), pause(250)])
  })
  const reading = client.transact(async txn => {
    await txn.scan({ prefix: 'warm/' }).toArray()
    await pause(300)
    txn.put('warm', '')
  })
  t.equal(await outcomeOf(reading), committed)
  state.isOver = true
  await Promise.all(writers)
})

test('a query with many ranges or long bounds is checked, and its retry does not lock the definition', async t => {
  const table = await openTable(client, {
    name: 'rooms',
    columns: { id: 'integer', name: 'text' },
    primaryKey: ['id'],
    indexes: { byName: { columns: ['name'] } },
    alterable: true,
  })
  const insert = (id: number, name: string): Promise<void> => rival.transact(txn => table.insert(txn, { id, name }))
  const named = (txn: Transaction, name: string) => table.query(txn).where(row => row.name.eq(name))
  const long = (txn: Transaction) => named(txn, 'x'.repeat(8_000)).toArray()
  t.equal(await race(long, () => insert(1, 'a')), committed)

  const ids = Array.from({ length: 1_000 }, (_, at) => 10 + 2 * at)
  const listed = (txn: Transaction) =>
    table
      .query(txn)
      .where(row => row.id.in(ids))
      .toArray()
  t.equal(await race(listed, () => insert(11, 'between')), committed)
  t.equal(await race(listed, () => insert(ids.at(-1)!, 'last')), conflict)

  await client.transact(async txn => {
    await named(txn, 'a').toArray()
    if (txn.attempt === 1) await rival.transact(other => table.upsert(other, { id: 1, name: 'a' }))
    else t.equal(await outcomeOf(table.dropIndex('byName', { timeoutMs: 500 })), committed)
    txn.put('out/rooms', '')
    if (txn.attempt === 2) await txn.rollback()
  })
})

test('what cannot be serializable is refused', async t => {
  t.throws(() => rival.beginLarge({ isolation: 'serialisable' as never }), { name: 'InvalidArgumentError' })
  const refused = { name: 'InvalidArgumentError', message: /cannot be serializable: pass isolation: 'snapshot'/ }
  t.throws(() => client.begin({ causal: true }), refused)
  t.throws(() => client.beginLarge(), refused)
  t.throws(() => rival.beginLarge(serializable), refused)
  await client.beginLarge({ isolation: 'snapshot' }).rollback()
  const table = await openTable(client, { name: 'jobs', columns: { id: 'integer' }, primaryKey: ['id'] })
  t.throws(() => table.query(client.begin({ pessimistic: true })).forUpdate({ skipLocked: true }), refused)
  t.throws(
    () => world.client(undefined, undefined, { isolation: 'strict' as never }),
    /snapshot, serializable or committed/,
  )

  const txn = clientWith(name => (name === 'KvCheckReads' ? 'unknown' : 'served')).begin({ onePc: false })
  await txn.get('old/in')
  txn.put('old/out', '')
  await t.rejects(txn.commit(), { name: 'UnsupportedError', message: /does not support KvCheckReads/ })
  t.equal(await client.snapshot().get('old/out'), undefined)
})
