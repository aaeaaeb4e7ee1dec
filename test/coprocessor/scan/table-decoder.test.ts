// The decoder of a cluster without the addon, compared with the addon's.
import { isDeepStrictEqual } from 'node:util'
import t from 'tap'
import { KeyOrder, rowsPrefix } from '../../../src/client/table/keys.js'
import type { Column, Schema } from '../../../src/client/table/schema.js'
import { StoredRow } from '../../../src/client/table/stored-row.js'
import { bytesOf, type Cell } from '../../../src/client/table/values.js'
import { PackedRows } from '../../../src/common/encoding/rows.js'
import { KeyCodec } from '../../../src/common/keys/key-codec.js'
import type { Scan } from '../../../src/coprocessor/plan/scan.js'
import { planOf } from '../../../src/coprocessor/query/plan-reader.js'
import { BatchMemory } from '../../../src/coprocessor/scan/batch-memory.js'
import { ColumnBatch } from '../../../src/coprocessor/scan/column-batch.js'
import { columnsOf, encodeColumnList } from '../../../src/coprocessor/scan/column-list.js'
import { BatchStatus, BatchSummary } from '../../../src/coprocessor/scan/summary.js'
import { decodeTableColumns } from '../../../src/coprocessor/scan/table-decoder.js'
import { selectSession } from '../../../src/coprocessor/types/context.js'
import { addon } from '../../../src/engine/native.js'
import { fc } from '../../fast-check.js'
import { rounds } from '../../long.js'

const { layout } = KeyCodec.keyspace(7)
const types = { bigint: 'integer', double: 'real', text: 'text', bytes: 'bytes' } as const
/** An id above 255 makes a row use four bytes for each id and offset. */
const columns = (['bigint', 'bigint', 'double', 'text', 'bytes'] as const).map((type, at) => ({
  name: `c${at}`,
  id: [1, 2, 3, 4, 300][at]!,
  type,
  isNullable: at > 0,
}))
const schema = { id: 2 ** 50 + 1, primaryKey: [columns[0]!] } as unknown as Schema
const index = new KeyOrder(schema, { id: 1, columns: columns.slice(1) } as unknown as Schema['indexes'][number])

const integer = fc.oneof(
  fc.bigInt({ min: -(2n ** 63n), max: 2n ** 63n - 1n }),
  ...[2 ** 7, 2 ** 15, 2 ** 31].map(bound => fc.integer({ min: -bound, max: bound - 1 })),
  fc.constantFrom(2n ** 53n - 1n, 2n ** 53n, -(2n ** 53n)),
)
const real = fc.double({ noNaN: true, noDefaultInfinity: true }).map(value => value + 0)
const string = fc.uint8Array({ maxLength: 20 }).map(bytes => Buffer.from(bytes).toString('latin1'))
const row = fc.tuple(integer, fc.option(integer), fc.option(real), fc.option(string), fc.option(string))

function scanOf(isIndex: boolean): Scan {
  const read = (isIndex ? index.columns : columns).map(({ id, type }) => ({
    id,
    type: types[type as keyof typeof types],
    isHandle: !isIndex && id === 1,
  }))
  return planOf({ isIndex, descending: false, columns: read, steps: [], scanRowsMax: 0 }).scan
}

function stored(isIndex: boolean, cells: readonly Cell[]): { key: Uint8Array; value: Uint8Array } {
  const cellOf = ({ id }: Column): Cell => cells[columns.findIndex(column => column.id === id)]!
  const encoded = new StoredRow()
  for (const column of columns.slice(1)) encoded.set(column, cellOf(column))
  const key = Buffer.concat([layout.prefix, bytesOf((isIndex ? index : new KeyOrder(schema)).keyOf(cellOf))])
  return { key, value: isIndex ? bytesOf('0') : encoded.encode() }
}

const memory = new BatchMemory(columns.length, 1 << 12)

