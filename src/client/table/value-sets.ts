/** Sets of a column's values, as intervals in the order of keys, in which null is smallest. */
import { compareCells, type Cell } from './values.js'

/** The place just before or just after a value. Without a value, the place after all of them. */
export interface Cut {
  readonly cell: Cell | undefined
  readonly isAfter: boolean
}
export interface Interval {
  readonly from: Cut
  readonly to: Cut
}
/** The intervals are sorted, and neither are empty nor touch. */
export type ValueSet = readonly Interval[]

export const before = (cell: Cell): Cut => ({ cell, isAfter: false })
export const after = (cell: Cell): Cut => ({ cell, isAfter: true })
export const top: Cut = { cell: undefined, isAfter: true }

export const pointOf = (cell: Cell): Interval => ({ from: before(cell), to: after(cell) })
export const isPoint = ({ from, to }: Interval): boolean => from.cell === to.cell

function compareCuts(left: Cut, right: Cut): number {
  if (left.cell === undefined || right.cell === undefined)
    return Number(left.cell === undefined) - Number(right.cell === undefined)
  return compareCells(left.cell, right.cell) || Number(left.isAfter) - Number(right.isAfter)
}

export function union(intervals: readonly Interval[]): ValueSet {
  const joined: Interval[] = []
  for (const next of intervals.toSorted((left, right) => compareCuts(left.from, right.from))) {
    const last = joined.at(-1)
    if (last === undefined || compareCuts(last.to, next.from) < 0) joined.push(next)
    else if (compareCuts(last.to, next.to) < 0) joined[joined.length - 1] = { from: last.from, to: next.to }
  }
  return joined
}

export function intersection(left: ValueSet, right: ValueSet): ValueSet {
  const common: Interval[] = []
  for (let leftAt = 0, rightAt = 0; leftAt < left.length && rightAt < right.length;) {
    const one = left[leftAt]!
    const other = right[rightAt]!
    const endsFirst = compareCuts(one.to, other.to) < 0
    const from = compareCuts(one.from, other.from) > 0 ? one.from : other.from
    const to = endsFirst ? one.to : other.to
    if (compareCuts(from, to) < 0) common.push({ from, to })
    if (endsFirst) leftAt++
    else rightAt++
  }
  return common
}

/** The values from `lowest` on that are not in the set. */
export function complement(values: ValueSet, lowest: Cut): ValueSet {
  return [lowest, ...values.map(({ to }) => to)]
    .map((from, at) => ({ from, to: values[at]?.from ?? top }))
    .filter(({ from, to }) => compareCuts(from, to) < 0)
}

/** Divides an interval into the values at its ends, if it includes them, and what lies between. Null is not such an end. */
export function withEndsApart(interval: Interval): Interval[] {
  if (isPoint(interval)) return [interval]
  const { from, to } = interval
  const first = from.cell === undefined || from.cell === null || from.isAfter ? undefined : pointOf(from.cell)
  const last = to.cell === undefined || !to.isAfter ? undefined : pointOf(to.cell)
  return [first, { from: first?.to ?? from, to: last?.from ?? to }, last].filter(part => part !== undefined)
}

export const hasValue = (values: ValueSet, cell: Cell): boolean => intersection(values, [pointOf(cell)]).length > 0

/** Whether the set leaves out only single values, as `ne` and `isNotNull` do. */
export const isNearlyAll = (values: ValueSet): boolean => complement(values, before(null)).every(isPoint)
