/**
 * Turns a predicate into ranges of the primary key or of an index.
 *
 * The predicate is first multiplied out into alternatives, each of which allows a set of values for some of the key's columns. An
 * alternative then extends a key prefix column by column, for as long as it has single values, and its first interval ends the range.
 * Both steps can grow exponentially. At their limits they leave conditions out, which only widens the ranges.
 */
import { prefixEnd, type KeyOrder, type TextRange } from './keys.js'
import type { Predicate } from './predicate.js'
import { tableLimits, type Column } from './schema.js'
import {
  intersection,
  isNearlyAll,
  isPoint,
  union,
  withEndsApart,
  type Cut,
  type Interval,
  type ValueSet,
} from './value-sets.js'

/** How many intervals may be combined to find the alternatives for one key. It grows only as fast as the query does. */
const stepsFor = (predicate: Predicate): number => Math.min(200_000, 4_000 + 32 * sizeOf(predicate))

function sizeOf(predicate: Predicate): number {
  if (predicate.kind === 'opaque') return 0
  if (predicate.kind === 'values') return weightOf(predicate.values)
  return predicate.parts.reduce((sum, part) => sum + sizeOf(part), 0)
}

const lengthAt = ({ cell }: Cut): number => (typeof cell === 'string' ? cell.length : 0)
const textBytesIn = (values: ValueSet): number =>
  values.reduce((sum, { from, to }) => sum + Math.max(lengthAt(from), lengthAt(to)), 0)

/** Each alternative encodes its values anew, so long ones count as several intervals. */
const weightOf = (values: ValueSet): number => values.length + Math.floor(textBytesIn(values) / 128)

/** The most bytes of all prefixes, with the values by which a further column extends them. */
const prefixBytesMax = 8 << 20

/** The values that each column may have. The other columns may have any. */
type Alternative = ReadonlyMap<Column, ValueSet>
const anyRow: readonly Alternative[] = [new Map()]

function intervalsIn(alternatives: readonly Alternative[]): number {
  let count = 0
  for (const alternative of alternatives) for (const values of alternative.values()) count += weightOf(values)
  return count
}

function bothOf(left: Alternative, right: Alternative): Alternative[] {
  const both = new Map(left)
  for (const [column, values] of right) {
    const known = both.get(column)
    const common = known === undefined ? values : intersection(known, values)
    if (common.length === 0) return []
    both.set(column, common)
  }
  return [both]
}

class Expansion {
  #stepsLeft: number

  constructor(
    readonly columns: readonly Column[],
    steps: number,
  ) {
    this.#stepsLeft = steps
  }

  alternativesOf(predicate: Predicate): readonly Alternative[] {
    if (predicate.kind === 'opaque') return anyRow
    if (predicate.kind === 'values') {
      const { column, values } = predicate
      if (values.length === 0) return []
      return this.columns.includes(column) ? [new Map([[column, values]])] : anyRow
    }
    const parts = predicate.parts.map(part => this.alternativesOf(part))
    return predicate.kind === 'and' ? this.#all(parts) : this.#any(parts)
  }

  #all(parts: readonly (readonly Alternative[])[]): readonly Alternative[] {
    // The parts with the fewest alternatives come first, so they still count if a later one is too large.
    const narrowing = parts.filter(part => part !== anyRow).sort((left, right) => left.length - right.length)
    let found = narrowing.shift() ?? anyRow
    for (const part of narrowing) {
      if (!this.#spend(found.length * intervalsIn(part) + part.length * intervalsIn(found))) break
      found = found.flatMap(left => part.flatMap(right => bothOf(left, right)))
    }
    return found
  }

  /** Joins the alternatives that are about one column, so that `a = 1 or a = 2` is the same as `a in (1, 2)`. */
  #any(parts: readonly (readonly Alternative[])[]): readonly Alternative[] {
    const all = parts.flat()
    if (parts.includes(anyRow) || !this.#spend(intervalsIn(all))) return anyRow
    const singles = all.filter(({ size }) => size === 1)
    const joined = this.columns.flatMap(column => {
      const values = union(singles.flatMap(single => single.get(column) ?? []))
      return values.length === 0 ? [] : [new Map([[column, values]])]
    })
    return [...joined, ...all.filter(({ size }) => size > 1)]
  }

  #spend(steps: number): boolean {
    if (steps > this.#stepsLeft) return false
    this.#stepsLeft -= steps
    return true
  }
}

export interface KeyRanges {
  /** Sorted and disjoint. They cover the rows of the predicate, and may hold others. */
  readonly ranges: readonly TextRange[]
  /** Element n exists if all ranges have single values in the first n columns. It lists the key prefixes with those values, sorted. */
  readonly prefixes: readonly (readonly string[])[]
  /** The number of leading columns that have single values other than null in all ranges. */
  readonly valuedColumns: number
  /** The columns that have the same value in all rows of the predicate. */
  readonly fixed: ReadonlySet<Column>
  /** How far the widest range is narrowed: 4 for each column with a single value, and 1 for each bound of the next column. */
  readonly narrowing: number
}

