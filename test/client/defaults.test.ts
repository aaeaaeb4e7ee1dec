/** Locks, counters and watches with their default options: bursts of callers, short-lived processes, crashes and quiet times. */
import { entryText, lockKeys, lockLimits } from '../../src/client/fencing/records.js'
import { dropTable } from '../../src/client/table/index.js'
import type { Change, KarstClient, Transaction } from '../../src/index.js'
import { rounds } from '../long.js'
import { ObservedClient } from './observed-client.js'
import { byCode, createParts, partOf } from './table/alter-kit.js'
import { TxnWorld } from './txn-kit.js'

const world = await TxnWorld.start()
const { cluster } = world
const { test, pause } = cluster
const client = world.client()
const commitsOf = ({ sent }: ObservedClient): number => sent.filter(name => name === 'KvPrewrite').length

test('concurrent withLock calls take at most four commits each, in order, and let another process in', async t => {
  const busy = new ObservedClient(cluster)
  const ids = Array.from({ length: rounds(40, 1_000) }, (_, id) => id)
  const served: number[] = []
  const all = Promise.all(ids.map(id => busy.client.withLock('burst', () => served.push(id))))
  while (served.length < 5) await pause(1)
  const before = served.length
  const passed = await client.withLock('burst', () => served.length - before)
  t.ok(passed <= lockLimits.placesMax + 1, `the other process has waited for ${passed} grants`)
  await all
  t.strictSame(served, ids)
  t.ok(commitsOf(busy) <= 4 * ids.length, `${commitsOf(busy)} commits`)
})

test('calls that wait in the client send nothing, and end by waitMs, by their signal or with the client', async t => {
  const busy = new ObservedClient(cluster)
  await using _held = await client.lock('parked')
  const waiting = Promise.allSettled(Array.from({ length: 200 }, () => busy.client.lock('parked')))
  t.equal(await busy.client.tryLock('parked'), undefined)
  await t.rejects(busy.client.election('parked').campaign('a', { waitMs: 1_500 }), { code: 'LockBusy' })
  await t.rejects(busy.client.lock('parked', { signal: cluster.timeout(1_500) }), {
    message: /^aborted by the caller$/,
  })
  t.equal(commitsOf(busy), 2 * lockLimits.placesMax, 'an entry and one renewal for each place')
  busy.close()
  t.ok((await waiting).every(({ status }) => status === 'rejected'))
})

test("processes that each stay for half of the TTL get a dead holder's lock, and no earlier than the TTL", async t => {
  const holder = new ObservedClient(cluster)
  await holder.client.lock('cron')
  holder.crash()
  const errors: unknown[] = []
  let stayedMs = 0
  for (let isHeld = false; !isHeld && errors.length < 4;) {
    await pause(10_100)
    const startMs = cluster.nowMs
    const job = new ObservedClient(cluster)
    const lock = await job.client.tryLock('cron', { signal: cluster.timeout(5_000) }).catch((error: unknown) => error)
    isHeld = lock !== undefined && !(lock instanceof Error)
    if (!isHeld) errors.push(lock)
    // It exits at once, and leaves its own entry behind.
    job.crash()
    stayedMs += cluster.nowMs - startMs
  }
  t.match(errors, [{ code: 'Aborted', message: /must stay 50\d\d ms longer.*call again/ }, { code: 'Aborted' }])
  t.ok(stayedMs >= 10_000, 'the time between the runs does not count')
})

test('a living holder that seems overdue keeps its lock, however many callers record its silence', async t => {
  await using held = await client.lock('seeming', { ttlMs: 2_000 })
  const rivals = [world.client(), world.client(), world.client()]
  const [, entry] = await client.snapshot().scan(lockKeys.range('seeming')).toArray()
  for (let beat = 1n; beat <= 6n; beat++) {
    // As after a jump of PD's time.
    await client.transact(txn => txn.put(entry!.key, entryText({ beat, ttlMs: 2_000 })))
    t.strictSame(await Promise.all(rivals.map(rival => rival.tryLock('seeming'))), [undefined, undefined, undefined])
  }
  await t.resolves(client.transact(() => {}, { fence: held }))
})

