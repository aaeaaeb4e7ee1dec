// Whole plans over rows in RocksDB, for the situations in which the stored form matters.
import t from 'tap'
import { KeyCodec } from '../../../src/common/keys/key-codec.js'
import type { Expression } from '../../../src/coprocessor/plan/expression.js'
import type { Aggregate, Step } from '../../../src/coprocessor/plan/plan.js'
import type { Scan, ScanColumn } from '../../../src/coprocessor/plan/scan.js'
import { BatchMemoryPool } from '../../../src/coprocessor/scan/batch-memory.js'
import { columnsOf } from '../../../src/coprocessor/scan/column-list.js'
import { packRanges } from '../../../src/coprocessor/scan/ranges.js'
import { ScanSource } from '../../../src/coprocessor/scan/row-source.js'
import { SnapshotReader } from '../../../src/coprocessor/scan/snapshot-reader.js'
import { RequestType } from '../../../src/coprocessor/tipb/request.js'
import { SqlMode, selectSession } from '../../../src/coprocessor/types/context.js'
import { Decimal } from '../../../src/coprocessor/types/decimal.js'
import { DecodeError, PlanError } from '../../../src/coprocessor/types/errors.js'
import { FieldFlag, MysqlType, fieldType, type FieldType } from '../../../src/coprocessor/types/field-type.js'
import { encodeJson } from '../../../src/coprocessor/types/json-codec.js'
import { parseJson } from '../../../src/coprocessor/types/json-text.js'
import { jsonOpaque } from '../../../src/coprocessor/types/json.js'
import { Time } from '../../../src/coprocessor/types/time.js'
import { arrayOf, bytesOf, int64Max, uint64Max } from '../../../src/coprocessor/types/values.js'
import { call, column, int, text, types } from '../evaluate.js'
import { latest, ScanBed } from '../scan/kit.js'
import { bytes, indexKey, rowKey, rowV1, rowV2, tableRange, valueDatum, type Cell } from '../tidb-rows.js'
import { ArraySource, dagRequest, run, type Row } from './kit.js'
import { encodings, respond, responseOf, type Response } from './plan-evaluator.js'

const bed = new ScanBed()
const memory = new BatchMemoryPool()
t.teardown(() => bed.close())
let tables = 0

interface Table {
  readonly id: number
  readonly scan: Scan
}

function store(scan: Scan, pairs: (id: number) => readonly (readonly [Uint8Array, Uint8Array])[]): Table {
  bed.put(pairs(++tables))
  return { id: tables, scan }
}

const stored = (id: number, type: FieldType, defaultValue = ''): ScanColumn => ({
  id,
  type,
  isHandle: false,
  defaultValue,
})
const tableScan = (
  columns: readonly ScanColumn[],
  primaryColumnIds: number[] = [],
  primaryPrefixColumnIds: number[] = [],
): Scan => ({ kind: 'table', columns, descending: false, primaryColumnIds, primaryPrefixColumnIds })
const oneColumn = (type: FieldType, cells: readonly Cell[]): Table =>
  store(tableScan([stored(1, type)]), id => cells.map((cell, handle) => [rowKey(id, handle), rowV2({ 1: cell })]))

function query(
  { id, scan }: Table,
  steps: readonly Step[],
  outputs: number[],
  encoding: number,
  session = selectSession,
): Response {
  const { start, end } = tableRange(id)
  const snapshot = bed.engine.snapshot()
  const ranges = packRanges([KeyCodec.unprefixed.engineRange(start, end)])
  const reader = new SnapshotReader({
    engine: bed.engine.handle,
    snapshot: snapshot.id,
    at: latest,
    ranges,
    descending: false,
    cancelled: new Uint8Array(1),
  })
  let source: ScanSource | undefined
  try {
    return respond(
      { schema: columnsOf(scan).map(({ type }) => type), steps, outputs, session },
      encoding,
      new ArraySource([]),
      {
        openSource: (_, context) =>
          (source = new ScanSource(scan, context, KeyCodec.unprefixed.layout, reader, memory)),
      },
    )
  } finally {
    source?.close()
    snapshot.release()
  }
}

/** Both encodings of the response, and of the expected rows. */
const compared = (
  table: Table,
  steps: readonly Step[],
  schema: FieldType[],
  rows: readonly Row[],
  session = selectSession,
): [Response[], Response[]] => [
  encodings.map(encoding =>
    query(
      table,
      steps,
      schema.map((_, at) => at),
      encoding,
      session,
    ),
  ),
  encodings.map(encoding => responseOf(schema, rows, encoding, session)),
]
const where = (condition: Expression): Step => ({ step: 'filter', conditions: [condition] })
const select = (...expressions: Expression[]): Step => ({ step: 'projection', expressions })
const orderBy = (expression: Expression, limit = 99): Step => ({
  step: 'topN',
  orderBy: [{ expression, descending: false }],
  limit,
  partitionBy: [],
})
const total = (...aggregates: Aggregate[]): Step => ({
  step: 'aggregation',
  aggregates,
  groupBy: [],
  isInputGrouped: false,
})
const countBy = (key: Expression): Step => ({
  step: 'aggregation',
  aggregates: [{ name: 'count', argument: int(1), type: types.int }],
  groupBy: [key],
  isInputGrouped: false,
})

