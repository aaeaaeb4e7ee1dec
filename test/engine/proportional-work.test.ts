/** The engine's background work follows the size of a change, not that of the store. */
import t, { type Test } from 'tap'
import { emptyBytes } from '../../src/common/encoding/bytes.js'
import { Cf } from '../../src/engine/api.js'
import { BatchWriter } from '../../src/engine/batch-writer.js'
import { WriteType } from '../../src/mvcc/write.js'
import { waitFor } from '../../src/verify/waiting.js'
import { ingested } from './helpers.js'
import { rocksdbIsAtLeast } from './rocksdb-version.js'
import {
  at,
  commits,
  compactionBytesMax,
  fileBytes,
  rawKey,
  rawPuts,
  rowCount,
  rowKey,
  rowsIn,
  ShapedEngine,
} from './shaped-engine.js'

const all = rowsIn(0, rowCount)
const ends = [5, rowCount - 5]
const templates = {
  versions: await ShapedEngine.template(t, [commits(all, 0)]),
  rawRows: await ShapedEngine.template(t, [rawPuts(all)]),
}
const withVersions = (t: Test): ShapedEngine => new ShapedEngine(t, templates.versions)
const withRawRows = (t: Test): ShapedEngine => new ShapedEngine(t, templates.rawRows)
const deleteRaw = (batch: BatchWriter, from: number, to: number): BatchWriter =>
  batch.deleteRange(Cf.Default, rawKey(from), rawKey(to))

function atMost(t: Test, bytes: number, limit: number, what: string): void {
  t.ok(bytes <= limit, `${what}: ${bytes} bytes, at most ${limit}`)
}

t.test('version GC', async t => {
  for (const [change, rows, type, left] of [
    ['adds', [-1, rowCount], WriteType.Put, rowCount + 2],
    ['overwrites', ends, WriteType.Put, rowCount],
    ['deletes', ends, WriteType.Delete, rowCount - 2],
  ] as const) {
    await t.test(`after a transaction that ${change} a key near each end`, async t => {
      const shaped = withVersions(t)
      await shaped.store(commits(rows, 10, type))
      await shaped.collect(at(1_000))
      t.equal(shaped.count(Cf.Write), left, 'the old versions are gone')
      atMost(t, shaped.bytes.compactionWritten, fileBytes, 'written')
    })
  }

  await t.test('collects scattered old versions whose newer ones have left level 0', async t => {
    const shaped = withVersions(t)
    for (let i = 0; i < 12; i++) await shaped.store(commits([i * 1_500, rowCount - 1 - i], 10))
    await shaped.collect(at(1_000))
    t.equal(shaped.count(Cf.Write), rowCount)
    atMost(t, shaped.bytes.compactionWritten, 4 * fileBytes, 'written')
  })

  for (const type of [WriteType.Put, WriteType.Delete]) {
    await t.test(
      `frees the space of a dense change of type ${type}, and spares the rest of its file's range`,
      async t => {
        const shaped = withVersions(t)
        const before = shaped.diskBytes
        await shaped.store(commits([...rowsIn(0, 2_000), rowCount - 5], 10, type))
        await shaped.collect(at(1_000))
        t.equal(shaped.count(Cf.Write), type === WriteType.Put ? rowCount : rowCount - 2_001)
        atMost(t, shaped.diskBytes, before * (type === WriteType.Put ? 1.02 : 0.92), 'on disk')
        atMost(t, shaped.bytes.compactionWritten, before / 3, 'written')
      },
    )
  }

  await t.test('reports a key again if the store has skipped it', async t => {
    const shaped = withVersions(t)
    const { engine } = shaped
    await shaped.store(commits([5], 10))
    engine.setHorizon(at(1_000))
    for (const report of ['first', 'second']) {
      const key = await waitFor(`the ${report} report`, 60_000, () => {
        engine.tidy(0)
        return engine.takeGarbage()[0]
      })
      t.same([...key], [...rowKey(5)])
    }
  })

  await t.test('neither lists files nor writes while nothing changes', async t => {
    const shaped = withVersions(t)
    await shaped.store(commits(rowsIn(0, rowCount, 50), 10, WriteType.Delete))
    await shaped.collect(at(1_000))
    const { fileListings, tableBytes } = shaped.engine.stats()
    for (let run = 1; run <= 6; run++) {
      await shaped.collect(at(1_000 + run * 10_000))
      await shaped.reclaim(0)
    }
    t.match(shaped.engine.stats(), { fileListings, tableBytes })
    await shaped.restart()
    await shaped.collect(at(100_000))
    t.match(shaped.bytes, { flushed: 0, compactionWritten: 0 }, 'nor after a restart')
  })
})

