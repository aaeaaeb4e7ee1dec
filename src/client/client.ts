import type { Env } from '../common/env.js'
import type { Labels } from '../common/cluster/labels.js'
import type { PdClient } from '../pd/api.js'
import { keyspaceMax } from '../rawkv/codec.js'
import { AbortWatch } from '../transport/outgoing/abort-watch.js'
import type { RpcChannel } from '../transport/api.js'
import { toLabels, toReadFrom, toTimeoutMs } from './arguments.js'
import type { ReadFrom } from './arguments.js'
import type { OpenTunnel } from './detour.js'
import { destroyRange } from './destroy-range.js'
import type { EngineRange } from './destroy-range.js'
import { ClosedError, InvalidArgumentError } from './errors.js'
import { pdUntil } from './pd-until.js'
import { RawClient } from './raw-client.js'
import type { ReadOptions } from './raw-client.js'
import { openRouter } from './router.js'
import type { Router } from './router.js'
import type { StorePool } from './store-pool.js'
import type { LargeTransaction, LargeTxnOptions } from './txn/large-transaction.js'
import type { TxnTicket } from './txn/errors.js'
import type { Snapshot, SnapshotOptions } from './txn/snapshot.js'
import type { Transaction, TxnOptions } from './txn/transaction.js'
import type { Watch, WatchOptions } from './txn/watch.js'
import { TxnClient } from './txn/txn-client.js'
import type { TransactOptions, TxnFate } from './txn/txn-client.js'

export interface ClientOptions {
  /** The keyspace to use. Keyspaces share a cluster, and their keys are separate. Default 0. */
  readonly keyspace?: number
  /** The timeout of operations that do not set their own. Default 10 s. */
  readonly timeoutMs?: number
  /** The default replica for reads of transactions and snapshots. Default `leader`. */
  readonly readFrom?: ReadFrom
  /** The client's location as store labels, most general first: `{ zone: 'dc1', rack: 'r7' }`. Required for `readFrom: 'nearest'`. */
  readonly labels?: Labels
}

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
  /** The AbortWatch that the client's channels use. Default: a new one. */
  readonly aborts?: AbortWatch
  /** Called once, as the last step of `close`, to release resources that were opened for this client. */
  readonly onClose?: () => void
}

export const defaultTimeoutMs = 10_000

/** A connection to a cluster, with its region cache. It serves concurrent requests, so one client per process is enough. */
export class KarstClient {
  /** The key-value API without transactions. */
  readonly raw: RawClient
  /** Direct access to PD: timestamps, region routes and administration. */
  readonly pd: PdClient
  readonly #pd: PdClient
  readonly #pool: StorePool
  readonly #txn: TxnClient
  readonly #router: Router
  readonly #timeoutMs: number
  readonly #onClose: (() => void) | undefined
  #isClosed = false

