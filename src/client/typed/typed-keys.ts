import { concatBytes, equalBytes } from '../../common/encoding/bytes.js'
import type { RawKey, TxnKey } from '../arguments.js'
import { InvalidArgumentError } from '../errors.js'
import { limitArguments } from '../surplus-arguments.js'
import { text, type KeyElement } from './key-elements.js'
import type { KeyCursor } from '../tuple-encoding.js'
import { checkCodec, type ValueCodec } from '../values/value-codecs.js'
import { ValueFamily, type ValueKey } from '../values/value-keys.js'

type Elements<T extends readonly unknown[]> = { readonly [at in keyof T]: KeyElement<T[at]> }
/** A prefix of the tuple `T`, possibly empty. */
type Head<T extends readonly unknown[]> = T extends readonly [infer First, ...infer Rest]
  ? readonly [] | readonly [First, ...Head<Rest>]
  : readonly []

/** The suffix that turns a key prefix into the end of its range: it sorts after every encoded element. */
const afterAll = Uint8Array.of(0xff)

/**
 * A family of keys with a common name and the same element types:
 *
 *   const seats = txnKeys('seat', text, integer)
 *   txn.put(seats.key('A', 12), 'me')
 *   for await (const { key, value } of txn.scan(seats.range('A'))) seats.parse(key)   // ['A', 12]
 */
export class TypedKeys<K extends Uint8Array, T extends readonly unknown[]> {
  readonly #name: string
  readonly #prefix: Uint8Array
  readonly #elements: readonly KeyElement<unknown>[]
  #family: ValueFamily | undefined

  constructor(name: string, elements: Elements<T>) {
    this.#name = name
    this.#elements = elements as unknown as readonly KeyElement<unknown>[]
    const prefix: number[] = []
    text.encode(name, prefix)
    this.#prefix = Uint8Array.from(prefix)
  }

  /**
   * Returns the same keys with a codec for their values. Writes of those keys take typed values, and gets, scans and watches return them:
   *
   *   const users = txnKeys('user', integer).withValues(codecs.json<User>())
   *   const user = await txn.get(users.key(7))   // User | undefined
   */
  withValues<V, In = V>(codec: ValueCodec<V, In>): TypedKeys<ValueKey<K extends RawKey ? RawKey : TxnKey, V, In>, T> {
    checkCodec(codec)
    const keys = new TypedKeys<never, T>(this.#name, this.#elements as unknown as Elements<T>)
    keys.#family = new ValueFamily(codec as ValueCodec<unknown>, this.#prefix, concatBytes(this.#prefix, afterAll))
    return keys
  }

  /** Encodes a key. @throws InvalidArgumentError */
  key(...values: T): K {
    if (values.length !== this.#elements.length) {
      throw new InvalidArgumentError(
        `a key of ${this.#name} has ${this.#elements.length} elements, not ${values.length}`,
      )
    }
    return this.#typed(this.#encode(values))
  }

  /** The range of all keys that begin with these elements. Without arguments, the whole family. */
  range(...head: Head<T>): { readonly start: K; readonly end: K } {
    if (head.length > this.#elements.length) {
      throw new InvalidArgumentError(`a key of ${this.#name} has ${this.#elements.length} elements, not ${head.length}`)
    }
    const start = this.#encode(head)
    return { start: this.#typed(start), end: this.#typed(concatBytes(start, afterAll)) }
  }

  #typed(key: Uint8Array): K {
    return (this.#family?.attach(key) ?? key) as K
  }

  #encode(values: readonly unknown[]): Uint8Array {
    const into: number[] = []
    values.forEach((value, at) => {
      this.#elements[at]!.encode(value, into)
    })
    return concatBytes(this.#prefix, Uint8Array.from(into))
  }

  /** Decodes a key into its elements. @throws InvalidArgumentError if it is not a key of this family */
  parse(key: Uint8Array): T {
    const from: KeyCursor = { bytes: key, at: this.#prefix.length }
    if (!equalBytes(key.subarray(0, from.at), this.#prefix))
      throw new InvalidArgumentError(`this is not a key of ${this.#name}`)
    const values = this.#elements.map((element, at) => {
      const value = element.decode(from)
      if (value === undefined)
        throw new InvalidArgumentError(`element ${at + 1} of this key of ${this.#name} is not ${element.noun}`)
      return value
    })
    if (from.at !== key.length)
      throw new InvalidArgumentError(`this key of ${this.#name} has more than ${this.#elements.length} elements`)
    return values as unknown as T
  }
}

limitArguments(TypedKeys, 'throws', { withValues: [1, 'pass a schema and its options to codecs.json'] })

/** Defines typed keys for `client.raw`. The compiler rejects them in transactions. */
export function rawKeys<T extends readonly unknown[]>(name: string, ...elements: Elements<T>): TypedKeys<RawKey, T> {
  return new TypedKeys(name, elements)
}
/** Defines typed keys for transactions and snapshots. The compiler rejects them in `client.raw`. */
export function txnKeys<T extends readonly unknown[]>(name: string, ...elements: Elements<T>): TypedKeys<TxnKey, T> {
  return new TypedKeys(name, elements)
}
