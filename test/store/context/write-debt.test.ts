// Deleting data raises RocksDB's estimate of the pending compaction bytes. Only the part that writes caused may hold up writes.
import { randomBytes } from 'node:crypto'
import { readdirSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import t from 'tap'
import { utf8 } from '../../../src/common/encoding/bytes.js'
import { Cf, type EngineStats } from '../../../src/engine/api.js'
import { BatchWriter } from '../../../src/engine/batch-writer.js'
import { MemEngine } from '../../../src/engine/mem-engine.js'
import { openRocksEngine } from '../../../src/engine/rocks-engine.js'
import { WriteDebt } from '../../../src/store/context/write-debt.js'
import { patienceMs, waitFor } from '../../../src/verify/waiting.js'
import type { StalledReplica } from '../../../src/wire/messages.js'
import { flushed, submitted, temporaryFolder } from '../../engine/helpers.js'
import { play } from '../../pd/cluster-kit.js'
import { put } from '../../txn/stores.js'
import { prewriteOf } from '../../txn/test-client.js'
import { Importer } from '../../txn/watch/importer.js'
import { names, Stores } from '../situation-kit.js'

const gib = 2 ** 30

/** In GiB. */
const sample = (live: number, pending: number, flushedGib = 0) => ({
  liveTableBytes: live * gib,
  pendingCompactionBytes: pending * gib,
  tableBytes: { flushed: flushedGib * gib, ingested: 0, compactionRead: 0, compactionWritten: 0, largestCompaction: 0 },
})

/** @returns the debt after each sample, in GiB */
function debts(...samples: Parameters<typeof sample>[]): number[] {
  const debt = new WriteDebt()
  return samples.map(one => {
    debt.update(sample(...one))
    return debt.bytes / gib
  })
}

t.test('debt is exempt as far as the tables have shrunk', async t => {
  t.strictSame(debts([2_880, 0], [2_600, 344], [2_600, 100]), [0, 0, 0], 'at once')
  t.strictSame(debts([352, 0], [332, 24], [312, 40], [299, 55]), [0, 0, 0, 0], 'in steps')
  t.strictSame(
    debts([352, 0], [354, 40], [353, 43]),
    [0, 40, 41.5],
    'a small deletion does not hide the debt of writes',
  )
  t.strictSame(debts([352, 0], [299, 60], [301, 90, 2]), [0, 0, 34], 'later writes count')
  t.strictSame(debts([352, 0], [299, 60], [301, 90]), [0, 0, 33], 'and so do ingests')
  t.strictSame(debts([352, 0], [299, 60], [299, 0], [299, 40]), [0, 0, 0, 40], 'paid debt leaves no exemption')
  t.strictSame(debts([299, 60], [299, 90]), [0, 30], 'after a restart')
})

t.test('the estimate levels off under writes that keep their debt at the limit', async t => {
  for (const [what, removed, added] of [
    ['overwrites', 0, 0],
    ['tables that come and go', 20, 20],
  ] as const) {
    const debt = new WriteDebt()
    let live = 300
    let pending = 60
    let written = 0
    let highest = 0
    debt.update(sample(live, pending))
    for (let round = 0; round < 200; round++) {
      debt.update(sample((live -= removed), (pending += 1.2 * removed), written))
      debt.update(sample((live += added), (pending -= 1.2 * added), ++written))
      pending += 32 - debt.bytes / gib
      debt.update(sample(live, pending, written))
      highest = Math.max(highest, pending)
    }
    t.ok(highest <= 60 + 32, `${what}: at most ${highest} GiB`)
    t.equal(Math.round(pending), 32, 'the exemption ends')
  }
})

/** Makes the in-memory engines report these figures, also after a restart. */
function reporting(test: { teardown(undo: () => void): void }): (of: unknown, figures: Partial<EngineStats>) => void {
  const { stats } = MemEngine.prototype as { stats: (this: MemEngine) => EngineStats }
  let report: (engine: MemEngine) => Partial<EngineStats> = () => ({})
  MemEngine.prototype.stats = function () {
    return { ...stats.call(this), ...report(this) }
  }
  test.teardown(() => {
    MemEngine.prototype.stats = stats
  })
  return (only, figures) => {
    report = engine => (only === undefined || only === engine ? figures : {})
  }
}

t.test('a drop neither refuses nor slows writes, nor delays snapshots, also after a restart', async t => {
  const report = reporting(t)
  report(undefined, sample(2_880, 0))
  const stores = new Stores(4)
  const ids = [...names('k', 3).map(key => stores.splitOff(key)), 1]
  report(undefined, sample(2_600, 344))
  for (const restarts of [false, true]) {
    for (const id of restarts ? [1, 2, 3, 4] : []) {
      stores.kill(stores.on(id))
      stores.restart(id)
    }
    stores.world.runFor(5_000)
    for (const key of names('a', 3)) stores.mustPut(key, 'v'.repeat(32 << 10))
    for (const id of ids.splice(0, 2)) stores.addLearner(id, 4)
    stores.mustAgree(t)
    for (const name of ['store_write_debt_bytes', 'store_writes_paused_seconds_total', 'snapshots_delayed_total'])
      t.equal(stores.figure(name), 0, name)
  }
})

t.test('a follower applies slowly while the debt of writes is far above the limit', async t => {
  const report = reporting(t)
  const stores = new Stores(3)
  const keys = names('k', 64)
  const value = 'v'.repeat(64 << 10)
  const isApplied = (key: string): boolean => stores.row(stores.on(3), key) !== undefined
  report(stores.on(3).engine, { pendingCompactionBytes: 256 * gib })
  stores.world.runFor(1_100)
  for (const key of keys) stores.mustPut(key, value)
  stores.world.runFor(2_000)
  t.strictSame(['k000', 'k063'].map(isApplied), [true, false])
  stores.world.runFor(16_000)
  t.ok(isApplied('k063'), '4 MiB take 16 s at the lowest rate')
})

/** Store 3 follows these regions, and applies at the lowest rate. */
function slowed(test: Parameters<typeof reporting>[0], keys: readonly string[], config = {}): Stores {
  const report = reporting(test)
  const stores = new Stores(3, config)
  for (const id of [...keys.map(key => stores.splitOff(key)), 1]) stores.lead(id, 1)
  report(stores.on(3).engine, { pendingCompactionBytes: 256 * gib })
  stores.world.runFor(1_100)
  return stores
}

t.test('a slowed store pauses briefly, so a small write does not wait long behind a bulk writer', async t => {
  const stores = slowed(t, ['m'])
  for (const key of names('a', 48)) stores.mustPut(key, 'v'.repeat(64 << 10))
  for (const key of names('z', 4)) {
    const fromMs = stores.world.nowMs
    stores.mustPut(key, 'v')
    stores.must('it is applied', () => stores.row(stores.on(3), key) !== undefined)
    t.ok(stores.world.nowMs - fromMs < 2_500, `${stores.world.nowMs - fromMs} ms`)
  }
})

t.test('a replica that waits long for its turn names the cause, and is not to be rebuilt', async t => {
  const keys = names('k', 24)
  const stores = slowed(t, keys)
  for (const key of keys) stores.mustPut(key, 'v'.repeat(512 << 10))
  stores.must('a stall', () => stores.figure('store_peers_apply_stalled') > 0, 45_000)
  const { reason, advice } = stores.on(3).store!.stats().stalledReplicas![0]!
  t.equal(reason, 'the store applies slowly until compaction catches up')
  t.notMatch(advice, /remove-peer/)
})

/** @returns the reports of store 3, as soon as it has one for the region */
function stallsUpTo(stores: Stores, id: number): readonly StalledReplica[] {
  const stalls = (): readonly StalledReplica[] => stores.on(3).store!.stats().stalledReplicas!
  stores.must('a stall', () => stalls().some(one => one.regionId === id), 45_000)
  return stalls()
}

const causesOf = (stalls: readonly StalledReplica[]): string[] => [
  ...new Set(stalls.map(({ reason, advice }) => `${reason}${advice.includes('remove-peer') ? ': rebuild' : ''}`)),
]

t.test('so does a replica that gets no entries while the queue of the store is full', async t => {
  const keys = names('k', 24)
  const stores = slowed(t, keys, { applyPendingBytesMax: 1 << 20 })
  for (const key of keys) stores.mustPut(key, 'v'.repeat(512 << 10))
  t.strictSame(causesOf(stallsUpTo(stores, 1)), ['the store applies slowly until compaction catches up'])
})

t.test('so does a merge whose source is slowed', async t => {
  const stores = slowed(t, ['m'])
  const source = stores.on(1).store!.regionAt(utf8('a'))!.regionId
  for (const key of names('a', 24)) stores.mustPut(key, 'v'.repeat(512 << 10))
  stores.merge(source, 1)
  t.strictSame(causesOf(stallsUpTo(stores, 1)), ['the store applies slowly until compaction catches up'])
})

t.test('a slowed store whose engine hangs names the engine', async t => {
  const stores = slowed(t, [])
  stores.on(3).isStalled = true
  stores.mustPut('k', 'v')
  t.strictSame(causesOf(stallsUpTo(stores, 1)), ['the engine is not responding: rebuild'])
})

t.test('raw and transactional clients are told why the store is busy', t => {
  const report = reporting(t)
  return play(t, { members: 1, stores: 1, pd: { maxReplicas: 1 } }, async c => {
    const client = c.client()
    await client.raw.put('k', 'v')
    report(undefined, { pendingCompactionBytes: 33 * gib })
    const endLoad = c.load(() => client.raw.put('k', 'v', { timeoutMs: 500 }), 0)
    await c.until('a refusal', () => c.stores.get('store-1')!.isBusy, 5_000)
    await endLoad()
    const message = /35433480192 bytes are waiting for compaction/
    await t.rejects(client.raw.put('k', 'v', { timeoutMs: 500 }), { message })
    // A single request, because a client's last retry may still be queued in the store at its deadline.
    const one = new Importer(c)
    t.match(await one.call('KvPrewrite', 'k', prewriteOf(await one.now(), [put('k', 'v')])), message)
  })
})

t.test('RocksDB reports that its tables have shrunk, and has no limit of its own on the estimate', async t => {
  const folder = temporaryFolder()
  const engine = openRocksEngine({ path: folder.path })
  t.teardown(() => engine.close().then(folder.remove))
  const write = async (batch: BatchWriter): Promise<void> => {
    await submitted(engine, batch.finish())
    await flushed(engine)
  }
  const liveBytes = (): number => engine.stats().liveTableBytes!
  const start = utf8('a')
  const end = utf8('z')
  for (const cf of [Cf.Default, Cf.Lock]) await write(new BatchWriter().put(cf, utf8('key'), randomBytes(100_000)))
  t.ok(liveBytes() > 200_000 && liveBytes() < 220_000, `${liveBytes()} bytes`)
  await write(new BatchWriter().deleteRange(Cf.Default, start, end))
  engine.compact(Cf.Default, start, end)
  await waitFor(
    'the compaction',
    patienceMs,
    async () => engine.stats().rangeCompactions!.pending === 0 || undefined,
    5,
  )
  t.ok(liveBytes() > 100_000 && liveBytes() < 120_000, `${liveBytes()} bytes`)

  const options = readdirSync(folder.path)
    .filter(name => name.startsWith('OPTIONS-'))
    .sort()
    .at(-1)!
  const limits = readFileSync(join(folder.path, options), 'utf8').match(/(?<=pending_compaction_bytes_limit=)\d+/g)
  t.strictSame(limits, new Array(8).fill('0'))
})

t.test('RocksDB reports the tables that overlap older ones', async t => {
  const folder = temporaryFolder()
  const engine = openRocksEngine({ path: folder.path })
  t.teardown(() => engine.close().then(folder.remove))
  const put = async (key: string): Promise<void> => {
    const batch = new BatchWriter()
    for (const row of names(key, 2)) batch.put(Cf.Default, utf8(row), randomBytes(50_000))
    await submitted(engine, batch.finish())
    await flushed(engine)
  }
  const compact = async (start: string, end: string): Promise<void> => {
    engine.compact(Cf.Default, utf8(start), utf8(end))
    await waitFor('the compaction', patienceMs, async () => !engine.stats().isCompacting! || undefined, 5)
  }
  const overlappingFiles = (): number => Math.round(engine.stats().overlappingTableBytes! / 100_000)
  await put('a')
  await compact('a', 'b')
  for (const key of ['a', 'm', 'z']) await put(key)
  // It has nothing to compact, but lists the files.
  await compact('b', 'c')
  t.equal(overlappingFiles(), 1, 'new rows beside the old ones do not count')
  t.equal(engine.stats().topTableBytes, engine.stats().liveTableBytes, 'the last level is the base level')
})
