// What a scan reads from RocksDB after a write, in batches. Every cached scan is compared with an uncached one.
import t, { type Test } from 'tap'
import { encodeBytes } from '../../../src/common/encoding/memcomparable.js'
import { ts } from '../../../src/common/ids.js'
import type { KeyRange } from '../../../src/common/keys/key-range.js'
import type { TableScan } from '../../../src/coprocessor/plan/scan.js'
import { ColumnCache } from '../../../src/coprocessor/scan/column-cache.js'
import { BlockedError } from '../../../src/coprocessor/scan/row-source.js'
import { encodeDecimal } from '../../../src/coprocessor/types/decimal-codec.js'
import { decimalOf } from '../../../src/coprocessor/types/decimal-text.js'
import { fieldType, MysqlType } from '../../../src/coprocessor/types/field-type.js'
import { Cf } from '../../../src/engine/api.js'
import { BatchWriter } from '../../../src/engine/batch-writer.js'
import { versionKey } from '../../../src/mvcc/keys.js'
import { unknownChange } from '../../../src/mvcc/last-change.js'
import { encodeLock, LockType, newLock } from '../../../src/mvcc/lock.js'
import { encodeWrite, newWrite, WriteType } from '../../../src/mvcc/write.js'
import { flushed, ingest, sealed } from '../../engine/helpers.js'
import { seededRandom } from '../../raft/random.js'
import { seed } from '../../seed.js'
import { indexKey, rowKey, rowV2, type Cells } from '../tidb-rows.js'
import { after, latest, ScanBed, type Scanned, type ScanOptions } from './kit.js'

const bed = new ScanBed()
t.teardown(() => bed.close())

const batches = 6
const rowCount = batches * 1_024
/** Handles are this far apart, so that rows can be inserted between them. */
const stride = 1_000
const numbers = (count: number): number[] => Array.from({ length: count }, (_, at) => at)
const textOf = ({ rows, thrown }: Scanned): string => {
  if (thrown !== undefined && !(thrown instanceof BlockedError)) throw thrown as Error
  return `${rows.join(';')}${thrown?.keyError.kind ?? ''}`
}

const scanOf = (types: readonly number[], descending = false): TableScan => ({
  kind: 'table',
  descending,
  primaryColumnIds: [],
  primaryPrefixColumnIds: [],
  columns: types.map((type, at) => ({ id: at + 1, type: fieldType(type), isHandle: false, defaultValue: '' })),
})

let tables = 0

/** A new table with a cache of its own. */
class Table {
  readonly id = ++tables
  readonly cache: ColumnCache
  readonly scan: TableScan
  #now = 2n

  constructor(
    readonly t: Test,
    readonly descending = false,
    cacheBytes = 8 << 20,
  ) {
    this.cache = new ColumnCache(cacheBytes)
    this.scan = scanOf([MysqlType.longLong, MysqlType.varchar], descending)
    t.teardown(() => {
      this.cache.close()
    })
    bed.put(numbers(rowCount).map(at => [rowKey(this.id, at * stride), rowV2({ 1: at, 2: `row ${at}` })]))
  }

  key(handle: number): Uint8Array {
    return encodeBytes(rowKey(this.id, handle))
  }

  range(from = -(2 ** 40), to = 2 ** 40): KeyRange {
    return { start: this.key(from), end: this.key(to) }
  }

  metric(name: string): number {
    return this.cache.metrics()[`coprocessor_column_cache_${name}`]!
  }

  /** New versions of the rows, or Delete records. */
  records(handles: readonly number[], type: WriteType = WriteType.Put): BatchWriter {
    const batch = new BatchWriter()
    const now = ++this.#now
    for (const handle of handles) {
      const value = type === WriteType.Put ? rowV2({ 1: handle, 2: `written at ${now}` }) : undefined
      const record = encodeWrite(newWrite(type, ts(now - 1n), value, unknownChange, 0n))
      batch.put(Cf.Write, versionKey(this.key(handle), ts(now)), record)
    }
    return batch
  }

  write(handles: readonly number[], type?: WriteType): void {
    bed.engine.write(this.records(handles, type).finish())
  }

  /** Scans through the cache. @returns the number of batches that came from RocksDB */
  async misses(options: Partial<ScanOptions> = {}): Promise<number> {
    const whole = { ranges: [this.range()], ...options }
    const expected = textOf(await bed.scan(this.scan, { ...whole, meanwhile: () => undefined }))
    const before = this.metric('misses_total')
    const actual = textOf(await bed.scan(this.scan, { ...whole, cache: this.cache.open() }))
    if (actual !== expected) this.t.fail('a cached scan differs from an uncached one')
    return this.metric('misses_total') - before
  }

