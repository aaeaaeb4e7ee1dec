import t from 'tap'
import type { Expression } from '../../../src/coprocessor/plan/expression.js'
import type { Aggregate, Step } from '../../../src/coprocessor/plan/plan.js'
import { MessageWriter } from '../../../src/coprocessor/tipb/message-writer.js'
import { RequestType } from '../../../src/coprocessor/tipb/request.js'
import { decimalOf } from '../../../src/coprocessor/types/decimal-text.js'
import { Duration } from '../../../src/coprocessor/types/duration.js'
import { MemoryLimitError, PlanError } from '../../../src/coprocessor/types/errors.js'
import { MysqlType, fieldType, type FieldType } from '../../../src/coprocessor/types/field-type.js'
import { parseJson } from '../../../src/coprocessor/types/json-text.js'
import { Time } from '../../../src/coprocessor/types/time.js'
import { int64Max, int64Min, uint64Max, type Value } from '../../../src/coprocessor/types/values.js'
import { fc } from '../../fast-check.js'
import { rounds } from '../../long.js'
import { call, column, int, text, types } from '../evaluate.js'
import { ArraySource, Fields, dagRequest, nestedRequest, run, type Row } from './kit.js'

const respond = (request: MessageWriter, rows: readonly Row[]): Fields =>
  new Fields(run(RequestType.dag, request.finish(), new ArraySource(rows)).data)
const hexOf = (response: Fields): string =>
  response
    .messages(3)
    .map(chunk => chunk.bytes(3)[0]!.toString('hex'))
    .join('')
const filter = (...conditions: Expression[]): Step => ({ step: 'filter', conditions })
const aggregate = (...aggregates: Aggregate[]): Step => ({
  step: 'aggregation',
  aggregates,
  groupBy: [],
  isInputGrouped: false,
})
const a = column(0, types.int)

t.test('each type in both encodings', t => {
  const sized = (hex: string): string =>
    `0000000000000000${(hex.length / 2).toString(16).padStart(2, '0')}00000000000000${hex}`
  const members = ['c', 'b', 'a']
  const cases: readonly (readonly [FieldType, Value, datum: string, chunk: string])[] = [
    [types.int, -1, '0801', 'ffffffffffffffff'],
    [types.int, -(2 ** 52) - 1, '088180808080808010', 'ffffffffffffefff'],
    [types.int, int64Min, '08ffffffffffffffffff01', '0000000000000080'],
    [types.uint, 300, '09ac02', '2c01000000000000'],
    [types.uint, uint64Max, '09ffffffffffffffffff01', 'ffffffffffffffff'],
    [types.real, -1.5, '054007ffffffffffff', '000000000000f8bf'],
    [fieldType(MysqlType.float), 1.5, '05bff8000000000000', '0000c03f'],
    [types.decimal, decimalOf('123.45'), '060502807b2d', '030202007b0000008074d21a'.padEnd(80, '0')],
    [types.text, 'ab', '02046162', sized('6162')],
    [
      fieldType(MysqlType.datetime),
      new Time(2024, 1, 2, 3, 4, 5, 678_900, MysqlType.datetime, 6),
      '09f4b7a9a8908691d919',
      '4cbfa5053144a01f',
    ],
    [fieldType(MysqlType.duration), new Duration(3_723e9, 0), '0780000362d417ae00', '00ae17d462030000'],
    [fieldType(MysqlType.enum, { members }), 3, '0903', sized('030000000000000061')],
    [fieldType(MysqlType.set, { members }), 5, '0905', sized('0500000000000000632c61')],
    [fieldType(MysqlType.bit, { length: 16 }), 1, '0901', sized('0001')],
    [fieldType(MysqlType.json), parseJson('true'), '0a0401', sized('0401')],
    [fieldType(MysqlType.vector), Float32Array.of(1.5), '14010000000000c03f', sized('010000000000c03f')],
  ]
  for (const [type, value, datum, chunk] of cases) {
    t.equal(hexOf(respond(dagRequest([type], [], [0]), [[value], [null]])), `${datum}00`)
    t.equal(hexOf(respond(dagRequest([type], [], [0]).int(8, 1), [[value]])), `0100000000000000${chunk}`)
  }
  t.equal(
    hexOf(respond(dagRequest([types.int], [], [0]).int(8, 1), [[1], [null], [3]])),
    '030000000100000005' + '0100000000000000' + '0000000000000000' + '0300000000000000',
  )
  const timestamp = [[new Time(2024, 1, 2, 11, 4, 5, 678_900, MysqlType.timestamp, 6)]]
  t.equal(
    hexOf(respond(dagRequest([fieldType(MysqlType.timestamp)], [], [0]).int(3, 8 * 3600), timestamp)),
    '09f4b7a9a8908691d919',
    'in UTC',
  )
  t.end()
})

t.test('output offsets repeat and reorder columns, and the response names its encoding', t => {
  const request = (): MessageWriter => dagRequest([types.int, types.text, types.int], [], [1, 0, 1])
  t.equal(hexOf(respond(request(), [[1, 'a', 9]])), '0202610802020261')
  t.equal(respond(request().int(8, 1), []).int(9), 1)
  t.equal(
    respond(
      request()
        .int(8, 1)
        .message(14, layout => layout.int(1, 1)),
      [],
    ).int(9),
    0,
    'a big-endian client gets datums',
  )
  t.end()
})