  constructor(parts: ClientParts, options: ClientOptions = {}) {
    const { env, pd, openChannel, openTunnel, prefersStoreTimestamps } = parts
    const { keyspace = 0, timeoutMs = defaultTimeoutMs, readFrom } = options
    const labels = toLabels(options.labels ?? {})
    if (!Number.isInteger(keyspace) || keyspace < 0 || keyspace > keyspaceMax) {
      throw new InvalidArgumentError(`keyspace must be a whole number from 0 to ${keyspaceMax}`)
    }
    const wholeMs = (this.#timeoutMs = toTimeoutMs(timeoutMs))
    // Commits and rollbacks use the connections for a while after `close`. The program's own calls must not.
    const isClosed = (): boolean => this.#isClosed
    this.#pd = pd
    this.pd = pdUntil(pd, isClosed)
    this.#onClose = parts.onClose
    const aborts = parts.aborts ?? new AbortWatch()
    const { pool, router } = openRouter({ env, pd, openChannel, openTunnel, aborts, labels })
    this.#pool = pool
    this.#router = router.until(isClosed)
    this.raw = new RawClient(this.#router, keyspace, wholeMs)
    this.#txn = new TxnClient(
      { env, router, pd, aborts, prefersStoreTimestamps },
      { keyspace, timeoutMs: wholeMs, readFrom: toReadFrom(readFrom, labels), labels },
    )
  }

  /** Starts a transaction. End it with `commit` or `rollback`. Transactional keys are separate from the keys of `raw`. */
  begin(options?: TxnOptions): Transaction {
    return this.#txn.begin(options)
  }

  /** Starts a transaction whose writes need not fit into memory, for bulk loads and migrations. */
  beginLarge(options?: LargeTxnOptions): LargeTransaction {
    return this.#txn.beginLarge(options)
  }

  /**
   * Runs `body` in a transaction and commits it. After a retryable error `body` runs again from the start, so it must be safe to
   * repeat. An exception from `body` rolls back. A commit with an unknown outcome (CommitUndeterminedError) is never retried.
   * It resolves only if the transaction committed, or if `body` called `commit` or `rollback` itself.
   */
  transact<T>(body: (txn: Transaction) => Promise<T> | T, options?: TransactOptions): Promise<T> {
    return this.#txn.transact(body, options)
  }

  /**
   * Returns a consistent, read-only view of the transactional keys.
   * @param ts  a timestamp of this cluster. Default: the time of the first read
   */
  snapshot(ts?: bigint, options?: SnapshotOptions): Snapshot {
    return this.#txn.snapshot(ts, options)
  }

  /** Streams the changes that transactions commit in a range: `for await (const change of client.watch({ prefix: 'user/' }))`. */
  watch(options: WatchOptions): Watch {
    return this.#txn.watch(options)
  }

  /**
   * Returns the outcome of a transaction whose `commit` rejected with CommitUndeterminedError. Pass the error, or its `startTs` and
   * `primary`. A transaction that is still undecided is rolled back, so the result is final.
   *
   * Call it within `gc.life-time`. After that, GC may have deleted the commit record, and the call rejects with TooOldError if it finds
   * none.
   */
  fateOf(txn: TxnTicket, options?: ReadOptions): Promise<TxnFate> {
    return this.#txn.fateOf(txn, options)
  }

  /**
   * Permanently deletes everything between two engine keys: raw and transactional keys of every keyspace, with all their versions. It
   * bypasses transactions, and concurrent writes to the range may partly survive.
   *
   * Rejects with PartialWriteError if only some regions were emptied.
   */
  destroyRange(range: EngineRange, timeoutMs = this.#timeoutMs): Promise<void> {
    return destroyRange(this.#router, this.pd, range, toTimeoutMs(timeoutMs))
  }

  /** The client's statistics of retries and routing, by Prometheus series name. `clientMetrics` formats them as a metrics page. */
  metrics(): Readonly<Record<string, number>> {
    const forwarded = this.#pd.path?.forwardedRequests ?? 0
    const { retries, counts } = this.#router
    return {
      ...retries.metrics(),
      ...counts.metrics(),
      ...(forwarded > 0 && { 'client_forwarded_requests_total{to="pd"}': forwarded }),
    }
  }

  /** Fetches the store addresses from PD ahead of the first request. Rejects with ClosedError or the errors of PdClient. */
  warmUp(): Promise<void> {
    return this.#isClosed ? Promise.reject(new ClosedError()) : this.#pool.refresh()
  }

  /**
   * Rolls back open transactions and lets running commits finish, for at most a second. Requests that are still running then reject
   * with ClosedError, or UndeterminedError for writes that were sent. New calls reject at once. Idempotent.
   */
  close(): void {
    if (this.#isClosed) return
    this.#isClosed = true
    const cleanup = this.#txn.close()
    if (cleanup === undefined) this.#leave()
    else
      void cleanup.then(() => {
        this.#leave()
      })
  }

  #leave(): void {
    this.#pool.close()
    this.#pd.close()
    this.#onClose?.()
  }
}
