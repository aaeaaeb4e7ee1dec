/** Plans of many thousand calls, which TiDB sends for long lists and generated conditions. */
import t from 'tap'
import { Pipeline } from '../../../src/coprocessor/executors/pipeline.js'
import { valueAt } from '../../../src/coprocessor/expr/vector.js'
import type { Expression } from '../../../src/coprocessor/plan/expression.js'
import type { Step } from '../../../src/coprocessor/plan/plan.js'
import { RequestType } from '../../../src/coprocessor/tipb/request.js'
import { selectSession } from '../../../src/coprocessor/types/context.js'
import type { FieldType } from '../../../src/coprocessor/types/field-type.js'
import { fc } from '../../fast-check.js'
import { isLong, rounds } from '../../long.js'
import { call, column, int, literal, text, types } from '../evaluate.js'
import { ArraySource, dagRequest, environmentOf, Fields, finish, run, type Row } from './kit.js'

const a = column(0, types.int)
const b = column(1, types.int)
const op = (name: string, ...args: Expression[]): Expression => call(name, types.int, ...args)
const upTo = (count: number): number[] => Array.from({ length: count }, (_, at) => at)
const filter = (conditions: readonly Expression[]): Step => ({ step: 'filter', conditions })
/** As TiDB joins a list. */
const balanced = (name: string, terms: readonly Expression[]): Expression =>
  terms.length === 1
    ? terms[0]!
    : op(name, balanced(name, terms.slice(0, terms.length >> 1)), balanced(name, terms.slice(terms.length >> 1)))

function rowsOf(
  steps: readonly Step[],
  rows: readonly Row[],
  outputOffsets = [0],
  schema: readonly FieldType[] = [types.int, types.int],
): unknown[][] {
  const columns = schema.map((type, at) => ({ id: at + 1, type, isHandle: false, defaultValue: '' }))
  const scan = { kind: 'table', columns, descending: false, primaryColumnIds: [], primaryPrefixColumnIds: [] } as const
  const found: unknown[][] = []
  const environment = environmentOf(new ArraySource(rows), { memoryBytesMax: 64 << 20 })
  finish(
    new Pipeline({ session: selectSession, scan, steps, outputOffsets }, environment).run(({ batch, selection }) => {
      for (const row of selection.rows.subarray(0, selection.count))
        found.push(outputOffsets.map((_, at) => valueAt(batch.column(at, selection), row)))
      return 0
    }),
  )
  return found
}

const pair = (first: number, second: number): Expression =>
  op('LogicalAnd', op('EQInt', a, int(first)), op('EQInt', b, int(second)))
/** In every third row the two columns differ. */
const table = upTo(300).map((at): Row => [at * 20, at * 20 + +(at % 3 === 0)])
const equalBelow = (bound: number): Row[] =>
  table.filter(([first, second]) => first === second && Number(first) < bound).map(([first]) => [first!])

t.test('a list of pairs, from its encoded form', t => {
  const count = rounds(2_049, 50_000)
  const steps: Step[] = [
    filter([
      balanced(
        'LogicalOr',
        upTo(count).map(at => pair(at, at)),
      ),
    ]),
    {
      step: 'aggregation',
      aggregates: [{ name: 'count', argument: a, type: types.int }],
      groupBy: [],
      isInputGrouped: false,
    },
  ]
  const { data } = run(
    RequestType.dag,
    dagRequest([types.int, types.int], steps, [0]).int(8, 1).finish(),
    new ArraySource(table),
  )
  t.equal(new Fields(data).message(3).bytes(3)[0]!.readUInt32LE(8), equalBelow(count).length)
  t.end()
})

t.test('3,000 ORed terms of different forms, and 9,000 conditions', t => {
  const mixed = upTo(3_000).map(at => (at === 7 ? op('LTInt', a, int(-1)) : pair(at, at)))
  t.same(rowsOf([filter([balanced('LogicalOr', mixed)])], table), equalBelow(3_000))
  const unequal = upTo(9_000).map(at => op('NEInt', op('PlusInt', a, b), int(2 * at + 1)))
  t.same(rowsOf([filter(unequal)], table), equalBelow(Infinity))
  t.end()
})

t.test('9,000 aggregates, projected columns and sort keys', { skip: !isLong }, t => {
  const sums = upTo(9_000).map(at => op('PlusInt', a, int(at)))
  const rows = table.slice(0, 3)
  t.same(
    rowsOf([{ step: 'projection', expressions: sums }], rows, upTo(9_000))[2],
    upTo(9_000).map(at => 40 + at),
  )
  const aggregates = sums.map(argument => ({ name: 'max', argument, type: types.int }) as const)
  t.same(rowsOf([{ step: 'aggregation', aggregates, groupBy: [], isInputGrouped: false }], rows, [0, 8_999]), [
    [40, 9_039],
  ])
  t.same(
    rowsOf(
      [
        {
          step: 'topN',
          orderBy: sums.map(expression => ({ expression, descending: true })),
          limit: 2,
          partitionBy: [],
        },
      ],
      rows,
    ),
    [[40], [20]],
  )
  t.end()
})

t.test('the steps above an aggregation or a top-n get batches that fit their vectors', t => {
  const above: Step[] = [{ step: 'projection', expressions: [op('PlusInt', a, int(1)), ...upTo(3_000).map(int)] }]
  const expected = table.map(([first]) => [Number(first) + 1])
  for (const isInputGrouped of [false, true]) {
    t.same(rowsOf([{ step: 'aggregation', aggregates: [], groupBy: [a], isInputGrouped }, ...above], table), expected)
  }
  t.same(
    rowsOf(
      [{ step: 'topN', orderBy: [{ expression: a, descending: false }], limit: 1_000, partitionBy: [] }, ...above],
      table,
    ),
    expected,
  )
  t.end()
})

t.test('a list of tuples selects the same rows as its general form', async t => {
  const caseless = { ...types.text, collation: -45 }
  const numbers = fc.constantFrom(0, 1, 11, -1, 2n ** 60n)
  const names = fc.constantFrom('a', 'A', 'a ', 'b', '', '1')
  const rows = fc.array(fc.tuple(fc.option(numbers), fc.option(names)), { minLength: 20, maxLength: 40 })
  const terms = fc.array(fc.tuple(fc.option(numbers, { freq: 100 }), names, fc.boolean()), {
    minLength: 16,
    maxLength: 20,
  })
  let selected = 0
  await fc.assert(
    fc.property(rows, terms, fc.constantFrom(-45, -46, -63), (input, list, collation) => {
      const condition = balanced(
        'LogicalOr',
        list.map(([number, name, isSwapped]) =>
          op(
            'LogicalAnd',
            isSwapped ? op('EQInt', literal(types.int, number), a) : op('EQInt', a, literal(types.int, number)),
            call('EQString', { ...types.int, collation }, column(1, caseless), text(name)),
          ),
        ),
      )
      const [listed, general] = [condition, op('IntIsTrue', condition)].map(it =>
        rowsOf([filter([it])], input, [0, 1], [types.int, caseless]),
      )
      selected += general!.length
      return String(listed) === String(general)
    }),
    { numRuns: rounds(60, 5_000) },
  )
  t.ok(selected > 100)
})
