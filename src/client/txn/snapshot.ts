import type { Ts } from '../../common/ids.js'
import type { Labels } from '../../meta/labels.js'
import type { Row } from '../../common/encoding/rows.js'
import {
  checkList,
  checkOptions,
  checkSignal,
  toTimeoutMs,
  type KeyRangeInput,
  type Priority,
  type ReadFrom,
  type TxnKey,
  type TxnKeyInput,
  type UntypedKey,
} from '../arguments.js'
import { withCallerStack } from '../caller-stack.js'
import { ClosedError } from '../errors.js'
import type { Explained, ExplainOption } from '../explain.js'
import { newProgress, type Progress } from '../progress.js'
import type { ReadOptions } from '../raw-client.js'
import { batchDecoderOf, decoderOf } from '../typed/typed-values.js'
import {
  familyOfRange,
  type Plain,
  type SomeTyped,
  type ValueKey,
  type ValueRange,
  type ValuesOf,
} from '../values/value-keys.js'
import type { Warnings } from '../warnings.js'
import type { Deadline, TxnCalls } from './calls.js'
import { FirstRead } from './first-read.js'
import { extrasOf, resultOf, type CommitTsOption, type Versioned } from './get-options.js'
import { toTxnKey, toTxnRange } from './keys.js'
import type { LockResolver } from './lock-resolver.js'
import { toScanSettings, TxnScan, type TxnScanOptions, type ValueScan, type WithValues } from './scan.js'
import type { ScanHold } from './scan-holds.js'
import { pageRange, SnapshotReads, type ReadAccess, type Reads, type SnapshotSource } from './snapshot-reads.js'
import { type StaleTime, staleMsMin } from './stale-time.js'
import { txnNames, type Isolation, type TxnReadOptions } from './txn-options.js'

/** What the transactions of one client share. */
export interface TxnContext {
  readonly calls: TxnCalls
  readonly resolver: LockResolver
  readonly staleTime: StaleTime
  readonly warnings: Warnings
  readonly keyspace: number
  readonly timeoutMs: number
  readonly readFrom?: ReadFrom | undefined
  readonly isolation?: Isolation | undefined
  /** The client's location. */
  readonly labels: Labels
  /** `client.close()` was called. Cleanup may still be running, but no new operation starts. */
  readonly isClosed: () => boolean
}

export interface SnapshotOptions {
  /** The replica that serves reads without a lock. Default: the client's `readFrom`. */
  readonly readFrom?: ReadFrom
  /**
   * Read the data as it was this many milliseconds ago (a stale read). From 2 s on, followers serve such reads locally, and
   * go on for up to that long without a leader or PD. The time then counts from the client's last timestamp, on a monotonic clock.
   */
  readonly agoMs?: number
}

/**
 * The deadline of an operation that starts now.
 * @param own  the transaction's options: its timeout is the default, and its signal applies in addition to the operation's
 * @throws InvalidArgumentError, ClosedError
 */
export function deadlineOf(
  { calls, timeoutMs, isClosed }: TxnContext,
  options: ReadOptions | undefined,
  own: ReadOptions & { readonly priority?: Priority } = {},
  whole?: Deadline,
  progress?: Progress,
): Deadline {
  checkOptions(options)
  checkSignal(options?.signal)
  if (isClosed()) throw new ClosedError()
  const signal = eitherSignal(options?.signal, own.signal)
  return calls.deadline(
    toTimeoutMs(options?.timeoutMs ?? own.timeoutMs ?? timeoutMs),
    signal,
    whole,
    own.priority,
    progress,
  )
}

const eitherSignal = (one: AbortSignal | undefined, other: AbortSignal | undefined): AbortSignal | undefined =>
  one === undefined || other === undefined || one === other ? (one ?? other) : AbortSignal.any([one, other])

/** The deadline for each page of a scan. The first page shares `first` with the work that preceded it. */
export function pageDeadlines(first: Deadline, next: () => Deadline): () => Deadline {
  let pages = 0
  return () => (pages++ === 0 ? first : { ...next(), progress: newProgress('served') })
}

