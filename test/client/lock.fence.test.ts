/** Transactions that require a lock's token. */
import { fromUtf8 } from '../../src/common/encoding/bytes.js'
import type { Fence, KarstClient, TxnOptions } from '../../src/index.js'
import { TxnWorld } from './txn-kit.js'

const world = await TxnWorld.start()
const { cluster } = world
const { test, pause } = cluster
const one = world.client()
const two = world.client()
await cluster.run(() => world.split('m'))

/** Prepares a transaction that writes `key`. @returns its commit */
type Prepare = (client: KarstClient, fence: Fence, key: string) => Promise<() => Promise<unknown>>
const ordinary =
  (options: TxnOptions, isWide: boolean): Prepare =>
  async (client, fence, key) => {
    const txn = client.begin({ ...options, fence })
    await txn.getForUpdate(key)
    txn.put(key, 'v')
    if (isWide) txn.put(`z/${key}`, 'v')
    return () => txn.commit()
  }
const kinds: Readonly<Record<string, Prepare>> = {
  'one phase': ordinary({}, false),
  'async commit': ordinary({}, true),
  causal: ordinary({ causal: true, readFrom: 'follower' }, true),
  pessimistic: ordinary({ pessimistic: true, isolation: 'committed' }, true),
  large: async (client, fence, key) => {
    const txn = client.beginLarge({ fence, flushBytes: 1 })
    for (const name of [key, `z/${key}`]) await txn.put(name, 'v')
    return () => txn.commit()
  },
}
const fenceOf = (lock: Fence): Fence => JSON.parse(JSON.stringify(lock)) as Fence

test('every kind of transaction commits under its lock, and fails after a takeover', async t => {
  for (const [kind, prepare] of Object.entries(kinds)) {
    const lock = await one.lock('kinds')
    await (await prepare(two, fenceOf(lock), `good/${kind}`))()
    const commit = await prepare(two, fenceOf(lock), `bad/${kind}`)
    await lock.release()
    await using next = await two.lock('kinds')
    await t.rejects(commit(), { code: 'LockLost', isUndetermined: false, message: new RegExp(`${next.token}`) }, kind)
    const values = await one.snapshot().batchGet([`good/${kind}`, `bad/${kind}`, `z/bad/${kind}`])
    t.same(
      values.map(value => value && fromUtf8(value)),
      ['v', undefined, undefined],
      kind,
    )
  }
})

test('a commit that has passed its check fails if the next holder has read its key meanwhile', async t => {
  for (const [kind, prepare] of Object.entries(kinds)) {
    let isHeldBack = true
    const slow = world.client(name => (name === 'KvCommit' && isHeldBack ? 'broken' : 'served'))
    const lock = await one.lock('late')
    const commit = await prepare(slow, fenceOf(lock), `late/${kind}`)
    const failed = t.rejects(commit(), { code: 'LockLost' }, kind)
    await pause(50)
    await lock.release()
    await two.withLock('late', async () => t.equal(await two.snapshot().get(`late/${kind}`), undefined))
    isHeldBack = false
    await failed
    t.equal(await two.snapshot().get(`late/${kind}`), undefined)
  }
})

test('transactions that write nothing are checked too, and transact does not retry', async t => {
  const lock = await one.lock('empty')
  const fence = fenceOf(lock)
  let runs = 0
  const all = (): Promise<unknown>[] => [
    one.transact(() => runs++, { fence }),
    one.transact(txn => txn.lock(['k']), { fence, pessimistic: true }),
    one.transact(
      txn => {
        txn.insert('absent', 'v')
        txn.delete('absent')
      },
      { fence },
    ),
    one.beginLarge({ fence }).commit(),
  ]
  await Promise.all(all())
  await lock.release()
  await Promise.all(all().map(commit => t.rejects(commit, { code: 'LockLost' })))
  t.equal(runs, 2)
})

test('a transaction that has only read does not skip its fence after the client is closed', async t => {
  const client = world.client()
  const txn = client.begin({ fence: await client.lock('closed') })
  await txn.get('k')
  client.close()
  await t.rejects(txn.commit(), { code: 'Closed' })
})

test('concurrent transactions with one fence conflict neither with each other nor with renewals', async t => {
  await using lock = await one.election('shared').campaign('a', { ttlMs: 1_000 })
  let retries = 0
  const onRetry = (): number => retries++
  await Promise.all([
    lock.proclaim('b'),
    ...Array.from({ length: 16 }, (_, at) =>
      one.transact(
        async txn => {
          await txn.get(`shared/${at}`)
          await pause(600 + (at % 4))
          txn.put(`shared/${at}`, 'v')
        },
        { fence: lock, onRetry, pessimistic: at % 2 === 0 },
      ),
    ),
  ])
  t.equal(retries, 0)
  t.ok(lock.isHeld)
})

test('readers of its key do not starve a fenced commit', async t => {
  await using lock = await one.lock('read')
  let isOver = false
  const read = async (): Promise<void> => {
    while (!isOver) await two.snapshot().get('hot')
  }
  const readers = Array.from({ length: 6 }, read)
  const startMs = cluster.nowMs
  for (let count = 0; count < 3; count++) await one.transact(txn => txn.put('hot', 'v'), { fence: lock })
  isOver = true
  t.ok(cluster.nowMs - startMs < 300, `${cluster.nowMs - startMs} ms`)
  await Promise.all(readers)
})

test('all fences of a list must hold, and anything else is refused', async t => {
  const left = await one.lock('left')
  const right = await one.lock('right')
  await one.transact(() => {}, { fence: [left, right] })
  await right.release()
  await t.rejects(
    one.transact(() => {}, { fence: [left, right] }),
    { message: /lock "right"/ },
  )
  const name = 'left'
  for (const fence of [
    undefined,
    null,
    [],
    left.token,
    { name },
    { name, token: 5 },
    { name, token: 'x' },
    { token: 5n },
  ]) {
    t.throws(() => one.begin({ fence } as never), { code: 'InvalidArgument' })
    t.throws(() => one.beginLarge({ fence } as never), { code: 'InvalidArgument' })
  }
  t.throws(() => one.begin({ fence: Array.from({ length: 17 }, () => left) }), { code: 'LimitExceeded' })
  await left.release()
})
