/** Every field, enum value and special column of tipb is honoured or refused. The numbers are those of its definitions of July 2026. */
import t from 'tap'
import type { Step } from '../../../src/coprocessor/plan/plan.js'
import { MessageWriter } from '../../../src/coprocessor/tipb/message-writer.js'
import { RequestType } from '../../../src/coprocessor/tipb/request.js'
import { int64Max, uint64Max, type Int } from '../../../src/coprocessor/types/values.js'
import { call, column, int, types } from '../evaluate.js'
import { ArraySource, dagRequest, Fields, run, writeColumns, writeExpression, type Row } from './kit.js'

type Write = (out: MessageWriter) => unknown

const a = column(0, types.int)
const respond = (
  request: MessageWriter,
  rows: readonly Row[] = [[1]],
  type: number = RequestType.dag,
  batchRows?: number,
): Fields => new Fields(run(type, request.finish(), new ArraySource(rows, batchRows)).data)
/** Of chunks with one column of small integers, as datums. */
const numbersOf = (chunks: readonly Fields[]): number[] =>
  [...Buffer.concat(chunks.flatMap(chunk => chunk.bytes(3)))].filter((_, at) => at % 2 === 1).map(zigzag => zigzag / 2)
const plain = (): MessageWriter => dagRequest([types.int], [], [0])
const executor = (out: MessageWriter, type: number, field: number, body: Write, rest?: Write): MessageWriter =>
  out.message(2, () => {
    out.int(1, type).message(field, body)
    rest?.(out)
  })
const scanning = (body: Write, type = 0, field = 2): MessageWriter => executor(new MessageWriter(), type, field, body)
const columnInfo = (more: Write): MessageWriter => scanning(out => out.message(2, () => more(out.int(1, 1).int(2, 8))))
const condition = (more: Write): MessageWriter =>
  executor(plain(), 2, 4, out => out.message(1, () => more(out.message(5, type => type.int(1, 8)))))
const aggregate = (type: number, more: Write): MessageWriter =>
  executor(plain(), 3, 5, out =>
    out.message(2, () => {
      writeExpression(
        out.int(1, type).message(5, result => result.int(1, 8)),
        3,
        a,
      )
      more(out)
    }),
  )
const analyzeColumns = (more: Write): MessageWriter =>
  new MessageWriter().int(1, 5).message(6, out => {
    writeColumns(out, 4, [types.int])
    more(out)
  })
const analyzeIndex = (more: Write): MessageWriter =>
  new MessageWriter().message(5, out => more(out.int(1, 8).int(2, 1)))

/** How to add a field to each message; then its fields that are read, and those that cannot change a result. */
const messages: Readonly<
  Record<string, readonly [(more: Write) => MessageWriter, read: number[], harmless: number[], type?: number]>
