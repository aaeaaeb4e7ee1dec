import { nearestName } from '../common/did-you-mean.js'
import type { ByteSlab } from '../common/encoding/byte-slab.js'
import { compareBytes, copyBytes, equalBytes, prefixEnd, utf8 } from '../common/encoding/bytes.js'
import type { Labels } from '../meta/labels.js'
import { limits } from '../common/flow/limits.js'
import { encodedLength } from '../common/encoding/memcomparable.js'
import { PackedKeys, keyHeaderBytes, writeKeyLength } from '../common/encoding/packed-keys.js'
import { keyspaceBounds, wireKey, wireKeyOfText, wirePrefixBytes, writeWirePrefix } from '../rawkv/codec.js'
import { boundBytesMax, ttlSecondsMax } from '../rawkv/limits.js'
import { InvalidArgumentError, LimitExceededError } from './errors.js'
import { familyOfRange, type Plain } from './values/value-keys.js'

/** A key or a value. A string is encoded as UTF-8. */
export type Bytes = string | Uint8Array

/** Marks a typed key as raw or transactional, so that the compiler rejects it in the other API. It has no effect at run time. */
declare const owner: unique symbol
export type RawKey = Uint8Array & { readonly [owner]: 'raw' }
export type TxnKey = Uint8Array & { readonly [owner]: 'txn' }
/** A string, bytes, or a typed key from `rawKeys`. */
export type RawKeyInput = string | (Uint8Array & { readonly [owner]?: 'raw' })
export type TxnKeyInput = string | (Uint8Array & { readonly [owner]?: 'txn' })
/**
 * A key that both APIs take. An overload with it keeps a method callable on a union such as `RawClient | Snapshot`.
 *
 * The overloads for typed values stand between plain ones: an argument of the type `any` selects the first overload, and `bind` and
 * `Parameters` see only the last. scripts/package/consumer/released-types.mts checks all three.
 */
export type UntypedKey = Plain<string | (Uint8Array & { readonly [owner]?: never })>

/** The range [start, end), or all keys with a prefix. A missing or empty bound leaves that side unbounded. */
export type KeyRangeInput<K extends Bytes = Bytes> =
  | { readonly start?: K; readonly end?: K; readonly prefix?: undefined }
  | { readonly prefix: K; readonly start?: undefined; readonly end?: undefined }

/** The longest delay that a timer accepts, about 24 days. A longer one would fire at once. */
export const timeoutMsMax = 2 ** 31 - 1

/** Names a value's type for an error message: `an ArrayBuffer`, `a number`, `null`. */
function describe(input: unknown): string {
  if (input === null || input === undefined) return String(input)
  const name =
    typeof input === 'object' ? Object.prototype.toString.call(input).slice('[object '.length, -1) : typeof input
  return `${/^[AEIOUaeiou]/.test(name) ? 'an' : 'a'} ${name}`
}

/** Accepts Buffers, and Uint8Arrays from another realm, but no other typed arrays. */
const isByteArray = (input: unknown): input is Uint8Array =>
  input instanceof Uint8Array ||
  (ArrayBuffer.isView(input) && Object.prototype.toString.call(input) === '[object Uint8Array]')

function checkText(text: string, what: string): void {
  // TextEncoder writes U+FFFD for a lone surrogate, so two different strings would become the same key.
  if (!text.isWellFormed())
    throw new InvalidArgumentError(`${what} contains half of a surrogate pair, which UTF-8 cannot encode`)
}

/**
 * @returns owned bytes, because a request may be encoded or re-encoded long after the call has returned
 * @throws InvalidArgumentError if the input is neither a string nor bytes
 */
export function toBytes(input: Bytes, what: string, slab?: ByteSlab): Uint8Array {
  if (typeof input === 'string') {
    checkText(input, what)
    return utf8(input)
  }
  if (!isByteArray(input)) throw notBytes(input, what)
  return slab?.copy(input) ?? copyBytes(input)
}

function notBytes(input: unknown, what: string): InvalidArgumentError {
  const hint = ArrayBuffer.isView(input)
    ? ': wrap its buffer, byteOffset and byteLength in a Uint8Array'
    : Object.prototype.toString.call(input).endsWith('ArrayBuffer]')
      ? ': wrap it in a Uint8Array'
      : ''
  return new InvalidArgumentError(`${what} must be a string or a Uint8Array, not ${describe(input)}${hint}`)
}

function checkKeyInput(input: Bytes, what: string): void {
  if (typeof input !== 'string' && !isByteArray(input)) throw notBytes(input, what)
  if (input.length === 0) throw new InvalidArgumentError('the empty key cannot be stored')
  // A string has at least one byte per character, so one that is too long is rejected without encoding it.
  if (input.length <= limits.keyBytesMax) return
  const start = input.slice(0, limits.keyBytesMax)
  throw new LimitExceededError(
    'keyBytesMax',
    input.length,
    limits.keyBytesMax,
    typeof start === 'string' ? utf8(start) : start,
  )
}

