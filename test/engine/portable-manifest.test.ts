/** On any RocksDB, the engine writes only what RocksDB 7.8 reads, so that a store can go back to an earlier release. */
import { readdirSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import t, { type Test } from 'tap'
import { emptyBytes } from '../../src/common/encoding/bytes.js'
import { Cf } from '../../src/engine/api.js'
import { BatchWriter } from '../../src/engine/batch-writer.js'
import { openRocksEngine, type RocksEngine } from '../../src/engine/rocks-engine.js'
import { flushed, ingested, key, temporaryFolder, text } from './helpers.js'
import { checkManifest } from './manifest-rules.js'
import { deleteRangesUnderSnapshots, ingestBetweenRows, ingestPastMemtable } from './portable-workloads.js'
import { rocksdbIsAtLeast } from './rocksdb-version.js'

function open(t: Test, scale = 1): RocksEngine {
  const folder = temporaryFolder()
  const engine = openRocksEngine({ path: folder.path, scale })
  t.teardown(async () => {
    await engine.close()
    folder.remove()
  })
  return engine
}

const largeRow = (name: string): Uint8Array =>
  new BatchWriter().put(Cf.Default, key(name), new Uint8Array(200_000)).finish()

t.test('files that begin at a truncated range tombstone have bounds of a known type, and keep their rows', async t => {
  const engine = open(t, 4_096)
  const expected = await deleteRangesUnderSnapshots(engine, 1)
  await engine.close()
  t.strictSame(checkManifest(engine.path).refusals, [])
  const again = openRocksEngine({ path: engine.path, scale: 4_096 })
  const { rows } = again.scan({ cf: Cf.Default, start: emptyBytes, end: emptyBytes, rowsMax: 1e6, bytesMax: 1e9 })
  await again.close()
  t.strictSame(
    rows.map(row => text(row.key)),
    expected,
  )
})

t.test('an ingested file is not merged within level 0 ahead of older rows in the memtable', async t => {
  const engine = open(t)
  await ingestPastMemtable(engine, 2)
  await engine.close()
  t.strictSame(checkManifest(engine.path).refusals, [])
})

t.test('a file that is ingested into level 0 gets a sequence number, where RocksDB does not order by it', async t => {
  const engine = open(t)
  await ingestBetweenRows(engine)
  const level0 = checkManifest(engine.path).files.filter(file => file.level === 0)
  t.strictSame(
    level0.map(file => file.largestSequence > 0),
    [rocksdbIsAtLeast(7, 10)],
  )
})

t.test('an ingest flushes nothing while level 0 is far from a compaction', async t => {
  const engine = open(t)
  engine.write(largeRow('m'))
  await flushed(engine)
  const { flushed: before } = engine.stats().tableBytes!
  engine.write(largeRow('b'))
  for (const name of ['m', 'x']) await ingested(engine, [largeRow(name)])
  t.equal(engine.stats().tableBytes!.flushed, before)
})

t.test('flushed and ingested tables have format version 5 and XXH3 checksums', async t => {
  const engine = open(t)
  engine.write(largeRow('a'))
  await flushed(engine)
  await ingested(engine, [largeRow('b')])
  const footers = readdirSync(engine.path)
    .filter(name => name.endsWith('.sst'))
    .map(name => readFileSync(join(engine.path, name)).subarray(-53))
  const format = { checksumType: 4, version: 5 }
  t.strictSame(
    footers.map(footer => ({ checksumType: footer[0], version: footer.readUInt32LE(41) })),
    [format, format],
  )
})
