import { ignore } from '../common/assert.js'
import type { Env } from '../common/env.js'
import type { Ts } from '../common/ids.js'
import type { KeyRange } from '../common/keys/key-range.js'
import type { Labels } from '../meta/labels.js'
import type { PdClient } from '../pd/api.js'
import { keyspaceMax } from '../rawkv/codec.js'
import { AbortListeners } from '../transport/outgoing/abort-listeners.js'
import type { RpcChannel } from '../transport/api.js'
import {
  checkOptions,
  toLabels,
  toReadFrom,
  toTimeoutMs,
  type ReadFrom,
  type TxnKey,
  type TxnKeyInput,
  type KeyRangeInput,
} from './arguments.js'
import { inCaller } from './caller-stack.js'
import { refuseInternalKeys, toDeleteRange, type DeleteRangeInput } from './delete-bounds.js'
import type { OpenTunnel } from './routing/detour.js'
import {
  destroyCheckedRange,
  destroyKeys,
  destroyUnsafely,
  type Destroyer,
  type DestroyOptions,
} from './destroy-range.js'
import { ClosedError, InvalidArgumentError } from './errors.js'
import { Gate } from './routing/gate.js'
import { Lifetime } from './routing/lifetime.js'
import { KeyspaceClients } from './keyspace-clients.js'
import { checkKeyspaceNumber, keyspaceNumber } from './keyspace-names.js'
import { Election } from './lock/election.js'
import type { Lock } from './lock/lock.js'
import type { AcquireOptions, TryLockOptions } from './lock/locks.js'
import { pdUntil } from './pd-until.js'
import { RawClient, type ReadOptions } from './raw-client.js'
import { openRouter, type Router } from './routing/router.js'
import { limitArguments } from './surplus-arguments.js'
import type { Tracing } from './tracing.js'
import type { CommitTsOption, Committed } from './txn/get-options.js'
import { LargeTransaction } from './txn/large-transaction.js'
import type { TxnTicket, TxnTicketJson } from './txn/errors.js'
import { Snapshot, type SnapshotOptions } from './txn/snapshot.js'
import { Transaction, type TxnOptions } from './txn/transaction.js'
import type { ValueWatch, ValueWatchOptions, Watch, WatchOptions } from './txn/watch.js'
import { TxnClient, type AddOptions, type BeginLargeOptions, type TransactOptions, type TxnFate } from './txn-client.js'
import { checkIsolation, type Isolation } from './txn/txn-options.js'
import { checkV1Keyspace } from './v1-keyspace.js'
import type { Erased, Plain, ValueKey } from './values/value-keys.js'
import { optionNames, Warnings, writeOptionNames, type FieldsOf, type WarningSink } from './warnings.js'

export interface ClientOptions {
  /** The keyspace to use. Keyspaces share a cluster, and their keys are separate. Default 0. */
  readonly keyspace?: number
  /** Opens keyspace 16777214, which is reserved for TiDB and other clients of TiKV's API V1. Default false. */
  readonly allowV1Keys?: boolean
  /** The timeout of operations that do not set their own. Default 10 s. */
  readonly timeoutMs?: number
  /** The default replica for reads of transactions and snapshots. Default `leader`. */
  readonly readFrom?: ReadFrom
  /** The default isolation level of `begin` and `transact`. Default `serializable`. */
  readonly isolation?: Isolation
  /** The client's location as store labels, most general first: `{ zone: 'dc1', rack: 'r7' }`. Required for `readFrom: 'nearest'`. */
  readonly labels?: Labels
}

export const clientFields: FieldsOf<ClientOptions> = {
  keyspace: true,
  allowV1Keys: true,
  timeoutMs: true,
  readFrom: true,
  isolation: true,
  labels: true,
}

export interface DestroyKeysOptions extends DestroyOptions {
  /** Lets the range hold the keys of tables, locks and elections. `{ all: true }` always includes them. Default false. */
  readonly includeInternal?: boolean
}

/** Two engine keys. An empty one leaves its side open, and needs `unbounded: true`. */
export type EngineRange = KeyRange & { readonly unbounded?: boolean }

const destroyNames = writeOptionNames<DestroyKeysOptions>('destroyKeys', {
  only: true,
  timeoutMs: true,
  includeInternal: true,
})
const rangeNames = optionNames<EngineRange>('the range of destroyRange', { start: true, end: true, unbounded: true })

