/** What transactions protect without options, and what no isolation level but `committed` lets a write hide. In virtual time. */
import { openTable } from '../../src/client/table/index.js'
import type { Transaction, TxnOptions } from '../../src/client/txn/transaction.js'
import { fromUtf8 } from '../../src/common/encoding/bytes.js'
import { codecs, text, txnKeys } from '../../src/index.js'
import { simulatedQueries } from '../../src/sim/cluster/queries.js'
import { TxnWorld } from './txn-kit.js'

const world = await TxnWorld.start({ queries: simulatedQueries })
const { test, pause } = world.cluster
const client = world.client()
const rival = world.client()
const numbers = txnKeys('number', text).withValues(codecs.integer)
const conflict = 'WriteConflictError'
const committed = 'committed'
const snapshot = { snapshot: true } as const
const outcomeOf = (work: Promise<unknown>): Promise<string> =>
  work.then(
    () => committed,
    (error: Error) => error.name,
  )
const many = <T>(count: number, call: (at: number) => Promise<T>): Promise<T[]> =>
  Promise.all(Array.from({ length: count }, (_, at) => call(at)))
const set = (key: string, value?: string): Promise<void> =>
  rival.transact(txn => (value === undefined ? txn.delete(key) : txn.put(key, value)))
const modes: readonly TxnOptions[] = [
  {},
  { pessimistic: true },
  { isolation: 'snapshot' },
  { isolation: 'snapshot', pessimistic: true },
]
let names = 0
const openStock = () =>
  openTable(client, {
    name: `stock${names++}`,
    columns: { id: 'integer', shelf: 'text', count: 'integer' },
    primaryKey: ['id'],
    indexes: { byShelf: { columns: ['shelf'] } },
  })

test('eight transactions see that a seat is free, and one books it', async t => {
  for (const [options, bookings] of [
    [{}, 1],
    [{ pessimistic: true }, 1],
    [{ isolation: 'snapshot' }, 8],
  ] as const) {
    const prefix = `seat/${names++}/`
    await many(8, at =>
      client.transact(async txn => {
        const taken = await txn.scan({ prefix }).toArray()
        await pause(20)
        if (taken.length === 0) txn.put(`${prefix}${at}`, '')
      }, options),
    )
    t.equal((await client.snapshot().scan({ prefix }).toArray()).length, bookings, JSON.stringify(options))
  }
})

test('twenty transactions get a stock of 5, check it and add -1, and it ends at 0', async t => {
  for (const options of modes) {
    const stock = numbers.key(`stock${names++}`)
    await client.add(stock, 5)
    await many(20, () =>
      client.transact(async txn => {
        if ((await txn.get(stock))! > 0) await txn.add(stock, -1)
      }, options),
    )
    t.equal(await client.snapshot().get(stock), 0, JSON.stringify(options))
  }
})

test('twenty transactions read a key, lock it and write what they computed, and no increment is lost', async t => {
  // A retry locks up to 16 keys with their values, and more without.
  for (const options of modes)
    for (const width of [1, 20]) {
      const keys = Array.from({ length: width }, () => numbers.key(`counter${names++}`))
      // Each holder of 20 locks takes most of a simulated second, and a lock waits for 10 s.
      const rivals = width > 1 && options.pessimistic === true ? 5 : 20
      await many(rivals, () =>
        client.transact(async txn => {
          const counts = await txn.batchGet(keys)
          await txn.lock(keys)
          for (const [at, key] of keys.entries()) txn.put(key, (counts[at] ?? 0) + 1)
        }, options),
      )
      t.same(await client.snapshot().batchGet(keys), Array(width).fill(rivals), JSON.stringify(options))
    }
})

type Step = (txn: Transaction, key: string) => unknown
const get: Step = (txn, key) => txn.get(key)
const scan: Step = (txn, key) => txn.scan({ prefix: key.slice(0, -1) }).toArray()
const lock: Step = (txn, key) => txn.lock([key])
const forUpdate: Step = (txn, key) => txn.getForUpdate(key)
const put: Step = (txn, key) => txn.put(key, '7')
const add: Step = (txn, key) => txn.add(key, 1)
const getOther: Step = txn => txn.get('other')
const change: Step = (_, key) => set(key, '5')

