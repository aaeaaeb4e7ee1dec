import { randomBytes } from 'node:crypto'
import { promisify } from 'node:util'
import t from 'tap'
import { emptyBytes } from '../../../src/common/encoding/bytes.js'
import type { PackedKeys } from '../../../src/common/encoding/packed-keys.js'
import { Cf, type StageDone } from '../../../src/engine/api.js'
import { BatchWriter } from '../../../src/engine/batch-writer.js'
import { openRocksEngine } from '../../../src/engine/rocks-engine.js'
import { ClearedRanges } from '../../../src/store/gc/cleared-ranges.js'
import { RegionTable } from '../../../src/store/context/region-table.js'
import { waitFor } from '../../../src/verify/waiting.js'
import { flushed, ingested, key, submitted, temporaryFolder } from '../../engine/helpers.js'
import { Stores } from '../situation-kit.js'
import { useDrawnKnobs } from '../../knobs.js'

useDrawnKnobs(t)

const large = 'v'.repeat(64 << 10)

/** Store 3 has a small region, and the large region 1 with the key x. */
function twoRegions(): { stores: Stores; small: number } {
  const stores = new Stores(3, { regionSplitBytes: 1 << 20, regionHeartbeatMs: 1_000 })
  stores.mustPut('a', 'v')
  stores.mustPut('x', large)
  const small = stores.splitOff('m')
  for (const id of [small, 1]) stores.lead(id, 1)
  return { stores, small }
}

t.test('a store gives its engine the borders of its regions whenever they have changed', t => {
  const { stores, small } = twoRegions()
  const sent: Uint8Array[][] = []
  Object.assign(stores.on(3).engine!, { cutFilesAt: (borders: PackedKeys) => sent.push(borders.unpack()) })
  const middle = stores.region(1).startKey
  stores.world.runFor(5_000)
  t.same(sent, [[middle]])
  stores.splitOff('t')
  stores.remove(small, 3)
  stores.world.runFor(5_000)
  t.same(sent.at(-1), [middle, stores.region(1).startKey])
  t.end()
})

t.test('a store drops the files of a large replica that it has given up, and later compacts its range, once', t => {
  const { stores, small } = twoRegions()
  const drops = t.capture(stores.on(3).engine!, 'dropFilesLater', (_start, _end, done) => {
    done(undefined)
  })
  const compactions = t.capture(stores.on(3).engine!, 'compact', () => true)
  for (const id of [small, 1]) stores.remove(id, 3)
  stores.world.runFor(10_000)
  const { startKey, endKey } = stores.region(1)
  t.same(
    drops().map(({ args }) => args.slice(0, 2)),
    [[startKey, endKey]],
  )
  t.same(compactions(), [])
  stores.world.runFor(70_000)
  t.same(
    compactions().map(({ args }) => args),
    [Cf.Default, Cf.Write].map(cf => [cf, startKey, endKey]),
  )
  t.same(drops(), [])
  t.end()
})

t.test('if the drop frees little, the range is compacted at once', t => {
  const { stores } = twoRegions()
  const engine = stores.on(3).engine!
  t.capture(engine, 'approximateBytes', () => large.length)
  const compactions = t.capture(engine, 'compact', () => true)
  stores.remove(1, 3)
  stores.world.runFor(10_000)
  t.equal(compactions().length, 2)
  t.end()
})

t.test('no replica returns during a drop, and rows that the drop uncovers are deleted again', t => {
  const { stores } = twoRegions()
  const engine = stores.on(3).engine!
  let finish: StageDone | undefined
  t.capture(engine, 'dropFilesLater', (_start, _end, done) => {
    finish = done
  })
  stores.remove(1, 3)
  stores.must('the drop', () => finish !== undefined)
  const uncovered = Buffer.concat([stores.region(1).startKey, key('old')])
  engine.write(new BatchWriter().put(Cf.Default, uncovered, key('row')).finish())
  stores.addLearner(1, 3)
  stores.world.runFor(5_000)
  t.equal(stores.row(stores.on(3), 'x'), undefined)
  finish!(undefined)
  stores.world.runFor(1)
  t.equal(engine.get(Cf.Default, uncovered), undefined)
  stores.must('the snapshot', () => stores.row(stores.on(3), 'x') !== undefined, 60_000)
  stores.world.runFor(70_000)
  t.equal(stores.row(stores.on(3), 'x'), large)
  t.end()
})