/** The dependencies of a client. The simulator and tests supply their own. */
export interface ClientParts {
  readonly env: Env
  /** The PD client, which is closed with the client. */
  readonly pd: PdClient
  readonly openChannel: (address: string) => RpcChannel
  /** Lets the client reach a store through another one. Default: it does not. */
  readonly openTunnel?: OpenTunnel
  /** For the simulator: stores obtain timestamps even where that saves no time. */
  readonly prefersStoreTimestamps?: boolean
  /** The AbortListeners that the client's channels use. Default: a new one. */
  readonly aborts?: AbortListeners
  /** Called once, as the last step of `close`, to release resources that were opened for this client. */
  readonly onClose?: () => void
  /** Receives each warning once. Default: they are dropped. */
  readonly onWarning?: WarningSink | undefined
  /** The name by which the keyspace was found. The client checks it again after each restore or rewind. */
  readonly keyspaceName?: string | undefined
  /** Where requests and transactions are published. Default: nowhere. */
  readonly tracing?: Tracing | undefined
}

/** What a program may request from PD directly. */
export interface ClientPd {
  /**
   * Allocates `count` consecutive timestamps, from 1 to 10,000, and returns the first. Concurrent calls are batched. Rejects with
   * PdUnavailableError if PD does not respond in time, or if the client is closed.
   */
  tso(count: number): Promise<Ts>
}

/** @internal karst's own code sees the whole PD client. The published declarations leave this part of the interface out. */
export interface ClientPd extends PdClient {}

/** What the client from `connect` shares with those from its `keyspace`. */
interface Shared {
  readonly parts: ClientParts & { readonly aborts: AbortListeners }
  readonly options: ClientOptions
  readonly router: Router
  readonly warnings: Warnings
  readonly clients: KeyspaceClients<KarstClient>
}

function openShared(given: ClientParts, options: ClientOptions, labels: Labels): Shared {
  const parts = { ...given, aborts: given.aborts ?? new AbortListeners() }
  const { router } = openRouter({ ...parts, labels })
  const warnings = new Warnings(parts.onWarning)
  return { parts, options: { ...options, labels }, router, warnings, clients: new KeyspaceClients() }
}

export const defaultTimeoutMs = 10_000

/** A connection to a cluster, with its region cache. It serves concurrent requests, so one client per process is enough. */
export class KarstClient {
  /** The key-value API without transactions. */
  readonly raw: RawClient
  /** Direct access to PD, for timestamps. */
  readonly pd: ClientPd
  readonly #shared: Shared
  /** Set for a client from `keyspace`, which does not own its connections. */
  readonly #lifetime: Lifetime | undefined
  readonly #txn: TxnClient
  readonly #router: Router
  readonly #timeoutMs: number
  readonly #keyspace: number
  readonly #warnings: Warnings
  readonly #gate: Gate | undefined
  #isClosed = false
  #closing: Promise<void> | undefined

