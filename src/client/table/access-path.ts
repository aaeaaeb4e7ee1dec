/** Chooses the index and the key ranges of a query. The ranges only have to cover its rows: every condition is still applied. */
import { InvalidArgumentError } from '../errors.js'
import { commonRanges, keyRangesOf, type KeyRanges } from './key-ranges.js'
import { prefixEnd, type KeyOrder, type TextRange, type Layout } from './keys.js'
import { predicateOf, type Predicate } from './predicate.js'
import { tableLimits, type Column } from './schema.js'
import { filtersOf, termsOf, type Statement } from './statement.js'
import { columnsIn } from './term.js'
import { describe } from './values.js'

export interface AccessPath {
  readonly order: KeyOrder
  /** The key ranges, sorted and disjoint. */
  readonly ranges: readonly TextRange[]
  /** As in `KeyRanges`. Below 1, it counts as a full scan. */
  readonly narrowing: number
  /** The conditions list the values of the primary key, or of a unique index. */
  readonly isUnique: boolean
  readonly looksUpRows: boolean
  /** Set if a scan in this direction delivers the statement's order. */
  readonly direction: 'asc' | 'desc' | undefined
  /** Set if it does so only by a merge. */
  readonly merge: Merge | undefined
  /** The key's columns, in the order by which the scan sorts. A merge moves the leading ones to the end. */
  readonly sequence: readonly Column[]
  /** The key's columns that have the same value in all rows of the result. */
  readonly fixed: ReadonlySet<Column>
  /** Set if the conditions name a single row: its key, or the prefix of its entry in a unique index. */
  readonly uniqueKey: string | undefined
}

export interface PlannedStatement {
  readonly statement: Statement
  readonly path: AccessPath
}

/** With `status in (…)` and a key on status and time, the rows of each status are sorted by time, and the client merges them. */
export interface Merge {
  /** The number of leading columns that have listed values. */
  readonly columns: number
  /** The key prefix of each combination of those values. */
  readonly prefixes: readonly string[]
}

/** The parts of a path that are each in order. Without a merge, that is all of it. */
export function sortedPartsOf({
  order,
  ranges,
  merge,
}: AccessPath): { prefix: string; ranges: readonly TextRange[] }[] {
  if (merge === undefined) return [{ prefix: order.prefix, ranges }]
  return merge.prefixes.map(prefix => ({
    prefix,
    ranges: commonRanges(ranges, [{ start: prefix, end: prefixEnd(prefix) }]),
  }))
}

/** A column with a single value does not affect the order. */
function directionOf(
  { orderBy }: Statement,
  sequence: readonly Column[],
  fixed: ReadonlySet<Column>,
): AccessPath['direction'] {
  const varying = sequence.filter(column => !fixed.has(column))
  // A key is unique, so sort keys after its last column decide nothing.
  const keys = orderBy.filter(({ term }) => term.kind !== 'column' || !fixed.has(term.column)).slice(0, varying.length)
  const isKeyOrder = keys.every(
    ({ term, descending }, at) =>
      term.kind === 'column' && term.column === varying[at] && descending === keys[0]!.descending,
  )
  return orderBy.length === 0 || !isKeyOrder ? undefined : keys[0]?.descending === true ? 'desc' : 'asc'
}

type Ordering = Pick<AccessPath, 'direction' | 'merge' | 'sequence'>

function orderingOf(statement: Statement, { columns }: KeyOrder, found: KeyRanges, mayMerge: boolean): Ordering {
  for (const [leading, prefixes] of found.prefixes.slice(0, mayMerge ? columns.length : 1).entries()) {
    if (prefixes.length > tableLimits.mergedValuesMax) break
    const sequence = [...columns.slice(leading), ...columns.slice(0, leading)]
    const direction = directionOf(statement, sequence, found.fixed)
    if (direction !== undefined)
      return { direction, sequence, merge: leading === 0 ? undefined : { columns: leading, prefixes } }
  }
  return { direction: undefined, sequence: columns, merge: undefined }
}

type Scored = AccessPath & { readonly score: number }

function pathThrough(statement: Statement, predicate: Predicate, order: KeyOrder, looksUpRows: boolean): Scored {
  const found = keyRangesOf(predicate, order)
  const { ranges, fixed, narrowing } = found
  const uniqueColumns = (order.index?.isUnique === true ? order.index : order).columns.length
  const isUnique = found.valuedColumns >= uniqueColumns
  const uniqueKeys = isUnique ? found.prefixes[uniqueColumns]! : []
  const hasLimit = statement.limit < Infinity
  // A merge takes a request for each value, which only pays if a limit then leaves most of its rows unread.
  const ordering = orderingOf(statement, order, found, hasLimit && !isUnique)
  // Looking up every row only to avoid a sort is slower than sorting, unless a limit ends the scan early.
  const savesSort = ordering.direction !== undefined && (narrowing >= 1 || !looksUpRows || hasLimit)
  const sortScore = !savesSort ? 0 : ordering.merge === undefined ? 0.5 : 0.45
  const score = (isUnique ? 1_000 : 0) + narrowing + sortScore - (looksUpRows ? 0.25 : 0)
  const uniqueKey = uniqueKeys.length === 1 ? uniqueKeys[0] : undefined
  return { order, ranges, narrowing, isUnique, looksUpRows, ...ordering, fixed, uniqueKey, score }
}

/** The primary key and the complete indexes, or only the one that the program chose. @throws InvalidArgumentError */
export function usableOrders({ rows, entries }: Layout, chosen: string | undefined): KeyOrder[] {
  const all = [rows, ...entries.filter(({ index }) => index!.isReady)]
  const usable = all.filter(({ name }) => chosen === undefined || name === chosen)
  if (usable.length > 0) return usable
  const names = all.map(({ name }) => name)
  throw new InvalidArgumentError(`there is no index ${describe(chosen)}; choose from ${names.join(', ')}`)
}

/**
 * There are no statistics. The best key has the most leading columns with listed values, then a range, then the wanted order.
 * @throws InvalidArgumentError
 */
export function choosePath(statement: Statement, hasOwnRows: boolean): AccessPath {
  const needed = [...new Set(termsOf(statement).flatMap(columnsIn))]
  const { layout } = statement
  const foreign = needed.find(column => !layout.columns.includes(column))
  if (foreign !== undefined)
    throw new InvalidArgumentError(`the query on ${layout.name} uses column ${foreign.name} of another table`)
  const predicate = predicateOf(statement.conditions)
  // A row that the transaction has written or locked replaces the snapshot's row, whatever the index says about either.
  const looksUpRows = ({ index, columns }: KeyOrder): boolean =>
    index !== undefined && (hasOwnRows || !needed.every(column => columns.includes(column)))
  const chosen = usableOrders(layout, statement.indexName)
    .map(order => pathThrough(statement, predicate, order, looksUpRows(order)))
    .reduce((best, path) => (path.score > best.score ? path : best))
  if (statement.implicit.length === 0) return chosen
  const { ranges } = keyRangesOf(predicateOf(filtersOf(statement)), chosen.order)
  return { ...chosen, ranges: commonRanges(chosen.ranges, ranges) }
}
