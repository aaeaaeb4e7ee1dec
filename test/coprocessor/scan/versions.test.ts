// The columnar scan sees the rows, locks and conflicts that the reference reader sees.
import t from 'tap'
import type { Random } from '../../../src/common/env.js'
import { encodeBytes } from '../../../src/common/encoding/memcomparable.js'
import type { KeyRange } from '../../../src/common/keys/key-range.js'
import type { Scan, TableScan } from '../../../src/coprocessor/plan/scan.js'
import { ColumnCache } from '../../../src/coprocessor/scan/column-cache.js'
import { normalizeRanges } from '../../../src/coprocessor/scan/ranges.js'
import { BlockedError } from '../../../src/coprocessor/scan/row-source.js'
import { fieldType, MysqlType } from '../../../src/coprocessor/types/field-type.js'
import { bytesOf } from '../../../src/coprocessor/types/values.js'
import { Cf } from '../../../src/engine/api.js'
import { BatchWriter } from '../../../src/engine/batch-writer.js'
import { afterVersions } from '../../../src/mvcc/keys.js'
import type { ReadAt } from '../../../src/mvcc/read.js'
import { scanKeys } from '../../../src/mvcc/reader.js'
import { describeKeyError } from '../../../src/mvcc/text.js'
import { flushed } from '../../engine/helpers.js'
import { rounds } from '../../long.js'
import { randomHistory, randomReadAt, recordsOf, type KeyHistory } from '../../mvcc/random-mvcc.js'
import { seededRandom } from '../../raft/random.js'
import { seed } from '../../seed.js'
import { rowKey, rowV2 } from '../tidb-rows.js'
import { after, latest, ScanBed, type Scanned } from './kit.js'

const bed = new ScanBed()
/** It keeps even batches of one row. */
const columnCache = new ColumnCache(1 << 20, 1)
t.teardown(() => {
  columnCache.close()
  return bed.close()
})

const scanOf = (descending: boolean): Scan => ({
  kind: 'table',
  descending,
  primaryColumnIds: [],
  primaryPrefixColumnIds: [],
  columns: [-1, 1].map(id => ({
    id,
    type: fieldType(id < 0 ? MysqlType.longLong : MysqlType.blob),
    isHandle: false,
    defaultValue: '',
  })),
})
const rangeOf = (table: number, start: number, end: number): KeyRange => ({
  start: encodeBytes(rowKey(table, start)),
  end: encodeBytes(rowKey(table, end)),
})

/** Each value becomes a row whose one column holds the first bytes of that value. */
function historyOf(random: Random, key: Uint8Array): KeyHistory {
  const { lock, writes, longValues } = randomHistory(random, key)
  const row = (value: Uint8Array | undefined): Uint8Array | undefined =>
    value && rowV2({ 1: bytesOf(value.subarray(0, 8)) })
  return {
    key,
    lock: lock && random.below(3) === 0 ? { ...lock, shortValue: row(lock.shortValue) } : undefined,
    writes:
      random.below(8) === 0
        ? []
        : writes.map(one => ({ ...one, write: { ...one.write, shortValue: row(one.write.shortValue) } })),
    longValues: longValues.map(one => ({ ...one, value: row(one.value)! })),
  }
}

function reference(ranges: readonly KeyRange[], at: ReadAt, isReverse: boolean): string[] {
  const lines: string[] = []
  for (let range of isReverse ? ranges.toReversed() : ranges) {
    for (;;) {
      const limits = { rowsMax: 1, bytesMax: 1, keysMax: 1_000, keysOnly: false, sampleStep: 0 }
      const {
        rows: [row],
        resume,
        error = row?.error,
      } = scanKeys(bed.engine, { ...at, ...range, ...limits, kind: 'scan', isReverse })
      if (error !== undefined) return [...lines, describeKeyError(error)]
      if (row !== undefined) lines.push(`${row.key.at(-1)},${bytesOf(row.value.subarray(9))}`)
      if (resume === undefined) break
      range = { ...range, [isReverse ? 'end' : 'start']: resume }
    }
  }
  return lines
}

function linesOf({ rows, thrown }: Scanned): string[] {
  if (thrown !== undefined && !(thrown instanceof BlockedError)) throw thrown as Error
  return [...rows.map(String), ...(thrown === undefined ? [] : [describeKeyError(thrown.keyError)])]
}