  /** The same in TiDB's pages, which double in size. Each is a request that starts where the last one ended. */
  async pagedMisses(): Promise<number> {
    const before = this.metric('misses_total')
    const rows: unknown[][] = []
    for (let size = 128, ranges: readonly KeyRange[] = [this.range()]; ranges.length > 0; size *= 2) {
      for (let left = size; left > 0 && ranges.length > 0;) {
        const options = { ranges, rowsMax: Math.min(left, 1_024), batchesMax: 1, cache: this.cache.open() }
        const page = await bed.scan(this.scan, options)
        rows.push(...page.rows)
        left -= page.rows.length
        ranges = after(ranges, page.source.reader.resume, this.descending)
      }
    }
    if (rows.join(';') !== textOf(await bed.scan(this.scan, { ranges: [this.range()] })))
      this.t.fail('the pages differ from an uncached scan')
    return this.metric('misses_total') - before
  }
}

for (const descending of [false, true]) {
  const direction = descending ? 'descending' : 'ascending'

  void t.test(`${direction}: a write costs only the batch of its key`, async t => {
    const table = new Table(t, descending)
    t.same([await table.misses(), await table.misses()], [batches, 0])
    for (const row of [0, 1_023, 1_024, rowCount - 1]) {
      table.write([row * stride])
      t.same([await table.misses(), await table.misses()], [1, 0], `an update of row ${row}`)
    }
    bed.put([indexKey(table.id, 1, [7, 7]), rowKey(table.id + 1_000, 1)].map(key => [key, Uint8Array.of(0)]))
    t.equal(await table.misses(), 0, 'an index entry, and a row of another table')
    table.write([2_500 * stride], WriteType.Delete)
    t.same([await table.misses(), await table.misses()], [1, 0], 'a delete')
    for (const handle of [-1, 1_024 * stride - 1, rowCount * stride]) {
      table.write([handle])
      t.ok((await table.misses()) <= 2, `an insert at ${handle} overflows only its own batch`)
      t.equal(await table.misses(), 0)
    }
  })

  void t.test(`${direction}: pages hit although an insert has moved all their bounds`, async t => {
    const table = new Table(t, descending)
    await table.pagedMisses()
    t.ok((await table.pagedMisses()) <= 1, 'the first page is too small to be cached before its neighbour')
    t.equal(await table.pagedMisses(), 0)
    table.write([descending ? rowCount * stride : -1])
    t.ok((await table.pagedMisses()) <= 2)
    t.ok((await table.pagedMisses()) <= 1)
    t.equal(await table.misses(), 0, 'a scan without pages shares the batches')
  })

  // The binary protocol's Query takes any bytes as bounds.
  void t.test(`${direction}: a bound between the versions of a row does not affect other scans`, async t => {
    for (const side of ['start', 'end']) {
      const table = new Table(t, descending)
      table.write([500 * stride])
      const range = { ...table.range(), [side]: versionKey(table.key(500 * stride), ts(2n)) }
      await bed.scan(table.scan, { ranges: [range], cache: table.cache.open() })
      const { rows } = await bed.scan(table.scan, { ranges: [table.range()], cache: table.cache.open() })
      t.equal(rows.length, rowCount, `as the ${side} of a range`)
      t.equal(await table.misses(), 0)
    }
  })
}

void t.test('repeated inserts leave no trail of small batches', async t => {
  const table = new Table(t)
  await table.misses()
  const misses = new Set<number>()
  for (let round = 0; round < 20; round++) {
    table.write([...numbers(20).map(at => 1 + 20 * round + at), (rowCount + round) * stride])
    misses.add(await table.misses())
  }
  t.ok(Math.max(...misses) <= 4, 'two keys cost at most two batches each')
  const before = table.metric('hits_total')
  t.equal(await table.misses(), 0)
  t.ok(table.metric('hits_total') - before <= batches + 3)
})

void t.test('parts of a cached range hit, as after a split, and so does their union after a merge', async t => {
  const table = new Table(t)
  const left = table.range(0, 1_500 * stride + 1)
  const right = table.range(1_500 * stride + 1)
  for (const range of [left, right]) await table.misses({ ranges: [range] })
  t.equal(await table.misses({ ranges: [table.range(0)] }), 0)
  t.equal(await table.misses({ ranges: [table.range(5, 700 * stride), table.range(900 * stride, 4_000_001)] }), 0)
})

void t.test('a short read neither fills the cache nor displaces an invalid batch', async t => {
  const table = new Table(t)
  const short = { ranges: [table.range(100 * stride, 200 * stride)] }
  await table.misses(short)
  t.equal(table.metric('bytes'), 0)
  await table.misses()
  const bytes = table.metric('bytes')
  table.write([0])
  t.same([await table.misses(short), table.metric('bytes')], [1, bytes])
})

void t.test('a scan with not_fill_cache uses the column cache, but does not fill it', async t => {
  const table = new Table(t)
  const once = { at: { ...latest, isOnce: true } }
  t.ok((await table.misses(once)) >= batches)
  t.equal(table.metric('bytes'), 0)
  await table.misses()
  t.equal(await table.misses(once), await table.misses())
})

