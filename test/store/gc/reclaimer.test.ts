/** When a region is compacted, on a real engine whose rows differ in size. */
import { randomBytes } from 'node:crypto'
import { setImmediate } from 'node:timers/promises'
import t from 'tap'
import type { Test } from 'tap'
import { emptyBytes, fromUtf8 } from '../../../src/common/encoding/bytes.js'
import { ok } from '../../../src/common/result.js'
import { Cf } from '../../../src/engine/api.js'
import type { Engine, FamilyRange } from '../../../src/engine/api.js'
import { BatchWriter } from '../../../src/engine/batch-writer.js'
import { openRocksEngine } from '../../../src/engine/rocks-engine.js'
import { entryHeaderBytes } from '../../../src/store/apply/entry.js'
import type { Peer } from '../../../src/store/peer/peer.js'
import { Reclaimer } from '../../../src/store/gc/reclaimer.js'
import { Sample } from '../../../src/store/gc/sample.js'
import { waitFor } from '../../../src/verify/waiting.js'
import { flushed, key, submitted, temporaryFolder } from '../../engine/helpers.js'

const rows = Array.from({ length: 5_000 }, (_, at) => at)
const isLarge = (row: number): boolean => row % 100 === 0
/** Sparse, so that RocksDB could shorten its index keys. */
const keyOf = (row: number): Uint8Array => key(`r${String(row * 3).padStart(5, '0')}-suffix`)
const [large, small] = [rows.filter(isLarge), rows.filter(row => !isLarge(row))]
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

function openEngine(t: Test): Engine {
  const folder = temporaryFolder()
  const engine = openRocksEngine({ path: folder.path })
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
  void t.test(`of 13,000 regions with ${name}, those that lose their large values are compacted, and no other`, async t => {
    const engine = openEngine(t)
    const regions = Array.from({ length: 13_000 }, (_, at) => `r${String(at).padStart(5, '0')}`)
    // Each of these has 3 values of 100 KiB among 1,000 small ones. The second kind keeps them.
    const [losing, keeping] = [0, 1].map(rest => regions.filter((_, at) => at % 200 === rest)) as [string[], string[]]
    const mixed = new Set([...losing, ...keeping])
    const rowOf = (region: string, row: number): Uint8Array => key(`${region}-${String(row).padStart(3, '0')}`)
    const stored = new BatchWriter()
    for (const region of mixed)
      for (let row = 0; row < 1_000; row++)
        stored.put(Cf.Default, rowOf(region, row), row % 20 === 7 && row < 60 ? randomBytes(100 << 10) : key('v'))
    await submitted(engine, stored.finish())
    await flushed(engine)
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
  })
}

t.test('the keys that wait for an estimate are limited for the store, in number and in bytes', async t => {
  for (const load of [
    { regions: 2_000, keys: 256 },
    { regions: 13_000, keys: 4 },
    { regions: 50, keys: 256, keyBytes: 4_000 },
  ]) {
    const estimated = { keys: 0, bytes: 0 }
    const estimateLater: Engine['estimateLater'] = (ranges, done) => {
      for (const { start } of ranges.filter(({ end }) => end.length > 0)) {
        estimated.keys++
        estimated.bytes += start.length
      }
      queueMicrotask(() => done(ok(ranges.map(() => ({ bytes: 0, rows: 0, rawBytes: 0 })))))
    }
    const engine = { estimateLater } as Engine
    const reclaimer = new Reclaimer({ engine, config: { regionSplitBytes: 8 << 20 }, guarded: run => run() })
    applyElsewhere(reclaimer, load, putSmall)
    applyElsewhere(reclaimer, load, del)
    for (let run = 0; run < 2_000; run++) {
      reclaimer.run()
      await setImmediate()
    }
    t.ok(estimated.keys > 500 && estimated.keys <= 16_384 && estimated.bytes <= 4 << 20, JSON.stringify(estimated))
  }
})

