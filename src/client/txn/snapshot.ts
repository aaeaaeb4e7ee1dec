import { tsLogicalBits, ts as toTs } from '../../common/ids.js'
import type { Ts } from '../../common/ids.js'
import type { Labels } from '../../common/labels.js'
import type { Row } from '../../common/rows.js'
import { checkList, checkOptions, checkSignal, toTimeoutMs } from '../arguments.js'
import type { KeyRangeInput, Priority, ReadFrom, TxnKeyInput } from '../arguments.js'
import { ClosedError } from '../errors.js'
import { wantsExplanation } from '../explain.js'
import type { Explained, ExplainOption } from '../explain.js'
import type { ReadOptions } from '../raw-client.js'
import type { Deadline, TxnCalls } from './calls.js'
import { toTxnKey, toTxnRange } from './keys.js'
import type { LockResolver } from './lock-resolver.js'
import { toScanSettings, TxnScan } from './scan.js'
import type { TxnScanOptions } from './scan.js'
import { pageRange, SnapshotReads } from './snapshot-reads.js'
import type { SnapshotSource } from './snapshot-reads.js'

/** What all transactions of a client share. */
export interface TxnContext {
  readonly calls: TxnCalls
  readonly resolver: LockResolver
  readonly keyspace: number
  readonly timeoutMs: number
  readonly readFrom?: ReadFrom | undefined
  /** Where the client stands. */
  readonly labels: Labels
  /** `client.close()` was called. Cleanup may still be running, but no new operation starts. */
  readonly isClosed: () => boolean
}

export interface SnapshotOptions {
  /** Default: as the client has it. */
  readonly readFrom?: ReadFrom
  /** As it was so many ms ago, instead of now. From 2 s on followers answer by themselves, also while nobody leads. */
  readonly agoMs?: number
}

/**
 * The deadline of an operation that starts now.
 * @param own  the transaction's options: its timeout is the default, and its signal applies in addition to the operation's
 * @throws InvalidArgumentError, ClosedError
 */
export function deadlineOf(
  { calls, timeoutMs, isClosed }: TxnContext, options: ReadOptions | undefined, own: ReadOptions & { readonly priority?: Priority } = {},
  latestMs = Infinity,
): Deadline {
  checkOptions(options)
  checkSignal(options?.signal)
  if (isClosed()) throw new ClosedError()
  const signal = eitherSignal(options?.signal, own.signal)
  return calls.deadline(toTimeoutMs(options?.timeoutMs ?? own.timeoutMs ?? timeoutMs), signal, latestMs, own.priority)
}

const eitherSignal = (one: AbortSignal | undefined, other: AbortSignal | undefined): AbortSignal | undefined =>
  one === undefined || other === undefined || one === other ? one ?? other : AbortSignal.any([one, other])

/** The deadline for each page of a scan. The first page shares `first` with the work that preceded it. */
export function pageDeadlines(first: Deadline, next: () => Deadline): () => Deadline {
  let pages = 0
  return () => pages++ === 0 ? first : next()
}

/**
 * The data as it was at one moment: all reads agree with each other, whatever is written meanwhile, and hold nobody up. Keys and
 * values are those of transactions; `client.raw` sees none of them.
 */
export class Snapshot {
  readonly #context: TxnContext
  readonly #source: SnapshotSource
  readonly #agoMs: number
  #reads: SnapshotReads | undefined

  /** @param ts  undefined: the moment of the first read */
  constructor(context: TxnContext, ts: Ts | undefined, options: SnapshotOptions = {}) {
    this.#context = context
    this.#source = { readFrom: options.readFrom ?? context.readFrom }
    this.#agoMs = options.agoMs ?? 0
    if (ts !== undefined) this.#reads = new SnapshotReads(context.calls, context.resolver, ts, this.#source)
  }

  /** undefined before the first read. */
  get ts(): bigint | undefined { return this.#reads?.ts }

  /** @returns undefined when absent */
  get(key: TxnKeyInput, options: ReadOptions & ExplainOption): Promise<Explained<Uint8Array | undefined>>
  get(key: TxnKeyInput, options?: ReadOptions): Promise<Uint8Array | undefined>
  async get(key: TxnKeyInput, options?: ReadOptions): Promise<unknown> {
    const wire = toTxnKey(this.#context.keyspace, key)
    const deadline = deadlineOf(this.#context, options)
    const isExplained = wantsExplanation(options)
    const found = await (await this.#at(deadline)).get(wire, deadline, isExplained)
    return isExplained ? found : found.value
  }

  /** @returns values in the order of keys */
  async batchGet(keys: readonly TxnKeyInput[], options?: ReadOptions): Promise<(Uint8Array | undefined)[]> {
    checkList(keys, 'keys')
    const wire = keys.map(key => toTxnKey(this.#context.keyspace, key))
    const deadline = deadlineOf(this.#context, options)
    return await (await this.#at(deadline)).batchGet(wire, deadline)
  }

  /** `for await (const { key, value } of snapshot.scan({ prefix: 'user/' }))`, or `.toArray()`. */
  scan(range: KeyRangeInput<TxnKeyInput> = {}, options: TxnScanOptions = {}): TxnScan { return this.#scan(range, options, false) }

  /** The same range, [start, end), from its end downwards. */
  reverseScan(range: KeyRangeInput<TxnKeyInput> = {}, options: TxnScanOptions = {}): TxnScan { return this.#scan(range, options, true) }

  #scan(range: KeyRangeInput<TxnKeyInput>, options: TxnScanOptions, isReverse: boolean): TxnScan {
    const settings = toScanSettings(options)
    const { limit, keysOnly, pageRows } = settings
    const asked = pageRange(toTxnRange(this.#context.keyspace, range), isReverse, keysOnly, Math.min(limit, pageRows))
    const deadline = (): Deadline => deadlineOf(this.#context, settings)
    const open = async (first: Deadline): Promise<AsyncIterable<Row[]>> =>
      (await this.#at(first)).pages(asked, pageDeadlines(first, deadline))
    return new TxnScan(async function* pages() { yield* await open(deadline()) }, limit)
  }

  /** Who comes first decides; others may ask meanwhile, and one's time-out is not another's. */
  async #at(deadline: Deadline): Promise<SnapshotReads> {
    if (this.#reads !== undefined) return this.#reads
    const { calls, resolver } = this.#context
    const now = await calls.timestamp(deadline)
    const ts = this.#agoMs === 0 ? now : toTs(now - (BigInt(this.#agoMs) << tsLogicalBits))
    return this.#reads ??= new SnapshotReads(calls, resolver, ts, this.#source)
  }
}
