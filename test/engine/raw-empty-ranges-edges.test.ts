// Raw empty ranges against chains of versions, writes in flight and blocks that are in no cache.
import t, { type Test } from 'tap'
import { Cf, type EngineReader, type EngineSnapshot, type ScanOptions, type ScanPage } from '../../src/engine/api.js'
import { BatchWriter } from '../../src/engine/batch-writer.js'
import { openRocksEngine, type RocksEngine } from '../../src/engine/rocks-engine.js'
import { fixedKnobs } from '../knobs.js'
import { seededRandom } from '../raft/random.js'
import { awaited, flushed, key, submitted, temporaryFolder, text, withoutPageCache } from './helpers.js'

function open(t: Test, knobs: Parameters<typeof fixedKnobs>[0] = {}): RocksEngine {
  const folder = temporaryFolder()
  const engine = openRocksEngine({ path: folder.path, memtableBytes: 256 << 20, knobs: fixedKnobs(knobs) })
  t.teardown(async () => {
    await engine.close()
    folder.remove()
  })
  return engine
}

const keyOf = (id: number): Uint8Array => key(`q${String(id).padStart(7, '0')}`)
const queue: ScanOptions = {
  cf: Cf.Default,
  start: key('q'),
  end: key('r'),
  rowsMax: 1_024,
  bytesMax: 1 << 20,
  usesEmptyRanges: true,
}
const keysOf = ({ rows }: ScanPage): string => rows.map(row => text(row.key)).join()
const later = (reader: EngineReader, options: ScanOptions): Promise<ScanPage> =>
  awaited<ScanPage>(done => reader.scanLater(options, done))

function remove(engine: RocksEngine, from: number, to: number): void {
  const batch = new BatchWriter()
  for (let id = from; id < to; id++) batch.del(Cf.Default, keyOf(id))
  engine.write(batch.finish())
}

void t.test('scans progress through long chains of versions, and lose no row', async t => {
  for (let seed = 1; seed <= 12; seed++) {
    const random = seededRandom(seed)
    const engine = open(t, { 'engine.empty-ranges.pause-steps': 32 })
    const snapshots: EngineSnapshot[] = []
    for (let round = 0; round < 6; round++) {
      const batch = new BatchWriter()
      for (let id = 0; id < 80; id++) {
        if (random.below(3) === 0) continue
        for (let left = [0, 7, 8, 9, 40][random.below(5)]!; left > 0; left--) batch.put(Cf.Default, keyOf(id), key('v'))
        if (random.below(5) > 0) batch.del(Cf.Default, keyOf(id))
      }
      engine.write(batch.finish())
      snapshots.push(engine.snapshot())
      if (random.below(3) === 0) await flushed(engine)
      for (let scan = 0; scan < 40; scan++) {
        const reader = snapshots[random.below(snapshots.length)]!
        const start = keyOf(random.below(40))
        const end = keyOf(40 + random.below(41))
        const options = { ...queue, start, end, reverse: random.below(2) === 0 }
        const hot = reader.tryScan(options)
        const expected = keysOf(reader.scan(options))
        const cold = await later(reader, options)
        if (cold.more || keysOf(cold) !== expected || (hot !== 'cold' && keysOf(hot) !== expected))
          throw new Error(`the rows differ: seed ${seed}, round ${round}, scan ${scan}`)
      }
    }
    for (const snapshot of snapshots) snapshot.release()
    t.ok(engine.stats().emptyRanges!.jumps > 0)
  }
})

