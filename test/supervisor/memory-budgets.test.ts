// The memory limits of a store, as its node sets them.
import t from 'tap'
import type { Caller } from '../../src/gateway/grpc/call.js'
import { largeRequestBytesMax } from '../../src/gateway/kv/large-requests.js'
import { RunningRequests } from '../../src/gateway/kv/running-requests.js'
import type { Value } from '../../src/config/fields.js'
import { loadConfig } from '../../src/config/load.js'
import { storeSchema, storeSettings, type StoreSettings } from '../../src/config/store-schema.js'
import { dividedValues } from '../../src/supervisor/resources.js'

const mib = 1 << 20

function load(keys: Record<string, Value>): Parameters<typeof storeSettings>[0] {
  const loaded = loadConfig(storeSchema, { flags: {}, keys })
  if (!loaded.ok) throw new Error(JSON.stringify(loaded.mistakes))
  return loaded.values
}

/** The settings of one of eight stores, each with the given share. */
function settingsFor(shareMib: number, cores: number, given: Record<string, Value> = {}): StoreSettings {
  const divided = dividedValues(load(given), { cores: 8 * cores, memoryBytes: 8 * shareMib * mib }, 8)
  return storeSettings(load({ ...given, ...divided }))
}

function totalMib({
  budgets,
  raft,
  coprocessor,
  blockCacheBytes,
  logCacheBytes,
  raftQueueBytes,
  grpcMemory,
  watchBytes,
  leaderLocks,
}: StoreSettings): number {
  const limits = [
    budgets.unfinishedBytesMax,
    budgets.inboxBytesMax,
    budgets.requestBytesMax,
    budgets.responseBytesMax,
    raftQueueBytes,
    raft.writesPendingBytesMax,
    raft.applyPendingBytesMax,
    raft.memtableBytesMax,
    logCacheBytes,
    blockCacheBytes,
    grpcMemory.requestBytesMax,
    grpcMemory.responseBytesMax,
    watchBytes,
    leaderLocks.storeBytesMax,
    coprocessor.planBytesMax!,
    coprocessor.cacheBytes,
    coprocessor.workers * coprocessor.taskMemoryBytesMax,
  ]
  return limits.reduce((sum, bytes) => sum + bytes) / mib
}

void t.test("a store's limits together fit three quarters of its share", async t => {
  for (const [shareMib, cores] of [
    [640, 1],
    [640, 2],
    [1_024, 0.5],
    [1_536, 2],
    [1_536, 8],
    [4_096, 8],
    [65_536, 16],
  ] as const) {
    const settings = settingsFor(shareMib, cores)
    t.ok(
      totalMib(settings) <= 0.75 * shareMib,
      `${Math.round(totalMib(settings))} of ${shareMib} MiB, with ${cores} cores`,
    )
    t.ok(4 * settings.memtableBytes <= settings.raft.memtableBytesMax, 'flushes start long before writes are refused')
  }
})

void t.test(
  'a large share keeps the defaults, and a tiny one gets limits that still take the largest request',
  async t => {
    const { budgets, raft, raftQueueBytes } = storeSettings(load({}))
    const { writesPendingBytesMax, applyPendingBytesMax, memtableBytesMax } = raft
    t.has(settingsFor(4_096, 2), { budgets, raftQueueBytes, raft: { writesPendingBytesMax, applyPendingBytesMax } })
    t.has(settingsFor(8_192, 2), {
      budgets,
      raftQueueBytes,
      raft: { writesPendingBytesMax, applyPendingBytesMax, memtableBytesMax },
    })
    t.has(settingsFor(64, 1).budgets, { requestBytesMax: 32 * mib, unfinishedBytesMax: 18 * mib })
  },
)

void t.test('memtables grow only into the memory that the other limits leave', async t => {
  const sizes = [1_536, 4_096, 8_192].map(share => settingsFor(share, 2))
  const [small = 0, middle = 0, large] = sizes.map(({ raft }) => raft.memtableBytesMax / mib)
  t.ok(small < 128 && middle > 128 && middle < 512, `${small} and ${middle} MiB`)
  t.same([large, sizes[2]!.memtableBytes / mib], [512, 128])
})

void t.test('a limit on the memtables that is given alone lowers the write buffer', async t => {
  t.equal(settingsFor(8_192, 2, { 'storage.flow-control.memtables-size-limit': '64MiB' }).memtableBytes, 16 * mib)
})

void t.test('a small capacity lowers the default limit of the Raft log', async t => {
  const limitOf = (given: Record<string, Value>): number => storeSettings(load(given)).raft.logGcBytesLimit / mib
  t.same(
    [0, '1GiB', '4GiB', '1024GiB'].map(capacity => limitOf({ 'raftstore.capacity': capacity })),
    [512, 128, 256, 512],
  )
  t.equal(limitOf({ 'raftstore.capacity': '1GiB', 'raftstore.raft-log-gc-size-limit': '300MiB' }), 300)
})

void t.test("the lowest limits still take TiDB's largest request, and a response of a whole region", async t => {
  const { grpcMemory, coprocessor } = settingsFor(64, 1)
  const running = new RunningRequests(grpcMemory.requestBytesMax)
  const caller = { remote: 'tidb', bytes: largeRequestBytesMax } as Partial<Caller> as Caller
  t.same([running.enter(caller), running.enter(caller)], [true, false])
  running.leave(caller)
  t.ok(running.enter(caller))
  t.has(coprocessor, { taskMemoryBytesMax: 16 * mib, oversizedBytesMax: 1_024 * mib })
})

void t.test('given values are kept, and the other limits make space for them', async t => {
  const settings = settingsFor(1_536, 2, {
    'storage.block-cache.capacity': '4GiB',
    'rocksdb.write-buffer-size': '256MiB',
    'raftstore.apply-pending-size-limit': '100MiB',
  })
  t.has(settings, {
    blockCacheBytes: 512 * mib,
    memtableBytes: 32 * mib,
    raft: { applyPendingBytesMax: 100 * mib, memtableBytesMax: 128 * mib },
  })
  t.ok(totalMib(settings) <= 0.75 * 1_536)
})