test('adds outlast the locks of a process that was killed in an add, or in the retry of a transaction', async t => {
  const conflicting = (key: string) => async (txn: Transaction) => {
    txn.put(key, (await txn.get(key)) ?? '0')
    if (txn.attempt === 1) await client.add(key, 0)
  }
  const victims: Record<string, (own: KarstClient, key: string) => Promise<unknown>> = {
    'client.add': (own, key) => own.add(key, 5),
    'txn.add': (own, key) => own.transact(txn => txn.add(key, 5)),
    retry: (own, key) => own.transact(conflicting(key)),
  }
  await Promise.all(
    Object.entries(victims).map(async ([key, run]) => {
      const victim = new ObservedClient(cluster)
      victim.deliver = name =>
        name === 'KvPrewrite' && victim.sent.includes('KvPessimisticLock') ? { delay: 1_000 } : 'normal'
      void run(victim.client, key)
      await pause(300)
      victim.crash()
      const startMs = cluster.nowMs
      t.equal(await client.add(key, 1), 1, key)
      t.ok(cluster.nowMs - startMs > 2_000 && cluster.nowMs - startMs < 7_000)
    }),
  )
})

test('calls outlast the locks of a process that was killed in a pessimistic transact', async t => {
  const waiters: Record<string, (key: string) => Promise<unknown>> = {
    add: key => client.add(key, 1),
    put: key => client.transact(txn => txn.put(key, '1')),
    getForUpdate: key => client.transact(txn => txn.getForUpdate(key), { pessimistic: true }),
  }
  const keysOf = (kind: string): string[] => Object.keys(waiters).map(name => `killed/${kind}/${name}`)
  const victim = new ObservedClient(cluster)
  victim.deliver = name => (name === 'KvCommit' ? { delay: 1_000 } : 'normal')
  const options = { pessimistic: true, onePc: false, asyncCommit: false }
  void victim.client.transact(txn => txn.lock(keysOf('locked')).then(() => pause(1_000)), options)
  void victim.client.transact(async txn => {
    await txn.lock(keysOf('prewritten'))
    for (const key of keysOf('prewritten')) txn.put(key, '5')
  }, options)
  await pause(300)
  victim.crash()
  const startMs = cluster.nowMs
  const waitFor = async (key: string, call: (key: string) => Promise<unknown>): Promise<void> => {
    await t.resolves(call(key), key)
    t.ok(cluster.nowMs - startMs > 6_000 && cluster.nowMs - startMs < 9_000, `${cluster.nowMs - startMs} ms`)
  }
  await Promise.all(
    ['locked', 'prewritten'].flatMap(kind =>
      Object.entries(waiters).map(([name, call]) => waitFor(`killed/${kind}/${name}`, call)),
    ),
  )
})

test('a transaction that stalls for 9 s commits, although another process wants its key', async t => {
  // A blocked event loop sends no heartbeats.
  const stalling = world.client(name => (name === 'KvTxnHeartBeat' ? 'deaf' : 'served'))
  const stall = async (key: string): Promise<void> => {
    void client.add(key, 0).catch(() => undefined)
    await pause(9_000)
  }
  const body = async (txn: Transaction, key: string): Promise<void> => {
    await txn.add(key, 1)
    await stall(key)
  }
  const once = async (txn: Transaction, key: string): Promise<unknown> => body(txn, key).then(() => txn.commit())
  const writers: Record<string, (key: string) => Promise<unknown>> = {
    begin: key => once(stalling.begin(), key),
    'pessimistic begin': key => once(stalling.begin({ pessimistic: true }), key),
    transact: key => stalling.transact(txn => body(txn, key)),
    'pessimistic transact': key => stalling.transact(txn => body(txn, key), { pessimistic: true }),
    beginLarge: async key => {
      const large = stalling.beginLarge({ flushBytes: 1 })
      await large.put(key, '1')
      await pause(100)
      await stall(key)
      await large.commit()
    },
  }
  await Promise.all(
    Object.entries(writers).map(async ([name, write]) => {
      await t.resolves(write(`stalled/${name}`), name)
      t.equal(await client.add(`stalled/${name}`, 0), 1, name)
    }),
  )
})

