/** JSON text for the codecs. It refuses what `JSON.stringify` would silently leave out, or store as `null` or `{}`. */

/** The kind of a built-in object, also of another realm: `Map`, `Error`. It is `Object` for an instance of a program's class. */
export const tagOf = (value: unknown): string => Object.prototype.toString.call(value).slice(8, -1)

export function isPlainObject(value: unknown): value is Readonly<Record<string, unknown>> {
  if (typeof value !== 'object' || value === null) return false
  const prototype: unknown = Object.getPrototypeOf(value)
  return prototype === null || Object.getPrototypeOf(prototype) === null
}

/** These keep their contents outside their enumerable properties, whichever of those they have. */
const opaqueTags: ReadonlySet<string> = new Set(['Error', 'Map', 'Set', 'Promise', 'RegExp', 'Blob', 'File'])

function losesContents(value: object): boolean {
  const tag = tagOf(value)
  if (tag === 'Number') return !Number.isFinite(Number(value))
  if (tag === 'String' || tag === 'Boolean') return false
  if (opaqueTags.has(tag) || value instanceof Error || ArrayBuffer.isView(value)) return true
  if (Object.keys(value).length > 0) return false
  // An instance with methods or getters, but without a property, has its state in private fields.
  return (
    tag !== 'Object' || Reflect.ownKeys(Object.getPrototypeOf(value) as object).some(name => name !== 'constructor')
  )
}

/** @param value  the result of `toJSON`, if the property has that method */
function refuseLossy(this: Readonly<Record<string, unknown>>, name: string, value: unknown): unknown {
  if (typeof value === 'number' && !Number.isFinite(value)) throw new TypeError(`JSON cannot hold ${value}`)
  if (typeof value === 'function' || typeof value === 'symbol')
    throw new TypeError(`JSON cannot hold a ${typeof value}`)
  if (value === undefined && Array.isArray(this))
    throw new TypeError('JSON cannot hold undefined in an array: use null')
  if (value === null && tagOf(this[name]) === 'Date') throw new TypeError('JSON cannot hold an invalid Date')
  if (typeof value !== 'object' || value === null || Array.isArray(value) || isPlainObject(value)) return value
  if (!losesContents(value)) return value
  const kind = tagOf(value) === 'Object' ? 'class instance without properties' : tagOf(value)
  throw new TypeError(`JSON cannot hold ${/^[AEIO]/.test(kind) ? 'an' : 'a'} ${kind}: convert it to plain data`)
}

/** @returns undefined for undefined. @throws TypeError */
export const jsonText = (value: unknown): string | undefined => JSON.stringify(value, refuseLossy)

/** The message of `JSON.parse` quotes the text, which would bring a stored value into logs and traces. */
export function parseJson(stored: string): unknown {
  try {
    return JSON.parse(stored)
  } catch {
    throw new TypeError('expected JSON')
  }
}
