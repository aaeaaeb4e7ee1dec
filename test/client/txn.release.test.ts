/** Every exit path releases locks and timers, and a timeout bounds the whole call. */
import type { KarstError } from '../../src/client/errors.js'
import type { Transaction } from '../../src/client/txn/transaction.js'
import { emptyBytes } from '../../src/common/encoding/bytes.js'
import { LockLister, ObservedClient } from './observed-client.js'
import { TxnWorld } from './txn-kit.js'

const world = await TxnWorld.start()
const { cluster } = world
const { test, pause } = cluster
await cluster.run(() => world.split('n'))
const client = world.client()
const locks = new LockLister(cluster)
const codeOf = (work: Promise<unknown>): Promise<string> =>
  work.then(
    () => 'resolved',
    (error: KarstError) => error.code,
  )

async function holding(key: string): Promise<Transaction> {
  const holder = client.begin({ pessimistic: true })
  await holder.lock([key])
  return holder
}

test('a retry that writes nothing releases the locks that it took after a conflict', async t => {
  for (const end of ['return', 'rollback', 'throw']) {
    const own = new ObservedClient(cluster)
    let attempts = 0
    await codeOf(
      own.client.transact(async txn => {
        await txn.getForUpdate('retried')
        if (++attempts === 1) {
          await client.transact(rival => {
            rival.put('retried', 'theirs')
          })
          txn.put('retried', 'mine')
        } else if (end === 'rollback') await txn.rollback()
        else if (end === 'throw') throw new Error('gave up')
      }),
    )
    t.equal(attempts, 2)
    t.same(await locks.leftBy(own.lockers), [], end)
  }
})

type Blocked = (
  own: ObservedClient,
  free: string,
  held: string,
  signal: AbortSignal,
) => { running: Promise<unknown>; rollback?: () => unknown }

/** Calls that lock `free` and then wait for `held`. */
const blocked: Record<string, Blocked> = {
  'first lock': ({ client }, _, held, signal) => {
    const txn = client.begin({ pessimistic: true, signal })
    return { running: txn.lock([held]), rollback: () => txn.rollback() }
  },
  transact: ({ client }, free, held, signal) => ({
    running: client.transact(txn => txn.lock([free, held]), { pessimistic: true, signal }),
  }),
  'optimistic commit': ({ client }, free, held, signal) => {
    const txn = client.begin()
    for (const key of [free, held]) txn.put(key, 'lost')
    return { running: txn.commit({ signal }) }
  },
  'pessimistic commit': ({ client }, free, held, signal) => {
    const txn = client.begin({ pessimistic: true })
    txn.put(held, 'lost')
    return { running: txn.lock([free]).then(() => txn.commit({ signal })) }
  },
  flush: ({ client }, free, held, signal) => {
    const txn = client.beginLarge({ flushBytes: 1, signal })
    const putting = Promise.all([free, held, `${held}/next`].map(key => txn.put(key, 'lost')))
    return { running: putting.then(() => txn.put(free, 'lost')), rollback: () => txn.rollback() }
  },
  'large commit': ({ client }, free, held, signal) => {
    const txn = client.beginLarge()
    return { running: Promise.all([free, held].map(key => txn.put(key, 'lost'))).then(() => txn.commit({ signal })) }
  },
}

for (const [stage, start] of Object.entries(blocked)) {
  test(`close, abort and rollback release the locks of a blocked ${stage}`, async t => {
    for (const exit of ['close', 'abort', 'rollback']) {
      for (const afterMs of [0, 1, 3, 300]) {
        const own = new ObservedClient(cluster)
        const stop = new AbortController()
        const name = `${stage}/${exit}/${afterMs}`
        const holder = await holding(`z/${name}`)
        await own.client.snapshot().batchGet(['a', 'z'])
        const { running, rollback } = start(own, `a/${name}`, `z/${name}`, stop.signal)
        const code = codeOf(running)
        if (afterMs > 0) await pause(afterMs)
        if (exit === 'close') own.close()
        else if (exit === 'rollback' && rollback !== undefined) await rollback()
        else stop.abort()
        const exitedAtMs = cluster.nowMs
        t.not(await code, 'resolved', name)
        t.ok(cluster.nowMs - exitedAtMs < 300, 'the call ends at once')
        await holder.rollback()
        await pause(20)
        t.same(await locks.leftBy(own.lockers), [], name)
        own.close()
      }
    }
  })
}

test('a rollback before the first flush has a timestamp leaves no lock and no heartbeat', async t => {
  const own = new ObservedClient(cluster)
  const txn = own.client.beginLarge({ flushBytes: 1, lockTtlMs: 1_000 })
  const putting = codeOf(txn.put('early', 'lost'))
  await txn.rollback()
  await putting
  await pause(1_500)
  t.same(own.sent, [])
})