/** The rows of one batch, as the executors see them. */
function decode(decoder: typeof decodeTableColumns, scan: Scan, rows: PackedRows, rowsMax = 1_024) {
  const summary = new BatchSummary(
    decoder(encodeColumnList(scan, layout), rows.bytes, rowsMax, memory.blocks, memory.heap),
  )
  const batch = new ColumnBatch(columnsOf(scan), memory, selectSession)
  batch.reset(summary.rows, summary.heapBytes)
  const all = Uint16Array.from({ length: summary.rows }, (_, at) => at)
  const vectors = columnsOf(scan).map((_, offset) => batch.column(offset, { rows: all, count: all.length }))
  const values = [...all].map(at => vectors.map(vector => (vector.nulls[at] === 1 ? null : vector.values[at])))
  return { status: summary.status, bytes: summary.processedBytes, values }
}

t.test('rows and index entries of typed tables decode as in the addon', async t => {
  const cases = await fc.sample(
    fc.tuple(fc.boolean(), fc.array(row, { maxLength: 8 }), fc.integer({ min: 1, max: 9 })),
    { numRuns: rounds(200, 5_000) },
  )
  const results = (decoder: typeof decodeTableColumns) =>
    cases.map(([isIndex, rows, rowsMax]) =>
      decode(decoder, scanOf(isIndex), PackedRows.of(rows.map(cells => stored(isIndex, cells))), rowsMax),
    )
  const expected = results(addon.decodeColumns)
  t.strictSame(results(decodeTableColumns), expected)
  t.ok(expected.every(({ status }) => status === BatchStatus.more))
  t.ok(expected.flatMap(({ values }) => values).length > cases.length)
})

t.test('a changed or shortened row fails, or decodes as in the addon', async t => {
  const change = fc.record({ isKey: fc.boolean(), at: fc.nat(), byte: fc.option(fc.nat(255)) })
  const seen = { failed: 0, decoded: 0, different: [] as unknown[] }
  for (const [isIndex, cells, { isKey, at, byte }] of await fc.sample(fc.tuple(fc.boolean(), row, change), {
    numRuns: rounds(1_000, 50_000),
  })) {
    const pair = stored(isIndex, cells)
    const part = isKey ? 'key' : 'value'
    if (byte === null) pair[part] = pair[part].subarray(0, at % pair[part].length)
    else pair[part][at % pair[part].length] = byte
    const [own, native] = [decodeTableColumns, addon.decodeColumns].map(decoder =>
      decode(decoder, scanOf(isIndex), PackedRows.of([pair])),
    )
    if (own!.status === BatchStatus.corrupt) seen.failed++
    else if (isDeepStrictEqual(own, native)) seen.decoded++
    else seen.different.push({ pair, own, native })
  }
  t.strictSame(seen.different, [])
  t.ok(seen.failed > 100 && seen.decoded > 100)
})

t.test('the rows before a corrupt or a large one come first, and the next batch reports it', async t => {
  const good = stored(false, [1, 2, 3, 'a', null])
  const obstacles = [
    [{ key: Buffer.concat([layout.prefix, bytesOf(rowsPrefix(1))]), value: good.value }, BatchStatus.corrupt],
    [stored(false, [1, 2, 3, 'a'.repeat(memory.heap.length + 1), null]), BatchStatus.heapTooSmall],
  ] as const
  for (const [obstacle, status] of obstacles) {
    const run = (...rows: (typeof good)[]) => decode(decodeTableColumns, scanOf(false), PackedRows.of(rows))
    t.strictSame(run(good, obstacle, good), run(good))
    t.strictSame(run(obstacle, good), { status, bytes: 0, values: [] })
  }
})

t.test('a scan that only TiDB sends is refused', async t => {
  t.throws(() => decode(decodeTableColumns, { kind: 'pairs' }, PackedRows.of([])), {
    name: 'PlanError',
    message: /needs the storage addon/,
  })
})