/** @throws InvalidArgumentError, LimitExceededError. The servers repeat these checks. */
export function toWireKey(keyspace: number, input: Bytes, what = 'a key'): Uint8Array {
  checkKeyInput(input, what)
  if (typeof input !== 'string') return wireKey(keyspace, input)
  checkText(input, what)
  const key = wireKeyOfText(keyspace, input)
  // Check the length first: a view of a short array moves its bytes off V8's heap, which costs more than everything else here.
  if (key.length > limits.keyBytesMax) checkKeyBytes(key.subarray(wirePrefixBytes), limits.keyBytesMax)
  return key
}

/** Writes all keys directly into one buffer. @throws like `toWireKey` */
export function toWireKeys(keyspace: number, inputs: readonly Bytes[]): PackedKeys {
  let size = 0
  for (const input of inputs) {
    checkKeyInput(input, 'a key')
    size += keyHeaderBytes + wirePrefixBytes + input.length
  }
  const bytes = new Uint8Array(size)
  let at = 0
  for (const input of inputs) {
    writeKeyLength(bytes, at, wirePrefixBytes + input.length)
    at = writeWirePrefix(bytes, at + keyHeaderBytes, keyspace)
    if (typeof input !== 'string') bytes.set(input, at)
    // Non-ASCII text needs more bytes than were allocated, so it takes the slow path.
    else if (!writeAscii(bytes, at, input)) return PackedKeys.of(inputs.map(one => toWireKey(keyspace, one)))
    at += input.length
  }
  return new PackedKeys(bytes, inputs.length)
}

function writeAscii(target: Uint8Array, at: number, text: string): boolean {
  for (let i = 0; i < text.length; i++) {
    const code = text.charCodeAt(i)
    if (code > 0x7f) return false
    target[at + i] = code
  }
  return true
}

function checkKeyBytes(key: Uint8Array, max: number): void {
  if (key.length > max) throw new LimitExceededError('keyBytesMax', key.length, limits.keyBytesMax, key)
}

const rangeFields = ['start', 'end', 'prefix']

/** Rejects a malformed range or an unknown field, because a misspelt bound would be read as "unbounded". */
export function checkRangeShape(range: KeyRangeInput, fields: readonly string[] = rangeFields): void {
  if (Object.prototype.toString.call(range) !== '[object Object]')
    throw new InvalidArgumentError(`a range must be { start, end } or { prefix }, not ${describe(range)}`)
  for (const field in range) {
    if (fields.includes(field) || Reflect.get(range, field) === undefined || field in Object.prototype) continue
    const meant = nearestName(field.slice(0, 64), fields)
    const advice = meant === undefined ? 'use start and end, or prefix' : `did you mean "${meant}"?`
    throw new InvalidArgumentError(`a range has no field ${field.slice(0, 64)}: ${advice}`)
  }
  if (range.prefix !== undefined && ((range.start ?? range.end) as unknown) !== undefined) {
    throw new InvalidArgumentError('a range must have either a prefix or start and end')
  }
}

/** @returns both bounds as wire keys */
export function toWireRange(keyspace: number, range: KeyRangeInput): { start: Uint8Array; end: Uint8Array } {
  checkRangeShape(range)
  const whole = keyspaceBounds(keyspace)
  const bound = (input: Bytes, what: string, bytesMax: number): Uint8Array => {
    const bytes = toBytes(input, what)
    checkKeyBytes(bytes, bytesMax)
    return wireKey(keyspace, bytes)
  }
  if (range.prefix !== undefined) {
    const start = bound(range.prefix, 'a prefix', limits.keyBytesMax)
    return { start, end: equalBytes(start, whole.start) ? whole.end : prefixEndOf(start, whole.end) }
  }
  const start = range.start === undefined ? whole.start : bound(range.start, 'a start', boundBytesMax)
  const end = range.end === undefined ? whole.start : bound(range.end, 'an end', boundBytesMax)
  const bounds = { start, end: equalBytes(end, whole.start) ? whole.end : end }
  const family = familyOfRange(range)
  if (family === undefined) return bounds
  // The values of other keys have other codecs.
  const first = wireKey(keyspace, family.start)
  const last = wireKey(keyspace, family.end)
  const within = (key: Uint8Array): Uint8Array =>
    compareBytes(key, first) < 0 ? first.slice() : compareBytes(key, last) > 0 ? last.slice() : key
  return { start: within(bounds.start), end: within(bounds.end) }
}

/** The end of a prefix's range. A prefix of only 0xff bytes has no successor, so its range ends with the keyspace. */
function prefixEndOf(start: Uint8Array, wholeEnd: Uint8Array): Uint8Array {
  const userKey = start.subarray(wirePrefixBytes)
  return userKey.every(byte => byte === 0xff) ? wholeEnd : prefixEnd(start)
}

