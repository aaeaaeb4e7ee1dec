import { randomBytes } from 'node:crypto'
import t from 'tap'
import { Cf } from '../../../src/engine/api.js'
import { BatchWriter } from '../../../src/engine/batch-writer.js'
import { openRocksEngine } from '../../../src/engine/rocks-engine.js'
import { Reclaimer } from '../../../src/store/gc/reclaimer.js'
import { waitFor } from '../../../src/verify/waiting.js'
import { flushed, key, submitted, temporaryFolder } from '../../engine/helpers.js'
import { Stores } from '../situation-kit.js'

t.test('a store compacts the range of a large replica that it has given up, once', t => {
  const stores = new Stores(3, { regionSplitBytes: 1 << 20, regionHeartbeatMs: 1_000 })
  stores.mustPut('a', 'v')
  stores.mustPut('x', 'v'.repeat(64 << 10))
  const small = stores.splitOff('m')
  for (const id of [small, 1]) stores.lead(id, 1)
  const compactions = t.capture(stores.on(3).engine!, 'compact', () => true)
  for (const id of [small, 1]) stores.remove(id, 3)
  stores.world.runFor(10_000)
  const { startKey, endKey } = stores.region(1)
  t.same(compactions().map(({ args }) => args), [Cf.Default, Cf.Write].map(cf => [cf, startKey, endKey]))
  t.end()
})

t.test('that frees its disk space, and keeps the rows beside it', async t => {
  const folder = temporaryFolder()
  const engine = openRocksEngine({ path: folder.path })
  t.teardown(async () => {
    await engine.close()
    folder.remove()
  })
  const rows = new BatchWriter().put(Cf.Default, key('a'), key('kept'))
  for (let at = 0; at < 32; at++) rows.put(Cf.Default, key(`m${at}`), randomBytes(64 << 10))
  await submitted(engine, rows.finish())
  await flushed(engine)
  const reclaimer = new Reclaimer(engine, { regionSplitBytes: 8 << 20 })
  reclaimer.onClearing({ startKey: key('m'), endKey: key('n') })
  reclaimer.run()
  await submitted(engine, new BatchWriter().deleteRange(Cf.Default, key('m'), key('n')).finish())
  t.ok(engine.stats().diskBytes > 2 << 20)
  reclaimer.run()
  await waitFor('the space', 60_000, () => engine.stats().diskBytes < 1 << 20 || undefined)
  t.same(engine.get(Cf.Default, key('a')), key('kept'))
})