test('a refused lock is released only if an earlier request for it had no response', async t => {
  await using holder = client.begin({ pessimistic: true })
  await holder.lock(['taken'])
  for (const losses of [0, 1]) {
    const rival = new ObservedClient(cluster)
    let left = losses
    rival.deliver = name => (name === 'KvPessimisticLock' && left-- > 0 ? 'lost' : 'normal')
    await using txn = rival.client.begin({ pessimistic: true })
    await t.rejects(txn.lock(['taken'], { waitMs: 0 }), { code: 'LockTimeout' })
    await pause(100)
    t.equal(rival.sent.includes('KvPessimisticRollback'), losses > 0)
  }
})

test('a watch does not resume from the middle of an initial state', async t => {
  // The last commit comes directly before the watch, so it could have the watch's timestamp.
  for (const key of ['state/b', 'state/c', 'state/a']) await client.transact(txn => txn.put(key, 'v'))
  const changes: Change[] = []
  for await (const change of client.watch({ prefix: 'state/', withState: true })) {
    if (changes.push(change) === 4) break
    if (changes.length === 3) await client.transact(txn => ['state/a', 'state/b'].forEach(key => txn.put(key, 'w')))
  }
  const keyAfter = async ({ key, commitTs }: Change): Promise<string | undefined> => {
    for await (const next of client.watch({ prefix: 'state/', from: { key, commitTs } }))
      return Buffer.from(next.key).toString()
    return undefined
  }
  for (const change of changes.slice(0, 2))
    await t.rejects(keyAfter(change), { code: 'InvalidArgument', message: /initial state/ })
  t.equal(await keyAfter(changes[2]!), 'state/a', 'the last change of the state skips nothing')
  t.equal(await keyAfter(changes[3]!), 'state/b')
})

test('a quiet watch reports positions that keep up with the time, and never one beyond the consumer', async t => {
  const consume = async (prefix: string, isGrouped: boolean): Promise<void> => {
    const positions: string[] = []
    const onProgress = (position: string): void => {
      if (positions.push(position) === 2) watch.close()
    }
    await client.transact(txn => txn.put(`${prefix}1`, 'v'))
    const watch = client.watch({ prefix, withState: true, onProgress })
    cluster.after(10_000, () => watch.close())
    const quietTs = pause(3_000).then(() => client.pd.tso(1))
    for await (const _ of isGrouped ? watch.transactions() : watch) {
      await pause(100)
      t.strictSame(positions, [])
    }
    t.ok(BigInt(/\d+/.exec(positions[1] ?? '0')![0]) > (await quietTs))
    const { commitTs } = await client.transact(txn => txn.put(`${prefix}2`, 'v'), { withCommitTs: true })
    using resumed = client.watch({ prefix, from: positions[1] ?? '' })
    t.match(await resumed[Symbol.asyncIterator]().next(), { value: { commitTs } })
  }
  await Promise.all([consume('single/', false), consume('grouped/', true)])
  const failing = client.watch({ prefix: 'none/', onProgress: () => Promise.reject(new Error('not saved')) })
  await t.rejects(failing.transactions().next(), /not saved/)
  t.throws(() => client.watch({ onProgress: 1 as never }), { code: 'InvalidArgument' })
})

test('withLock calls with a body of 2 s take at most four commits each', async t => {
  const busy = new ObservedClient(cluster)
  await Promise.all(Array.from({ length: 8 }, () => busy.client.withLock('slow', () => pause(2_000))))
  t.ok(commitsOf(busy) <= 4 * 8, `${commitsOf(busy)} commits`)
})

