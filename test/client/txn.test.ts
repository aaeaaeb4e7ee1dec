/** The transactional client on a cluster: what one transaction sees, and what two do to each other. */
import t from 'tap'
import { fromUtf8 } from '../../src/common/encoding/bytes.js'
import {
  DeadlockError,
  KeyExistsError,
  LockTimeoutError,
  TxnEndedError,
  WriteConflictError,
} from '../../src/client/txn/errors.js'
import type { Row } from '../../src/common/encoding/rows.js'
import { SimCluster } from './sim-cluster.js'
import { useDrawnKnobs } from '../knobs.js'

useDrawnKnobs(t)

const cluster = await SimCluster.start()
const { test } = cluster
const { client } = cluster.connection()
const text = (value: Uint8Array | undefined): string | undefined => value && fromUtf8(value)
const texts = (rows: readonly Row[]): string[] => rows.map(({ key, value }) => `${fromUtf8(key)}=${fromUtf8(value)}`)
const read = async (key: string): Promise<string | undefined> => text(await client.snapshot().get(key))

for (const options of [
  {},
  { onePc: false },
  { onePc: false, asyncCommit: false },
  { pessimistic: true },
  { causal: true },
]) {
  test(`all writes come at once, and only they: ${JSON.stringify(options)}`, async t => {
    const name = (key: string): string => `${JSON.stringify(options)}/${key}`
    const txn = client.begin(options)
    t.equal(await txn.get(name('a')), undefined)
    txn.put(name('a'), 'one')
    txn.put(name('b'), 'x'.repeat(1_000))
    t.equal(text(await txn.get(name('a'))), 'one', 'its own writes are read')
    t.equal(await read(name('a')), undefined, "and nobody else's")
    const before = client.snapshot()
    await before.get('anything')
    const commitTs = await txn.commit()
    t.ok(commitTs > (txn.startTs ?? 0n))
    t.same((await client.snapshot().batchGet([name('b'), name('c'), name('a')])).map(text), [
      'x'.repeat(1_000),
      undefined,
      'one',
    ])
    t.equal(await before.get(name('a')), undefined, 'a snapshot stays as it was')
    t.equal(text(await client.snapshot(commitTs).get(name('a'))), 'one')
    t.equal(await client.snapshot(commitTs - 1n).get(name('a')), undefined)
    t.equal(await client.raw.get(name('a')), undefined, 'raw keys are others')
    await t.rejects(txn.get('a'), new TxnEndedError('committed'))
  })
}

test('the first writer wins, and the other gets a retryable conflict', async t => {
  const first = client.begin()
  const second = client.begin()
  await first.get('row')
  await second.get('row')
  first.put('row', 'first')
  second.put('row', 'second')
  await first.commit()
  const error = await second.commit().then(
    () => undefined,
    (error: unknown) => error,
  )
  t.type(error, WriteConflictError)
  t.match(error, { isUndetermined: false, isRetryable: true })
  t.equal(fromUtf8((error as WriteConflictError).key), 'row')
  t.equal(await read('row'), 'first')
})

test('write skew under snapshot isolation: two that read what the other writes both commit, unless they lock it', async t => {
  const both = async (isGuarded: boolean): Promise<unknown[]> => {
    const txns = [client.begin({ isolation: 'snapshot' }), client.begin({ isolation: 'snapshot' })] as const
    for (const txn of txns)
      for (const key of ['left', 'right']) await (isGuarded ? txn.getForUpdate(key) : txn.get(key))
    txns[0].put('left', '0')
    txns[1].put('right', '0')
    return (await Promise.allSettled(txns.map(txn => txn.commit()))).map(({ status }) => status).sort()
  }
  t.same(await both(false), ['fulfilled', 'fulfilled'])
  t.ok((await both(true)).includes('rejected'))
})

test('insert, delete and put again', async t => {
  await client.transact(txn => {
    txn.insert('once', '1')
  })
  await t.rejects(
    client.transact(txn => {
      txn.insert('once', '2')
    }),
    KeyExistsError,
  )
  await client.transact(txn => {
    txn.delete('once')
    txn.insert('once', '3')
  })
  t.equal(await read('once'), '3')
  await t.rejects(
    client.transact(
      async txn => {
        await txn.getForUpdate('once')
        txn.insert('once', '4')
      },
      { pessimistic: true },
    ),
    KeyExistsError,
  )
  await t.rejects(
    client.transact(txn => {
      txn.insert('once', '5')
      txn.delete('once')
    }),
    KeyExistsError,
    'that it must be absent is not forgotten',
  )
  await client.transact(txn => {
    txn.insert('never', '1')
    txn.delete('never')
  })
  t.equal(await read('never'), undefined)
})

