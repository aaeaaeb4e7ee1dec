import t from 'tap'
import { Pipeline } from '../../../src/coprocessor/executors/pipeline.js'
import { valueAt } from '../../../src/coprocessor/expr/vector.js'
import type { Expression } from '../../../src/coprocessor/plan/expression.js'
import type { Aggregate, Plan, Step } from '../../../src/coprocessor/plan/plan.js'
import type { TaskEnvironment } from '../../../src/coprocessor/plan/task.js'
import { selectSession } from '../../../src/coprocessor/types/context.js'
import { Decimal } from '../../../src/coprocessor/types/decimal.js'
import { MysqlType, fieldType, type FieldType } from '../../../src/coprocessor/types/field-type.js'
import { int64Max, uint64Max, type Value } from '../../../src/coprocessor/types/values.js'
import { fc } from '../../fast-check.js'
import { rounds } from '../../long.js'
import { call, column, int, types } from '../evaluate.js'
import { ArraySource, environmentOf, finish, type Row } from './kit.js'

interface Options extends Partial<TaskEnvironment> {
  readonly batchRows?: number
}

/** Runs a plan page after page, as a client does. Decimals come back as text. */
function pages(
  schema: readonly FieldType[],
  rows: readonly Row[],
  steps: readonly Step[],
  options: Options = {},
): Row[][] {
  const columns = schema.map((type, id) => ({ id, type, isHandle: false, defaultValue: '' }))
  const scan = { kind: 'table', columns, descending: false, primaryColumnIds: [], primaryPrefixColumnIds: [] } as const
  const environment = environmentOf(new ArraySource(rows, options.batchRows), options)
  const plan: Plan = { session: selectSession, scan, steps, outputOffsets: [] }
  const outputOffsets = [...new Pipeline(plan, environment).executors.at(-1)!.schema.keys()]
  const result: Row[][] = []
  for (let isComplete = false; !isComplete;) {
    const page: Row[] = []
    isComplete = finish(
      new Pipeline({ ...plan, outputOffsets }, environment).run(({ batch, selection }) => {
        const vectors = outputOffsets.map(offset => batch.column(offset, selection))
        for (const row of selection.rows.subarray(0, selection.count)) {
          page.push(
            vectors
              .map(vector => valueAt(vector, row) as Value)
              .map(value => (value instanceof Decimal ? value.toString() : value)),
          )
        }
        return 8 * selection.count
      }),
    )
    result.push(page)
  }
  return result
}

const select = (...args: Parameters<typeof pages>): Row[] => pages(...args).flat()
const single = (values: readonly (Value | null)[]): Row[] => values.map(value => [value])
const of = (name: Aggregate['name'], argument: Expression, type = argument.type): Aggregate => ({
  name,
  argument,
  type,
})
const count = of('count', int(1))
const group = (groupBy: readonly Expression[], aggregates: readonly Aggregate[], isInputGrouped = false): Step => ({
  step: 'aggregation',
  groupBy,
  aggregates,
  isInputGrouped,
})
const top = (
  limit: number,
  keys: readonly (readonly [Expression, boolean])[],
  partitionBy: readonly Expression[] = [],
): Step => ({
  step: 'topN',
  limit,
  partitionBy,
  orderBy: keys.map(([expression, descending]) => ({ expression, descending })),
})
const limit = (rows: number, partitionBy: readonly Expression[] = []): Step => ({
  step: 'limit',
  limit: rows,
  partitionBy,
})
const a = column(0, types.int)
const b = column(1, types.int)
const c = column(2, types.int)
const ints = [types.int, types.int, types.int]

t.test('unsigned values above 2^63 are the largest', t => {
  const u = column(0, types.uint)
  const rows = single([uint64Max, int64Max, 1])
  t.strictSame(select([types.uint], rows, [group([], [of('max', u), of('min', u), of('sum', u, types.decimal)])]), [
    [uint64Max, 1, String(uint64Max + int64Max + 1n)],
  ])
  t.strictSame(select([types.uint], rows, [top(1, [[u, true]])]), [[uint64Max]])
  t.end()
})

