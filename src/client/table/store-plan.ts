/** Translates a statement into the plans that the stores run. */
import type { PlanExpression, PlanNode, PlanStep, QueryPlan, ValueType } from '../../wire/query-messages.js'
import type { AccessPath } from './access-path.js'
import type { KeyOrder } from './keys.js'
import type { Column } from './schema.js'
import { filtersOf, termsOf, type Statement } from './statement.js'
import { columnsIn, type Term } from './term.js'
import { bytesOf, type ColumnType } from './values.js'

const valueTypes: Readonly<Record<ColumnType, ValueType>> = {
  integer: 'integer',
  bigint: 'integer',
  boolean: 'integer',
  timestamp: 'integer',
  json: 'text',
  double: 'real',
  text: 'text',
  bytes: 'bytes',
}
/** The highest row limit for which the stores sort. Above it, they return every row and the client sorts. */
const topRowsMax = 100_000

class PlanBuilder {
  readonly #steps: PlanStep[] = []

  /** For an index, all columns of its key. */
  readonly columns: readonly Column[]

  /** @param terms  all that the plan uses */
  constructor(
    readonly order: KeyOrder,
    terms: readonly Term[],
  ) {
    this.columns = order.index === undefined ? [...new Set(terms.flatMap(columnsIn))] : order.columns
  }

  expression(term: Term, rest: Partial<PlanExpression> = {}): PlanExpression {
    const nodes: PlanNode[] = []
    this.#append(term, nodes)
    return { nodes, descending: false, ...rest }
  }

  add(kind: PlanStep['kind'], terms: readonly Term[], rest: Partial<PlanStep> = {}): void {
    if (kind === 'filter' && terms.length === 0) return
    this.#steps.push({ kind, expressions: terms.map(term => this.expression(term)), aggregates: [], limit: 0, ...rest })
  }

  finish(descending: boolean): QueryPlan {
    const { index, isHandle, columns: key } = this.order
    const columns = this.columns.map(column => ({
      id: column.id,
      type: valueTypes[column.type],
      isHandle: isHandle && column === key[0],
    }))
    return { isIndex: index !== undefined, descending, columns, steps: this.#steps, scanRowsMax: 0 }
  }

  #append(term: Term, nodes: PlanNode[]): void {
    const type = valueTypes[term.type]
    if (term.kind === 'column') {
      nodes.push({ kind: 'column', type, number: this.columns.indexOf(term.column) })
    } else if (term.kind === 'constant') {
      nodes.push({
        kind: 'constant',
        type,
        number: 0,
        value: term.cell === null ? undefined : bytesOf(String(term.cell)),
      })
    } else {
      for (const arg of term.args) this.#append(arg, nodes)
      nodes.push({ kind: 'call', type, number: term.args.length, signature: term.signature })
    }
  }
}

/**
 * The plan for the rows of the result. It produces the fields and then, if `isSorted`, the sort keys. With an aggregation it produces
 * the partial aggregates, of which an average has a sum and a count, and then the group keys.
 */
export function resultPlan(statement: Statement, path: AccessPath, isSorted: boolean): QueryPlan {
  const { layout, fields, orderBy, limit, aggregation } = statement
  const plan = new PlanBuilder(path.looksUpRows ? layout.rows : path.order, termsOf(statement))
  plan.add('filter', filtersOf(statement))
  if (aggregation !== undefined) {
    const aggregates = [...aggregation.aggregates.values()].flatMap(({ name, argument }) =>
      (name === 'avg' ? ['sum', 'count'] : [name]).map(aggregate => plan.expression(argument, { aggregate })),
    )
    plan.add('aggregation', [...fields.values()], { aggregates })
    return plan.finish(false)
  }
  plan.add('projection', [...fields.values(), ...(isSorted ? orderBy.map(({ term }) => term) : [])])
  const isScanOrdered = path.direction !== undefined && !path.looksUpRows
  if (isSorted && !isScanOrdered && limit <= topRowsMax) {
    const expressions = orderBy.map(
      ({ term, descending }, at): PlanExpression => ({
        nodes: [{ kind: 'column', type: valueTypes[term.type], number: fields.size + at }],
        descending,
      }),
    )
    plan.add('topN', [], { expressions, limit })
  } else if ((!isSorted || isScanOrdered) && limit < 2 ** 32) {
    plan.add('limit', [], { limit })
  }
  return plan.finish(!path.looksUpRows && path.direction === 'desc')
}

/** The plan that produces these terms in scan order. Before a look-up, it applies only the conditions that the index can test. */
export function scanPlan(
  statement: Statement,
  { order, direction, looksUpRows }: AccessPath,
  terms: readonly Term[],
): QueryPlan {
  const filters = filtersOf(statement).filter(
    filter => !looksUpRows || columnsIn(filter).every(column => order.columns.includes(column)),
  )
  const plan = new PlanBuilder(order, [...filters, ...terms])
  plan.add('filter', filters)
  plan.add('projection', terms)
  return plan.finish(direction === 'desc')
}