const timeType = (type: number): FieldType => fieldType(type, { decimals: 0 })
const packed = (time: Time): Cell => ({ unsigned: BigInt(time.toPacked()) })
const parsed = (value: string, type = MysqlType.datetime as number): Expression =>
  call('CastStringAsTime', timeType(type), text(value))

void t.test('a stored TIMESTAMP follows the history of a named zone, but not of an offset', async t => {
  const type = timeType(MysqlType.timestamp)
  const table = oneColumn(type, [null, packed(new Time(1991, 5, 6, 4, 59, 28, 0, type.type, 0)), null])
  const hour = call('Hour', types.int, call('CastTimeAsDuration', timeType(MysqlType.duration), column(0, type)))
  const isEqual = call('EQTime', types.int, column(0, type), parsed('1991-05-06 13:59:28'))
  for (const [timeZoneName, expected] of [
    ['Asia/Shanghai', 13],
    ['', 12],
  ] as const) {
    const session = { ...selectSession, timeZoneName, timeZoneOffset: 28_800 }
    t.same(...compared(table, [where(isEqual), select(hour)], [types.int], expected === 13 ? [[13]] : [], session))
    t.same(
      ...compared(
        table,
        [countBy(hour)],
        [types.int, types.int],
        [
          [2, null],
          [1, expected],
        ],
        session,
      ),
    )
  }
})

void t.test('a stored DATETIME in an overlap ignores the zones of the session and of the store', async t => {
  const type = timeType(MysqlType.datetime)
  const zone = process.env['TZ']
  t.teardown(() => {
    if (zone === undefined) delete process.env['TZ']
    else process.env['TZ'] = zone
  })
  const time = new Time(2010, 11, 7, 1, 0, 8, 0, type.type, 0)
  const session = { ...selectSession, timeZoneName: (process.env['TZ'] = 'America/Los_Angeles') }
  const isEarlier = call('LTTime', types.int, column(0, type), parsed('2017-01-01'))
  t.same(...compared(oneColumn(type, [null, packed(time)]), [where(isEarlier)], [type], [[time]], session))
})

void t.test('dates with a zero month or day are found, sorted and grouped', async t => {
  const type = timeType(MysqlType.date)
  const [zero, old, recent] = [
    [0, 0, 0],
    [1890, 5, 0],
    [2010, 0, 1],
  ].map(([year, month, day]) => new Time(year!, month!, day!, 0, 0, 0, 0, type.type, 0))
  const table = oneColumn(type, [recent!, zero!, old!, recent!].map(packed))
  const date = column(0, type)
  const session = { ...selectSession, sqlMode: SqlMode.allowInvalidDates }
  const parts = select(...['Year', 'Month', 'DayOfMonth'].map(name => call(name, types.int, date)))
  t.same(
    ...compared(
      table,
      [where(call('EQTime', types.int, date, parsed('2010-00-01'))), parts],
      [types.int, types.int, types.int],
      [
        [2010, 0, 1],
        [2010, 0, 1],
      ],
      session,
    ),
  )
  t.same(...compared(table, [orderBy(date)], [type], [[zero!], [old!], [recent!], [recent!]], session))
  t.same(
    ...compared(
      table,
      [countBy(date)],
      [types.int, type],
      [
        [2, recent!],
        [1, zero!],
        [1, old!],
      ],
      session,
    ),
  )
  const aggregates = (['min', 'max'] as const).map(name => ({ name, argument: date, type }))
  t.same(...compared(table, [total(...aggregates)], [type, type], [[zero!, recent!]], session))
})

void t.test('stored JSON values compare and sort by type first', async t => {
  const type = fieldType(MysqlType.json)
  const opaque = jsonOpaque(MysqlType.blob, 'a')
  const ascending = [
    ...['null', '-1', '1.5', '2', '"a"', '{"a": 1}', '[1]', 'true'].map(source => parseJson(source)),
    opaque,
  ]
  const table = oneColumn(
    type,
    ascending.toReversed().map(value => ({ flag: 10, payload: arrayOf(encodeJson(value)) })),
  )
  const truth = call('CastIntAsJson', type, { ...int(1), type: { ...types.int, flags: FieldFlag.isBoolean } })
  t.same(...compared(table, [where(call('GTJson', types.int, column(0, type), truth))], [type], [[opaque]]))
  t.same(
    ...compared(
      table,
      [orderBy(column(0, type))],
      [type],
      ascending.map(value => [value]),
    ),
  )
})

void t.test('an absent column takes its default in conditions, groups and order, and NULL does not', async t => {
  const value = column(0, types.int)
  for (const format of [rowV1, rowV2]) {
    const table = store(tableScan([stored(1, types.int, bytesOf(valueDatum(7)))]), id =>
      [{}, { 1: null }, { 1: 3, 9: 'dropped' }, { 1: 7 }].map((cells, handle) => [rowKey(id, handle), format(cells)]),
    )
    t.same(...compared(table, [where(call('EQInt', types.int, value, int(7)))], [types.int], [[7], [7]]))
    t.same(
      ...compared(
        table,
        [countBy(value)],
        [types.int, types.int],
        [
          [2, 7],
          [1, null],
          [1, 3],
        ],
      ),
    )
    t.same(...compared(table, [orderBy(value)], [types.int], [[null], [3], [7], [7]]))
    const required = tableScan([stored(1, { ...types.int, flags: FieldFlag.notNull })])
    t.throws(() => query({ ...table, scan: required }, [], [0], 0), DecodeError)
  }
})

