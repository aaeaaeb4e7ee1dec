/** The binary protocol's plans are untrusted input. */
import t from 'tap'
import { utf8 } from '../../../src/common/encoding/bytes.js'
import { runQuery } from '../../../src/coprocessor/query/run.js'
import { PlanError } from '../../../src/coprocessor/types/errors.js'
import { decodeResult, encodePlan } from '../../../src/wire/query-codec.js'
import type { PlanNode, PlanStep, QueryResult } from '../../../src/wire/query-messages.js'
import { fc } from '../../fast-check.js'
import { rounds } from '../../long.js'
import { ArraySource, environmentOf, finish } from './kit.js'

const column: PlanNode = { kind: 'column', type: 'integer', number: 0 }
const constant = (text: string): PlanNode => ({ kind: 'constant', type: 'integer', number: 0, value: utf8(text) })
const call = (signature: string, number: number): PlanNode => ({ kind: 'call', type: 'integer', number, signature })
const step = (kind: PlanStep['kind'], nodes: readonly PlanNode[]): PlanStep => ({
  kind,
  expressions: [{ nodes, descending: false }],
  aggregates: [],
  limit: 1,
})
const sum = (aggregate: string): PlanStep => ({
  ...step('aggregation', [column]),
  aggregates: [{ nodes: [column], descending: false, aggregate }],
})
const planOf = (...steps: PlanStep[]): Uint8Array =>
  encodePlan({
    isIndex: false,
    descending: false,
    columns: [{ id: 1, type: 'integer', isHandle: false }],
    steps,
    scanRowsMax: 0,
  })

function run(plan: Uint8Array, source = new ArraySource([[1], [2], [null]])): QueryResult {
  const result = decodeResult(finish(runQuery(0, plan, environmentOf(source))).data)
  if (!result.ok) throw new Error(result.error)
  return result.value
}

void t.test('an invalid plan is rejected before any row is read', t => {
  const cases: [Uint8Array, RegExp][] = [
    [new Uint8Array(3), /malformed/],
    [planOf(step('filter', [column, call('NoSuchFunction', 1)])), /not supported/],
    [planOf(step('filter', [column, call('PlusInt', 2)])), /only 1 values/],
    [planOf(step('filter', [column, column])), /2 values instead of one/],
    [planOf(step('filter', [{ ...column, number: 1 }])), /out of range/],
    [planOf(step('filter', [constant('9223372036854775808')])), /not a constant/],
    [planOf(step('filter', [column, ...Array<PlanNode>(10_000).fill(call('UnaryNotInt', 1))])), /nested/],
    [planOf(sum('median')), /aggregate median/],
  ]
  for (const [plan, message] of cases) {
    const source = new ArraySource([[1]])
    t.throws(() => run(plan, source), { name: 'PlanError', message })
    t.notOk(source.isOpened)
  }
  t.end()
})

void t.test('a damaged plan gives a result or a PlanError', async t => {
  const plan = planOf(step('filter', [column, constant('1'), call('GTInt', 2)]), sum('sum'), step('topN', [column]))
  t.match(run(plan), { chunks: [{ rows: 1, columns: { length: 2 } }] })
  let rejected = 0
  await fc.assert(
    fc.property(fc.array(fc.tuple(fc.nat(plan.length - 1), fc.nat(255)), { minLength: 1, maxLength: 3 }), edits => {
      const damaged = plan.slice()
      for (const [at, byte] of edits) damaged[at] = byte
      try {
        run(damaged)
      } catch (error) {
        if (!(error instanceof PlanError)) throw error
        rejected++
      }
    }),
    { numRuns: rounds(1_000, 100_000) },
  )
  t.ok(rejected > 0)
})