/** Runs the steps on a key that holds `first`, and follows another key in its range. */
async function outcomeAfter(steps: readonly Step[], options: TxnOptions, first: string | null = '1'): Promise<string> {
  const prefix = `steps/${names++}/`
  await set(`${prefix}a`, '0')
  if (first !== null) await set(`${prefix}k`, first)
  const txn = client.begin(options)
  for (const step of steps) await step(txn, `${prefix}k`)
  return await outcomeOf(txn.commit())
}

test('no write hides a change since the last read of its key', async t => {
  const reads: Record<string, Step> = {
    get,
    scan,
    batchGet: (txn, key) => txn.batchGet(['other', key]),
    reverseScan: (txn, key) => txn.reverseScan({ prefix: key.slice(0, -1) }, { keysOnly: true }).toArray(),
    'a snapshot get': (txn, key) => txn.get(key, snapshot),
    'a snapshot scan': (txn, key) => txn.scan({ prefix: key }, snapshot).toArray(),
  }
  const writes: Record<string, Step[]> = {
    put: [put],
    add: [add],
    'add, get': [add, get],
    'lock, put': [lock, put],
    'lock of several, delete': [(txn, key) => txn.lock(['first', 'second', key]), (txn, key) => txn.delete(key)],
    'put, lock': [put, lock],
    'put, getForUpdate, put': [put, forUpdate, put],
  }
  for (const options of modes) {
    const wrong: string[] = []
    for (const [readName, read] of Object.entries(reads))
      for (const [writeName, write] of Object.entries(writes)) {
        const outcomes = [
          await outcomeAfter([read, change, ...write], options),
          await outcomeAfter([read, change, ...write], options, null),
          await outcomeAfter([read, (_, key) => set(key), ...write], options),
          await outcomeAfter([read, ...write], options),
        ].join()
        if (outcomes !== [conflict, conflict, conflict, committed].join())
          wrong.push(`${readName}, ${writeName}: ${outcomes}`)
      }
    t.strictSame(wrong, [], JSON.stringify(options))
  }
  t.equal(await outcomeAfter([get, change, lock, put], { isolation: 'committed', pessimistic: true }), committed)
})

test('a read under the lock replaces an earlier one, except in a serializable transaction', async t => {
  const again: Record<string, Step[]> = {
    getForUpdate: [forUpdate],
    get: [lock, get],
    batchGet: [lock, (txn, key) => txn.batchGet([key])],
    scan: [lock, scan],
  }
  const pessimistic = { isolation: 'snapshot', pessimistic: true } as const
  for (const [name, steps] of Object.entries(again))
    for (const read of [get, scan]) {
      t.equal(await outcomeAfter([read, change, ...steps, put], pessimistic), committed, name)
      t.equal(await outcomeAfter([read, change, ...steps, put], { pessimistic: true }), conflict, name)
    }
  const short: Step = (txn, key) => txn.scan({ prefix: key.slice(0, -1) }, { limit: 1 }).toArray()
  t.equal(await outcomeAfter([get, change, lock, short, put], pessimistic), conflict, 'a scan that ends before it')
  t.equal(await outcomeAfter([short, change, add], { isolation: 'snapshot' }), committed, 'nor has that read it')
  const lockDuringScan: Step = async (txn, key) => {
    for await (const row of txn.scan({ prefix: key.slice(0, -1) }, { pageRows: 1 }))
      if (fromUtf8(row.key) !== key) await txn.getForUpdate(key)
  }
  t.equal(await outcomeAfter([getOther, change, lockDuringScan, put], pessimistic), conflict, 'an older scan')
})