  /** @internal */
  constructor(parts: ClientParts, options: ClientOptions = {}, shared?: Shared) {
    const { env, pd, prefersStoreTimestamps } = parts
    const { keyspace = 0, timeoutMs = defaultTimeoutMs, readFrom, isolation } = options
    checkIsolation(isolation)
    const labels = toLabels(options.labels ?? {})
    if (!Number.isInteger(keyspace) || keyspace < 0 || keyspace > keyspaceMax) {
      throw new InvalidArgumentError(
        `keyspace must be a whole number from 0 to ${keyspaceMax}; only connect() and client.keyspace() take a name`,
      )
    }
    checkV1Keyspace(options)
    const wholeMs = (this.#timeoutMs = toTimeoutMs(timeoutMs))
    // Commits and rollbacks use the connections for a while after `close`. The program's own calls must not.
    const isClosed = (): boolean => this.#isClosed
    this.#keyspace = keyspace
    this.#shared = shared ?? openShared(parts, options, labels)
    const warnings = (this.#warnings = this.#shared.warnings)
    this.pd = pdUntil(pd, isClosed)
    const { aborts } = this.#shared.parts
    const direct = shared?.router.during((this.#lifetime = new Lifetime())) ?? this.#shared.router
    const defaults = { keyspace, timeoutMs: wholeMs, readFrom: toReadFrom(readFrom, labels), labels, warnings }
    const { keyspaceName } = parts
    if (keyspaceName !== undefined) {
      const check = (): Promise<void> => checkKeyspaceNumber(pd, keyspaceName, keyspace)
      this.#gate = new Gate(env, aborts, check, () => pd.path?.historyMark ?? 0)
    }
    const router = this.#gate === undefined ? direct : direct.behind(this.#gate)
    this.#router = router.until(isClosed)
    this.raw = new RawClient(this.#router, keyspace, wholeMs, warnings)
    this.#txn = new TxnClient({ env, router, pd, aborts, prefersStoreTimestamps }, { ...defaults, isolation })
  }

  /** @internal `destroyRange` with any bounds, for those that TiKV's clients send. */
  static destroyUnchecked(client: KarstClient, range: KeyRange, timeoutMs: number): Promise<void> {
    return destroyUnsafely(client.#router, client.pd, range, timeoutMs)
  }

  /**
   * Returns a client of another keyspace, by name or number. It has this client's options and certificate, and shares its connections,
   * routes and metrics. Each call looks the name up at PD, so after KeyspaceReplacedError it returns a client of the new keyspace.
   *
   * Closing the result is optional: calls for one keyspace return the same client, which is closed with the client from `connect`, or
   * when `close` has been called once for each of those calls.
   *
   * Rejects with InvalidArgumentError if the keyspace does not exist, is not enabled or is reserved, and with PdUnreachableError.
   */
  async keyspace(keyspace: string | number): Promise<KarstClient> {
    if (typeof keyspace !== 'string' && typeof keyspace !== 'number')
      throw new InvalidArgumentError(`keyspace takes a name or a number, and got ${typeof keyspace}`)
    const { parts, options, clients } = this.#shared
    const keyspaceName = typeof keyspace === 'string' ? keyspace : undefined
    const id = await inCaller(
      (typeof keyspace === 'string' ? keyspaceNumber(this.pd, keyspace) : Promise.resolve(keyspace)).finally(() => {
        if (this.#isClosed) throw new ClosedError()
      }),
    )
    return clients.acquire(
      `${id} ${keyspaceName ?? ''}`,
      () => new KarstClient({ ...parts, keyspaceName }, { ...options, keyspace: id }, this.#shared),
    )
  }

  /** Starts a transaction. End it with `commit` or `rollback`. Transactional keys are separate from the keys of `raw`. */
  begin(options?: TxnOptions): Transaction {
    return this.#txn.begin(options)
  }

  /** Starts a transaction whose writes need not fit into memory, for bulk loads and migrations. */
  beginLarge(options?: BeginLargeOptions): LargeTransaction {
    return this.#txn.beginLarge(options)
  }

  /**
   * Runs `body` in a transaction and commits it. After a retryable error `body` runs again from the start, so it must be safe to
   * repeat. An exception from `body` rolls back. A commit with an unknown outcome (CommitUndeterminedError) is never retried.
   * It resolves only if the transaction committed, or if `body` called `commit` or `rollback` itself. The commit waits for calls
   * that `body` did not await, and fails if one of them fails.
   */
  transact<T>(
    body: (txn: Transaction) => Promise<T> | T,
    options?: TransactOptions & { readonly withCommitTs?: false },
  ): Promise<T>
  transact<T>(
    body: (txn: Transaction) => Promise<T> | T,
    options: TransactOptions & CommitTsOption,
  ): Promise<Committed<T>>
  transact<T>(body: (txn: Transaction) => Promise<T> | T, options?: TransactOptions): Promise<T>
  transact<T>(body: (txn: Transaction) => Promise<T> | T, options?: TransactOptions): Promise<unknown> {
    return this.#txn.transact(body, options)
  }

  /**
   * Adds to a counter in a transaction of its own, and returns the new value. See `Transaction.add`. After CommitUndeterminedError,
   * `fateOf` tells whether the amount was added.
   */
  add(key: Plain<TxnKeyInput> | ValueKey<TxnKey, number>, amount: number, options?: AddOptions): Promise<number>
  add(key: Plain<TxnKeyInput> | ValueKey<TxnKey, bigint>, amount: bigint, options?: AddOptions): Promise<bigint>
  add(key: TxnKeyInput, amount: unknown, options?: AddOptions): Promise<unknown> {
    return this.#txn.add(key, amount, options)
  }

  /**
   * Returns a consistent, read-only view of the transactional keys.
   * @param ts  a timestamp of this cluster. Default: the time of the first read
   */
  snapshot(ts?: bigint, options?: SnapshotOptions): Snapshot {
    return this.#txn.snapshot(ts, options)
  }

  /** Streams the changes that transactions commit in a range: `for await (const change of client.watch({ prefix: 'user/' }))`. */
  watch(options: WatchOptions & { readonly [bound in 'prefix' | 'start' | 'end' | 'key']?: Plain<TxnKeyInput> }): Watch
  watch<V, In>(options: ValueWatchOptions<V, In>): ValueWatch<V, In> & Erased<V>
  watch(options: WatchOptions): Watch
  watch(options: object): unknown {
    return this.#txn.watch(options)
  }

  /**
   * Acquires a distributed lock. Waiters are served in order. The client renews the lock until it is released, and it expires if this
   * process dies. It is not reentrant. Rejects with LockBusyError after `waitMs`.
   */
  lock(name: string, options?: AcquireOptions): Promise<Lock> {
    return this.#txn.locks.lock(name, options)
  }

  /**
   * Like `lock`, but resolves with undefined if the lock has a holder or a waiter. If those have missed their renewals, it first waits
   * until one renews or all expire, for at most their `ttlMs`.
   */
  tryLock(name: string, options?: TryLockOptions): Promise<Lock | undefined> {
    return this.#txn.locks.tryLock(name, options)
  }

  /** Acquires a lock, runs `body` once, and releases the lock. A lost lock does not stop `body`: use `lock.signal` and `fence`. */
  withLock<T>(name: string, body: (lock: Lock) => Promise<T> | T, options?: AcquireOptions): Promise<T> {
    return this.#txn.locks.withLock(name, body, options)
  }

  /** Returns the leader election of this name, to campaign in it or to observe it. It sends no request. */
  election(name: string): Election {
    return new Election(this.#txn.locks, name)
  }

  /**
   * Returns the outcome of a transaction whose `commit` rejected with CommitUndeterminedError. Pass the error, its parsed JSON, or
   * its `startTs` and `primary`. A transaction that is still undecided is rolled back, so the result is final.
   *
   * Call it within `gc.life-time`. After that, GC may have deleted the commit record, and the call rejects with TooOldError if it finds
   * none. It rejects with UndeterminedError if `destroyKeys` may have removed the record.
   */
  fateOf(txn: TxnTicket | TxnTicketJson, options?: ReadOptions): Promise<TxnFate> {
    return inCaller(this.#txn.fateOf(txn, options))
  }

  /**
   * Permanently deletes a range of this client's keyspace: its raw and transactional keys, with all their versions. Transactions see
   * all of a successful call or none: a read of the range during it, or at an earlier timestamp, fails with WriteConflictError. Concurrent
   * raw writes may partly survive. It takes a range as `raw.deleteRange` does.
   *
   * Rejects with PartialWriteError if only some regions were emptied.
   */
  async destroyKeys(given: DeleteRangeInput, options: DestroyKeysOptions = {}): Promise<void> {
    checkOptions(options)
    this.#warnings.checkOptions(destroyNames, options)
    const range = toDeleteRange('destroyKeys', given)
    const { only, includeInternal, timeoutMs: givenMs = this.#timeoutMs } = options
    const timeoutMs = toTimeoutMs(givenMs)
    if (only !== 'raw' && includeInternal !== true && given.all !== true) {
      const first = { limit: 1, keysOnly: true, timeoutMs }
      // A transaction outlasts another destruction of these keys.
      const hasKeys = (part: KeyRangeInput<Uint8Array>): Promise<boolean> =>
        this.transact(async txn => (await txn.scan(part, first).toArray()).length > 0, { withinMs: timeoutMs })
      await inCaller(refuseInternalKeys(range, hasKeys))
    }
    await inCaller(destroyKeys(this.#destroyer, this.#keyspace, range, { only, timeoutMs }))
  }

  /**
   * Permanently deletes everything between two engine keys: raw and transactional keys of every keyspace, with all their versions. It
   * treats transactions and raw writes as `destroyKeys` does.
   *
   * A bound is a region boundary, or begins with a key mode (`r`, `x`, `m` or `t`). Any other, and any text, is refused with
   * InvalidArgumentError: `destroyKeys` takes a program's own keys. Rejects with PartialWriteError if only some regions were emptied.
   */
  async destroyRange(range: EngineRange, timeoutMs = this.#timeoutMs): Promise<void> {
    checkOptions(range)
    const { start, end, unbounded, prefix } = { ...range } as Partial<EngineRange> & { readonly prefix?: unknown }
    // A prefix gets better advice below.
    if (prefix === undefined) this.#warnings.checkOptions(rangeNames, range)
    if (prefix === undefined && (start?.length === 0 || end?.length === 0) && unbounded !== true) {
      throw new InvalidArgumentError(
        'destroyRange got an empty bound, so nothing was deleted. To leave that side open in all keyspaces, add unbounded: true',
      )
    }
    await inCaller(destroyCheckedRange(this.#destroyer, range, toTimeoutMs(timeoutMs)))
  }

  get #destroyer(): Destroyer {
    return { router: this.#router, pd: this.pd, txn: this.#txn.resolving }
  }

  /** The client's statistics of retries and routing, by Prometheus series name. `clientMetrics` formats them as a metrics page. */
  metrics(): Readonly<Record<string, number>> {
    const forwarded = this.#shared.parts.pd.path?.forwardedRequests ?? 0
    const { retries, counts } = this.#router
    return {
      ...retries.metrics(),
      ...counts.metrics(),
      ...(forwarded > 0 && { 'client_forwarded_requests_total{to="pd"}': forwarded }),
    }
  }

  /**
   * Fetches the store addresses from PD ahead of the first request. Rejects with ClosedError or the errors of PdClient, and with
   * InvalidArgumentError if the keyspace is refused.
   */
  async warmUp(): Promise<void> {
    if (this.#isClosed) throw new ClosedError()
    await this.#router.pool.refresh()
    await this.#gate?.open()
  }

  /**
   * Rolls back open transactions and lets running commits finish, for at most a second. Requests that are still running then reject
   * with ClosedError, or UndeterminedError for writes that were sent. New calls reject at once. Idempotent.
   *
   * The client from `connect` also closes all clients from `keyspace`. One of those closes only itself, once its last user calls this.
   *
   * @returns a promise that resolves once the client has released its locks, or given up. It never rejects. Await it before
   * the process exits
   */
  close(): Promise<void> {
    const isInUse = this.#lifetime !== undefined && !this.#isClosed && !this.#shared.clients.release(this)
    return isInUse ? Promise.resolve() : this.#close()
  }

  #close(): Promise<void> {
    if (this.#closing !== undefined) return this.#closing
    this.#isClosed = true
    // The promise comes first, because a lock's abort listener may call `close` from within this call.
    let onClosed!: () => void
    this.#closing = new Promise(resolve => (onClosed = resolve))
    const others = this.#lifetime === undefined ? this.#shared.clients.close() : []
    const pending = [this.#txn.close(), ...others.map(other => other.#close())].filter(one => one !== undefined)
    const cleanup = pending.length > 1 ? Promise.all(pending) : pending[0]
    if (cleanup === undefined) {
      onClosed()
      this.#leave()
    } else
      void cleanup
        .then(() => this.#leave())
        .catch((error: unknown) => ignore(error, 'most programs do not await close()'))
        .then(onClosed)
    return this.#closing
  }

  /** For `using`: calls `close`. */
  [Symbol.dispose](): void {
    void this.close()
  }

  /** For `await using`: calls `close`, and waits for the commits and rollbacks that it lets finish. */
  [Symbol.asyncDispose](): Promise<void> {
    return this.close()
  }

  #leave(): void {
    const { parts, router, clients } = this.#shared
    if (this.#lifetime !== undefined) {
      clients.forget(this)
      return this.#lifetime.close()
    }
    router.pool.close()
    parts.pd.close()
    parts.onClose?.()
  }
}

limitArguments(KarstClient, 'throws', {
  begin: 1,
  beginLarge: 1,
  snapshot: 2,
  watch: [1, 'put the range and the options into one object'],
  election: [1, 'pass the options to campaign'],
})
limitArguments(KarstClient, 'rejects', {
  keyspace: 1,
  transact: 2,
  add: 3,
  lock: 2,
  tryLock: 2,
  withLock: 3,
  fateOf: 2,
  destroyKeys: 2,
  destroyRange: 2,
})
for (const reader of [Snapshot, Transaction, LargeTransaction]) {
  limitArguments<Record<'scan' | 'reverseScan', unknown>>(reader, 'throws', { scan: 2, reverseScan: 2 })
  limitArguments<Record<'get' | 'batchGet', unknown>>(reader, 'rejects', { get: 2, batchGet: 2 })
}
limitArguments(Transaction, 'throws', { put: 3, insert: 3, delete: 2 })
limitArguments(Transaction, 'rejects', { add: 3, getForUpdate: 2, lock: 2 })
limitArguments(LargeTransaction, 'rejects', { put: 3, delete: 2 })