t.test('a range compaction', async t => {
  await t.test('under a wide file of level 0 rewrites only its own files', async t => {
    const shaped = withVersions(t)
    await shaped.store(commits([...ends, 10_050], 10))
    shaped.engine.setHorizon(at(1_000))
    await shaped.compact(Cf.Write, rowKey(10_000), rowKey(10_100))
    t.equal(shaped.count(Cf.Write, rowKey(10_000), rowKey(10_100)), 100, 'the old version in the range is gone')
    atMost(t, shaped.bytes.compactionWritten, 4 * fileBytes, 'written')
  })

  await t.test('under a wide file of a deeper level rewrites only its own files', async t => {
    const shaped = withRawRows(t)
    await ingested(shaped.engine, [rawPuts(rowsIn(0, rowCount, 1_000)).finish()])
    await shaped.compact(Cf.Default, rawKey(10_000), rawKey(10_100))
    t.equal(shaped.count(Cf.Default), rowCount)
    atMost(t, shaped.bytes.compactionWritten, 4 * fileBytes, 'written')
  })

  await t.test('of everything runs in bounded jobs', async t => {
    const shaped = withVersions(t)
    await shaped.store(commits(rowsIn(0, rowCount, 100), 10))
    shaped.engine.setHorizon(at(1_000))
    await shaped.compact(Cf.Write, emptyBytes, emptyBytes)
    t.equal(shaped.count(Cf.Write), rowCount)
    atMost(t, shaped.bytes.largestCompaction, compactionBytesMax, 'the largest job')
  })

  await t.test('of a deleted range spares distant keys and range tombstones in the same file', async t => {
    const shaped = withRawRows(t)
    const before = shaped.diskBytes
    await shaped.store(deleteRaw(deleteRaw(rawPuts(ends), 5_000, 6_000), 15_000, 16_000))
    for (const from of [15_000, 5_000]) await shaped.compact(Cf.Default, rawKey(from), rawKey(from + 1_000))
    t.equal(shaped.count(Cf.Default), rowCount - 2_000)
    t.equal(shaped.engine.stats().rangeCompactions!.failed, 0)
    atMost(t, shaped.diskBytes, before * 0.91, 'on disk')
    atMost(t, shaped.bytes.compactionWritten, 8 * fileBytes, 'written')
  })

  await t.test('separates range tombstones whose guards are out of date', async t => {
    // The rows between the two ranges arrive after their tombstones.
    const shaped = new ShapedEngine(t)
    await ingested(shaped.engine, [rawPuts([...rowsIn(0, 1_000)]).finish()])
    await ingested(shaped.engine, [rawPuts([...rowsIn(19_000, 20_000)]).finish()])
    await shaped.store(deleteRaw(deleteRaw(new BatchWriter(), 500, 1_000), 19_000, 19_500))
    await ingested(shaped.engine, [rawPuts(rowsIn(1_001, 19_000)).finish()])
    // RocksDB 9 merges these files into the last level by itself, which is the cost of the ingest.
    await shaped.idle()
    const before = shaped.diskBytes
    const written = shaped.bytes.compactionWritten
    await shaped.compact(Cf.Default, rawKey(19_000), rawKey(19_500))
    t.equal(shaped.count(Cf.Default), rowCount - 1_001)
    t.equal(shaped.engine.stats().rangeCompactions!.failed, 0)
    atMost(t, shaped.engine.approximateBytes(Cf.Default, rawKey(19_000), rawKey(19_500)), 4_096, 'left in the range')
    atMost(t, shaped.bytes.compactionWritten - written, before / 25, 'written')
  })
})

