/**
 * Warnings about a program's mistakes.
 *
 * Some mistakes, such as a misspelt option, cannot be errors, because released programs contain them and must keep running. The client
 * reports each of them once. It does not emit process warnings itself: it also runs in the simulator, which must see no real I/O, so
 * the code that creates the client supplies the function that emits them.
 *
 * The exception is a `fence` that a call would ignore. The program relies on it to protect its data, so the call is refused.
 */
import { nearestName } from '../common/did-you-mean.js'
import { InvalidArgumentError } from './errors.js'

export type WarningCode =
  | 'KARST_UNKNOWN_OPTION'
  | 'KARST_DROPPED_CONDITION'
  | 'KARST_V1_KEYSPACE'
  | 'KARST_MISSING_INDEX'
  | 'KARST_GETTER_NOT_STORED'
  | 'KARST_SCHEMA_CHANGES_VALUE'
  | 'KARST_NO_ADDON'
export type WarningSink = (code: WarningCode, text: string) => void

/** The fields that an options object may have. */
export interface OptionNames {
  /** What takes the options, for the warning: `raw.put`. */
  readonly owner: string
  readonly names: ReadonlySet<string>
  /** The call must not fail, and has nothing to protect. */
  readonly ignoresFence?: boolean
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

/** The most warnings with one code. It bounds the memory and the output of a program that passes data as options. */
export const warningsMax = 256
const nameCharsMax = 64

export function unknownOptionText({ owner, names }: OptionNames, name: string): string {
  const meant = nearestName(name, [...names])
  const advice =
    meant !== undefined
      ? `did you mean "${meant}"?`
      : names.size === 0
        ? 'it takes no options'
        : `it takes ${[...names].join(', ')}`
  return `${owner} ignores the unknown option ${JSON.stringify(name)}: ${advice}`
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

function requireEnforced({ owner, names, ignoresFence }: OptionNames, enforced: unknown, given: unknown): void {
  if (ignoresFence === true || hasFences(enforced, given)) return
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

  has(code: WarningCode): boolean {
    return this.#reported.has(code)
  }

  /** Reports a warning, unless the same text was reported before. */
  readonly warn: WarningSink = (code, text) => {
    if (this.#isNew(code, text)) this.#sink(code, text)
  }

  /** Reports the unknown fields of `options`. Anything but an object is left to the caller's validation. @throws InvalidArgumentError */
  // Hot path: valid options cost one set lookup per field, and no allocation.
  checkOptions(known: OptionNames, options: unknown): void {
    if (typeof options !== 'object' || ArrayBuffer.isView(options)) return
    if (Array.isArray(options)) {
      if (looksLikeFences(options)) requireEnforced(known, this.#fences, options)
      return
    }
    for (const field in options) {
      if (known.names.has(field)) continue
      this.#checkFence(known, field, options as Fields)
      const name = field.slice(0, nameCharsMax)
      if (this.#isNew('KARST_UNKNOWN_OPTION', `${known.owner} ${name}`))
        this.#sink('KARST_UNKNOWN_OPTION', unknownOptionText(known, name))
    }
  }

  /** Like `checkOptions`, for options that are passed on to other calls. @returns the known fields, so that no other call reports them */
  knownOptions<T extends object | undefined>(known: OptionNames, options: T): T {
    if (typeof options !== 'object' || (options as object | null) === null) return options
    this.checkOptions(known, options)
    const given = options as Readonly<Record<string, unknown>>
    return Object.fromEntries([...known.names].filter(name => name in given).map(name => [name, given[name]])) as T
  }

  /** Refuses an unknown field that is meant as a fence. */
  #checkFence(known: OptionNames, field: string, options: Fields): void {
    const takesFence = known.names.has('fence')
    const enforced = takesFence ? options['fence'] : this.#fences
    const value = options[field]
    if (field === 'fence' || looksLikeFences(value)) requireEnforced(known, enforced, value)
    if (field !== 'token') return
    // A Lock is a valid `{ signal }`, and released programs may pass it as that to a call that writes nothing.
    const isSignal = !takesFence && known.writes !== true && known.names.has('signal') && 'signal' in options
    if ((looksLikeFence(options) && !isSignal) || (takesFence && typeof value === 'bigint'))
      requireEnforced(known, enforced, options)
  }

  #isNew(code: WarningCode, key: string): boolean {
    const reported = this.#reported.get(code) ?? new Set<string>()
    if (reported.has(key) || reported.size >= warningsMax) return false
    this.#reported.set(code, reported.add(key))
    return true
  }
}
