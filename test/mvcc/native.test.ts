// The native reader answers what the reference answers, to the text, on histories that nobody thought of.
//   node dist/test/mvcc/native.test.js --histories=10000000 [--seed=N]    many more, or one again
import t from 'tap'
import { emptyBytes } from '../../src/common/encoding/bytes.js'
import { encodeBytes } from '../../src/common/encoding/memcomparable.js'
import { ts } from '../../src/common/ids.js'
import { Cf, type EngineReader, type Row } from '../../src/engine/api.js'
import { BatchWriter } from '../../src/engine/batch-writer.js'
import type { Knobs } from '../../src/common/knobs.js'
import { openRocksEngine, type RocksEngine } from '../../src/engine/rocks-engine.js'
import { packedPrefetch, packedRows, type PackedRead, type RowsResult } from '../../src/mvcc/packed-read.js'
import type { KeyMemory, KeyRead } from '../../src/mvcc/prefetch.js'
import type { GetRead, ScanRead } from '../../src/mvcc/read.js'
import { describeRead } from '../../src/mvcc/read-text.js'
import { bytesText, describeKeyError } from '../../src/mvcc/text.js'
import type { Random } from '../../src/common/env.js'
import { flushed, temporaryFolder } from '../engine/helpers.js'
import { rounds } from '../long.js'
import { drawKnobs, fixedKnobs } from '../knobs.js'
import { seededRandom } from '../raft/random.js'
import { ChangingKeys, holdManyLocks } from './changing-keys.js'
import {
  randomGet,
  randomHistories,
  randomKey,
  randomScan,
  recordsOf,
  tsEnd,
  type HistoryRecord,
  type KeyHistory,
} from './random-mvcc.js'
import { engineWith } from './stored.js'

const flagOf = (name: string): number | undefined => {
  const word = process.argv.find(each => each.startsWith(`--${name}=`))
  return word === undefined ? undefined : Number(word.slice(name.length + 3))
}
const firstSeed = flagOf('seed') ?? 1
/** Each of one key; a seed draws up to twelve. */
const histories = flagOf('histories') ?? (flagOf('seed') === undefined ? rounds(1_500, 100_000) : 1)
const seedsInEngine = 1_000
let historiesDrawn = 0

const rowText = (row: Row | undefined): string =>
  row === undefined ? '-' : `${bytesText(row.key)}=${bytesText(row.value)}`

function describeRows({ rows, commitTs, errors, keysRead, resume, statistics }: RowsResult): string {
  return [
    ...rows.unpack().map((row, at) => `${rowText(row)}${commitTs[at] === undefined ? '' : ` @${commitTs[at]}`}`),
    ...errors.map(describeKeyError),
    `keys ${keysRead} ${resume === undefined ? 'done' : `resume ${bytesText(resume)}`} ${Object.values(statistics).join('/')}`,
  ].join('\n')
}

const describeMemories = (memories: readonly KeyMemory[]): string =>
  memories
    .map(({ lock, versions, value }) =>
      [
        `lock ${lock === undefined ? '-' : bytesText(lock)} value ${rowText(value)}`,
        ...(versions === undefined
          ? []
          : [
              versions.newest,
              versions.newestCommit,
              versions.data,
              versions.own,
              versions.atStart,
              versions.dataAfterStart,
            ].map(rowText)),
        `${versions?.versionsToData}`,
      ].join(' '),
    )
    .join('\n')

function randomPrefetch(random: Random, histories: readonly KeyHistory[]): KeyRead[] {
  return Array.from({ length: 1 + random.below(5) }, () => {
    const key = random.below(4) === 0 ? randomKey(random) : histories[random.below(histories.length)]!.key
    const startTs = ts(BigInt(1 + random.below(tsEnd)))
    const value = (['none', 'newest', ts(BigInt(1 + random.below(tsEnd)))] as const)[random.below(3)]!
    return { key, engineKey: encodeBytes(key), startTs, withVersions: random.below(4) > 0, value }
  })
}

function outcome(answer: () => string): string {
  try {
    return answer()
  } catch (error) {
    return `thrown: ${String(error)}`
  }
}