t.test('warnings, errors, summaries and range counts', t => {
  const rows = Array.from({ length: 2_000 }, () => ['x'])
  const steps = [filter(column(0, types.text)), aggregate({ name: 'count', argument: int(1), type: types.int })]
  const response = respond(dagRequest([types.text], steps, [0]).int(6, 1).int(12, 1), rows)
  t.same([response.messages(4).length, response.message(4).int(1), response.int(6)], [64, 1292, 2_000])
  t.same(
    response.messages(8).map(summary => summary.int(2)),
    [2_000, 0, 0],
    'one summary for each executor, even without rows',
  )
  t.same(response.ints(5), [2_000])
  const overflow = dagRequest([types.int], [filter(call('PlusInt', types.int, a, a))], [0]).finish()
  const failed = run(RequestType.dag, overflow, new ArraySource([[1], [int64Max]], 1))
  t.same(
    [new Fields(failed.data).message(1).int(1), hexOf(new Fields(failed.data)), failed.isCacheable],
    [1690, '', false],
  )
  const isCacheable = (expression: Expression): boolean =>
    run(
      RequestType.dag,
      dagRequest([types.int], [{ step: 'projection', expressions: [expression] }], [0]).finish(),
      new ArraySource([]),
    ).isCacheable
  t.same([isCacheable(a), isCacheable(call('UUID', types.text))], [true, false])
  t.end()
})

t.test('a response larger than the memory limit is paged, or refused without paging', t => {
  const request = dagRequest([types.text], [], [0]).finish()
  const source = (): ArraySource => new ArraySource(new Array<Row>(6_000).fill(['x'.repeat(1 << 20)]), 1)
  t.throws(() => run(RequestType.dag, request, source(), { memoryBytesMax: 8 << 20 }), { name: 'MemoryLimitError' })
  const page = run(RequestType.dag, request, source(), { memoryBytesMax: 8 << 20, pagingSize: 128 })
  t.same([page.isComplete, page.data.length < 4 << 20], [false, true])
  const wide = dagRequest(
    [types.int],
    [filter(call('Concat', types.text, ...new Array<Expression>(10_000).fill(text('a'))))],
    [0],
  ).finish()
  t.throws(
    () => run(RequestType.dag, wide, new ArraySource([[1]]), { memoryBytesMax: 8 << 20 }),
    { name: 'MemoryLimitError' },
    'constants count',
  )
  t.end()
})

t.test('an invalid plan is refused before any row is read', t => {
  const withSteps = (...steps: Step[]): Uint8Array => dagRequest([types.int], steps, [0]).finish()
  const sum = (terms: number): Expression =>
    new Array<Expression>(terms).fill(a).reduce((left, right) => call('PlusInt', types.int, left, right))
  const cases: readonly (readonly [Uint8Array, RegExp])[] = [
    [nestedRequest(10_000), /nested more than 1000 levels/],
    [withSteps(filter(call('Unknown', types.int))), /signature number 99999/],
    [withSteps(filter(call('Sleep', types.int, a))), /Sleep is not supported/],
    [withSteps(filter(column(1, types.int))), /column offset 1/],
    [withSteps(filter(call('PlusInt', types.int, a))), /does not take 1 arguments/],
    [withSteps(filter(call('PlusInt', types.int, a, text('1')))), /kind string stands where int/],
    [withSteps(aggregate({ name: 'sum', argument: a, type: types.text })), /decimal or a double/],
    [withSteps(aggregate({ name: 'max', argument: a, type: types.real })), /kind int stands where real/],
    [withSteps(...new Array<Step>(65).fill(filter())), /65 steps/],
    [dagRequest([types.int], [], [1]).finish(), /output offset 1/],
    [dagRequest([types.int], [], [0]).bytes(11, 'Nowhere/Town').finish(), /time zone/],
    [
      dagRequest([types.int], [], [0])
        .message(2, executor => executor.bytes(2, ''))
        .finish(),
      /only the first executor/,
    ],
    [new MessageWriter().message(2, executor => executor.int(1, 3).bytes(5, '')).finish(), /must be a scan/],
    [new MessageWriter().message(2, executor => executor.int(1, 7)).finish(), /type 7 is not supported/],
    [new Uint8Array(0), /no list of executors/],
    [withSteps(filter(a)).subarray(0, -9), /not a valid tipb message/],
  ]
  for (const [request, message] of cases) {
    const source = new ArraySource([[1]])
    t.throws(() => run(RequestType.dag, request, source), { name: 'PlanError', message })
    t.notOk(source.isOpened)
  }
  t.equal(
    hexOf(new Fields(run(RequestType.dag, withSteps(filter(sum(500))), new ArraySource([[1], [0]])).data)),
    '0802',
  )
  t.end()
})

t.test('a damaged request gives a response or a typed error', async t => {
  const name = column(1, types.text)
  const steps: Step[] = [
    filter(call('InInt', types.int, a, int(1), int(null)), call('LikeSig', types.int, name, text('a%'), int(92))),
    {
      step: 'aggregation',
      aggregates: [{ name: 'avg', argument: a, type: types.decimal }],
      groupBy: [name],
      isInputGrouped: false,
    },
    { step: 'topN', orderBy: [{ expression: a, descending: true }], limit: 3, partitionBy: [a] },
  ]
  const valid = dagRequest([types.int, types.text], steps, [0, 1, 2]).int(8, 1).finish()
  const edits = fc.array(fc.tuple(fc.nat(valid.length - 1), fc.nat(255)), { minLength: 1, maxLength: 3 })
  let refused = 0
  await fc.assert(
    fc.property(edits, fc.constantFrom(103, 103, 104, 105), (changes, type) => {
      const request = valid.slice()
      for (const [at, byte] of changes) request[at] = byte
      try {
        run(type, request, new ArraySource([]))
      } catch (error) {
        if (!(error instanceof PlanError || error instanceof MemoryLimitError)) throw error
        refused++
      }
    }),
    { numRuns: rounds(3_000, 200_000) },
  )
  t.ok(refused > 1_000)
})
