import { ByteSlab } from '../common/encoding/byte-slab.js'
import { compareBytes, equalBytes } from '../common/encoding/bytes.js'
import { engineKeyOf, sharedKeyspace } from '../rawkv/codec.js'
import type { RawPair, RpcName } from '../wire/messages.js'
import {
  checkEntry,
  checkList,
  checkOptions,
  checkSignal,
  checkTtl,
  toBytes,
  toTimeoutMs,
  toWireKey,
  toWireKeys,
  toWireRange,
  type Bytes,
  type KeyRangeInput,
  type RawKey,
  type RawKeyInput,
  type UntypedKey,
} from './arguments.js'
import { getBatch } from './batch-get.js'
import { Batch } from './batch.js'
import { inCaller, rejection, withCallerStack } from './caller-stack.js'
import { toDeleteRange, type DeleteRangeInput } from './delete-bounds.js'
import { InvalidArgumentError, PartialWriteError, TimeoutError } from './errors.js'
import { explaining, wantsExplanation, type Explained, type ExplainOption } from './explain.js'
import { RawScan, outcomeError, ownValue, upper } from './raw-scan.js'
import { withTimeLeft, type Build, type CallKind, type CallSettings, type Outcome } from './routing/region-call.js'
import type { Router } from './routing/router.js'
import { hasSurplus, limitArguments } from './surplus-arguments.js'
import { withBytes } from './flow/store-window.js'
import { batchDecoderOf, decodeField, decoderOf, encodesAs, encodeValue, noValue } from './typed/typed-values.js'
import {
  familyOf,
  familyOfRange,
  type Erased,
  type Input,
  type Plain,
  type SomeTyped,
  type ValueKey,
  type ValueRange,
  type ValueRow,
  type ValuesOf,
} from './values/value-keys.js'
import { optionNames, Warnings, writeOptionNames, type FieldsOf, type OptionNames } from './warnings.js'

export interface ReadOptions {
  /** The time limit for the whole operation, including region lookups and retries. Default: the client's timeout. */
  readonly timeoutMs?: number
  readonly signal?: AbortSignal
}

export interface WriteOptions extends ReadOptions {
  /**
   * Retry a put or delete whose outcome is unknown, as TiKV's clients do. UndeterminedError becomes rarer, but the retry may overwrite
   * what another client wrote in between. Default false.
   */
  readonly retryUndetermined?: boolean
}

export interface PutOptions extends WriteOptions {
  /** The time to live in whole seconds. Default 0: no expiry. */
  readonly ttlSeconds?: number
}

export interface CasOptions extends ReadOptions {
  readonly ttlSeconds?: number
}

export interface ScanOptions extends ReadOptions {
  /** The maximum number of rows. Default: all. */
  readonly limit?: number
  /** Return keys with empty values. */
  readonly keysOnly?: boolean
  /** The number of rows to fetch per request. Default 1024. */
  readonly pageRows?: number
}

export interface Swap<V = Uint8Array> {
  readonly swapped: boolean
  /** The value before the operation, whether or not it was swapped. undefined if the key did not exist. */
  readonly previous: V | undefined
}

export type PutPair =
  | readonly [key: Plain<RawKeyInput>, value: Bytes]
  | { readonly key: Plain<RawKeyInput>; readonly value: Bytes; readonly ttlSeconds?: number }

/** A pair whose key has a codec. */
export type ValuePair<In> =
  | readonly [key: ValueKey<RawKey, unknown, In>, value: Input<In>]
  | { readonly key: ValueKey<RawKey, unknown, In>; readonly value: Input<In>; readonly ttlSeconds?: number }

type ValueScan<V, In, Value = V> = RawScan<ValueRow<ValueKey<RawKey, V, In> & Erased<V>, Value>>
type WithValues = ScanOptions & { readonly keysOnly?: false }

