import { nearestName } from '../../common/did-you-mean.js'
import { utf8 } from '../../common/encoding/bytes.js'
import { InvalidArgumentError, type ValueIssue } from '../errors.js'
import { isPlainObject, jsonText, parseJson } from './json-text.js'
import { differenceOf } from './value-difference.js'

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
    if (!('noun' in (codec as object)) && !('~standard' in (codec as object))) return checkFields(codec as object)
  }
  throw new InvalidArgumentError(
    'a codec must be codecs.text, codecs.integer, codecs.json(), codecs.json(schema), or your own { encode, decode }',
  )
}

/** A codec may have fields of its own, as a Protobuf type has, so only a near miss is refused. */
function checkFields(codec: Partial<ValueCodec<unknown>>): void {
  if (codec.checksWrites !== undefined && typeof codec.checksWrites !== 'boolean')
    throw new InvalidArgumentError('checksWrites of a codec must be true or false')
  for (const [name, value] of Object.entries(codec)) {
    if (name !== 'checksWrites' && typeof value !== 'function' && nearestName(name, ['checksWrites']) !== undefined)
      throw new InvalidArgumentError(`a codec has no option "${name}": did you mean "checksWrites"?`)
  }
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

const anyJson: ValueCodec<unknown> = {
  encode: value => jsonText(value) ?? refuse('a JSON value', value),
  decode: bytes => parseJson(strictUtf8.decode(bytes)),
}

export interface SchemaOptions {
  /**
   * - `output` (the default): store what the schema returns, with its defaults and without the fields that it strips. A value that
   *   would not read back the same is refused. The schema must be synchronous.
   * - `input`: store the value as it was given, also the fields that the schema strips. Each read applies defaults and transforms.
   */
  readonly store?: 'input' | 'output'
}

type Storing<Stored> = Pick<ValueCodec<unknown, Stored>, 'encode' | 'decode'>

function json<V = unknown>(): ValueCodec<V>
function json<In, V>(schema: StandardSchema<In, V>, options?: SchemaOptions): ValueCodec<V, In>
function json(...args: [schema?: StandardSchema, options?: SchemaOptions | undefined]): ValueCodec<unknown> {
  // An undefined schema, as from an import cycle, must not turn validation off.
  return args.length === 0 ? anyJson : validated(anyJson, args[0]!, args[1])
}

function validated<Stored, In, V extends Stored>(
  codec: Storing<Stored>,
  schema: StandardSchema<In, V>,
  options?: { readonly store?: 'output' },
): ValueCodec<V, In>
function validated<Stored, In extends Stored, V>(
  codec: Storing<Stored>,
  schema: StandardSchema<In, V>,
  options?: SchemaOptions,
): ValueCodec<V, In>
function validated(codec: Storing<unknown>, schema: StandardSchema, options?: SchemaOptions): ValueCodec<unknown> {
  checkCodec(codec)
  const standard = (schema as Partial<typeof schema> | null | undefined)?.['~standard']
  if (typeof standard?.validate !== 'function') {
    throw new InvalidArgumentError('a schema must implement Standard Schema, as those of Zod, Valibot and ArkType do')
  }
  const parse = (value: unknown): unknown => andThen(standard.validate(value), outputOf)
  const decode = (bytes: Uint8Array): unknown => andThen(codec.decode(bytes), parse)
  if (!storesOutput(options)) return { decode, encode: value => codec.encode(value), checksWrites: true }
  const encode = (value: unknown): string | Uint8Array => {
    const output = synchronous(parse(value))
    const encoded = encodeOutput(codec, output)
    checkReadBack(output, () => synchronous(decode(encodedBytes(encoded))))
    return encoded
  }
  return { decode, encode }
}

function encodeOutput(codec: Storing<unknown>, output: unknown): string | Uint8Array {
  try {
    return codec.encode(output)
  } catch (cause) {
    if (!(cause instanceof TypeError)) throw cause
    throw new TypeError(`${cause.message}. If the schema produces this value, give the codec { store: 'input' }`, {
      cause,
    })
  }
}

const encodedBytes = (encoded: string | Uint8Array): Uint8Array =>
  typeof encoded === 'string' ? utf8(encoded) : encoded

function outputOf(result: SchemaResult<unknown>): unknown {
  if (result.issues) throw new SchemaError(result.issues)
  return result.value
}

/** @throws InvalidArgumentError */
function storesOutput(options: unknown): boolean {
  // `schemas.map(codecs.json)` passes an index.
  if (options === undefined || typeof options === 'number') return true
  if (isPlainObject(options)) {
    const { store = 'output', ...others } = options
    if ((store === 'input' || store === 'output') && Object.values(others).every(other => other === undefined))
      return store === 'output'
  }
  throw new InvalidArgumentError("the options of a schema must be { store: 'output' } or { store: 'input' }")
}

/** `txn.put` returns at once, so it cannot wait for the bytes that it is to write. */
function synchronous(result: unknown): unknown {
  if (!isPromise(result)) return result
  result.then(undefined, () => undefined)
  throw new TypeError(
    "storing the output needs a synchronous schema and codec: run asynchronous checks before the write, or pass { store: 'input' }",
  )
}

const advice = "Transform the value before the write, or give the codec { store: 'input' }"

/** @throws SchemaError */
function checkReadBack(output: unknown, read: () => unknown): void {
  let path: PropertyKey[] | undefined
  try {
    path = differenceOf(output, read())
  } catch (error) {
    if (!(error instanceof SchemaError)) throw error
    throw new SchemaError(
      error.issues.map(issue => ({
        ...issue,
        message: `the schema would reject its stored output: ${issue.message}. ${advice}`,
      })),
    )
  }
  if (path !== undefined) throw new SchemaError([{ path, message: `it would read back as another value. ${advice}` }])
}

/** The built-in codecs for `withValues`. All of them store UTF-8 text, which `karst kv` and other languages can read. */
export const codecs = {
  /** A string. */
  text,
  /** An integer from -(2^53 - 1) to 2^53 - 1, in decimal digits. */
  integer,
  /** A bigint of up to 100 decimal digits. It reads what `integer` has written. */
  bigInteger,
  /** JSON. `json<T>()` trusts the stored values to be of type `T`. `json(schema)` validates each write and read. */
  json,
  /** Adds a Standard Schema validator to any codec. */
  validated,
} as const