void t.test("a clustered key column has the row's value, not the key's sort key or prefix", async t => {
  const caseless = { ...types.text, type: MysqlType.varchar, collation: -45 }
  for (const [key, name, type, prefixes] of [
    ['\0A\0B', 'Ab', caseless, []],
    ['abc', 'abcdef', types.binary, [1]],
  ] as const) {
    const table = store(tableScan([stored(1, type)], [1], [...prefixes]), id => [
      [rowKey(id, [key]), rowV2({ 1: name })],
    ])
    t.same(
      ...compared(
        table,
        [where(call('EQString', { ...types.int, collation: -63 }, column(0, type), text(name)))],
        [type],
        [[name]],
      ),
    )
    t.same(...compared(table, [countBy(column(0, type))], [types.int, type], [[1, name]]))
  }
})

void t.test('an index scan filters on the clustered key, and a lookup in the store is refused', async t => {
  const key = column(1, types.binary)
  const scan: Scan = {
    kind: 'index',
    columns: [stored(2, types.int), stored(1, types.binary)],
    descending: false,
    unique: false,
    primaryColumnIds: [1],
  }
  const table = store(scan, id => ['c', 'a', 'b'].map((name, at) => [indexKey(id, 1, [at, name]), bytes(0, 0x7d, 1)]))
  t.same(
    ...compared(
      table,
      [where(call('NEString', types.int, key, text('a'))), orderBy(key, 1), select(key)],
      [types.binary],
      [['b']],
    ),
  )
  const indexLookUp = 21
  const request = dagRequest([types.int], [], [0]).message(2, executor => executor.int(1, indexLookUp))
  t.throws(() => run(RequestType.dag, request.finish(), new ArraySource([])), PlanError)
})

void t.test('an unsigned handle above 2^63 is the largest, although its key is the first', async t => {
  const handle = column(0, types.uint)
  const table = store(tableScan([{ ...stored(1, types.uint), isHandle: true }]), id =>
    [-1n, int64Max].map(each => [rowKey(id, each), rowV2({})]),
  )
  const bound = call('CastStringAsInt', types.int, text(String(int64Max)))
  for (const step of [
    where(call('GTInt', types.int, handle, bound)),
    total({ name: 'max', argument: handle, type: types.uint }),
    { step: 'topN', orderBy: [{ expression: handle, descending: true }], limit: 1, partitionBy: [] },
  ] satisfies Step[])
    t.same(...compared(table, [step], [types.uint], [[uint64Max]]))
})

void t.test('trailing spaces count for = and IN only under a collation without padding', async t => {
  for (const [collation, count] of [
    [-46, 3],
    [-45, 3],
    [-255, 1],
    [-63, 1],
    [46, 1],
  ] as const) {
    const type = { ...types.text, collation }
    const table = oneColumn(type, ['a', 'a ', 'a  '])
    const value = column(0, type)
    for (const [name, ...rest] of [
      ['EQString', 'a'],
      ['InString', 'b', 'a'],
    ]) {
      const condition = call(name!, { ...types.int, collation }, value, ...rest.map(each => text(each)))
      t.same(
        ...compared(
          table,
          [where(condition), total({ name: 'count', argument: value, type: types.int })],
          [types.int],
          [[count]],
        ),
      )
    }
  }
})

void t.test('a BIT is a number in IN and SUM, and bytes in CONCAT and in the response', async t => {
  const type = fieldType(MysqlType.bit, { length: 16, flags: FieldFlag.unsigned })
  const bits = column(0, type)
  const added = 0b1100110111001
  const table = store(tableScan([stored(1, type, bytesOf(valueDatum({ unsigned: BigInt(added) })))]), id =>
    [{ 1: { unsigned: 0n } }, { 1: { unsigned: 0x4142n } }, {}].map((cells, handle) => [
      rowKey(id, handle),
      rowV2(cells),
    ]),
  )
  t.same(
    ...compared(table, [where(call('InInt', types.int, bits, bits, int(30_327)))], [type], [[0], [0x4142], [added]]),
  )
  t.match(
    encodings.map(encoding => query(table, [], [0], encoding).rows),
    [/09b933$/, /0000414219b9$/],
  )
  const joined = call('Concat', types.binary, call('CastStringAsString', types.binary, bits), text('A'))
  t.same(...compared(table, [where(call('EQString', types.int, joined, text('ABA')))], [type], [[0x4142]]))
  t.same(
    ...compared(
      table,
      [total({ name: 'sum', argument: bits, type: types.decimal })],
      [types.decimal],
      [[Decimal.fromInt(0x4142 + added)]],
    ),
  )
})
