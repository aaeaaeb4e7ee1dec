// An ingest has the same result on every replica, however far each has collected old versions.
import t from 'tap'
import { concatBytes, emptyBytes, utf8 } from '../../src/common/encoding/bytes.js'
import { ts } from '../../src/common/ids.js'
import { encodeBytes } from '../../src/common/encoding/memcomparable.js'
import { wholeRegion } from '../../src/common/keys/request-range.js'
import { readTs, tsBytes } from '../../src/common/keys/ts-codec.js'
import { Cf } from '../../src/engine/api.js'
import { BatchWriter } from '../../src/engine/batch-writer.js'
import { versionKey } from '../../src/mvcc/keys.js'
import { noChange, unknownChange } from '../../src/mvcc/last-change.js'
import { encodeWrite, newWrite, WriteType } from '../../src/mvcc/write.js'
import type { Pin } from '../../src/store/api.js'
import { ingestLimits } from '../../src/store/ingest/limits.js'
import { Importing } from './ingest-kit.js'

const keysOf = (count: number): Uint8Array[] =>
  Array.from({ length: count }, (_, at) => encodeBytes(utf8(`k${100_000 + at}`)))
const keys = keysOf(100)
const rows = (cf: Cf, at: bigint, value: Uint8Array, of = keys): Uint8Array =>
  of.reduce((writer, key) => writer.put(cf, versionKey(key, ts(at)), value), new BatchWriter()).finish()
const record = (type: WriteType, at: bigint, value?: Uint8Array): Uint8Array =>
  encodeWrite(newWrite(type, ts(at), value, type === WriteType.Lock ? noChange : unknownChange, 0n))
const short = (at: bigint, of = keys): Uint8Array => rows(Cf.Write, at, record(WriteType.Put, at, utf8('v')), of)
const commits = (at: bigint, of = keys): Uint8Array => rows(Cf.Write, at, record(WriteType.Put, at), of)
const values = (at: bigint, of = keys): Uint8Array => rows(Cf.Default, at, new Uint8Array(2_000), of)
const deletes = (at: bigint, of = keys): Uint8Array => rows(Cf.Write, at, record(WriteType.Delete, at), of)

class Collecting extends Importing {
  constructor() {
    super({ gcCheckMs: 200 })
    this.lead(1, 1)
  }

  mustIngest(...files: Uint8Array[]): void {
    for (const file of files) {
      const outcome = this.ingest(file)
      if (!outcome.ok) throw new Error(JSON.stringify(outcome.error))
    }
    this.world.runFor(500)
  }

  /** The number of rows at each timestamp, as in `10×100`. */
  held(store: number, cf: Cf = Cf.Write): string {
    const counts = new Map<bigint, number>()
    for (const { key } of this.on(store).engine!.scan({
      cf,
      start: emptyBytes,
      end: emptyBytes,
      rowsMax: 1e6,
      bytesMax: 1e9,
    }).rows) {
      const at = readTs(key, key.length - tsBytes)
      counts.set(at, (counts.get(at) ?? 0) + 1)
    }
    return [...counts].map(([at, count]) => `${at}×${count}`).join(' ')
  }

  heldByAll(cf: Cf = Cf.Write): string[] {
    return [1, 2, 3].map(store => this.held(store, cf))
  }

  collect(safePoint: bigint, stores: number[], left = ''): void {
    for (const store of stores) {
      this.on(store).engine!.flush(() => {})
      this.on(store).store!.onSafePoint(ts(safePoint))
    }
    this.must('GC', () => stores.every(store => this.held(store) === left))
  }

  /** The store keeps its rows, and runs no compaction when it is back. */
  stop(store: number): void {
    this.on(store).engine!.flush(() => {})
    this.world.runFor(50)
    this.kill(this.on(store))
    this.on(store).engine!.tidy = () => false
  }

  resume(store: number): void {
    this.start(this.on(store))
    this.untilApplied(store)
  }

  untilApplied(store: number): void {
    this.must('the replica catches up', () => this.infoOn(store, 1)?.applied === this.infoOn(1, 1)!.lastIndex)
    this.world.runFor(2_000)
  }
}

const restores = {
  'short values': [short(10n)],
  'long values': [concatBytes(values(10n), commits(10n))],
  'long values before their commit records': [values(10n), commits(10n)],
  'long values after their commit records': [commits(10n), values(10n)],
}

