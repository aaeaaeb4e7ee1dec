/** When a region is compacted, on a real engine whose rows differ in size. */
import { randomBytes } from 'node:crypto'
import { setImmediate } from 'node:timers/promises'
import t, { type Test } from 'tap'
import { emptyBytes, fromUtf8 } from '../../../src/common/encoding/bytes.js'
import { ok } from '../../../src/common/result.js'
import { Cf, type Engine } from '../../../src/engine/api.js'
import { BatchWriter, readBatch, type BatchRecord } from '../../../src/engine/batch-writer.js'
import { openRocksEngine, tableReads } from '../../../src/engine/rocks-engine.js'
import { entryHeaderBytes } from '../../../src/store/replica/apply/entry.js'
import type { Peer } from '../../../src/store/replica/peer.js'
import { Reclaimer } from '../../../src/store/gc/reclaimer.js'
import { weightOf } from '../../../src/store/gc/sample.js'
import { waitFor } from '../../../src/verify/waiting.js'
import { flushed, key, submitted, temporaryFolder } from '../../engine/helpers.js'

const rows = Array.from({ length: 5_000 }, (_, at) => at)
const isLarge = (row: number): boolean => row % 100 === 0
/** Sparse, so that RocksDB could shorten its index keys. */
const keyOf = (row: number): Uint8Array => key(`r${String(row * 3).padStart(5, '0')}-suffix`)
const large = rows.filter(isLarge)
const small = rows.filter(row => !isLarge(row))
const remove = (some: readonly number[]): BatchWriter =>
  some.reduce((batch, row) => batch.del(Cf.Default, keyOf(row)), new BatchWriter())
const shrink = (some: readonly number[]): BatchWriter =>
  some.reduce((batch, row) => batch.put(Cf.Default, keyOf(row), key('v')), new BatchWriter())

const entryOf = (batch: Uint8Array): Uint8Array => Buffer.concat([new Uint8Array(entryHeaderBytes), batch])

/** Writes of `keys` keys, in each of `regions` regions that have no rows and follow the region of `reclaim`. */
function applyElsewhere(
  reclaimer: Reclaimer,
  { regions, keys, keyBytes = 0 }: { regions: number; keys: number; keyBytes?: number },
  write: (batch: BatchWriter, key: Uint8Array) => void,
): void {
  const batch = new BatchWriter()
  for (let at = 0; at < keys; at++) write(batch, key(`x${at}`.padEnd(keyBytes)))
  const entry = entryOf(batch.finish())
  const region = { startKey: key('x'), endKey: emptyBytes }
  for (let at = 0; at < regions; at++) reclaimer.onApplied({ isRemoved: false, region } as Peer, entry)
}
const putSmall = (batch: BatchWriter, at: Uint8Array): void => void batch.put(Cf.Default, at, key('v'))
const del = (batch: BatchWriter, at: Uint8Array): void => void batch.del(Cf.Default, at)

function openEngine(t: Test, options: { readonly blockCacheBytes?: number } = {}): Engine {
  const folder = temporaryFolder()
  const engine = openRocksEngine({ path: folder.path, ...options })
  t.teardown(async () => {
    await engine.close()
    folder.remove()
  })
  return engine
}
const reclaimerOf = (engine: Engine): Reclaimer =>
  new Reclaimer({ engine, config: { regionSplitBytes: 8 << 20 }, guarded: run => run() })
const estimates = (engine: Engine): Promise<true> =>
  waitFor('the estimates', 60_000, () => engine.stats().readsWaiting === 0 || undefined, 1)

/**
 * A region of 50 values of 128 KiB among 4,950 of 20 bytes. Each of `runs` is applied, and followed by a run of the reclaimer.
 * @param afterFirst  called when the first is applied
 */
async function reclaim(
  t: Test,
  runs: readonly BatchWriter[],
  afterFirst?: (reclaimer: Reclaimer) => void,
): Promise<{ readonly isCompacted: boolean; readonly bytes: () => number }> {
  const engine = openEngine(t)
  const all = rows.reduce(
    (batch, row) => batch.put(Cf.Default, keyOf(row), randomBytes(isLarge(row) ? 128 << 10 : 20)),
    new BatchWriter(),
  )
  await submitted(engine, all.finish())
  await flushed(engine)
  const compactions = t.capture(engine, 'compact', engine.compact.bind(engine))
  const reclaimer = reclaimerOf(engine)
  const peer = { isRemoved: false, region: { startKey: emptyBytes, endKey: key('x') } } as Peer
  for (const run of runs) {
    const batch = run.finish()
    if (batch.length > 0) {
      await submitted(engine, batch)
      reclaimer.onApplied(peer, entryOf(batch))
    }
    if (run === runs[0]) afterFirst?.(reclaimer)
    reclaimer.run()
    await estimates(engine)
  }
  return { isCompacted: compactions().length > 0, bytes: () => engine.stats().diskBytes }
}

