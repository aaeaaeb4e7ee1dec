/** Chooses the index and the key ranges of a query. The ranges only have to cover its rows: the stores still apply every condition. */
import { limits } from '../../common/flow/limits.js'
import { InvalidArgumentError } from '../errors.js'
import { prefixEnd } from './keys.js'
import type { KeyOrder, TextRange, Layout } from './keys.js'
import type { Column } from './schema.js'
import type { Statement } from './statement.js'
import { columnsIn } from './term.js'
import type { Term } from './term.js'
import { describe } from './values.js'
import type { Cell } from './values.js'

export interface AccessPath {
  readonly order: KeyOrder
  /** The key ranges, sorted and disjoint. */
  readonly ranges: readonly TextRange[]
  readonly isFullScan: boolean
  readonly looksUpRows: boolean
  /** Set if a scan in this direction delivers the statement's order. */
  readonly direction: 'asc' | 'desc' | undefined
}

/** `in` lists of several key columns multiply. Beyond this many ranges, the later columns are only filtered. */
const rangesMax = 20_000

/** What the conditions say about one column. */
interface Constraint {
  values: Cell[] | undefined
  readonly bounds: { readonly operator: string; readonly cell: Cell }[]
}

function constraintOn(column: Column, conditions: readonly Term[]): Constraint {
  const constraint: Constraint = { values: undefined, bounds: [] }
  for (const condition of conditions) {
    if (condition.kind !== 'call') continue
    const {
      operator,
      args: [subject, ...operands],
    } = condition
    const cells = operands.flatMap(term => (term.kind === 'constant' && isShort(term.cell) ? [term.cell] : []))
    if (subject?.kind !== 'column' || subject.column !== column || cells.length < operands.length) continue
    if (['LT', 'LE', 'GT', 'GE'].includes(operator)) {
      constraint.bounds.push({ operator, cell: cells[0]! })
    } else if (['EQ', 'In', 'IsNull'].includes(operator)) {
      const allowed = new Set(operator !== 'IsNull' ? cells : column.isNullable ? [null] : [])
      constraint.values = constraint.values?.filter(cell => allowed.has(cell)) ?? [...allowed]
    }
  }
  return constraint
}

/** Whether a value is short enough to be part of a key. */
const isShort = (cell: Cell): boolean => typeof cell !== 'string' || cell.length <= limits.keyBytesMax

function rangeOf(order: KeyOrder, prefix: string, column: Column | undefined, bounds: Constraint['bounds']): TextRange {
  let [start, end] = [prefix, prefixEnd(prefix)]
  for (const { operator, cell } of bounds) {
    const key = prefix + order.part(column!, cell)
    const bound = operator === 'GT' || operator === 'LE' ? prefixEnd(key) : key
    if (operator.startsWith('G')) start = bound > start ? bound : start
    else end = bound < end ? bound : end
  }
  return { start, end }
}

/** A column with a single value does not affect the order. */
function directionOf({ orderBy }: Statement, order: KeyOrder, fixed: ReadonlySet<Column>): AccessPath['direction'] {
  const varying = order.columns.filter(column => !fixed.has(column))
  // A key is unique, so sort keys after its last column decide nothing.
  const keys = orderBy.filter(({ term }) => term.kind !== 'column' || !fixed.has(term.column)).slice(0, varying.length)
  const isKeyOrder = keys.every(
    ({ term, descending }, at) =>
      term.kind === 'column' && term.column === varying[at] && descending === keys[0]!.descending,
  )
  return orderBy.length === 0 || !isKeyOrder ? undefined : keys[0]?.descending === true ? 'desc' : 'asc'
}

export function termsOf({ fields, conditions, orderBy, aggregation }: Statement): Term[] {
  const aggregated = [...(aggregation?.aggregates.values() ?? [])].map(({ argument }) => argument)
  return [...fields.values(), ...conditions, ...orderBy.map(({ term }) => term), ...aggregated]
}

type Scored = AccessPath & { readonly score: number }

function pathThrough(statement: Statement, order: KeyOrder, needed: readonly Column[], hasOwnRows: boolean): Scored {
  let prefixes = [order.prefix]
  let [equalities, bounds] = [0, [] as Constraint['bounds']]
  const fixed = new Set<Column>()
  for (const column of order.columns) {
    const { values, bounds: given } = constraintOn(column, statement.conditions)
    if (values === undefined || prefixes.length * values.length > rangesMax) {
      bounds = given
      break
    }
    prefixes = prefixes.flatMap(prefix => values.map(cell => prefix + order.part(column, cell)))
    if (values.length === 1) fixed.add(column)
    equalities++
  }
  const ranges = prefixes
    .sort()
    .map(prefix => rangeOf(order, prefix, order.columns[equalities], bounds))
    .filter(one => one.start < one.end)
  const { index } = order
  // A row that the transaction has written or locked replaces the snapshot's row, whatever the index says about either.
  const looksUpRows = index !== undefined && (hasOwnRows || !needed.every(column => order.columns.includes(column)))
  const direction = directionOf(statement, order, fixed)
  const isUnique = equalities >= (index?.isUnique === true ? index : order).columns.length
  const narrowing = (isUnique ? 1_000 : 0) + 4 * equalities + new Set(bounds.map(({ operator }) => operator[0])).size
  // Looking up every row only to avoid a sort is slower than sorting, unless a limit ends the scan early.
  const savesSort = direction !== undefined && (narrowing > 0 || !looksUpRows || statement.limit < Infinity)
  const score = narrowing + (savesSort ? 0.5 : 0) - (looksUpRows ? 0.25 : 0)
  return { order, ranges, isFullScan: narrowing === 0, looksUpRows, direction, score }
}

/** The primary key and the complete indexes, or only the one that the program chose. @throws InvalidArgumentError */
export function usableOrders({ rows, entries }: Layout, chosen: string | undefined): KeyOrder[] {
  const all = [rows, ...entries.filter(({ index }) => index!.isReady)]
  const usable = all.filter(({ name }) => chosen === undefined || name === chosen)
  if (usable.length > 0) return usable
  const names = all.map(({ name }) => name)
  throw new InvalidArgumentError(`there is no index ${describe(chosen)}; choose from ${names.join(', ')}`)
}

/** There are no statistics. The best key has the most leading columns with an equality, then a range, then the wanted order. */
export function choosePath(statement: Statement, hasOwnRows: boolean): AccessPath {
  const needed = [...new Set(termsOf(statement).flatMap(columnsIn))]
  return usableOrders(statement.layout, statement.indexName)
    .map(order => pathThrough(statement, order, needed, hasOwnRows))
    .reduce((best, path) => (path.score > best.score ? path : best))
}
