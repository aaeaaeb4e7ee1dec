/** Every kind of writer gets its turn on keys that pessimistic transactions pass among themselves. */
import type { KarstError } from '../../src/client/errors.js'
import type { Transaction } from '../../src/client/txn/transaction.js'
import { fromUtf8 } from '../../src/common/encoding/bytes.js'
import { TxnWorld } from './txn-kit.js'

const world = await TxnWorld.start()
const { cluster } = world
await cluster.run(() => world.split('n'))
const client = world.client()
const count = (value: Uint8Array | undefined): number => (value === undefined ? 0 : Number(fromUtf8(value)))

/** Runs `act` while four transactions per key keep locking it for 10 ms each. @returns how long it took, and their commits on each key */
async function against(
  keys: readonly string[],
  doWrite: boolean,
  act: () => Promise<unknown>,
): Promise<{ ms: number; commits: number[] }> {
  let isDone = false
  const commits = keys.map(() => 0)
  const rivals = keys.flatMap((key, at) =>
    [0, 1, 2, 3].map(async () => {
      for (; !isDone; commits[at]!++) {
        await client.transact(
          async txn => {
            const value = await txn.getForUpdate(key)
            await cluster.pause(10)
            if (doWrite) txn.put(key, String(count(value) + 1))
          },
          { pessimistic: true },
        )
      }
    }),
  )
  await cluster.pause(50)
  const startedAtMs = cluster.nowMs
  const ms = await act()
    .then(() => cluster.nowMs - startedAtMs)
    .finally(() => {
      isDone = true
    })
  await Promise.all(rivals)
  return { ms, commits }
}

const addTo =
  (keys: readonly string[]) =>
  async (txn: Transaction): Promise<void> => {
    for (const key of keys) txn.put(key, String(count(await txn.get(key)) + 1_000))
  }

const shapes = {
  'one key': { hot: ['a'], cold: [] },
  'one hot and one idle key in different regions': { hot: ['a'], cold: ['z'] },
  'two hot keys in one region': { hot: ['a', 'b'], cold: [] },
  'two hot keys in different regions': { hot: ['a', 'z'], cold: [] },
}

for (const [shape, { hot, cold }] of Object.entries(shapes)) {
  cluster.test(`an optimistic transact on ${shape}`, async t => {
    for (const doWrite of [true, false]) {
      const keys = [...hot, ...cold].map(key => `${key}/${shape}/${doWrite}`)
      const { ms, commits } = await against(keys.slice(0, hot.length), doWrite, () => client.transact(addTo(keys)))
      t.ok(ms < 3_000, `${Math.round(ms)} ms against rivals that ${doWrite ? 'write' : 'only lock'}`)
      t.same(
        (await client.snapshot().batchGet(keys)).map(count),
        keys.map((_, at) => 1_000 + (doWrite ? (commits[at] ?? 0) : 0)),
      )
    }
  })
}

cluster.test('a transact that writes without reading, with each commit protocol', async t => {
  for (const options of [{}, { onePc: false }, { onePc: false, asyncCommit: false }]) {
    const key = `blind/${Object.keys(options).length}`
    const { ms } = await against([key], true, () =>
      client.transact(txn => {
        txn.put(key, '1000')
      }, options),
    )
    t.ok(ms < 1_000, `${Math.round(ms)} ms`)
    t.ok(count(await client.snapshot().get(key)) >= 1_000)
  }
})

cluster.test(
  'a commit without retries succeeds if the key is unchanged, and reports the conflict otherwise',
  async t => {
    for (const doWrite of [false, true]) {
      const txn = client.begin()
      const key = `once/${doWrite}`
      txn.put(key, '1000')
      let outcome = ''
      const { ms, commits } = await against([key], doWrite, async () => {
        outcome = await txn.commit().then(
          () => 'committed',
          (error: KarstError) => error.code,
        )
      })
      t.same(
        [outcome, count(await client.snapshot().get(key))],
        doWrite ? ['WriteConflict', commits[0]] : ['committed', 1_000],
      )
      t.ok(ms < 1_000, `${Math.round(ms)} ms`)
    }
  },
)

cluster.test('a large transaction flushes hot keys', async t => {
  const keys = ['large/0', 'large/1', 'large/2', 'large/3']
  const { ms } = await against(keys.slice(1, 3), false, async () => {
    const txn = client.beginLarge()
    for (const key of keys) await txn.put(key, '7')
    await txn.commit()
  })
  t.ok(ms < 1_000, `${Math.round(ms)} ms`)
  t.same((await client.snapshot().batchGet(keys)).map(count), [7, 7, 7, 7])
})

cluster.test('a pessimistic transaction locks several hot keys in one call', async t => {
  const keys = ['lock/0', 'lock/1', 'lock/2']
  const { ms } = await against(keys.slice(1), false, () =>
    client.transact(txn => txn.lock(keys), { pessimistic: true }),
  )
  t.ok(ms < 3_000, `${Math.round(ms)} ms`)
})

cluster.test('a queued commit that runs out of time has a definite outcome', async t => {
  const lock = async (): Promise<Transaction> => {
    const holder = client.begin({ pessimistic: true })
    await holder.lock(['queued'])
    return holder
  }
  const first = await lock()
  const second = lock()
  await cluster.pause(10)
  const txn = client.begin()
  txn.put('queued', '1')
  const outcome = txn.commit({ timeoutMs: 700 }).then(
    () => 'committed',
    (error: KarstError) => error.code,
  )
  await cluster.pause(50)
  await first.rollback()
  t.equal(await outcome, 'Timeout')
  await (await second).rollback()
  t.equal(await client.snapshot().get('queued'), undefined)
})
