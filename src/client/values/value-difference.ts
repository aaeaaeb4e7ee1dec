/** Compares decoded values. As in JSON, the order of properties does not count, an undefined property is a missing one, and -0 is 0. */
import { isPlainObject, tagOf } from './json-text.js'

type Fields = Readonly<Record<PropertyKey, unknown>>

const isObject = (value: unknown): value is Fields => typeof value === 'object' && value !== null
const ownField = (fields: Fields, name: PropertyKey): unknown =>
  Object.hasOwn(fields, name) ? fields[name] : undefined

/** What an instance holds outside its properties, as far as it shows that. */
function contentsOf(value: Fields): unknown {
  if (tagOf(value) === 'ArrayBuffer') return new Uint8Array(value as unknown as ArrayBuffer)
  if (Symbol.iterator in value) return [...(value as object as Iterable<unknown>)]
  return typeof value['toJSON'] === 'function' ? JSON.stringify(value) : undefined
}

/** @returns the path to the first difference, or undefined if the values are equal */
export function differenceOf(left: unknown, right: unknown): PropertyKey[] | undefined {
  if (left === right || Object.is(left, right)) return undefined
  if (!isObject(left) || !isObject(right)) return []
  const isList = Array.isArray(left) && Array.isArray(right)
  if (isList && left.length !== right.length) return []
  if (!isList && !(isPlainObject(left) && isPlainObject(right))) {
    if (Object.getPrototypeOf(left) !== Object.getPrototypeOf(right)) return []
    if (differenceOf(contentsOf(left), contentsOf(right)) !== undefined) return []
  }
  for (const name of new Set([...Object.keys(left), ...Object.keys(right)])) {
    const path = differenceOf(ownField(left, name), ownField(right, name))
    if (path !== undefined) return [isList ? Number(name) : name, ...path]
  }
  return undefined
}
