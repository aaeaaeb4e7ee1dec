/** Typed values, commit timestamps and counters, in virtual time. */
import t from 'tap'
import { z } from 'zod'
import { fromUtf8, utf8 } from '../../src/common/encoding/bytes.js'
import { codecs, integer, rawKeys, text, txnKeys, type StandardSchema } from '../../src/index.js'
import { ObservedClient } from './observed-client.js'
import { TxnWorld } from './txn-kit.js'

const world = await TxnWorld.start()
const { cluster } = world
const client = world.client()

interface User {
  readonly name: string
  readonly age?: number
}

/** As Zod does, it puts the fields into its own order. Yup's validation is always asynchronous. */
function userSchema(isAsync: boolean): StandardSchema<User> {
  const validate = (value: unknown) => {
    const { name, age } = value as Partial<User>
    return typeof name === 'string'
      ? { value: { name, ...(age !== undefined && { age }) } }
      : { issues: [{ message: 'must be a string', path: [{ key: 'name' }] }] }
  }
  return {
    '~standard': { version: 1, validate: isAsync ? value => cluster.pause(5).then(() => validate(value)) : validate },
  }
}
const nameless = {} as User
const rejected = { code: 'InvalidValue', message: /name: must be a string/, issues: [{ path: ['name'] }] }

t.test('the built-in codecs store text, and refuse what they could not read back', async t => {
  t.equal(codecs.json().decode(utf8('7')), 7)
  t.equal(codecs.integer.encode(-12), '-12')
  t.equal(codecs.bigInteger.decode(utf8('18446744073709551616')), 2n ** 64n)
  t.equal(codecs.text.decode(utf8('\ufeffé')), '\ufeffé')
  for (const stored of ['', ' 1', '1.5', '0x10', '1e3', '9007199254740993'])
    t.throws(() => codecs.integer.decode(utf8(stored)), TypeError, `integer: "${stored}"`)
  t.throws(() => codecs.bigInteger.encode(10n ** 100n), /at most 100/)
  t.throws(() => codecs.text.decode(Uint8Array.of(0xff)))
  for (const value of [undefined, NaN, { a: Infinity }, [new Map()], new Set(), 1n])
    t.throws(() => codecs.json().encode(value), TypeError)
  for (const codec of [text, codecs.json, userSchema(false), undefined])
    t.throws(() => txnKeys('k').withValues(codec as never), { code: 'InvalidArgument' })
  t.throws(() => codecs.json({} as StandardSchema), { code: 'InvalidArgument' })
})

