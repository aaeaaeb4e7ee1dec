// A scan continues where it stopped, whatever made it stop.
import t from 'tap'
import { encodeBytes } from '../../../src/common/encoding/memcomparable.js'
import { ts } from '../../../src/common/ids.js'
import type { TableScan } from '../../../src/coprocessor/plan/scan.js'
import { ColumnCache } from '../../../src/coprocessor/scan/column-cache.js'
import { PageReader } from '../../../src/coprocessor/scan/page-reader.js'
import { packRanges } from '../../../src/coprocessor/scan/ranges.js'
import { BatchMemory } from '../../../src/coprocessor/scan/batch-memory.js'
import { KeyCodec } from '../../../src/common/keys/key-codec.js'
import { columnListOf } from '../../../src/coprocessor/scan/column-list.js'
import { SnapshotReader } from '../../../src/coprocessor/scan/snapshot-reader.js'
import { fieldType, MysqlType } from '../../../src/coprocessor/types/field-type.js'
import { versionKey } from '../../../src/mvcc/keys.js'
import { rowKey, rowV2 } from '../tidb-rows.js'
import { latest, ScanBed } from './kit.js'

const bed = new ScanBed()
t.teardown(() => bed.close())

const scanOf = (descending: boolean): TableScan => ({
  kind: 'table',
  descending,
  primaryColumnIds: [],
  primaryPrefixColumnIds: [],
  columns: [
    { id: 1, type: fieldType(MysqlType.longLong), isHandle: true, defaultValue: '' },
    { id: 2, type: fieldType(MysqlType.varchar), isHandle: false, defaultValue: '' },
  ],
})

let tables = 0

/** Rows with the handles 1, 2, … and values of these lengths. */
function tableOf(lengths: readonly number[]) {
  const id = ++tables
  bed.put(lengths.map((length, at) => [rowKey(id, at + 1), rowV2({ 2: 'x'.repeat(length) })]))
  const key = (handle: number) => encodeBytes(rowKey(id, handle))
  return { key, whole: { start: key(-100), end: key(100) } }
}

const wide = 1_100_000

for (const descending of [false, true]) {
  const scan = scanOf(descending)
  const direction = descending ? 'descending' : 'ascending'

  void t.test(`${direction}: rows wider than the heap are returned once, whatever is cached`, async t => {
    for (const lengths of [
      [1, 1, 1, wide, wide, wide],
      [wide, wide, wide, 1, 1, 1],
      [200_000, wide, 200_000, wide, 200_000],
      [1, wide, 2 * wide, 3 * wide, 2 * wide, wide, 1],
    ]) {
      const { key, whole } = tableOf(lengths)
      const cache = new ColumnCache(64 << 20)
      t.teardown(() => {
        cache.close()
      })
      const rows = lengths.map((length, at) => [at + 1, length])
      const expected = descending ? rows.reverse() : rows
      const halves = [
        { ...whole, end: key(2) },
        { ...whole, start: key(2) },
      ]
      for (const ranges of [[whole], [whole], [whole], halves, halves]) {
        const found = await bed.scan(scan, { ranges, cache: cache.open() })
        t.equal(found.thrown, undefined)
        t.same(
          found.rows.map(([handle, value]) => [handle, (value as string).length]),
          expected,
        )
      }
      t.ok(cache.metrics()['coprocessor_column_cache_hits_total']! > 0)
    }
  })

  void t.test(`${direction}: a scan that starts among the versions of a wide row does not move back`, async t => {
    const { key, whole } = tableOf([1, wide, 1])
    // Each bound lies next to the row's only version, which has the timestamp 2, and keeps it in the range.
    const range = descending
      ? { ...whole, end: versionKey(key(2), ts(1n)) }
      : { ...whole, start: versionKey(key(2), ts(3n)) }
    const found = await bed.scan(scan, { ranges: [range] })
    t.equal(found.thrown, undefined)
    t.same(
      found.rows.map(([handle]) => handle),
      descending ? [2, 1] : [2, 3],
    )
  })

  void t.test(`${direction}: a position that moves back fails the scan`, async t => {
    const { key, whole } = tableOf([1, 1, 1, 1])
    const snapshot = bed.engine.snapshot()
    const memory = new BatchMemory(2)
    t.teardown(() => {
      snapshot.release()
    })
    const ranges = packRanges([whole])
    const columns = columnListOf(scan, KeyCodec.unprefixed.layout)
    const read = { engine: bed.engine.handle, snapshot: snapshot.id, at: latest, ranges, descending }
    const reader = new SnapshotReader({ ...read, cancelled: new Uint8Array(1) })
    const first = new Uint8Array(reader.read(columns, 1, memory).bytes)
    t.throws(() => reader.skip(first), /moved back/, 'the same row again')
    reader.read(columns, 1, memory)
    t.throws(() => reader.skip(first), /moved back/, 'an earlier row')

    const positions = descending ? [key(2), key(3)] : [key(3), key(2)]
    const pages = new PageReader(ranges, descending, () =>
      Promise.resolve({
        rows: new Uint8Array(),
        rowRanges: [],
        next: { rangesDone: 0, key: positions.shift() },
        blocked: undefined,
      }),
    )
    pages.read(columns, 1, memory)
    await pages.pending
    pages.read(columns, 1, memory)
    await pages.pending
    t.throws(() => pages.read(columns, 1, memory), /moved back/, 'a page of the in-memory engine')
  })
}