t.test('a sum of integers is exact beyond 2^53, and aggregates skip NULL', t => {
  const safe = Number.MAX_SAFE_INTEGER
  const aggregates = [
    of('avg', a, types.decimal),
    of('count', a),
    of('first', a),
    of('bitAnd', a),
    of('bitOr', a),
    of('bitXor', a),
  ]
  t.strictSame(select(ints, single([null, safe, safe, 1, -2]), [group([], aggregates)]), [
    [4, String(2n * BigInt(safe) - 1n), 4, null, 0, uint64Max, uint64Max],
  ])
  t.strictSame(select(ints, single([null]), [group([], aggregates)]), [[0, null, 0, null, uint64Max, 0, 0]])
  t.strictSame(select(ints, [], [group([], aggregates)]), [], 'no input gives no row')
  t.end()
})

t.test('grouping, MIN, MAX and sorting follow the collation', t => {
  const collated = (collation: number): FieldType => ({ ...types.text, collation })
  const text = column(0, collated(-45))
  t.strictSame(select([text.type], single(['B', 'a', 'C']), [group([], [of('min', text), of('max', text)])]), [
    ['a', 'C'],
  ])
  for (const [descending, first] of [
    [false, 'a'],
    [true, 'C'],
  ] as const) {
    t.strictSame(select([text.type], single(['B', 'a', 'C']), [top(1, [[text, descending]])]), [[first]])
  }
  for (const [id, groups] of [
    [-46, 1],
    [-45, 1],
    [-255, 3],
    [-63, 3],
    [46, 3],
  ] as const) {
    for (const isStream of [false, true]) {
      t.equal(
        select([collated(id)], single(['a', 'a ', 'a  ']), [group([column(0, collated(id))], [count], isStream)])
          .length,
        groups,
      )
    }
  }
  t.end()
})

t.test('ENUM and SET sort by number, while MIN and MAX compare text', t => {
  for (const [code, values] of [
    [MysqlType.enum, [2, 3, 1]],
    [MysqlType.set, [2, 4, 1]],
  ] as const) {
    const member = column(0, fieldType(code, { members: ['c', 'b', 'a'], collation: -46 }))
    t.strictSame(select([member.type], single(values), [top(3, [[member, false]])]).flat(), values.toSorted())
    t.strictSame(
      select([member.type], single(values), [
        group([], [of('min', member), of('max', member), of('sum', member, types.real)]),
      ]),
      [[values[1], 1, 3 + values[1]]],
    )
  }
  t.end()
})

t.test('group keys do not run together, and NULL is a group of its own', t => {
  const pairs = [
    ['ab', 'ab'],
    ['a', 'bab'],
    ['aba', 'b'],
    ['abab', ''],
    [null, 'x'],
    [null, 'x'],
    ['', 'x'],
  ]
  const texts = [types.text, types.text]
  t.strictSame(
    select(texts, pairs, [group([column(0, types.text), column(1, types.text)], [count])]).map(row => row[0]),
    [1, 1, 1, 1, 2, 1],
  )
  t.strictSame(select(ints, single([0, -1, null, null, 2 ** 32]), [group([a], [count])]), [
    [1, 0],
    [1, -1],
    [2, null],
    [1, 2 ** 32],
  ])
  t.strictSame(select([types.real], single([0, -0, 0.5]), [group([column(0, types.real)], [count])]), [
    [2, 0],
    [1, 0.5],
  ])
  t.end()
})

t.test('paging', t => {
  const rows = Array.from({ length: 20_480 }, (_, id) => [id % 128, (id >> 7) % 80, id])
  const grouped = [group([a, b], [count])]
  t.equal(select(ints, rows, grouped, { pagingSize: 128 }).length, 10_240, 'a full page loses no group')
  const tight = pages(ints, rows, grouped, { pagingSize: 128, memoryBytesMax: 1 << 20 })
  t.ok(tight.length > 1, 'low memory ends the page')
  t.equal(
    tight.flat().reduce((sum, row) => sum + (row[0] as number), 0),
    rows.length,
    'and each row is counted once',
  )
  t.throws(() => select(ints, rows, grouped, { memoryBytesMax: 1 << 18 }), { name: 'MemoryLimitError' })
  t.strictSame(
    pages(ints, rows, [group([a], [count]), limit(1)], { pagingSize: 1 }),
    [[[160, 0]]],
    'a later step sees only whole groups',
  )
  t.strictSame(
    pages(ints, rows.slice(0, 4), [limit(1)], { pagingSize: 1 }),
    [[rows[0]]],
    'a satisfied limit ends the task',
  )
  t.strictSame(pages(ints, rows.slice(0, 3), [], { pagingSize: 2 }), [rows.slice(0, 2), [rows[2]]])
  t.end()
})

