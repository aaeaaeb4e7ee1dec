// A log that has left the page cache is read only in the background.
import t, { type Test } from 'tap'
import { StorageError } from '../../../src/common/errors.js'
import { logIndex, regionId, storeId, term, type RegionId } from '../../../src/common/ids.js'
import { err } from '../../../src/common/result.js'
import type { RaftLog, ReadDone } from '../../../src/engine/api.js'
import { EntryType, MessageType, type Entry } from '../../../src/raft/types.js'
import type { StoreShared } from '../../../src/store/context/shared.js'
import { LogWarming } from '../../../src/store/leadership/log-warming.js'
import { Stores } from '../situation-kit.js'

/**
 * Each entry that is now in the store's log takes 1 ms to read, one after the other.
 * @returns the entries read in the background and on the event loop, and the most bytes that waited for the disk
 */
function chill(stores: Stores, store: number): { reads: number; onLoop: number; mostBytes: number } {
  const { log, env } = stores.on(store) as Required<Pick<ReturnType<Stores['on']>, 'log' | 'env'>>
  const ends = new Map(log.regions().map(region => [region.regionId, region.lastIndex + 1]))
  const seen = { reads: 0, onLoop: 0, mostBytes: 0 }
  let idleAtMs = 0
  let waitingBytes = 0
  const coldOf = (id: RegionId, low: number, high: number): number =>
    Math.max(0, Math.min(high, ends.get(id) ?? 0) - low)
  const afterReads = (count: number, run: () => void): void => {
    seen.reads += count
    idleAtMs = Math.max(idleAtMs, stores.world.nowMs) + count
    env.setTimer(idleAtMs - stores.world.nowMs, run)
  }
  const entries = log.entries.bind(log)
  const rewrite = log.rewrite.bind(log)
  log.firstCached = id => logIndex(Math.max(ends.get(id) ?? 0, log.region(id)!.truncatedIndex + 1))
  log.entries = (id, low, high, bytesMax) => {
    const found = entries(id, low, high, bytesMax)
    seen.onLoop += coldOf(id, low, low + found.length)
    return found
  }
  log.entriesLater = (id, low, high, bytesMax, done) => {
    const value = entries(id, low, high, bytesMax)
    const bytes = value.reduce((sum, { data }) => sum + data.length, 0)
    seen.mostBytes = Math.max(seen.mostBytes, (waitingBytes += bytes))
    afterReads(coldOf(id, low, low + value.length), () => {
      waitingBytes -= bytes
      done({ ok: true, value })
    })
  }
  log.rewrite = (id, done) => {
    afterReads(coldOf(id, (log.region(id)?.truncatedIndex ?? 0) + 1, Infinity), () => rewrite(id, done))
  }
  return seen
}

/** Store 3 is down, and lacks `count` entries in the region of each key. */
function away(keys: string, count: number, bytes = 1): { stores: Stores; ids: number[] } {
  const stores = new Stores(3, { checksInvariants: false })
  for (const key of keys.slice(1)) stores.splitOff(key)
  const ids = Array.from(keys, key => stores.at(key))
  for (const id of ids) stores.lead(id, 1)
  stores.kill(stores.on(3))
  for (let at = 0; at < count; at++) for (const key of keys) stores.mustPut(key, 'v'.padEnd(bytes))
  return { stores, ids }
}

await t.test('catching up', async t => {
  const { stores } = away('ab', 300)
  stores.world.runFor(2_500)
  const seen = chill(stores, 1)
  stores.start(stores.on(3))
  stores.mustAgree(t)
  t.ok(seen.reads >= 600 && seen.onLoop === 0, JSON.stringify(seen))
  t.equal(stores.snapshots, 0)
})

await t.test('a replicating follower whose acknowledgements are so late that its entries leave the cache', async t => {
  const stores = new Stores(3, { checksInvariants: false, raftInflightMessagesMax: 4 })
  const id = stores.at('a')
  stores.lead(id, 1)
  stores.mustPut('a', 'v')
  stores.mustAgree(t)
  stores.keeps = ({ from, message }) => from.storeId === 3 && message.type === MessageType.AppendResponse
  for (let at = 0; at < 100; at++) stores.mustPut('a', 'v')
  const seen = chill(stores, 1)
  stores.keeps = undefined
  stores.mustAgree(t)
  t.ok(seen.reads >= 90 && seen.onLoop === 0, JSON.stringify(seen))
  t.equal(stores.snapshots, 0)
})

