/** Runs the scenarios of modelled-disk.test.ts that its arguments name, and prints what they observe as JSON. */
import { randomBytes } from 'node:crypto'
import { isDeepStrictEqual } from 'node:util'
import { batchReads, onThread, secondKeyspaceRow, shortReads, type Read } from '../../bench/cold-reads/cold-engine.js'
import { ModelledDisk } from '../../bench/harness/modelled-disk.js'
import { emptyBytes } from '../../src/common/encoding/bytes.js'
import { encodeBytes } from '../../src/common/encoding/memcomparable.js'
import type { KeyRange } from '../../src/common/keys/key-range.js'
import { fieldType, MysqlType } from '../../src/coprocessor/types/field-type.js'
import { Cf } from '../../src/engine/api.js'
import {
  openRocksEngine,
  tableReads,
  type RocksEngine,
  type RocksEngineOptions,
} from '../../src/engine/rocks-engine.js'
import { fixedKnobs } from '../../src/sim/drawn-knobs.js'
import { waitFor } from '../../src/verify/waiting.js'
import { ScanBed } from '../coprocessor/scan/kit.js'
import { rowKey, rowV2 } from '../coprocessor/tidb-rows.js'
import { seededRandom } from '../raft/random.js'
import { seed } from '../seed.js'
import { nextTurn } from './helpers.js'

const [path, ...names] = process.argv.slice(2) as [string, ...string[]]
const disk = ModelledDisk.ofProcess()!
const get = shortReads['raw get']
/** The rows of different slots share neither a block nor a page. There are 200. */
const slots = (from: number, count: number): number[] => Array.from({ length: count }, (_, at) => (from + at) * 200)

/** The engine has cached its filters and indexes, and no block of a slot. The page cache is empty. */
async function withEngine<T>(
  run: (engine: RocksEngine) => Promise<T>,
  options?: Partial<RocksEngineOptions>,
): Promise<T> {
  disk.set('micros', 0)
  const engine = openRocksEngine({ path, ...options })
  for (const row of slots(0, 200)) for (const read of [get, shortReads['MVCC get']]) read(engine, row + 100).now()
  disk.emptyPageCache()
  for (const [field, value] of [
    ['reads', 0],
    ['mainThreadWaits', 0],
    ['micros', 100],
  ] as const)
    disk.set(field, value)
  try {
    return await run(engine)
  } finally {
    disk.set('isHeld', 0)
    await engine.close()
  }
}

/** @returns the counter, once it has reached `wanted` or has had enough time */
async function reached(counter: () => number, wanted: number): Promise<number> {
  await waitFor('the counter', 10_000, () => counter() >= wanted || undefined, 2).catch(() => {})
  return counter()
}

async function forEach<Maker>(
  makers: Record<string, Maker>,
  observe: (maker: Maker) => Promise<unknown>,
): Promise<unknown> {
  const observed: Record<string, unknown> = {}
  for (const [name, maker] of Object.entries(makers)) observed[name] = await observe(maker)
  return observed
}

const areRight = (reads: readonly Read[], results: readonly unknown[]): boolean =>
  reads.every((read, at) => isDeepStrictEqual(results[at], read.now()))

