// What scans cost behind deleted rows, in steps of the engine. native.test.ts and the engine's model test check their results.
import t, { type Test } from 'tap'
import { utf8 } from '../../src/common/encoding/bytes.js'
import { encodeBytes } from '../../src/common/encoding/memcomparable.js'
import { ts } from '../../src/common/ids.js'
import type { KeyRange } from '../../src/common/keys/key-range.js'
import { ColumnCache } from '../../src/coprocessor/scan/column-cache.js'
import { Cf, type Row } from '../../src/engine/api.js'
import { BatchWriter } from '../../src/engine/batch-writer.js'
import { openRocksEngine, type RocksEngine } from '../../src/engine/rocks-engine.js'
import { versionKey } from '../../src/mvcc/keys.js'
import { unknownChange } from '../../src/mvcc/last-change.js'
import { encodeLock, LockType, newLock } from '../../src/mvcc/lock.js'
import { packedRows } from '../../src/mvcc/packed-read.js'
import type { ReadAt, ScanRead } from '../../src/mvcc/read.js'
import { encodeWrite, newRollback, newWrite, WriteType } from '../../src/mvcc/write.js'
import { temporaryFolder } from '../engine/helpers.js'
import { seededRandom } from '../raft/random.js'
import { holdManyLocks } from './changing-keys.js'
import { scanColumns, type RocksSnapshot } from './column-scan.js'
import { rounds } from '../long.js'

const records = {
  put: encodeWrite(newWrite(WriteType.Put, ts(1n), utf8('job'), unknownChange, 0n)),
  delete: encodeWrite(newWrite(WriteType.Delete, ts(1n), undefined, unknownChange, 0n)),
  lock: encodeWrite(newWrite(WriteType.Lock, ts(1n), undefined, unknownChange, 0n)),
  rollback: encodeWrite(newRollback(ts(1n), true)),
}
const lock = encodeLock(newLock({ type: LockType.Put, primary: utf8('job'), startTs: ts(1n), ttl: 1n }))
const idMax = 9_999_999
const numbers = (from: number, count: number): number[] => Array.from({ length: count }, (_, at) => from + at)

interface Form {
  readonly scanner: 'coprocessor' | 'transaction'
  readonly isReverse: boolean
}
const forms = (['coprocessor', 'transaction'] as const).flatMap(scanner =>
  [false, true].map((isReverse): Form => ({ scanner, isReverse })),
)
const nameOf = ({ scanner, isReverse }: Form): string => `${isReverse ? 'reverse ' : ''}${scanner} scan`

function engineFor(t: Test): RocksEngine {
  const folder = temporaryFolder()
  const engine = openRocksEngine({ path: folder.path, memtableBytes: 256 << 20 })
  t.teardown(async () => {
    await engine.close()
    folder.remove()
  })
  return engine
}

/** Rows with numbers, which a scan of its form reaches in ascending order. */
class Queue {
  static #count = 0
  readonly #prefix = `q${String(Queue.#count++).padStart(4, '0')}`
  readonly #range: KeyRange = { start: encodeBytes(utf8(this.#prefix)), end: encodeBytes(utf8(`${this.#prefix}~`)) }
  now = 1
  #nextId = 0

  constructor(
    readonly engine: RocksEngine,
    readonly form: Form,
  ) {}