await t.test(
  'a replicating follower with slow syncs outruns a heavy load after its entries have left the cache',
  async t => {
    const stores = new Stores(3, { checksInvariants: false, raftInflightMessagesMax: 32 })
    const leader = stores.on(1)
    const region = stores.region(1)
    const value = 'v'.repeat(200 << 10)
    const log = leader.log!
    // Messages that overtake each other would cause a probe.
    stores.latencyMs = () => 0.5
    stores.mustPut('a', 'v')
    stores.mustAgree(t)
    stores.on(3).disk.syncMs = 40
    log.firstCached = id => logIndex(Math.max(log.region(id)!.truncatedIndex + 1, log.region(id)!.lastIndex - 20))
    /** Writes 50 MB/s. @returns the entries that store 3 then lacks */
    const lagAfter = (writes: number): number => {
      for (let at = 0; at < writes; at++) {
        stores.put(leader, 'a', value, region)
        stores.world.runFor(4)
      }
      return stores.infoOn(1, 1)!.lastIndex - stores.infoOn(3, 1)!.lastIndex
    }
    stores.keeps = ({ from, message }) => from.storeId === 3 && message.type === MessageType.AppendResponse
    t.ok(lagAfter(70) > 30)
    stores.keeps = undefined
    t.equal(lagAfter(130) > 10, false, 'it has caught up')
    t.same([stores.snapshots, stores.fatal], [0, []])
  },
)

/** Store 3 lags in twelve regions without a probe, and store 1's reads of the old entries are held back. */
function laggingWithHeldReads(t: Test) {
  const keys = [...'abcdefghijkl']
  const stores = new Stores(3, { checksInvariants: false, raftInflightMessagesMax: 1 })
  stores.latencyMs = () => 0.5
  const ids = keys.map((_, at) => stores.splitOff(keys[at + 1] ?? 'm'))
  for (const id of ids) stores.lead(id, 1)
  for (const key of keys) stores.mustPut(key, 'v')
  stores.mustAgree(t)
  stores.keeps = ({ from, message }) => from.storeId === 3 && message.type === MessageType.AppendResponse
  for (const key of keys) for (let at = 0; at < 5; at++) stores.mustPut(key, 'v'.repeat(200 << 10))
  chill(stores, 1)
  const log = stores.on(1).log!
  const read = log.entriesLater.bind(log)
  const held = [] as (() => void)[]
  log.entriesLater = (...call) => void held.push(() => read(...call))
  stores.keeps = undefined
  stores.world.runFor(300)
  const release = (): void => {
    log.entriesLater = read
    for (const start of held) start()
    stores.mustAgree(t)
    t.same([stores.snapshots, stores.fatal], [0, []])
  }
  return { stores, held, release }
}

await t.test('the reads for lagging followers are bounded, and all get their turn', async t => {
  const { held, release } = laggingWithHeldReads(t)
  t.equal(held.length, 8)
  release()
})

await t.test('a follower that is probed while it waits for such a read is admitted like any other', async t => {
  const { stores, held, release } = laggingWithHeldReads(t)
  const store = stores.on(1).store!
  store.budget.waitMs = () => 1_000
  stores.keeps = ({ from }) => from.storeId === 3
  store.onLinkDown(storeId(3))
  held.shift()!()
  stores.world.runFor(50)
  t.equal(held.length, 7, 'no read has started')
  Reflect.deleteProperty(store.budget, 'waitMs')
  stores.keeps = undefined
  store.onLinkUp(storeId(3))
  release()
})

await t.test('reads that wait for the disk count against the window', async t => {
  const { stores } = away('abcdefghijklmnop', 40, 8 << 10)
  stores.world.runFor(2_500)
  const seen = chill(stores, 1)
  stores.start(stores.on(3))
  stores.mustAgree(t)
  t.ok(seen.onLoop === 0 && seen.mostBytes < 2.25 * 2 ** 20, JSON.stringify(seen))
})

await t.test('a snapshot replaces entries that the background read finds damaged', async t => {
  const { stores } = away('a', 20)
  chill(stores, 1)
  const { log, env } = stores.on(1)
  log!.entriesLater = (_id, _low, _high, _bytesMax, done) => {
    env.setTimer(1, () => done(err(new StorageError('corruption', 'raft log record is damaged'))))
  }
  stores.start(stores.on(3))
  stores.mustAgree(t)
  t.equal(stores.snapshots, 1)
})