t.test('the space of a large deleted range', async t => {
  for (const [rows, hasSnapshot] of [
    [18_000, true],
    [4_000, true],
    [4_000, false],
  ] as const) {
    await t.test(`of ${rows} rows is freed ${hasSnapshot ? 'after' : 'without'} a snapshot`, async t => {
      const shaped = withRawRows(t)
      const before = shaped.diskBytes
      const deleted = Math.round((before * rows) / rowCount)
      const batch = new BatchWriter()
      for (const from of rowsIn(1_000, 1_000 + rows, 100)) deleteRaw(batch, from, from + 100)
      const snapshot = hasSnapshot ? shaped.engine.snapshot() : undefined
      await shaped.store(batch)
      const compacted = shaped.compact(Cf.Default, rawKey(1_000), rawKey(1_000 + rows))
      await waitFor('the first step', 60_000, () => shaped.bytes.compactionWritten > 0 || undefined)
      snapshot?.release()
      await compacted
      t.equal(shaped.count(Cf.Default), rowCount - rows)
      atMost(t, shaped.diskBytes, before - deleted + before / 100, 'on disk')
      // The engine reads no deleted row. From 7.10 on RocksDB is first, and reads them once. Under a snapshot it has to write them
      // back, and reads them again to drop them. Neither touches the rest of the store.
      const passes = rocksdbIsAtLeast(7, 10)
        ? { read: hasSnapshot ? 2 : 1, written: hasSnapshot ? 1 : 0 }
        : { read: 0, written: 0 }
      atMost(t, shaped.bytes.compactionRead, passes.read * deleted + 8 * fileBytes, 'read')
      atMost(t, shaped.bytes.compactionWritten, passes.written * deleted + 8 * fileBytes, 'written')
    })
  }
})

t.test("RocksDB's own compactions spare the rows between dense tombstones and a distant deleted range", async t => {
  const shaped = withRawRows(t)
  const before = shaped.diskBytes
  // So many tombstones in a row mark their file for compaction, down to the last level.
  const batch = deleteRaw(new BatchWriter(), 19_000, 19_500)
  for (let i = 0; i < 17_000; i++) batch.del(Cf.Default, Buffer.concat([rawKey(100), Buffer.from(String(i))]))
  for (const row of rowsIn(100, 600)) batch.del(Cf.Default, rawKey(row))
  await shaped.store(batch)
  await shaped.compact(Cf.Default, rawKey(100), rawKey(600))
  t.equal(shaped.count(Cf.Default), rowCount - 1_000)
  atMost(t, shaped.bytes.compactionWritten, before / 5, 'written')
})

t.test('deleted rows', async t => {
  const deletes = {
    'a range tombstone': () => deleteRaw(rawPuts(ends), 8_000, 12_000),
    'point tombstones': () =>
      rowsIn(8_000, 12_000).reduce((batch, row) => batch.del(Cf.Default, rawKey(row)), rawPuts(ends)),
  }
  for (const [kind, batch] of Object.entries(deletes)) {
    await t.test(`under ${kind} give their space back after a restart`, async t => {
      const shaped = withRawRows(t)
      const before = shaped.diskBytes
      await shaped.store(batch())
      await shaped.restart()
      await shaped.reclaim(600_000)
      t.equal(shaped.count(Cf.Default), rowCount - 4_000)
      atMost(t, shaped.diskBytes, before * 0.81, 'on disk')
      atMost(t, shaped.bytes.compactionWritten, 12 * fileBytes, 'written')
    })
  }

  await t.test('stay readable at an older snapshot, and rows written later stay', async t => {
    const shaped = withRawRows(t)
    const snapshot = shaped.engine.snapshot()
    await shaped.store(deleteRaw(new BatchWriter(), 8_000, 12_000))
    await shaped.store(rawPuts(rowsIn(9_000, 10_000)))
    const before = shaped.diskBytes
    await shaped.reclaim(600_000)
    const everything = { cf: Cf.Default, start: emptyBytes, end: emptyBytes, rowsMax: 1e6, bytesMax: 1e9 }
    t.equal(snapshot.scan(everything).rows.length, rowCount)
    snapshot.release()
    await shaped.reclaim(0)
    t.equal(shaped.count(Cf.Default), rowCount - 3_000)
    atMost(t, shaped.diskBytes, before * 0.85, 'on disk')
  })
})