test('scans lay own writes over the snapshot, both ways, and count what is seen', async t => {
  const all = Array.from({ length: 30 }, (_, at) => `scan/${String(at).padStart(2, '0')}`)
  await client.transact(txn => {
    for (const key of all) txn.put(key, 'old')
  })
  await client.transact(async txn => {
    const model = new Map(all.map(key => [key, 'old']))
    for (const key of all.slice(0, 9)) {
      txn.delete(key)
      model.delete(key)
    }
    for (const key of ['scan/10', 'scan/10+', 'scan/99']) {
      txn.put(key, 'new')
      model.set(key, 'new')
    }
    const expected = [...model]
      .sort(([left], [right]) => (left < right ? -1 : 1))
      .map(([key, value]) => `${key}=${value}`)
    for (const limit of [1, 2, 5, 100]) {
      for (const pageRows of [1, 4, 1_024]) {
        t.same(texts(await txn.scan({ prefix: 'scan/' }, { limit, pageRows }).toArray()), expected.slice(0, limit))
        t.same(
          texts(await txn.reverseScan({ prefix: 'scan/' }, { limit, pageRows }).toArray()),
          expected.toReversed().slice(0, limit),
        )
      }
    }
    const keys = []
    for await (const row of txn.scan({ start: 'scan/10', end: 'scan/12' }, { keysOnly: true }))
      keys.push([fromUtf8(row.key), row.value.length])
    t.same(keys, [
      ['scan/10', 0],
      ['scan/10+', 0],
      ['scan/11', 0],
    ])
  })
})

test('pessimistic: a lock request waits, reads the latest value, and no update is lost', async t => {
  const add = (): Promise<void> =>
    client.transact(
      async txn => {
        const value = Number(text(await txn.getForUpdate('counter')) ?? 0)
        t.equal(Number(text(await txn.get('counter')) ?? 0), value, 'a locked key is read as it was locked')
        txn.put('counter', String(value + 1))
      },
      { pessimistic: true },
    )
  await Promise.all(Array.from({ length: 20 }, add))
  t.equal(await read('counter'), '20')
})

test('optimistic: the loser of a conflict goes next, so that no transaction starves on a hot key', async t => {
  const attempts: number[] = []
  await Promise.all(
    Array.from({ length: 20 }, () =>
      client.transact(async txn => {
        const values = (await txn.batchGet(['hot/a', 'hot/b'])).map(value => Number(text(value) ?? 0))
        t.equal(values[0], values[1], 'also then all reads are of one moment')
        for (const key of ['hot/a', 'hot/b']) txn.put(key, String(values[0]! + 1))
        attempts.push(txn.attempt)
      }),
    ),
  )
  t.equal(await read('hot/a'), '20')
  t.ok(attempts.includes(2), "they were in each other's way")
  t.ok(Math.max(...attempts) <= 2, `attempts: ${attempts.join()}`)
})

test('a lock that is held: no wait, a short wait, and the transaction goes on', async t => {
  const holder = client.begin({ pessimistic: true })
  const other = client.begin({ pessimistic: true })
  await holder.getForUpdate('held')
  await t.rejects(other.getForUpdate('held', { waitMs: 0 }), LockTimeoutError)
  await t.rejects(other.getForUpdate('held', { waitMs: 50 }), LockTimeoutError)
  await t.rejects(other.getForUpdate('held', { timeoutMs: 1_000 }), LockTimeoutError)
  await other.lock(['free', 'free too'])
  other.put('free', 'x')
  const waits = other.getForUpdate('held')
  holder.put('held', 'y')
  await holder.commit()
  t.equal(text(await waits), 'y')
  await other.commit()
  t.equal(await read('free'), 'x')
})

test('a deadlock ends in one error with its keys, and transact runs the victim again', async t => {
  const left = client.begin({ pessimistic: true })
  const right = client.begin({ pessimistic: true })
  await left.getForUpdate('circle/l')
  await right.getForUpdate('circle/r')
  const results = await Promise.allSettled([left.getForUpdate('circle/r'), right.getForUpdate('circle/l')])
  const reasons = results.flatMap(result => (result.status === 'rejected' ? [result.reason as unknown] : []))
  t.equal(reasons.length, 1)
  t.type(reasons[0], DeadlockError)
  t.equal((reasons[0] as DeadlockError).circle.length, 2)
  await Promise.all([left.rollback(), right.rollback()])

  const reported: number[] = []
  const swap = (from: string, to: string): Promise<void> =>
    client.transact(
      async txn => {
        await txn.getForUpdate(from)
        await txn.getForUpdate(to)
        txn.put(from, String(txn.attempt))
      },
      {
        pessimistic: true,
        onRetry: (_, attempts) => {
          reported.push(attempts)
        },
      },
    )
  await Promise.all([
    swap('circle/l', 'circle/r'),
    swap('circle/r', 'circle/l'),
    swap('circle/l', 'circle/r'),
    swap('circle/r', 'circle/l'),
  ])
  t.ok(reported.every(attempts => attempts >= 1))
})

test('whatever the body throws rolls back', async t => {
  await t.rejects(
    client.transact(
      async txn => {
        await txn.getForUpdate('thrown')
        txn.put('thrown', 'x')
        throw new RangeError('mine')
      },
      { pessimistic: true },
    ),
    new RangeError('mine'),
  )
  await client.transact(txn => txn.lock(['thrown'], { waitMs: 3_000 }), { pessimistic: true })
  t.equal(await read('thrown'), undefined)
})