for (const isAsync of [false, true]) {
  const codec = codecs.json(userSchema(isAsync), isAsync ? { store: 'input' } : undefined)
  const kind = isAsync ? 'an asynchronous schema' : 'a schema'

  cluster.test(`transactions and snapshots take and return typed values, with ${kind}`, async t => {
    const plain = txnKeys(`user-${isAsync}`, integer)
    const users = plain.withValues(codec)
    await client.transact(async txn => {
      txn.put(users.key(1), { name: 'ada' })
      txn.insert(users.key(2), { name: 'ben', age: 7 })
      txn.put(`other-${isAsync}`, 'text')
      t.same(await txn.get(users.key(1)), { name: 'ada' })
    })
    const large = client.beginLarge()
    await large.put(users.key(3), { name: 'cy' })
    await large.delete(users.key(4))
    for (const source of [client.snapshot(), client.begin(), large]) {
      const [one, none, bytes] = await source.batchGet([users.key(2), users.key(9), `other-${isAsync}`])
      t.same([one?.age, none, fromUtf8(bytes!)], [7, undefined, 'text'])
      t.equal((await source.get(users.key(1)))?.name, 'ada')
      const rows = await source.reverseScan({ end: users.key(3) }, { pageRows: 1 }).toArray()
      t.same(
        rows.map(({ key, value }) => [users.parse(key)[0], value.name]),
        [
          [2, 'ben'],
          [1, 'ada'],
        ],
      )
    }
    await large.commit()
    await client.transact(async txn => {
      t.same(await txn.getForUpdate(users.key(3)), { name: 'cy' })
      // An open end stops with the family, and the key of a row has the codec.
      for await (const { key, value } of txn.scan({ start: users.key(2) })) txn.put(key, { ...value, age: 8 })
      txn.delete(users.key(1))
    })
    const snapshot = client.snapshot()
    t.equal(fromUtf8((await snapshot.get(plain.key(3)))!), '{"name":"cy","age":8}')
    t.match(await snapshot.get(users.key(2), { explain: true }), { value: { name: 'ben', age: 8 } })
    t.same(
      (await snapshot.scan(users.range(), { keysOnly: true }).toArray()).map(row => row.value),
      [undefined, undefined],
    )
  })

  cluster.test(`${kind} refuses a bad value in every write and every read`, async t => {
    const plain = txnKeys(`bad-${isAsync}`, integer)
    const rawPlain = rawKeys(`bad-${isAsync}`, integer)
    const users = plain.withValues(codec)
    const rawUsers = rawPlain.withValues(codec)
    const large = client.beginLarge()
    const writes: (() => Promise<unknown>)[] = [
      () => client.transact(txn => txn.put(users.key(1), nameless)),
      () => client.transact(txn => txn.insert(users.key(1), nameless)),
      () => large.put(users.key(1), nameless).then(() => large.commit()),
      () => client.raw.put(rawUsers.key(1), nameless),
      () => client.raw.putIfAbsent(rawUsers.key(1), nameless),
      () => client.raw.batchPut([[rawUsers.key(2), { name: 'ok' }], { key: rawUsers.key(1), value: nameless }]),
    ]
    for (const write of writes)
      await t.rejects(write, { ...rejected, message: /^cannot write this value to bad-\w+\(1\)/ })
    await large.commit().catch(() => undefined)
    t.same(await client.snapshot().scan(plain.range()).toArray(), [])
    t.same(await client.raw.scan(rawPlain.range()).toArray(), [])

    await client.transact(txn => txn.put(plain.key(1), '{}'))
    await client.raw.put(rawPlain.key(1), '{}')
    const reads: (() => Promise<unknown>)[] = [
      () => client.snapshot().get(users.key(1)),
      () => client.snapshot().batchGet([users.key(1), users.key(1)]),
      () => client.snapshot().scan(users.range()).toArray(),
      () => client.transact(txn => txn.getForUpdate(users.key(1)), { pessimistic: true }),
      () => client.transact(txn => void txn.get(users.key(1))),
      () => client.raw.get(rawUsers.key(1)),
      () => client.raw.batchGet([rawUsers.key(1)]),
      () => client.raw.scan(rawUsers.range()).toArray(),
    ]
    for (const read of reads) await t.rejects(read, rejected)
  })

  cluster.test(`raw keys take and return typed values, with ${kind}`, async t => {
    const { raw } = client
    const users = rawKeys(`user-${isAsync}`, integer).withValues(codec)
    await raw.put(users.key(1), { age: 1, name: 'ada' }, { ttlSeconds: 600 })
    t.ok((await raw.getTtl(users.key(1)))! > 0)
    await raw.batchPut([
      [users.key(2), { name: 'ben' }],
      ['zz', 'outside'],
    ])
    t.same(await raw.batchGet([users.key(2), users.key(3)]), [{ name: 'ben' }, undefined])
    t.same(await raw.putIfAbsent(users.key(2), { name: 'cy' }), { swapped: false, previous: { name: 'ben' } })
    const read = await raw.get(users.key(1))
    t.same(
      await raw.compareAndSwap(users.key(1), read, { name: 'eve' }),
      { swapped: true, previous: read },
      'in any field order',
    )
    t.same(await raw.compareAndSwap(users.key(1), read, { name: 'x' }), { swapped: false, previous: { name: 'eve' } })
    t.match(await raw.get(users.key(1), { explain: true }), { value: { name: 'eve' } })
    t.same(
      (await raw.scan({ start: users.key(0) }).toArray()).map(row => row.value.name),
      ['eve', 'ben'],
    )
    t.equal((await raw.compareAndDelete(users.key(1), { name: 'eve' })).swapped, true)
    await raw.deleteRange({ start: users.key(0) })
    t.same([await raw.get(users.key(2)), await raw.get('zz')], [undefined, utf8('outside')])
  })
}