test('an undetermined commit of a large transaction is settled by its own client', async t => {
  const own = new ObservedClient(cluster)
  own.deliver = name => (name === 'KvCommit' ? 'broken' : 'normal')
  const txn = own.client.beginLarge()
  for (const key of ['a/open', 'z/open']) await txn.put(key, 'lost')
  t.equal(await codeOf(txn.commit({ timeoutMs: 300 })), 'Undetermined')
  t.same(await locks.leftBy(own.lockers), [])
})

test('a transaction whose primary lock was taken over releases its other locks without being used again', async t => {
  const own = new ObservedClient(cluster)
  const txn = own.client.begin({ pessimistic: true, lockTtlMs: 1_000 })
  await txn.lock(['a/taken', 'z/taken'])
  await client.fateOf({ startTs: txn.startTs!, primary: Buffer.from('a/taken') })
  t.same(await locks.leftBy(own.lockers, 1_500), [])
  t.equal(await codeOf(txn.commit()), 'TxnLost')
})

test("locks are released even if that takes longer than the client's timeout", async t => {
  const own = new ObservedClient(cluster, { timeoutMs: 200 })
  const txn = own.client.begin({ pessimistic: true })
  await txn.lock(['short timeout'])
  const startedAtMs = cluster.nowMs
  own.deliver = () => (cluster.nowMs < startedAtMs + 400 ? 'broken' : 'normal')
  await txn.rollback()
  t.ok(cluster.nowMs - startedAtMs < 250, 'rollback returns within the timeout')
  t.same(await locks.leftBy(own.lockers, 2_000), [])
})

test('close settles calls that are in a back-off, and calls that come later', async t => {
  const own = new ObservedClient(cluster)
  const txn = own.client.begin()
  const snapshot = own.client.snapshot()
  const large = own.client.beginLarge()
  own.deliver = () => 'broken'
  const running = [
    own.client.raw.get('k'),
    own.client.raw.batchGet(['k']),
    own.client.snapshot().get('k'),
    own.client.raw.scan().toArray(),
  ]
  const codes = Promise.all(running.map(codeOf))
  await pause(200)
  own.close()
  t.same(
    await codes,
    running.map(() => 'Closed'),
  )
  await pause(10)
  const later = [
    txn.get('k'),
    txn.lock(['k']),
    snapshot.scan().toArray(),
    large.get('k'),
    own.client.transact(() => 1),
    own.client.raw.put('k', 'v'),
    own.client.fateOf({ startTs: 1n, primary: Buffer.from('k') }),
    own.client.destroyRange({ start: emptyBytes, end: emptyBytes, unbounded: true }),
  ]
  t.same(
    await Promise.all(later.map(codeOf)),
    later.map(() => 'Closed'),
  )
})

test('a timeout or signal bounds the whole call', async t => {
  const holder = await holding('held')
  const own = new ObservedClient(cluster)
  const timeoutMs = 200
  const calls: Record<string, () => Promise<unknown>> = {
    'commit behind a lock call that was not awaited': () => {
      const txn = own.client.begin({ pessimistic: true })
      void codeOf(txn.lock(['held'], { waitMs: 60_000 }))
      return txn.commit({ timeoutMs })
    },
    'lock behind the first lock call': () => {
      const txn = own.client.begin({ pessimistic: true })
      void codeOf(txn.lock(['held'], { waitMs: 60_000 }))
      return txn.lock(['free'], { timeoutMs }).finally(() => txn.rollback())
    },
    'commit of a large transaction whose flush is blocked': async () => {
      const txn = own.client.beginLarge()
      await txn.put('held', 'lost')
      await txn.commit({ timeoutMs })
    },
    'transact whose body waits elsewhere': () =>
      own.client.transact(txn => txn.lock(['free']).then(() => pause(5_000)), {
        pessimistic: true,
        withinMs: timeoutMs,
      }),
    'aborted transact whose body waits elsewhere': () =>
      own.client.transact(txn => txn.lock(['free']).then(() => pause(5_000)), {
        pessimistic: true,
        signal: cluster.timeout(timeoutMs),
      }),
    'the signal of a transaction, when the call has its own': () =>
      own.client
        .begin({ pessimistic: true, signal: cluster.timeout(timeoutMs) })
        .lock(['held'], { signal: new AbortController().signal }),
  }
  for (const [name, call] of Object.entries(calls)) {
    const startedAtMs = cluster.nowMs
    t.match(await codeOf(call()), /^(Timeout|Aborted)$/, name)
    t.ok(cluster.nowMs - startedAtMs < timeoutMs + 50, name)
    t.same(await locks.leftBy(own.lockers), [], name)
  }
  await holder.rollback()
})

test('the timeout of destroyRange includes the wait for PD', async t => {
  await cluster.stopPd(0)
  const startedAtMs = cluster.nowMs
  t.not(
    await codeOf(
      new ObservedClient(cluster).client.destroyRange({ start: emptyBytes, end: emptyBytes, unbounded: true }, 500),
    ),
    'resolved',
  )
  t.ok(cluster.nowMs - startedAtMs < 550)
  cluster.startPd(0)
  await client.pd.tso(1)
})
