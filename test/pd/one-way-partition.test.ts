// Zone a drops its packets to b, and c reaches both.
import { threeZones } from '../client/sim-cluster.js'
import { isLong, rounds } from '../long.js'
import { Zones, zoneRules } from './zones-kit.js'

const zones = await Zones.start({ geo: threeZones(), store: { stableMs: 1_000, storeHeartbeatMs: 1_000 } }, 'c')
const { cluster, pd, client, leaders, pdLeader } = zones
const { geography, world } = cluster

/** @param isBothWays  TCP stalls in both directions, because the acknowledgements are lost */
function partition(leading: string, isBothWays: boolean): void {
  cluster.test(
    `leaders in ${leading} and PD's in a stay, and b stays up${isBothWays ? ', with both directions stalled' : ''}`,
    async t => {
      await pd.setLeaderPriority(zones.memberId('a'), 1)
      await pd.setPlacement(
        zoneRules(...['a', 'b', 'c'].map(zone => [zone, zone === leading ? 'leader' : 'voter'] as const)),
      )
      await zones.until(
        'the leaders are in place, and quiet',
        () =>
          leaders() === leading &&
          pdLeader() === 'a' &&
          world.storeHosts.every(({ store }) => store!.metrics()['store_regions_asleep'] === 1),
      )
      const terms = zones.terms()
      geography.drop('a', 'b')
      if (isBothWays) geography.drop('b', 'a')
      await cluster.pause(rounds(8_000, 60_000))
      await client.raw.put('key', leading)
      t.equal(zones.terms(), terms, 'no election')
      const { liveness, health, tree } = world.pdHosts[zones.memberIndex('a')]!.pd!.leadership!
      t.ok(
        liveness.silentMs(zones.storeId('b'), world.pdHosts[0]!.node.clock.monotonicMs()) < 2_000,
        'PD gets the heartbeats of b',
      )
      const region = tree.byId(world.leaders()[0]!.region.regionId)!
      t.equal(health.leaderOf(region)?.storeId, zones.storeId(leading), 'and routes clients to the leader')
      geography.heal()
    },
  )
}

partition('b', true)
partition('a', false)
if (isLong) {
  partition('b', false)
  partition('a', true)
}
