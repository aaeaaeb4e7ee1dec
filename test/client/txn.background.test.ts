// A client with too many background tasks waits for the commit of its secondary keys, so a store must not delay that commit.
import t from 'tap'
import { Background } from '../../src/client/txn/background.js'
import { commitDelays } from '../../src/txn/commit/delayed-commits.js'
import { TxnWorld } from './txn-kit.js'

t.test('a commit at the limit of background tasks does not wait for a batching delay', async t => {
  const world = await TxnWorld.start()
  const { cluster } = world
  const client = world.client()
  let count = 0
  /** The mean simulated time of a transaction over two regions, which follow each other closely enough to make both busy. */
  const meanMs = async (): Promise<number> => {
    const startMs = cluster.nowMs
    for (let at = 0; at < 10; at++) {
      const txn = client.begin({ onePc: false, asyncCommit: false })
      txn.put(`a${count}`, 'v')
      txn.put(`z${count++}`, 'v')
      await txn.commit()
    }
    return (cluster.nowMs - startMs) / 10
  }
  await cluster.run(async () => {
    await world.split('m')
    await meanMs()
    await cluster.pause(2 * commitDelays.suspendedMs)
    const usualMs = await meanMs()
    t.intercept(Background.prototype, 'isFull', { value: true })
    const fullMs = await meanMs()
    t.ok(fullMs > usualMs, `it waits for its secondary key: ${fullMs} ms, usually ${usualMs} ms`)
    t.ok(fullMs < usualMs + commitDelays.minMs / 2, `but not for a delay: ${fullMs} ms`)
  })
})

t.test('the limit is reached before a task is added that would exceed it', async t => {
  const background = new Background(2)
  const wasFull = [1, 2, 3].map(() => {
    const { isFull } = background
    void background.run(() => Promise.resolve())
    return isFull
  })
  t.strictSame(wasFull, [false, false, true])
  await background.drained()
  t.notOk(background.isFull)
})
