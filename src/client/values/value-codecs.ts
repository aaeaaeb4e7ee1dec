import { InvalidArgumentError } from '../errors.js'
import type { ValueIssue } from '../errors.js'

/**
 * Converts the values of typed keys to bytes and back: `txnKeys('user', integer).withValues(codec)`. An exception from either function
 * reaches the caller as InvalidValueError.
 * @typeParam V  what reads return
 * @typeParam In  what writes take
 */
export interface ValueCodec<V, In = V> {
  readonly encode: (value: In) => string | Uint8Array
  readonly decode: (bytes: Uint8Array) => V | Promise<V>
  /** The client decodes each value before it writes it, and refuses one that it could not read back. Default false. */
  readonly checksWrites?: boolean
}

/** A validator that implements [Standard Schema](https://standardschema.dev), such as a schema of Zod, Valibot or ArkType. */
export interface StandardSchema<In = unknown, Out = In> {
  readonly '~standard': {
    readonly version: 1
    readonly validate: (value: unknown) => SchemaResult<Out> | Promise<SchemaResult<Out>>
    readonly types?: { readonly input: In; readonly output: Out } | undefined
  }
}

type SchemaResult<Out> =
  { readonly value: Out; readonly issues?: undefined } | { readonly issues: readonly SchemaIssue[] }

interface SchemaIssue {
  readonly message: string
  readonly path?: readonly (PropertyKey | { readonly key: PropertyKey })[] | undefined
}

const issuesShownMax = 3

/** A schema has rejected a value. */
export class SchemaError extends Error {
  readonly issues: readonly ValueIssue[]

  constructor(found: readonly SchemaIssue[]) {
    const issues = Array.from(found, ({ message, path = [] }) => ({
      message,
      path: Array.from(path, step => (typeof step === 'object' ? step.key : step)),
    }))
    const shown = issues
      .slice(0, issuesShownMax)
      .map(({ message, path }) => (path.length === 0 ? message : `${path.map(String).join('.')}: ${message}`))
    if (issues.length > shown.length) shown.push(`and ${issues.length - shown.length} more`)
    super(shown.join('; '))
    this.issues = issues
  }
}

/** Also recognizes the promises of another realm, such as Jest's sandbox. */
export const isPromise = <T>(value: T | Promise<T>): value is Promise<T> =>
  typeof (value as Partial<Promise<T>> | null | undefined)?.then === 'function'

/** Stays synchronous unless `value` is a promise. */
export const andThen = <T, R>(value: T | Promise<T>, next: (value: T) => R | Promise<R>): R | Promise<R> =>
  isPromise(value) ? value.then(next) : next(value)

/** @throws InvalidArgumentError */
export function checkCodec(codec: unknown): void {
  const { encode, decode } = (codec ?? {}) as Partial<ValueCodec<unknown>>
  // The key elements `text` and `integer` have functions of the same names, and so have Zod's schemas.
  if (typeof encode === 'function' && typeof decode === 'function') {
    if (!('noun' in (codec as object)) && !('~standard' in (codec as object))) return
  }
  throw new InvalidArgumentError(
    'a codec must be codecs.text, codecs.integer, codecs.json(), codecs.json(schema), or your own { encode, decode }',
  )
}

function refuse(noun: string, value: unknown): never {
  throw new TypeError(`expected ${noun}, not ${typeof value === 'number' ? value : typeof value}`)
}

const strictUtf8 = new TextDecoder('utf-8', { fatal: true, ignoreBOM: true })

/** Enough for any 256-bit integer. Parsing a value of several megabytes would block the event loop. */
const digitsMax = 100
const decimal = new RegExp(`^-?\\d{1,${digitsMax}}$`)

function checkedDigits(digits: string): string {
  if (!decimal.test(digits)) throw new TypeError(`expected an integer of at most ${digitsMax} decimal digits`)
  return digits
}

const text: ValueCodec<string> = {
  encode: value => (typeof value === 'string' ? value : refuse('a string', value)),
  decode: bytes => strictUtf8.decode(bytes),
}

const safeNoun = 'a whole number of less than 2^53'
const integer: ValueCodec<number> = {
  encode: value => (Number.isSafeInteger(value) ? String(value) : refuse(safeNoun, value)),
  decode: bytes => {
    const value = Number(checkedDigits(strictUtf8.decode(bytes)))
    return Number.isSafeInteger(value) ? value : refuse(safeNoun, value)
  },
}

const bigInteger: ValueCodec<bigint> = {
  encode: value => (typeof value === 'bigint' ? checkedDigits(String(value)) : refuse('a bigint', value)),
  decode: bytes => BigInt(checkedDigits(strictUtf8.decode(bytes))),
}

/** `JSON.stringify` would silently store these as `null` or `{}`. */
function refuseLossy(_: string, value: unknown): unknown {
  if (typeof value === 'number' && !Number.isFinite(value)) throw new TypeError(`JSON cannot hold ${value}`)
  if (value instanceof Map || value instanceof Set || value instanceof Promise)
    throw new TypeError(`JSON cannot hold a ${value.constructor.name}`)
  return value
}

/** The message of `JSON.parse` quotes the text, which would bring a stored value into logs and traces. */
function parseJson(stored: string): unknown {
  try {
    return JSON.parse(stored)
  } catch {
    throw new TypeError('expected JSON')
  }
}

const anyJson: ValueCodec<unknown> = {
  encode: value => (JSON.stringify(value, refuseLossy) as string | undefined) ?? refuse('a JSON value', value),
  decode: bytes => parseJson(strictUtf8.decode(bytes)),
}

function json<V = unknown>(): ValueCodec<V>
function json<In, V>(schema: StandardSchema<In, V>): ValueCodec<V, In>
function json(schema?: StandardSchema): ValueCodec<unknown> {
  return schema === undefined ? anyJson : validated(anyJson, schema)
}

/** What is stored is the schema's input, so a schema that transforms its input does so once, on each read. */
function validated<Stored, In extends Stored, V>(
  codec: Pick<ValueCodec<unknown, Stored>, 'encode' | 'decode'>,
  schema: StandardSchema<In, V>,
): ValueCodec<V, In> {
  checkCodec(codec)
  const standard = (schema as Partial<typeof schema> | null | undefined)?.['~standard']
  if (typeof standard?.validate !== 'function') {
    throw new InvalidArgumentError('a schema must implement Standard Schema, as those of Zod, Valibot and ArkType do')
  }
  const outputOf = (result: SchemaResult<V>): V => {
    if (result.issues) throw new SchemaError(result.issues)
    return result.value
  }
  return {
    encode: value => codec.encode(value),
    decode: bytes => andThen(codec.decode(bytes), value => andThen(standard.validate(value), outputOf)),
    checksWrites: true,
  }
}

/** The built-in codecs for `withValues`. All of them store UTF-8 text, which `karst kv` and other languages can read. */
export const codecs = {
  /** A string. */
  text,
  /** An integer from -(2^53 - 1) to 2^53 - 1, in decimal digits. */
  integer,
  /** A bigint of up to 100 decimal digits. It reads what `integer` has written. */
  bigInteger,
  /** JSON. `json<T>()` trusts the stored values to be of type `T`. `json(schema)` validates each value that is written or read. */
  json,
  /** Adds a Standard Schema validator to any codec. */
  validated,
} as const
