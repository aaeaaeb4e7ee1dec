import { valueAt, type Selection, type Vector } from '../expr/vector.js'
import { Decimal } from '../types/decimal.js'
import type { Comparator } from '../types/order.js'
import { toInt, type Int } from '../types/values.js'
import type { HeldValues } from './held-values.js'

/** The state of one aggregate for all groups. */
export interface Accumulator {
  /** @param ids  the group of each position in the selection. Each is below `groupCount`. */
  add(input: Vector<unknown>, selection: Selection, ids: Int32Array, groupCount: number): void
  /** @param part  which of the aggregate's output columns */
  result(group: number, part: number): unknown
}

/** A number per group, which starts at zero. */
class Numbers {
  values = new Float64Array(8)

  constructor(readonly held: HeldValues) {}

  reserve(count: number): Float64Array {
    if (count <= this.values.length) return this.values
    const values = new Float64Array(2 * count)
    this.held.add(values.byteLength - this.values.byteLength)
    values.set(this.values)
    return (this.values = values)
  }
}

export class Count implements Accumulator {
  readonly #counts: Numbers

  constructor(held: HeldValues) {
    this.#counts = new Numbers(held)
  }

  add({ nulls }: Vector<unknown>, { rows, count }: Selection, ids: Int32Array, groupCount: number): void {
    const counts = this.#counts.reserve(groupCount)
    if (groupCount > 1) {
      for (let at = 0; at < count; at++) counts[ids[at]!]! += nulls[rows[at]!]! ^ 1
      return
    }
    let nullCount = 0
    for (let at = 0; at < count; at++) nullCount += nulls[rows[at]!]!
    counts[0]! += count - nullCount
  }

  /** Gives each group from `first` on a count of one. */
  markFrom(first: number, groupCount: number): void {
    this.#counts.reserve(groupCount).fill(1, first, groupCount)
  }

  result(group: number): number {
    return this.#counts.values[group]!
  }
}

/** A sum that is NULL for a group without values. With `withCount`, the count comes first, as AVG needs. */
export class NullableSum implements Accumulator {
  readonly #count: Count
  #groupCount = 0
  #hasSeenNull = false

  constructor(
    readonly sum: Accumulator,
    readonly withCount: boolean,
    held: HeldValues,
  ) {
    this.#count = new Count(held)
  }

  add(input: Vector<unknown>, selection: Selection, ids: Int32Array, groupCount: number): void {
    // Until a NULL appears every group has a value, which saves a pass over the rows.
    this.#hasSeenNull ||= input.nulls.includes(1, selection.rows[0])
    if (this.withCount || this.#hasSeenNull) this.#count.add(input, selection, ids, groupCount)
    else this.#count.markFrom(this.#groupCount, groupCount)
    this.#groupCount = groupCount
    this.sum.add(input, selection, ids, groupCount)
  }

  result(group: number, part: number): unknown {
    const count = this.#count.result(group)
    return this.withCount && part === 0 ? count : count === 0 ? null : this.sum.result(group, 0)
  }
}

export class RealSum implements Accumulator {
  readonly #sums: Numbers

  constructor(held: HeldValues) {
    this.#sums = new Numbers(held)
  }

  add({ values, nulls }: Vector<unknown>, { rows, count }: Selection, ids: Int32Array, groupCount: number): void {
    const sums = this.#sums.reserve(groupCount)
    for (let at = 0; at < count; at++) {
      const row = rows[at]!
      if (nulls[row] === 0) sums[ids[at]!]! += values[row] as number
    }
  }

  result(group: number): number {
    return this.#sums.values[group]!
  }
}

/** Adds in a double while that is exact, and carries the rest in a bigint. */
export class IntSum implements Accumulator {
  readonly #sums: Numbers
  readonly #carried = new Map<number, bigint>()

  constructor(readonly held: HeldValues) {
    this.#sums = new Numbers(held)
  }

  add({ values, nulls }: Vector<unknown>, { rows, count }: Selection, ids: Int32Array, groupCount: number): void {
    const sums = this.#sums.reserve(groupCount)
    for (let at = 0; at < count; at++) {
      const row = rows[at]!
      if (nulls[row] === 1) continue
      const value = values[row] as Int
      const group = ids[at]!
      const sum = typeof value === 'number' ? sums[group]! + value : Infinity
      if (Math.abs(sum) <= Number.MAX_SAFE_INTEGER) sums[group] = sum
      else this.#carry(group, value)
    }
  }

  #carry(group: number, value: Int): void {
    if (!this.#carried.has(group)) this.held.add(80)
    this.#carried.set(group, this.#total(group) + BigInt(value))
    this.#sums.values[group] = 0
  }

  #total(group: number): bigint {
    return BigInt(this.#sums.values[group]!) + (this.#carried.get(group) ?? 0n)
  }

  result(group: number): Decimal {
    return Decimal.fromInt(this.#total(group))
  }
}

/** Folds the values of each group that are not NULL. */
export class Fold<T> implements Accumulator {
  readonly #states: (T | null)[] = []

  constructor(
    readonly initial: T | null,
    readonly step: (state: T | null, value: never) => T,
    readonly held: HeldValues,
  ) {}

  add({ values, nulls }: Vector<unknown>, { rows, count }: Selection, ids: Int32Array, groupCount: number): void {
    const states = this.#states
    this.held.add(64 * (groupCount - states.length))
    while (states.length < groupCount) states.push(this.initial)
    for (let at = 0; at < count; at++) {
      const row = rows[at]!
      if (nulls[row] === 0) states[ids[at]!] = this.step(states[ids[at]!] as T | null, values[row] as never)
    }
  }

  result(group: number): unknown {
    return this.#states[group]
  }
}

export const decimalSum = (held: HeldValues): Accumulator =>
  new Fold<Decimal>(null, (sum, value: Decimal) => sum?.add(value) ?? value, held)

/** @param sign  1 for MAX, -1 for MIN */
export const extremum = (compare: Comparator<unknown>, sign: number, held: HeldValues): Accumulator =>
  new Fold<unknown>(
    null,
    (best, value) => {
      if (best !== null && sign * compare(value, best) <= 0) return best
      if (best !== null) held.drop(best)
      return held.hold(value)
    },
    held,
  )

export const bitFold = (
  initial: Int,
  combine: (left: bigint, right: bigint) => bigint,
  held: HeldValues,
): Accumulator =>
  new Fold<Int>(initial, (bits, value: Int) => toInt(BigInt.asUintN(64, combine(BigInt(bits!), BigInt(value)))), held)

/** The value in the first row of each group, even if it is NULL. Groups are numbered in order of first appearance. */
export class First implements Accumulator {
  readonly #values: unknown[] = []

  constructor(readonly held: HeldValues) {}

  add(input: Vector<unknown>, { rows, count }: Selection, ids: Int32Array, groupCount: number): void {
    const values = this.#values
    for (let at = 0; at < count && values.length < groupCount; at++) {
      if (ids[at] === values.length) values.push(this.held.hold(valueAt(input, rows[at]!)))
    }
  }

  result(group: number): unknown {
    return this.#values[group]
  }
}