/** The narrowing of a condition that probably keeps most rows. It is worth no look-up of rows. */
const slightNarrowing = 0.1

const boundsIn = ({ from, to }: Interval): number => Number(from.cell !== null) + Number(to.cell !== undefined)

/** A key prefix that the next column may extend. */
interface OpenPrefix {
  readonly prefix: string
  readonly alternative: Alternative
}

function mayExtend(open: readonly OpenPrefix[], column: Column, endedRanges: number): boolean {
  let count = endedRanges
  let bytes = 0
  for (const { prefix, alternative } of open) {
    const values = alternative.get(column) ?? []
    const intervals = Math.max(1, values.length)
    count += intervals
    bytes += intervals * prefix.length + textBytesIn(values)
    if (count > tableLimits.rangesMax || bytes > prefixBytesMax) return false
  }
  return true
}

export function keyRangesOf(predicate: Predicate, order: KeyOrder): KeyRanges {
  const alternatives = new Expansion(order.columns, stepsFor(predicate)).alternativesOf(predicate)
  const ranges: TextRange[] = []
  const prefixes = [[order.prefix]]
  let open: OpenPrefix[] = alternatives.map(alternative => ({ prefix: order.prefix, alternative }))
  let depth = 0
  let valuedColumns = 0
  let narrowing = Infinity
  const addRange = (start: string, end: string, bounds: number): void => {
    ranges.push({ start, end })
    narrowing = Math.min(narrowing, 4 * depth + bounds)
  }
  for (const column of order.columns) {
    const next = order.columns[depth + 1]
    if (open.length === 0 || (depth > 0 && !mayExtend(open, column, ranges.length))) break
    const longer: OpenPrefix[] = []
    let hasNull = false
    for (const { prefix, alternative } of open) {
      const values = alternative.get(column)
      if (values === undefined) addRange(prefix, prefixEnd(prefix), 0)
      const isSlight = values !== undefined && !isPoint(values.at(-1)!) && isNearlyAll(values)
      // In `a >= x and b > y`, the range starts at (x, y).
      const intervals = next !== undefined && alternative.has(next) ? values?.flatMap(withEndsApart) : values
      for (const interval of intervals ?? []) {
        const { from, to } = interval
        if (isPoint(interval)) longer.push({ prefix: prefix + order.part(column, from.cell ?? null), alternative })
        else {
          const bounds = isSlight ? slightNarrowing : boundsIn(interval)
          addRange(keyAt(order, prefix, column, from), keyAt(order, prefix, column, to), bounds)
        }
        hasNull ||= from.cell === null
      }
    }
    open = longer
    if (ranges.length === 0) prefixes.push([...new Set(open.map(({ prefix }) => prefix))].sort())
    if (ranges.length === 0 && !hasNull && valuedColumns === depth) valuedColumns++
    depth++
  }
  for (const { prefix } of open) addRange(prefix, prefixEnd(prefix), 0)
  const fixed = new Set(order.columns.filter(column => isFixed(column, alternatives)))
  return { ranges: disjoint(ranges), prefixes, valuedColumns, fixed, narrowing }
}

function keyAt(order: KeyOrder, prefix: string, column: Column, { cell, isAfter }: Cut): string {
  if (cell === undefined) return prefixEnd(prefix)
  if (cell === null && !isAfter) return prefix
  const key = prefix + order.part(column, cell)
  return isAfter ? prefixEnd(key) : key
}

function isFixed(column: Column, alternatives: readonly Alternative[]): boolean {
  const cell = alternatives[0]?.get(column)?.[0]!.from.cell
  return alternatives.every(alternative => {
    const values = alternative.get(column)
    return values?.length === 1 && isPoint(values[0]!) && values[0]!.from.cell === cell
  })
}

function disjoint(ranges: readonly TextRange[]): TextRange[] {
  const joined: TextRange[] = []
  const filled = ranges.filter(({ start, end }) => start < end)
  for (const next of filled.sort((left, right) => (left.start < right.start ? -1 : 1))) {
    const last = joined.at(-1)
    if (last === undefined || last.end < next.start) joined.push(next)
    else if (last.end < next.end) joined[joined.length - 1] = { start: last.start, end: next.end }
  }
  return joined
}

/** The keys that are in both lists, each of which is sorted and disjoint. */
export function commonRanges(left: readonly TextRange[], right: readonly TextRange[]): TextRange[] {
  const common: TextRange[] = []
  for (let leftAt = 0, rightAt = 0; leftAt < left.length && rightAt < right.length;) {
    const one = left[leftAt]!
    const other = right[rightAt]!
    const start = one.start > other.start ? one.start : other.start
    const end = one.end < other.end ? one.end : other.end
    if (start < end) common.push({ start, end })
    if (one.end < other.end) leftAt++
    else rightAt++
  }
  return common
}