cluster.test('a schema that transforms gets its input back, and the types follow the codec', async t => {
  const length: StandardSchema<string, number> = {
    '~standard': { version: 1, validate: value => ({ value: (value as string).length }) },
  }
  const words = txnKeys('word', text).withValues(codecs.validated(codecs.text, length, { store: 'input' }))
  const txn = client.begin()
  txn.put(words.key('a'), 'four')
  t.equal((await txn.get(words.key('a'))) satisfies number | undefined, 4)
  // @ts-expect-error
  t.throws(() => txn.put(words.key('a'), 4), { code: 'InvalidValue' })
  // @ts-expect-error
  t.throws(() => txn.put(words.key('a'), utf8('bytes')), { code: 'InvalidValue' })
  const others = txnKeys('other', text).withValues(codecs.text)
  t.throws(() => txn.scan({ start: others.key('a'), end: words.key('a') }), { code: 'InvalidArgument' })
  // @ts-expect-error
  t.equal(await client.raw.get(words.key('a')), undefined)
})

cluster.test('get and transact return the commit timestamp', async t => {
  const key = txnKeys('stamped').withValues(codecs.text).key()
  const withCommitTs = { withCommitTs: true } as const
  const { value, commitTs } = await client.transact(txn => (txn.put(key, 'one'), 7), withCommitTs)
  t.equal(value, 7)
  t.same(await client.snapshot(commitTs).get(key, withCommitTs), { value: 'one', commitTs })
  t.same(await client.snapshot(commitTs - 1n).get(key, withCommitTs), { value: undefined, commitTs: undefined })
  t.same(await client.snapshot(undefined, { readFrom: 'follower' }).get(key, withCommitTs), { value: 'one', commitTs })

  const txn = client.begin({ pessimistic: true })
  t.same(await txn.get(key, withCommitTs), { value: 'one', commitTs })
  const second = await client.transact(async other => {
    other.put(key, 'two')
    await other.commit()
  }, withCommitTs)
  await txn.lock([key])
  t.same(await txn.get(key, withCommitTs), { value: 'two', commitTs: second.commitTs }, 'the version that is locked')
  txn.put(key, 'own')
  t.same(await txn.get(key, withCommitTs), { value: 'own', commitTs: undefined })
  await txn.rollback()
  t.equal((await client.transact(other => other.rollback(), withCommitTs)).commitTs, 0n)
  await t.rejects(client.snapshot().get(key, { withCommitTs: 1 } as never), { code: 'InvalidArgument' })
})

cluster.test('a get returns the commit timestamp of a committed transaction whose lock is still there', async t => {
  await world.split('left-m')
  const writer = new ObservedClient(cluster)
  let commits = 0
  writer.deliver = name => (name === 'KvCommit' && ++commits > 1 ? { delay: 60_000 } : 'normal')
  const txn = writer.client.begin({ asyncCommit: false })
  for (const key of ['left-a', 'left-z']) txn.put(key, 'v')
  const commitTs = await txn.commit()
  writer.crash()
  t.same(await client.snapshot().get('left-z', { withCommitTs: true }), { value: utf8('v'), commitTs })
})

const counters = txnKeys('counter', text).withValues(codecs.integer)
const upTo = (count: number): number[] => Array.from({ length: count }, (_, at) => at + 1)

