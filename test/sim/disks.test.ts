// The simulator's disks fail as real ones do: what is damaged cannot be read, and nothing else is touched.
import t from 'tap'
import { emptyBytes, fromUtf8, utf8 } from '../../src/common/encoding/bytes.js'
import { PackedKeys } from '../../src/common/encoding/packed-keys.js'
import { regionId } from '../../src/common/ids.js'
import { Cf, type ReadDone } from '../../src/engine/api.js'
import { BatchWriter } from '../../src/engine/batch-writer.js'
import { MemEngine } from '../../src/engine/mem-engine.js'
import { entry } from '../../src/raft/message.js'
import { EntryType } from '../../src/raft/types.js'
import { DiskFaults, type DiskScene } from '../../src/sim/cluster/faults/disk-faults.js'
import { OracleFailure } from '../../src/sim/failure.js'
import { SimRandom } from '../../src/sim/random.js'
import { Rot, rottenEngine } from '../../src/sim/rot.js'
import { SimDisk } from '../../src/sim/sim-disk.js'

const all = { cf: Cf.Default, start: emptyBytes, end: emptyBytes, rowsMax: 10, bytesMax: 1_000 }

/** An engine with one row, which is rotten, and whoever waits for a read. */
function rottenRow(): {
  readonly inner: MemEngine
  readonly rot: Rot
  readonly engine: ReturnType<typeof rottenEngine>
  run(): void
} {
  const runs: (() => void)[] = []
  const inner = new MemEngine({
    defer: run => {
      runs.push(run)
    },
  })
  inner.write(new BatchWriter().put(Cf.Default, utf8('b'), utf8('1')).finish())
  const rot = new Rot(inner)
  const random = new SimRandom(1, 'rot')
  // Which family is hit is drawn; the others are empty.
  while (!rot.isThere) rot.spoil(random)
  return {
    inner,
    rot,
    engine: rottenEngine(inner, rot, () => false),
    run: () => {
      for (const one of runs.splice(0)) one()
    },
  }
}

t.test('no kind of read returns a damaged row, and the rows around it stay readable', t => {
  const { inner, engine, run } = rottenRow()
  inner.write(new BatchWriter().put(Cf.Default, utf8('a'), utf8('0')).put(Cf.Default, utf8('c'), utf8('2')).finish())
  const damaged = { name: 'StorageError', code: 'corruption' }
  for (const reader of [engine, engine.snapshot()]) {
    t.throws(() => reader.get(Cf.Default, utf8('b')), damaged)
    t.throws(() => reader.multiGet(Cf.Default, [utf8('a'), utf8('b')], 1_000), damaged)
    t.throws(() => reader.scan(all), damaged)
    t.equal(reader.tryGet(Cf.Default, utf8('b')), 'cold')
    t.equal(reader.tryMultiGet(Cf.Default, PackedKeys.of([utf8('b')]), 1_000), 'cold')
    t.equal(reader.tryScan(all), 'cold')
    const reported: unknown[] = []
    const done: ReadDone<unknown> = found => {
      reported.push(found)
    }
    reader.getLater(Cf.Default, utf8('b'), 10, done)
    reader.multiGetLater(Cf.Default, PackedKeys.of([utf8('b')]), 1_000, done)
    reader.scanLater(all, done)
    run()
    t.match(
      reported,
      Array.from({ length: 3 }, () => ({ ok: false, error: damaged })),
    )
    t.equal(fromUtf8(reader.get(Cf.Default, utf8('c'))!), '2')
    t.equal(reader.scan({ ...all, end: utf8('b') }).rows.length, 1)
  }
  t.end()
})

t.test('a damaged file is reported once per incarnation; new writes go to other files', t => {
  const { inner, rot, engine } = rottenRow()
  t.throws(() => engine.get(Cf.Default, utf8('b')))
  t.match(engine.damages(), [{ cf: Cf.Default, smallest: utf8('b'), largest: utf8('b') }])
  t.same(engine.damages(), [])
  inner.crash()
  const next = rottenEngine(inner, rot, () => true)
  t.throws(() => next.get(Cf.Default, utf8('b')), 'it was on the disk, and is as damaged as before')
  t.equal(next.damages().length, 1)
  t.equal(next.stats().isOutOfSpace, true)
  next.write(new BatchWriter().put(Cf.Default, utf8('b'), utf8('3')).finish())
  t.equal(fromUtf8(next.get(Cf.Default, utf8('b'))!), '3')
  t.end()
})

t.test('files are dropped only when no region has rows in them', t => {
  const { inner, rot, engine } = rottenRow()
  t.throws(() => {
    engine.dropDamagedLater(Cf.Default, utf8('b'), utf8('b'), () => {})
  }, OracleFailure)
  inner.write(new BatchWriter().del(Cf.Default, utf8('b')).finish())
  engine.dropDamagedLater(Cf.Default, utf8('b'), utf8('b'), () => {})
  t.equal(rot.isThere, false)
  t.end()
})

t.test('a follower must refuse entries once its poll has found the disk nearly full', t => {
  const random = new SimRandom(1, 'disk')
  const disk = new SimDisk('store-1', random)
  const storeHosts = [{ disk, store: { peers: () => [{ role: 'follower' }] } }]
  const entries = [entry({ term: 1, index: 1 }, EntryType.Normal, utf8('a'))]
  const appendAt = (now: number) => (): void => {
    const scene = { plan: { store: { reserveDiskBytes: 100 } }, scheduler: { now }, storeHosts }
    new DiskFaults(scene as unknown as DiskScene, random).onLog(disk, [
      { kind: 'entries', regionId: regionId(1), entries },
    ])
  }
  const violation = { message: /takes no entries of others/ }
  disk.space(0)
  disk.fill(10, 0)
  t.equal(disk.space(100, true).availableBytes, 10)
  t.doesNotThrow(appendAt(900), 'a measurement for a snapshot is not a poll')
  disk.space(1_000)
  t.throws(appendAt(1_200), violation)
  disk.free()
  disk.space(1_300, true)
  t.throws(appendAt(1_400), violation, 'nor does it end the refusal')
  disk.space(2_000)
  t.doesNotThrow(appendAt(2_300))
  t.end()
})
