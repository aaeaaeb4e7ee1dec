import { InvalidArgumentError } from '../errors.js'
import { wantsExplanation, type Explained } from '../explain.js'
import { decodeField, type Decode } from '../typed/typed-values.js'

export interface CommitTsOption {
  /** Return the result together with a commit timestamp. */
  readonly withCommitTs: true
}

export interface SnapshotReadOption {
  /**
   * A snapshot read: a serializable commit does not check it, so other transactions may change what it has read. A write of such a key
   * still conflicts with their changes. It makes no difference at other isolation levels. Default false.
   */
  readonly snapshot?: boolean
}

/** A value and the commit timestamp of the transaction that wrote it. */
export interface Versioned<V> {
  readonly value: V | undefined
  /** undefined if the key does not exist, or if the value is a write of the reading transaction. */
  readonly commitTs: bigint | undefined
}

/** The result of `transact` with `withCommitTs`. */
export interface Committed<T> {
  /** What the body returned. */
  readonly value: T
  /** What `commit` returned. 0 if the body rolled back. */
  readonly commitTs: bigint
}

/** What a get returns besides the value. */
export interface Extras {
  readonly isExplained: boolean
  readonly withCommitTs: boolean
}
export const valueOnly: Extras = { isExplained: false, withCommitTs: false }

export interface Found extends Explained<Uint8Array | undefined> {
  readonly commitTs?: bigint | undefined
}

/** @throws InvalidArgumentError */
export function wantsCommitTs(options: object | undefined): boolean {
  const wanted = (options as { readonly withCommitTs?: unknown } | undefined)?.withCommitTs ?? false
  if (typeof wanted !== 'boolean') throw new InvalidArgumentError('withCommitTs must be true or false')
  return wanted
}

/** @throws InvalidArgumentError */
export function isSnapshotRead(options: object | undefined): boolean {
  const { snapshot = false } = (options ?? {}) as { readonly snapshot?: unknown }
  if (typeof snapshot !== 'boolean') throw new InvalidArgumentError('the option snapshot must be true or false')
  return snapshot
}

/** @throws InvalidArgumentError */
export function extrasOf(options: object | undefined): Extras {
  const isExplained = wantsExplanation(options)
  const withCommitTs = wantsCommitTs(options)
  return isExplained || withCommitTs ? { isExplained, withCommitTs } : valueOnly
}

/** The result of a public `get`. */
export function resultOf(found: Found, extras: Extras, decode: Decode | undefined): unknown {
  const { value, waterfall, commitTs } = found
  if (extras === valueOnly) return decode === undefined ? value : decode(value)
  const result = { value, ...(extras.isExplained && { waterfall }), ...(extras.withCommitTs && { commitTs }) }
  return decode === undefined ? result : decodeField(result, decode)
}
