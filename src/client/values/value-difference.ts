/** Compares decoded values. As in JSON, the order of properties does not count, an undefined property is a missing one, and -0 is 0. */
import { gettersOf, hasPrivateFields, isPlainObject } from './instances.js'
import { tagOf } from './json-text.js'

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

/** @returns undefined if the getter throws or returns an object, which may have the same getter again */
function primitiveOf(value: Fields, getter: string): unknown {
  try {
    const result = value[getter]
    return isObject(result) || typeof result === 'function' ? undefined : result
  } catch {
    return undefined
  }
}

/** A getter that shows a difference in private fields. One whose result changes by itself, as an age does, shows nothing. */
function differingGetter(left: Fields, right: Fields): string | undefined {
  return gettersOf(left).find(name => {
    const [before, other, after] = [left, right, left].map(value => primitiveOf(value, name))
    return differenceOf(before, other) !== undefined && differenceOf(before, after) === undefined
  })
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
    const getter = hasPrivateFields(left) ? differingGetter(left, right) : undefined
    if (getter !== undefined) return [getter]
  }
  for (const name of new Set([...Object.keys(left), ...Object.keys(right)])) {
    const path = differenceOf(ownField(left, name), ownField(right, name))
    if (path !== undefined) return [isList ? Number(name) : name, ...path]
  }
  return undefined
}

/** Whether `output` lacks a field of `stored`, at any depth. */
export function lacksField(output: unknown, stored: unknown): boolean {
  if (Array.isArray(output) && Array.isArray(stored)) return stored.some((item, at) => lacksField(output[at], item))
  if (!isPlainObject(output) || !isPlainObject(stored)) return false
  return Object.keys(stored).some(name => !Object.hasOwn(output, name) || lacksField(output[name], stored[name]))
}