t.test('regions with only a few sampled keys are compacted if such regions delete large values', async t => {
  /** Each of 2,000 regions has 6 MiB, and deletes 256 rows. `largeRows` of them have 128 KiB. */
  const compactedWith = async (largeRows: number): Promise<number> => {
    let compacted = 0
    const bytesOf = ({ cf, start, end }: FamilyRange): number => {
      if (end.length === 0) return cf === Cf.Default ? 6 << 20 : 0
      return (Number(fromUtf8(start).slice(1)) * 37) % 256 < largeRows ? 128 << 10 : 0
    }
    const engine: Pick<Engine, 'estimateLater' | 'compact'> = {
      estimateLater: (ranges, done) =>
        queueMicrotask(() => done(ok(ranges.map(range => ({ bytes: bytesOf(range), rows: 1e5, rawBytes: 0 }))))),
      compact: cf => {
        if (cf === Cf.Default) compacted++
        return true
      },
    }
    const config = { regionSplitBytes: 8 << 20 }
    const reclaimer = new Reclaimer({ engine: engine as Engine, config, guarded: run => run() })
    applyElsewhere(reclaimer, { regions: 2_000, keys: 256 }, del)
    for (let run = 0; run < 30; run++) {
      reclaimer.run()
      await setImmediate()
    }
    return compacted
  }
  const [ofMany, ofFew] = [await compactedWith(26), await compactedWith(1)]
  t.ok(ofMany >= 1_980, `${ofMany} regions of which half is dead`)
  t.ok(ofFew <= 50, `${ofFew} regions of which a fiftieth is dead`)
  t.equal(await compactedWith(0), 0)
})

t.test('deleted ranges are noticed despite deletes in 13,000 regions', async t => {
  let compacted = 0
  const engine: Pick<Engine, 'estimateLater' | 'compact'> = {
    estimateLater: (ranges, done) => {
      // Only a whole region and its deleted range have rows.
      const sizes = ranges.map(({ cf, start }) => (cf === Cf.Default && fromUtf8(start) === 'x' ? 6 << 20 : 0))
      queueMicrotask(() => done(ok(sizes.map(bytes => ({ bytes, rows: bytes / 64, rawBytes: 0 })))))
    },
    compact: cf => {
      if (cf === Cf.Default) compacted++
      return true
    },
  }
  const config = { regionSplitBytes: 8 << 20 }
  const reclaimer = new Reclaimer({ engine: engine as Engine, config, guarded: run => run() })
  applyElsewhere(reclaimer, { regions: 20, keys: 1 }, batch => batch.deleteRange(Cf.Default, key('x'), key('y')))
  applyElsewhere(reclaimer, { regions: 13_000, keys: 16 }, del)
  reclaimer.run()
  await setImmediate()
  t.equal(compacted, 20)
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

t.test('a sample is bounded, and estimates a periodic stream', t => {
  for (const period of [2, 3, 8, 10]) {
    const sample = new Sample<number>({ bytesMax: Infinity, streamItemsMax: 256 }, () => 1)
    const stream = sample.newStream()
    for (let at = 0; at < 100_000; at++) if (sample.takesNext(stream)) sample.add(stream, at)
    const { items, weight } = sample.drain(stream)
    const [size, multiples] = [items.length, weight * items.filter(item => item % period === 0).length]
    t.ok(
      size <= 256 && Math.abs((multiples * period) / 100_000 - 1) < 0.25,
      `period ${period}: ${multiples} from ${size} items`,
    )
  }
  t.end()
})

t.test('a sample of more streams than it has space for estimates their total, again and again', t => {
  const sample = new Sample<number>({ bytesMax: 1_000, streamItemsMax: 256 }, () => 1)
  const streams = Array.from({ length: 5_000 }, () => sample.newStream())
  for (const length of [1, 3, 100, 1]) {
    for (let at = 0; at < length; at++)
      for (const stream of streams) if (sample.takesNext(stream)) sample.add(stream, at)
    let [size, total] = [0, 0]
    for (const stream of streams) {
      const { items, weight } = sample.drain(stream)
      size += items.length
      total += weight * items.length
    }
    t.ok(
      size >= 700 && size <= 1_000 && Math.abs(total / streams.length / length - 1) < 0.25,
      `streams of ${length}: ${total} from ${size} items`,
    )
  }
  t.end()
})