test('a scan that lacks a key which is locked while it is open has read its absence', async t => {
  for (const [options, read] of [
    [{ isolation: 'snapshot', pessimistic: true }, { pageRows: 1 }],
    [{ pessimistic: true }, { pageRows: 1, snapshot: true }],
    [{ isolation: 'snapshot', pessimistic: true }, {}],
  ] as const)
    for (const method of ['scan', 'reverseScan'] as const)
      for (const take of [lock, forUpdate]) {
        const open = (txn: Transaction, key: string) => txn[method]({ prefix: key.slice(0, -1) }, read)
        const inLoop: Step = async (txn, key) => {
          let count = 0
          for await (const _ of open(txn, key)) if (count++ === 0) await take(txn, key)
        }
        const beside: Step = (txn, key) => Promise.all([open(txn, key).toArray(), take(txn, key)])
        const addLast: Step = (_, key) => set(`${key}z`, '')
        const race = (...steps: Step[]): Promise<string> => outcomeAfter([...steps, put], options, null)
        const getFirst: Step = txn => txn.get('other', snapshot)
        t.equal(await race(addLast, getFirst, change, inLoop), conflict, `${method}, between two rows`)
        t.equal(await race(addLast, getFirst, inLoop), committed, `${method}, unchanged`)
        if (take === lock) t.equal(await race(getFirst, change, beside), conflict, `${method}, concurrently`)
        if (method === 'scan') t.equal(await race(getFirst, change, inLoop), conflict, 'after the last row')
      }
  const lockEach: Step = async (txn, key) => {
    for await (const row of txn.reverseScan({ prefix: key.slice(0, -1) }, { pageRows: 1 }))
      await txn.getForUpdate(row.key)
  }
  const pessimistic = { isolation: 'snapshot', pessimistic: true } as const
  t.equal(await outcomeAfter([getOther, change, lockEach, put], pessimistic), committed, 'a row that it has passed')
  const keysOnly: Step = (txn, key) => txn.scan({ prefix: key }, { keysOnly: true }).toArray()
  t.equal(await outcomeAfter([get, change, lock, keysOnly, put], pessimistic), conflict, 'keys replace no value')
})

test('a row of the current page is still stale after its key has been read under a lock', async t => {
  const pessimistic = { isolation: 'snapshot', pessimistic: true } as const
  const lockAhead: Step = async (txn, key) => {
    for await (const row of txn.scan({ prefix: key.slice(0, -1) }))
      if (fromUtf8(row.key) !== key) await txn.getForUpdate(key)
  }
  const lockEach: Step = async (txn, key) => {
    for await (const row of txn.scan({ prefix: key.slice(0, -1) })) await txn.getForUpdate(row.key)
  }
  t.equal(await outcomeAfter([getOther, change, lockAhead, put], pessimistic), conflict)
  t.equal(await outcomeAfter([getOther, change, lockEach, put], pessimistic), committed)

  const columns = { id: 'integer', count: 'integer' } as const
  const table = await openTable(client, { name: 'paged', columns, primaryKey: ['id'] })
  for (const [outcome, lockedAt] of [
    [conflict, 1],
    [committed, 2],
  ] as const) {
    for (const id of [1, 2]) await rival.transact(txn => table.upsert(txn, { id, count: 0 }))
    const txn = client.begin(pessimistic)
    await txn.get('other')
    await rival.transact(other => table.upsert(other, { id: 2, count: 10 }))
    for await (const { id } of table.query(txn)) if (id === lockedAt) await table.getForUpdate(txn, { id: 2 })
    await table.upsert(txn, { id: 2, count: 1 })
    t.equal(await outcomeOf(txn.commit()), outcome, `a query, with the lock at row ${lockedAt}`)
  }
})