for (const [name, files] of Object.entries(restores)) {
  t.test(`a replica that was down while GC collected the deletes gets the restored rows: ${name}`, async t => {
    const stores = new Collecting()
    stores.mustIngest(...files, deletes(20n))
    stores.stop(3)
    stores.collect(30n, [1, 2])
    stores.mustIngest(...files)
    stores.resume(3)
    t.same(stores.heldByAll(), Array(3).fill('10×100'))
    t.same(stores.heldByAll(Cf.Default), Array(3).fill(name === 'short values' ? '' : '10×100'))
    t.equal(stores.on(3).store!.safePoint, 30n, 'it refuses the reads whose rows it has removed')
    t.same([stores.snapshots, stores.fatal], [0, []])
  })
}

t.test('a Lock record that only one replica still has does not hide the restored rows', async t => {
  const stores = new Collecting()
  stores.mustIngest(rows(Cf.Write, 20n, record(WriteType.Lock, 20n)))
  stores.stop(3)
  stores.collect(30n, [1, 2])
  stores.mustIngest(short(10n))
  stores.resume(3)
  t.same(stores.heldByAll(), Array(3).fill('10×100'))
})

for (const point of ['ingest.before-flush', 'ingest.flushed', 'ingest.ingested']) {
  t.test(`that replica may crash at ${point}`, async t => {
    const stores = new Collecting()
    const file = concatBytes(values(10n), commits(10n))
    stores.mustIngest(file, deletes(20n))
    stores.stop(3)
    stores.collect(30n, [1, 2])
    stores.mustIngest(file)
    const machine = stores.on(3)
    stores.start(machine)
    machine.env.failpoint = name => {
      if (name === point) machine.env.defer(() => stores.kill(machine))
    }
    stores.must('the crash', () => machine.store === undefined)
    stores.resume(3)
    t.same([stores.heldByAll(), stores.heldByAll(Cf.Default)], Array(2).fill(Array(3).fill('10×100')))
  })
}

t.test('a replica whose GC is ahead of the leader does not show rows that a Delete hides on the others', async t => {
  const stores = new Collecting()
  stores.mustIngest(deletes(20n))
  stores.collect(30n, [3])
  stores.on(3).engine!.tidy = () => false
  stores.mustIngest(short(10n))
  t.same(stores.heldByAll(), Array(3).fill('20×100 10×100'))
})

t.test('long values alone are refused under a later Delete, whose GC would remove them', async t => {
  const stores = new Collecting()
  stores.mustIngest(concatBytes(values(10n), commits(10n)), deletes(20n))
  t.match(stores.ingest(values(10n)), {
    error: { code: 'UnderCollectedDelete', reason: /long value .* deleted at 20/ },
  })
  t.match(stores.ingest(values(25n)), { ok: true })
})

t.test('GC removes long values that came alone on all replicas, although one had collected their records', async t => {
  const stores = new Collecting()
  stores.mustIngest(concatBytes(values(10n), commits(10n)), short(20n))
  stores.collect(30n, [3], '20×100')
  stores.mustIngest(values(10n), deletes(40n))
  stores.collect(50n, [1, 2, 3])
  t.same(stores.heldByAll(Cf.Default), ['', '', ''])
})

t.test('an ingest under more Deletes than its entry can carry is refused', async t => {
  const stores = new Collecting()
  const many = Array.from({ length: 1_100 }, (_, at) => encodeBytes(utf8(`${10_000 + at}`.padEnd(3_600))))
  t.ok(deletes(20n, many).length > ingestLimits.deletesBytesMax)
  stores.mustIngest(deletes(20n, many))
  t.match(stores.ingest(short(10n, many)), { error: { code: 'UnderCollectedDelete', reason: /over 4194304 bytes/ } })
  t.same(stores.heldByAll(), Array(3).fill('20×1100'))
})

