/** Stale reads of a table, in a distant zone. */
import t from 'tap'
import { openTable } from '../../../src/client/table/index.js'
import { GeoWorld } from '../geo-kit.js'
import { partOf, partsDefinition } from './alter-kit.js'

void t.test('the check that a table still exists stays in the zone, and works while that is cut off', async t => {
  const geo = await GeoWorld.start()
  const { cluster } = geo
  await cluster.run(async () => {
    const client = geo.client('c')
    const parts = await openTable(client, { ...partsDefinition, name: 'parts', alterable: false })
    await client.transact(txn => parts.insert(txn, partOf(1)))
    await cluster.pause(8_000)
    const read = () => parts.get(client.snapshot(undefined, { agoMs: 6_000, readFrom: 'nearest' }), { id: 1 })
    await read()
    await cluster.pause(1_100)
    t.equal(await geo.trips(read), 0)
    cluster.geography.isolate('c')
    await cluster.pause(1_500)
    t.match(await read(), { id: 1 })
  })
})
