/**
 * Keys that carry the codec of their values.
 *
 * Such a key is still a Uint8Array, so every call that takes a key takes it. The codec is a hidden property of the key, and of the
 * bounds of a range. That lets one transaction use many families of keys without a wrapper object for each, and costs a call with
 * a plain key one property lookup.
 */
import { InvalidArgumentError, InvalidValueError } from '../errors.js'
import { isPromise, SchemaError, type ValueCodec } from './value-codecs.js'

/** A registered symbol, so that keys which were defined with `karst-client` also work with the client of `karst/sim`. */
const family: unique symbol = Symbol.for('karst.valueFamily')

/** A key of a family that was defined with `withValues`. Reads of it return a `V`, and writes take an `In`. */
export type ValueKey<K extends Uint8Array, V, In = V> = K & { readonly [family]: { readonly codec: ValueCodec<V, In> } }

/** Excludes the keys that have a codec. */
export type Plain<K> = K extends string ? K : K & { readonly [family]?: undefined }

/** What a read of the key `K` returns, if the key exists. */
export type ValueOf<K> = K extends { readonly [family]: { readonly codec: ValueCodec<infer V, never> } }
  ? V
  : Uint8Array

/** A range with at least one bound that has a codec. It never extends beyond the family of that bound. */
export type ValueRange<K extends Uint8Array, V, In = V> =
  | { readonly start: ValueKey<K, V, In>; readonly end?: Uint8Array; readonly prefix?: undefined }
  | { readonly start?: Uint8Array; readonly end: ValueKey<K, V, In>; readonly prefix?: undefined }
  | { readonly prefix: ValueKey<K, V, In>; readonly start?: undefined; readonly end?: undefined }

/** `In`, without letting a value widen the type that its key requires. */
export type Input<In> = [In][In extends unknown ? 0 : never]

/**
 * `any` if `V` is, and otherwise `unknown`. The compiler compares a program's wrapper of a method with each overload, after it has replaced
 * the type parameters by `any`. An intersection with this type then accepts the wrapper's plain result.
 */
export type Erased<V> = 0 extends 1 & V ? V : unknown

/** `Keys`, or `never` if none of them has a codec. The result of such a `batchGet` is an array, and not a tuple. */
export type SomeTyped<Keys extends readonly unknown[]> = Keys &
  ([Keys[number]] extends [Plain<string | Uint8Array>] ? never : unknown)

/** What `batchGet` returns for these keys. */
export type ValuesOf<Keys extends readonly unknown[]> = { -readonly [at in keyof Keys]: ValueOf<Keys[at]> | undefined }

/** A row of a scan over keys with a codec. Its key has the codec too. */
export interface ValueRow<K, V> {
  readonly key: K
  readonly value: V
}

/** The keys in [start, end), whose values share a codec. */
export class ValueFamily {
  constructor(
    readonly codec: ValueCodec<unknown>,
    readonly start: Uint8Array,
    readonly end: Uint8Array,
  ) {}

  /** Attaches the codec to `key`, which must not be shared with a caller that expects plain bytes. */
  attach<K extends Uint8Array>(key: K): K {
    return Object.defineProperty(key, family, { value: this })
  }

  /** @throws InvalidValueError */
  encode(key: Uint8Array, value: unknown): string | Uint8Array {
    try {
      return this.codec.encode(value)
    } catch (error) {
      throw invalidValue(key, 'write', error)
    }
  }

  /** @returns the value, or a promise of it if the codec is asynchronous. @throws InvalidValueError */
  decode(key: Uint8Array, bytes: Uint8Array | undefined, during: 'read' | 'write' = 'read'): unknown {
    if (bytes === undefined) return undefined
    const fail = (error: unknown): never => {
      throw invalidValue(key, during, error)
    }
    try {
      const value = this.codec.decode(bytes)
      return isPromise(value) ? value.then(undefined, fail) : value
    } catch (error) {
      return fail(error)
    }
  }
}

function invalidValue(key: Uint8Array, during: 'read' | 'write', error: unknown): InvalidValueError {
  const reason = error instanceof Error ? error.message : String(error)
  return error instanceof SchemaError
    ? new InvalidValueError(Uint8Array.from(key), during, reason, error.issues)
    : new InvalidValueError(Uint8Array.from(key), during, reason, [], { cause: error })
}

/** @returns undefined for a plain key, and for anything that is not a key */
export const familyOf = (key: unknown): ValueFamily | undefined =>
  typeof key === 'object' ? (key as { readonly [family]?: ValueFamily } | null)?.[family] : undefined

/** The family of a range or of a watch's options. @throws InvalidArgumentError if its bounds belong to two families */
export function familyOfRange(range: {
  readonly key?: unknown
  readonly prefix?: unknown
  readonly start?: unknown
  readonly end?: unknown
}): ValueFamily | undefined {
  const first = familyOf(range.key ?? range.prefix ?? range.start)
  const last = familyOf(range.end)
  if (first !== undefined && last !== undefined && first !== last) {
    throw new InvalidArgumentError('the start and the end of a range have different codecs: take both from one family')
  }
  return first ?? last
}
