/** Applies the expiry of rows to queries. */
import type { ReadSet } from '../txn/read-set.js'
import { Aggregate } from './expressions.js'
import { Sources } from './sources.js'
import type { Statement } from './statement.js'
import { callTerm, columnTerm, constantTerm, isNullTerm, typedCall } from './term.js'
import type { Cell } from './values.js'

type Pages = AsyncGenerator<Cell[][], void>

/** Adds the negation of `isDue`. The query then needs the expiry column, so it looks up the rows of an index that lacks it. */
export function withoutDueRows(statement: Statement, timeMs: number): Statement {
  const { expiresAt } = statement.layout
  if (expiresAt === undefined) return statement
  const expiry = columnTerm(expiresAt)
  const isLater = typedCall('GT', 'boolean', [expiry, constantTerm('timestamp', timeMs)])
  const isLive = expiresAt.isNullable ? callTerm('LogicalOr', 'boolean', [isNullTerm(expiry), isLater]) : isLater
  return { ...statement, implicit: [...statement.implicit, isLive], hidesDueRows: true }
}

/** No program can give a result this name. */
const hiddenName = '__proto__'

/**
 * Runs a query of a serializable transaction, and records when its result first changes by an expiry. That is when one of the returned
 * rows is due, or any row of an aggregate. The rows get that time as a further cell.
 */
export function untilFirstExpiry(
  sources: Sources,
  readSet: ReadSet | undefined,
  read: (from: Sources) => Pages,
): Pages {
  return readSet === undefined || sources.statement.hidesDueRows !== true
    ? read(sources)
    : bounded(sources, readSet, read)
}

async function* bounded(
  { run, statement, path, own }: Sources,
  readSet: ReadSet,
  read: (from: Sources) => Pages,
): Pages {
  const { layout, fields, aggregation } = statement
  const expiry = columnTerm(layout.expiresAt!)
  const isShown = [...fields.values()].some(term => term.kind === 'column' && term.column === layout.expiresAt)
  const aggregates = aggregation && new Map([...aggregation.aggregates, [hiddenName, new Aggregate('min', expiry)]])
  const extended: Statement = aggregates
    ? { ...statement, aggregation: { ...aggregation, aggregates } }
    : { ...statement, fields: new Map([...fields, [hiddenName, expiry]]), ...(!isShown && { hidesResults: true }) }
  const offset = fields.size + (aggregation?.aggregates.size ?? 0)
  // A group that the limit cuts off may move up when it loses a row.
  let wanted = aggregation === undefined ? statement.limit : Infinity
  for await (const rows of read(new Sources(run, extended, path, own))) {
    for (const row of rows) if (wanted-- > 0) readSet.expiresAt((row[offset] as number | null) ?? Infinity, layout.name)
    yield rows
  }
}