cluster.test('64 callers that add to one counter get no error, no retry, and lose no increment', async t => {
  const clients = upTo(4).map(() => world.client())
  const key = counters.key('shared')
  let retries = 0
  const sums = await Promise.all(
    upTo(64).map(async caller => {
      const own = clients[caller % clients.length]!
      const inTransaction = (): Promise<number> =>
        own.transact(
          async txn => {
            await txn.get(`caller/${caller}`)
            txn.put(`caller/${caller}`, 'done')
            return await txn.add(key, 1)
          },
          { onRetry: () => retries++ },
        )
      return [await own.add(key, 1), await inTransaction()]
    }),
  )
  t.same(
    sums.flat().sort((left, right) => left - right),
    upTo(128),
  )
  t.equal(await client.snapshot().get(key), 128)
  t.equal(retries, 0)
})

cluster.test('adds lose no increment when the leader moves and responses are lost', async t => {
  let requests = 0
  const flaky = world.client(() => (++requests % 13 === 0 ? 'lost' : requests % 7 === 0 ? 'twice' : 'served'))
  const adds = Promise.all(upTo(16).map(() => flaky.add('flaky', 1, { timeoutMs: 60_000 })))
  await cluster.pause(20)
  await world.moveLeader('flaky')
  t.same(
    (await adds).sort((left, right) => left - right),
    upTo(16),
  )
})

cluster.test('adds combine with the other calls of their transaction', async t => {
  await client.transact(txn => txn.put('sum', '7'))
  await client.transact(async txn => {
    t.same(await Promise.all([txn.add('sum', 1), txn.add('sum', -3), txn.add('big', 2n ** 70n)]), [8, 5, 2n ** 70n])
    txn.put('set', '10')
    void txn.add('set', 1)
  })
  await t.rejects(
    client.transact(txn => txn.add('sum', 100).then(() => Promise.reject(new Error('undone')))),
    /undone/,
  )
  t.same(
    (await client.snapshot().batchGet(['sum', 'set'])).map(value => fromUtf8(value!)),
    ['5', '11'],
  )

  const opposite = (keys: string[]) =>
    client.transact(async txn => {
      for (const key of keys) await txn.add(key, 1)
    })
  await Promise.all([opposite(['ab-1', 'ab-2']), opposite(['ab-2', 'ab-1'])])
  t.same([await client.add('ab-1', 0), await client.add('ab-2', 0)], [2, 2], 'a deadlock is retried')
})

cluster.test('a snapshot that follows an add has the writes of all earlier adders', async t => {
  const items = txnKeys('item', integer).withValues(codecs.text)
  const append = (): Promise<number> =>
    client.transact(async txn => {
      const id = await txn.add(counters.key('ids'), 1)
      txn.put(items.key(id), `${(await txn.get(items.key(id - 1))) ?? ''}x`)
      return id
    })
  await Promise.all(upTo(6).map(append))
  t.equal(await client.snapshot().get(items.key(6)), 'xxxxxx')
})

cluster.test('an add does not hide a conflict of the other calls on its key', async t => {
  const key = counters.key('guarded')
  const guarded = client.begin()
  const overwriting = client.begin()
  await guarded.getForUpdate(key)
  const stale = (await overwriting.get(key)) ?? 0
  await client.add(key, 5)
  await guarded.add(key, 1)
  await t.rejects(guarded.commit(), { code: 'WriteConflict' })
  t.equal(await overwriting.add(key, 1), 6)
  overwriting.put(key, stale + 1)
  await t.rejects(overwriting.commit(), { code: 'WriteConflict', message: /^counter\("guarded"\) / })
  t.equal(await client.snapshot().get(key), 5)
})

