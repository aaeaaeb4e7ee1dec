/** The reads of a store's background work: estimates, split keys and flushed values. */
import { randomBytes } from 'node:crypto'
import t, { type Test } from 'tap'
import { emptyBytes } from '../../src/common/encoding/bytes.js'
import { afterKey } from '../../src/common/keys/key-range.js'
import {
  Cf,
  type Engine,
  type FamilyRange,
  type HiddenSize,
  type RangeSize,
  type ScanOptions,
  type ScanPage,
} from '../../src/engine/api.js'
import { BatchWriter } from '../../src/engine/batch-writer.js'
import { MemEngine } from '../../src/engine/mem-engine.js'
import { openRocksEngine, tableReads, type RocksEngine } from '../../src/engine/rocks-engine.js'
import { waitFor } from '../../src/verify/waiting.js'
import { awaited, flushed, key, submitted, temporaryFolder, text } from './helpers.js'

const rowCount = 20_000
const keyOf = (row: number): Uint8Array => key(String(row).padStart(6, '0'))
const rangeOf = (from: number, to: number): FamilyRange => ({ cf: Cf.Default, start: keyOf(from), end: keyOf(to) })
const everything = { cf: Cf.Default, start: emptyBytes, end: emptyBytes }
const noise = randomBytes(100 * rowCount)
const rows = Array.from({ length: rowCount }, (_, row) => row)
  .reduce(
    (batch, row) => batch.put(Cf.Default, keyOf(row), noise.subarray(100 * row, 100 * row + 100)),
    new BatchWriter(),
  )
  .finish()
const estimated = (engine: Engine, ranges: readonly FamilyRange[]) =>
  awaited<readonly RangeSize[]>(done => engine.estimateLater(ranges, done))
const hiddenBy = (engine: Engine, batch: BatchWriter, allowance = { left: Infinity }) =>
  awaited<readonly HiddenSize[]>(done => engine.estimateHiddenLater(batch.finish(), allowance, done))
const middleOf = (engine: Engine, range: FamilyRange) =>
  awaited<Uint8Array | undefined>(done => engine.middleKeyLater(range, done))

async function coldRocks(t: Test): Promise<RocksEngine> {
  const { path, remove } = temporaryFolder()
  const before = openRocksEngine({ path })
  await submitted(before, rows)
  await before.close()
  const engine = openRocksEngine({ path, blockCacheBytes: 1 << 20 })
  t.teardown(async () => {
    await engine.close()
    remove()
  })
  return engine
}

async function inMemory(): Promise<Engine> {
  const engine = new MemEngine({ defer: run => void setImmediate(run) })
  await submitted(engine, rows)
  await flushed(engine)
  return engine
}

for (const [name, open] of Object.entries({ RocksEngine: coldRocks, MemEngine: inMemory })) {
  await t.test(`${name} gives the results of the blocking calls, and reads no table on the event loop`, async t => {
    const engine = await open(t)
    const ranges = [everything, ...Array.from({ length: 150 }, (_, at) => rangeOf(100 * at, 130 * at))]
    const { countOnLoop } = tableReads()
    const [sizes, middle, none] = await Promise.all([
      estimated(engine, ranges),
      middleOf(engine, everything),
      middleOf(engine, rangeOf(5, 6)),
    ])
    t.equal(tableReads().countOnLoop, countOnLoop)
    t.strictSame(
      sizes.map(({ bytes, rows }) => ({ bytes, rows })),
      ranges.map(({ cf, start, end }) => ({
        bytes: engine.approximateBytes(cf, start, end),
        rows: engine.approximateRows(cf, start, end),
      })),
    )
    t.strictSame([text(middle), none], [text(engine.middleKey(Cf.Default, emptyBytes, emptyBytes)), undefined])
  })

  await t.test(`${name} estimates what deletes hide like their ranges`, async t => {
    const engine = await open(t)
    const keys = Array.from({ length: 1_000 }, (_, row) => keyOf(row))
    const batch = keys.reduce((batch, one) => batch.del(Cf.Default, one), new BatchWriter())
    const { countOnLoop } = tableReads()
    const sizes = await hiddenBy(engine, batch.deleteRange(Cf.Default, keyOf(5_000), emptyBytes))
    t.equal(tableReads().countOnLoop, countOnLoop)
    const range = [Cf.Default, keyOf(5_000), emptyBytes] as const
    t.strictSame(sizes, [
      ...keys
        .map((one, index) => ({ index, bytes: engine.approximateBytes(Cf.Default, one, afterKey(one)), rows: 0 }))
        .filter(({ bytes }) => bytes > 0),
      { index: keys.length, bytes: engine.approximateBytes(...range), rows: engine.approximateRows(...range) },
    ])
  })

  await t.test(`${name} reports as persisted only what it has flushed`, async t => {
    const engine = await open(t)
    const put = (value: string, ...keys: string[]) =>
      submitted(
        engine,
        keys.reduce((batch, one) => batch.put(Cf.Raft, key(one), key(value)), new BatchWriter()).finish(),
      )
    await put('flushed', 'a')
    await flushed(engine)
    await put('unflushed', 'a', 'b')
    const values = await awaited<readonly (Uint8Array | undefined)[]>(done =>
      engine.getPersistedLater(Cf.Raft, [key('b'), key('a')], done),
    )
    t.strictSame(values.map(text), [undefined, 'flushed'])
  })
}

