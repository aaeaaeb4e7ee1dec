/** Watches keep delivering beside dead and long transactions, and start exactly where they were created. */
import { fromUtf8 } from '../../src/common/encoding/bytes.js'
import type { Change, Watch } from '../../src/index.js'
import { key, put } from '../txn/stores.js'
import { TestClient } from '../txn/test-client.js'
import { TxnWorld } from './txn-kit.js'

const world = await TxnWorld.start()
const { cluster } = world
const { test, pause } = cluster
const wire = new TestClient(cluster)
const writer = world.client()
const write = (name: string, value = ''): Promise<void> =>
  writer.transact(txn => {
    txn.put(name, value)
  })

/** Collects in the background. */
function follow(watch: Watch): {
  readonly keys: string[]
  until: (name: string) => Promise<number>
  stop: () => Promise<unknown>
} {
  const keys: string[] = []
  const changes = watch[Symbol.asyncIterator]()
  const running = (async () => {
    for await (const change of changes) keys.push(fromUtf8(change.key))
  })()
  const until = async (name: string): Promise<number> => {
    const sinceMs = cluster.nowMs
    while (!keys.includes(name) && cluster.nowMs - sinceMs < 30_000) await pause(20)
    return cluster.nowMs - sinceMs
  }
  return { keys, until, stop: () => Promise.all([changes.return!(), running]) }
}

test("after a writer dies with many two-region commits in flight, watches continue within seconds of the locks' expiry", async t => {
  await world.split('dead/m')
  const watch = follow(world.client().watch({ prefix: 'dead/' }))
  await pause(100)
  const committed: string[] = []
  await Promise.all(
    Array.from({ length: 200 }, async (_, at) => {
      const startTs = await wire.now()
      const primary = `dead/a${at}`
      const near = `dead/b${at}`
      const far = `dead/z${at}`
      const isAsync = at % 4 >= 2
      await wire.prewrite(startTs, [put(primary, ''), put(near, '')], {
        secondaries: isAsync ? [key(near), key(far)] : undefined,
      })
      if (at % 4 !== 3)
        await wire.prewrite(startTs, [put(far, '')], { primary: key(primary), secondaries: isAsync ? [] : undefined })
      if (at % 4 === 0)
        await wire.ask('KvCommit', key(primary), { keys: [key(primary)], startTs, commitTs: await wire.now() })
      if (at % 2 === 0) committed.push(primary, near, far)
    }),
  )
  await write('dead/end')
  const silentMs = await watch.until('dead/end')
  t.ok(silentMs < 6_000, `silent for ${Math.round(silentMs)} ms`)
  t.same(watch.keys.toSorted(), [...committed, 'dead/end'].sort())
  await watch.stop()
})

test('a lock that a split has separated from the rest of its transaction does not stop a watch', async t => {
  const from = await wire.now()
  await wire.prewrite(await wire.now(), [put('apart/a', ''), put('apart/z', '')], { lockTtl: 1_000n })
  await world.split('apart/m')
  for (const name of ['apart/b', 'apart/y']) {
    const watch = follow(world.client().watch({ key: name, from }))
    await write(name)
    t.ok((await watch.until(name)) < 5_000, name)
    await watch.stop()
  }
})

test('a large transaction that stays open delays other changes by seconds, and its own arrive in order', async t => {
  await world.split('large/m')
  const client = world.client()
  const watches = [
    client.watch({ prefix: 'large/' }),
    client.watch({ prefix: 'large/x' }),
    client.watch({ prefix: 'large/x', withState: true }),
  ].map(follow)
  const large = world.client().beginLarge({ flushBytes: 100 })
  const [own, others]: [string[], string[]] = [[], []]
  let slowestMs = 0
  for (const sinceMs = cluster.nowMs; cluster.nowMs - sinceMs < 20_000;) {
    for (const side of 'az') await large.put(own[own.push(`large/${side}${own.length}`) - 1]!, 'v'.repeat(100))
    if (others.length === 4) await world.moveLeader('large/x')
    const name = `large/x${others.length}`
    await write(name)
    others.push(name)
    slowestMs = Math.max(slowestMs, ...(await Promise.all(watches.map(watch => watch.until(name)))))
    await pause(700)
  }
  t.ok(slowestMs < 4_000, `the longest delay was ${Math.round(slowestMs)} ms`)
  await large.commit()
  await write('large/xend')
  for (const watch of watches) await watch.until('large/xend')
  t.same(watches[0]!.keys, [...others, ...own.sort(), 'large/xend'])
  t.same(watches[1]!.keys, [...others, 'large/xend'])
  for (const watch of watches) await watch.stop()
})

test('a second watch of a key gets nothing that was committed before it began', async t => {
  const client = world.client()
  const first = follow(client.watch({ key: 'second' }))
  await pause(100)
  // Holds the shared feed back, so that it is still behind when the second watch joins.
  const startTs = await wire.now()
  await wire.prewrite(startTs, [put('second/lock', '')])
  await write('second', 'before')
  const before = await wire.now()
  const watch = client.watch({ key: 'second' })
  const changes = watch[Symbol.asyncIterator]()
  const next = changes.next()
  await pause(1_200)
  t.ok(watch.resolvedTs === 0n || watch.resolvedTs > before, 'nor would a watch that resumes from its resolvedTs')
  await wire.ask('KvBatchRollback', key('second/lock'), { keys: [key('second/lock')], startTs })
  await write('second', 'after')
  t.equal(fromUtf8(((await next).value as Change).value!), 'after')
  await Promise.all([changes.return!(), first.stop()])
})

test('a watch that is iterated late gets everything since it was created', async t => {
  const client = world.client()
  const first = follow(client.watch({ prefix: 'late/' }))
  const late = client.watch({ prefix: 'late/' })
  await pause(50)
  await write('late/1')
  await first.until('late/1')
  const second = follow(late)
  await write('late/2')
  await second.until('late/2')
  t.same(second.keys, ['late/1', 'late/2'])
  await Promise.all([first.stop(), second.stop()])
})

test('watches of the same range do not share buffers', async t => {
  const client = world.client()
  const watches = [1, 2].map(() => client.watch({ prefix: 'alias/' })[Symbol.asyncIterator]())
  const asked = watches.map(watch => watch.next())
  await pause(50)
  await write('alias/key', 'value')
  const [one, other] = (await Promise.all(asked)).map(({ value }) => value as Change) as [Change, Change]
  one.key.fill(0)
  one.value!.fill(0)
  t.same([fromUtf8(other.key), fromUtf8(other.value!)], ['alias/key', 'value'])
  for (const watch of watches) await watch.return!()
})
