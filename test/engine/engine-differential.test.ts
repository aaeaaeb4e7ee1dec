// MemEngine is what the simulator believes RocksDB to be. A million seeded operations on both, compared all the way:
// batches, gets, multi-gets, scans, snapshots, ranges, and what a crash leaves.
import t, { type Test } from 'tap'
import { compareBytes, emptyBytes, toHex } from '../../src/common/encoding/bytes.js'
import { PackedKeys } from '../../src/common/encoding/packed-keys.js'
import {
  Cf,
  type Engine,
  type EngineReader,
  type EngineSnapshot,
  type ScanOptions,
  type ScanPage,
} from '../../src/engine/api.js'
import { BatchWriter } from '../../src/engine/batch-writer.js'
import { MemEngine } from '../../src/engine/mem-engine.js'
import { openRocksEngine, type RocksEngine } from '../../src/engine/rocks-engine.js'
import { fixedKnobs } from '../knobs.js'
import { rounds } from '../long.js'
import { awaited, crashRocks, flushed, ingest, sealed, submitted, temporaryFolder } from './helpers.js'
import { seededRandom } from '../raft/random.js'

const operationsMin = rounds(60_000, 1_000_000)
const families = [Cf.Default, Cf.Lock, Cf.Write, Cf.Raft] as const
/** Many partitions in each file. */
const smallBlocks = { 'engine.table.block-bytes': 256, 'engine.table.partition-bytes': 64 }
type Rng = ReturnType<typeof seededRandom>

/** Small alphabets, so that keys meet: prefixes of each other, 0x00 and 0xff, and 8-byte tails as in the write CF. */
function randomKey(random: Rng): Uint8Array {
  if (random.below(3) > 0) {
    const number = random.below(4000)
    return Uint8Array.of(107, number >> 8, number & 0xff)
  }
  const bytes = new Uint8Array(random.below(12))
  for (let i = 0; i < bytes.length; i++) bytes[i] = [0, 1, 97, 107, 255][random.below(5)]!
  return bytes
}

function randomEnd(random: Rng, start: Uint8Array): Uint8Array {
  const pick = random.below(40)
  if (pick === 0) return emptyBytes
  if (pick < 20 && start.length === 3) {
    const number = ((start[1]! << 8) | start[2]!) + random.below(40)
    return Uint8Array.of(107, (number >> 8) & 0xff, number & 0xff)
  }
  return randomKey(random)
}

class Pair {
  operations = 0
  readonly #folder = temporaryFolder()
  rocks: RocksEngine
  readonly memory = new MemEngine({ defer: run => setImmediate(run) })
  snapshots: [EngineSnapshot, EngineSnapshot][] = []

