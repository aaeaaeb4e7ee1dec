/**
 * What an instance of a class holds outside its own properties.
 *
 * No reflection shows private fields, but the source of their class does, also after a compiler has moved them into WeakMaps. Private
 * methods and static fields hold none of an instance's data, so they do not count.
 */

export function isPlainObject(value: unknown): value is Readonly<Record<string, unknown>> {
  if (typeof value !== 'object' || value === null) return false
  const prototype: unknown = Object.getPrototypeOf(value)
  return prototype === null || Object.getPrototypeOf(prototype) === null
}

/** The prototypes of an instance, without that of Object. */
function prototypesOf(value: object): object[] {
  if (isPlainObject(value)) return []
  const prototype = Object.getPrototypeOf(value) as object
  return [prototype, ...prototypesOf(prototype)]
}

/** The names of the getters that an instance inherits from its classes. */
export const gettersOf = (value: object): string[] =>
  prototypesOf(value)
    .flatMap(prototype => Object.entries(Object.getOwnPropertyDescriptors(prototype)))
    .filter(([name, descriptor]) => 'get' in descriptor && !Object.hasOwn(value, name))
    .map(([name]) => name)

function declaresPrivateField(source: string): boolean {
  const names = (pattern: RegExp): string[] => Array.from(source.matchAll(pattern), ([, name]) => name!)
  const hasBoth = (left: RegExp, right: RegExp): boolean => names(left).some(name => names(right).includes(name))
  const others = [...names(/(?<!\.)(#[\w$]+)\s*\(/g), ...names(/\bstatic\s*(#[\w$]+)/g)]
  return (
    names(/\bthis\.(#[\w$]+)/g).some(name => !others.includes(name)) ||
    // A WeakMap by hand, or from TypeScript, which reads it with a helper: `helper(this, map, "f")`.
    hasBoth(/([\w$]+)\.set\(this,/g, /([\w$]+)\.get\(this\)/g) ||
    hasBoth(/([\w$]+)\.set\(this,/g, /\(this, ?([\w$]+), ?["']f["']\)/g) ||
    // esbuild.
    hasBoth(/__privateAdd\d*\(this, ?([\w$]+)/g, /__privateGet\d*\(this, ?([\w$]+)\)/g) ||
    // Babel and SWC. Their older output has an entry of this kind for a private accessor too.
    /(_classPrivateFieldInitSpec|_class_private_field_init)\d*\(this, ?[\w$]+,(?!\s*\{\s*get:)/.test(source)
  )
}

export const hasPrivateFields = (value: object): boolean =>
  prototypesOf(value).some(prototype => declaresPrivateField(String(prototype.constructor)))