test('a query replaces an earlier read only with a whole row from under its lock', async t => {
  const stock = await openStock()
  const id = 9
  const setRow = (at: number, shelf: string): Promise<void> =>
    rival.transact(txn => stock.upsert(txn, { id: at, shelf, count: 0 }))
  async function race(isNew: boolean, after: (txn: Transaction) => Promise<unknown>): Promise<string> {
    await (isNew ? rival.transact(txn => stock.delete(txn, { id })) : setRow(id, 'old'))
    const txn = client.begin({ isolation: 'snapshot', pessimistic: true })
    await (isNew ? txn.get('other') : stock.get(txn, { id }))
    await setRow(id, 'new')
    await after(txn)
    await stock.upsert(txn, { id, shelf: 'mine', count: 1 })
    return await outcomeOf(txn.commit())
  }
  await setRow(1, 'first')
  const all = (txn: Transaction) => stock.query(txn)
  const old = (txn: Transaction) => all(txn).where(row => row.shelf.eq('old'))
  t.equal(await race(false, txn => all(txn).select('id').forUpdate().toArray()), conflict, 'some columns')
  t.equal(await race(false, txn => old(txn).forUpdate().toArray()), conflict, 'a row that no longer matches')
  for (const [outcome, read] of [
    [conflict, (txn: Transaction) => all(txn).select('id').toArray()],
    [conflict, (txn: Transaction) => all(txn).count()],
    [committed, (txn: Transaction) => all(txn).toArray()],
  ] as const)
    t.equal(
      await race(false, txn =>
        old(txn)
          .forUpdate()
          .toArray()
          .then<unknown>(() => read(txn)),
      ),
      outcome,
      'after its lock',
    )
  for (const limit of [undefined, 100]) {
    const lockInLoop = async (txn: Transaction): Promise<void> => {
      for await (const _ of (limit === undefined ? all(txn) : all(txn).limit(limit)).rows())
        await stock.getForUpdate(txn, { id })
    }
    t.equal(await race(true, lockInLoop), conflict, 'an older query lacks the row')
    t.equal(await race(false, lockInLoop), committed, 'it has returned the row before the last read')
  }
})

test('transactions that lock a guard key before they read queue without a retry', async t => {
  let attempts = 0
  await many(30, at =>
    client.transact(
      async txn => {
        attempts++
        await txn.getForUpdate('guard')
        const rows = await txn.scan({ prefix: 'guarded/' }).toArray()
        await pause(20)
        txn.put(`guarded/${at}`, String(rows.length))
        txn.put('guard', '')
      },
      { pessimistic: true },
    ),
  )
  const rows = await client.snapshot().scan({ prefix: 'guarded/' }).toArray()
  t.equal(new Set(rows.map(({ value }) => fromUtf8(value))).size, 30)
  t.equal(attempts, 30)
})

test('under snapshot isolation, the snapshot stays at the start timestamp after a lock', async t => {
  await set('fixed', 'old')
  const txn = client.begin({ isolation: 'snapshot', pessimistic: true })
  await txn.lock(['other'])
  await set('fixed', 'new')
  t.equal(fromUtf8((await txn.get('fixed'))!), 'old')
  t.equal(await txn.commit(), txn.startTs)
})

test('a key that was not read before its lock may have changed', async t => {
  for (const options of modes) {
    t.equal(await outcomeAfter([getOther, change, add, get], options), committed)
    if (options.pessimistic !== true) continue
    t.equal(await outcomeAfter([getOther, change, lock, put], options), committed)
    const lockOther: Step = txn => txn.lock(['other'])
    t.equal(await outcomeAfter([lockOther, change, lock, scan, put], options), committed, 'the snapshot follows locks')
  }
  t.equal(
    await outcomeAfter([getOther, change, lock, scan, put], { isolation: 'snapshot', pessimistic: true }),
    committed,
  )
})

test('a serializable transaction that only locks checks its reads, and leaves no record', async t => {
  const lockOther: Step = txn => txn.lock(['other'])
  t.equal(await outcomeAfter([get, change, lockOther], { pessimistic: true }), conflict)
  t.equal(await outcomeAfter([get, lockOther], { pessimistic: true }), committed)
  // A causal commit takes no new timestamp, so only the store can order it after the holder.
  const writer = client.begin({ causal: true })
  const holder = client.begin({ pessimistic: true })
  await writer.get('other')
  writer.put('held', '')
  await holder.getForUpdate('held')
  const heldTs = await holder.commit()
  await pause(100)
  t.ok((await writer.commit()) > heldTs)
})