  constructor(
    readonly random: Rng,
    readonly knobs = fixedKnobs(smallBlocks),
  ) {
    this.rocks = openRocksEngine({ path: this.#folder.path, memtableBytes: 64 << 20, knobs })
  }

  batch(count: number): Uint8Array {
    const { random } = this
    const batch = new BatchWriter()
    for (let i = 0; i < count; i++) {
      const cf = families[random.below(4)]!
      const pick = random.below(1000)
      const key = randomKey(random)
      if (pick < 700) batch.put(cf, key, new Uint8Array(random.below(60)).fill(random.below(256)))
      else if (pick < 996) batch.del(cf, key)
      else batch.deleteRange(cf, key, randomEnd(random, key))
    }
    this.operations += count
    return batch.finish()
  }

  async write(): Promise<void> {
    const { random } = this
    if (random.below(20) === 0) {
      // A burst: some on the apply thread, some inline.
      const done: Promise<void>[] = []
      for (let i = 0; i < 4; i++) {
        const batch = this.batch(random.below(3) === 0 ? 600 : 40)
        done.push(submitted(this.rocks, batch), submitted(this.memory, batch))
      }
      await Promise.all(done)
    } else {
      const batch = this.batch(1 + random.below(250))
      this.rocks.write(batch)
      this.memory.write(batch)
    }
  }

  /** @returns what differs, or undefined */
  read(rocks: EngineReader, memory: EngineReader): string | undefined {
    const { random } = this
    const cf = families[random.below(4)]!
    for (let i = 0; i < 10; i++) {
      const key = randomKey(random)
      const left = rocks.get(cf, key)
      const right = memory.get(cf, key)
      if (!same(left, right)) return `get ${cf} ${toHex(key)}: ${hex(left)} against ${hex(right)}`
      const hot = rocks.tryGet(cf, key)
      if (hot !== 'cold' && !same(hot, right)) return `tryGet ${cf} ${toHex(key)}: ${hex(hot)} against ${hex(right)}`
    }
    const keys = Array.from({ length: random.below(40) }, () => randomKey(random))
    const lefts = rocks.multiGet(cf, keys, 1e9).values
    const rights = memory.multiGet(cf, keys, 1e9).values
    const wrong = keys.findIndex((_, i) => !same(lefts[i], rights[i]))
    if (wrong >= 0) return `multiGet ${cf} ${toHex(keys[wrong]!)}`
    const hot = rocks.tryMultiGet(cf, PackedKeys.of(keys), 1e9)
    const stale = hot === 'cold' ? -1 : keys.findIndex((_, i) => !same(hot.values[i], rights[i]))
    if (stale >= 0) return `tryMultiGet ${cf} ${toHex(keys[stale]!)}`
    this.operations += 11 + keys.length
    const start = random.below(20) === 0 ? emptyBytes : randomKey(random)
    const options: ScanOptions = {
      cf,
      start,
      end: randomEnd(random, start),
      rowsMax: 1 + random.below(50),
      bytesMax: random.below(3000),
      reverse: random.below(2) === 0,
      ...(random.below(3) === 0 && { valueTailBytes: random.below(20) }),
    }
    this.operations++
    return differs(rocks, memory, options)
  }

  snapshot(): void {
    if (this.snapshots.length > 3) this.releaseOne()
    this.snapshots.push([this.rocks.snapshot(), this.memory.snapshot()])
  }

  releaseOne(): void {
    const pair = this.snapshots.splice(this.random.below(this.snapshots.length), 1)[0] ?? []
    for (const snapshot of pair) snapshot.release()
  }

  crash(): void {
    while (this.snapshots.length > 0) this.releaseOne()
    crashRocks(this.rocks)
    this.rocks = openRocksEngine({ path: this.#folder.path, memtableBytes: 64 << 20, knobs: this.knobs })
    this.memory.crash()
  }

  async end(): Promise<void> {
    while (this.snapshots.length > 0) this.releaseOne()
    await this.rocks.close()
    this.#folder.remove()
  }
}

const hex = (bytes: Uint8Array | undefined): string => (bytes === undefined ? 'none' : toHex(bytes))
const same = (left: Uint8Array | undefined, right: Uint8Array | undefined): boolean =>
  left === undefined || right === undefined ? left === right : compareBytes(left, right) === 0

function differs(rocks: EngineReader, memory: EngineReader, options: ScanOptions): string | undefined {
  const left = rocks.scan(options)
  const right = memory.scan(options)
  const equal =
    left.more === right.more &&
    left.rows.length === right.rows.length &&
    left.rows.every((row, i) => same(row.key, right.rows[i]!.key) && same(row.value, right.rows[i]!.value))
  const asked = JSON.stringify({ ...options, start: toHex(options.start), end: toHex(options.end) })
  return equal
    ? undefined
    : `scan ${asked}: ` + `${left.rows.length} more=${left.more} against ${right.rows.length} more=${right.more}`
}

/** Everything, in all families, both ways. */
function differsAnywhere(rocks: EngineReader, memory: EngineReader): string | undefined {
  for (const cf of families) {
    for (const reverse of [false, true]) {
      const options = { cf, start: emptyBytes, end: emptyBytes, rowsMax: 1e6, bytesMax: 1e9, reverse }
      const found = differs(rocks, memory, options)
      if (found !== undefined) return found
    }
  }
  return undefined
}

async function run(t: Test, seed: number): Promise<number> {
  const random = seededRandom(seed)
  const pair = new Pair(random)
  const report = (step: number, found: string | undefined): void => {
    if (found !== undefined) t.fail(`seed ${seed} step ${step}: ${found}`)
  }
  for (let step = 0; pair.operations < operationsMin / 4 && t.passing(); step++) {
    await pair.write()
    for (let i = 0; i < 4; i++) report(step, pair.read(pair.rocks, pair.memory))
    for (const [rocks, memory] of pair.snapshots) report(step, pair.read(rocks, memory))
    if (random.below(20) === 0) pair.snapshot()
    if (random.below(60) === 0) await Promise.all([flushed(pair.rocks), flushed(pair.memory)])
    if (random.below(300) === 0) {
      for (const [rocks, memory] of pair.snapshots) report(step, differsAnywhere(rocks, memory))
      report(step, differsAnywhere(pair.rocks, pair.memory))
      const key = randomKey(random)
      const left = persisted(pair.rocks, key)
      const right = persisted(pair.memory, key)
      if (left !== right) report(step, `persisted ${toHex(key)}: ${left} against ${right}`)
    }
    if (random.below(150) === 0) {
      pair.crash()
      report(step, differsAnywhere(pair.rocks, pair.memory))
    }
  }
  report(-1, differsAnywhere(pair.rocks, pair.memory))
  await pair.end()
  return pair.operations
}

const persisted = (engine: Engine, key: Uint8Array): string =>
  families.map(cf => hex(engine.getPersisted(cf, key))).join()

void t.test('a million operations leave no difference', async t => {
  let operations = 0
  for (const seed of [1, 2, 3, 0xbeef]) operations += await run(t, seed)
  t.ok(operations >= operationsMin, `${operations} operations`)
})

/** Few keys, so that puts meet the runs of deleted ones. Some are a prefix of the next, with a zero byte between them. */
const denseKeys = 900
const denseKey = (number: number): Uint8Array =>
  Uint8Array.of(107, number >> 9, (number >> 1) & 0xff, ...(number % 2 === 0 ? [] : [0]))

/** Deletes a stretch of keys, one by one or as a range, or puts a few. */
function denseBatch(random: Rng): Uint8Array {
  const batch = new BatchWriter()
  const pick = random.below(40)
  const from = random.below(denseKeys)
  const to = Math.min(denseKeys, from + 1 + random.below(400))
  if (pick === 0) batch.deleteRange(Cf.Default, denseKey(from), denseKey(to))
  else if (pick < 14) for (let at = from; at < to; at++) batch.del(Cf.Default, denseKey(at))
  else {
    const stride = [0, 1, 97][random.below(3)]!
    for (let left = random.below(pick === 14 ? 60 : 3); left >= 0; left--)
      batch.put(Cf.Default, denseKey((from + left * stride) % denseKeys), random.bytes(2))
  }
  return batch.finish()
}

function denseScan(random: Rng): ScanOptions {
  const from = random.below(2) * random.below(denseKeys)
  const start = random.below(10) === 0 ? emptyBytes : denseKey(from)
  const end = random.below(10) === 0 ? emptyBytes : denseKey(from + 1 + random.below(2 * denseKeys))
  const rowsMax = [1, 3, 1_000][random.below(3)]!
  return { cf: Cf.Default, start, end, rowsMax, bytesMax: 1e6, reverse: random.below(2) === 0, usesEmptyRanges: true }
}

const describePage = ({ rows, more }: ScanPage): string =>
  `${rows.map(row => `${toHex(row.key)}=${toHex(row.value)}`).join()} more=${more}`

/** Starts the scan within the call, so that later writes race with it. @returns what differs, or undefined */
async function differsWithRanges(
  rocks: EngineReader,
  expected: EngineReader,
  random: Rng,
): Promise<string | undefined> {
  const options = denseScan(random)
  const right = describePage(expected.scan(options))
  const hot = random.below(2) === 0 ? rocks.tryScan(options) : 'cold'
  const left = describePage(hot === 'cold' ? await awaited<ScanPage>(done => rocks.scanLater(options, done)) : hot)
  const asked = JSON.stringify({ ...options, start: toHex(options.start), end: toHex(options.end) })
  return left === right ? undefined : `scan ${asked}: ${left} against ${right}`
}

/** @returns the jumps over empty ranges */
async function runWithRanges(t: Test, seed: number): Promise<number> {
  const random = seededRandom(seed)
  const tight = {
    'engine.empty-ranges.raw-bytes': 1_024,
    'engine.empty-ranges.journal-bytes': 1_024,
    'engine.empty-ranges.found': 2,
    'engine.empty-ranges.cuts': 2,
    'engine.empty-ranges.cut-pieces': 2,
    'engine.empty-ranges.adjacent': 1,
  }
  const knobs = {
    'engine.empty-ranges.pause-steps': 32,
    'engine.write.inline-bytes': 0,
    'engine.snapshot.batch-bytes': 0,
  }
  const pair = new Pair(random, fixedKnobs({ ...smallBlocks, ...knobs, ...(seed % 2 === 0 && tight) }))
  const { rocks, memory } = pair
  for (let step = 0; step < rounds(300, 3_000) && t.passing(); step++) {
    const scans = [differsWithRanges(rocks, memory, random), differsWithRanges(rocks, memory, random)]
    const batch = denseBatch(random)
    const written = [submitted(rocks, batch), submitted(memory, batch)]
    // The apply thread may be in the middle of the batch, so only a scan without ranges can tell what this snapshot has.
    const racing = rocks.snapshot()
    for (const [left, right] of [[racing, racing] as const, ...pair.snapshots])
      scans.push(differsWithRanges(left, right, random))
    await Promise.all(written)
    for (const found of await Promise.all(scans)) if (found !== undefined) t.fail(`seed ${seed} step ${step}: ${found}`)
    racing.release()
    if (random.below(5) === 0) pair.snapshot()
    if (random.below(60) === 0) await flushed(rocks)
    if (random.below(200) === 0) rocks.compact(Cf.Default, emptyBytes, emptyBytes)
    if (random.below(40) === 0) {
      const at = random.below(denseKeys)
      const row = new BatchWriter().put(Cf.Default, denseKey(at), random.bytes(2)).finish()
      await ingest(await sealed(rocks.stage(denseKey(at), denseKey(at + 1)), [row]))
      memory.write(row)
    }
  }
  const { jumps } = rocks.stats().emptyRanges!
  await pair.end()
  return jumps
}

void t.test('scans that use empty ranges leave no difference', async t => {
  for (const seed of [2, 3]) {
    const jumps = await runWithRanges(t, seed)
    t.ok(jumps > 500, `seed ${seed}: ${jumps} jumps`)
  }
})
