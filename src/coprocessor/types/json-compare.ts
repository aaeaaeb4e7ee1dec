import { compareBytes } from './collation.js'
import { jsonDouble, jsonString, JsonType, jsonTypeName, type Json } from './json.js'
import type { Bytes, Int } from './values.js'

const ranks: Readonly<Record<string, number>> = {
  NULL: 0,
  INTEGER: 1,
  'UNSIGNED INTEGER': 1,
  DOUBLE: 1,
  STRING: 2,
  OBJECT: 3,
  ARRAY: 4,
  BOOLEAN: 5,
  DATE: 6,
  TIME: 7,
  DATETIME: 8,
  OPAQUE: 9,
  BIT: 10,
  BLOB: 11,
}

const compareNumbers = (left: Int, right: Int): number => (left < right ? -1 : left > right ? 1 : 0)

/** Orders by type first, then by value. @returns -1, 0 or 1 */
export function compareJson(left: Json, right: Json): number {
  const byType = ranks[jsonTypeName(left)]! - ranks[jsonTypeName(right)]!
  if (byType !== 0) return Math.sign(byType)
  switch (left.type) {
    case JsonType.literal:
      return Number(left.literal) - Number(right.literal)
    case JsonType.int:
    case JsonType.unsigned:
    case JsonType.double: {
      if ((left.type === JsonType.double) === (right.type === JsonType.double))
        return compareNumbers(left.number, right.number)
      // TiDB compares an integer and a double with this tolerance.
      const difference = Number(left.number) - Number(right.number)
      return Math.abs(difference) < 1e-8 ? 0 : Math.sign(difference)
    }
    case JsonType.string:
    case JsonType.opaque:
      return compareBytes(left.bytes, right.bytes)
    case JsonType.duration:
      return compareNumbers(left.duration.nanos, right.duration.nanos)
    case JsonType.array:
    case JsonType.object:
      return compareContainers(left, right)
    default:
      return Math.sign(left.time(0).compare(right.time(0)))
  }
}

function compareContainers(left: Json, right: Json): number {
  const byCount = Math.sign(left.count - right.count)
  if (left.isObject && byCount !== 0) return byCount
  for (let index = 0, count = Math.min(left.count, right.count); index < count; index++) {
    const byKey = left.isObject ? compareBytes(left.key(index), right.key(index)) : 0
    const order = byKey || compareJson(left.child(index), right.child(index))
    if (order !== 0) return order
  }
  return byCount
}

const zero = jsonDouble(0)

/** As a condition, every value is true except the number zero. */
export const isJsonTrue = (json: Json): boolean => compareJson(json, zero) !== 0

/** The key of a value in a hash table, byte for byte that of TiDB. An integer that a double holds exactly has the key of that double. */
export function jsonKey(json: Json): Bytes {
  if (json.type === JsonType.int || json.type === JsonType.unsigned) {
    const value = json.number
    if (typeof value === 'number' || BigInt(Number(value)) === value) return jsonKey(jsonDouble(Number(value)))
  }
  const type = String.fromCharCode(json.type)
  if (!json.isContainer) return type + json.body
  const children = json
    .children()
    .map((child, index) => (json.isObject ? jsonString(json.key(index)).body : '') + jsonKey(child))
  return type + json.data.slice(json.at, json.at + 4) + children.join('')
}
