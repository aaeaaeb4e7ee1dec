/**
 * The check of options objects, and the client's few warnings.
 *
 * An option that a call would ignore is refused: the program relies on it for an expiry, a unique index or a fence. The client does not
 * emit process warnings itself. It also runs in the simulator, which must see no real I/O, so its creator supplies that function.
 */
import { nearestName } from '../common/did-you-mean.js'
import { checkBoolean, checkOptions } from './arguments.js'
import { InvalidArgumentError } from './errors.js'

export type WarningCode = 'KARST_MISSING_INDEX' | 'KARST_NO_ADDON'
export type WarningSink = (code: WarningCode, text: string) => void

/** The fields that an options object may have. */
export interface OptionNames {
  /** What takes the options, for the error: `raw.put`. */
  readonly owner: string
  readonly names: ReadonlySet<string>
  /** The call never fails, and takes no option on which a program could rely. */
  readonly ignoresAll?: boolean
  /** `keys.forEach(method)` passes an index in place of the options. */
  readonly ignoresIndex?: boolean
  /** A lock in place of these options is meant as a fence, and not only as the source of a `signal`. */
  readonly writes?: boolean
}

/** Each field of `T`. The compiler rejects a value of this type that lacks a field, or has one too many. */
export type FieldsOf<T> = Readonly<Record<keyof T, true>>

export const optionNames = <T>(owner: string, fields: FieldsOf<T>): OptionNames => ({
  owner,
  names: new Set(Object.keys(fields)),
})

/** The options of a call that changes data. */
export const writeOptionNames = <T>(owner: string, fields: FieldsOf<T>): OptionNames => ({
  ...optionNames(owner, fields),
  writes: true,
})

/** The most warnings with one code. */
const warningsMax = 256
const nameCharsMax = 64

/** These options are booleans in every call that has them. The text `'false'`, as from an environment variable, would count as true. */
const booleanOptions: ReadonlySet<string> = new Set([
  'allowV1Keys',
  'alterable',
  'asyncCommit',
  'cache',
  'causal',
  'explain',
  'includeInternal',
  'keysOnly',
  'onePc',
  'pessimistic',
  'prefersStoreTimestamps',
  'retryUndetermined',
  'skipLocked',
  'snapshot',
  'unique',
  'withCommitTs',
  'withOldValues',
  'withState',
])

/** Options that programs pass to the wrong call, each with its right place. */
const places: readonly (readonly [name: RegExp, advice: string])[] = [
  [/^(ttl(Seconds)?$|expir)/, 'only raw keys expire, as in client.raw.put(key, value, { ttlSeconds })'],
  [/^(isolation|pessimistic)$/, 'pass it to transact or begin'],
  [/^(keyspace|tls)$/, 'pass it to connect'],
]

function adviceFor({ names }: OptionNames, name: string): string {
  const hasTtl = names.has('ttlSeconds') || names.has('ttlMs')
  const place = hasTtl && /^(ttl|expir)/.test(name) ? undefined : places.find(([pattern]) => pattern.test(name))
  if (place !== undefined) return place[1]
  const [firstWord] = /^[a-z]{3,}/.exec(name) ?? []
  const meant = nearestName(name, [...names]) ?? [...names].find(one => firstWord && one.startsWith(firstWord))
  if (meant !== undefined) return `did you mean "${meant}"?`
  return names.size === 0 ? 'it takes no options' : `it takes ${[...names].join(', ')}`
}

function unknownOption(known: OptionNames, field: string): InvalidArgumentError {
  const name = field.slice(0, nameCharsMax)
  return new InvalidArgumentError(`${known.owner} has no option ${JSON.stringify(name)}: ${adviceFor(known, name)}`)
}

/** The fields and getters that an object inherits, except those of `Object.prototype`. A class's methods are not among them. */
function inheritedFields(options: object): string[] {
  const prototype = Object.getPrototypeOf(options) as object | null
  if (prototype === null || (Object.getPrototypeOf(prototype) === null && Object.hasOwn(prototype, 'hasOwnProperty')))
    return []
  const fields = Object.entries(Object.getOwnPropertyDescriptors(prototype))
    .filter(([, { enumerable, value }]) => enumerable === true || typeof value !== 'function')
    .map(([name]) => name)
  return [...fields, ...inheritedFields(prototype)].filter(name => !Object.hasOwn(options, name))
}

/** Calls copy their options, and a copy has only the object's own fields. @throws InvalidArgumentError */
function checkInherited(known: OptionNames, options: Fields): void {
  const kind = Object.prototype.toString.call(options).slice('[object '.length, -1)
  if (kind !== 'Object' && kind !== 'Module') {
    const advice = kind === 'AbortSignal' ? ': pass { signal }' : ''
    throw new InvalidArgumentError(`${known.owner} takes its options as a plain object, and got this: ${kind}${advice}`)
  }
  const field = inheritedFields(options).find(name => options[name] !== undefined)
  if (field === undefined) return
  if (!known.names.has(field)) throw unknownOption(known, field)
  throw new InvalidArgumentError(`${known.owner} got an inherited option "${field}": copy it into a plain object`)
}

type Fields = Readonly<Record<string, unknown>>

