// What PD hears of regions: each change at once, and of those in which nothing happens a digest.
import t from 'tap'
import { utf8 } from '../../../src/common/encoding/bytes.js'
import { regionId, storeId } from '../../../src/common/ids.js'
import { RegionTree } from '../../../src/pd/core/regions/region-tree.js'
import { MismatchSearch, resentPerMismatch } from '../../../src/store/heartbeat/mismatch-search.js'
import { resentPerReport, routinePerReport } from '../../../src/store/heartbeat/region-heartbeats.js'
import { StoreCluster } from '../kit.js'
import { LeasedStores } from '../liveness/kit.js'
import { names, Stores } from '../situation-kit.js'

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

t.test('a failed heartbeat is sent again with the next report, if the store still leads the region', async t => {
  for (const isStillLed of [true, false]) {
    const stores = new Stores(3)
    stores.world.runFor(3 * intervalMs)
    stores.mustPut('k', 'v')
    stores.failsRegionHeartbeats = true
    stores.world.runFor(4 * intervalMs)
    t.ok(stores.failedRegionHeartbeats <= 3 * 5, `${stores.failedRegionHeartbeats} requests of 3 stores in 4 intervals`)
    if (!isStillLed) stores.lead(1, 2)
    stores.failsRegionHeartbeats = false
    stores.reportedRegions.length = 0
    stores.world.runFor(4 * intervalMs)
    t.same([stores.reportedRegions, stores.beats.get(regionId(1))!.leader.storeId], [[1], isStillLed ? 1 : 2])
  }
})