/** @returns what both answer, when it is not the same */
function differs<T>(
  native: EngineReader,
  reference: EngineReader,
  read: PackedRead<T>,
  describe: (answer: T) => string,
): string | undefined {
  const found = outcome(() => describe(read.decode(native.records!.read(read.request()))))
  const expected = outcome(() => describe(read.reference(reference)))
  return found === expected ? undefined : `native:\n${found}\nreference:\n${expected}`
}

/**
 * A scan that jumps over an empty range examines fewer keys than the reference, so its page may end later. It is
 * compared without a limit on keys, and its position by the rows that follow.
 */
function scanDiffers(engine: RocksEngine, reference: EngineReader, scan: ScanRead): string | undefined {
  const found = differs(engine, reference, packedRows(scan), describeRows)
  if (found === undefined) return undefined
  const jumps = engine.stats().emptyRanges!.jumps
  const whole = { ...scan, keysMax: Number.MAX_SAFE_INTEGER }
  const rowsOf = (page: RowsResult): string =>
    describeRows({ ...page, resume: undefined, statistics: { ...page.statistics, totalVersions: 0 } })
  const withRest = (page: RowsResult): string => {
    if (page.resume === undefined) return rowsOf(page)
    const rest = { ...whole, [scan.isReverse ? 'end' : 'start']: page.resume }
    return `${rowsOf(page)}\nthen ${rowsOf(packedRows(rest).reference(reference))}`
  }
  engine.records.read(packedRows(scan).request())
  return engine.stats().emptyRanges!.jumps === jumps ? found : differs(engine, reference, packedRows(whole), withRest)
}

/**
 * Where one history stands among all others of an engine: eight bytes in front of each key, which are nine in front of an engine key.
 * So reads find neighbours on both sides, and none of them may be seen.
 */
class Room {
  readonly #front: Uint8Array
  readonly #start: Uint8Array

  constructor(seed: number) {
    this.#front = Buffer.from(String(seed).padStart(8, '0'))
    this.#start = Uint8Array.of(...this.#front, 0xff)
  }

