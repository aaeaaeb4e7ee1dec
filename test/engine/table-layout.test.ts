/** What the partitions, the compression and the borders of tables save, counted in bytes. */
import { randomBytes } from 'node:crypto'
import { readdirSync, statSync } from 'node:fs'
import { join } from 'node:path'
import { promisify } from 'node:util'
import t, { type Test } from 'tap'
import { emptyBytes } from '../../src/common/encoding/bytes.js'
import { PackedKeys } from '../../src/common/encoding/packed-keys.js'
import { Cf, type ScanOptions } from '../../src/engine/api.js'
import { BatchWriter } from '../../src/engine/batch-writer.js'
import {
  openRocksEngine,
  tableReads,
  type RocksEngine,
  type RocksEngineOptions,
} from '../../src/engine/rocks-engine.js'
import { baseLevelBytesFor, nextBaseLevelBytes } from '../../src/engine/table-layout.js'
import { versionKey } from '../../src/mvcc/keys.js'
import { estimateSize, type RegionSize } from '../../src/store/context/region-size.js'
import { waitFor } from '../../src/verify/waiting.js'
import { fixedKnobs } from '../knobs.js'
import { seededRandom } from '../raft/random.js'
import { flushed, ingested, key, submitted, temporaryFolder, withoutPageCache } from './helpers.js'
import { at, rawKey, rawPuts, rowKey, rowsIn, ShapedEngine } from './shaped-engine.js'

const kib = 2 ** 10
const mib = 2 ** 20
const gib = 2 ** 30

/** @returns a function that closes the folder's engine, if it is open, and opens it with these options */
function reopener(t: Test): (options?: Omit<RocksEngineOptions, 'path'>) => Promise<RocksEngine> {
  const { path, remove } = temporaryFolder()
  let engine: RocksEngine | undefined
  t.teardown(async () => {
    await engine?.close()
    remove()
  })
  return async options => {
    await engine?.close()
    return (engine = openRocksEngine({ fillsCacheOnFlush: false, ...options, path }))
  }
}

const idle = (engine: RocksEngine): Promise<boolean> =>
  waitFor('the compactions', 120_000, () => engine.stats().isCompacting === false || undefined)

async function compacted(engine: RocksEngine, cf: Cf): Promise<number> {
  engine.compact(cf, emptyBytes, emptyBytes)
  await idle(engine)
  return engine.stats().liveTableBytes!
}

const page = (cf: Cf, start: Uint8Array): ScanOptions => ({ cf, start, end: emptyBytes, rowsMax: 1, bytesMax: 2 * mib })
const commitKey = (row: number): Uint8Array => versionKey(rowKey(row), at(1))

for (const [cf, keyOf] of [
  [Cf.Default, rawKey],
  [Cf.Write, commitKey],
] as const) {
  await t.test(`a lookup in column family ${cf} reads a few blocks, and never for the cache alone`, async t => {
    const rows = 40_000
    const noise = randomBytes(mib)
    const puts = (stride: number): Uint8Array =>
      rowsIn(0, 2 * rows, stride)
        .reduce((batch, row) => batch.put(cf, keyOf(row), noise.subarray(10 * row, 10 * row + 100)), new BatchWriter())
        .finish()
    const reopen = reopener(t)
    let engine = await reopen()
    await ingested(engine, [puts(2)])
    await submitted(engine, puts(20))
    await flushed(engine)
    await idle(engine)
    const { diskBytes } = engine.stats()
    const random = seededRandom(1)
    for (const ratio of [163, 815]) {
      engine = await reopen({ blockCacheBytes: Math.floor(diskBytes / ratio) })
      // The odd rows are absent, as for an insert.
      for (const odd of [0, 1]) {
        const before = tableReads().bytesOnLoop
        const found = rowsIn(0, 100).filter(() => engine.get(cf, keyOf(2 * random.below(rows) + odd)) !== undefined)
        const bytes = (tableReads().bytesOnLoop - before) / 100
        t.equal(found.length, odd === 0 ? 100 : 0)
        t.ok(
          bytes <= (odd === 0 ? 32 : 16) * kib,
          `${bytes} bytes for each ${odd === 0 ? 'row' : 'absent key'} at ${ratio}`,
        )
      }
    }

    engine = await reopen({ knobs: withoutPageCache })
    await idle(engine)
    // This caches the top levels, and the first partitions.
    engine.get(cf, keyOf(2))
    const before = tableReads().countOnLoop
    t.equal(engine.tryGet(cf, keyOf(30_002)), 'cold')
    t.equal(engine.tryMultiGet(cf, PackedKeys.of([keyOf(2), keyOf(50_002)]), mib), 'cold')
    t.equal(engine.tryScan(page(cf, keyOf(70_002))), 'cold')
    t.equal(engine.tryScan({ ...page(cf, emptyBytes), reverse: true }), 'cold')
    t.equal(tableReads().countOnLoop, before)
  })
}