t.test('many failed heartbeats are sent again gradually', async t => {
  const stores = new StoreCluster(1)
  stores.bootstrap(1)
  stores.failsRegionHeartbeats = true
  for (const key of names('k', 3 * resentPerReport)) stores.mustSplit(key)
  stores.world.runFor(5 * intervalMs)
  stores.failsRegionHeartbeats = false
  stores.reportedRegions.length = 0
  stores.world.runFor(intervalMs)
  t.equal(stores.reportedRegions.length, resentPerReport)
  stores.world.runFor(4 * intervalMs)
  t.equal(new Set(stores.reportedRegions).size, 3 * resentPerReport + 1)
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

t.test(
  'a mismatch that passes has only the latest regions resent; a lasting one has each resent once a report',
  async t => {
    const cluster = new StoreCluster(1)
    const keys = names('k', 299)
    const { reportedRegions, world } = cluster
    cluster.bootstrap(1)
    cluster.elect().store!.splitRegion(cluster.context(cluster.region()), keys.map(utf8), () => {})
    world.runFor(8 * intervalMs)
    cluster.mustPut(keys[200]!, 'news')
    world.runFor(2 * intervalMs)
    reportedRegions.length = 0
    let mismatches = 1
    Object.defineProperty(cluster, 'pdForgets', { get: () => mismatches-- > 0 })
    world.runFor(3 * intervalMs)
    t.strictSame([reportedRegions.length, reportedRegions[0]], [resentPerMismatch, cluster.at(keys[200]!)])
    reportedRegions.length = 0
    mismatches = Infinity
    while (reportedRegions.length === 0) world.runFor(10)
    world.runFor(intervalMs / 2)
    t.strictSame([reportedRegions.length, new Set(reportedRegions).size], [300, 300])
  },
)

t.test('a new PD leader in the middle of a resend gets the rest first, and then what the old one got', async t => {
  const all = Array.from({ length: 2 * resentPerMismatch }, (_, at) => at)
  const search = new MismatchSearch(() => all)
  const first = search.onDigest(false)
  search.onNewLeader()
  const later = [false, false, false].map(isKnown => search.onDigest(isKnown))
  t.strictSame(later, [all.slice(resentPerMismatch), first, []])
})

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

/** Writes to every region before each of several reports. @returns the regions of each report */
function reportsAfterWrites(cluster: StoreCluster, keys: readonly string[], reports: number): number[][] {
  const { reportedRegions, world } = cluster
  world.runFor(2 * intervalMs)
  // Begin right after a report.
  reportedRegions.length = 0
  cluster.mustPut(keys[0]!, 'first')
  while (reportedRegions.length === 0) world.runFor(10)
  return Array.from({ length: reports }, () => {
    const fromMs = world.nowMs
    reportedRegions.length = 0
    for (const key of keys) cluster.mustPut(key, 'v')
    world.runFor(fromMs + intervalMs - world.nowMs)
    return [...reportedRegions]
  })
}

t.test('regions with few writes are reported in turn, however many there are', async t => {
  for (const count of [70, 140]) {
    const cluster = new StoreCluster(1)
    const keys = names('k', count)
    cluster.bootstrap(1)
    cluster.elect().store!.splitRegion(cluster.context(cluster.region()), keys.map(utf8), () => {})
    const reports = reportsAfterWrites(cluster, keys, 3)
    t.strictSame(
      reports.map(ids => ids.length),
      Array(3).fill(routinePerReport),
    )
    t.equal(new Set(reports.flat()).size, count, 'each has had its turn')
  }
})

t.test('with store leases too; a new size and a replica that is down do not wait for their turn', async t => {
  const keys = names('k', 70)
  const stores = new LeasedStores(keys)
  const { reportedRegions, world } = stores
  const [reported] = reportsAfterWrites(stores, keys, 1)
  t.equal(reported!.length, routinePerReport)
  const beatOf = (key: string) => stores.beats.get(regionId(stores.at(key)))!
  const last = keys.find(key => stores.at(key) === reported!.at(-1))!
  for (const key of keys) stores.mustPut(key, key === last ? 'v'.repeat(1_200_000) : 'v')
  world.runFor(intervalMs)
  t.ok(beatOf(last).approximateBytes > 1 << 20)

  stores.kill(stores.on(3))
  const withDown = (): number => keys.filter(key => beatOf(key).downPeers.length > 0).length
  while (withDown() === 0) world.runFor(intervalMs)
  world.runFor(intervalMs)
  t.equal(withDown(), keys.length)
  reportedRegions.length = 0
  world.runFor(intervalMs)
  t.equal(reportedRegions.length, routinePerReport, 'that it stays down is routine')
  t.same(stores.fatal, [])
})

t.test('a replica that is down on a live store does not wait behind the regions that were written to', async t => {
  const stores = new Stores(3)
  const keys = names('k', 140)
  stores.on(1).store!.splitRegion(stores.context(stores.region()), keys.map(utf8), () => {})
  stores.link()
  stores.world.runFor(intervalMs)
  const id = stores.at(keys[0]!)
  stores.keeps = ({ regionId: of, from, to }) => of === id && (from.storeId === 3 || to.storeId === 3)
  for (let left = 12; left > 0; left--) {
    stores.mustPut(keys[0]!, 'v')
    stores.world.runFor(intervalMs)
  }
  t.equal(stores.beats.get(regionId(id))!.downPeers.length, 1)
  t.strictSame(
    reportsAfterWrites(stores, keys, 3).map(ids => ids.includes(id)),
    [true, true, true],
  )
})

t.test('the next report has a size that a split check has estimated', async t => {
  const regionHeartbeatMs = 10_000
  const sizes = { regionSplitBytes: 1 << 16, regionMaxBytes: 1 << 17 }
  const cluster = new StoreCluster(1, 1, { ...sizes, regionHeartbeatMs, splitCheckMs: 1_000 })
  cluster.bootstrap(1)
  const leader = cluster.elect()
  // More regions than the routine news of one report.
  const keys = names('k', routinePerReport + 16)
  leader.store!.splitRegion(
    cluster.context(cluster.region()),
    keys.map(key => utf8(key)),
    () => {},
  )
  cluster.world.runFor(2.1 * regionHeartbeatMs - cluster.world.nowMs)
  for (const key of keys) cluster.put(leader, key, 'v'.repeat(60_000))
  cluster.world.runFor(regionHeartbeatMs + 1_000)
  t.equal([...cluster.beats.values()].filter(beat => beat.approximateBytes > 50_000).length, keys.length)
})

t.test("the digest reveals that the heartbeat with a region's first size was lost", async t => {
  const cluster = new StoreCluster(1)
  const tree = new RegionTree()
  const matches: boolean[] = []
  let isLost = false
  cluster.pdOverrides = {
    regionHeartbeat: (beats, done, led) => {
      for (const beat of beats) {
        if (isLost || beat.isSizeUnknown === true) tree.putHeartbeat(beat)
        else isLost = true
      }
      const isKnown = led && tree.confirm(storeId(1), led(), 0)
      if (isKnown !== undefined) matches.push(isKnown)
      cluster.machines[0]!.env.setTimer(1, () => done([], isKnown))
    },
  }
  cluster.bootstrap(1)
  cluster.world.runFor(5 * intervalMs)
  t.same([tree.byId(regionId(1))!.isMeasured, matches.includes(false), matches.at(-1)], [true, true, true])
})
