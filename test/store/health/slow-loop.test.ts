/** test/pd/conditions.test.ts has the reports of this condition, and the case in which all stores have it. */
import t, { type Test } from 'tap'
import { peerId } from '../../../src/common/ids.js'
import { MessageType } from '../../../src/raft/types.js'
import { play, type Cluster } from '../../pd/cluster-kit.js'
import { elections, leaderCounts } from '../../pd/conditions-kit.js'
import { LeasedStores } from '../liveness/kit.js'

/** Store 1 leads the only region, and slows down. Nothing is written, so no store measures its disk. */
const slowDown = (t: Test, script: (c: Cluster) => Promise<void>): Promise<void> =>
  play(t, { members: 1, stores: 3 }, async c => {
    t.same(leaderCounts(c), [1, 0, 0])
    c.machine('store-1').node.iterationMs = 400
    await script(c)
  })

async function mustStay(t: Test, c: Cluster, { isListed }: { readonly isListed: boolean }): Promise<void> {
  const before = elections(c)
  await c.sleep(12_000)
  const listed = [...c.logged].filter(line => line.endsWith('store.loop-slow'))
  t.same([listed, elections(c) - before], [isListed ? ['store-1 store.loop-slow'] : [], 0])
}

t.test('a store whose event loop is slow gives its leaders away, so calls are fast again', t =>
  slowDown(t, async c => {
    const { raw } = c.client()
    const readMs = async (): Promise<number> => {
      const fromMs = c.now
      await raw.get('a')
      return c.now - fromMs
    }
    t.ok((await readMs()) > 100)
    await c.until('another store leads', () => leaderCounts(c)[1]! + leaderCounts(c)[2]! === 1, 10_000)
    await readMs()
    t.ok((await readMs()) < 20)
  }),
)

t.test('its leaders stay if the others are not much faster, though below the limit', t =>
  slowDown(t, async c => {
    for (const name of ['store-2', 'store-3']) c.machine(name).node.iterationMs = 200
    await mustStay(t, c, { isListed: true })
  }),
)

t.test('its leaders stay beside stores that have not measured their own delay', t =>
  slowDown(t, async c => {
    const store = c.stores.get('store-1')!
    const onRaft = store.onRaft.bind(store)
    store.onRaft = envelope => {
      const { message } = envelope
      const isResponse = message.type === MessageType.HeartbeatResponse
      onRaft(isResponse ? { ...envelope, message: { ...message, vote: peerId(0) } } : envelope)
    }
    await mustStay(t, c, { isListed: true })
  }),
)

t.test('an overloaded store keeps its leaders, because the load would follow them', t =>
  slowDown(t, async c => {
    const { clock } = c.machine('store-1').node
    Object.assign(clock, { cpuMs: () => 0.4 * clock.monotonicMs() })
    c.hostConditions.set('store-1', [{ kind: 'overloaded', detail: '' }])
    await mustStay(t, c, { isListed: false })
  }),
)

for (const [delayMs, isMoved] of [
  [145, false],
  [210, true],
] as const) {
  t.test(`a delay of ${delayMs} ms is not rounded to whole ticks`, async t => {
    const stores = new LeasedStores([], 3, { tickMs: 100, leaseMs: 400 })
    const { world } = stores
    world.runFor(10_000)
    t.equal(stores.leader()?.id, 1)
    stores.on(1).env.setTimer = (ms, run) => world.at(world.nowMs + ms + (ms < 1 ? 0 : delayMs), run)
    world.runFor(30_000)
    t.equal(stores.leader()!.id !== 1, isMoved)
  })
}