void t.test('a lock or a newer version keeps only its batch out of the cache', async t => {
  const table = new Table(t)
  await table.misses()
  const key = table.key(3_000 * stride)
  const lock = newLock({ type: LockType.Delete, primary: key, startTs: ts(50n), ttl: 1n, useAsyncCommit: true })
  bed.engine.write(new BatchWriter().put(Cf.Lock, key, encodeLock(lock)).finish())
  for (const locks of [{ resolvedLocks: [ts(50n)] }, { committedLocks: [ts(50n)] }, { ts: ts(49n) }]) {
    await table.misses({ at: { ...latest, ...locks } })
    t.equal(await table.misses({ at: { ...latest, ...locks } }), 1)
  }
  t.match((await bed.scan(table.scan, { ranges: [table.range()], cache: table.cache.open() })).thrown, BlockedError)
  bed.engine.write(new BatchWriter().del(Cf.Lock, key).finish())
  table.write([0])
  t.same([await table.misses(), await table.misses()], [2, 0])
  const old = { at: { ...latest, ts: ts(2n) } }
  t.same([await table.misses(old), await table.misses(old), await table.misses()], [batches, 1, 0])
})

void t.test('a write between the snapshot and the scan invalidates the batch that the scan leaves', async t => {
  const table = new Table(t)
  const racing = (handle: number): Partial<ScanOptions> => ({
    meanwhile: () => {
      table.write([handle])
    },
  })
  // Until the first scan, the engine knows only that something has been written.
  t.same([await table.misses(racing(0)), await table.misses(), await table.misses()], [batches, batches, 0])
  for (let handle = 1; handle < 4; handle++) t.ok((await table.misses(racing(handle))) <= 2)
  t.ok((await table.misses()) <= 2)
  t.equal(await table.misses(), 0)
})

void t.test('range deletes, ingests and dropped files invalidate the batches that they overlap', async t => {
  const table = new Table(t)
  await table.misses()
  for (const rows of [5, 100]) {
    const { start, end } = table.range(1_100 * stride, (1_100 + rows) * stride)
    bed.engine.write(new BatchWriter().deleteRange(Cf.Write, start, end).finish())
    t.equal(await table.misses(), 1, `a range delete of ${rows} rows`)
  }
  const { start, end } = table.range(rowCount * stride)
  const added = table.records(numbers(3_000).map(at => rowCount * stride + at)).finish()
  await ingest(await sealed(bed.engine.stage(start, end), [added]))
  t.same([await table.misses(), await table.misses()], [4, 0], 'the last batch, and three new ones')
  await flushed(bed.engine)
  bed.engine.dropFiles(Cf.Write, start, end)
  t.ok((await table.misses()) > 0)
})

void t.test('the cache stays within its capacity, and still notices writes after evictions', async t => {
  const capacity = 100_000
  const table = new Table(t, false, capacity)
  for (let round = 0; round < 3; round++) {
    await table.misses()
    t.ok(table.metric('bytes') > capacity / 2 && table.metric('bytes') <= capacity)
    table.write([round * stride, (rowCount - 1) * stride])
    await table.misses({ ranges: [table.range(5_500 * stride)] })
  }
  t.ok(table.metric('evictions_total') > 0)
})

void t.test('any part of a batch has the right values, for each kind of column and keys of any length', async t => {
  const { id, cache } = new Table(t)
  const random = seededRandom(seed)
  const decimal = (text: string): Cells[number] => ({ flag: 6, payload: encodeDecimal(decimalOf(text)) })
  const keyOf = (row: number): Buffer => rowKey(id + 2_000, [row >> 3, 'k'.repeat(3 * (row & 7))])
  const cellsOf = (row: number): Cells => ({
    1: row === 300 ? 2n ** 60n + 1n : row,
    2: row % 3 === 0 ? null : 'x'.repeat(row % 20),
    3: decimal(row % 2 === 0 ? `${row}.5` : `${row}${'1'.repeat(20)}.25`),
    4: { real: row / 4 },
    5: { unsigned: (BigInt((2_000 + (row % 30)) * 13 + 1) << 46n) | (1n << 41n) },
  })
  bed.put(numbers(600).map(row => [keyOf(row), rowV2(cellsOf(row))]))
  const types = [MysqlType.longLong, MysqlType.varchar, MysqlType.decimal, MysqlType.double, MysqlType.datetime]
  for (const scan of [scanOf(types), scanOf(types, true)]) {
    for (let round = 0; round < 20; round++) {
      const [from, to] = round === 0 ? [0, 600] : [random.below(300), 300 + random.below(300)]
      const ranges = [{ start: encodeBytes(keyOf(from)), end: encodeBytes(keyOf(to)) }]
      const rowsMax = round === 0 ? 1_024 : 1 + random.below(200)
      const cached = await bed.scan(scan, { ranges, rowsMax, cache: cache.open() })
      if (cached.rows.length !== to - from || textOf(cached) !== textOf(await bed.scan(scan, { ranges })))
        t.fail(`rows ${from} to ${to}`)
    }
  }
  t.equal(cache.metrics()['coprocessor_column_cache_misses_total'], 2)
})