cluster.test('an add refuses what is not a whole number, and writes nothing', async t => {
  await client.transact(txn => {
    txn.put('word', 'seven')
    txn.put('full', String(Number.MAX_SAFE_INTEGER))
  })
  for (const amount of [0.5, NaN, 2 ** 53, '1', undefined])
    await t.rejects(client.add('full', amount as number), { code: 'InvalidArgument' })
  await t.rejects(client.add('word', 1), { code: 'InvalidValue', message: /"word": expected an integer/ })
  await t.rejects(client.add('full', 1), { code: 'InvalidValue', message: /use a bigint/ })
  // @ts-expect-error
  await t.rejects(client.add(counters.key('new'), 1n), { code: 'InvalidValue' })
  t.equal(await client.add('full', 1n), 2n ** 53n)
  const holder = client.begin()
  await holder.add('held', 1)
  await t.rejects(client.add('held', 1, { timeoutMs: 300 }), { isUndetermined: false, message: /300 ms/ })
  await t.rejects(client.add('held', 1, { signal: cluster.timeout(50) }), { code: 'Aborted' })
  await holder.commit()
  t.equal(await client.add('held', 0), 1)
})

cluster.test('an add refuses a sum that its codec would not read back', async t => {
  const byte = { encode: (value: number) => Uint8Array.of(value), decode: (bytes: Uint8Array) => bytes[0]! }
  const small = txnKeys('byte').withValues(byte).key()
  t.equal(await client.add(small, 255), 255)
  await t.rejects(client.add(small, 1), { code: 'InvalidValue', message: /as another value/ })
  t.equal(await client.snapshot().get(small), 255)
  const doubling: StandardSchema<number> = {
    '~standard': { version: 1, validate: value => Promise.resolve({ value: 2 * (value as number) }) },
  }
  await t.rejects(client.add(txnKeys('doubled').withValues(codecs.json(doubling)).key(), 1), { code: 'InvalidValue' })
})

cluster.test('an add does not hide the conflict of a write that is made while it waits for its lock', async t => {
  const key = counters.key('overtaken')
  const txn = client.begin()
  const stale = (await txn.get(key)) ?? 0
  await client.add(key, 5)
  const holder = client.begin()
  await holder.add(key, 1)
  const added = txn.add(key, 1)
  await cluster.pause(50)
  txn.put(key, stale + 1)
  await holder.commit()
  await added
  await t.rejects(txn.commit(), { code: 'WriteConflict' })
  t.equal(await client.snapshot().get(key), 6)
})

cluster.test('the error for a value that is not JSON does not quote it', async t => {
  const plain = txnKeys('not-json')
  await client.transact(txn => txn.put(plain.key(), 'hunter2'))
  const error: unknown = await client
    .snapshot()
    .get(plain.withValues(codecs.json()).key())
    .catch((thrown: unknown) => thrown)
  t.match(error, { code: 'InvalidValue' })
  t.notMatch(JSON.stringify(error), /hunter2/)
})

cluster.test('an add with a fence needs its lock', async t => {
  const fence = await client.lock('adder')
  t.equal(await client.add('fenced', 1, { fence }), 1)
  await fence.release()
  await t.rejects(client.add('fenced', 1, { fence }), { code: 'LockLost' })
  t.equal(await client.add('fenced', 0), 1)
})

cluster.test('every write stores the output of a schema, if the codec says so', async t => {
  let ids = 0
  const codec = codecs.json(z.object({ id: z.number().default(() => ++ids) }))
  const items = txnKeys('output', integer).withValues(codec)
  const rawItems = rawKeys('output', integer).withValues(codec)
  await client.transact(txn => {
    txn.put(items.key(1), {})
    txn.insert(items.key(2), {})
  })
  const large = client.beginLarge()
  await large.put(items.key(3), {})
  await large.commit()
  await client.raw.put(rawItems.key(4), {})
  await client.raw.batchPut([[rawItems.key(5), {}]])
  await client.raw.putIfAbsent(rawItems.key(6), { id: 0 })
  await client.raw.compareAndSwap(rawItems.key(6), await client.raw.get(rawItems.key(6)), {})
  const rows = [
    ...(await client.snapshot().scan(items.range()).toArray()),
    ...(await client.raw.scan(rawItems.range()).toArray()),
  ]
  t.strictSame(
    rows.map(({ value }) => value.id),
    upTo(6),
  )
  t.equal(ids, 6)
})