  key(key: Uint8Array): Uint8Array {
    return Buffer.concat([this.#front, key])
  }

  history(history: KeyHistory): KeyHistory {
    const { key, lock } = history
    const moved = lock && {
      ...lock,
      primary: this.key(lock.primary),
      secondaries: lock.secondaries.map(each => this.key(each)),
    }
    return { ...history, key: this.key(key), lock: moved }
  }

  /** A region: no bound is left open. */
  bound(bound: Uint8Array, isEnd: boolean): Uint8Array {
    if (bound.length === 0 && isEnd) return Buffer.concat([this.#start, Buffer.alloc(9, 0xff)])
    return Buffer.concat([this.#start, bound])
  }

  read<Read extends GetRead | ScanRead>(read: Read): Read {
    return read.kind === 'get'
      ? { ...read, keys: read.keys.map(key => this.key(key)) }
      : { ...read, start: this.bound(read.start, false), end: this.bound(read.end, true) }
  }
}

function write(engine: RocksEngine, records: readonly HistoryRecord[], isThere: boolean): void {
  const batch = new BatchWriter()
  for (const { cf, key, value } of records) {
    if (isThere) batch.put(cf, key, value)
    else batch.del(cf, key)
  }
  engine.write(batch.finish())
}

async function withEngine(run: (engine: RocksEngine) => void | Promise<void>, scale = 1, knobs?: Knobs): Promise<void> {
  const folder = temporaryFolder()
  const engine = openRocksEngine({ path: folder.path, scale, knobs })
  try {
    await run(engine)
  } finally {
    await engine.close()
    folder.remove()
  }
}

/** @returns the first difference */
function tryHistory(engine: RocksEngine, seed: number): string | undefined {
  const random = seededRandom(seed)
  const room = new Room(seed)
  const written = randomHistories(random)
  historiesDrawn += written.length
  // Now and then a record is gone that others point to.
  const records = recordsOf(written.map(each => room.history(each))).filter(
    ({ cf }) => cf !== Cf.Write || random.below(30) > 0,
  )
  if (random.below(4) === 0) {
    // Deleted rows lie in between, and below what is there.
    const gone = recordsOf(randomHistories(random).map(each => room.history(each)))
    write(engine, gone, true)
    write(engine, gone, false)
  }
  write(engine, records, true)
  const reference = engineWith(records)
  for (let i = 0; i < 6; i++) {
    const read = room.read(i % 3 === 0 ? randomGet(random, written) : randomScan(random, written))
    const found =
      read.kind === 'scan'
        ? scanDiffers(engine, reference, read)
        : differs(engine, reference, packedRows(read), describeRows)
    if (found !== undefined) return `${describeRead(read)}\n${found}`
  }
  const reads = randomPrefetch(random, written).map(read => ({ ...read, engineKey: encodeBytes(room.key(read.key)) }))
  return differs(engine, reference, packedPrefetch(reads), describeMemories)
}

t.setTimeout(24 * 3_600_000)

void t.test('random reads of random histories', { timeout: 24 * 3_600_000 }, async t => {
  for (let seed = firstSeed; historiesDrawn < histories && t.passing();) {
    const end = seed + seedsInEngine
    await withEngine(async engine => {
      for (; seed < end && historiesDrawn < histories && t.passing(); seed++) {
        const found = tryHistory(engine, seed)
        if (found !== undefined) t.fail(`--seed=${seed}: ${found}`)
        if (seed % 500 === 0) await flushed(engine)
      }
    })
  }
  t.pass(`${historiesDrawn} histories`)
})

/** More keys and locks than the native reader takes in one go. */
const historyCount = 90
const manyPartitions = fixedKnobs({ 'engine.table.block-bytes': 64, 'engine.table.partition-bytes': 16 })

void t.test('long scans over the histories of many keys', { timeout: 24 * 3_600_000 }, async t => {
  for (let seed = firstSeed; seed < firstSeed + Math.ceil(histories / 10_000) && t.passing(); seed++) {
    const run = async (engine: RocksEngine): Promise<void> => {
      const random = seededRandom(seed)
      const rooms = Array.from({ length: historyCount }, (_, at) => new Room(at))
      const written = rooms.map(room => randomHistories(random).map(each => room.history(each)))
      const records = written.flatMap(recordsOf)
      write(engine, records, true)
      const reference = engineWith(records)
      for (let i = 0; i < 30 && t.passing(); i++) {
        if (i === 15) await flushed(engine)
        const { start, end, ...read } = randomScan(
          random,
          random.below(2) === 0 ? written.flat() : written[random.below(historyCount)]!,
        )
        const isWide = random.below(2) === 0
        const keysMax = random.below(2) === 0 ? read.keysMax : 100 + random.below(600)
        const scan = { ...read, keysMax, start: isWide ? emptyBytes : start, end: isWide ? emptyBytes : end }
        const found = scanDiffers(engine, reference, scan)
        if (found !== undefined) t.fail(`--seed=${seed}: ${describeRead(scan)}\n${found}`)
      }
    }
    await withEngine(run, 1, manyPartitions)
  }
  t.pass()
})

void t.test('scans of old and new snapshots while mostly deleted keys change', { timeout: 24 * 3_600_000 }, async t => {
  // A larger scale lowers the length from which a range is remembered, and the limits on memory.
  for (const scale of [1, 16, 1_024]) {
    for (const walksLocks of [false, true]) {
      await withEngine(async engine => {
        if (walksLocks) holdManyLocks(engine)
        for (let seed = firstSeed; seed < firstSeed + Math.ceil(histories / 1_500) && t.passing(); seed++) {
          const found = await new ChangingKeys(engine, seed).run()
          if (found !== undefined) t.fail(`--seed=${seed}, scale ${scale}, ${found}`)
        }
        t.ok(engine.stats().emptyRanges!.jumps > 0, `scale ${scale}: ${engine.stats().emptyRanges!.jumps} jumps`)
      }, scale)
    }
  }
})

void t.test('the same with drawn knobs', { timeout: 24 * 3_600_000 }, async t => {
  for (let seed = firstSeed; seed < firstSeed + Math.ceil(histories / 500) && t.passing(); seed++) {
    await t.test(`--seed=${seed}`, t =>
      withEngine(
        async engine => {
          t.equal(await new ChangingKeys(engine, seed).run(), undefined)
        },
        1,
        drawKnobs(t, { seed }).forNode('store'),
      ),
    )
  }
})
