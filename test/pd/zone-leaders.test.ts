// Where the leaders of regions and of PD go in three zones. Zone c is far away and has the lowest ids, which would otherwise break ties.
import t from 'tap'
import { isLong, rounds } from '../long.js'
import { threeZones } from '../client/sim-cluster.js'
import { Zones, zoneRules } from './zones-kit.js'

/** The long run has the default settings. Stores learn of new rules from a heartbeat. */
const stableMs = rounds(4_000, 10_000)
const storeHeartbeatMs = rounds(1_000, 5_000)
const zones = await Zones.start(
  {
    geo: { ...threeZones(), stores: ['c', 'b', 'a', 'a'], members: ['c', 'b', 'a'] },
    store: { stableMs, storeHeartbeatMs },
    pd: { stableMs },
  },
  'b',
)
const { cluster, pd, leaders, pdLeader } = zones
const { world, geography } = cluster
const both = (): string => leaders() + pdLeader()
const backInA = (): Promise<number> => zones.until('all leaders are in a', () => both() === 'aa', 120_000)
const storesOfA = [0, 1].map(nth => zones.storeIndex('a', nth))
const leadingStore = (): number => storesOfA.find(at => (world.storeHosts[at]!.store?.stats().leaderCount ?? 0) > 0)!

t.test('one cluster gets priorities and rules, and then loses zone a', async t => {
  await cluster.step(t, 'without priorities, PD is led from near a majority, also after a shutdown', async t => {
    await zones.until('PD leaves c', () => ['a', 'b'].includes(pdLeader()))
    await zones.until('all members know their distance', () =>
      world.pdHosts.every(host => host.pd!.preference.report().majorityRttMs !== undefined),
    )
    await cluster.pause(1_100)
    const first = pdLeader()
    const seen = await zones.seen(pdLeader, async () => {
      await cluster.stopPd(zones.memberIndex(first))
      await cluster.pause(1_000)
      cluster.startPd(zones.memberIndex(first))
      await cluster.pause(stableMs + 2_000)
    })
    t.equal(seen, first === 'a' ? 'ab' : 'ba')
    t.not(pdLeader(), first, 'an equally near member does not take it back')
  })

  await cluster.step(t, "a priority moves PD's leader, and is checked", async t => {
    await t.rejects(
      pd.setLeaderPriority(zones.memberId('a'), 1.5),
      /whole number from -2147483648 to 2147483647, not 1.5/,
    )
    await t.rejects(pd.setLeaderPriority(77, 1), /no member 77/)
    await pd.setLeaderPriority(zones.memberId('c'), 1)
    await zones.until('c leads despite its distance', () => pdLeader() === 'c', 5_000)
    await pd.setLeaderPriority(zones.memberId('c'), -1)
    await pd.setLeaderPriority(zones.memberId('a'), 5)
    await zones.until('a leads', () => pdLeader() === 'a', 15_000)
    t.same(
      (await pd.getMembers()).map(member => member.leaderPriority ?? 0),
      [-1, 0, 5],
    )
  })

  await cluster.step(t, 'a store that stops or is evicted hands over by the roles of the rules', async t => {
    await pd.setPlacement(zoneRules(['a', 'leader'], ['b', 'voter'], ['c', 'follower']))
    await zones.split('m')
    await backInA()
    await cluster.pause(storeHeartbeatMs + 500)
    const at = leadingStore()
    t.equal(await zones.seen(leaders, () => cluster.stopStore(at)), 'ab')
    await cluster.startStore(at)
    t.ok((await backInA()) >= stableMs, 'it gets them back once it has been stable')

    // The roles decide, and not the distance.
    await pd.setPlacement(zoneRules(['a', 'leader'], ['b', 'follower'], ['c', 'voter']))
    await cluster.pause(storeHeartbeatMs + 500)
    const evictions = [0, 1].map(nth => `evict-leader-${zones.storeId('a', nth)}`)
    t.equal(
      await zones.seen(leaders, async () => {
        for (const scheduler of evictions) await pd.changeScheduling({ action: 'add', scheduler })
        await zones.until('the eviction', () => leaders() === 'c')
      }),
      'ac',
    )
    for (const scheduler of evictions) await pd.changeScheduling({ action: 'remove', scheduler })
    if (isLong) {
      await backInA()
      await cluster.pause(1_000)
      const next = leadingStore()
      t.equal(await zones.seen(leaders, () => cluster.stopStore(next)), 'ac')
      await cluster.startStore(next)
    }
    await pd.setPlacement(zoneRules(['a', 'leader'], ['b', 'voter'], ['c', 'follower']))
    await backInA()
  })

  await cluster.step(t, 'while a flaps, its leaders stay in b; they return once it is stable', async t => {
    const flap = async (): Promise<void> => {
      geography.isolate('a')
      await cluster.pause(3_000)
      geography.heal()
      await cluster.pause(3_000)
    }
    // An idle region, and PD with luck, sit out a flap.
    const writes = { isOn: true }
    const writing = (async (): Promise<void> => {
      for (; writes.isOn; await cluster.pause(500))
        await zones.client.raw
          .batchPut([
            ['a', '1'],
            ['z', '1'],
          ])
          .catch(() => undefined)
    })()
    await cluster.pause(600)
    t.equal(
      await zones.seen(both, async () => {
        while (both() !== 'bb') await flap()
      }),
      'ab',
      'c yields in the elections',
    )
    writes.isOn = false
    await writing
    const terms = zones.terms()
    for (let round = 0; round < rounds(2, 20); round++) await flap()
    t.equal(zones.terms(), terms)
    t.equal(zones.store('b').store!.metrics()['store_peers_unstable']! > 0, true)
    t.ok((await backInA()) > stableMs - 4_000)
  })

  await cluster.step(t, 'the leaders of a removed store go straight to its replacement', async t => {
    const host = world.storeHosts[leadingStore()]!
    const meta = (await pd.getStores()).find(store => store.storeId === host.identity!.storeId)!
    t.equal(
      await zones.seen(leaders, async () => {
        await pd.putStore({ ...meta, state: 'offline' })
        await zones.until('it is empty', () =>
          world.leaders().every(({ region }) => region.peers.every(peer => peer.storeId !== meta.storeId)),
        )
      }),
      'a',
    )
    cluster.killStore(world.storeHosts.indexOf(host))
  })

  await cluster.step(t, 'when a dies, b wins; a voter that should not lead wins if it must', async t => {
    await cluster.pause(1_100)
    const at = leadingStore()
    const killA = (): void => {
      cluster.killStore(at)
      world.pdHosts[zones.memberIndex('a')]!.node.kill('by the test')
    }
    t.equal(
      await zones.seen(both, async () => {
        killA()
        await zones.until('b leads', () => both() === 'bb', 2_000)
      }),
      'ab',
    )
    // a lacks this write, so it cannot win.
    await zones.client.raw.put('z', 'without a')
    cluster.killStore(zones.storeIndex('b'))
    await cluster.startStore(at)
    cluster.startPd(zones.memberIndex('a'))
    await zones.until('c leads', () => leaders().includes('c'), 6_000)
  })
})