void t.test('random histories, ranges and isolation levels, whole and in pages, in both directions', async t => {
  const random = seededRandom(seed)
  const differences: unknown[] = []
  for (let table = 1; table <= rounds(100, 10_000) && differences.length === 0; table++) {
    const histories = Array.from({ length: 1 + random.below(12) }, (_, at) => historyOf(random, rowKey(table, 2 * at)))
    const batch = new BatchWriter()
    for (const { cf, key, value } of recordsOf(histories)) batch.put(cf, key, value)
    bed.engine.write(batch.finish())
    if (table % 100 === 0) await flushed(bed.engine)
    // Every second table is read mostly by single handles, as in an index look-up.
    const width = (): number => (table % 2 === 0 && random.below(5) > 0 ? 1 : random.below(9))
    const { ranges } = normalizeRanges(
      Array.from({ length: table % 2 === 0 ? 12 : 6 }, () => random.below(24)).map(at =>
        rangeOf(table, at, at + width()),
      ),
    )
    for (const descending of [false, true]) {
      const at = { ...randomReadAt(random, histories), needCommitTs: false }
      const expected = reference(ranges, at, descending)
      // The reference reader drops a page's rows at a conflict, so its pages have one row then.
      for (const [reader, rowsMax, cache = 0] of [
        ['snapshot', 1_024],
        ['snapshot', 1],
        ['snapshot', 3, columnCache.open()],
        ['snapshot', 2, columnCache.open()],
        ['pages', at.isolation === 'RcCheckTs' ? 1 : 3],
      ] as const) {
        const whole = linesOf(await bed.scan(scanOf(descending), { ranges, at, reader, rowsMax, cache }))
        const paged: string[] = []
        for (let rest = ranges; rest.length > 0;) {
          const page = await bed.scan(scanOf(descending), { ranges: rest, at, reader, rowsMax, cache, batchesMax: 1 })
          paged.push(...linesOf(page))
          rest = page.thrown === undefined ? after(rest, page.source.reader.resume, descending) : []
        }
        if (String(whole) !== String(expected) || String(paged) !== String(expected)) {
          differences.push({ table, descending, reader, rowsMax, cache, expected, whole, paged })
        }
      }
      // A result that may be cached is also the result of any later read.
      const first = await bed.scan(scanOf(descending), { ranges, at })
      const isCacheable = first.thrown === undefined && !first.source.statistics.hasMetNewer && at.ts < latest.ts
      const hasFence = histories.some(({ writes }) => writes.some(({ write }) => (write.gcFence ?? 0n) > 0n))
      if (isCacheable && !hasFence && String(linesOf(first)) !== String(reference(ranges, latest, descending)))
        differences.push({ table, at })
    }
  }
  t.same(differences, [])
})

void t.test('a range between two adjacent 8-byte keys is a look-up only in a table with integer handles', async t => {
  const table = 20_001
  const value = rowV2({ 1: 'a' })
  bed.put([
    [rowKey(table, 1), value],
    [Buffer.concat([rowKey(table, 1), Buffer.of(7)]), value],
  ])
  const whole = scanOf(false) as TableScan
  const scan = { ...whole, columns: whole.columns.slice(1) }
  const rowsOf = async (scan: Scan): Promise<number> =>
    (await bed.scan(scan, { ranges: [rangeOf(table, 1, 2)] })).rows.length
  t.equal(await rowsOf(scan), 2, 'longer keys lie in the range')
  t.equal(await rowsOf({ ...scan, hasIntHandles: true }), 1, 'as in TiKV, only the handle is read')
})

void t.test('long runs of tombstones, with a snapshot that is older than the index of live locks', async t => {
  const table = 20_000
  const count = 70_000
  const keys = Array.from({ length: count }, (_, at) =>
    encodeBytes(Buffer.concat([rowKey(table, 1), Buffer.from(String(at).padStart(5))])),
  )
  const batch = new BatchWriter()
  for (const key of keys)
    for (const cf of [Cf.Write, Cf.Lock]) batch.del(cf, cf === Cf.Write ? afterVersions(key).subarray(0, -1) : key)
  bed.engine.write(batch.finish())
  bed.put([0, 3].map(handle => [rowKey(table, handle), rowV2({ 1: 'x' })]))
  const meanwhile = (): void => {
    const churn = new BatchWriter()
    for (const key of keys) churn.put(Cf.Lock, Buffer.concat([Buffer.from('z'), key]), Uint8Array.of(0))
    bed.engine.write(churn.finish())
  }
  t.same(linesOf(await bed.scan(scanOf(false), { ranges: [rangeOf(table, 0, 9)], meanwhile })), ['0,x', '3,x'])
  const reversed = await bed.scan(scanOf(true), { ranges: [rangeOf(table, 0, 1), rangeOf(table, 1, 9)] })
  t.same(linesOf(reversed), ['3,x', '0,x'])
  t.same(reversed.source.rangeCounts(), [1, 1])
})