const pause = (): BatchWriter => new BatchWriter()
const freeing: Record<string, () => BatchWriter[]> = {
  'the large values are deleted': () => [remove(large), pause()],
  'the large values are deleted among more small rows than are sampled': () => [
    remove(rows.filter(row => row % 10 === 0)),
    pause(),
  ],
  'the large values are overwritten with small ones': () => [shrink(large), pause()],
  'the large values are overwritten after more small rows than are sampled': () => [
    shrink([...small.slice(0, 1_000), ...large]),
  ],
  'each large value is deleted by a range of its own': () => [
    large.reduce((batch, row) => batch.deleteRange(Cf.Default, keyOf(row), keyOf(row + 1)), new BatchWriter()),
    pause(),
  ],
  'the large values are deleted, and the deleting never pauses': () => [remove(large), remove([1]), remove([2])],
}
for (const [name, runs] of Object.entries(freeing)) {
  void t.test(`the space comes back when ${name}`, async t => {
    const { isCompacted, bytes } = await reclaim(t, runs())
    t.ok(isCompacted)
    if (isCompacted) await waitFor('the space', 60_000, () => bytes() < 1 << 20 || undefined)
  })
}

const crowds: Record<string, (reclaimer: Reclaimer) => void> = {
  'a million deletes in one region': reclaimer => applyElsewhere(reclaimer, { regions: 1, keys: 1e6 }, del),
  'deletes in 50 regions': reclaimer => applyElsewhere(reclaimer, { regions: 50, keys: 5_000 }, del),
  'puts in 13,000 regions': reclaimer => applyElsewhere(reclaimer, { regions: 13_000, keys: 16 }, putSmall),
}
for (const [name, crowd] of Object.entries(crowds)) {
  void t.test(`large values among many deleted rows are noticed despite ${name}`, async t => {
    const runs = [remove(rows.filter(row => row % 10 === 0)), ...Array.from({ length: 20 }, pause)]
    t.ok((await reclaim(t, runs, crowd)).isCompacted)
  })
}

for (const [name, write] of Object.entries({ 'small puts': putSmall, deletes: del })) {
  void t.test(
    `of 13,000 regions with ${name}, those that lose their large values are compacted, and no other`,
    async t => {
      const engine = openEngine(t)
      const regions = Array.from({ length: 13_000 }, (_, at) => `r${String(at).padStart(5, '0')}`)
      // Each of these has 3 values of 100 KiB among 1,000 small ones. The second kind keeps them.
      const [losing, keeping] = [0, 1].map(rest => regions.filter((_, at) => at % 200 === rest)) as [string[], string[]]
      const mixed = new Set([...losing, ...keeping])
      const rowOf = (region: string, row: number): Uint8Array => key(`${region}-${String(row).padStart(3, '0')}`)
      // A file for each kind, so that both have few enough large values to list them.
      for (const kind of [losing, keeping]) {
        const stored = new BatchWriter()
        for (const region of kind)
          for (let row = 0; row < 1_000; row++)
            stored.put(Cf.Default, rowOf(region, row), row % 20 === 7 && row < 60 ? randomBytes(100 << 10) : key('v'))
        await submitted(engine, stored.finish())
        await flushed(engine)
      }
      const compactions = t.capture(engine, 'compact', () => true)
      const reclaimer = reclaimerOf(engine)
      for (const [at, region] of regions.entries()) {
        const batch = new BatchWriter()
        const from = keeping.includes(region) ? 100 : 0
        for (let row = 0; row < (mixed.has(region) ? 64 : 16); row++) write(batch, rowOf(region, from + row))
        const peer = { isRemoved: false, region: { startKey: key(region), endKey: key(`${region}.`) } } as Peer
        reclaimer.onApplied(peer, entryOf(batch.finish()))
        if (at % 500 === 0) await estimates(engine)
      }
      // A run checks 256 regions, and a region with deletes needs two checks.
      for (let run = 0; run < 110; run++) {
        reclaimer.run()
        await estimates(engine)
      }
      const compacted = new Set(compactions().map(({ args }) => fromUtf8(args[1])))
      t.equal(losing.filter(region => compacted.delete(region)).length, losing.length)
      t.equal(compacted.size, 0, 'regions without a dead large value')
    },
  )
}

