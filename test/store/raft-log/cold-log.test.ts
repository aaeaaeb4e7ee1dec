// A log that has left the page cache holds up no iteration of the event loop for long.
import t from 'tap'
import { logIndex, regionId, term } from '../../../src/common/ids.js'
import type { RegionId } from '../../../src/common/ids.js'
import { EntryType } from '../../../src/raft/types.js'
import type { StoreConfig } from '../../../src/store/api.js'
import { Stores } from '../situation-kit.js'

/** Each entry that is now in the store's log takes 1 ms to read for the first time. The reads at one virtual time count as one iteration. */
function chill(stores: Stores, store: number): { reads: number; longestMs: number } {
  const { log, env } = stores.on(store) as Required<Pick<ReturnType<Stores['on']>, 'log' | 'env'>>
  const ends = new Map(log.regions().map(region => [region.regionId, region.lastIndex + 1]))
  const [seen, cached] = [{ reads: 0, longestMs: 0 }, new Set<string>()]
  let iteration = { atMs: 0, ms: 0 }
  const read = (id: RegionId, low: number, high: number): void => {
    if (iteration.atMs !== stores.world.nowMs) iteration = { atMs: stores.world.nowMs, ms: 0 }
    for (let index = low; index < Math.min(high, ends.get(id) ?? 0); index++) {
      if (cached.has(`${id} ${index}`)) continue
      cached.add(`${id} ${index}`)
      seen.reads++
      seen.longestMs = Math.max(seen.longestMs, ++iteration.ms)
    }
  }
  const [entries, rewrite, nowMs] = [
    log.entries.bind(log),
    log.rewrite.bind(log),
    env.clock.monotonicMs.bind(env.clock),
  ]
  Object.assign(env.clock, { monotonicMs: () => nowMs() + seen.reads })
  log.firstCached = id => logIndex(Math.max(ends.get(id) ?? 0, log.region(id)!.truncatedIndex + 1))
  log.entries = (id, low, high, bytesMax) => {
    const found = entries(id, low, high, bytesMax)
    read(id, low, low + found.length)
    return found
  }
  log.rewrite = id => {
    const isMoved = rewrite(id)
    if (isMoved) read(id, log.region(id)!.truncatedIndex + 1, Infinity)
    return isMoved
  }
  return seen
}

/** Store 3 is down, and lacks `count` entries in the region of each key. */
function away(keys: string, count: number, config: Partial<StoreConfig> = {}): { stores: Stores; ids: number[] } {
  const stores = new Stores(3, { checksInvariants: false, ...config })
  for (const key of keys.slice(1)) stores.splitOff(key)
  const ids = Array.from(keys, key => stores.at(key))
  for (const id of ids) stores.lead(id, 1)
  stores.kill(stores.on(3))
  for (let at = 0; at < count; at++) for (const key of keys) stores.mustPut(key, 'v')
  return { stores, ids }
}

await t.test('catching up', async t => {
  const { stores } = away('ab', 300)
  stores.world.runFor(2_500)
  const seen = chill(stores, 1)
  stores.start(stores.on(3))
  stores.mustAgree(t)
  t.ok(seen.reads >= 600 && seen.longestMs < 40, JSON.stringify(seen))
  t.equal(stores.snapshots, 0)
})

await t.test('warming several regions for a leader transfer', async t => {
  const { stores, ids } = away('abcd', 100)
  const seen = chill(stores, 2)
  let done = 0
  for (const id of ids) stores.on(2).store!.warmLog(regionId(id), 0, () => done++)
  stores.must('the warming', () => done === ids.length)
  t.ok(seen.reads >= 400 && seen.longestMs < 40, JSON.stringify(seen))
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
    t.ok(seen.reads >= 300 && seen.longestMs < 40, JSON.stringify(seen))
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
  const seen = chill(stores, 1)
  t.ok(pinnedAfterWrites(stores) < 1_400 << 10)
  t.ok(seen.reads >= 280 && seen.longestMs < 40, JSON.stringify(seen))
  t.equal(stores.on(1).store!.metrics().raft_log_given_up_total, 0)
})

await t.test('a rewrite reads nothing ahead while the disk hangs, because a read would wait for the write', async t => {
  const stores = new SmallSegments(3, { logGcBytesLimit: 128 << 10, checksInvariants: false })
  addOrphans(stores, 1, 300)
  stores.on(1).availableBytes = 100 << 10
  stores.on(1).log!.rewrite = () => false
  pinnedAfterWrites(stores)
  const seen = chill(stores, 1)
  stores.on(1).disk.syncMs = 1e6
  stores.on(1).availableBytes = 1e9
  stores.world.runFor(1_900)
  t.equal(seen.reads, 0)
})