/** A fencing token is a timestamp, so a short number, such as a PIN, is not one. */
function looksLikeFence(value: unknown): boolean {
  const { name, token } = (value ?? {}) as Fields
  const isToken = typeof token === 'bigint' || (typeof token === 'string' && /^\d{12,20}$/.test(token))
  return isToken && typeof name === 'string'
}

const looksLikeFences = (value: unknown): boolean =>
  Array.isArray(value) ? value.some(looksLikeFence) : looksLikeFence(value)

/** A lock equals its JSON form. A token without a name is enough, because no two grants have the same one. */
function isSameFence(own: unknown, given: unknown): boolean {
  const [left, right] = [own ?? {}, given ?? {}] as [Fields, Fields]
  return (
    looksLikeFence(own) &&
    String(left['token']) === String(right['token']) &&
    left['name'] === (right['name'] ?? left['name'])
  )
}

/** Whether `enforced` has all the `given` fences. Each argument is one fence or a list. */
function hasFences(enforced: unknown, given: unknown): boolean {
  const wanted: unknown[] = [given].flat()
  return wanted.length > 0 && wanted.every(one => [enforced].flat().some(own => isSameFence(own, one)))
}

function requireEnforced({ owner, names }: OptionNames, enforced: unknown, given: unknown): void {
  if (hasFences(enforced, given)) return
  if (names.has('fence'))
    throw new InvalidArgumentError(`${owner} got a lock outside its option fence: pass { fence: lock }`)
  throw new InvalidArgumentError(
    `${owner} cannot enforce a fence: use a transaction, and pass the fence to transact, begin or beginLarge`,
  )
}

export class Warnings {
  readonly #sink: WarningSink
  #reported = new Map<WarningCode, Set<string>>()
  /** Those of the transaction whose calls these warnings check. */
  #fences: unknown

  constructor(sink: WarningSink = () => undefined) {
    this.#sink = sink
  }

  /** The same warnings for the calls of a fenced transaction, which may repeat the fences that it enforces. */
  fenced(fences: unknown): Warnings {
    const warnings: Warnings = Object.assign(new Warnings(this.#sink), { warn: this.warn })
    warnings.#reported = this.#reported
    warnings.#fences = fences
    return warnings
  }

  /** Reports a warning, unless the same text was reported before. */
  readonly warn: WarningSink = (code, text) => {
    if (this.#isNew(code, text)) this.#sink(code, text)
  }

  /**
   * Refuses options that the call would ignore. An unknown field whose value is undefined sets nothing, so it passes.
   * Hot path: valid options cost two set lookups per field, and no allocation.
   * @throws InvalidArgumentError
   */
  checkOptions(known: OptionNames, options: unknown): void {
    if (options === undefined || options === null || known.ignoresAll === true) return
    if (typeof options !== 'object') {
      if (typeof options === 'number' && known.ignoresIndex === true) return
      if (known.names.size === 0) throw new InvalidArgumentError(`${known.owner} got an argument too many: remove it`)
      return checkOptions(options as never)
    }
    if (Object.getPrototypeOf(options) !== Object.prototype) {
      if (Array.isArray(options) && looksLikeFences(options)) return requireEnforced(known, this.#fences, options)
      if (looksLikeFence(options)) return this.#checkLock(known, options as Fields)
      checkInherited(known, options as Fields)
    }
    for (const field in options) {
      if (!known.names.has(field)) this.#checkUnknown(known, field, options as Fields)
      else if (booleanOptions.has(field)) checkBoolean(field, (options as Fields)[field])
    }
  }

  /** Like `checkOptions`, for options that are passed on to other calls. @returns the known fields */
  knownOptions<T extends object | undefined>(known: OptionNames, options: T): T {
    this.checkOptions(known, options)
    if (typeof options !== 'object' || (options as object | null) === null) return options
    const given = options as Readonly<Record<string, unknown>>
    return Object.fromEntries([...known.names].filter(name => name in given).map(name => [name, given[name]])) as T
  }

  /** An unknown field passes only if it sets nothing, or repeats a fence that the call enforces anyway. */
  #checkUnknown(known: OptionNames, field: string, options: Fields): void {
    const value = options[field]
    // `fence: undefined` is what a failed `tryLock` leads to.
    if (field === 'fence' || looksLikeFences(value))
      return requireEnforced(known, this.#enforced(known, options), value)
    if (value === undefined || !Object.hasOwn(options, field)) return
    const isToken = field === 'token' && known.names.has('fence') && typeof value === 'bigint'
    if (isToken || ((field === 'name' || field === 'token') && looksLikeFence(options)))
      return this.#checkLock(known, options)
    throw unknownOption(known, field)
  }

  /** A Lock in place of the options is a valid `{ signal }` for a call that writes nothing. Any other call takes it as a fence. */
  #checkLock(known: OptionNames, lock: Fields): void {
    const isRead = !known.names.has('fence') && known.writes !== true
    if (!(isRead && known.names.has('signal') && 'signal' in lock))
      requireEnforced(known, this.#enforced(known, lock), lock)
  }

  #enforced(known: OptionNames, options: Fields): unknown {
    return known.names.has('fence') ? options['fence'] : this.#fences
  }

  #isNew(code: WarningCode, key: string): boolean {
    const reported = this.#reported.get(code) ?? new Set<string>()
    if (reported.has(key) || reported.size >= warningsMax) return false
    this.#reported.set(code, reported.add(key))
    return true
  }
}