await t.test('the indexes of long keys leave the cache to other rows', async t => {
  const reopen = reopener(t)
  const options = { blockCacheBytes: 256 * kib }
  let engine = await reopen(options)
  const longKey = (row: number): Uint8Array => Buffer.concat([rawKey(row), randomBytes(4 * kib)])
  const puts = (): Uint8Array =>
    rowsIn(0, 600)
      .reduce((batch, row) => batch.put(Cf.Default, longKey(row), emptyBytes), new BatchWriter())
      .finish()
  // The top level of the index in each of these files has twice the size of the cache.
  await ingested(engine, [puts()])
  await submitted(engine, puts())
  await submitted(engine, new BatchWriter().put(Cf.Lock, key('small'), key('row')).finish())
  await flushed(engine)
  for (const isReopened of [false, true]) {
    if (isReopened) engine = await reopen(options)
    // A compaction holds the indexes of its files while it runs.
    await idle(engine)
    t.equal(engine.scan(page(Cf.Default, rawKey(300))).rows.length, 1)
    engine.get(Cf.Lock, key('small'))
    t.same(engine.tryGet(Cf.Lock, key('small')), key('row'))
  }
})

await t.test('a small cache holds a value of 1 MiB', async t => {
  const engine = await reopener(t)({ blockCacheBytes: 16 * mib })
  await ingested(engine, [new BatchWriter().put(Cf.Default, key('large'), randomBytes(mib)).finish()])
  engine.get(Cf.Default, key('large'))
  t.not(engine.tryScan(page(Cf.Default, emptyBytes)), 'cold')
})

await t.test('the last level has the compression of the setting, and a compaction converts its files', async t => {
  const random = seededRandom(1)
  const orders = new BatchWriter()
  let rowBytes = 0
  for (const row of rowsIn(0, 3_000)) {
    const order = {
      id: row,
      customer: random.below(1e6),
      status: ['new', 'paid', 'shipped'][random.below(3)],
      created: new Date(1.8e12 + random.below(1e9)).toISOString(),
      total: random.below(1e5) / 100,
    }
    const value = key(JSON.stringify(order))
    orders.put(Cf.Default, rawKey(row), value)
    rowBytes += rawKey(row).length + value.length
  }
  const reopen = reopener(t)
  await ingested(await reopen({ compression: { default: 'no', write: 'zstd' } }), [orders.finish()])
  const shares: number[] = []
  for (const compression of ['no', 'lz4', 'zstd'] as const) {
    const engine = await reopen(compression === 'zstd' ? {} : { compression: { default: compression, write: 'zstd' } })
    shares.push((await compacted(engine, Cf.Default)) / rowBytes)
    const { compactionWritten } = engine.stats().tableBytes!
    await compacted(engine, Cf.Default)
    t.equal(engine.stats().tableBytes!.compactionWritten, compactionWritten, 'a converted file is not rewritten')
  }
  const [plain = 0, lz4 = 0, zstd = 0] = shares
  t.ok(plain > 0.9 && lz4 < 0.7 * plain && zstd < 0.7 * lz4 && zstd <= 0.45, shares.join(', '))
})

await t.test('scans in both directions pass the borders of partitions', async t => {
  const knobs = fixedKnobs({ 'engine.table.block-bytes': 64, 'engine.table.partition-bytes': 16 })
  const engine = await reopener(t)({ knobs })
  const batch = new BatchWriter()
  for (const row of rowsIn(0, 100))
    for (const ms of [1, 3, 5]) batch.put(Cf.Write, versionKey(rowKey(row), at(ms)), randomBytes(20))
  await submitted(engine, batch.finish())
  await flushed(engine)
  const nearest = (row: number, ms: number, reverse: boolean): Uint8Array | undefined => {
    const from = versionKey(rowKey(row), at(ms))
    const range = reverse ? { start: emptyBytes, end: from } : { start: from, end: emptyBytes }
    return engine.scan({ ...page(Cf.Write, emptyBytes), ...range, reverse }).rows[0]?.key
  }
  // Newer versions sort first.
  const versions = (ms: number): Uint8Array[] => rowsIn(0, 100).map(row => versionKey(rowKey(row), at(ms)))
  for (const [from, reverse, found] of [
    [0, true, 1],
    [2, true, 3],
    [2, false, 1],
    [6, false, 5],
  ] as const) {
    t.same(
      rowsIn(0, 100).map(row => nearest(row, from, reverse)),
      versions(found),
    )
  }
})