  key(id: number): Uint8Array {
    return encodeBytes(utf8(this.#prefix + String(this.form.isReverse ? idMax - id : id).padStart(7, '0')))
  }

  change(ids: readonly number[], change: (batch: BatchWriter, key: Uint8Array) => unknown): void {
    const batch = new BatchWriter()
    for (const id of ids) change(batch, this.key(id))
    this.engine.write(batch.finish())
  }

  commit(ids: readonly number[], kind: keyof typeof records): void {
    const commitTs = ts(BigInt(++this.now))
    this.change(ids, (batch, key) => batch.put(Cf.Write, versionKey(key, commitTs), records[kind]))
  }

  /** Appends rows that each have these records. */
  append(count: number, ...kinds: (keyof typeof records)[]): number[] {
    const ids = numbers(this.#nextId, count)
    this.#nextId += count
    for (const kind of kinds) this.commit(ids, kind)
    return ids
  }

  /** The first five rows, and the steps that it took to find them. */
  head(at = this.now, pinned?: RocksSnapshot): { ids: number[]; steps: number } {
    const snapshot = pinned ?? this.engine.snapshot()
    const before = this.engine.stats().scanSteps!
    const ids = this.#scan(snapshot, at)
      .slice(0, 5)
      .map(({ key }) => Number(Buffer.from(key.subarray(this.#prefix.length)).toString()))
    if (pinned === undefined) snapshot.release()
    const steps = this.engine.stats().scanSteps! - before
    return { ids: this.form.isReverse ? ids.map(id => idMax - id) : ids, steps }
  }

  /** Inserts five rows, then finds and deletes them. @returns the steps of the scan */
  round(ids = this.append(5)): number {
    this.commit(ids, 'put')
    const head = this.head()
    if (String(head.ids) !== String(ids)) throw new Error(`found ${String(head.ids)} instead of ${String(ids)}`)
    this.commit(ids, 'delete')
    return head.steps
  }

  /** The average steps of further rounds. */
  cost(rounds = 20): number {
    return numbers(0, rounds).reduce(sum => sum + this.round(), 0) / rounds
  }

  #scan(snapshot: RocksSnapshot, time: number): readonly Row[] {
    const { scanner, isReverse } = this.form
    const flags = { resolvedLocks: [], committedLocks: [], isReplicaRead: false, needCommitTs: false }
    const at: ReadAt = { ...flags, ts: ts(BigInt(time)), isolation: 'SI' }
    if (scanner === 'coprocessor')
      return scanColumns(this.engine, snapshot, { at, ranges: [this.#range], isReverse, rowsMax: 5, limit: 5 }).rows
    const limits = { rowsMax: 5, bytesMax: 1 << 20, keysMax: 4_096, keysOnly: false, sampleStep: 0 }
    const rows: Row[] = []
    for (let scan: ScanRead = { ...at, ...this.#range, ...limits, kind: 'scan', isReverse }; ;) {
      const { request, decode } = packedRows(scan)
      const hot = snapshot.records.tryRead(request())
      const page = decode(hot === 'cold' ? snapshot.records.read(request()) : hot)
      rows.push(...page.rows.unpack())
      if (page.resume === undefined || rows.length >= 5) return rows
      scan = { ...scan, [isReverse ? 'end' : 'start']: page.resume }
    }
  }
}

function atMost(t: Test, steps: number, stepsMax: number, what: string): void {
  t.ok(steps <= stepsMax, `${what}: ${Math.round(steps)} steps, at most ${Math.round(stepsMax)}`)
}

void t.test('a queue behind many deleted rows costs what it does on a new table', async t => {
  const count = rounds(20_000, 100_000)
  const engine = engineFor(t)
  const [forward, reverse] = [0, 1].map(at => new Queue(engine, forms[at]!))
  for (const old of [forward!, reverse!]) {
    old.append(count, 'put', 'delete')
    t.ok(old.round() > 2 * count, 'the first scan walks through all records')
    // What one scanner has found also serves the other.
    for (const form of forms.filter(({ isReverse }) => isReverse === old.form.isReverse)) {
      Object.assign(old, { form })
      atMost(t, old.cost(100), 1.2 * new Queue(engine, form).cost(100), nameOf(form))
    }
  }
  t.ok(engine.stats().emptyRanges!.count <= 6 * 16, 'each queue has a few ranges')
})

/** A scan that walks through the deleted rows of the following tests takes more than 2,000 steps. */
const deletedCount = 2_000
const stepsMax = 150

for (const form of forms) {
  void t.test(nameOf(form), async t => {
    const engine = engineFor(t)
    const usedQueue = (): Queue => {
      const queue = new Queue(engine, form)
      queue.append(deletedCount, 'put', 'delete')
      queue.round()
      return queue
    }

    const districts = numbers(0, 5).map(usedQueue)
    atMost(t, Math.max(...districts.map(queue => queue.cost())), stepsMax, 'neighbouring queues')

    const unchanged = new Queue(engine, form)
    unchanged.append(deletedCount, 'rollback', 'lock')
    unchanged.round()
    atMost(t, unchanged.cost(), stepsMax, 'behind Rollback and Lock records')

    const stuck = usedQueue()
    stuck.commit([0], 'put')
    const behind = stuck.append(4, 'put')
    t.same(stuck.head().ids, [0, ...behind])
    atMost(t, stuck.head().steps, stepsMax, 'behind a row that stays')

    const collected = usedQueue()
    engine.setHorizon(ts(3n))
    const collect = (batch: BatchWriter, key: Uint8Array): unknown =>
      batch.del(Cf.Write, versionKey(key, ts(2n))).del(Cf.Write, versionKey(key, ts(3n)))
    collected.change(numbers(0, deletedCount), collect)
    atMost(t, collected.round(), stepsMax, 'right after GC')

    const restarted = new Queue(engine, form)
    restarted.change(restarted.append(deletedCount, 'put', 'delete'), collect)
    t.ok(restarted.round() > deletedCount)
    atMost(t, restarted.cost(), stepsMax, 'behind tombstones that no scan saw as rows')

    const busy = usedQueue()
    busy.cost(200)
    busy.commit(busy.append(5), 'put')
    const [then, snapshot, { ids }] = [busy.now, engine.snapshot(), busy.head()]
    busy.commit(ids, 'delete')
    busy.cost(10)
    for (const head of [busy.head(then), busy.head(then, snapshot)]) {
      t.same(head.ids, ids)
      atMost(t, head.steps, 4 * stepsMax, 'a reader that began ten rounds ago')
    }
    snapshot.release()

    const raced = new Queue(engine, form)
    raced.append(deletedCount, 'put', 'delete')
    const before = engine.snapshot()
    raced.commit([700], 'put')
    t.same(raced.head(raced.now, before).ids, [])
    before.release()
    const after = raced.head()
    t.same(after.ids, [700], 'a write that races with the first scan is visible')
    atMost(t, after.steps, stepsMax, 'and the rest of its range is kept')

    const unordered = usedQueue()
    const random = seededRandom(1)
    const anywhere = (): number[] => numbers(0, 5).map(at => 400 * at + random.below(400))
    const costs = numbers(0, 100).map(() => unordered.round(anywhere()))
    atMost(t, Math.max(...costs), 5 * stepsMax, 'rows that are inserted among the deleted ones')

    holdManyLocks(engine)
    const locked = usedQueue()
    locked.change(numbers(0, deletedCount), (batch, key) => batch.put(Cf.Lock, key, lock))
    locked.change(numbers(0, deletedCount), (batch, key) => batch.del(Cf.Lock, key))
    t.ok(locked.round() > deletedCount / 2)
    // A scan that starts outside a known range steps over 256 tombstones before it looks for one.
    atMost(t, locked.cost(), stepsMax + 256, 'behind the tombstones of locks, while a large transaction is open')
  })
}

void t.test('a scan seeks past long chains of versions', async t => {
  const engine = engineFor(t)
  for (const form of forms) {
    const queue = new Queue(engine, form)
    const ids = queue.append(5, ...new Array<'put'>(500).fill('put'))
    for (const at of [queue.now, 250]) {
      t.same(queue.head(at).ids, ids)
      atMost(t, queue.head(at).steps, 5 * 50, `${nameOf(form)} at ${at}`)
    }
  }
})

void t.test('the column cache does not replay a run of deleted rows batch by batch', async t => {
  const cache = new ColumnCache(1 << 20)
  t.teardown(() => cache.close())
  const queue = new Queue(engineFor(t), forms[0]!)
  queue.append(10_000, 'delete')
  const ranges = [{ start: queue.key(0), end: queue.key(idMax) }]
  const flags = { resolvedLocks: [], committedLocks: [], isReplicaRead: false, needCommitTs: false }
  const at: ReadAt = { ...flags, ts: ts(9n), isolation: 'SI' }
  const snapshot = queue.engine.snapshot()
  const batches = (): number =>
    scanColumns(queue.engine, snapshot, { at, ranges, isReverse: false, rowsMax: 5, cache: cache.open() }).batches
  t.same([batches(), batches()], [3, 1])
  snapshot.release()
})

void t.test('rows that a GC fence hides stay visible below the fence', async t => {
  const queue = new Queue(engineFor(t), forms[0]!)
  const put = newWrite(WriteType.Put, ts(1n), utf8('job'), unknownChange, 0n)
  const fenced = encodeWrite({ ...put, hasOverlappedRollback: true, gcFence: ts(9n) })
  queue.change(numbers(0, 100), (batch, key) => batch.put(Cf.Write, versionKey(key, ts(2n)), fenced))
  t.same(queue.head(9).ids, [])
  t.equal(queue.engine.stats().emptyRanges!.count, 1)
  t.same(queue.head(8).ids, numbers(0, 5))
})

void t.test('the memory is bounded', async t => {
  const engine = engineFor(t)
  const queue = new Queue(engine, forms[0]!)
  queue.append(6_000, 'delete')
  queue.head()
  const kept = new Queue(engine, forms[0]!)
  kept.append(deletedCount, 'delete')
  kept.round()
  const shuffled = numbers(0, 3_000).map(at => (at * 2_246) % 6_000)
  queue.commit(shuffled, 'rollback')
  t.ok(engine.stats().emptyRanges!.count <= 1_024 + 1, 'writes leave a limited number of pieces')
  atMost(t, kept.round(), stepsMax, 'which evict no range that is in use')

  // Each range has two bounds of 8 KB.
  const keyOf = (group: number, at: number): Uint8Array => encodeBytes(utf8(`w${1e4 + group}/${at}`.padEnd(7_000)))
  const flags = { resolvedLocks: [], committedLocks: [], isReplicaRead: false, needCommitTs: false }
  for (const group of numbers(0, 700)) {
    const batch = new BatchWriter()
    for (const at of numbers(0, 4)) batch.put(Cf.Write, versionKey(keyOf(group, at), ts(2n)), records.delete)
    engine.write(batch.finish())
    const snapshot = engine.snapshot()
    const ranges = [{ start: keyOf(group, 0), end: keyOf(group, 9) }]
    scanColumns(engine, snapshot, {
      at: { ...flags, ts: ts(2n), isolation: 'SI' },
      ranges,
      isReverse: true,
      rowsMax: 1,
    })
    snapshot.release()
  }
  const { bytes } = engine.stats().emptyRanges!
  t.ok(bytes > 8 << 20 && bytes <= (8 << 20) + (600 << 10), `${bytes} bytes`)
})
