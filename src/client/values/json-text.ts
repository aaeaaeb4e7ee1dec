/** JSON text for the codecs. It refuses data that `JSON.stringify` would silently leave out, or store as `null` or `{}`. */
import { gettersOf, hasPrivateFields, isPlainObject } from './instances.js'

/** The kind of a built-in object, also of another realm: `Map`, `Error`. It is `Object` for an instance of a program's class. */
export const tagOf = (value: unknown): string => Object.prototype.toString.call(value).slice(8, -1)

/** These keep their contents outside their enumerable properties, whichever of those they have. */
const opaqueTags: ReadonlySet<string> = new Set(['Error', 'Map', 'Set', 'Promise', 'RegExp', 'Blob', 'File'])

/** The properties of a regular expression's match only say where its items came from, so they are not data. */
function refuseNamedProperties(list: readonly unknown[]): void {
  // Indexes come first.
  const last = Object.keys(list).at(-1)
  if (last === undefined || /^\d+$/.test(last) || ('index' in list && 'input' in list)) return
  throw new TypeError('JSON cannot hold an array with named properties: use an object, or copy the items')
}

function losesContents(value: object): boolean {
  const tag = tagOf(value)
  if (tag === 'Number') return !Number.isFinite(Number(value))
  if (tag === 'String' || tag === 'Boolean') return false
  if (opaqueTags.has(tag) || value instanceof Error || ArrayBuffer.isView(value)) return true
  if (Object.keys(value).length > 0) return false
  return tag !== 'Object' || hasPrivateFields(value)
}

/** @param value  the result of `toJSON`, if the property has that method */
function refuseLossy(this: Readonly<Record<string, unknown>>, name: string, value: unknown): unknown {
  if (typeof value === 'number' && !Number.isFinite(value)) throw new TypeError(`JSON cannot hold ${value}`)
  if ((typeof value === 'function' && Array.isArray(this)) || typeof value === 'symbol')
    throw new TypeError(`JSON cannot hold a ${typeof value}`)
  if (Array.isArray(value)) refuseNamedProperties(value)
  if (value === null && tagOf(this[name]) === 'Date') throw new TypeError('JSON cannot hold an invalid Date')
  if (typeof value !== 'object' || value === null || Array.isArray(value) || isPlainObject(value)) return value
  if (!losesContents(value)) return value
  const kind = tagOf(value) === 'Object' ? 'class instance without properties' : tagOf(value)
  throw new TypeError(`JSON cannot hold ${/^[AEIO]/.test(kind) ? 'an' : 'a'} ${kind}: convert it to plain data`)
}

/**
 * @param onGetter  receives a getter of each instance that has one. It may expose private data, or only compute a value
 * @returns undefined for undefined and for a function
 * @throws TypeError
 */
export function jsonText(value: unknown, onGetter?: (name: string) => void): string | undefined {
  if (onGetter === undefined) return JSON.stringify(value, refuseLossy)
  return JSON.stringify(value, function (this: Readonly<Record<string, unknown>>, name: string, field: unknown) {
    refuseLossy.call(this, name, field)
    if (typeof field !== 'object' || field === null || Array.isArray(field) || isPlainObject(field)) return field
    const [getter] = gettersOf(field)
    if (getter !== undefined) onGetter(getter)
    return field
  })
}

/** The message of `JSON.parse` quotes the text, which would bring a stored value into logs and traces. */
export function parseJson(stored: string): unknown {
  try {
    return JSON.parse(stored)
  } catch {
    throw new TypeError('expected JSON')
  }
}
