/** A purge removes a file without reading its rows, so it must spare every file that has a live one. */
import t from 'tap'
import { Cf } from '../../src/engine/api.js'
import { BatchWriter } from '../../src/engine/batch-writer.js'
import { ingested } from './helpers.js'
import { rawKey, rawPuts, rowsIn, ShapedEngine } from './shaped-engine.js'

/** Each file has 100 rows. The tests delete the second one's, which are 100 to 199. */
const template = await ShapedEngine.template(
  t,
  rowsIn(0, 300, 100).map(first => rawPuts(rowsIn(first, first + 100))),
)

/** @param bounds  the start and the end of each range */
function rangeDeletes(...bounds: readonly number[]): BatchWriter {
  const batch = new BatchWriter()
  for (let at = 0; at < bounds.length; at += 2)
    batch.deleteRange(Cf.Default, rawKey(bounds[at]!), rawKey(bounds[at + 1]!))
  return batch
}

const cases = [
  ['its first row', [101, 250], 1],
  ['its last row', [50, 199], 1],
  ['a row between two tombstones', [50, 150, 151, 250], 1],
  ['no row', [50, 150, 150, 250], 0],
] as const

for (const [left, bounds, rows] of cases) {
  await t.test(`range tombstones that leave a file ${left}`, async t => {
    const shaped = new ShapedEngine(t, template)
    await shaped.store(rangeDeletes(...bounds))
    const before = shaped.diskBytes
    await shaped.reclaim(600_000)
    t.equal(shaped.count(Cf.Default, rawKey(100), rawKey(200)), rows)
    t.equal(shaped.bytes.compactionRead, 0, 'only a purge has run')
    t.equal(shaped.diskBytes < before, rows === 0, 'whether the file is gone')
  })
}

await t.test('rows that are ingested into a deleted range stay', async t => {
  const shaped = new ShapedEngine(t, template)
  await shaped.store(rangeDeletes(50, 250))
  await ingested(shaped.engine, [rawPuts(rowsIn(100, 200)).finish()])
  await shaped.reclaim(600_000)
  await shaped.restart()
  await shaped.reclaim(600_000)
  t.equal(shaped.count(Cf.Default, rawKey(50), rawKey(250)), 100)
})
