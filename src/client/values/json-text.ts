/** JSON text for the codecs. A value must be plain data or have `toJSON`, because `JSON.stringify` silently changes anything else. */

/** The kind of a built-in object, also of another realm: `Map`, `Error`. It is `Object` for an instance of a program's class. */
export const tagOf = (value: unknown): string => Object.prototype.toString.call(value).slice(8, -1)

export function isPlainObject(value: unknown): value is Readonly<Record<string, unknown>> {
  if (typeof value !== 'object' || value === null) return false
  const prototype: unknown = Object.getPrototypeOf(value)
  return prototype === null || Object.getPrototypeOf(prototype) === null
}

/** @returns what the value is, if JSON cannot hold it */
function lossOf(value: unknown, isItem: boolean): string | undefined {
  if (value === undefined) return isItem ? 'undefined in an array' : undefined
  if (typeof value === 'number') return Number.isFinite(value) ? undefined : String(value)
  if (typeof value === 'string' || typeof value === 'boolean' || value === null || isPlainObject(value))
    return undefined
  if (typeof value !== 'object') return `a ${typeof value}`
  // An array's keys list its indexes first.
  if (Array.isArray(value))
    return /^\d+$/.test(Object.keys(value).at(-1) ?? '0') ? undefined : 'an array with named properties'
  const kind = tagOf(value) === 'Object' ? 'class instance' : tagOf(value)
  return `${/^[AEIO]/.test(kind) ? 'an' : 'a'} ${kind}`
}

/** @param value  the result of `toJSON`, if the property has that method */
function refuseLossy(this: Readonly<Record<string, unknown>>, name: string, value: unknown): unknown {
  const loss = value === null && tagOf(this[name]) === 'Date' ? 'an invalid Date' : lossOf(value, Array.isArray(this))
  if (loss === undefined) return value
  throw new TypeError(`JSON cannot hold ${loss}: convert it to plain data, or give its class a toJSON method`)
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
