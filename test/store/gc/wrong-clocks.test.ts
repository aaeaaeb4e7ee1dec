/** One wrong wall clock, of a store or of PD, ahead or behind, never ends a TTL early. */
import t from 'tap'
import { utf8 } from '../../../src/common/encoding/bytes.js'
import { ClusterClock } from '../../../src/server/store/cluster-clock.js'
import { isLong } from '../../long.js'
import { play, type Cluster } from '../../pd/cluster-kit.js'
import { TestEnv } from '../../world.js'

const hour = 3_600_000
const ttlSeconds = 120
const total = (c: Cluster, metric: string): number =>
  [...c.figures.values()].reduce((sum, figures) => sum + figures()[metric]!, 0)

async function leadOn(c: Cluster, name: string): Promise<void> {
  await c.until(`${name} leads`, async () => {
    const { region, leader } = (await c.routes())[0] ?? {}
    if (region === undefined || leader === undefined) return false
    const { regionId, epoch } = region
    if (leader.storeId === c.storeIds.get(name)) return c.stores.get(name)!.peers(regionId)[0]!.role === 'leader'
    const context = { regionId, epoch, peerId: leader.peerId, timeoutMs: 1_000 }
    await c
      .channel(`${c.nameOf(leader.storeId)}:20160`)
      .call('TransferLeader', { context, toStoreId: c.storeIds.get(name)! }, context)
    return false
  })
}

async function restartWithClock(c: Cluster, name: string, byMs: number): Promise<void> {
  await c.stop(name)
  c.machine(name).node.clock.jumpWall(byMs)
  await (name === 'pd-1' ? c.startMember(name) : c.startStore(name))
}

const cases = [
  { stores: 3, wrong: ['store-1'], byMs: 8 * hour },
  { stores: 3, wrong: ['store-1'], byMs: -8 * hour },
  { stores: 3, wrong: ['store-1'], byMs: 8 * hour, isRunning: true },
  { stores: 3, wrong: ['pd-1'], byMs: 8 * hour },
  // These clusters have no majority of right clocks. The first two nodes share a machine.
  { stores: 3, wrong: ['pd-1', 'store-1'], byMs: 8 * hour },
  { stores: 3, wrong: ['pd-1', 'store-1'], byMs: -8 * hour },
  { stores: 1, wrong: ['store-1'], byMs: 8 * hour },
  { stores: 1, wrong: ['store-1'], byMs: -8 * hour },
  { stores: 1, wrong: ['pd-1'], byMs: 8 * hour },
  { stores: 1, wrong: ['pd-1'], byMs: -8 * hour },
]

for (const { stores, wrong, byMs, isRunning = false } of cases.filter(one => isLong || one.byMs > 0)) {
  const name = `${wrong.join(' and ')} of ${stores} stores, ${byMs / hour} h off ${isRunning ? 'while running' : 'from the start'}`
  t.test(name, t =>
    play(t, { members: 1, stores, pd: { maxReplicas: stores }, store: { ttlCheckMs: 1_000 } }, async c => {
      const { raw } = c.client()
      const setClocks = async (ms: number, isLive: boolean): Promise<void> => {
        for (const node of wrong) {
          if (isLive) c.machine(node).node.clock.jumpWall(ms)
          else await restartWithClock(c, node, ms)
        }
      }
      const keys = ['before', 'put', 'batch', 'cas']
      const present = async (): Promise<number> =>
        (await raw.batchGet(keys)).filter(value => value !== undefined).length
      // The stores of a new cluster first have to learn of each other.
      await c.sleep(10_000)
      const fromMs = c.now
      await raw.put('before', 'v', { ttlSeconds })
      await setClocks(byMs, isRunning)
      await leadOn(c, 'store-1')
      t.same(await raw.compareAndSwap('before', undefined, 'other'), { swapped: false, previous: utf8('v') })
      await raw.put('put', 'v', { ttlSeconds })
      await raw.batchPut([['batch', 'v']], { ttlSeconds })
      await raw.compareAndSwap('cas', undefined, 'v', { ttlSeconds })
      await c.sleep(20_000)
      t.equal(await present(), 4, 'while the clock is wrong')
      t.ok(
        wrong.includes('store-1') === c.logged.has('store-1 store.clocks-disagree') || stores === 1,
        'the store warns',
      )

      await setClocks(-byMs, true)
      await c.sleep(fromMs + 1_000 * ttlSeconds - 3_000 - c.now)
      t.same([await present(), total(c, 'store_expired_rows_swept_total')], [4, 0], 'after it was set right')
      await c.sleep(30_000)
      const hasMajority = stores === 3 && wrong.length === 1
      t.equal(await raw.get('before'), undefined, 'rows still expire')
      if (hasMajority)
        t.same([await present(), total(c, 'store_expired_rows_swept_total')], [0, 4], 'with a majority, all on time')
    }),
  )
}

t.test('a leader whose clock stays wrong lets rows expire on time', t =>
  play(t, { members: 1, stores: 3, store: { ttlCheckMs: 1_000 } }, async c => {
    const { raw } = c.client()
    await restartWithClock(c, 'store-1', -8 * hour)
    await c.sleep(3_000)
    await leadOn(c, 'store-1')
    await raw.put('k', 'v', { ttlSeconds: 10 })
    t.match(await raw.getTtl('k'), /^(9|10)$/)
    await c.sleep(15_000)
    t.same([await raw.get('k'), total(c, 'store_expired_rows_swept_total')], [undefined, 1])
  }),
)

t.test(
  'a clock is unconfirmed until another responds, keeps its readings when cut off, and follows a step of all clocks',
  async t => {
    const env = new TestEnv()
    let aheadMs: number | undefined
    const read = (_timeoutMs: number, done: (wallMs: number | undefined) => void): void => {
      done(aheadMs === undefined ? undefined : env.clock.wallMs() + aheadMs)
    }
    const clock = new ClusterClock(env, () => [
      { name: 'a', read },
      { name: 'b', read },
    ])
    const offsetMs = (): number => clock.nowMs() - env.clock.wallMs()
    clock.refresh()
    await env.advance(5_000)
    t.notOk(clock.isConfirmed)
    aheadMs = hour
    await env.advance(1_000)
    t.same([clock.isConfirmed, offsetMs(), clock.paddingSeconds()], [true, hour, 0])
    aheadMs = undefined
    await env.advance(100_000)
    t.equal(offsetMs(), hour)
    aheadMs = 1_500
    await env.advance(1_000)
    t.equal(offsetMs(), 0, 'within the tolerance the local clock counts')
    const { wallMs } = env.clock
    env.clock.wallMs = () => wallMs() + hour
    t.equal(offsetMs(), 1_500 - hour)
    await env.advance(1_000)
    t.equal(offsetMs(), 0)
    clock.close()
    t.equal(env.timers, 0)
  },
)
