/** A store that shares its node and its disk with others. */
import t from 'tap'
import { storeId } from '../../src/common/ids.js'
import { nodeLabel } from '../../src/meta/nodes.js'
import { withinCapacity, withShare } from '../../src/datadir/capacity.js'
import { StoreTopology } from '../../src/server/store/store-topology.js'
import { DiskMonitor } from '../../src/store/health/disk-monitor.js'
import { PeerPaths } from '../../src/transport/peers/peer-paths.js'
import type { Responses } from '../../src/wire/messages.js'
import { StoreCluster } from './kit.js'

t.test('a stopping store hands its leader to another node, and never to a sibling', async t => {
  for (const outsider of [1, 2, undefined]) {
    const cluster = new StoreCluster(3)
    const topology = (cluster.topology = new StoreTopology(
      { getPlacement: () => Promise.resolve('') },
      new PeerPaths(),
    ))
    cluster.bootstrap(3)
    cluster.mustPut('a', '1')
    const leader = cluster.elect()
    const other = outsider && cluster.machines[(leader.id - 1 + outsider) % 3]
    const stores = cluster.machines.map(one => ({
      storeId: one.id,
      state: 'up',
      labels: { [nodeLabel]: one === other ? 'b' : 'a' },
    }))
    topology.learn({ stores } as unknown as Responses['StoreHeartbeat'])
    let isStopped = false
    leader.store!.stop(10_000, () => {
      isStopped = true
    })
    t.ok(
      cluster.world.until(() => isStopped, 1_000),
      'it does not wait for its deadline',
    )
    t.same(
      cluster.machines.filter(one => one !== leader && one.store!.stats().leaderCount > 0).map(one => one.id),
      other ? [other.id] : [],
    )
  }
})

t.test('a store reports its share of a disk, and is full only when the disk is', async t => {
  const report = (availableBytes: number, quota = 0): readonly unknown[] => {
    const monitor = new DiskMonitor(storeId(1), 100)
    const disk = { capacityBytes: 4_000, availableBytes }
    monitor.update(
      withShare(
        withinCapacity(disk, quota, () => 150),
        disk,
        4,
      ),
    )
    return [monitor.reported, monitor.isFull]
  }
  t.same(report(200), [{ capacityBytes: 1_000, availableBytes: 50, reserveBytes: 25 }, false])
  t.same(report(80), [{ capacityBytes: 1_000, availableBytes: 20, reserveBytes: 25 }, true])
  t.same(
    report(2_000, 400),
    [{ capacityBytes: 400, availableBytes: 250, reserveBytes: 100 }, false],
    'a quota is not divided again',
  )
})

t.test('a store tells zones of one name apart by the labels above them, and ignores case', async t => {
  const paths = new PeerPaths()
  const topology = new StoreTopology({ getPlacement: () => Promise.resolve('') }, paths)
  const stores = [
    { region: 'eu', zone: 'z1' },
    { region: 'us', zone: 'z1' },
    { region: 'EU', zone: 'Z1' },
    { region: 'eu', zone: 'z2' },
    { zone: 'z2' },
  ].map((labels, at) => ({ storeId: storeId(at + 1), state: 'up', labels }))
  const response = { stores, hostParents: ['region', 'zone'] } as unknown as Responses['StoreHeartbeat']
  topology.learn(response)
  topology.locatePaths(storeId(1))
  t.same(
    stores.map(store => [topology.zoneOf(store.storeId), paths.to(store.storeId).isInOtherZone]),
    [
      ['eu/z1', false],
      ['us/z1', true],
      ['eu/z1', false],
      ['z2', true],
      ['z2', true],
    ],
  )
})