t.test('an ingest of two rows does not read the rows between them', async t => {
  const stores = new Collecting()
  const many = keysOf(10_000)
  stores.mustIngest(short(10n, many))
  stores.collect(15n, [1, 2, 3], '10×10000')
  let read = 0
  for (const { engine } of stores.machines) {
    const scanLater = engine!.scanLater.bind(engine)
    engine!.scanLater = (options, done) =>
      scanLater(options, page => {
        if (page.ok) read += page.value.rows.length
        done(page)
      })
  }
  t.match(stores.ingest(short(12n, [many[0]!, many.at(-1)!])), { ok: true })
  stores.world.runFor(100)
  // The leader reads once before it proposes, and each replica once at apply.
  t.ok(read > 0 && read <= 4 * (ingestLimits.walkRows + 1), `${read} rows`)
})

t.test('GC removes all obsolete long values of a key, however many pages they fill', async t => {
  const stores = new Collecting()
  const [key] = keys
  const at = Array.from({ length: 700 }, (_, index) => BigInt(700 - index))
  stores.mustIngest(concatBytes(...at.map(one => values(one, [key!])), ...at.map(one => commits(one, [key!]))))
  const { engine } = stores.on(1)
  const garbage = [key!]
  Object.assign(engine!, { tidy: () => false, takeGarbage: () => garbage.splice(0) })
  stores.collect(1_000n, [1], '700×1')
  t.equal(stores.held(1, Cf.Default), '700×1')
})

t.test('GC does not act on rows that it read before a range delete and a restore', async t => {
  const stores = new Collecting()
  const one = keys.slice(0, 1)
  const file = concatBytes(values(10n, one), commits(10n, one))
  stores.mustIngest(file, short(20n, one))
  const engine = stores.on(1).engine!
  const garbage = [...one]
  const scanLater = engine.scanLater.bind(engine)
  let deliver: (() => void) | undefined
  Object.assign(engine, { tidy: () => false, takeGarbage: () => garbage.splice(0), tryScan: () => 'cold' })
  engine.scanLater = (options, done) => {
    engine.scanLater = scanLater
    return scanLater(options, page => (deliver = () => done(page)))
  }
  stores.on(1).store!.onSafePoint(ts(30n))
  stores.must('the read', () => deliver !== undefined)
  const wipe = new BatchWriter()
    .deleteRange(Cf.Default, emptyBytes, emptyBytes)
    .deleteRange(Cf.Write, emptyBytes, emptyBytes)
  stores.write(stores.on(1), 'k', wipe.finish(), stores.region())
  stores.must('the range delete', () => stores.held(1) === '')
  stores.mustIngest(file)
  deliver!()
  stores.world.runFor(2_000)
  t.same([stores.held(1), stores.held(1, Cf.Default)], ['10×1', '10×1'])
})

/** Lets GC start, and pins the leader's rows as a backup, a push-down query and a consistency check do. */
function pinned(stores: Collecting, safePoint: bigint, readTs: bigint): Pin {
  stores.on(1).store!.onSafePoint(ts(safePoint))
  stores.world.runFor(1_000)
  const pin = stores.wait<Pin>(done => {
    stores.on(1).store!.read(stores.context(stores.region()), wholeRegion, viewed => {
      done(viewed.ok ? viewed.value.pin({ readTs: ts(readTs), forMs: 60_000 }) : viewed)
    })
  })
  if (!pin.ok) throw new Error(pin.error.kind)
  return pin.value
}
const rowCount = (pin: Pin): number =>
  pin.scan({ cf: Cf.Write, start: emptyBytes, end: emptyBytes, rowsMax: 1e6, bytesMax: 1e9 }).rows.length

t.test('a read in progress fails, and does not lose its rows, if GC may drop them for an ingested version', async t => {
  const stores = new Collecting()
  stores.mustIngest(short(10n))
  const pin = pinned(stores, 30n, 100n)
  stores.mustIngest(short(40n))
  t.equal(rowCount(pin), 100, 'a version above the safe point lets it continue')
  stores.mustIngest(short(20n))
  stores.collect(30n, [1], '40×100 20×100')
  t.throws(() => rowCount(pin), { message: /was released: ServerIsBusy/ })
})

t.test('a read in progress keeps its rows when the safe point passes a version that was ingested later', async t => {
  const stores = new Collecting()
  stores.mustIngest(short(10n))
  const pin = pinned(stores, 5n, 100n)
  stores.mustIngest(short(20n))
  stores.on(1).store!.onSafePoint(ts(30n))
  stores.world.runFor(5_000)
  t.equal(rowCount(pin), 100)
  pin.release()
  stores.collect(30n, [1], '20×100')
})