await t.test('a leader that steps down during a read sends nothing, and its successor continues', async t => {
  const { stores, ids } = away('a', 300)
  const seen = chill(stores, 1)
  stores.start(stores.on(3))
  stores.must('a read', () => seen.reads > 0)
  stores.lead(ids[0]!, 2)
  stores.mustAgree(t)
  t.same([stores.snapshots, stores.fatal], [0, []])
})

await t.test('warming several regions for a leader transfer', async t => {
  const { stores, ids } = away('abcd', 100)
  stores.world.runFor(2_500)
  const seen = chill(stores, 2)
  let done = 0
  for (const id of ids) stores.on(2).store!.warmLog(regionId(id), 0, () => done++)
  stores.must('the warming', () => done === ids.length)
  t.ok(seen.reads >= 400 && seen.onLoop === 0, JSON.stringify(seen))
})

await t.test('warming thousands of regions queues few reads, because catch-up would wait behind them', async t => {
  const reads: ReadDone<Entry[]>[] = []
  const shared = {
    log: {
      region: () => ({ truncatedIndex: 0 }),
      firstCached: () => 1_000,
      entriesLater: (...call: Parameters<RaftLog['entriesLater']>) => reads.push(call[4]),
      cache: () => {},
    },
    warmedLogs: new Set(),
    guarded: (run: () => void) => run(),
    later: () => {},
  }
  const warming = new LogWarming(shared as unknown as StoreShared)
  for (const round of ['at first', 'after failed reads']) {
    let done = 0
    for (let id = 1; id <= 4_000; id++) warming.warm(regionId(id), 1, () => done++)
    t.equal(reads.length, 32, round)
    for (const end of reads.splice(0)) end(err(new StorageError('io', 'the disk has failed')))
    t.equal(done, 4_000, round)
  }
})

/** Writes 2 MiB to the region of z, whose log can be truncated. @returns the bytes that the log of store 1 pins then */
function pinnedAfterWrites(stores: Stores): number {
  for (let at = 0; at < 64; at++) {
    stores.mustPut('z', 'v'.padEnd(32 << 10))
    stores.world.runFor(300)
  }
  return stores.on(1).log!.space.pinnedBytes
}

class SmallSegments extends Stores {
  override bootstrap(...call: Parameters<Stores['bootstrap']>): ReturnType<Stores['bootstrap']> {
    for (const { disk } of this.machines) disk.segmentBytes = 64 << 10
    return super.bootstrap(...call)
  }
}

/** Gives store 1 logs without a Peer, so that nothing truncates them. */
function addOrphans(stores: Stores, regions: number, count: number): void {
  const log = stores.on(1).log!
  const batch = log.batch()
  const entry = { term: term(1), type: EntryType.Normal, data: new Uint8Array((300 << 10) / regions / count) }
  for (let id = 900; id < 900 + regions; id++)
    batch.entries(
      regionId(id),
      Array.from({ length: count }, (_, at) => ({ ...entry, index: logIndex(at + 1) })),
    )
  log.append(batch, true, () => {})
}

await t.test('rewriting logs that cannot be truncated', async t => {
  for (const [regions, count] of [
    [1, 300],
    [30, 10],
  ] as const) {
    const stores = new SmallSegments(3, { logGcBytesLimit: 128 << 10, checksInvariants: false })
    addOrphans(stores, regions, count)
    const seen = chill(stores, 1)
    t.ok(pinnedAfterWrites(stores) < 1 << 20)
    t.ok(seen.reads >= 300 && seen.onLoop === 0, JSON.stringify(seen))
  }
})

await t.test('rewriting a kept log at the budget', async t => {
  const stores = new SmallSegments(3, {
    logGcBytesLimit: 512 << 10,
    keptLogBytesMax: 1_400 << 10,
    checksInvariants: false,
  })
  const id = stores.splitOff('z')
  for (const one of [id, 1]) stores.lead(one, 1)
  stores.keeps = ({ regionId: of, to }) => of === id && to.storeId === 3
  for (let at = 0; at < 280; at++) stores.mustPut('a', 'v'.padEnd(1_000))
  stores.world.runFor(2_500)
  const seen = chill(stores, 1)
  t.ok(pinnedAfterWrites(stores) < 1_400 << 10)
  t.ok(seen.reads >= 280 && seen.onLoop === 0, JSON.stringify(seen))
  t.equal(stores.on(1).store!.metrics().raft_log_given_up_total, 0)
})