test('no write hides a change since the last read of its row', async t => {
  const stock = await openStock()
  type RowStep = (txn: Transaction, id: number) => Promise<unknown>
  const byId = (txn: Transaction, id: number) => stock.query(txn).where(row => row.id.eq(id))
  const byShelf = (txn: Transaction, id: number) => stock.query(txn).where(row => row.shelf.eq(`s${id}`))
  const reads: Record<string, RowStep> = {
    get: (txn, id) => stock.get(txn, { id }),
    'a snapshot get': (txn, id) => stock.get(txn, { id }, snapshot),
    'a query': (txn, id) => byId(txn, id).toArray(),
    'a snapshot query': (txn, id) => byId(txn, id).first(snapshot),
    'an index': (txn, id) => byShelf(txn, id).first(),
    'no primary key': (txn, id) => byShelf(txn, id).select('count').toArray(),
    'a sum': (txn, id) =>
      byId(txn, id)
        .aggregate(row => ({ all: row.count.sum() }))
        .first(),
  }
  const writes: Record<string, RowStep> = {
    update: (txn, id) => stock.update(txn, { id }, { count: 9 }),
    upsert: (txn, id) => stock.upsert(txn, { id, shelf: 'top', count: 9 }),
    delete: (txn, id) => stock.delete(txn, { id }),
  }
  const setRow = (id: number, count: number): Promise<void> =>
    rival.transact(txn => stock.upsert(txn, { id, shelf: `s${id}`, count }))
  async function race(options: TxnOptions, read: RowStep, after: RowStep[], isNew = false): Promise<string> {
    const txn = client.begin(options)
    const id = names++
    if (!isNew) await setRow(id, 1)
    await read(txn, id)
    await setRow(id, 2)
    for (const step of after) await step(txn, id)
    return await outcomeOf(txn.commit())
  }
  for (const options of modes) {
    const wrong: string[] = []
    for (const [readName, read] of Object.entries(reads))
      for (const [writeName, write] of Object.entries(writes))
        if ((await race(options, read, [write])) !== conflict) wrong.push(`${readName}, ${writeName}`)
    for (const name of ['get', 'a query', 'a snapshot query'])
      if ((await race(options, reads[name]!, [writes['upsert']!], true)) !== conflict) wrong.push(`${name}, absent`)
    t.strictSame(wrong, [], JSON.stringify(options))
  }
  const pessimistic = { isolation: 'snapshot', pessimistic: true } as const
  const update = writes['update']!
  for (const read of Object.values(reads)) {
    t.equal(await race(pessimistic, read, [(txn, id) => stock.getForUpdate(txn, { id }), update]), committed)
    t.equal(await race(pessimistic, read, [(txn, id) => byId(txn, id).forUpdate().first(), update]), committed)
  }
  t.equal(await race(pessimistic, (txn, id) => byShelf(txn, id - 1).first(), [update]), committed, 'another row')
  t.equal(await race(pessimistic, txn => stock.query(txn).count(), [update]), committed, 'a count of all rows')
})

test('a write whose lock timed out does not excuse a later one', async t => {
  const stock = await openStock()
  await client.transact(txn => stock.insert(txn, { id: 1, shelf: 'a', count: 1 }))
  const holder = rival.begin({ pessimistic: true })
  await stock.update(holder, { id: 1 }, { count: 2 })
  const txn = client.begin({ isolation: 'snapshot', pessimistic: true })
  await t.rejects(stock.update(txn, { id: 1 }, { count: 0 }, { waitMs: 0 }), { name: 'LockTimeoutError' })
  const { count } = (await stock.get(txn, { id: 1 }))!
  await holder.commit()
  await stock.update(txn, { id: 1 }, { count: count + 1 })
  t.equal(await outcomeOf(txn.commit()), conflict)
})

test('a large transaction hides no change, and needs no isolation option', async t => {
  for (const isChanged of [true, false]) {
    const large = client.beginLarge()
    const key = `large/${names++}`
    await large.get(key)
    if (isChanged) await set(key, '1')
    await large.put(key, '2')
    t.equal(await outcomeOf(large.commit()), isChanged ? conflict : committed)
  }
})