/** Requires a real array, because a string also has a length and elements. */
export function checkList(list: readonly unknown[], what: string): void {
  if (!Array.isArray(list)) throw new InvalidArgumentError(`${what} must be an array, not ${describe(list)}`)
  // `map` would skip the holes of a sparse array.
  if (list.includes(undefined)) throw new InvalidArgumentError(`${what} contain undefined or a hole: remove it`)
}

export function checkTtl(ttlSeconds: number): void {
  if (!Number.isInteger(ttlSeconds) || ttlSeconds < 0) {
    throw new InvalidArgumentError('a TTL must be a whole number of seconds, or 0 for no expiry')
  }
  if (ttlSeconds > ttlSecondsMax) throw new LimitExceededError('ttlSecondsMax', ttlSeconds, ttlSecondsMax)
}

/** Validates a timeout and rounds it up to whole milliseconds. */
export function toTimeoutMs(timeoutMs: number, name = 'timeoutMs'): number {
  if (typeof timeoutMs !== 'number' || !(timeoutMs > 0 && timeoutMs <= timeoutMsMax)) {
    throw new InvalidArgumentError(`${name} must be a number of milliseconds above 0, up to ${timeoutMsMax}`)
  }
  return Math.ceil(timeoutMs)
}

/** A store delays `low` writes at half the load at which it delays other writes. Under overload it admits `high` ones first. */
export type Priority = 'low' | 'normal' | 'high'

/** @throws InvalidArgumentError */
export function checkPriority(priority: unknown): void {
  if (priority === undefined || priority === 'low' || priority === 'normal' || priority === 'high') return
  throw new InvalidArgumentError('priority must be low, normal or high')
}

/**
 * The replica that serves transactional reads. All choices return the same data. `follower` tries a replica other than the leader
 * first. `nearest` tries the replica whose store shares the most labels with the client. Raw reads always go to the leader.
 */
export type ReadFrom = 'leader' | 'follower' | 'nearest'
const readFroms: readonly unknown[] = [undefined, 'leader', 'follower', 'nearest'] satisfies readonly (
  | ReadFrom
  | undefined
)[]

/** @param labels  the client's location */
export function toReadFrom(readFrom: ReadFrom | undefined, labels: Labels): ReadFrom | undefined {
  if (!readFroms.includes(readFrom)) {
    throw new InvalidArgumentError(`readFrom must be leader, follower or nearest, not ${describe(readFrom)}`)
  }
  if (readFrom === 'nearest' && Object.keys(labels).length === 0) {
    throw new InvalidArgumentError(
      "readFrom nearest needs the client's labels: pass labels such as { zone: 'dc1' } to connect()",
    )
  }
  return readFrom
}

/** Validates the labels and returns a copy. */
export function toLabels(labels: Labels): Labels {
  const isObject = typeof labels === 'object' && (labels as unknown) !== null && !Array.isArray(labels)
  if (isObject && Object.values(labels).every(value => typeof value === 'string' && value !== '')) return { ...labels }
  throw new InvalidArgumentError(
    `labels must be an object of non-empty strings, such as { zone: 'dc1' }, not ${describe(labels)}`,
  )
}

/** @throws InvalidArgumentError unless the option is a boolean or absent */
export function checkBoolean(name: string, value: unknown): void {
  if (value === undefined || typeof value === 'boolean') return
  throw new InvalidArgumentError(`the option ${name} must be true or false, not ${describe(value)}`)
}

export function checkSignal(signal: AbortSignal | undefined): void {
  if (
    signal === undefined ||
    (typeof signal === 'object' && typeof (signal as AbortSignal | null)?.addEventListener === 'function')
  )
    return
  throw new InvalidArgumentError(`signal must be an AbortSignal, not ${describe(signal)}`)
}

/** Rejects options that are not an object, which would otherwise be silently ignored. */
export function checkOptions(options: object | undefined): void {
  if (options === undefined || (typeof options === 'object' && (options as object | null) !== null)) return
  throw new InvalidArgumentError(`options must be an object, not ${describe(options)}`)
}

/** The overhead of a raw write's record (rawkv/records.ts). test/client/limits.test.ts checks it against a store. */
const rawRecordBytes = { put: 13, putWithTtl: 16, compareAndSwap: 21 } as const

/** Applies the store's limit on a raft entry to one raw write, so that a batch fails before any of it is sent. */
export function checkEntry(key: Uint8Array, valueBytes: number, kind: keyof typeof rawRecordBytes): void {
  const bytes = rawRecordBytes[kind] + encodedLength(key.length) + valueBytes
  if (bytes <= limits.entryBytesMax) return
  throw new LimitExceededError('entryBytesMax', bytes, limits.entryBytesMax, key.subarray(wirePrefixBytes))
}

/** The smallest key that is greater than `key`. */
export function nextKey(key: Uint8Array): Uint8Array {
  const next = new Uint8Array(key.length + 1)
  next.set(key)
  return next
}