void t.test('a put that is in flight when the journal starts is visible', async t => {
  const engine = open(t, { 'engine.empty-ranges.journal-bytes': 1_024, 'engine.write.inline-bytes': 0 })
  remove(engine, 0, 600)
  let races = 0
  for (let round = 0; round < 20; round++) {
    // With no range left, these puts stop the journal.
    const stop = new BatchWriter().deleteRange(Cf.Lock, key('q'), key('r'))
    engine.write(stop.finish())
    for (let at = 0; at < 100; at++) engine.write(new BatchWriter().put(Cf.Default, key(`a${at}`), key('v')).finish())
    // The deletes keep the write in flight, and do not enter the journal.
    const batch = new BatchWriter().put(Cf.Default, keyOf(100), key('v'))
    for (let at = 0; at < 20_000; at++) batch.del(Cf.Default, key(`b${at}`))
    const written = submitted(engine, batch.finish())
    await new Promise(resolve => setTimeout(resolve, 3))
    const during = engine.tryScan(queue)
    if (during !== 'cold' && during.rows.length === 0) races++
    await written
    t.equal(keysOf(await later(engine, queue)), text(keyOf(100)))
    remove(engine, 100, 101)
  }
  t.ok(races > 0, `${races} scans preceded their put`)
})

void t.test('a scan that misses the cache remembers no row as deleted', async t => {
  const folder = temporaryFolder()
  const options = { path: folder.path, memtableBytes: 64 << 20, knobs: withoutPageCache }
  const first = openRocksEngine(options)
  first.write(new BatchWriter().put(Cf.Default, keyOf(1_000), key('v')).finish())
  await flushed(first)
  await first.close()
  for (const reverse of [false, true]) {
    const engine = openRocksEngine(options)
    remove(engine, 0, 1_000)
    remove(engine, 1_001, 2_000)
    t.equal(engine.tryScan({ ...queue, reverse }), 'cold')
    t.equal(keysOf(await later(engine, { ...queue, reverse })), text(keyOf(1_000)))
    await engine.close()
  }
  folder.remove()
})

void t.test('a scan through many long runs stays off the event loop, also once they are known', async t => {
  const engine = open(t)
  const runLength = 4_500
  for (let row = 0; row < 100; row++) {
    remove(engine, row * runLength, (row + 1) * runLength - 1)
    engine.write(new BatchWriter().put(Cf.Default, keyOf((row + 1) * runLength - 1), key('v')).finish())
  }
  t.equal(engine.tryScan({ ...queue, usesEmptyRanges: false }), 'cold')
  while ((await later(engine, queue)).more);
  const before = engine.stats().scanSteps!
  engine.tryScan(queue)
  const steps = engine.stats().scanSteps! - before
  t.ok(steps <= 2 * 4_096, `${steps} steps on the event loop`)
})

void t.test('the journal does not stop while a range is remembered', async t => {
  const engine = open(t, { 'engine.empty-ranges.journal-bytes': 1_024 })
  remove(engine, 0, 600)
  await later(engine, queue)
  t.ok(engine.stats().emptyRanges!.count > 0)
  for (let at = 0; at < 100; at++) engine.write(new BatchWriter().put(Cf.Default, key(`a${at}`), key('v')).finish())
  engine.write(new BatchWriter().put(Cf.Default, keyOf(100), key('v')).finish())
  // A long run elsewhere would start a stopped journal again.
  remove(engine, 1_000, 1_600)
  await later(engine, { ...queue, start: keyOf(1_000) })
  t.equal(keysOf(await later(engine, queue)), text(keyOf(100)))
})

void t.test('a reverse scan passes the versions of a key and of its immediate successor', async t => {
  const engine = open(t, { 'engine.empty-ranges.pause-steps': 32 })
  const overwrite = (): void => {
    const batch = new BatchWriter()
    for (const name of ['qa', 'qa\0']) {
      for (let version = 0; version < 20; version++) batch.put(Cf.Default, key(name), key('v'))
      batch.del(Cf.Default, key(name))
    }
    engine.write(batch.finish())
  }
  engine.write(new BatchWriter().put(Cf.Default, key('q0'), key('v')).finish())
  overwrite()
  const snapshot = engine.snapshot()
  overwrite()
  t.equal(keysOf(await later(snapshot, { ...queue, reverse: true })), 'q0')
  snapshot.release()
})