const scenarios: Record<string, () => Promise<unknown>> = {
  depth: () =>
    forEach(shortReads, readOf =>
      withEngine(async engine => {
        disk.set('isHeld', 1)
        const reads = slots(0, 64).map(row => readOf(engine, row))
        const results = Promise.all(reads.map(onThread))
        const atDisk = await reached(() => disk.get('reads'), 56)
        disk.set('isHeld', 0)
        return { isDeep: atDisk >= 56 || atDisk, areRight: areRight(reads, await results) }
      }),
    ),

  besideBatches: () =>
    forEach(batchReads, readOf =>
      withEngine(async engine => {
        disk.set('isHeld', 1)
        const batches = Array.from({ length: 8 }, (_, at) =>
          readOf(engine, [...slots((at % 4) * 32, 32), ...slots(0, 150)]),
        )
        const before = tableReads().misses
        const begun = (): number => tableReads().misses - before
        const results = Promise.all(batches.map(onThread))
        const ofBatches = await reached(begun, 128)
        let isCachedServed = false
        const gets = [onThread(get(engine, 100)).then(() => (isCachedServed = true)), onThread(get(engine, 190 * 200))]
        const ofGet = (await reached(begun, ofBatches + 1)) - ofBatches
        await reached(() => Number(isCachedServed), 1)
        const observed = { ofBatches, ofGet, isCachedServed }
        disk.set('isHeld', 0)
        await Promise.all(gets)
        return { ...observed, areRight: areRight(batches, await results) }
      }),
    ),

  // The second keyspace's batch is the last to arrive, and twice as long as the others. The thread that has one of its slices may
  // lose its core while the others finish, so the median of three runs counts.
  keyspaces: () =>
    forEach(batchReads, async readOf => {
      const placeIn = async (engine: RocksEngine): Promise<number> => {
        disk.set('isHeld', 1)
        const batches = Array.from({ length: 200 }, () => readOf(engine, slots(0, 64)))
        const other = readOf(engine, slots(secondKeyspaceRow / 200, 128))
        let finished = 0
        const results = Promise.all(batches.map(read => onThread(read).then(() => finished++)))
        const place = onThread(other).then(() => finished)
        disk.set('isHeld', 0)
        await results
        return await place
      }
      const places = [await withEngine(placeIn), await withEngine(placeIn), await withEngine(placeIn)]
      return places.sort((left, right) => left - right)[1]
    }),

  // The first slice is cached, and the second one waits for the disk.
  progress: () =>
    withEngine(async engine => {
      const cached = slots(0, 32).map(row => row + 100)
      disk.set('isHeld', 1)
      const result = onThread(batchReads['raw batch get'](engine, [...cached, ...slots(0, 32)]))
      // The slice may be finished already.
      const id = engine.stats().oldestRead! % 2 ** 31
      await reached(() => disk.get('reads'), 32)
      const afterSlice = engine.stats().oldestRead
      const whileHeld = engine.stats().oldestRead
      disk.set('isHeld', 0)
      await result
      return { changesWithSlice: afterSlice !== id, staysWhileHeld: whileHeld === afterSlice }
    }),

  // The oldest batch has two slices. Between them it waits for 150 batches that are full after their first key.
  progressInQueue: () =>
    withEngine(async engine => {
      const readOf = batchReads['raw batch get']
      disk.set('isHeld', 1)
      disk.set('micros', 50_000)
      const oldest = readOf(engine, Array<number>(64).fill(0))
      const others = slots(1, 150).map(row => readOf(engine, Array<number>(33).fill(row), 0))
      const results = Promise.all([oldest, ...others].map(onThread))
      const id = engine.stats().oldestRead! % 2 ** 31
      disk.set('isHeld', 0)
      const seen = new Set<number>()
      const hasSeenEnough = (): true | undefined => {
        const { oldestRead = 0 } = engine.stats()
        return oldestRead % 2 ** 31 !== id || seen.add(oldestRead).size === 4 || undefined
      }
      await waitFor('the oldest read', 60_000, hasSeenEnough, 2)
      disk.set('micros', 0)
      await results
      return seen.size
    }),

  onLoop: () =>
    forEach(shortReads, readOf =>
      withEngine(async engine => {
        const [absent, resident] = slots(1, 2).map(row => readOf(engine, row)) as [Read, Read]
        const before = tableReads()
        const isAbsentCold = absent.tryNow() === 'cold'
        const waits = disk.get('mainThreadWaits') + tableReads().countOnLoop - before.countOnLoop
        disk.set('micros', 0)
        const tried = resident.tryNow()
        const wasResident = await new Promise(resolve =>
          readOf(engine, slots(5, 1)[0]!).later((_result, _blocks, was) => resolve(was === true)),
        )
        return { isAbsentCold, waits, resident: tried === 'cold' ? tried : areRight([resident], [tried]), wasResident }
      }),
    ),

  loopLimits: () =>
    withEngine(async engine => {
      const blocksOf = async (reads: readonly Read[]): Promise<number> => {
        await nextTurn()
        const before = tableReads().residentOnLoop
        for (const read of reads) read.tryNow()
        return tableReads().residentOnLoop - before
      }
      const gets = (from: number, count: number): Read[] => slots(from, count).map(row => get(engine, row))
      disk.set('micros', 0)
      const inTurn = await blocksOf(gets(0, 100))
      const inNextTurn = await blocksOf(gets(100, 1))
      const inRead = await blocksOf([batchReads['raw batch get'](engine, slots(110, 20))])
      disk.set('micros', 100)
      const { misses } = tableReads()
      for (let tries = 0; tries < 200; tries++) await blocksOf(gets(190, 1))
      return { inTurn, inNextTurn, inRead, missesOf200: tableReads().misses - misses }
    }),

  // A push-down scan blocks its thread, here the main one.
  lookUps: async () => {
    const bed = new ScanBed()
    const engineKey = (handle: number): Uint8Array => encodeBytes(rowKey(1, handle))
    const ranges = (rows: readonly number[]): KeyRange[] =>
      rows.map(row => ({ start: engineKey(row), end: engineKey(row + 1) }))
    const columns = [{ id: 1, type: fieldType(MysqlType.longLong), isHandle: false, defaultValue: '' }]
    const scan = {
      kind: 'table',
      hasIntHandles: true,
      descending: false,
      primaryColumnIds: [],
      primaryPrefixColumnIds: [],
      columns,
    } as const
    disk.set('micros', 0)
    bed.put(
      Array.from({ length: 13_000 }, (_, at) => [rowKey(1, at), rowV2({ 1: at, 2: randomBytes(100).toString('hex') })]),
    )
    bed.engine.compact(Cf.Write, emptyBytes, emptyBytes)
    await waitFor('the compaction', 60_000, () => bed.engine.stats().isCompacting === false || undefined)
    await bed.scan(scan, { ranges: ranges(slots(0, 64).map(row => row + 100)) })
    disk.emptyPageCache()
    const { misses } = tableReads()
    disk.set('micros', 100)
    const { rows } = await bed.scan(scan, { ranges: ranges(slots(0, 64)) })
    await bed.close()
    return {
      areRight: isDeepStrictEqual(rows.flat().map(Number), slots(0, 64)),
      begunAhead: tableReads().misses - misses,
    }
  },

  // Slices of five keys, three passes and almost no block cache.
  sameResults: () =>
    withEngine(
      async engine => {
        const random = seededRandom(seed)
        // Some of the rows do not exist.
        const row = (): number => random.below(44_000)
        const wrong: string[] = []
        for (let round = 0; round < 30; round++) {
          const rows = Array.from({ length: 1 + random.below(24) }, row)
          const bytesMax = random.below(2) === 0 ? 1 << 20 : random.below(rows.length * 220)
          const reads = [
            ...Object.entries(shortReads).map(([name, readOf]) => [name, readOf(engine, row())] as const),
            // The blocking form reads the keys in their sorted order, and may then return fewer than fit.
            ...Object.entries(batchReads).map(
              ([name, readOf]) =>
                [
                  name,
                  readOf(
                    engine,
                    rows.toSorted((a, b) => a - b),
                    bytesMax,
                  ),
                ] as const,
            ),
          ]
          for (const [name, read] of reads) {
            disk.emptyPageCache()
            disk.set('micros', random.below(2) * 20)
            const results = [read.tryNow(), await onThread(read)].filter(result => result !== 'cold')
            disk.set('micros', 0)
            if (!results.every(result => areRight([read], [result]))) wrong.push(`${name} in round ${round}`)
          }
        }
        const { misses, filesWithoutNoWait } = tableReads()
        const damages = engine.damages().length
        return { wrong, damages, hasMissed: misses > 0, wasRefused: filesWithoutNoWait > 0 }
      },
      { blockCacheBytes: 4 << 10, knobs: fixedKnobs({ 'engine.read.slice-keys': 5, 'engine.read.passes': 3 }) },
    ),
}

const observed: Record<string, unknown> = {}
for (const name of names) observed[name] = await scenarios[name]!()
console.log(JSON.stringify(observed))
