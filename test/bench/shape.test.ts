// The parts of `karst bench shape` that need no cluster. shape.long.test.ts runs the command.
import { linkSync, mkdirSync, mkdtempSync, readdirSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import t, { type Test } from 'tap'
import { missesOf, type Cost, type RowResult, type Run } from '../../bench/shape/bounds.js'
import { dataOf, keyOf, regionRows, Rows, rowBytes } from '../../bench/shape/data.js'
import { FolderMonitor } from '../../bench/shape/folder-monitor.js'
import { loadLevels } from '../../bench/shape/load.js'
import { tablesOf } from '../../bench/shape/manifest.js'
import { sectionOf } from '../../bench/shape/report.js'
import type { RowName } from '../../bench/shape/rows.js'
import { regionBytes, scale } from '../../bench/shape/scale.js'
import type { Ts } from '../../src/common/ids.js'
import { Cf } from '../../src/engine/api.js'
import { BatchWriter } from '../../src/engine/batch-writer.js'
import { openStoreOnDisk } from '../../src/datadir/storage.js'
import { patienceMs, waitFor } from '../../src/verify/waiting.js'

const mib = 2 ** 20

function folder(t: Test): string {
  const path = mkdtempSync(join(tmpdir(), 'karst-shape-test-'))
  t.teardown(() => rmSync(path, { recursive: true, force: true }))
  return path
}

function run(regions: number, cost: Partial<Cost>): Run {
  const shape = {
    bytes: regions * regionBytes,
    files: 4 * regions,
    levels: 4,
    regions,
    levelFiles: { write: [], default: [] },
  }
  const bytes = { readBytes: 0, tableReadBytes: 0, writtenBytes: 0, compactedBytes: 0, extraDiskBytes: 0 }
  return { shape, cost: { ...bytes, tablesWritten: 0, cpuSeconds: 1, stallMs: 0, seconds: 1, ...cost } }
}

const row = (name: RowName, tenth: Partial<Cost>, full: Partial<Cost>): RowResult => ({
  name,
  tenth: run(400, tenth),
  full: run(4_000, full),
})

t.test('bytes written and extra disk may double, or stay below ten regions', async t => {
  for (const field of ['writtenBytes', 'extraDiskBytes'] as const) {
    const misses = (before: number, after: number): string[] =>
      missesOf(row('gc', { [field]: before }, { [field]: after }))
    t.same(misses(20 * mib, 40 * mib), [], field)
    t.match(misses(20 * mib, 40 * mib + 1), [/grew from 20.00 to 40.00 MiB/], field)
    t.same(misses(0, 10 * regionBytes - 1), [], field)
    t.equal(misses(0, 10 * regionBytes).length, 1, field)
  }
})

t.test('CPU time may grow as the regions and files do', async t => {
  t.same(missesOf(row('restart', { cpuSeconds: 1 }, { cpuSeconds: 10 })), [])
  t.match(missesOf(row('restart', { cpuSeconds: 1 }, { cpuSeconds: 10.1 })), [/CPU time grew from 1.00 to 10.10 s/])
})

t.test('only the idle minute may write no table, at either size', async t => {
  t.match(missesOf(row('idle', { tablesWritten: 1 }, {})), [/wrote tables at a tenth/])
  t.match(missesOf(row('idle', {}, { tablesWritten: 1 })), [/wrote tables at full size/])
  t.same(missesOf(row('drop', { tablesWritten: 1 }, { tablesWritten: 1 })), [])
})

t.test('the table marks rows that miss or are invalid, and says why', async t => {
  const invalid = { shape: run(4_000, {}).shape, invalid: 'timed out waiting until the space is freed' }
  const { rows, notes } = sectionOf([
    row('import', {}, {}),
    row('gc', { writtenBytes: 16 * mib }, { writtenBytes: 160 * mib }),
    { ...row('drop', {}, {}), full: invalid },
  ])
  t.same(
    rows.map(cells => [cells[0], cells[2], cells.at(-1)]),
    [
      ['import', '0.00 → 0.00', 'met'],
      ['gc', '16.00 → 160', 'MISSED'],
      ['drop', '0.00 → -', 'INVALID'],
    ],
  )
  t.ok(notes.includes('drop: invalid at full size: timed out waiting until the space is freed.'))
})

t.test('2 GiB have the regions and levels of 1 TiB', async t => {
  const { txn, raw } = dataOf(2_048, 1)
  t.equal((txn.count + raw.count) * rowBytes * scale, 2 ** 40)
  t.equal(txn.regions + raw.regions, 2 ** 40 / (256 * mib))
  t.same([txn.levels, raw.levels], [5, 5])
  t.equal(raw.boundaries(2).at(-1), keyOf(raw.count - regionRows))
})

t.test('the loader fills each level, and the MANIFEST shows it', async t => {
  const path = folder(t)
  const data = { txn: new Rows('txn', 6, 1), raw: new Rows('raw', 1, 1) }
  for (const levels of ['lowest', 'upper'] as const)
    await loadLevels({ path, data, levels, commitTs: (1n << 40n) as Ts, signal: new AbortController().signal })
  const tables = tablesOf(path)
  t.equal(tables.length, readdirSync(path).filter(name => name.endsWith('.sst')).length)
  const written = tables.filter(({ family }) => family === Cf.Write)
  t.same([...new Set(written.map(({ level }) => level))].sort(), [4, 5, 6])
  t.ok(written.length >= (6 * regionBytes * scale) / (80 * mib), `${written.length} files`)
  t.ok(written.reduce((sum, { bytes }) => sum + bytes, 0) >= 6 * regionBytes)
})

t.test("the scale reaches a store's memtables", async t => {
  const sizes = { memtableBytes: 32 * mib, blockCacheBytes: 8 * mib, backgroundJobs: 2, scale }
  const storage = await openStoreOnDisk(folder(t), sizes, error => t.error(error))
  for (let at = 0; at < 128; at++) {
    const writer = new BatchWriter()
    writer.put(Cf.Default, Buffer.from(keyOf(at)), new Uint8Array(1_024))
    storage.engine.write(writer.finish())
  }
  await waitFor('a flush', patienceMs, () => storage.engine.stats().tableBytes!.flushed > 0 || undefined)
  await storage.close()
  t.pass('128 KiB filled a memtable')
})

t.test('the folder monitor keeps the peak, and counts a linked file once', async t => {
  const db = join(folder(t), 'db')
  mkdirSync(db)
  writeFileSync(join(db, '1.sst'), Buffer.alloc(100))
  const monitor = new FolderMonitor([db])
  t.teardown(() => monitor.close())
  writeFileSync(join(db, 'staged'), Buffer.alloc(50))
  linkSync(join(db, 'staged'), join(db, '2.sst'))
  await waitFor('the new table', patienceMs, () => monitor.tableBytes === 150 || undefined)
  rmSync(join(db, '1.sst'))
  rmSync(join(db, 'staged'))
  await waitFor('the deletion', patienceMs, () => monitor.tableBytes === 50 || undefined)
  t.same([monitor.bytes, monitor.peakBytes, monitor.tablesCreated], [50, 150, 2])
  writeFileSync(join(db, 'MANIFEST-000007'), Buffer.alloc(30))
  monitor.rescan()
  rmSync(join(db, 'MANIFEST-000007'))
  monitor.rescan()
  t.same([monitor.bytes, monitor.metadataWrittenBytes], [50, 30])
})