t.test('the range of a replica that a snapshot replaces is compacted, and never dropped', t => {
  const { stores } = twoRegions()
  const engine = stores.on(3).engine!
  const drops = t.capture(engine, 'dropFilesLater')
  const compactions = t.capture(engine, 'compact', () => true)
  stores.remove(1, 3)
  stores.addLearner(1, 3)
  stores.must('the snapshot', () => compactions().length > 0)
  t.same([drops(), stores.row(stores.on(3), 'x')], [[], large])
  t.end()
})

t.test('after a start, replayed range tombstones are flushed once, and the engine looks for them in its files', t => {
  const rests: number[] = []
  let flushes = 0
  const ranges = new ClearedRanges({
    engine: { stats: () => ({ rangeTombstones: 1 }), reclaim: (restMs: number) => rests.push(restMs) },
    config: { regionHeartbeatMs: 10_000 },
    flushes: { soon: () => flushes++ },
  } as unknown as ConstructorParameters<typeof ClearedRanges>[0])
  ranges.run()
  ranges.run()
  t.same([flushes, rests], [1, [600_000, 600_000]])
  t.end()
})

t.test('a range that is cleared again during the flush is dropped only after the next one', t => {
  const { stores } = twoRegions()
  const engine = stores.on(3).engine!
  const drops = t.capture(engine, 'dropFilesLater')
  const waiting: (() => void)[] = []
  const ranges = new ClearedRanges({
    engine,
    config: { regionSplitBytes: 1 << 20 },
    flushes: { soon: (done: () => void) => waiting.push(done) },
    table: new RegionTable(),
    pins: { isHeld: () => false },
    peers: new Map(),
    guarded: (run: () => void) => run(),
  } as unknown as ConstructorParameters<typeof ClearedRanges>[0])
  for (let count = 0; count < 2; count++) {
    ranges.onClearing(stores.region(1))
    stores.world.runFor(10)
    ranges.run()
  }
  waiting[0]!()
  t.equal(drops().length, 0)
  waiting[1]!()
  t.equal(drops().length, 1)
  t.end()
})

t.test(
  'RocksDB frees the disk space of a range by a drop or by a compaction, and keeps the rows beside it',
  async t => {
    const folder = temporaryFolder()
    const engine = openRocksEngine({ path: folder.path })
    t.teardown(async () => {
      await engine.close()
      folder.remove()
    })
    const names = ['a', 'm', 'n', 'y']
    for (const name of names) {
      for (const cf of [Cf.Default, Cf.Write]) {
        const rows = new BatchWriter()
        for (let at = 10; at < 26; at++) rows.put(cf, key(`${name}${at}-version`), randomBytes(64 << 10))
        await ingested(engine, [rows.finish()])
      }
    }
    const mebibytes = (): number => Math.round(engine.stats().diskBytes / 2 ** 20)
    const kept = (): string[] =>
      names.filter(name => [Cf.Default, Cf.Write].every(cf => engine.get(cf, key(`${name}10-version`)) !== undefined))
    const drop = promisify(engine.dropFilesLater.bind(engine))
    t.equal(mebibytes(), 8)
    await drop(key('m'), key('n25-version'))
    await drop(key('x'), emptyBytes)
    t.same([mebibytes(), kept()], [4, ['a', 'n']], 'a file that holds the end key stays')

    await submitted(
      engine,
      new BatchWriter().deleteRange(Cf.Default, key('m'), key('o')).deleteRange(Cf.Write, key('m'), key('o')).finish(),
    )
    await flushed(engine)
    for (const cf of [Cf.Default, Cf.Write]) engine.compact(cf, key('m'), key('o'))
    await waitFor('the space', 60_000, () => mebibytes() === 2 || undefined)
    t.same(kept(), ['a'])
  },
)