await t.test('puts find the large values of new files, and read nothing for keys that have none', async t => {
  const engine = await coldRocks(t)
  const putsOf = (some: readonly number[], value: Uint8Array): BatchWriter =>
    some.reduce((batch, row) => batch.put(Cf.Default, keyOf(row), value), new BatchWriter())
  const all = Array.from({ length: rowCount }, (_, row) => row)
  const { count } = tableReads()
  t.strictSame(await hiddenBy(engine, putsOf(all, emptyBytes)), [])
  t.equal(tableReads().count, count)
  // The second file has more large values than it lists.
  for (const large of [[7, 9_000, 15_000], all.slice(10_000, 10_300)]) {
    await submitted(engine, putsOf(large, noise.subarray(0, 40 << 10)).finish())
    await flushed(engine)
    const sizes = await hiddenBy(engine, putsOf(all, emptyBytes))
    const found = sizes.filter(({ bytes }) => bytes >= 40 << 10).map(({ index }) => index)
    t.strictSame(
      large.filter(row => !found.includes(row)),
      [],
    )
    if (large.length === 3) t.equal(sizes.length, 3)
  }
})

await t.test('keys that no file lists get lookups while the allowance lasts, or they find large values', async t => {
  const engine = await coldRocks(t)
  const putsOf = (keys: readonly Uint8Array[], value: Uint8Array = emptyBytes): BatchWriter =>
    keys.reduce((batch, one) => batch.put(Cf.Default, one, value), new BatchWriter())
  const keys = Array.from({ length: 600 }, (_, row) => keyOf(row))
  const unlisted = keys.filter((_, row) => row % 2 === 0)
  const small = keys.filter((_, row) => row % 2 === 1)
  const listed = keyOf(101)
  for (const large of [unlisted, [listed]]) {
    await submitted(engine, putsOf(large, noise.subarray(0, 80 << 10)).finish())
    await flushed(engine)
  }
  const foundOf = async (some: readonly Uint8Array[], left: number): Promise<[found: number, left: number]> => {
    const allowance = { left }
    const sizes = await hiddenBy(engine, putsOf(some), allowance)
    return [sizes.filter(({ bytes }) => bytes >= 80 << 10).length, allowance.left]
  }
  t.strictSame(await foundOf(keys, 0), [1, 0], 'a listed key needs no allowance')
  t.strictSame(await foundOf([...small.slice(100, 200), ...unlisted], 100), [0, 0])
  t.equal((await foundOf(keys, 1))[0], unlisted.length + 1)
})

await t.test('estimates take one place in the read queue, even in a full one, and all end with the engine', async t => {
  const engine = await coldRocks(t)
  while (engine.getLater(Cf.Default, keyOf(0), 0, () => {}) !== undefined);
  const { readsWaiting } = engine.stats()
  const estimates = [1, 2, 3].map(() => estimated(engine, [everything]))
  t.equal(engine.stats().readsWaiting, readsWaiting + 1)
  t.equal((await Promise.all(estimates)).length, 3)
  const ends = Promise.allSettled(Array.from({ length: 1_000 }, () => estimated(engine, [everything])))
  await engine.close()
  t.match((await ends).at(-1), { reason: { code: 'closed' } })
})

await t.test('the stamp of a range changes with its own files, and not with writes on both sides of it', async t => {
  const engine = await coldRocks(t)
  const range = rangeOf(5_000, 6_000)
  const stampAfter = async (batch: BatchWriter): Promise<number> => {
    await submitted(engine, batch.finish())
    await flushed(engine)
    // This lists the files again, as a store does before each of its reports.
    engine.reclaim(3_600_000)
    await waitFor('the listing', 60_000, () => engine.stats().isCompacting === false || undefined)
    return engine.fileStamp(range)
  }
  const first = await stampAfter(new BatchWriter())
  t.equal(await stampAfter(new BatchWriter().del(Cf.Default, keyOf(1)).del(Cf.Default, keyOf(9_000))), first)
  t.not(await stampAfter(new BatchWriter().del(Cf.Default, keyOf(5_500))), first)
})

const pagings: Record<string, Pick<ScanOptions, 'rowsMax' | 'bytesMax' | 'valueTailBytes'>> = {
  'a Raft snapshot': { rowsMax: 4_096, bytesMax: 1 << 20 },
  'a sweep of expired rows': { rowsMax: 1_024, bytesMax: 1 << 20, valueTailBytes: 9 },
}
for (const [name, paging] of Object.entries(pagings)) {
  await t.test(`uncached pages like those of ${name} read the tables about once`, async t => {
    const engine = await coldRocks(t)
    const { bytes } = tableReads()
    for (let start: Uint8Array | undefined = emptyBytes; start !== undefined;) {
      const options: ScanOptions = { ...everything, ...paging, start, isOnce: true }
      const page = await awaited<ScanPage>(done => engine.scanLater(options, done))
      start = page.more ? afterKey(page.rows.at(-1)!.key) : undefined
    }
    const ratio = (tableReads().bytes - bytes) / engine.stats().diskBytes
    t.ok(ratio > 0.9 && ratio <= 1.5, ratio.toFixed(2))
  })
}
