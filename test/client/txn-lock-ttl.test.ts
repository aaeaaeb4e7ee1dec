// The locks of a live transaction must not expire while its prewrite is delayed.
import t from 'tap'
import type { KarstClient } from '../../src/client/client.js'
import { Transaction } from '../../src/client/txn/transaction.js'
import { connectFrom } from '../../src/sim/cluster/connect-from.js'
import { burst, closedLoop, underLoad } from './load-kit.js'
import { TxnWorld } from './txn-kit.js'

function twoPhaseWrite(client: KarstClient): Transaction {
  const txn = client.begin({ onePc: false, asyncCommit: false })
  txn.put('a', 'v')
  return txn
}

t.test('a reader does not roll back a commit whose prewrite has queued for longer than its TTL', t =>
  underLoad({ requestMs: 40 }, async (client, cluster) => {
    const reader = connectFrom(cluster.machine(), cluster.world.pdAddresses, { pdTimeoutMs: 10_000 })
    await reader.snapshot().get('a')
    const gets = burst(100, () => client.raw.get('k'))
    const txn = twoPhaseWrite(client)
    // The reader comes between the two phases.
    let read: Promise<unknown> | undefined
    Transaction.checkAtCommit(txn, async () => {
      read ??= reader.snapshot().get('a')
      await cluster.pause(500)
    })
    await t.resolves(txn.commit())
    await read
    t.strictSame(await gets, {})
  }),
)

t.test('a primary lock gets heartbeats while the responses to its prewrite are lost', async t => {
  const world = await TxnWorld.start()
  const { cluster } = world
  const untilMs = cluster.nowMs + 6_000
  const writer = world.client(name => (name === 'KvPrewrite' && cluster.nowMs < untilMs ? 'lost' : 'served'))
  const reader = world.client()
  await cluster.run(async () => {
    const reads = closedLoop(cluster, { workers: 1, ms: 6_000 }, () =>
      cluster.pause(200).then(() => reader.snapshot().get('a')),
    )
    await t.resolves(twoPhaseWrite(writer).commit())
    t.strictSame(await reads, {})
  })
})