t.test('a condition is not evaluated for rows that an earlier one dropped, or past a limit', t => {
  const overflows = call('PlusInt', types.int, a, int(int64Max))
  t.strictSame(
    select([types.int], single([1, 0]), [
      { step: 'filter', conditions: [call('LTInt', types.int, a, int(1)), overflows] },
    ]),
    [[0]],
  )
  t.strictSame(select([types.int], single([0, 1]), [limit(1), { step: 'projection', expressions: [overflows] }]), [
    [int64Max],
  ])
  t.end()
})

t.test('executors agree with a model for any batch size', async t => {
  const cell = fc.option(fc.integer({ min: -2, max: 2 }), { freq: 4 })
  const order = (left: number | null, right: number | null): number => (left ?? -9) - (right ?? -9)
  const inputs = [
    fc.array(fc.tuple(cell, cell), { maxLength: 80, size: 'max' }),
    fc.nat(12),
    fc.constantFrom(1, 7, 1024),
    fc.boolean(),
  ] as const
  await fc.assert(
    fc.property(...inputs, (cells, n, batchRows, descending) => {
      const rows = cells.map(([x, y], id) => [x, y, id] as const)
      const same = (input: readonly Row[], step: Step, expected: unknown, pagingSize = 0): void => {
        const actual = JSON.stringify(select(ints, input, [step], { batchRows, pagingSize }))
        if (actual !== JSON.stringify(expected)) throw new Error(`${step.step} gave ${actual}`)
      }
      const sign = descending ? -1 : 1
      same(
        rows,
        top(n, [
          [a, descending],
          [b, !descending],
        ]),
        rows.toSorted((l, r) => sign * (order(l[0], r[0]) || order(r[1], l[1]))).slice(0, n),
      )
      same(
        rows,
        { step: 'filter', conditions: [a, b] },
        rows.filter(([x, y]) => Boolean(x) && Boolean(y)),
        n,
      )
      const partitions = [...new Set(rows.map(([x]) => x))].map(key => rows.filter(([x]) => x === key))
      const totals = partitions.map(part => [
        part.length,
        String(part.reduce((sum, row) => sum + row[2], 0)),
        part[0]![1],
        part[0]![0],
      ])
      const aggregates = [count, of('sum', c, types.decimal), of('first', b)]
      const sumOf = (values: readonly (number | null)[]): string | null =>
        values.every(value => value === null)
          ? null
          : String(values.reduce<number>((sum, value) => sum + (value ?? 0), 0))
      same(
        rows,
        group([a], [of('sum', b, types.decimal)]),
        partitions.map(part => [sumOf(part.map(row => row[1])), part[0]![0]]),
      )
      same(rows, group([a], aggregates), totals)
      same(partitions.flat(), group([a], aggregates, true), totals)
      same(
        partitions.flat(),
        limit(n, [a]),
        partitions.flatMap(part => part.slice(0, n)),
      )
      same(
        partitions.flat(),
        top(n, [[b, descending]], [a]),
        partitions.flatMap(part => part.toSorted((l, r) => sign * order(l[1], r[1])).slice(0, n)),
      )
    }),
    { numRuns: rounds(100, 5_000) },
  )
  t.pass()
})

t.test('top-n holds only its candidates, whatever the order of its input', t => {
  const rows = Array.from({ length: 20_000 }, (_, id) => [id, 'x'.repeat(100)])
  const result = select([types.int, types.text], rows, [top(1_500, [[a, true]])], { memoryBytesMax: 2 << 20 })
  t.equal(JSON.stringify(result), JSON.stringify(rows.slice(-1_500).reverse()))
  t.end()
})
