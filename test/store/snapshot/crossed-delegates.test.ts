// Two leaders delegate Raft snapshots to each other's stores, each of which has one slot.
import t from 'tap'
import type { Region } from '../../../src/common/cluster/region.js'
import { peerId } from '../../../src/common/ids.js'
import { threeZones } from '../../client/sim-cluster.js'
import { Zones, zoneRules } from '../../pd/zones-kit.js'

const zones = await Zones.start(
  {
    geo: { ...threeZones(), stores: ['a', 'a', 'b', 'c', 'c'], members: ['a'] },
    store: { snapshotConcurrencyMax: 1, storeHeartbeatMs: 500, stableMs: 200 },
    pd: { regionScheduleLimit: 0, leaderScheduleLimit: 0, storeLimit: 6_000 },
  },
  'a',
)
const { cluster, pd } = zones
const leaders = () => cluster.world.leaders().toSorted((one, other) => one.region.regionId - other.region.regionId)
const storesOf = (zone: string) => [0, 1].map(nth => zones.storeId(zone, nth))
const peerIn = ({ peers }: Region, zone: string) => peers.find(({ storeId }) => storesOf(zone).includes(storeId))!
const total = (name: string): number =>
  cluster.world.storeHosts.reduce((sum, { store }) => sum + store!.metrics()[name]!, 0)

function moveWithin(region: Region, zone: string): Promise<unknown> {
  const old = peerIn(region, zone)
  const storeId = storesOf(zone).find(id => id !== old.storeId)!
  const peers = [{ peerId: peerId(0), storeId, role: 'voter' } as const, { ...old, role: 'learner' } as const]
  return pd.addOperator({ kind: 'changePeers', regionId: region.regionId, epoch: region.epoch, peers })
}

t.test('a leader that waits for its delegate takes no slot from the snapshots that are delegated to it', async t => {
  await cluster.step(t, 'both delegates send at once', async t => {
    await pd.setPlacement(zoneRules(['a', 'voter'], ['b', 'voter'], ['c', 'voter']))
    await zones.until('the replicas are in place', () => leaders()[0]?.region.peers.length === 3)
    await cluster.pause(5_000)
    await zones.split('m')
    await cluster.pause(2_000)
    for (const [at, zone] of ['a', 'c'].entries()) {
      const { region, peerId: leaderId } = leaders()[at]!
      const peer = peerIn(region, zone)
      if (peer.peerId === leaderId) continue
      await pd.addOperator({ kind: 'transferLeader', regionId: region.regionId, epoch: region.epoch, peer })
      await zones.until('the leader has moved', () => leaders()[at]?.peerId === peer.peerId)
    }
    await cluster.pause(2_000)
    const before = total('snapshots_delegated_total')
    await Promise.all([moveWithin(leaders()[0]!.region, 'c'), moveWithin(leaders()[1]!.region, 'a')])
    await cluster.pause(10_000)
    t.same([total('snapshots_delegated_total') - before, total('snapshots_delegation_failed_total')], [2, 0])
  })
})
