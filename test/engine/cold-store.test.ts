/** The bytes that jobs read from tables after a restart, with more data than cache. */
import { randomBytes } from 'node:crypto'
import t from 'tap'
import { emptyBytes } from '../../src/common/encoding/bytes.js'
import { Cf } from '../../src/engine/api.js'
import { BatchWriter } from '../../src/engine/batch-writer.js'
import { openRocksEngine, tableReads, type RocksEngine } from '../../src/engine/rocks-engine.js'
import { versionKey } from '../../src/mvcc/keys.js'
import { unknownChange } from '../../src/mvcc/last-change.js'
import { packedNewer, packedValues, type NewerPage } from '../../src/mvcc/packed-changes.js'
import type { PackedRead } from '../../src/mvcc/packed-read.js'
import { encodeWrite, newWrite, WriteType } from '../../src/mvcc/write.js'
import { waitFor } from '../../src/verify/waiting.js'
import { awaited, flushed, ingested, key, submitted, temporaryFolder } from './helpers.js'
import { at, commits as commitsOf, rowKey, rowsIn, ShapedEngine } from './shaped-engine.js'

const noise = randomBytes(15_000 * 100)
const valueOf = (row: number): Uint8Array => noise.subarray(row * 100, (row + 1) * 100)
const commitKey = (row: number, ms = 0): Uint8Array => versionKey(rowKey(row), at(ms + 1))
const commits = (rows: readonly number[], ms: number): Uint8Array =>
  rows
    .reduce((batch, row) => {
      return batch.put(
        Cf.Write,
        commitKey(row, ms),
        encodeWrite(newWrite(WriteType.Put, at(ms), valueOf(row), unknownChange, 0n)),
      )
    }, new BatchWriter())
    .finish()
const idle = (engine: RocksEngine): Promise<boolean> =>
  waitFor('the compactions', 120_000, () => engine.stats().isCompacting === false || undefined)

await t.test('GC after a restart reads a small multiple of its data', async t => {
  const { path, remove } = temporaryFolder()
  const before = openRocksEngine({ path })
  // RocksDB 7.8 would rewrite files that are ingested before the first write, and a pass skips the files of a compaction.
  await submitted(before, new BatchWriter().put(Cf.Raft, key('first'), emptyBytes).finish())
  await flushed(before)
  before.compact(Cf.Raft, emptyBytes, emptyBytes)
  await idle(before)
  await ingested(before, [commits(rowsIn(0, 15_000), 0)])
  await submitted(before, commits(rowsIn(0, 15_000, 3), 10))
  await before.close()
  const engine = openRocksEngine({ path, blockCacheBytes: 1 << 20 })
  t.teardown(remove)
  const { diskBytes } = engine.stats()
  engine.setHorizon(at(20))
  const atStart = tableReads()
  engine.tidy(0)
  await idle(engine)
  const afterGc = tableReads()
  const bytes = afterGc.bytes - atStart.bytes
  t.equal(afterGc.countOnLoop, atStart.countOnLoop, 'none on the event loop')
  t.equal(
    engine.scan({ cf: Cf.Write, start: emptyBytes, end: emptyBytes, rowsMax: 1e6, bytesMax: 1e9 }).rows.length,
    15_000,
  )
  t.ok(tableReads().bytesOnLoop > afterGc.bytesOnLoop, 'unlike a blocking scan')
  t.ok(bytes >= diskBytes / 2 && bytes <= 4 * diskBytes, `${bytes} bytes read for ${diskBytes} of tables`)
  await engine.close()
})

// Each store fits the size limit of one compaction.
for (const { rows, step } of [
  { rows: 1_000, step: 50 },
  { rows: 600, step: 10 },
]) {
  await t.test(
    `GC merges updates with their old versions in one compaction, through a level with 1 row in ${step}`,
    async t => {
      const levels = [commitsOf(rowsIn(0, rows), 0), commitsOf(rowsIn(1, rows, step), 5)]
      const shaped = new ShapedEngine(t, await ShapedEngine.template(t, levels))
      await shaped.store(commitsOf(rowsIn(0, rows, 3), 10))
      await shaped.restart()
      const { diskBytes } = shaped
      await shaped.collect(at(20))
      const ratio = shaped.bytes.compactionRead / diskBytes
      t.ok(ratio > 0.9 && ratio <= 1.1, `compactions read ${ratio.toFixed(2)} times the tables`)
      t.equal(shaped.count(Cf.Write), rows)
    },
  )
}

await t.test('a change feed that catches up with old values reads its data about once', async t => {
  const { path, remove } = temporaryFolder()
  const before = openRocksEngine({ path })
  await submitted(before, commits(rowsIn(0, 8_000), 0))
  await submitted(before, commits(rowsIn(0, 8_000), 10))
  await before.close()
  const engine = openRocksEngine({ path, blockCacheBytes: 1 << 20 })
  t.teardown(remove)
  const read = async <T>({ request, decode }: PackedRead<T>): Promise<T> =>
    decode(await awaited<Uint8Array>(done => engine.records.readLater(request(), done)))
  const { bytes } = tableReads()
  let count = 0
  for (let start: Uint8Array | undefined = emptyBytes; start !== undefined;) {
    const page: NewerPage = await read(packedNewer({ start, end: emptyBytes, afterTs: at(5), rowsMax: 1_024 }))
    if (page.changes.length > 0) count += (await read(packedValues(page.changes, true, 1 << 20))).length
    start = page.resume
  }
  const ratio = (tableReads().bytes - bytes) / engine.stats().diskBytes
  t.equal(count, 8_000)
  t.ok(ratio <= 1.5, ratio.toFixed(2))
  await engine.close()
})
