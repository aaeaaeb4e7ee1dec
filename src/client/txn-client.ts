import { ByteSlab } from '../common/encoding/byte-slab.js'
import type { Env } from '../common/env.js'
import { ts as toTs } from '../common/ids.js'
import { tsMax } from '../common/keys/ts-codec.js'
import { checkOptions, toReadFrom, toTimeoutMs, type TxnKeyInput } from './arguments.js'
import { withCallerStack } from './caller-stack.js'
import { InvalidArgumentError, TooOldError, UndeterminedError } from './errors.js'
import { withFences } from './fencing/fence.js'
import { Locks } from './lock/locks.js'
import type { ReadOptions } from './raw-client.js'
import { traceBegin, tracePromise, type TransactionMessage } from './tracing.js'
import { familyOf } from './values/value-keys.js'
import { optionNames } from './warnings.js'
import { Background } from './txn/background.js'
import { TxnCalls, type TxnParts } from './txn/calls.js'
import { mayHaveLostRecord } from './txn/commit-records.js'
import { toTicket, userKey, type TxnTicket, type TxnTicketJson } from './txn/errors.js'
import { wantsCommitTs } from './txn/get-options.js'
import { Keeper } from './txn/keeper.js'
import { toTxnKey } from './txn/keys.js'
import { flushBytesMax, LargeTransaction, type LargeTxnOptions } from './txn/large-transaction.js'
import { LockResolver } from './txn/lock-resolver.js'
import { deadlineOf, Snapshot, type SnapshotOptions, type TxnContext } from './txn/snapshot.js'
import { StaleTime } from './txn/stale-time.js'
import { transact } from './txn/transact.js'
import { Transaction, type TxnServices } from './txn/transaction.js'
import {
  checkIsolation,
  checkLifetime,
  notSerializable,
  toTxnOptions,
  txnNames,
  type AddOptions,
  type Isolation,
  type TransactOptions,
  type TxnOptions,
} from './txn/txn-options.js'
import { Watch, WatchFeeds, watchFields, type WatchOptions } from './txn/watch.js'

export type { AddOptions, TransactOptions } from './txn/txn-options.js'

export type TxnFate = { readonly isCommitted: true; readonly commitTs: bigint } | { readonly isCommitted: false }

export interface BeginLargeOptions extends LargeTxnOptions {
  /** A large transaction has snapshot isolation. If `connect` was given `serializable`, pass `snapshot` here. */
  readonly isolation?: Isolation
}

const largeNames = optionNames<BeginLargeOptions>('beginLarge', {
  isolation: true,
  timeoutMs: true,
  signal: true,
  lockTtlMs: true,
  idleMs: true,
  flushBytes: true,
  fence: true,
})
const snapshotNames = optionNames<SnapshotOptions>('snapshot', { readFrom: true, agoMs: true })
const watchNames = optionNames<WatchOptions>('watch', watchFields)

/** None of the program's code runs under the lock of `add`, so it needs no longer TTL than a commit. */
const addLockTtlMs = 3_000
/** How long `close` waits for running commits and rollbacks. */
const closeTimeoutMs = 1_000

/** Creates a client's transactions, snapshots and watches, and holds what they share. */
export class TxnClient {
  readonly locks: Locks
  readonly #services: TxnServices
  readonly #env: Env
  readonly #feeds: WatchFeeds
  #isClosed = false

  constructor(
    parts: TxnParts,
    defaults: Pick<TxnContext, 'keyspace' | 'timeoutMs' | 'readFrom' | 'isolation' | 'labels' | 'warnings'>,
  ) {
    const calls = new TxnCalls(parts)
    const background = new Background()
    this.#env = parts.env
    const resolver = new LockResolver(calls, background)
    const keeper = new Keeper(calls)
    this.#services = {
      ...defaults,
      calls,
      background,
      resolver,
      keeper,
      staleTime: new StaleTime(calls),
      slab: new ByteSlab(),
      isClosed: () => this.#isClosed,
    }
    this.#feeds = new WatchFeeds(this.#services, calls.barrier)
    this.locks = new Locks(this.#services, this.#feeds)
  }

  /** What a destruction needs to resolve locks. */
  get resolving(): Pick<TxnServices, 'calls' | 'resolver' | 'isClosed'> {
    return this.#services
  }

