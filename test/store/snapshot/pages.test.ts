// Each read of a Raft snapshot seeks in every level without the cache, so it fetches the rows of several chunks.
import t from 'tap'
import { BatchWriter, splitBatch } from '../../../src/engine/batch-writer.js'
import { Cf } from '../../../src/engine/api.js'
import { engineKey } from '../../pd/cluster-kit.js'
import { names, Stores } from '../situation-kit.js'

await t.test('a batch is split before the record that would exceed a limit', async t => {
  const writer = new BatchWriter()
  for (const bytes of [9, 9, 50, 0, 0, 0, 9]) writer.put(Cf.Default, new Uint8Array(1), new Uint8Array(bytes))
  const batch = writer.finish()
  const parts = splitBatch(batch, { bytesMax: 20, rowsMax: 3 })
  t.same(
    parts.map(part => part.length),
    [2 * 22, 63, 3 * 13, 22],
  )
  t.same(Buffer.concat(parts), Buffer.from(batch))
  t.same(splitBatch(new Uint8Array(), { bytesMax: 20, rowsMax: 3 }), [])
})

await t.test('a snapshot reads once for four chunks', async t => {
  const stores = new Stores(4, { snapshotChunkBytes: 1_000 })
  for (const key of names('k', 80)) stores.mustPut(key, 'v'.repeat(930))
  const engine = stores.on(1).engine!
  const takeSnapshot = engine.snapshot.bind(engine)
  const rowsOfReads = [] as number[]
  engine.snapshot = () => {
    const view = takeSnapshot()
    const scan = view.scanLater.bind(view)
    view.scanLater = (options, done) =>
      scan(options, result => {
        if (result.ok && result.value.rows.length > 0) rowsOfReads.push(result.value.rows.length)
        done(result)
      })
    return view
  }
  stores.addLearner(1, 4)
  stores.must('a snapshot', () => stores.figure('snapshots_sent_total') > 0)
  t.same([rowsOfReads.length, rowsOfReads.reduce((sum, rows) => sum + rows)], [20, 80])
  stores.mustAgree(t)
})

await t.test('the chunks of the last read are all sent', async t => {
  const stores = new Stores(4, { snapshotChunkBytes: 1_000 })
  const keys = names('k', 4).map(name => engineKey(name, 'x'))
  const batch = keys.reduce((writer, key) => writer.put(Cf.Write, key, new Uint8Array(900)), new BatchWriter())
  stores.on(1).engine!.write(batch.finish())
  stores.addLearner(1, 4)
  stores.must('the replica', () => (stores.infoOn(4, 1)?.applied ?? 0) > 0)
  t.same(
    keys.map(key => stores.on(4).engine!.get(Cf.Write, key)?.length),
    [900, 900, 900, 900],
  )
})
