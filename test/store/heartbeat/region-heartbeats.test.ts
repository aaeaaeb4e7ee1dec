// What PD hears of regions: each change at once, and of those in which nothing happens a digest.
import t from 'tap'
import { resentPerReport } from '../../../src/store/heartbeat/region-heartbeats.js'
import { StoreCluster } from '../kit.js'

const intervalMs = 1_000

function quietCluster(): StoreCluster {
  const cluster = new StoreCluster(3)
  cluster.bootstrap(3)
  for (const key of ['b', 'c', 'd']) {
    cluster.mustSplit(key)
    cluster.mustPut(key, '1')
  }
  cluster.world.runFor(5 * intervalMs)
  cluster.reportedRegions.length = 0
  return cluster
}

t.test('an idle region is not reported again; only one with writes is', t => {
  const cluster = quietCluster()
  cluster.world.runFor(20 * intervalMs)
  t.same(cluster.reportedRegions, [])
  cluster.mustPut('c', '2')
  cluster.world.runFor(3 * intervalMs)
  t.same(cluster.reportedRegions, [cluster.at('c')])
  t.same(cluster.fatal, [])
  t.end()
})

t.test('all regions are resent after a digest mismatch, and to a new PD leader before it asks', t => {
  const cluster = quietCluster()
  const all = [...cluster.beats.keys()].sort()
  for (const machine of cluster.machines) machine.store!.onPdForgot()
  cluster.world.runFor(intervalMs / 10)
  t.same(cluster.reportedRegions.splice(0).sort(), all)
  cluster.pdForgets = true
  cluster.world.runFor(1.5 * intervalMs)
  cluster.pdForgets = false
  t.same([...new Set(cluster.reportedRegions)].sort(), all)
  t.end()
})

t.test(
  'a new PD leader gets the latest changes at once and other regions gradually; one without any regions gets all',
  t => {
    const cluster = new StoreCluster(1)
    cluster.bootstrap(1)
    for (let at = 100; at < 299; at++) cluster.mustSplit(`k${at}`)
    cluster.world.runFor(3 * intervalMs)
    cluster.mustPut('k100', 'news')
    cluster.world.runFor(3 * intervalMs)
    const { store } = cluster.machines[0]!
    cluster.reportedRegions.length = 0
    store!.onPdForgot()
    cluster.world.runFor(20)
    t.same(
      [cluster.reportedRegions.length, cluster.reportedRegions.some(id => id === cluster.at('k100'))],
      [resentPerReport, true],
    )
    cluster.world.runFor(4 * intervalMs)
    t.equal(new Set(cluster.reportedRegions.splice(0)).size, 200)
    cluster.pdForgets = true
    store!.onPdForgot()
    cluster.world.runFor(intervalMs / 10)
    t.equal(new Set(cluster.reportedRegions).size, 200)
    t.end()
  },
)

t.test('a replica that is down is reported until it is back', t => {
  const cluster = quietCluster()
  const leader = cluster.elect()
  const away = cluster.machines.find(machine => machine !== leader)!
  cluster.kill(away)
  cluster.world.runFor(15_000)
  const downOf = (): readonly number[] =>
    cluster.beats.get(cluster.region().regionId)!.downPeers.map(one => one.peer.storeId)
  t.same(downOf(), [away.id])
  cluster.start(away)
  cluster.world.runFor(5_000)
  t.same(downOf(), [])
  t.same(cluster.fatal, [])
  t.end()
})
