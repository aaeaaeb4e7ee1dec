// A scan that parses table files itself (native/mvcc/direct_rows.h) returns what RocksDB's iterator returns.
import { readdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import t, { type Test } from 'tap'
import { emptyBytes } from '../../../src/common/encoding/bytes.js'
import { encodeBytes } from '../../../src/common/encoding/memcomparable.js'
import type { Random } from '../../../src/common/env.js'
import { ts } from '../../../src/common/ids.js'
import type { KeyRange } from '../../../src/common/keys/key-range.js'
import type { Knobs } from '../../../src/common/knobs.js'
import { mustLoadConfig } from '../../../src/config/load.js'
import { storeSchema, storeSettings } from '../../../src/config/store-schema.js'
import { normalizeRanges } from '../../../src/coprocessor/scan/ranges.js'
import { BlockedError } from '../../../src/coprocessor/scan/row-source.js'
import { bytesOf } from '../../../src/coprocessor/types/values.js'
import { Cf } from '../../../src/engine/api.js'
import { BatchWriter } from '../../../src/engine/batch-writer.js'
import { engineKnobs } from '../../../src/engine/engine-knobs.js'
import { tableReads, type RocksEngineOptions } from '../../../src/engine/rocks-engine.js'
import { compressions } from '../../../src/engine/table-layout.js'
import { versionKey } from '../../../src/mvcc/keys.js'
import { unknownChange } from '../../../src/mvcc/last-change.js'
import type { ReadAt } from '../../../src/mvcc/read.js'
import { scanKeys } from '../../../src/mvcc/reader.js'
import { describeKeyError } from '../../../src/mvcc/text.js'
import { encodeWrite, newRollback, newWrite, WriteType } from '../../../src/mvcc/write.js'
import { waitFor } from '../../../src/verify/waiting.js'
import { flushed, ingested, nextTurn } from '../../engine/helpers.js'
import { testRing } from '../../engine/test-keys.js'
import { rounds } from '../../long.js'
import { randomHistory, randomReadAt, recordsOf, type HistoryRecord } from '../../mvcc/random-mvcc.js'
import { seededRandom } from '../../raft/random.js'
import { seed } from '../../seed.js'
import { rowKey, rowV2 } from '../tidb-rows.js'
import { latest, ScanBed, type Scanned, type ScanOptions, type Snapshot } from './kit.js'

const rowCount = 600
/** A length from 128 takes two bytes in a table's entry. */
const keyOf = (row: number): Uint8Array =>
  Buffer.from(`k${String(row).padStart(4, '0')}${'-'.repeat(row % 50 === 7 ? 140 : row % 10 === 3 ? 50 : 0)}`)
const engineKeyOf = (row: number): Uint8Array => encodeBytes(keyOf(row))
const rangeOf = (start: number, end: number): KeyRange => ({ start: engineKeyOf(start), end: engineKeyOf(end) })
const rowsIn = (start: number, end: number): number[] => Array.from({ length: end - start }, (_, at) => start + at)
const everything = [rangeOf(0, rowCount)]

const putOf = (row: number, value: string, commitTs = 2n): HistoryRecord => ({
  cf: Cf.Write,
  key: versionKey(engineKeyOf(row), ts(commitTs)),
  value: encodeWrite(newWrite(WriteType.Put, ts(commitTs - 1n), Buffer.from(value), unknownChange, 0n)),
})

/** It has the key of a put, which must then stay hidden. */
const rollbackOf = (row: number, commitTs = 2n): HistoryRecord => ({
  ...putOf(row, '', commitTs),
  value: encodeWrite(newRollback(ts(commitTs), false)),
})

/** In the order that an ingest needs. */
function batchOf(records: readonly HistoryRecord[]): Uint8Array {
  const batch = new BatchWriter()
  const sorted = records.toSorted((left, right) => left.cf - right.cf || Buffer.compare(left.key, right.key))
  for (const { cf, key, value } of sorted) batch.put(cf, key, value)
  return batch.finish()
}

/**
 * With these at their least, a small ingest is a file, a short deleted range is a range tombstone, an index has many
 * partitions, and a scan always lists the files.
 */
const least = [
  engineKnobs.listingPauseMicros,
  engineKnobs.stagedBatchBytes,
  engineKnobs.smallIngestBytes,
  engineKnobs.pointDeletesMax,
  engineKnobs.partitionBytes,
]
const blocksOf = (blockBytes: number): Knobs => ({
  of: knob => (knob === engineKnobs.blockBytes ? blockBytes : least.includes(knob) ? knob.least : knob.usual),
})

async function compacted({ engine }: ScanBed, range: KeyRange = { start: emptyBytes, end: emptyBytes }): Promise<void> {
  engine.compact(Cf.Write, range.start, range.end)
  await waitFor('the compaction', 60_000, () => engine.stats().isCompacting === false || undefined)
}

/** Reads through RocksDB's iterator. It drops a page's rows at a conflict, so its pages have one row. */
function reference(snapshot: Snapshot, ranges: readonly KeyRange[], at: ReadAt, isReverse = false): string[] {
  const lines: string[] = []
  const limits = { rowsMax: 1, bytesMax: 1, keysMax: 1_000, keysOnly: false, sampleStep: 0 }
  for (let range of isReverse ? ranges.toReversed() : ranges) {
    for (;;) {
      const {
        rows: [row],
        resume,
        error = row?.error,
      } = scanKeys(snapshot, { ...at, ...range, ...limits, kind: 'scan', isReverse })
      if (error !== undefined) return [...lines, describeKeyError(error)]
      if (row !== undefined) lines.push(`${bytesOf(row.key)},${bytesOf(row.value)}`)
      if (resume === undefined) break
      range = { ...range, [isReverse ? 'end' : 'start']: resume }
    }
  }
  return lines
}

function linesOf({ rows, thrown }: Scanned): string[] {
  if (thrown !== undefined && !(thrown instanceof BlockedError)) throw thrown as Error
  return [...rows.map(String), ...(thrown === undefined ? [] : [describeKeyError(thrown.keyError)])]
}

/** All batches but the first may be direct. */
const scan = (bed: ScanBed, options: Partial<ScanOptions> = {}): Promise<Scanned> =>
  bed.scan({ kind: 'pairs' }, { ranges: everything, stepsMax: 20, ...options })

/** One change of the engine. Some leave a flush or a compaction running. */
async function change(bed: ScanBed, random: Random, name: string): Promise<void> {
  const { engine } = bed
  const first = random.below(rowCount)
  const end = Math.min(rowCount, first + 1 + random.below([3, 30, rowCount][random.below(3)]!))
  const spacing = [1, 7, 40][random.below(3)]!
  const rows = rowsIn(first, end).filter(row => (row - first) % spacing === 0)
  const commitTs = BigInt(2 + 2 * random.below(25))
  const puts = rows.map(row =>
    random.below(4) === 0
      ? rollbackOf(row, commitTs)
      : putOf(row, name.padEnd(random.below(4) === 0 ? 200 : 0), commitTs),
  )
  const range = rangeOf(first, Math.min(end, first + 40))
  const batch = new BatchWriter()
  const kind = random.below(16)
  if (kind < 4) engine.write(batchOf(puts))
  else if (kind < 6) await ingested(engine, [batchOf(puts)])
  else if (kind < 8) {
    const records = recordsOf(rows.slice(0, 4).map(row => randomHistory(random, keyOf(row))))
    engine.write(batchOf(records.filter(({ cf }) => cf !== Cf.Lock || random.below(8) === 0)))
  } else if (kind < 10) {
    for (const row of rows) batch.del(Cf.Write, putOf(row, '').key).del(Cf.Lock, engineKeyOf(row))
    engine.write(batch.finish())
  } else if (kind === 10) engine.write(batch.deleteRange(Cf.Write, range.start, range.end).finish())
  else if (kind < 13) await flushed(engine)
  else if (kind === 13) engine.flush(() => undefined)
  else if (kind === 14) await compacted(bed, random.below(2) === 0 ? range : undefined)
  else engine.compact(Cf.Write, range.start, range.end)
}

void t.test('random writes, tombstones, ingests, flushes and compactions, read at old and new snapshots', async t => {
  const random = seededRandom(seed)
  const differences: unknown[] = []
  let versions = 0
  let directMoves = 0
  for (let round = 0; round < rounds(3, 300) && differences.length === 0; round++) {
    const write = compressions[round % compressions.length]!
    const bed = new ScanBed({
      knobs: blocksOf([64, 300, 1_024][random.below(3)]!),
      scale: [1, 1_024, 4_096][random.below(3)]!,
      blockCacheBytes: [1 << 16, 1 << 24][random.below(2)]!,
      compression: { default: write, write },
    })
    bed.engine.write(batchOf(rowsIn(0, rowCount).map(row => putOf(row, 'first'))))
    await compacted(bed)
    const snapshots = [bed.engine.snapshot()]
    for (let step = 0; step < 30; step++) {
      await change(bed, random, `step ${step}`)
      snapshots.push(bed.engine.snapshot())
      if (snapshots.length > 3) snapshots.splice(random.below(3), 1)[0]!.release()
      const starts = Array.from({ length: 1 + random.below(3) }, () => random.below(rowCount))
      const { ranges } = normalizeRanges(starts.map(start => rangeOf(start, start + random.below(rowCount / 2))))
      const at = random.below(2) === 0 ? latest : { ...randomReadAt(random, []), needCommitTs: false }
      for (const snapshot of [snapshots.at(-1)!, snapshots[random.below(snapshots.length - 1)]!]) {
        const stepsMax = [3, 12, 60][random.below(3)]!
        const scanned = await scan(bed, { ranges, snapshot, stepsMax, at: { ...at, isOnce: random.below(4) === 0 } })
        const found = linesOf(scanned)
        const expected = reference(snapshot, ranges, at)
        const line = [...expected, undefined].findIndex((one, index) => one !== found[index])
        if (line >= 0) differences.push({ round, step, found: found[line], expected: expected[line] })
        versions += scanned.source.statistics.versions
        directMoves += scanned.directMoves
      }
    }
    for (const snapshot of snapshots) snapshot.release()
    await bed.close()
  }
  t.same(differences, [])
  t.ok(directMoves > versions / 10, `${directMoves} direct moves for ${versions} versions`)
})

/** All rows are in one file of the last level. */
async function loaded(t: Test, options: Omit<RocksEngineOptions, 'path'> = {}): Promise<ScanBed> {
  const bed = new ScanBed({ knobs: blocksOf(512), fillsCacheOnFlush: false, ...options })
  t.teardown(() => bed.close())
  bed.engine.write(batchOf(rowsIn(0, rowCount).map(row => putOf(row, 'first'))))
  await compacted(bed)
  return bed
}

/** @returns the share of the rows that were read directly */
async function check(t: Test, bed: ScanBed, what: string, older?: Snapshot): Promise<number> {
  const snapshot = older ?? bed.engine.snapshot()
  const scanned = await scan(bed, { snapshot })
  t.same(linesOf(scanned), reference(snapshot, everything, latest), what)
  if (older === undefined) snapshot.release()
  return scanned.directMoves / rowCount
}

void t.test('every compression and an encrypted file are read directly', async t => {
  for (const write of compressions)
    t.ok((await check(t, await loaded(t, { compression: { default: write, write } }), write)) > 0.9)
  t.ok((await check(t, await loaded(t, { keys: testRing(3) }), 'encrypted')) > 0.9)
})

const some = [100, 101, 333]
const everyFifth = rowsIn(0, rowCount).filter(row => row % 5 === 0)
const deletionOf = (rows: readonly number[]): Uint8Array =>
  rows.reduce((batch, row) => batch.del(Cf.Write, putOf(row, '').key), new BatchWriter()).finish()

/** Each has the least share of the rows that is still read directly. */
const changes: Record<string, readonly [batch: Uint8Array, share: number]> = {
  'newer versions': [batchOf(everyFifth.map(row => putOf(row, 'newer', 4n))), 0.9],
  'overwritten records': [batchOf([putOf(50, 'again'), ...some.map(row => rollbackOf(row))]), 0.4],
  'point tombstones': [deletionOf(some), 0.4],
  'more point tombstones than a memtable lists': [deletionOf([...rowsIn(1_000, 6_000), ...some]), 0],
  'a range tombstone': [new BatchWriter().deleteRange(Cf.Write, engineKeyOf(100), engineKeyOf(200)).finish(), 0],
}

for (const [name, [batch, share]] of Object.entries(changes)) {
  void t.test(`${name}, in the memtable, in level 0, and in the same file as the older rows`, async t => {
    const bed = await loaded(t)
    const before = bed.engine.snapshot()
    bed.engine.write(batch)
    for (const [place, move] of [
      ['memtable', () => Promise.resolve()],
      ['level 0', () => flushed(bed.engine)],
      ['last level', () => compacted(bed)],
    ] as const) {
      await move()
      const direct = await check(t, bed, place)
      if (share > 0 && place !== 'last level') t.ok(direct >= share, `${direct} of the rows were read directly`)
      await check(t, bed, `${place}, at the earlier snapshot`, before)
    }
    before.release()
  })
}

void t.test('a range tombstone in a memtable that is being flushed', async t => {
  const bed = await loaded(t, { memtableBytes: 1 << 27 })
  const { engine } = bed
  // The families are flushed together, so these values delay the end of the flush.
  const batch = new BatchWriter().deleteRange(Cf.Write, engineKeyOf(100), engineKeyOf(200))
  for (const row of rowsIn(0, 256)) batch.put(Cf.Default, engineKeyOf(row), new Uint8Array(1 << 16))
  engine.write(batch.finish())
  const counts: number[] = []
  const flush = { isDone: false }
  engine.flush(() => (flush.isDone = true))
  while (!flush.isDone) {
    counts.push(linesOf(await scan(bed)).length)
    await nextTurn()
  }
  t.same(new Set(counts), new Set([rowCount - 100]))
})

void t.test('the entries of one record fill several blocks', async t => {
  const bed = await loaded(t)
  // So many newer versions make the scan seek to the record at its own timestamp.
  bed.engine.write(batchOf(some.flatMap(row => rowsIn(1, 12).map(at => putOf(row, 'later', latest.ts + BigInt(at))))))
  const snapshots = rowsIn(0, 80).map(round => {
    bed.engine.write(batchOf(some.map(row => putOf(row, `round ${round}`.padEnd(100), latest.ts))))
    return bed.engine.snapshot()
  })
  for (const move of [() => flushed(bed.engine), () => compacted(bed)]) {
    await move()
    for (const round of [0, 30, 78, 79]) await check(t, bed, `round ${round}`, snapshots[round])
  }
  for (const snapshot of snapshots) snapshot.release()
})

void t.test('a record that was overwritten within one file', async t => {
  const bed = await loaded(t)
  bed.engine.write(batchOf(everyFifth.map(row => putOf(row, 'older', 4n))))
  const between = bed.engine.snapshot()
  bed.engine.write(batchOf(everyFifth.filter(row => row % 3 > 0).map(row => rollbackOf(row, 4n))))
  await flushed(bed.engine)
  t.ok((await check(t, bed, 'after both')) > 0.9)
  t.ok((await check(t, bed, 'between them', between)) > 0.9)
  between.release()
})

void t.test('an earlier snapshot does not see an ingested file', async t => {
  const bed = await loaded(t)
  const before = bed.engine.snapshot()
  await ingested(bed.engine, [batchOf(everyFifth.map(row => putOf(row, 'ingested', 4n)))])
  t.ok(bed.engine.stats().tableBytes!.ingested > 0)
  await check(t, bed, 'before', before)
  t.ok((await check(t, bed, 'after')) > 0.9)
  before.release()
})

void t.test('after a recent listing, a scan leaves changed files to RocksDB', async t => {
  const knobs: Knobs = { of: knob => (knob === engineKnobs.listingPauseMicros ? 3_600e6 : blocksOf(512).of(knob)) }
  const bed = await loaded(t, { knobs })
  bed.engine.write(batchOf(everyFifth.map(row => putOf(row, 'newer', 4n))))
  await flushed(bed.engine)
  const { fileListings } = bed.engine.stats()
  t.equal(await check(t, bed, 'after a flush'), 0)
  t.equal(bed.engine.stats().fileListings, fileListings)
  // An ingest of this share of the files lists them.
  await ingested(bed.engine, [batchOf([putOf(rowCount - 1, 'ingested', 6n)])])
  t.ok((await check(t, bed, 'after the next listing')) > 0.9)
})

void t.test('storage.direct-scans = false leaves all files to RocksDB', async t => {
  const shareWith = async (keys: Record<string, string>): Promise<number> => {
    const { caches } = storeSettings(mustLoadConfig(storeSchema, { flags: {}, keys }))
    return check(t, await loaded(t, { caches }), 'the same rows')
  }
  t.ok((await shareWith({})) > 0.9)
  t.equal(await shareWith({ 'storage.direct-scans': 'false' }), 0)
})

void t.test('a reverse scan and a scan of one batch use RocksDB', async t => {
  const bed = await loaded(t)
  const reverse = {
    kind: 'table',
    descending: true,
    primaryColumnIds: [],
    primaryPrefixColumnIds: [],
    columns: [],
  } as const
  bed.put(rowsIn(0, rowCount).map(row => [rowKey(1, row), rowV2({ 1: row })]))
  await compacted(bed)
  const ranges = [{ start: encodeBytes(rowKey(1, 0)), end: encodeBytes(rowKey(1, rowCount)) }]
  for (const scanned of [await bed.scan(reverse, { ranges, stepsMax: 20 }), await scan(bed, { stepsMax: 4_096 })])
    t.same([scanned.rows.length, scanned.directMoves], [rowCount, 0])
})

void t.test('direct blocks enter the block cache, unless the scan has not_fill_cache', async t => {
  const bed = await loaded(t)
  const readsOf = async (isOnce: boolean): Promise<number> => {
    const before = tableReads().count
    t.equal((await scan(bed, { at: { ...latest, isOnce } })).rows.length, rowCount)
    return tableReads().count - before
  }
  await readsOf(true)
  t.ok((await readsOf(false)) > 20)
  t.equal(await readsOf(false), 0)
})

void t.test('a damaged block fails the scan', async t => {
  const bed = await loaded(t, { compression: { default: 'no', write: 'no' } })
  const paths = readdirSync(bed.engine.path)
    .filter(name => name.endsWith('.sst'))
    .map(name => join(bed.engine.path, name))
  t.equal(paths.length, 1)
  const bytes = readFileSync(paths[0]!)
  bytes.write('F', bytes.indexOf('first', bytes.length / 3))
  writeFileSync(paths[0]!, bytes, { flag: 'r+' })
  const { thrown, directMoves } = await scan(bed)
  t.match(thrown, { code: 'corruption' })
  t.ok(directMoves > 0)
})
