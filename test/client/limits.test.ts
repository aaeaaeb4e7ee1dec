/** The client applies the stores' size limits before it sends anything, and splits requests whose size it cannot know. */
import t from 'tap'
import type { KarstError } from '../../src/client/errors.js'
import { emptyBytes } from '../../src/common/encoding/bytes.js'
import { limits } from '../../src/common/flow/limits.js'
import { encodedLength } from '../../src/common/encoding/memcomparable.js'
import { startCluster } from '../../src/server/cluster.js'
import { useSteadyClock } from '../steady-clock.js'

useSteadyClock()

const cluster = await startCluster({ stores: 1 })
t.teardown(() => cluster.close())
const client = cluster.client()
const timeoutMs = 120_000
const bytes = new Uint8Array(limits.entryBytesMax)
const longKey = (first: string): string => first.padEnd(limits.keyBytesMax, '.')
/** What a record with a key of the maximum length leaves of a raft entry. */
const recordBytes = 12 + encodedLength(4 + limits.keyBytesMax)
const tooLarge = { code: 'LimitExceeded', limit: 'entryBytesMax', message: /at the key that begins with/ }

void t.test('batchPut writes nothing if one pair is a byte too large for a store, and all if it just fits', async t => {
  for (const [ttlSeconds, extra] of [
    [0, 1],
    [100, 4],
  ] as const) {
    const fits = limits.entryBytesMax - recordBytes - extra
    const put = (length: number): Promise<void> =>
      client.raw.batchPut(
        [
          [`cc${ttlSeconds}`, 'x'],
          [longKey('k'), bytes.subarray(0, length)],
        ],
        { ttlSeconds, timeoutMs },
      )
    await t.rejects(put(fits + 1), tooLarge)
    t.equal(await client.raw.get(`cc${ttlSeconds}`), undefined)
    await t.resolves(put(fits))
  }
  const swap = (length: number): Promise<unknown> =>
    client.raw.compareAndSwap(longKey('s'), 'x', bytes.subarray(0, length), { timeoutMs })
  await t.rejects(swap(limits.entryBytesMax - recordBytes - 9), tooLarge)
  await t.resolves(swap(limits.entryBytesMax - recordBytes - 10))
})

void t.test(
  'a transaction refuses a value that is a byte too large for a store, and commits one that just fits',
  async t => {
    const room = limits.entryBytesMax - 2 * recordBytes - 8
    const lockBytes = 39 + 4 + limits.keyBytesMax
    const commit = (length: number, options: { pessimistic?: boolean; onePc?: boolean }): Promise<void> =>
      client.transact(
        async txn => {
          await txn.lock([longKey('t')])
          txn.put(longKey('t'), bytes.subarray(0, length))
        },
        { ...options, timeoutMs, withinMs: timeoutMs },
      )
    for (const [fits, options] of [
      [room - lockBytes, { onePc: false }],
      [room - lockBytes - 8, { onePc: false, pessimistic: true }],
    ] as const) {
      await t.rejects(commit(fits + 1, options), tooLarge)
      await t.resolves(commit(fits, options))
    }
    const shortKeyFits = limits.entryBytesMax - 2 * (12 + encodedLength(5)) - 8 - 19
    await client.transact(
      txn => {
        t.throws(() => {
          txn.put('s', bytes.subarray(0, shortKeyFits + 1))
        }, tooLarge)
        txn.put('s', bytes.subarray(0, shortKeyFits))
      },
      { timeoutMs, withinMs: timeoutMs },
    )
    const large = client.beginLarge({ timeoutMs })
    await large.put(longKey('u'), 'the primary')
    await t.rejects(large.put(longKey('v'), bytes.subarray(0, room - lockBytes - 19)), tooLarge)
    await large.put(longKey('v'), bytes.subarray(0, room - lockBytes - 20))
    await t.resolves(large.commit(), 'the refused value has not ended the transaction')
  },
)

void t.test('lists with holes and bounds that are too long are refused', async t => {
  await client.raw.put('hole', 'x')
  await t.rejects(client.raw.batchDelete(new Array<string>(2).fill('hole', 0, 1)), { code: 'InvalidArgument' })
  const error = await client
    .destroyRange({ start: emptyBytes, end: new Uint8Array(20_000).fill(0xff), unbounded: true })
    .catch((error: KarstError) => error)
  t.match(error, { code: 'LimitExceeded', actual: 20_000, message: /at the key that begins with/ })
  t.ok(await client.raw.get('hole'))
})

void t.test('a pessimistic transaction locks and deletes more values than fit into a frame', async t => {
  const keys = Array.from({ length: 200 }, (_, at) => `wide/${at}`)
  const options = { pessimistic: true, timeoutMs, withinMs: timeoutMs }
  await client.transact(txn => {
    for (const key of keys) txn.put(key, bytes.subarray(0, 100_000))
  }, options)
  await client.transact(async txn => {
    await txn.lock(keys)
    t.same(new Set((await txn.batchGet(keys)).map(value => value?.length)), new Set([100_000]))
  }, options)
  await client.transact(async txn => {
    await txn.lock([keys[0]!])
    for (const key of keys) txn.delete(key)
  }, options)
  t.same(await client.snapshot().scan({ prefix: 'wide/' }, { timeoutMs }).toArray(), [])
})

void t.test('many small writes commit although each of their locks contains a long primary key', async t => {
  await client.transact(
    txn => {
      txn.put(longKey('p'), 'the primary')
      for (let i = 0; i < 1_100; i++) txn.put(`small/${i}`, 'x')
    },
    { timeoutMs, withinMs: timeoutMs },
  )
  t.equal((await client.snapshot().scan({ prefix: 'small/' }, { timeoutMs }).toArray()).length, 1_100)
})
