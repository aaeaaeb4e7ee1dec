/** A watch beside what others do to its regions and to the keys next to it. */
import { fromUtf8 } from '../../src/common/encoding/bytes.js'
import { rounds } from '../long.js'
import { TxnWorld } from './txn-kit.js'

const world = await TxnWorld.start({ store: { regionHeartbeatMs: 500 } })
const { cluster } = world
const { test, pause } = cluster

test('a part of a region is watched, with locks just outside of it, while it is cut, merged, led by others, and restarted', async t => {
  const client = world.client()
  let heldUntilMs = 0
  const slow = world.client(name => (name === 'KvCommit' && cluster.nowMs < heldUntilMs ? 'broken' : 'served'))
  const watch = client.watch({ prefix: 'part/', from: await client.pd.tso(1) })
  const reported: string[] = []
  const marks: bigint[] = []
  const order: bigint[] = []
  const watching = (async () => {
    for await (const { key, value, commitTs } of watch) {
      marks.push(watch.resolvedTs)
      order.push(commitTs)
      reported.push(`${commitTs} ${fromUtf8(key)}=${fromUtf8(value!)}`)
      if (fromUtf8(key) === 'part/end') return
    }
  })()
  let isOver = false
  let held = 0
  const neighbour = async (): Promise<void> => {
    while (!isOver) {
      heldUntilMs = cluster.nowMs + 300
      const txn = slow.begin({ asyncCommit: false, onePc: false })
      // One stands before all that is watched, the other behind.
      for (const key of ['part.', 'part0']) txn.put(key, `${held}`)
      if (
        await txn.commit().then(
          () => true,
          () => false,
        )
      )
        held++
      await pause(50)
    }
  }
  const written: string[] = []
  const writer = async (name: number): Promise<void> => {
    for (let count = 0; !isOver; count++) {
      const txn = client.begin({ asyncCommit: count % 3 > 0, onePc: count % 3 === 1 })
      const rows = [`part/${count % 10}`, `part/${(count * 7 + name) % 10}x`].map(
        key => [key, `${name}.${count}`] as const,
      )
      for (const [key, value] of rows) txn.put(key, value)
      const commitTs = await txn.commit().catch(() => undefined)
      if (commitTs !== undefined) written.push(...rows.map(([key, value]) => `${commitTs} ${key}=${value}`))
      await pause(rounds(40, 5))
    }
  }
  const work = [neighbour(), writer(1), writer(2)]
  const events = [
    () => world.split('part/5'),
    () => world.moveLeader('part/1'),
    () => world.split('part/'),
    () => world.moveLeader('part/7'),
    () => world.split('part0'),
    () => world.merge('part0', 'part/7'),
    () => world.merge('part/1', 'part.'),
    () => cluster.stopStore(0),
    () => cluster.startStore(0),
    () => world.moveLeader('part/7'),
    () => cluster.stopStore(1),
    () => cluster.startStore(1),
  ]
  for (const event of events) {
    await event()
    await pause(400)
  }
  for (const untilMs = cluster.nowMs + 60_000; (held <= 5 || written.length <= 50) && cluster.nowMs < untilMs;)
    await pause(50)
  isOver = true
  await Promise.all(work)
  await client.transact(txn => {
    txn.put('part/end', 'end')
  })
  await watching
  t.same(
    order,
    order.toSorted((left, right) => (left < right ? -1 : left > right ? 1 : 0)),
    'in the order of commits',
  )
  t.same(
    marks,
    marks.toSorted((left, right) => (left < right ? -1 : left > right ? 1 : 0)),
    'the mark never goes back',
  )
  t.ok(
    order.every((commitTs, at) => commitTs > marks[at]!),
    'and nothing comes below it',
  )
  t.equal(new Set(reported).size, reported.length, 'nothing twice')
  t.same(
    written.filter(text => !reported.includes(text)),
    [],
  )
  t.ok(held > 5 && written.length > 50, `${held} times locks stood beside it, ${written.length} versions`)
})
