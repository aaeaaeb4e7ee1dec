/** Slowness is relative: a leader moves only to a store that is measured as better. */
import t from 'tap'
import { allEvents } from '../../src/dashboard/history.js'
import { defaultStoreConfig } from '../../src/store/config.js'
import { rounds } from '../long.js'
import { contextOf } from '../txn/test-client.js'
import { play, type Cluster } from './cluster-kit.js'
import { elections, leaderCounts, leadershipOf, playSpread, slowLinks } from './conditions-kit.js'

/** Each sets the machines for one moment of the slowdown, `ms` after its start. */
const slowdowns: Record<string, (c: Cluster, name: string, ms: number) => void> = {
  'every sync takes 1.3 to 3.9 s': (c, name) => {
    c.machine(name).disk.syncDelayMs = c.random.between(1_300, 3_900)
  },
  'syncs slow down gradually to 2 s': (c, name, ms) => {
    c.machine(name).disk.syncDelayMs = Math.min(2_000, ms / 15) * (c.random.between(75, 100) / 100)
  },
  'links vary between 640 and 760 ms': (c, name, ms) => {
    if (ms % 12_000 === 0) slowLinks(c, [name], c.random.between(640, 760))
  },
  'every event-loop iteration takes 150 ms': (c, name) => {
    c.machine(name).node.iterationMs = 150
  },
}

for (const [what, slowDown] of Object.entries(slowdowns)) {
  for (let seed = 1; seed <= rounds(1, 16); seed++) {
    // With few writes, followers have too little to measure, and go on reporting a healthy disk.
    const writeMs = seed % 2 === 0 ? 400 : 6_000
    t.test(`leaders stay if ${what}, with a write every ${writeMs} ms, seed ${seed}`, t =>
      playSpread(
        t,
        async c => {
          const before = elections(c)
          for (let ms = 0; ms < 60_000; ms += 500) {
            for (const name of c.stores.keys()) slowDown(c, name, ms)
            await c.sleep(500)
          }
          t.same([elections(c) - before, leaderCounts(c)], [0, [2, 2, 2]])
        },
        { seed, writeMs },
      ),
    )
  }
}

t.test('a store that has written nothing since all disks slowed down gets no leaders for its healthy report', t =>
  play(t, { members: 1, stores: 3 }, async c => {
    const before = elections(c)
    const leader = c.nameOf((await c.routes())[0]!.leader!.storeId)
    for (const name of c.stores.keys()) c.machine(name).disk.syncDelayMs = name === leader ? 4_500 : 1_300
    await c.client().raw.put('a', '1', { timeoutMs: 30_000 })
    await c.sleep(5_000)
    t.ok(c.logged.has(`${leader} store.disk-slow`))
    t.equal(elections(c), before)
  }),
)

for (const slowed of [['store-1'], ['store-1', 'store-2', 'store-3']]) {
  t.test(`followers that have never been connected are measured, with slow links of ${slowed.join()}`, t =>
    play(t, { members: 1, stores: 3 }, async c => {
      const { raw } = c.client()
      c.load(() => raw.put('a', '1', { retryUndetermined: true, timeoutMs: 30_000 }), 2_000)
      t.same(leaderCounts(c), [1, 0, 0])
      slowLinks(c, slowed, 900)
      // docs/reference/conditions.md states the time for one store.
      await c.sleep(slowed.length === 1 ? 25_000 : 30_000)
      t.equal(leaderCounts(c)[0], slowed.length === 1 ? 0 : 1)
      t.same(
        (await c.pd.getHealth()).problems.map(({ kind, subject }) => [kind, subject]),
        slowed.map(name => ['store-links-slow', c.storeIds.get(name)]),
      )
    }),
  )
}

t.test('the leaders of a lone distant store leave in the time that docs/reference/conditions.md states', t =>
  playSpread(t, async c => {
    slowLinks(c, ['store-1'], 900)
    await c.sleep(13_000)
    t.equal(leaderCounts(c)[0], 0)
  }),
)

