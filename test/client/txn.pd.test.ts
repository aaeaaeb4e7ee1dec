/** Transactions and what PD does meanwhile: its leader changes, and old versions are let go. */
import { TooOldError } from '../../src/client/errors.js'
import { fromUtf8 } from '../../src/common/encoding/bytes.js'
import { TxnWorld } from './txn-kit.js'

const world = await TxnWorld.start({ members: 3, store: { storeHeartbeatMs: 200 } })
const { cluster } = world
const { test, pause } = cluster
const accounts = ['a', 'b', 'c', 'd', 'e']
const numberOf = (value: Uint8Array | undefined): number => Number(value && fromUtf8(value))

test('money moves between five hot accounts; none is lost or made', async t => {
  const client = world.client()
  await client.transact(txn => {
    for (const name of accounts) txn.put(name, '100')
  })
  let isOver = false
  let done = 0
  let bodies = 0
  let repeats = 0
  let moments = 0
  const movers = Array.from({ length: 6 }, async (_, who) => {
    for (let at = who; !isOver; at++) {
      const from = accounts[at % 5]!
      const to = accounts[(at * 2 + who + 1) % 5]!
      if (from === to) continue
      const seen = new Set<bigint | undefined>()
      await client.transact(
        async txn => {
          bodies++
          const values = (await txn.batchGet([from, to])).map(numberOf)
          seen.add(txn.startTs)
          txn.put(from, String(values[0]! - 1))
          txn.put(to, String(values[1]! + 1))
        },
        {
          pessimistic: who % 2 === 0,
          withinMs: 60_000,
          timeoutMs: 60_000,
          onRetry: () => {
            repeats++
          },
        },
      )
      done++
      moments += seen.size
    }
  })
  for (let member = 0; member < 3; member++) {
    await pause(500)
    const before = done
    await cluster.stopPd(member)
    while (done < before + 20) await pause(20)
    cluster.startPd(member)
  }
  isOver = true
  await Promise.all(movers)
  t.equal(
    (await client.snapshot().batchGet(accounts)).reduce((sum, value) => sum + numberOf(value), 0),
    500,
  )
  t.equal(bodies, done + repeats, 'the body ran as often as was told')
  t.equal(moments, bodies, 'on a snapshot of its own each time')
})

test('what may have been committed is not run again', async t => {
  let bodies = 0
  const client = world.client(name => (name === 'KvPrewrite' ? 'mute' : 'served'))
  await t.rejects(
    client.transact(
      txn => {
        bodies++
        txn.put('once', 'x')
      },
      { timeoutMs: 500 },
    ),
    { code: 'Undetermined' },
  )
  t.equal(bodies, 1)
})

test('a slow scan whose versions may be collected fails instead of returning fewer rows', async t => {
  const client = world.client()
  const keys = Array.from({ length: 30 }, (_, at) => `slow/${at}`)
  await client.transact(txn => {
    for (const key of keys) txn.put(key, 'old')
  })
  const snapshot = client.snapshot()
  const rows = snapshot.scan({ prefix: 'slow/' }, { pageRows: 5 })[Symbol.asyncIterator]()
  await rows.next()
  await client.transact(txn => {
    for (const key of keys) txn.delete(key)
  })
  await client.pd.raiseSafePoint(await client.pd.tso(1))
  for (let isOld = false; !isOld;) {
    await pause(50)
    isOld = await snapshot.get('slow/0').then(
      () => false,
      (error: unknown) => error instanceof TooOldError,
    )
  }
  await t.rejects(async () => {
    while ((await rows.next()).done !== true);
  }, TooOldError)
})
