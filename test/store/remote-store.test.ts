// A store whose links become very slow, in virtual time with default settings.
import t from 'tap'
import { threeZones } from '../client/sim-cluster.js'
import { Zones, zoneRules } from '../pd/zones-kit.js'

const near = { rttMs: 2 }
const zones = await Zones.start({ geo: threeZones(near, near) }, 'b')
const { cluster, leaders } = zones
const setRtt = (zone: string, other: string, rttMs: number): void => {
  cluster.geography.setPath(zone, other, { rttMs })
}

t.test('a store gets slow links, and then loses PD', async t => {
  await cluster.step(
    t,
    'it gives its leaders up although the rules prefer it, and gets them back when it has recovered',
    async t => {
      await zones.pd.setPlacement(zoneRules(['a', 'leader'], ['b', 'voter'], ['c', 'voter']))
      await zones.until('a leads', () => leaders() === 'a', 60_000)
      for (const other of ['b', 'c']) setRtt('a', other, 900)
      await zones.until('another zone leads', () => ['b', 'c'].includes(leaders()), 30_000)
      const first = leaders()
      t.equal(await zones.seen(leaders, () => cluster.pause(40_000)), first)
      const sinceMs = cluster.nowMs
      await zones.client.raw.put('key', 'value')
      t.ok(cluster.nowMs - sinceMs < 100, 'a put does not wait for the slow links')
      for (const other of ['b', 'c']) setRtt('a', other, 2)
      await zones.until('a leads again', () => leaders() === 'a', 120_000)
    },
  )

  await cluster.step(t, 'a distant store that transfers a leader is not taken for a hung one', async t => {
    await zones.pd.setPlacement(zoneRules(['a', 'voter'], ['b', 'voter'], ['c', 'voter']))
    await zones.pd.changeScheduling({ action: 'pause', scheduler: 'all' })
    // Just near enough to be allowed to lead.
    for (const other of ['b', 'c']) setRtt('a', other, 690)
    // The client learns the distance from its pings.
    for (let left = 15; left > 0; left--) await zones.client.raw.put('key', 'value')
    const failures: string[] = []
    for (const zone of ['b', 'a', 'b', 'a', 'b', 'a', 'b']) {
      const { region } = cluster.world.leaders()[0]!
      const peer = region.peers.find(one => one.storeId === zones.storeId(zone))!
      await zones.pd.addOperator({ kind: 'transferLeader', regionId: region.regionId, epoch: region.epoch, peer })
      const puts = []
      for (let left = 40; left > 0; left--, await cluster.pause(200))
        puts.push(zones.client.raw.put('key', 'value').catch((error: unknown) => failures.push(String(error))))
      await Promise.all(puts)
      t.equal(leaders(), zone)
      await cluster.pause(2_300)
    }
    t.same(failures, [])
  })

  /** Cuts these stores off from every member of PD, for a minute. @returns the zones that led meanwhile */
  async function withoutPd(isCut: (zone: string) => boolean): Promise<string> {
    const { links, storeHosts, pdHosts } = cluster.world
    for (const { node } of storeHosts.filter(({ zone }) => isCut(zone)))
      for (const pd of pdHosts) links.cut(pd.node.name, node.name)
    return await zones.seen(leaders, async () => {
      await cluster.pause(60_000)
      links.healPartitions()
      await cluster.pause(30_000)
    })
  }

  await cluster.step(
    t,
    'a store that alone cannot reach PD gives up its leaders, but an outage of PD moves none',
    async t => {
      for (const other of ['b', 'c']) setRtt('a', other, 2)
      await cluster.pause(30_000)
      const first = leaders()
      t.equal(await withoutPd(() => true), first)
      await withoutPd(zone => zone === first)
      t.not(leaders(), first)
    },
  )
})
