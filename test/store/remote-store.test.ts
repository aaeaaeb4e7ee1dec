// A store whose links become very slow, in virtual time with default settings.
import { threeZones } from '../client/sim-cluster.js'
import { Zones, zoneRules } from '../pd/zones-kit.js'

const near = { rttMs: 2 }
const zones = await Zones.start({ geo: threeZones(near, near) }, 'b')
const { cluster, leaders } = zones
const setRtt = (zone: string, other: string, rttMs: number): void => {
  cluster.geography.setPath(zone, other, { rttMs })
}

cluster.test(
  'it gives its leaders up although the rules prefer it, and gets them back when it has recovered',
  async t => {
    await zones.pd.setPlacement(zoneRules(['a', 'leader'], ['b', 'voter'], ['c', 'voter']))
    await zones.until('a leads', () => leaders() === 'a', 60_000)
    for (const other of ['b', 'c']) setRtt('a', other, 1_200)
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