/**
 * A read-only view of the transactional keys at one timestamp. Its reads are consistent with each other and do not block writers. It
 * does not see the keys of `client.raw`.
 */
export class Snapshot {
  readonly #context: TxnContext
  readonly #source: SnapshotSource
  readonly #agoMs: number
  #reads: SnapshotReads | undefined
  #hasRead = false

  /** @param ts  the snapshot's timestamp; if undefined, the first read chooses it */
  constructor(context: TxnContext, ts: Ts | undefined, options: SnapshotOptions = {}) {
    this.#context = context
    this.#agoMs = options.agoMs ?? 0
    const isEstimated = ts === undefined && this.#agoMs >= staleMsMin
    this.#source = { readFrom: options.readFrom ?? context.readFrom, isEstimated }
    if (ts !== undefined) this.#reads = new SnapshotReads(context.calls, context.resolver, ts, this.#source)
  }

  static accessOf(snapshot: Snapshot): ReadAccess {
    const deadline = (options: ReadOptions): Deadline => deadlineOf(snapshot.#context, options)
    return {
      keyspace: snapshot.#context.keyspace,
      warnings: snapshot.#context.warnings,
      plainReads: undefined,
      readSet: undefined,
      isPessimistic: false,
      deadline,
      reads: options => snapshot.#at(deadline(options)),
      ownWrites: () => [],
      bufferedBytes: () => 0,
      pages: pages => pages,
    }
  }

  /** The snapshot's timestamp. If none was passed, it is undefined until the first read. */
  get ts(): bigint | undefined {
    return this.#reads?.ts
  }

  /** @returns undefined if the key does not exist */
  get(key: Plain<TxnKeyInput>, options: TxnReadOptions & ExplainOption): Promise<Explained<Uint8Array | undefined>>
  get(key: Plain<TxnKeyInput>, options: TxnReadOptions & CommitTsOption): Promise<Versioned<Uint8Array>>
  get(key: UntypedKey, options?: TxnReadOptions): Promise<Uint8Array | undefined>
  get<V>(key: ValueKey<TxnKey, V, never>, options: TxnReadOptions & ExplainOption): Promise<Explained<V | undefined>>
  get<V>(key: ValueKey<TxnKey, V, never>, options: TxnReadOptions & CommitTsOption): Promise<Versioned<V>>
  get<V>(key: ValueKey<TxnKey, V, never>, options?: TxnReadOptions): Promise<V | undefined>
  get(key: Plain<TxnKeyInput>, options?: TxnReadOptions): Promise<Uint8Array | undefined>
  async get(key: TxnKeyInput, options?: TxnReadOptions): Promise<unknown> {
    this.#context.warnings.checkOptions(txnNames.get, options)
    const wire = toTxnKey(this.#context.keyspace, key)
    const deadline = deadlineOf(this.#context, options)
    const extras = extrasOf(options)
    const decode = decoderOf(key)
    try {
      const result = resultOf(await (await this.#reader(deadline)).get(wire, deadline, extras), extras, decode)
      return decode === undefined ? result : await result
    } catch (error) {
      throw withCallerStack(error)
    }
  }

  /** @returns the values in the order of `keys`, with undefined for each missing key */
  batchGet(keys: readonly UntypedKey[], options?: TxnReadOptions): Promise<(Uint8Array | undefined)[]>
  batchGet<const K extends readonly TxnKeyInput[]>(keys: SomeTyped<K>, options?: TxnReadOptions): Promise<ValuesOf<K>>
  batchGet(keys: readonly Plain<TxnKeyInput>[], options?: TxnReadOptions): Promise<(Uint8Array | undefined)[]>
  async batchGet(keys: readonly TxnKeyInput[], options?: TxnReadOptions): Promise<unknown> {
    this.#context.warnings.checkOptions(txnNames.batchGet, options)
    checkList(keys, 'keys')
    const wire = keys.map(key => toTxnKey(this.#context.keyspace, key))
    const deadline = deadlineOf(this.#context, options)
    const decode = batchDecoderOf(keys)
    try {
      const values = await (await this.#reader(deadline)).batchGet(wire, deadline)
      return decode === undefined ? values : await decode(values)
    } catch (error) {
      throw withCallerStack(error)
    }
  }

  /** Scans in ascending key order: `for await (const { key, value } of snapshot.scan({ prefix: 'user/' }))`, or `.toArray()`. */
  scan(range?: KeyRangeInput<UntypedKey>, options?: TxnScanOptions): TxnScan
  scan(range?: KeyRangeInput<Plain<TxnKeyInput>>, options?: TxnScanOptions): TxnScan
  scan<V, In>(range: ValueRange<TxnKey, V, In>, options?: WithValues): ValueScan<V, In>
  scan<V, In>(range: ValueRange<TxnKey, V, In>, options: TxnScanOptions): ValueScan<V, In, V | undefined>
  scan(range?: KeyRangeInput<Plain<TxnKeyInput>>, options?: TxnScanOptions): TxnScan
  scan(range: object = {}, options: TxnScanOptions = {}): TxnScan<unknown> {
    return this.#scan(range, options, false)
  }

  /** Like `scan`, in descending key order. The range is still [start, end). */
  reverseScan(range?: KeyRangeInput<UntypedKey>, options?: TxnScanOptions): TxnScan
  reverseScan(range?: KeyRangeInput<Plain<TxnKeyInput>>, options?: TxnScanOptions): TxnScan
  reverseScan<V, In>(range: ValueRange<TxnKey, V, In>, options?: WithValues): ValueScan<V, In>
  reverseScan<V, In>(range: ValueRange<TxnKey, V, In>, options: TxnScanOptions): ValueScan<V, In, V | undefined>
  reverseScan(range?: KeyRangeInput<Plain<TxnKeyInput>>, options?: TxnScanOptions): TxnScan
  reverseScan(range: object = {}, options: TxnScanOptions = {}): TxnScan<unknown> {
    return this.#scan(range, options, true)
  }

  #scan(range: KeyRangeInput<TxnKeyInput>, options: TxnScanOptions, isReverse: boolean): TxnScan {
    const settings = toScanSettings(options, this.#context.warnings)
    const { limit, keysOnly, pageRows } = settings
    const requested = pageRange(
      toTxnRange(this.#context.keyspace, range),
      isReverse,
      keysOnly,
      Math.min(limit, pageRows),
    )
    const deadline = (): Deadline => deadlineOf(this.#context, settings)
    const open = async (first: Deadline, hold: ScanHold): Promise<AsyncIterable<Row[]>> =>
      (await this.#reader(first)).pages({ ...requested, hold }, pageDeadlines(first, deadline))
    return new TxnScan(
      async function* pages(hold) {
        yield* await open(deadline(), hold)
      },
      this.#context.warnings,
      settings,
      familyOfRange(range),
    )
  }

  /** Only one read lets a store obtain the timestamp: concurrent ones would have to be repeated at the one that is adopted. */
  #reader(deadline: Deadline): Reads | Promise<Reads> {
    const { calls } = this.#context
    if (this.#reads !== undefined || this.#hasRead || this.#agoMs > 0 || !calls.isPdFar) return this.#at(deadline)
    this.#hasRead = true
    return new FirstRead(calls, this.#source.readFrom, { adopt: ts => this.#adopt(ts), start: own => this.#at(own) })
  }

  /** Concurrent first reads each request a timestamp within their own deadline. The first to arrive is kept. */
  async #at(deadline: Deadline): Promise<SnapshotReads> {
    if (this.#reads !== undefined) return this.#reads
    const { calls, staleTime } = this.#context
    return this.#adopt(await (this.#agoMs === 0 ? calls.timestamp(deadline) : staleTime.ago(this.#agoMs, deadline)))
  }

  #adopt(ts: Ts): SnapshotReads {
    return (this.#reads ??= new SnapshotReads(this.#context.calls, this.#context.resolver, ts, this.#source))
  }
}