> = {
  DAGRequest: [
    more => {
      const out = plain()
      more(out)
      return out
    },
    [2, 3, 4, 5, 6, 7, 8, 9, 11, 12, 14, 19, 20],
    [1, 16],
  ],
  ChunkMemoryLayout: [more => plain().message(14, more), [1], []],
  IntermediateOutputChannel: [more => lookUp({ channel: more }), [1, 2], []],
  Executor: [more => executor(plain(), 5, 7, () => {}, more), [1, 7, 25], [10, 17, 18]],
  TableScan: [more => scanning(more), [2, 3, 4, 7], [1, 5, 8, 9, 12]],
  IndexScan: [more => scanning(more, 1, 3), [3, 4, 5, 6], [1, 2]],
  IndexLookUp: [more => lookUp({ body: more }), [], [1, 2]],
  Selection: [more => executor(plain(), 2, 4, more), [1], []],
  Projection: [
    more =>
      executor(plain(), 11, 13, out => {
        writeExpression(out, 1, a)
        more(out)
      }),
    [1],
    [3],
  ],
  Aggregation: [
    more =>
      executor(plain(), 3, 5, out => {
        writeExpression(out, 1, a)
        more(out)
      }),
    [1, 2],
    [3, 7],
  ],
  TopN: [more => executor(plain(), 4, 6, more), [1, 2, 4], []],
  Limit: [more => executor(plain(), 5, 7, more), [1, 3, 4], []],
  ByItem: [
    more =>
      executor(plain(), 4, 6, out =>
        out.message(1, () => {
          writeExpression(out, 1, a)
          more(out)
        }),
      ),
    [1, 2],
    [],
  ],
  Expr: [condition, [1, 2, 3, 4, 5, 7, 9], []],
  FieldType: [more => condition(out => out.message(5, more)), [1, 2, 3, 4, 5, 6, 7], []],
  ColumnInfo: [columnInfo, [1, 2, 3, 4, 5, 6, 7, 8, 21], []],
  AnalyzeReq: [
    more => {
      const out = analyzeColumns(() => {})
      more(out)
      return out
    },
    [1, 5, 6],
    [2, 3, 4],
    RequestType.analyze,
  ],
  AnalyzeIndexReq: [analyzeIndex, [1, 2, 3, 4, 6, 7, 8], [5], RequestType.analyze],
  AnalyzeColumnsReq: [analyzeColumns, [1, 2, 3, 4, 5, 6, 7, 9, 10, 11], [8], RequestType.analyze],
  AnalyzeColumnGroup: [
    more => analyzeColumns(out => out.message(10, () => more(out.int(1, 0)))),
    [1],
    [2],
    RequestType.analyze,
  ],
  ChecksumRequest: [
    more => {
      const out = new MessageWriter()
      more(out)
      return out
    },
    [2, 3, 4],
    [1],
    RequestType.checksum,
  ],
  ChecksumRewriteRule: [more => new MessageWriter().message(4, more), [1, 2], [], RequestType.checksum],
}

/** An index scan of two columns, a selection, a table scan, the look-up and a limit. The channel has the second column. */
function lookUp({
  body = () => {},
  channel = () => {},
  parentAt = 3,
}: {
  body?: Write
  channel?: Write
  parentAt?: number
}): MessageWriter {
  const out = scanning(scan => writeColumns(scan, 3, [types.int, types.int]), 1, 3)
  executor(
    out,
    2,
    4,
    () => writeExpression(out, 1, call('GTInt', types.int, a, int(1))),
    () => out.int(25, parentAt),
  )
  executor(out, 0, 2, () => writeColumns(out, 2, [types.int, types.text, types.text]))
  executor(out, 20, 24, body)
  executor(out, 5, 7, () => out.int(1, 1))
  return out.ints(5, [0, 1, 2]).message(20, () => channel(out.int(1, 3).int(2, 1)))
}

t.test('a field that is not read is refused, unless it is zero or harmless', t => {
  for (const [name, [build, read, harmless, type]] of Object.entries(messages)) {
    const isRefused = (field: number, value: number): boolean => {
      try {
        respond(
          build(out => out.int(field, value)),
          [],
          type,
        )
        return false
      } catch (error) {
        if (String(error).includes(`tipb.${name}`)) return true
        throw error
      }
    }
    const unread = Array.from({ length: 30 }, (_, at) => at + 1).filter(field => !read.includes(field))
    t.same(
      [unread.filter(field => !isRefused(field, 1)), unread.filter(field => isRefused(field, 0))],
      [harmless, []],
      name,
    )
  }
  t.end()
})

