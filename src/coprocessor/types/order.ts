// The one order and the one equality of each type. Comparison, IN, sorting, MIN, MAX and grouping all use them.
import { collationOf } from './collation.js'
import { powerOfTen, type Decimal } from './decimal.js'
import { kindOf, type FieldType, type Kind } from './field-type.js'
import { compareJson, jsonKey } from './json-compare.js'
import type { Int, Value, Values } from './values.js'

/** Compares two non-NULL values, and returns a negative number, zero or a positive number, as for `Array.sort`. */
export type Comparator<T = Value> = (left: T, right: T) => number
/** Values that compare equal have keys that are `===`, and so can index a `Map`. */
export type HashKey = string | number | bigint

const compareNumbers = (left: Int, right: Int): number => (left < right ? -1 : left > right ? 1 : 0)

function compareVectors(left: Float32Array, right: Float32Array): number {
  for (let at = 0; at < left.length && at < right.length; at++)
    if (left[at] !== right[at]) return left[at]! < right[at]! ? -1 : 1
  return left.length - right.length
}

/** The hash key of a decimal of up to 15 digits: a double, which distinguishes all of them and is much cheaper than text. */
function shortDecimalKey({ unscaled, scale }: Decimal): number | undefined {
  const digits = Number(unscaled)
  return Math.abs(digits) < 1e15 && scale <= 22 ? digits / Number(powerOfTen(scale)) : undefined
}

function decimalKey(value: Decimal): HashKey {
  const key = shortDecimalKey(value)
  if (key !== undefined) return key
  const normalized = value.normalized()
  return shortDecimalKey(normalized) ?? normalized.toString()
}

const comparators: { readonly [Of in Exclude<Kind, 'string'>]: Comparator<Values[Of]> } = {
  int: compareNumbers,
  real: compareNumbers,
  decimal: (left, right) => left.compare(right),
  time: (left, right) => left.compare(right),
  duration: (left, right) => left.compare(right),
  json: compareJson,
  vector: compareVectors,
}

const hashKeys: { readonly [Of in Exclude<Kind, 'string'>]: (value: Values[Of]) => HashKey } = {
  int: value => value,
  // The addition turns -0 into 0.
  real: value => value + 0,
  decimal: decimalKey,
  time: value => value.key,
  duration: value => value.nanos,
  json: jsonKey,
  vector: value => value.join(),
}

/** @param kind  if it differs from that of the type, as for an ENUM that is read as text @throws PlanError for an unknown collation */
export function comparatorOf(type: FieldType, kind: Kind = kindOf(type)): Comparator<unknown> {
  return (kind === 'string' ? collationOf(type.collation).compare : comparators[kind]) as Comparator<unknown>
}

/** @throws PlanError for an unknown collation */
export function hashKeyOf(type: FieldType, kind: Kind = kindOf(type)): (value: unknown) => HashKey {
  return (kind === 'string' ? collationOf(type.collation).sortKey : hashKeys[kind]) as (value: unknown) => HashKey
}