t.test('maintenance of the only fast store moves its leaders to the slow ones, which keep them', t =>
  playSpread(t, async c => {
    for (const name of ['store-2', 'store-3']) c.machine(name).disk.syncDelayMs = 600
    await c.until('the fast store leads everything', () => leaderCounts(c)[0] === 6)
    await c.pd.changeScheduling({ action: 'add', scheduler: `evict-leader-${c.storeIds.get('store-1')}` })
    await c.until('it leads nothing', () => leaderCounts(c)[1]! + leaderCounts(c)[2]! === 6, 30_000)
    const before = elections(c)
    await c.sleep(15_000)
    t.equal(elections(c), before)
  }),
)

t.test('PD backs off from a target that is refused for a reason that its store does not report', t =>
  playSpread(t, async c => {
    const store = c.stores.get('store-2')!
    const stats = store.stats.bind(store)
    store.stats = () => ({ ...stats(), conditions: undefined })
    const { engine } = c.machine('store-2').disk
    const engineStats = engine.stats.bind(engine)
    engine.stats = () => ({ ...engineStats(), memtableBytes: defaultStoreConfig.memtableBytesMax })
    await c.until('it leads nothing', () => leaderCounts(c)[1] === 0)
    const { history } = leadershipOf(c)!.coordinator
    await c.sleep(100_000)
    const before = history.count
    t.ok(before > 0 && c.logged.has('store-1 operator.refused'))
    await c.sleep(60_000)
    t.ok(history.count - before <= 4, `${history.count - before} transfers in a minute`)
    t.equal(leaderCounts(c)[1], 0)
  }),
)

t.test('a store that is joining is neither disconnected nor down, however long PD has led', t =>
  play(
    t,
    { members: 1, stores: 1, hasEvents: true, hasNodes: true, pd: { maxReplicas: 1, maxStoreDownMs: 25_000 } },
    async c => {
      await c.sleep(30_000)
      const { stores } = c.members.get('pd-1')!.state
      // The store registers, and is gone before its first heartbeat.
      c.links.slowDown('pd-1', 'store-2', 200)
      c.startStore('store-2').catch(() => {})
      await c.until('it registers', () => stores.size === 2)
      c.kill('store-2')
      const storeId = [...stores.keys()][1]!
      const kinds = async (): Promise<string[]> =>
        (await c.pd.getEvents({ ...allEvents, storeIds: [storeId] })).events.map(({ kind }) => kind)
      const nodesDown = async (): Promise<number> =>
        (await c.pd.getEvents({ ...allEvents, kind: 'node-down' })).events.length
      await c.sleep(10_000)
      t.same(await kinds(), ['store-joined'])
      t.equal(await nodesDown(), 0)
      await c.sleep(12_000)
      t.same(await kinds(), ['store-disconnected', 'store-joined'], 'unless it never reports')
      t.equal(await nodesDown(), 1)
    },
  ),
)

t.test("a store learns the slow score of PD's verdict", t =>
  playSpread(t, async c => {
    const scores = (): number[] => [...c.slowScores.values()].map(score => score())
    t.ok(scores().every(score => score < 50))
    slowLinks(c, ['store-2'], 900)
    await c.until('the score rises', () => scores()[1] === 100, 30_000)
    t.equal(scores().filter(score => score >= 50).length, 1)
  }),
)

t.test('the writes in flight at a transfer succeed if all disks are slow', t =>
  play(t, { members: 1, stores: 3 }, async c => {
    const { raw } = c.client()
    await raw.put('a', '1')
    const route = (await c.routes())[0]!
    const { storeId } = route.leader!
    const to = route.region.peers.find(peer => peer.storeId !== storeId)!.storeId
    // The former leader learns the outcome of its last writes before its own disk lets it apply them.
    for (const name of c.stores.keys()) c.machine(name).disk.syncDelayMs = name === c.nameOf(storeId) ? 3_900 : 1_300
    const put = (at: number) => c.sleep(at * 500).then(() => raw.put(`k${at}`, '1', { timeoutMs: 60_000 }))
    const puts = Promise.allSettled(Array.from({ length: 40 }, (_, at) => put(at)))
    await c.sleep(15_000)
    c.stores.get(c.nameOf(storeId))!.transferLeader(contextOf(route), to, () => {})
    t.strictSame(
      (await puts).filter(({ status }) => status === 'rejected'),
      [],
    )
    t.equal((await c.routes())[0]!.leader?.storeId, to)
  }),
)