t.test('small puts read little of a file that does not list its large values, and hide no deletes there', async t => {
  // The rows are a hundred times the cache. Their keys are long, so the index does not fit either.
  const engine = openEngine(t, { blockCacheBytes: 128 << 10 })
  const rowOf = (row: number): Uint8Array => key(`r${String(row).padStart(5, '0')}`.padEnd(1_000))
  const stored = new BatchWriter()
  for (let row = 0; row < 12_000; row++) stored.put(Cf.Default, rowOf(row), key('v'))
  for (let at = 0; at < 300; at++) stored.put(Cf.Default, key(`s${at}`), randomBytes(20 << 10))
  const largeKeys = Array.from({ length: 40 }, (_, at) => key(`t${at}`))
  for (const one of largeKeys) stored.put(Cf.Default, one, randomBytes(128 << 10))
  await submitted(engine, stored.finish())
  await flushed(engine)
  const compactions = t.capture(engine, 'compact', () => true)
  const reclaimer = reclaimerOf(engine)
  const apply = async (region: string, keys: readonly Uint8Array[], write: typeof del): Promise<void> => {
    const batch = new BatchWriter()
    for (const one of keys) write(batch, one)
    const peer = { isRemoved: false, region: { startKey: key(region), endKey: key(`${region}~`) } } as Peer
    reclaimer.onApplied(peer, entryOf(batch.finish()))
    await estimates(engine)
  }
  const run = async (): Promise<number> => {
    reclaimer.run()
    await estimates(engine)
    return compactions().length
  }
  const putEverywhere = async (): Promise<void> => {
    for (let region = 0; region < 60; region++) {
      const scattered = Array.from({ length: 200 }, (_, at) => rowOf(((region * 200 + at) * 7_919) % 12_000))
      await apply('r', scattered, putSmall)
    }
  }
  const before = tableReads().count
  await putEverywhere()
  const reads = tableReads().count - before
  t.ok(reads < 3_000, `${reads} reads for 12,000 puts`)
  await apply('t', largeKeys, del)
  t.ok((await run()) > 0, 'the deletes of the same run')
  await apply('t', largeKeys, putSmall)
  t.ok((await run()) > 0, 'the puts of the next run')
})

/** An engine in which each region of `applyElsewhere` has 6 MiB, and each write hides `bytesOf` of them. */
function fakeEngine(bytesOf: (record: BatchRecord) => number) {
  const seen = { keys: 0, keyBytes: 0, compactions: 0 }
  const engine: Pick<Engine, 'estimateLater' | 'estimateHiddenLater' | 'compact'> = {
    estimateLater: (ranges, done) => {
      const sizes = ranges.map(({ cf }) => ({ bytes: cf === Cf.Default ? 6 << 20 : 0, rows: 1e5, rawBytes: 0 }))
      queueMicrotask(() => done(ok(sizes)))
    },
    estimateHiddenLater: (batch, _allowance, done) => {
      const sizes = [...readBatch(batch)].map((record, index) => {
        seen.keys++
        seen.keyBytes += record.key.length
        return { index, bytes: bytesOf(record), rows: 0 }
      })
      queueMicrotask(() => done(ok(sizes.filter(({ bytes }) => bytes > 0))))
    },
    compact: cf => {
      if (cf === Cf.Default) seen.compactions++
      return true
    },
  }
  const reclaimer = reclaimerOf(engine as Engine)
  const run = async (times: number): Promise<void> => {
    for (let at = 0; at < times; at++) {
      reclaimer.run()
      await setImmediate()
    }
  }
  return { reclaimer, seen, run }
}

t.test('the keys that wait for a stalled engine take 2 MiB for each kind of lookup', async t => {
  for (const load of [
    { regions: 2_500, keys: 256 },
    { regions: 13_000, keys: 64 },
    { regions: 100, keys: 256, keyBytes: 4_000 },
  ]) {
    const { reclaimer, seen, run } = fakeEngine(() => 0)
    applyElsewhere(reclaimer, load, putSmall)
    applyElsewhere(reclaimer, load, del)
    await run(1)
    // A key has a record header, an owner and a weight.
    const bytes = seen.keyBytes + 28 * seen.keys
    t.ok(bytes >= 6 << 20 && bytes <= (6 << 20) + (240 << 10), JSON.stringify(seen))
  }
})