export const readFields: FieldsOf<ReadOptions> = { timeoutMs: true, signal: true }
const writeFields: FieldsOf<WriteOptions> = { ...readFields, retryUndetermined: true }
const names = {
  get: optionNames<ReadOptions & ExplainOption>('raw.get', { ...readFields, explain: true }),
  put: writeOptionNames<PutOptions & ExplainOption>('raw.put', { ...writeFields, ttlSeconds: true, explain: true }),
  delete: writeOptionNames<WriteOptions>('raw.delete', writeFields),
  getTtl: optionNames<ReadOptions>('raw.getTtl', readFields),
  compareAndSwap: writeOptionNames<CasOptions>('raw.compareAndSwap', { ...readFields, ttlSeconds: true }),
  putIfAbsent: writeOptionNames<CasOptions>('raw.putIfAbsent', { ...readFields, ttlSeconds: true }),
  compareAndDelete: writeOptionNames<ReadOptions>('raw.compareAndDelete', readFields),
  batchGet: optionNames<ReadOptions>('raw.batchGet', readFields),
  batchPut: writeOptionNames<PutOptions>('raw.batchPut', { ...writeFields, ttlSeconds: true }),
  pair: optionNames<Exclude<PutPair, readonly unknown[]>>('a pair of raw.batchPut', {
    key: true,
    value: true,
    ttlSeconds: true,
  }),
  batchDelete: writeOptionNames<WriteOptions>('raw.batchDelete', writeFields),
  scan: optionNames<ScanOptions>('a raw scan', { ...readFields, limit: true, keysOnly: true, pageRows: true }),
  deleteRange: writeOptionNames<WriteOptions>('raw.deleteRange', writeFields),
} as const

const defaultPageRows = 1024
/** Holds the copies of values in flight. Allocating a buffer for each would cost more than encoding the request. */
const putSlab = new ByteSlab()

/**
 * The key-value API without transactions. Each single-key operation is linearizable. Batches and scans are not atomic across regions.
 *
 * Arguments are strings or bytes. Results are bytes that the caller may keep and modify, but they may share an ArrayBuffer with the
 * rest of their message. A value from `get` keeps at most 128 KiB of it alive; one from `batchGet` or `scan` keeps the whole response,
 * up to several MiB. If you keep a few values out of many, copy them with `Uint8Array.from(value)`.
 *
 * Methods reject only with KarstError:
 * - InvalidArgument, LimitExceeded: nothing was sent.
 * - InvalidValue: a codec rejected a value, and nothing was written.
 * - Timeout, Aborted, PdUnavailable, Closed: nothing was written.
 * - PartialWrite: a batch or range was written in some regions only.
 * - Undetermined: the write may have been applied.
 */
export class RawClient {
  readonly #router: Router
  readonly #keyspace: number
  readonly #timeoutMs: number
  readonly #plain: { readonly [kind in CallKind]: CallSettings }
  readonly #warnings: Warnings

  constructor(router: Router, keyspace: number, timeoutMs: number, warnings = new Warnings()) {
    this.#warnings = warnings
    this.#router = router
    this.#keyspace = keyspace
    this.#timeoutMs = timeoutMs
    const plain = (kind: CallKind): CallSettings => ({ kind, timeoutMs, signal: undefined })
    this.#plain = { read: plain('read'), write: plain('write'), idempotentWrite: plain('idempotentWrite') }
  }

  /** @internal The same connection, for the raw keys of API V1. `karst kv` uses it. */
  static overSharedSpace(raw: RawClient): RawClient {
    return new RawClient(raw.#router, sharedKeyspace, raw.#timeoutMs, raw.#warnings)
  }

  /** @returns undefined if the key does not exist or has expired */
  get(key: Plain<RawKeyInput>, options: ReadOptions & ExplainOption): Promise<Explained<Uint8Array | undefined>>
  get(key: UntypedKey, options?: ReadOptions): Promise<Uint8Array | undefined>
  get<V>(key: ValueKey<RawKey, V, never>, options: ReadOptions & ExplainOption): Promise<Explained<V | undefined>>
  get<V>(key: ValueKey<RawKey, V, never>, options?: ReadOptions): Promise<V | undefined>
  get(key: Plain<RawKeyInput>, options?: ReadOptions): Promise<Uint8Array | undefined>
  get(key: RawKeyInput, options?: ReadOptions): Promise<unknown> {
    const decode = decoderOf(key)
    if (decode === undefined) return this.#get(key, options)
    return inCaller(
      this.#get(key, options).then(found =>
        found === undefined || ArrayBuffer.isView(found) ? decode(found) : decodeField(found, decode),
      ),
    )
  }

