/** Turns a query, which is JSON data, into calls of the query builder. Each operator comes from a fixed list. */
import { count, type Aggregate, type Condition, type Expr, type Fields } from '../client/table/expressions.js'
import { Query } from '../client/table/query.js'
import type { ColumnType, Value } from '../client/table/values.js'
import { ApiError, invalid } from './errors.js'
import { apiLimits } from './limits.js'
import type { Page } from './page.js'
import type { Shape } from './schemas.js'
import { jsonOfRow, type JsonTable, type Row } from './tables.js'

type Request = Shape<'QueryRead'>

/** The builder checks a column's type at run time, so the compiler may take each column for the type that an operator needs. */
function columnOf<T = Value>(table: JsonTable, row: Fields<Row>, name: string): Expr<T> {
  table.typeOf(name)
  return row[name] as Expr<unknown> as Expr<T>
}

function conditionOf(table: JsonTable, row: Fields<Row>, given: Shape<'Condition'>): Condition {
  if ('conditions' in given) {
    const join = given.op === 'or' ? 'or' : 'and'
    const joined = given.conditions.map(one => conditionOf(table, row, one)).reduce((all, one) => all[join](one))
    return given.op === 'not' ? joined.not() : joined
  }
  const column = columnOf<string>(table, row, given.column)
  const operand = (json: unknown): string => {
    if (json === null) throw invalid(`a comparison of ${given.column} with null is never true: use isNull`)
    return table.valueOf(given.column, json) as string
  }
  if (given.op === 'in') return column.in(given.values.map(operand))
  return 'value' in given ? column[given.op](operand(given.value)) : column[given.op]()
}

/** Fills the page with the query's rows. */
export async function runQuery(
  table: JsonTable,
  allRows: Query<Row>,
  request: Request,
  page: Page<Shape<'Row'>>,
  signal: AbortSignal,
): Promise<void> {
  const { where = [], select, orderBy = [], groupBy, aggregates, cursor } = request
  const options = { signal, bufferRows: apiLimits.bufferRowsMax }
  let query = allRows
  for (const condition of where) query = query.where(row => conditionOf(table, row, condition))
  if (aggregates !== undefined) return await runAggregates(table, query, { ...request, aggregates }, page, options)
  if (groupBy !== undefined) throw invalid('groupBy needs aggregates')
  for (const { column, direction } of orderBy) query = query.orderBy(column, direction)
  if (select !== undefined) query = query.select(...select)
  const { next } = await Query.fillPage(query, page.limit, { ...options, after: cursor }, row => {
    page.add(jsonOfRow(row, table.typeOf))
    return page.isFull
  })
  page.cursor = next
}

async function runAggregates(
  table: JsonTable,
  query: Query<Row>,
  { select, cursor, orderBy = [], groupBy = [], aggregates }: Request & { readonly aggregates: Shape<'Aggregate'>[] },
  page: Page<Shape<'Row'>>,
  options: { readonly signal: AbortSignal },
): Promise<void> {
  if (select !== undefined || cursor !== undefined)
    throw invalid('a query with aggregates takes no select and no cursor')
  const types = new Map<string, ColumnType>(groupBy.map(name => [name, table.typeOf(name)]))
  for (const { name, op, column } of aggregates) {
    if (types.has(name)) throw invalid(`the result has two columns named ${name}`)
    if (op !== 'count' && column === undefined) throw invalid(`the aggregate ${name} needs a column`)
    types.set(name, op === 'count' ? 'integer' : op === 'avg' ? 'double' : table.typeOf(column!))
  }
  const aggregateOf = (row: Fields<Row>, { name, op, column }: Shape<'Aggregate'>): [string, Aggregate<Value>] => [
    name,
    column === undefined ? count() : columnOf<number>(table, row, column)[op](),
  ]
  const build = (row: Fields<Row>): Record<string, Aggregate<Value>> =>
    Object.fromEntries(aggregates.map(one => aggregateOf(row, one)))
  let groups = groupBy.length === 0 ? query.aggregate(build) : query.groupBy(...groupBy).aggregate(build)
  for (const { column, direction } of orderBy) groups = groups.orderBy(column, direction)
  // The version is a digest, so the order must not depend on the regions.
  for (const column of groupBy) groups = groups.orderBy(column)
  for await (const row of groups.limit(page.limit + 1).rows(options)) {
    if (page.isFull)
      throw new ApiError(
        'LimitExceeded',
        `the query has more than ${page.items.length} groups: raise its limit, or narrow it`,
      )
    page.add(jsonOfRow(row, name => types.get(name)!))
  }
}
