// Runs an expression in every position of a tipb plan, in both encodings, and compares that with evaluating it alone.
import assert from 'node:assert/strict'
import { batchRowsMax } from '../../../src/coprocessor/expr/vector.js'
import { signatures } from '../../../src/coprocessor/functions/registry.js'
import type { ConstantExpression, Expression } from '../../../src/coprocessor/plan/expression.js'
import type { Step } from '../../../src/coprocessor/plan/plan.js'
import type { TaskEnvironment } from '../../../src/coprocessor/plan/task.js'
import { RequestType } from '../../../src/coprocessor/tipb/request.js'
import { selectSession, type Session } from '../../../src/coprocessor/types/context.js'
import type { FieldType } from '../../../src/coprocessor/types/field-type.js'
import { column, Evaluator, int, types, withColumns, type Outcome } from '../evaluate.js'
import { ArraySource, dagRequest, Fields, run, type Row } from './kit.js'

export interface Query {
  readonly schema: readonly FieldType[]
  readonly steps: readonly Step[]
  readonly outputs: readonly number[]
  readonly session?: Session
}
export interface Response {
  readonly rows: string
  readonly error: number | undefined
  readonly warningCount: number
}

/** TypeDefault and TypeChunk. */
export const encodings = [0, 1] as const

export function respond(
  query: Query,
  encoding: number,
  source: ArraySource,
  environment?: Partial<TaskEnvironment>,
): Response {
  const { flags, sqlMode, timeZoneName, timeZoneOffset } = query.session ?? selectSession
  const request = dagRequest(query.schema, query.steps, query.outputs)
    .int(3, timeZoneOffset)
    .int(4, flags)
    .int(8, encoding)
    .int(9, sqlMode)
    .bytes(11, timeZoneName)
  const response = new Fields(run(RequestType.dag, request.finish(), source, environment).data)
  const rows = Buffer.concat(response.messages(3).flatMap(chunk => chunk.bytes(3))).toString('hex')
  return { rows, error: response.messages(1)[0]?.int(1), warningCount: response.int(6) ?? 0 }
}

/** The response that holds exactly these rows. */
export const responseOf = (
  schema: readonly FieldType[],
  rows: readonly Row[],
  encoding: number,
  session = selectSession,
): Response =>
  respond({ schema, steps: [], outputs: schema.map((_, at) => at), session }, encoding, new ArraySource(rows))

/** `id` is a column that tells the rows apart. */
const positions: Readonly<Record<string, (expression: Expression, id: number) => Pick<Query, 'steps' | 'outputs'>>> = {
  condition: (expression, id) => ({ steps: [{ step: 'filter', conditions: [expression] }], outputs: [id] }),
  projection: expression => ({ steps: [{ step: 'projection', expressions: [expression] }], outputs: [0] }),
  'group key': expression => ({
    steps: [
      {
        step: 'aggregation',
        aggregates: [{ name: 'count', argument: int(1), type: types.int }],
        groupBy: [expression],
        isInputGrouped: false,
      },
    ],
    outputs: [0, 1],
  }),
  'sort key': (expression, id) => ({
    steps: [
      {
        step: 'topN',
        orderBy: [expression, column(id, types.int)].map(key => ({ expression: key, descending: true })),
        limit: 2,
        partitionBy: [],
      },
    ],
    outputs: [id],
  }),
}

/** The constants that `dagRequest` can encode. */
const staysConstant = ({ value, type }: ConstantExpression): boolean =>
  value === null || typeof value === 'string' || (type === types.int && typeof value === 'number')

export class PlanEvaluator extends Evaluator {
  constructor() {
    super([Object.fromEntries(signatures)])
  }

  /** Also runs the expression in plans: with all its literals in columns, and with as many as possible left as constants. */
  override evaluate(expression: Expression, session = selectSession): Outcome {
    for (const keepsConstants of [false, true]) {
      const literals: ConstantExpression[] = []
      const overColumns = withColumns(
        expression,
        literals,
        each => !keepsConstants || literals.length === 0 || !staysConstant(each),
      )
      const schema = literals.map(({ type }) => type)
      const row = literals.map(({ value }) => value)
      const nulls = row.map(() => null)
      this.checkPlans(overColumns, schema, [nulls, row, nulls], session)
      if (keepsConstants)
        this.checkPlans(overColumns, schema, new Array<Row>(batchRowsMax).fill(row), session, ['projection'])
    }
    return super.evaluate(expression, session)
  }

  /** A plan with the expression must respond like the same plan over a column that holds the expression's values. */
  checkPlans(
    expression: Expression,
    schema: readonly FieldType[],
    rows: readonly Row[],
    session: Session,
    names = Object.keys(positions),
  ): void {
    const { values, error, warnings } = this.rows(expression, schema, rows, { ...session, warningsMax: Infinity })
    const inputs = rows.map((row, id) => [...row, id])
    const results = values.map((value, id) => [value, id])
    for (const name of names) {
      const query = { schema: [...schema, types.int], ...positions[name]!(expression, schema.length), session }
      const reference = {
        schema: [expression.type, types.int],
        ...positions[name]!(column(0, expression.type), 1),
        session,
      }
      for (const encoding of encodings) {
        for (const batchRows of rows.length < batchRowsMax ? [1, batchRowsMax] : [batchRowsMax]) {
          const expected = respond(reference, encoding, new ArraySource(results, batchRows))
          assert.deepEqual(
            respond(query, encoding, new ArraySource(inputs, batchRows)),
            error
              ? { rows: '', error: error.code, warningCount: 0 }
              : { ...expected, warningCount: expected.warningCount + warnings.length },
            `as a ${name}, in encoding ${encoding} and batches of ${batchRows}, the outcome differs`,
          )
        }
      }
    }
  }
}
