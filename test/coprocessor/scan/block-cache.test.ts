/** Scans with TiKV's `not_fill_cache` leave RocksDB's block cache as it is. */
import t, { type Test } from 'tap'
import { emptyBytes } from '../../../src/common/encoding/bytes.js'
import { encodeBytes } from '../../../src/common/encoding/memcomparable.js'
import type { TableScan } from '../../../src/coprocessor/plan/scan.js'
import { fieldType, MysqlType } from '../../../src/coprocessor/types/field-type.js'
import { Cf } from '../../../src/engine/api.js'
import { packedRows } from '../../../src/mvcc/packed-read.js'
import type { ReadAt } from '../../../src/mvcc/read.js'
import { waitFor } from '../../../src/verify/waiting.js'
import { withoutPageCache } from '../../engine/helpers.js'
import { rocksdbIsAtLeast } from '../../engine/rocksdb-version.js'
import { rowKey, rowV2 } from '../tidb-rows.js'
import { latest, ScanBed } from './kit.js'

const rowCount = 4_000
const keyOf = (handle: number): Uint8Array => encodeBytes(rowKey(1, handle))
const range = { start: keyOf(0), end: keyOf(rowCount) }
const tableScan: TableScan = {
  kind: 'table',
  descending: false,
  primaryColumnIds: [],
  primaryPrefixColumnIds: [],
  columns: [{ id: 1, type: fieldType(MysqlType.longLong), isHandle: false, defaultValue: '' }],
}

/** A compaction writes the rows to a file, and caches none of its blocks. */
async function coldTable(t: Test): Promise<ScanBed> {
  const bed = new ScanBed({ knobs: withoutPageCache })
  t.teardown(() => bed.close())
  bed.put(Array.from({ length: rowCount }, (_, at) => [rowKey(1, at), rowV2({ 1: at, 2: 'x'.repeat(100) })]))
  bed.engine.compact(Cf.Write, emptyBytes, emptyBytes)
  await waitFor('the compaction', 60_000, () => bed.engine.stats().isCompacting === false || undefined)
  return bed
}

/** Each returns the number of rows. */
const scans: Record<string, (bed: ScanBed, at: ReadAt) => Promise<number>> = {
  'a push-down scan': async (bed, at) => (await bed.scan(tableScan, { ranges: [range], at })).rows.length,
  KvScan: (bed, at) => {
    const limits = { rowsMax: 1e6, bytesMax: 1e8, keysMax: 1e6, sampleStep: 0 }
    const read = packedRows({ ...at, ...range, ...limits, kind: 'scan', isReverse: false, keysOnly: false })
    return Promise.resolve(read.decode(bed.engine.records.read(read.request())).rows.length)
  },
}

for (const [name, scan] of Object.entries(scans)) {
  void t.test(name, async t => {
    const bed = await coldTable(t)
    // A push-down scan reads its first 1,024 rows through RocksDB's iterator. direct.test.ts covers the others.
    const row = { cf: Cf.Write, start: keyOf(rowCount / 8), end: emptyBytes, rowsMax: 1, bytesMax: 1 }
    const isCached = (): boolean => bed.engine.tryScan(row) !== 'cold'
    t.notOk(isCached())
    t.equal(await scan(bed, { ...latest, isOnce: true }), rowCount)
    t.equal(isCached(), !rocksdbIsAtLeast(8, 7), 'before RocksDB 8.7, the check for unread blocks needs the cache')
    t.equal(await scan(bed, latest), rowCount)
    t.ok(isCached())
  })
}
