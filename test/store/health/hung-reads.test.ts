// Reads of a store's engine hang, while its Raft log works.
import t from 'tap'
import { threeZones } from '../../client/sim-cluster.js'
import { Zones } from '../../pd/zones-kit.js'

t.test('the leaders leave a store whose reads hang, and PD lists it until they return', async t => {
  const zones = await Zones.start({ geo: threeZones({ rttMs: 2 }) }, 'a')
  const { cluster, client } = zones
  const { world } = cluster
  const listed = (): string =>
    world.pdHosts
      .flatMap(({ pd }) => pd?.leadership?.health.findings() ?? [])
      .map(({ kind, subject }) => `${kind} ${subject.storeId}`)
      .filter(text => text.startsWith('reads-hung'))
      .join()
  await cluster.run(async () => {
    await client.transact(async txn => txn.put('key', 'value'))
    const zone = zones.leaders()
    const [{ disk }, sinceMs] = [zones.store(zone), cluster.nowMs]
    disk.hangReads()
    // A fifth of the reads miss the cache.
    for (let count = 0; count < 30; count++) await client.transact(txn => txn.get('key'))
    t.not(zones.leaders(), zone)
    t.ok(cluster.nowMs - sinceMs < 10_000, `all reads have succeeded after ${cluster.nowMs - sinceMs} ms`)
    t.equal(world.logged.get('store.reads-hang'), 1)
    await cluster.pause(15_000)
    t.equal(listed(), `reads-hung ${zones.storeId(zone)}`, 'although no client reads there any more')
    disk.resumeReads()
    await zones.until('the condition ends', () => listed() === '', 15_000)
  })
})