test('causal and skipLocked need no isolation option', async t => {
  t.equal(await outcomeAfter([get, put], { causal: true }), committed)
  const stock = await openStock()
  const rowOf = (id: number) => ({ id, shelf: 'a', count: 0 })
  await client.transact(txn => stock.insert(txn, [1, 2, 3].map(rowOf)))
  const workers = [1, 2, 3].map(() => client.begin({ pessimistic: true }))
  await workers[2]!.get('setting')
  for (const txn of workers) await stock.delete(txn, (await stock.query(txn).forUpdate({ skipLocked: true }).first())!)
  await set('setting', 'new')
  const outcomes: string[] = []
  for (const txn of workers) outcomes.push(await outcomeOf(txn.commit()))
  t.same(outcomes, [committed, committed, conflict], 'the other reads are still checked')
})

test('a snapshot read skips the check', async t => {
  const stock = await openStock()
  const reads: Record<string, (txn: Transaction, options: { snapshot: boolean }) => Promise<unknown>> = {
    get: (txn, options) => txn.get('skip/k', options),
    batchGet: (txn, options) => txn.batchGet(['skip/k'], options),
    scan: async (txn, options) => await txn.scan({ prefix: 'skip/' }, options).toArray(),
    reverseScan: async (txn, options) => await txn.reverseScan({ prefix: 'skip/' }, options).toArray(),
    'table.get': (txn, options) => stock.get(txn, { id: 1 }, options),
    query: (txn, options) => stock.query(txn).toArray(options),
    count: (txn, options) => stock.query(txn).count(options),
  }
  for (const [name, read] of Object.entries(reads)) {
    const outcomes: string[] = []
    for (const isSnapshot of [false, true]) {
      const txn = client.begin()
      await read(txn, { snapshot: isSnapshot })
      await set('skip/k', '')
      await rival.transact(own => stock.upsert(own, { id: 1, shelf: 'a', count: names++ }))
      txn.put('skipped', '')
      outcomes.push(await outcomeOf(txn.commit()))
    }
    t.same(outcomes, [conflict, committed], name)
    await t.rejects(read(client.begin(), { snapshot: 'yes' as never }), /snapshot must be true or false/, name)
  }
})

test('transact names the snapshot read when it gives up on a range that keeps growing', async t => {
  let isInserting = true
  const insert = async (): Promise<void> => {
    for (; isInserting; await pause(100)) await set(`log/${names++}`, '')
  }
  const inserting = insert()
  const report = (options: object, limit: TxnOptions = {}): Promise<void> =>
    client.transact(async txn => {
      const rows = await txn.scan({ prefix: 'log/' }, options).toArray()
      await pause(200)
      txn.put('report', String(rows.length))
    }, limit)
  // The time may run out in the body, in the commit, or before a retry.
  const errors = new Set<string>()
  for (const limit of [{}, ...Array.from({ length: 12 }, (_, at) => ({ withinMs: 3_000 + 50 * at }))]) {
    const error = (await report({}, limit).catch((thrown: unknown) => thrown)) as Error
    errors.add(error.name)
    t.match(error.stack, /has read the range from "log\/".*pass \{ snapshot: true \}/)
  }
  t.ok(errors.has('TimeoutError'))
  await report(snapshot)
  isInserting = false
  await inserting
})

test('an option that a transaction would ignore is refused', async t => {
  const refused = { name: 'InvalidArgumentError' }
  t.throws(() => client.begin({ isolationLevel: 'snapshot' } as never), refused)
  await t.rejects(
    client.transact(() => undefined, { isolationLevel: 'snapshot' } as never),
    refused,
  )
  await t.rejects(
    client.transact(txn => void Reflect.apply(txn.put.bind(txn), undefined, ['ttl', 'v', { ttlSeconds: 60 }])),
    refused,
  )
  t.equal(await client.snapshot().get('ttl'), undefined)
  await t.rejects(client.begin().getForUpdate('ttl', snapshot as never), refused)
})