t.test('enum values and special columns that are not implemented are refused', t => {
  const negative = (id: number): bigint => BigInt.asUintN(64, BigInt(id))
  const cases: readonly (readonly [MessageWriter, RegExp, number?])[] = [
    [plain().int(8, 2), /value 2 of tipb.EncodeType/],
    [plain().message(14, out => out.int(1, 2)), /value 2 of tipb.Endian/],
    [new MessageWriter().int(2, 2), /value 2 of tipb.ChecksumScanOn/, RequestType.checksum],
    [new MessageWriter().int(1, 3), /ANALYZE of type 3/, RequestType.analyze],
    [columnInfo(out => out.int(2, 100)), /column type 100/],
    [columnInfo(out => out.int(1, negative(-4))), /_tidb_row_checksum/],
    [columnInfo(out => out.int(1, negative(-5))), /_tidb_commit_ts/],
    [columnInfo(out => out.int(1, negative(-2000))), /special column -2000/],
    [aggregate(3001, out => out.int(9, 1)), /count over partial results/],
    [aggregate(3005, out => out.int(9, 4)), /value 4 of tipb.AggFunctionMode/],
    [aggregate(3021, out => out.int(7, 1)), /sumInt with DISTINCT/],
    ...[3007, 3011, 3020, 3022, 3023, 4001].map(
      type => [aggregate(type, () => {}), /aggregate function of type/] as const,
    ),
    ...[105, 151].map(type => [condition(out => out.int(1, type)), /expression of type/] as const),
    ...[7, 8, 9, 10, 12, 13, 14, 15, 16, 17, 18, 19, 21].map(
      type => [executor(plain(), type, 9, out => out.int(1, 1)), /executor of type/] as const,
    ),
    [
      executor(
        plain(),
        5,
        7,
        () => {},
        out => out.int(25, 7),
      ),
      /parent_idx of executor 1/,
    ],
    [lookUp({ parentAt: 2 }), /parent_idx of executor 1/],
    [lookUp({ channel: out => out.int(1, 1) }), /needs one for an IndexLookUp/],
    [plain().message(20, () => {}), /needs one for an IndexLookUp/],
    [
      dagRequest([types.int], [{ step: 'limit', limit: 1, partitionBy: [a], withTiesBy: [a] }], [0]),
      /both partition_by and truncate_key_expr/,
    ],
  ]
  for (const [request, message, type] of cases)
    t.throws(() => respond(request, [], type), { name: 'PlanError', message })
  t.end()
})

t.test('an IndexLookUp returns its index entries through the intermediate channel', t => {
  const response = respond(lookUp({}).int(12, 1), [
    [1, 10],
    [2, 20],
    [3, 30],
  ])
  const outputs = response.messages(11)
  t.same(
    [outputs.length, outputs[0]!.int(1), numbersOf(outputs[0]!.messages(2)), response.messages(3)],
    [1, 0, [20, 30], []],
  )
  t.same(
    response.messages(8).map(summary => summary.int(2)),
    [3, 2, 0, 0, 0],
    'one summary for each executor',
  )
  t.same(
    respond(lookUp({}).int(8, 1), [])
      .messages(11)
      .map(output => output.int(1)),
    [1],
    'TiDB expects the output even without rows',
  )
  t.end()
})

t.test('a limit with truncate_key_expr keeps the rows that tie with its last one', t => {
  const rows = [1, 2, 2, 2, 3, 4].map(value => [value])
  const expected = [
    [],
    [1],
    [1, 2, 2, 2],
    [1, 2, 2, 2],
    [1, 2, 2, 2],
    [1, 2, 2, 2, 3],
    [1, 2, 2, 2, 3, 4],
    [1, 2, 2, 2, 3, 4],
  ]
  for (const batchRows of [1, 2, 3, 1_024]) {
    t.same(
      expected.map((_, limit) => {
        const request = dagRequest([types.int], [{ step: 'limit', limit, partitionBy: [], withTiesBy: [a] }], [0])
        return numbersOf(respond(request, rows, RequestType.dag, batchRows).messages(3))
      }),
      expected,
    )
  }
  t.end()
})

t.test('SUM_INT is an integer, NULL without values, and an error beyond its type', t => {
  const sum = (type: typeof types.int, ...values: (Int | null)[]): string | number | undefined => {
    const step: Step = {
      step: 'aggregation',
      aggregates: [{ name: 'sumInt', argument: column(0, type), type }],
      groupBy: [],
      isInputGrouped: false,
    }
    const response = respond(
      dagRequest([type], [step], [0]),
      values.map(value => [value]),
    )
    return response.messages(1)[0]?.int(1) ?? response.message(3).bytes(3)[0]!.toString('hex')
  }
  t.same([sum(types.int, 5, null, -2), sum(types.int, null), sum(types.int, int64Max, 1)], ['0806', '00', 1690])
  t.same([sum(types.uint, int64Max, int64Max, 1), sum(types.uint, uint64Max, 1)], ['09ffffffffffffffffff01', 1690])
  t.end()
})
