/** The limits that follow a store's size, its free space and the compression of its rows. */
import t from 'tap'
import { ok } from '../../src/common/result.js'
import { defaultStoreConfig } from '../../src/store/config.js'
import { KeptEntries } from '../../src/store/raft-log/kept-entries.js'
import { LogGc } from '../../src/store/raft-log/log-gc.js'
import { SplitChecker } from '../../src/store/split/split-checker.js'
import { CompactionBacklog } from '../../src/store/context/compaction-backlog.js'
import { StoreCluster } from './kit.js'

const mib = 2 ** 20
const gib = 2 ** 30
const config = defaultStoreConfig
const clock = { monotonicMs: () => 0 }

void t.test('the default limit on the debt follows the size of the store and its free space', async t => {
  const limitOf = (tableGib: number, freeGib: number, compactionBytesMax = 0): number => {
    const backlog = new CompactionBacklog({ clock, config: { compactionBytesMax } } as never)
    backlog.freeBytes = freeGib * gib
    backlog.update({ pendingCompactionBytes: 0, liveTableBytes: tableGib * gib } as never)
    return backlog.debtBytesMax / gib
  }
  t.same([limitOf(1, 999), limitOf(16, 999), limitOf(2_800, 999), limitOf(2_800, 4)], [32, 64, 128, 48])
  t.equal(limitOf(2_800, 999, gib), 1)
})

void t.test("the limits of the Raft log follow the log's volume", async t => {
  const limitsOf = (freeGib: number, stores: number): number[] => {
    const kept = new KeptEntries({ config } as never, {} as never, { logVolume: { freeBytes: freeGib * gib, stores } })
    return [kept.budget.healthyBytes / mib, kept.usage.bytesMax / mib]
  }
  t.same(limitsOf(0, 1), [16, 16])
  t.same(limitsOf(0.625, 1), [64, 64])
  t.same(limitsOf(1.25, 1), [128, 128])
  t.same(limitsOf(40, 8), [512, 512])
  t.same(limitsOf(100, 1), [512, 10_240])
})

void t.test('memtables are flushed at 32 MiB on a nearly full disk', async t => {
  const flushesAt = (memtableMib: number, spareMib: number): number => {
    let flushes = 0
    const shared = {
      config,
      env: { clock },
      log: { rewriteOnlyOnce: () => {}, space: { appendedBytes: 0 } },
      applier: { entriesApplied: 1, flush: () => {} },
      engine: { flush: () => flushes++ },
    }
    new LogGc(shared as never, {} as never, {} as never, {} as never).limitMemtables(memtableMib * mib, spareMib * mib)
    return flushes
  }
  t.same([flushesAt(31, 0), flushesAt(32, 0), flushesAt(255, 9_999), flushesAt(256, 9_999)], [0, 1, 0, 1])
})

void t.test('a store flushes when its memtables reach half of their limit', async t => {
  const cluster = new StoreCluster(1, 1, { memtableBytesMax: 64 * mib })
  cluster.bootstrap(1)
  cluster.mustPut('first', '1')
  const engine = cluster.machines[0]!.engine!
  const stats = engine.stats.bind(engine)
  const flushes = t.capture(engine, 'flush', engine.flush.bind(engine))
  engine.stats = () => ({ ...stats(), memtableBytes: 32 * mib })
  cluster.world.runFor(3_000)
  t.equal(flushes().length, 1)
})

void t.test('regions that are too large only when uncompressed split one at a time', async t => {
  const size = { bytes: 200 * mib, keys: 1, countedBytes: 500 * mib }
  const shared = {
    config,
    deps: {},
    env: { clock, log: () => {} },
    guarded: (run: () => void) => run(),
    engine: {
      estimateLater: (_: unknown, done: (sizes: unknown) => void) => done(ok([size, size])),
      middleKeyLater: (_: unknown, done: (key: unknown) => void) => done(ok(Uint8Array.of(2))),
    },
  }
  const sizes = {
    measure: (peer: unknown, done: (...args: unknown[]) => void) => queueMicrotask(() => done(peer, size)),
  }
  let splits = 0
  const checker = new SplitChecker(shared as never, { splitSeen: () => splits++ } as never, sizes as never)
  const region = { startKey: Uint8Array.of(1), endKey: Uint8Array.of(3) }
  for (const regionId of [1, 2, 3]) checker.note({ regionId, region } as never)
  for (const expected of [1, 2, 3]) {
    checker.run()
    await Promise.resolve()
    t.equal(splits, expected)
  }
})