t.test('under steady writes to many regions, the estimates of a run are limited for the store', async t => {
  const { reclaimer, seen, run } = fakeEngine(() => 0)
  const region = { startKey: key('x'), endKey: emptyBytes }
  const peers = Array.from({ length: 40 }, () => ({ isRemoved: false, region }) as Peer)
  const entry = entryOf(shrink(rows.slice(0, 256)).finish())
  const keysIn = async (runs: number): Promise<number> => {
    const before = seen.keys
    for (let at = 0; at < runs; at++) {
      for (const peer of peers) reclaimer.onApplied(peer, entry)
      await run(1)
    }
    return (seen.keys - before) / runs
  }
  await keysIn(20)
  // A region's count restarts in every tenth run, and its 2,560 writes give 256 × (1 + ln 10) samples.
  const keys = await keysIn(10)
  t.ok(Math.abs(keys / (1_024 * (1 + Math.log(10))) - 1) < 0.05, `${keys} keys in a run`)
})

t.test('each of 2,000 regions is compacted if it deletes many large values, and none for a few', async t => {
  /** Each region deletes 256 rows. `largeRows` of them have 128 KiB. */
  const compactedWith = async (largeRows: number): Promise<number> => {
    const isLargeKey = (row: Uint8Array): boolean => (Number(fromUtf8(row).slice(1)) * 37) % 256 < largeRows
    const { reclaimer, seen, run } = fakeEngine(({ key }) => (isLargeKey(key) ? 128 << 10 : 0))
    for (let at = 0; at < 20; at++) {
      applyElsewhere(reclaimer, { regions: 100, keys: 256 }, del)
      await setImmediate()
    }
    await run(30)
    return seen.compactions
  }
  t.equal(await compactedWith(26), 2_000, 'half is dead')
  t.equal(await compactedWith(1), 0, 'a fiftieth is dead')
})

t.test('deleted values that are not large add up, even if each run sees only one', async t => {
  const compactsAfter = async (deletes: number): Promise<boolean> => {
    const { reclaimer, seen, run } = fakeEngine(() => 8 << 10)
    const peer = { isRemoved: false, region: { startKey: key('x'), endKey: emptyBytes } } as Peer
    for (const row of rows.slice(0, deletes)) {
      reclaimer.onApplied(peer, entryOf(remove([row]).finish()))
      await run(2)
    }
    return seen.compactions > 0
  }
  // 192 of them are a quarter of the region.
  t.strictSame([await compactsAfter(170), await compactsAfter(215)], [false, true])
})

t.test('deleted ranges are noticed despite deletes in 13,000 regions', async t => {
  const { reclaimer, seen, run } = fakeEngine(({ value }) => (value.length > 0 ? 6 << 20 : 0))
  applyElsewhere(reclaimer, { regions: 13_000, keys: 16 }, del)
  applyElsewhere(reclaimer, { regions: 20, keys: 1 }, batch => batch.deleteRange(Cf.Default, key('x'), key('y')))
  await run(Math.ceil(13_020 / 256))
  t.equal(seen.compactions, 20)
})

t.test('many small rows are enough, although they are few bytes', async t => {
  t.ok((await reclaim(t, [remove(small), pause()])).isCompacted)
})

t.test('a few rows are not worth a compaction, nor is a hot key', async t => {
  const hot = shrink(Array.from({ length: 20_000 }, () => 1))
  t.notOk(
    (await reclaim(t, [remove(small.slice(0, 200)), remove(large.slice(0, 3)), shrink(small), hot, pause(), pause()]))
      .isCompacted,
  )
})

t.test('a sample is small, and estimates a periodic stream', t => {
  const weights = Array.from({ length: 100_000 }, (_, at) => weightOf(at + 1))
  const size = weights.filter(weight => weight > 0).length
  t.ok(size < 2_000, `${size} writes`)
  for (const period of [1, 2, 3, 8, 10]) {
    const multiples = weights.reduce((sum, weight, at) => (at % period === 0 ? sum + weight : sum), 0)
    t.ok(Math.abs((multiples * period) / 100_000 - 1) < 0.25, `period ${period}: ${multiples}`)
  }
  t.end()
})