const refusedFence = { code: 'InvalidArgument', message: /fence/ }

test('a commit that refuses a fence rolls back, even if its error is caught', async t => {
  const options = { fence: await client.withLock('refused', lock => lock) } as never
  const catching = client.transact(async txn => {
    txn.put('refused', '1')
    await txn.commit(options).catch(() => undefined)
  })
  await t.rejects(catching, refusedFence)
  const locking = client.begin({ pessimistic: true })
  const large = client.beginLarge()
  await locking.getForUpdate('refused')
  await large.put('refused/large', '1')
  for (const txn of [locking, large]) {
    await t.rejects(txn.commit(options), refusedFence)
    t.notOk(txn.isOpen)
  }
  t.equal(await client.add('refused', 0, { timeoutMs: 1_000 }).catch(String), 0)
})

test('a fence in any other form is refused, unless the call is fenced', async t => {
  await using lock = await client.lock('forms')
  const { name, token } = lock
  const write = (txn: Transaction): void => txn.put('forms', '1')
  for (const form of [lock.toJSON(), { name, token }, [lock], { fences: [lock] }, { lock }]) {
    await t.rejects(client.transact(write, form as never), refusedFence)
    await t.rejects(client.begin().commit(form as never), refusedFence)
    await t.rejects(client.raw.put('forms', '1', form as never), refusedFence)
    await t.resolves(client.begin({ fence: lock }).commit(form as never))
  }
  await t.rejects(client.begin().commit(lock), refusedFence)
  const released = await client.withLock('forms/released', other => other)
  for (const second of [{ fences: [released] }, { lock: released }, released.toJSON(), { token: released.token }])
    await t.rejects(client.transact(write, { fence: lock, ...second } as never), refusedFence)
  await t.resolves(client.transact(write, { fence: [lock.toJSON()], lock } as never))
  await t.resolves(client.transact(write, { fence: lock, token } as never))
  await t.rejects(client.transact(write, { user: { name, token: '123456' } } as never), /has no option "user"/)
  await t.resolves(client.snapshot().get('forms', lock), 'a lock still passes its signal')
})

test('no call that writes takes a lock as its options, unless its transaction has that fence', async t => {
  const { raw } = client
  const parts = await createParts(client, 'unfenced', 1)
  await using lock = await client.lock('options')
  const inTxn: ((txn: Transaction) => Promise<unknown>)[] = [
    txn => txn.add('options', 1, lock),
    txn => parts.insert(txn, partOf(1), lock),
    txn => parts.upsert(txn, partOf(2), lock),
    txn => parts.update(txn, { id: 0 }, { shelf: 7 }, lock),
    txn => parts.delete(txn, { id: 0 }, lock),
  ]
  const writes: (() => Promise<unknown>)[] = [
    () => raw.put('options', '1', lock),
    () => raw.delete('options', lock),
    () => raw.compareAndSwap('options', '1', '2', lock),
    () => raw.putIfAbsent('options', '1', lock),
    () => raw.compareAndDelete('options', '1', lock),
    () => raw.batchPut([['options', '1']], lock),
    () => raw.batchDelete(['options'], lock),
    () => raw.deleteRange({ prefix: 'options' }, lock),
    ...inTxn.map(body => () => client.transact(body)),
    () => parts.addIndex('byCode', byCode, lock),
    () => parts.dropIndex('byCode', lock),
    () => dropTable(client, 'none', lock),
  ]
  for (const write of writes) await t.rejects(write(), refusedFence, String(write))
  await t.rejects(client.destroyKeys({ prefix: 'options' }, lock as never), { code: 'InvalidArgument' })
  for (const body of inTxn) await t.resolves(client.transact(body, { fence: lock }))
  await t.resolves(raw.put('options', '1', { signal: lock.signal }))
  await t.resolves(raw.get('options', lock))
})