  begin(options: TxnOptions = {}): Transaction {
    this.#services.warnings.checkOptions(txnNames.begin, options)
    const own = toTxnOptions(options, this.#services)
    return traceBegin(
      this.#services.calls.router.tracing,
      'begin',
      onEnd => new Transaction(this.#services, own, { count: 1, contended: [], onEnd }),
    )
  }

  beginLarge(options: BeginLargeOptions = {}): LargeTransaction {
    this.#services.warnings.checkOptions(largeNames, options)
    checkLifetime(options)
    const { flushBytes, isolation = this.#services.isolation } = options
    checkIsolation(isolation)
    if (isolation === 'serializable') throw notSerializable('a large transaction')
    if (flushBytes !== undefined && (!Number.isInteger(flushBytes) || flushBytes < 1 || flushBytes > flushBytesMax)) {
      throw new InvalidArgumentError(`flushBytes must be a whole number from 1 to ${flushBytesMax}`)
    }
    const own = withFences(options)
    return traceBegin(
      this.#services.calls.router.tracing,
      'beginLarge',
      onEnd => new LargeTransaction(this.#services, own, onEnd),
    )
  }

  async transact<T>(body: (txn: Transaction) => Promise<T> | T, options: TransactOptions = {}): Promise<unknown> {
    this.#services.warnings.checkOptions(txnNames.transact, options)
    const own = toTxnOptions(options, this.#services)
    const withCommitTs = wantsCommitTs(options)
    const channel = this.#services.calls.router.tracing?.transactions
    const message: TransactionMessage | undefined =
      channel?.hasSubscribers === true ? { method: 'transact', attempts: 0 } : undefined
    try {
      const committed = await (message === undefined
        ? transact(this.#services, body, own)
        : tracePromise(channel!, message, () => transact(this.#services, body, own, message)))
      return withCommitTs ? committed : committed.value
    } catch (error) {
      // The rollback goes on in the background.
      await this.#services.calls.flushed()
      throw withCallerStack(error)
    }
  }

  async add(key: TxnKeyInput, amount: unknown, options: AddOptions = {}): Promise<unknown> {
    this.#services.warnings.checkOptions(txnNames.add, options)
    checkOptions(options)
    const { signal } = options
    const timeoutMs = toTimeoutMs(options.timeoutMs ?? this.#services.timeoutMs)
    // A retry must not see what the caller has done to its key since.
    const copy = userKey(toTxnKey(this.#services.keyspace, key))
    const own = familyOf(key)?.attach(copy) ?? copy
    return await this.transact(txn => txn.add(own, amount as number), {
      timeoutMs,
      withinMs: timeoutMs,
      lockTtlMs: addLockTtlMs,
      ...(signal !== undefined && { signal }),
      ...('fence' in options && { fence: options.fence }),
    })
  }

  snapshot(ts?: bigint, options: SnapshotOptions = {}): Snapshot {
    this.#services.warnings.checkOptions(snapshotNames, options)
    checkOptions(options)
    const { readFrom, agoMs = 0 } = options
    toReadFrom(readFrom, this.#services.labels)
    if (!Number.isSafeInteger(agoMs) || agoMs < 0 || (agoMs > 0 && ts !== undefined)) {
      throw new InvalidArgumentError(
        'agoMs must be a whole number of milliseconds, and cannot be combined with a timestamp',
      )
    }
    if (ts !== undefined && (typeof ts !== 'bigint' || ts <= 0n || ts >= tsMax)) {
      throw new InvalidArgumentError('a timestamp must be a bigint above 0')
    }
    return new Snapshot(this.#services, ts === undefined ? undefined : toTs(ts), options)
  }

  watch(options: WatchOptions): Watch {
    this.#services.warnings.checkOptions(watchNames, options)
    return new Watch(this.#feeds, options)
  }

  async fateOf(ticket: TxnTicket | TxnTicketJson, options?: ReadOptions): Promise<TxnFate> {
    const { startTs, primary } = toTicket(ticket)
    this.#services.warnings.checkOptions(txnNames.fateOf, options)
    const { resolver, keyspace, calls } = this.#services
    const deadline = deadlineOf(this.#services, options)
    const txn = { startTs: toTs(startTs), primary: toTxnKey(keyspace, primary) }
    const commitTs = await resolver.end(txn.startTs, txn.primary, deadline)
    if (commitTs > 0n) return { isCommitted: true, commitTs }
    // Check the GC safe point, because a commit record that GC has deleted looks like one that never existed.
    const safePoint = await calls.safePoint(deadline)
    if (startTs < safePoint) throw new TooOldError(safePoint)
    if (await mayHaveLostRecord(calls, txn, deadline)) {
      throw new UndeterminedError(
        `the key that held the outcome of transaction ${startTs} may have been destroyed or ingested since: read its other keys`,
      )
    }
    return { isCommitted: false }
  }

  /** Rolls back open transactions and lets running commits finish. @returns undefined if there is nothing to wait for */
  close(): Promise<void> | undefined {
    const { background, keeper } = this.#services
    this.#isClosed = true
    // First the scans, because `closeAll` waits for the barrier that they share with the watches.
    this.#services.calls.scanHolds.close()
    this.#feeds.closeAll()
    this.locks.close()
    keeper.close()
    background.interrupt()
    if (background.isIdle) return undefined
    return new Promise(resolve => {
      const timer = this.#env.setTimer(closeTimeoutMs, resolve)
      void background.drained().then(() => {
        timer.cancel()
        resolve()
      })
    })
  }
}
