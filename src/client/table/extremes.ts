/** Finds `min` and `max` of a column as the first row in its order, if the primary key or an index delivers that order. */
import { choosePath, type PlannedStatement } from './access-path.js'
import type { Statement } from './statement.js'
import { columnsIn, isNotNullTerm } from './term.js'

/** Each is planned and read by itself. More of them share one scan. */
const extremesMax = 16

/** @returns for each aggregate, a query with one field and at most one row; undefined if any of them needs all rows */
export function extremesOf(
  { statement: given, path: whole }: PlannedStatement,
  hasOwnRows: boolean,
): PlannedStatement[] | undefined {
  const { aggregation, ...plain } = given
  if (aggregation === undefined || given.fields.size > 0 || aggregation.aggregates.size > extremesMax) return undefined
  const extremes: PlannedStatement[] = []
  for (const { name, argument: term } of aggregation.aggregates.values()) {
    if ((name !== 'min' && name !== 'max') || term.kind !== 'column') return undefined
    const statement: Statement = {
      ...plain,
      fields: new Map([[name, term]]),
      implicit: term.column.isNullable ? [...given.implicit, isNotNullTerm(term)] : given.implicit,
      orderBy: [{ term, descending: name === 'max' }],
      limit: 1,
    }
    const path = choosePath(statement, hasOwnRows)
    const { order } = path
    // If a condition that the index cannot test matches few rows, looking up each row is far slower than scanning the table.
    const mayLookUpAll =
      order.index !== undefined &&
      order !== whole.order &&
      given.conditions.flatMap(columnsIn).some(column => !order.columns.includes(column))
    if (path.direction === undefined || mayLookUpAll) return undefined
    extremes.push({ statement, path })
  }
  return extremes
}
