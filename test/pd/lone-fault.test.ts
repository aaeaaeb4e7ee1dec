/** A leader needs a measurement of its target before it moves. That must not keep it on the one bad store of a cluster. */
import t from 'tap'
import { defaultStoreConfig } from '../../src/store/config.js'
import { play, type Cluster } from './cluster-kit.js'
import { leaderCounts, slowLinks } from './conditions-kit.js'

const leaderOf = async (c: Cluster): Promise<string> => c.nameOf((await c.routes())[0]!.leader!.storeId)

function reports(c: Cluster, name: string, more: object): void {
  const { engine } = c.machine(name).disk
  const stats = engine.stats.bind(engine)
  engine.stats = () => ({ ...stats(), ...more })
}
const stopFlushes = (c: Cluster, name: string): void => {
  reports(c, name, { memtableBytes: defaultStoreConfig.memtableBytesMax })
}

const faults: Record<string, (c: Cluster, name: string) => void> = {
  'a hung log': (c, name) => {
    c.machine(name).disk.stuckUntil = c.now + 40_000
  },
  'syncs of 900 ms': (c, name) => {
    c.machine(name).disk.syncDelayMs = 900
  },
  'no flushes': stopFlushes,
  'hung reads': (c, name) => {
    reports(c, name, { oldestRead: 1 })
  },
  'slow links': (c, name) => {
    slowLinks(c, [name], 900)
  },
}

for (const [what, strike] of Object.entries(faults)) {
  // Two voters are equally far from their quorum, and cannot elect a leader while one log hangs.
  const stores = what === 'slow links' || what === 'a hung log' ? 3 : 2
  t.test(`quiet leaders leave a store with ${what}, without PD, with ${stores} voters`, t =>
    play(t, { members: 1, stores, pd: { maxReplicas: stores } }, async c => {
      await c.split('h', 'p')
      const { raw } = c.client()
      await raw.put('a', '1')
      await c.sleep(10_000)
      const name = await leaderOf(c)
      c.kill('pd-1')
      strike(c, name)
      // Only the first region is awake.
      c.load(() => raw.put('a', '1', { retryUndetermined: true, timeoutMs: 30_000 }), 900)
      await c.until('it leads nothing', () => c.stores.get(name)!.stats().leaderCount === 0, 30_000)
      await c.until('the others lead all', () => leaderCounts(c).reduce((sum, count) => sum + count) === 3, 10_000)
      t.same(c.ended, [])
    }),
  )
}

t.test('a leader with a hung log stays and serves reads if the election would need its vote', t =>
  play(t, { members: 1, stores: 2, pd: { maxReplicas: 2 } }, async c => {
    const { raw } = c.client()
    await raw.put('b', '1')
    const name = await leaderOf(c)
    faults['a hung log']!(c, name)
    c.load(() => raw.put('a', '1', { retryUndetermined: true, timeoutMs: 30_000 }), 900)
    await c.sleep(5_000)
    await c.pd.changeScheduling({ action: 'add', scheduler: `evict-leader-${c.storeIds.get(name)}` })
    await c.sleep(15_000)
    t.equal(c.stores.get(name)!.stats().leaderCount, 1)
    t.ok(await raw.get('b', { timeoutMs: 1_000 }))
  }),
)

t.test('a store whose reads hang has the highest slow score', t =>
  play(t, { members: 1, stores: 3 }, async c => {
    faults['hung reads']!(c, 'store-2')
    await c.sleep(8_000)
    t.equal(c.slowScores.get('store-2')!(), 100)
  }),
)

t.test('a store goes offline although only slow stores can take its region', t =>
  play(t, { members: 1, stores: 5, hasDiskSpace: true }, async c => {
    const { region, leader } = (await c.routes())[0]!
    const leaving = leader!.storeId
    // This store can lead, so the slow ones are outranked. It has no space for a replica.
    const [healthy] = [...c.storeIds].find(([, id]) => region.peers.every(peer => peer.storeId !== id))!
    c.machine(healthy).disk.fill(1.5 * defaultStoreConfig.reserveDiskBytes, 0)
    for (const [name, id] of c.storeIds) if (name !== healthy && id !== leaving) stopFlushes(c, name)
    await c.sleep(15_000)
    const meta = (await c.pd.getStores()).find(one => one.storeId === leaving)!
    await c.pd.putStore({ ...meta, state: 'offline' })
    await c.until('it is empty', async () => (await c.routes())[0]!.region.peers.every(one => one.storeId !== leaving))
    t.same(c.ended, [])
  }),
)