  #get(key: RawKeyInput, options?: ReadOptions): Promise<Explained<Uint8Array | undefined> | Uint8Array | undefined> {
    return new Promise(resolve => {
      this.#warnings.checkOptions(names.get, options)
      const wire = toWireKey(this.#keyspace, key)
      const isExplained = wantsExplanation(options)
      this.#request(
        'RawGet',
        wire,
        context => ({ context: isExplained ? explaining(context) : context, key: wire }),
        this.#settings('read', options),
        outcome => {
          if (outcome.kind !== 'done') return resolve(rejection(outcomeError(outcome)))
          const value = ownValue(outcome.value.value)
          resolve(isExplained ? { value, waterfall: outcome.value.waterfall } : value)
        },
      )
    })
  }

  put(key: Plain<RawKeyInput>, value: Bytes, options: PutOptions & ExplainOption): Promise<Explained<undefined>>
  put(key: UntypedKey, value: Bytes, options?: PutOptions): Promise<void>
  put<In>(
    key: ValueKey<RawKey, unknown, In>,
    value: Input<In>,
    options: PutOptions & ExplainOption,
  ): Promise<Explained<undefined>>
  put<In>(key: ValueKey<RawKey, unknown, In>, value: Input<In>, options?: PutOptions): Promise<void>
  put(key: Plain<RawKeyInput>, value: Bytes, options?: PutOptions): Promise<void>
  put(key: RawKeyInput, value: unknown, options?: PutOptions): Promise<unknown> {
    return familyOf(key) === undefined
      ? this.#put(key, value as Bytes, options)
      : inCaller(this.#putValue(key, value, options))
  }

  async #putValue(key: RawKeyInput, value: unknown, options: PutOptions | undefined): Promise<unknown> {
    this.#warnings.checkOptions(names.put, options)
    checkOptions(options)
    const ownKey = toBytes(key, 'a key')
    const ownOptions = { ...options }
    const { bytes, checking } = encodeValue(key, value)!
    if (checking !== undefined) await checking
    return await this.#put(ownKey, bytes, ownOptions)
  }

  #put(key: RawKeyInput, value: Bytes, options: PutOptions | undefined): Promise<unknown> {
    return new Promise(resolve => {
      this.#warnings.checkOptions(names.put, options)
      const wire = toWireKey(this.#keyspace, key)
      const bytes = toBytes(value, 'a value', putSlab)
      checkOptions(options)
      const ttlSeconds = this.#checked(wire, bytes, options?.ttlSeconds)
      const isExplained = wantsExplanation(options)
      this.#request(
        'RawPut',
        wire,
        context => ({ context: isExplained ? explaining(context) : context, key: wire, value: bytes, ttlSeconds }),
        withBytes(this.#settings(writeKind(options), options), wire.length + bytes.length),
        outcome => {
          if (outcome.kind !== 'done') return resolve(rejection(outcomeError(outcome)))
          resolve(isExplained ? { value: undefined, waterfall: outcome.value.waterfall } : undefined)
        },
      )
    })
  }

  delete(key: RawKeyInput, options?: WriteOptions): Promise<void> {
    return new Promise(resolve => {
      this.#warnings.checkOptions(names.delete, options)
      const wire = toWireKey(this.#keyspace, key)
      this.#request(
        'RawDelete',
        wire,
        context => ({ context, key: wire }),
        this.#settings(writeKind(options), options),
        outcome => (outcome.kind === 'done' ? resolve() : resolve(rejection(outcomeError(outcome)))),
      )
    })
  }

  /** @returns the seconds left, 0 if the key does not expire, or undefined if it does not exist */
  getTtl(key: RawKeyInput, options?: ReadOptions): Promise<number | undefined> {
    return new Promise(resolve => {
      this.#warnings.checkOptions(names.getTtl, options)
      const wire = toWireKey(this.#keyspace, key)
      this.#request(
        'RawGetTtl',
        wire,
        context => ({ context, key: wire }),
        this.#settings('read', options),
        outcome =>
          outcome.kind === 'done' ? resolve(outcome.value.ttlSeconds) : resolve(rejection(outcomeError(outcome))),
      )
    })
  }

  /**
   * Writes `value` if the key's value equals `expected`. With `expected` undefined, writes it if the key does not exist. Never retried
   * after an unknown outcome.
   */
  compareAndSwap(
    key: Plain<RawKeyInput>,
    expected: Bytes | undefined,
    value: Bytes,
    options?: CasOptions,
  ): Promise<Swap>
  compareAndSwap<V, In>(
    key: ValueKey<RawKey, V, In>,
    expected: Input<In> | undefined,
    value: Input<In>,
    options?: CasOptions,
  ): Promise<Swap<V>>
  compareAndSwap(
    key: Plain<RawKeyInput>,
    expected: Bytes | undefined,
    value: Bytes,
    options?: CasOptions,
  ): Promise<Swap>
  compareAndSwap(key: RawKeyInput, expected: unknown, value: unknown, options?: CasOptions): Promise<Swap<unknown>> {
    return this.#swap(names.compareAndSwap, key, expected, value, options)
  }

  /** Writes `value` if the key does not exist. Otherwise `previous` has the existing value. */
  putIfAbsent(key: Plain<RawKeyInput>, value: Bytes, options?: CasOptions): Promise<Swap>
  putIfAbsent<V, In>(key: ValueKey<RawKey, V, In>, value: Input<In>, options?: CasOptions): Promise<Swap<V>>
  putIfAbsent(key: Plain<RawKeyInput>, value: Bytes, options?: CasOptions): Promise<Swap>
  putIfAbsent(key: RawKeyInput, value: unknown, options?: CasOptions): Promise<Swap<unknown>> {
    return this.#swap(names.putIfAbsent, key, undefined, value, options)
  }

  /** Deletes the key if its value equals `expected`. */
  compareAndDelete(key: Plain<RawKeyInput>, expected: Bytes, options?: ReadOptions): Promise<Swap>
  compareAndDelete<V, In>(key: ValueKey<RawKey, V, In>, expected: Input<In>, options?: ReadOptions): Promise<Swap<V>>
  compareAndDelete(key: Plain<RawKeyInput>, expected: Bytes, options?: ReadOptions): Promise<Swap>
  compareAndDelete(key: RawKeyInput, expected: unknown, options?: ReadOptions): Promise<Swap<unknown>> {
    return this.#swap(names.compareAndDelete, key, expected, noValue, options)
  }

  /** @returns the values in the order of `keys`, with undefined for each missing key */
  batchGet(keys: readonly UntypedKey[], options?: ReadOptions): Promise<(Uint8Array | undefined)[]>
  batchGet<const K extends readonly RawKeyInput[]>(keys: SomeTyped<K>, options?: ReadOptions): Promise<ValuesOf<K>>
  batchGet(keys: readonly Plain<RawKeyInput>[], options?: ReadOptions): Promise<(Uint8Array | undefined)[]>
  async batchGet(keys: readonly RawKeyInput[], options?: ReadOptions): Promise<unknown> {
    this.#warnings.checkOptions(names.batchGet, options)
    checkList(keys, 'keys')
    const decode = batchDecoderOf(keys)
    try {
      const values = await getBatch(this.#router, toWireKeys(this.#keyspace, keys), this.#settings('read', options))
      return decode === undefined ? values : await decode(values)
    } catch (error) {
      throw withCallerStack(error)
    }
  }

  /**
   * Writes many pairs. Only each single request is atomic: up to 1024 keys or 512 KiB in one region. If a key appears twice, the last
   * value wins.
   */
  batchPut<In>(pairs: readonly (PutPair | ValuePair<In>)[], options?: PutOptions): Promise<void>
  batchPut(pairs: readonly PutPair[], options?: PutOptions): Promise<void>
  async batchPut(pairs: readonly unknown[], options?: PutOptions): Promise<void> {
    this.#warnings.checkOptions(names.batchPut, options)
    checkList(pairs, 'pairs')
    checkOptions(options)
    const checks: Promise<unknown>[] = []
    const rows = lastOfEach(pairs.map(pair => this.#pair(pair as PutPair, options?.ttlSeconds, checks)))
    const settings = this.#settings(writeKind(options), options)
    if (checks.length > 0) await inCaller(Promise.all(checks))
    await inCaller(
      new Batch(
        this.#router,
        {
          name: 'RawBatchPut',
          keys: rows.map(row => row.key),
          valueBytes: index => rows[index]!.value.length,
          request: (context, part) => ({ context, pairs: part.map(index => rows[index]!) }),
          take: part => part.length,
        },
        settings,
      ).run(),
    )
  }

  /** Deletes many keys. Like `batchPut`, it is not atomic across requests. */
  async batchDelete(keys: readonly RawKeyInput[], options?: WriteOptions): Promise<void> {
    this.#warnings.checkOptions(names.batchDelete, options)
    checkList(keys, 'keys')
    const wireKeys = keys.map(key => toWireKey(this.#keyspace, key))
    await inCaller(
      new Batch(
        this.#router,
        {
          name: 'RawBatchDelete',
          keys: wireKeys,
          valueBytes: () => 0,
          request: (context, part) => ({ context, keys: part.map(index => wireKeys[index]!) }),
          take: part => part.length,
        },
        this.#settings(writeKind(options), options),
      ).run(),
    )
  }

  /** Scans in ascending key order: `for await (const { key, value } of raw.scan({ prefix: 'user/' }))`, or `.toArray()`. */
  scan(range?: KeyRangeInput<UntypedKey>, options?: ScanOptions): RawScan
  scan(range?: KeyRangeInput<Plain<RawKeyInput>>, options?: ScanOptions): RawScan
  scan<V, In>(range: ValueRange<RawKey, V, In>, options?: WithValues): ValueScan<V, In>
  scan<V, In>(range: ValueRange<RawKey, V, In>, options: ScanOptions): ValueScan<V, In, V | undefined>
  scan(range?: KeyRangeInput<Plain<RawKeyInput>>, options?: ScanOptions): RawScan
  scan(range: object = {}, options: ScanOptions = {}): RawScan<unknown> {
    return this.#scan(range, options, false)
  }

  /** Like `scan`, in descending key order. The range is still [start, end). */
  reverseScan(range?: KeyRangeInput<UntypedKey>, options?: ScanOptions): RawScan
  reverseScan(range?: KeyRangeInput<Plain<RawKeyInput>>, options?: ScanOptions): RawScan
  reverseScan<V, In>(range: ValueRange<RawKey, V, In>, options?: WithValues): ValueScan<V, In>
  reverseScan<V, In>(range: ValueRange<RawKey, V, In>, options: ScanOptions): ValueScan<V, In, V | undefined>
  reverseScan(range?: KeyRangeInput<Plain<RawKeyInput>>, options?: ScanOptions): RawScan
  reverseScan(range: object = {}, options: ScanOptions = {}): RawScan<unknown> {
    return this.#scan(range, options, true)
  }

  /**
   * Deletes [start, end) or a prefix, region by region. The timeout covers all regions. An empty or missing bound
   * is refused: `{ start, unbounded: true }` leaves a side open, and `{ all: true }` deletes all raw keys of the keyspace.
   */
  async deleteRange(range: DeleteRangeInput<RawKeyInput>, options?: WriteOptions): Promise<void> {
    this.#warnings.checkOptions(names.deleteRange, options)
    const { start: first, end } = toWireRange(this.#keyspace, toDeleteRange('raw.deleteRange', range))
    let start = first
    const whole = this.#settings(writeKind(options), options)
    const deadlineMs = this.#router.nowMs + whole.timeoutMs
    for (let regions = 0; compareBytes(start, end) < 0; regions++) {
      const from = start
      const timeoutMs = Math.ceil(deadlineMs - this.#router.nowMs)
      if (timeoutMs <= 0) {
        throw new PartialWriteError(regions, 1, 'regions', {
          cause: new TimeoutError(whole.timeoutMs, 'regions remain to be deleted'),
        })
      }
      const settings = regions === 0 ? whole : withTimeLeft(whole, timeoutMs)
      const outcome = await this.#router.call(
        'RawDeleteRange',
        { key: engineKeyOf(from), isBefore: false },
        context => ({ context, start: from, end }),
        settings,
      )
      if (outcome.kind === 'done') {
        start = upper(start, end, outcome.route.region.endKey)
        continue
      }
      const error = outcomeError(outcome)
      if (regions === 0 || error.isUndetermined) throw withCallerStack(error)
      throw new PartialWriteError(regions, 1, 'regions', { cause: error })
    }
  }

  /** @param value  `noValue` to delete */
  #swap(
    known: OptionNames,
    key: RawKeyInput,
    expected: unknown,
    value: unknown,
    options?: CasOptions,
  ): Promise<Swap<unknown>> {
    try {
      this.#warnings.checkOptions(known, options)
    } catch (error) {
      return Promise.reject(error as Error)
    }
    // `#cas` would delete the key.
    if (value === undefined && familyOf(key) === undefined) {
      return Promise.reject(
        new InvalidArgumentError(`${known.owner} needs a value: to delete a key, use compareAndDelete`),
      )
    }
    if (familyOf(key) !== undefined) return inCaller(this.#swapValue(key, expected, value, options))
    return this.#cas(key, expected as Bytes | undefined, value === noValue ? undefined : (value as Bytes), options)
  }

  /**
   * The store compares bytes, and the bytes of a value may differ from those that the codec would write for it, for example in the order
   * of JSON's fields. A swap that fails only for that reason is sent again with the stored bytes.
   */
  async #swapValue(key: RawKeyInput, expected: unknown, value: unknown, options?: CasOptions): Promise<Swap<unknown>> {
    const { timeoutMs } = this.#settings('write', options)
    const deadlineMs = this.#router.nowMs + timeoutMs
    const family = familyOf(key)!
    const decode = decoderOf(key)!
    const ownKey = toBytes(key, 'a key')
    const own = { ...options }
    const wanted = expected === undefined ? undefined : toBytes(family.encode(ownKey, expected), 'an encoded value')
    const after = encodeValue(key, value)
    if (after?.checking !== undefined) await after.checking
    // Decoded first, because a failure of the codec must mean that nothing was written.
    let previous = await decode(wanted)
    for (let before = wanted, leftMs = timeoutMs; leftMs > 0; leftMs = deadlineMs - this.#router.nowMs) {
      const swap = await this.#cas(ownKey, before, after?.bytes, { ...own, timeoutMs: leftMs })
      if (swap.swapped) return { swapped: true, previous }
      previous = await decode((before = swap.previous))
      if (wanted === undefined || before === undefined || !encodesAs(family, previous, wanted))
        return { swapped: false, previous }
    }
    throw new TimeoutError(timeoutMs, 'the value kept changing')
  }

  #cas(key: RawKeyInput, expected: Bytes | undefined, value: Bytes | undefined, options?: CasOptions): Promise<Swap> {
    return new Promise(resolve => {
      const wire = toWireKey(this.#keyspace, key)
      const before = expected === undefined ? undefined : toBytes(expected, 'an expected value')
      const after = value === undefined ? undefined : toBytes(value, 'a value')
      const bytes = (before?.length ?? 0) + (after?.length ?? 0)
      checkEntry(wire, bytes, 'compareAndSwap')
      checkOptions(options)
      const ttlSeconds = options?.ttlSeconds ?? 0
      checkTtl(ttlSeconds)
      this.#request(
        'RawCas',
        wire,
        context => ({ context, key: wire, expected: before, value: after, ttlSeconds }),
        withBytes(this.#settings('write', options), wire.length + bytes),
        outcome =>
          outcome.kind === 'done'
            ? resolve({ swapped: outcome.value.swapped, previous: ownValue(outcome.value.previous) })
            : resolve(rejection(outcomeError(outcome))),
      )
    })
  }

  #scan(range: KeyRangeInput<RawKeyInput>, options: ScanOptions, isReverse: boolean): RawScan {
    this.#warnings.checkOptions(names.scan, options)
    checkOptions(options)
    return new RawScan(
      this.#router,
      {
        ...toWireRange(this.#keyspace, range),
        rowsMax: options.limit ?? Infinity,
        keysOnly: options.keysOnly ?? false,
        isReverse,
        pageRows: options.pageRows ?? defaultPageRows,
        family: familyOfRange(range),
      },
      this.#settings('read', options),
      this.#warnings,
    )
  }

  #request<N extends RpcName>(
    name: N,
    key: Uint8Array,
    build: Build<N>,
    settings: CallSettings,
    done: (outcome: Outcome<N>) => void,
  ): void {
    this.#router.request(name, { key: engineKeyOf(key), isBefore: false }, build, settings, done)
  }

  /** @param checks  receives the validation of the value, if that is asynchronous */
  #pair(pair: PutPair, ttlSeconds: number | undefined, checks: Promise<unknown>[]): RawPair {
    if (typeof pair !== 'object' || (pair as object | null) === null) {
      throw new InvalidArgumentError('a pair must be [key, value] or { key, value }')
    }
    if (!isTuple(pair)) this.#warnings.checkOptions(names.pair, pair)
    else if (hasSurplus(pair, 2)) {
      throw new InvalidArgumentError(
        `a pair must be [key, value], not ${pair.length} elements: for an expiry, write { key, value, ttlSeconds }`,
      )
    }
    const {
      key,
      value,
      ttlSeconds: own,
    } = isTuple(pair) ? { key: pair[0], value: pair[1], ttlSeconds: undefined } : pair
    const wire = toWireKey(this.#keyspace, key)
    const encoded = encodeValue(key, value)
    if (encoded?.checking !== undefined) checks.push(encoded.checking)
    const bytes = encoded?.bytes ?? toBytes(value, 'a value')
    return { key: wire, value: bytes, ttlSeconds: this.#checked(wire, bytes, own ?? ttlSeconds) }
  }

  #checked(key: Uint8Array, value: Uint8Array, ttlSeconds = 0): number {
    checkEntry(key, value.length, ttlSeconds === 0 ? 'put' : 'putWithTtl')
    checkTtl(ttlSeconds)
    return ttlSeconds
  }

  #settings(kind: CallKind, options: ReadOptions | undefined): CallSettings {
    checkOptions(options)
    if (options === undefined || (options.timeoutMs === undefined && options.signal === undefined)) {
      return this.#plain[kind]
    }
    checkSignal(options.signal)
    const { timeoutMs = this.#timeoutMs, signal } = options
    return { kind, timeoutMs: toTimeoutMs(timeoutMs), signal }
  }
}

limitArguments(RawClient, 'throws', { scan: 2, reverseScan: 2 })
limitArguments(RawClient, 'rejects', {
  get: 2,
  put: 3,
  delete: 2,
  getTtl: 2,
  compareAndSwap: 4,
  putIfAbsent: 3,
  compareAndDelete: 3,
  batchGet: 2,
  batchPut: 2,
  batchDelete: 2,
  deleteRange: 2,
})

const isTuple = (pair: PutPair): pair is Extract<PutPair, readonly unknown[]> => Array.isArray(pair)

const writeKind = (options: WriteOptions | undefined): CallKind =>
  options?.retryUndetermined ? 'idempotentWrite' : 'write'

/** Keeps the last pair for each key. Parts of a batch run concurrently, so list order would not decide which one wins. */
function lastOfEach(pairs: readonly RawPair[]): RawPair[] {
  const sorted = [...pairs].sort((left, right) => compareBytes(left.key, right.key))
  return sorted.filter((pair, at) => {
    const next = sorted[at + 1]
    return next === undefined || !equalBytes(pair.key, next.key)
  })
}