/** Writes 2,400 rows of 240 bytes into the last level of an engine whose files have 16 KiB, and are not cut below 8 KiB. */
async function withBorders(t: Test, regionRows: number): Promise<ShapedEngine> {
  const shaped = new ShapedEngine(t)
  shaped.engine.cutFilesAt(PackedKeys.of(rowsIn(0, 2_400, regionRows).map(rawKey)))
  // The same thread runs this after it has taken the borders.
  await ingested(shaped.engine, [])
  for (const first of [0, 1]) {
    const batch = new BatchWriter()
    for (const row of rowsIn(first, 2_400, 2)) batch.put(Cf.Default, rawKey(row), randomBytes(220))
    await submitted(shaped.engine, batch.finish())
  }
  await flushed(shaped.engine)
  // An overlapping file, so that the first one is not merely moved.
  await shaped.store(rawPuts([0, 2_399]))
  await shaped.compact(Cf.Default, emptyBytes, emptyBytes)
  return shaped
}

await t.test('the files of a region hold no rows of its neighbours', async t => {
  const shaped = await withBorders(t, 120)
  const { engine } = shaped
  for (const region of [3, 10, 11])
    await promisify(engine.dropFilesLater.bind(engine))(rawKey(120 * region), rawKey(120 * (region + 1)))
  t.equal(shaped.count(Cf.Default), 2_400 - 3 * 120, 'dropping files removes the whole region')
})

await t.test('small regions share their files', async t => {
  const { path } = (await withBorders(t, 3)).engine
  const sizes = readdirSync(path)
    .filter(name => name.endsWith('.sst'))
    .map(name => statSync(join(path, name), { throwIfNoEntry: false })?.size ?? Infinity)
  t.ok(sizes.length > 40 && sizes.filter(bytes => bytes < 8 * kib).length <= 3, sizes.join())
})

await t.test('the base level follows the memtable, and shrinks with the free space', async t => {
  t.same(
    [4, 32, 128, 4_096].map(size => baseLevelBytesFor(size * mib, 100 * gib) / mib),
    [128, 256, 1_024, 1_024],
  )
  t.same(
    [8, 7.9, 2, 0].map(free => baseLevelBytesFor(128 * mib, free * gib) / mib),
    [1_024, 512, 256, 128],
  )
  t.same(
    [3, 9, 16].map(free => nextBaseLevelBytes(512 * mib, 128 * mib, free * gib) / mib),
    [256, 512, 1_024],
  )
  const engine = await reopener(t)({ scale: 1_024, baseLevelBytes: gib })
  for (const first of [0, 1]) {
    await submitted(engine, rawPuts(rowsIn(first, 1_000, 2)).finish())
    await flushed(engine)
  }
  t.has(engine.stats(), { level0Files: 2, isCompacting: false })
  engine.limitDebt((12 * gib) / 1_024)
  engine.setBaseLevel(gib)
  await waitFor('the compaction of level 0', 120_000, () => engine.stats().level0Files === 0 || undefined)
})

await t.test('a well compressed region counts with half of its rows, also beside a large file in level 0', async t => {
  const engine = await reopener(t)()
  const puts = (rows: readonly number[], value: () => Uint8Array): Uint8Array =>
    rows.reduce((batch, row) => batch.put(Cf.Default, rawKey(row), value()), new BatchWriter()).finish()
  await ingested(engine, [puts(rowsIn(0, 4_000), () => Buffer.concat([randomBytes(100), Buffer.alloc(900)]))])
  await submitted(
    engine,
    puts([0, ...rowsIn(5_000, 9_000)], () => randomBytes(1_000)),
  )
  await flushed(engine)
  const { bytes, countedBytes } = await new Promise<RegionSize>(resolve => {
    estimateSize({ engine, guarded: run => run() }, { startKey: rawKey(0), endKey: rawKey(4_000) }, resolve)
  })
  t.ok(bytes < 1e6 && countedBytes > 1.8e6 && countedBytes < 2.3e6, `${bytes} bytes count as ${countedBytes}`)
})
