/**
 * What the client understands of a query's conditions: comparisons of columns with constants, under `and`, `or` and `not`.
 *
 * A predicate has no `not`. With nulls, a condition can be neither true nor false, so each negation is moved down to the comparisons,
 * where it selects the other values except null.
 */
import { limits } from '../../common/flow/limits.js'
import type { Column } from './schema.js'
import type { Term } from './term.js'
import { after, before, complement, hasValue, pointOf, top, union, type Cut, type ValueSet } from './value-sets.js'
import type { Cell } from './values.js'

export type Predicate =
  | { readonly kind: 'values'; readonly column: Column; readonly values: ValueSet }
  | { readonly kind: 'and' | 'or'; readonly parts: readonly Predicate[] }
  /** Only a store can evaluate it. */
  | { readonly kind: 'opaque' }

const opaque: Predicate = { kind: 'opaque' }

export const predicateOf = (conditions: readonly Term[]): Predicate =>
  joined(
    'and',
    conditions.map(term => rowsWhere(term, true)),
  )

const joined = (kind: 'and' | 'or', parts: readonly Predicate[]): Predicate => ({
  kind,
  parts: parts.flatMap(part => (part.kind === kind ? part.parts : [part])),
})

/** The rows for which a condition has this result. */
function rowsWhere(term: Term, result: boolean): Predicate {
  if (term.kind === 'constant') return joined(term.cell === Number(result) ? 'and' : 'or', [])
  if (term.kind === 'column') return { kind: 'values', column: term.column, values: [pointOf(Number(result))] }
  const { operator, args } = term
  if (operator === 'UnaryNotInt') return rowsWhere(args[0]!, !result)
  if (operator === 'LogicalAnd' || operator === 'LogicalOr') {
    const parts = args.map(arg => rowsWhere(arg, result))
    return joined((operator === 'LogicalAnd') === result ? 'and' : 'or', parts)
  }
  const [subject, ...operands] = args
  const cells = operands.flatMap(operand =>
    operand.kind === 'constant' && fitsKey(operand.cell) ? [operand.cell] : [],
  )
  if (subject?.kind !== 'column' || cells.length < operands.length) return opaque
  const { column } = subject
  const lowest = column.isNullable ? after(null) : before(null)
  const values = valuesOf(operator, cells, lowest)
  if (values === undefined) return opaque
  return { kind: 'values', column, values: result ? values : complement(values, lowest) }
}

const fitsKey = (cell: Cell): boolean => typeof cell !== 'string' || cell.length <= limits.keyBytesMax

/** @param lowest  the start of the column's values other than null */
function valuesOf(operator: string, cells: readonly Cell[], lowest: Cut): ValueSet | undefined {
  const [cell = null] = cells
  switch (operator) {
    case 'EQ':
    case 'In':
      return union(cells.map(pointOf))
    case 'NE':
      return complement([pointOf(cell)], lowest)
    case 'LT':
      return [{ from: lowest, to: before(cell) }]
    case 'LE':
      return [{ from: lowest, to: after(cell) }]
    case 'GT':
      return [{ from: after(cell), to: top }]
    case 'GE':
      return [{ from: before(cell), to: top }]
    case 'IsNull':
      return lowest.isAfter ? [pointOf(null)] : []
    default:
      return undefined
  }
}

/** Whether `matches` can evaluate it. */
export const isExact = (predicate: Predicate): boolean =>
  predicate.kind === 'values' || (predicate.kind !== 'opaque' && predicate.parts.every(isExact))

/** An opaque part counts as true. */
export function matches(predicate: Predicate, cellOf: (column: Column) => Cell): boolean {
  if (predicate.kind === 'opaque') return true
  if (predicate.kind === 'values') return hasValue(predicate.values, cellOf(predicate.column))
  const holds = (part: Predicate): boolean => matches(part, cellOf)
  return predicate.kind === 'and' ? predicate.parts.every(holds) : predicate.parts.some(holds)
}
