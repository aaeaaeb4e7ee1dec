// A full disk outranks the placement rules' choice of leader.
import { defaultStoreConfig } from '../../src/store/config.js'
import { threeZones } from '../client/sim-cluster.js'
import { Zones, zoneRules } from './zones-kit.js'

const zones = await Zones.start({ geo: threeZones(), hasDiskSpace: true }, 'b')
const { cluster, pd, leaders, client } = zones

cluster.test('leaders leave the preferred zone while its disk is full, and then return', async t => {
  await pd.setPlacement(zoneRules(['a', 'leader'], ['b', 'voter'], ['c', 'follower']))
  await zones.until('a leads', () => leaders() === 'a', 60_000)
  await cluster.pause(10_000)
  const { disk } = zones.store('a')
  disk.fill(0.9 * defaultStoreConfig.reserveDiskBytes, 0)
  await zones.until('b leads', () => leaders() === 'b', 2_000)
  const seen = await zones.seen(leaders, async () => {
    await client.raw.put('key', 'value')
    await cluster.pause(60_000)
  })
  t.equal(seen, 'b')
  disk.free()
  await zones.until('a leads again', () => leaders() === 'a', 60_000)
})
