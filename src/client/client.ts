import type { Env } from '../common/env.js'
import type { Labels } from '../common/labels.js'
import type { PdClient } from '../pd/api.js'
import { keyspaceMax } from '../rawkv/codec.js'
import { AbortWatch } from '../transport/abort-watch.js'
import type { RpcChannel } from '../transport/api.js'
import { toLabels, toReadFrom, toTimeoutMs } from './arguments.js'
import type { ReadFrom } from './arguments.js'
import { destroyRange } from './destroy-range.js'
import type { EngineRange } from './destroy-range.js'
import { InvalidArgumentError } from './errors.js'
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
  /** Default 0. Keyspaces share a cluster and see nothing of each other. */
  readonly keyspace?: number
  /** Of every operation that brings no time-out of its own. Default 10 s. */
  readonly timeoutMs?: number
  /** Of reads of transactions and snapshots that do not say it themselves. Default: the leader. */
  readonly readFrom?: ReadFrom
  /** Where this client stands, by the stores' labels and most general first: `{ zone: 'dc1', rack: 'r7' }`. For `readFrom: 'nearest'`. */
  readonly labels?: Labels
}

/** What a client is made of; the simulator and tests bring their own. */
export interface ClientParts {
  readonly env: Env
  /** Closed with the client. */
  readonly pd: PdClient
  readonly openChannel: (address: string) => RpcChannel
  /** The one that its channels have too; default: one of its own. */
  readonly aborts?: AbortWatch
  /** Last step of `close`, once: for what was opened for this client alone. */
  readonly onClose?: () => void
}

export const defaultTimeoutMs = 10_000

/** A connection to a cluster: regions learnt, links to stores. Many requests at once; one per process is enough. */
export class KarstClient {
  readonly raw: RawClient
  readonly pd: PdClient
  readonly #pool: StorePool
  readonly #txn: TxnClient
  readonly #router: Router
  readonly #timeoutMs: number
  readonly #onClose: (() => void) | undefined
  #isClosed = false

  constructor(parts: ClientParts, options: ClientOptions = {}) {
    const { env, pd, openChannel } = parts
    const { keyspace = 0, timeoutMs = defaultTimeoutMs, readFrom } = options
    const labels = toLabels(options.labels ?? {})
    if (!Number.isInteger(keyspace) || keyspace < 0 || keyspace > keyspaceMax) {
      throw new InvalidArgumentError(`keyspace is a whole number from 0 to ${keyspaceMax}`)
    }
    const wholeMs = this.#timeoutMs = toTimeoutMs(timeoutMs)
    this.pd = pd
    this.#onClose = parts.onClose
    const aborts = parts.aborts ?? new AbortWatch()
    const { pool, router } = openRouter({ env, pd, openChannel, aborts, labels })
    this.#pool = pool
    this.#router = router
    this.raw = new RawClient(router, keyspace, wholeMs)
    this.#txn = new TxnClient({ env, router, pd, aborts }, { keyspace, timeoutMs: wholeMs, readFrom: toReadFrom(readFrom, labels), labels })
  }

  /** A transaction to be ended by `commit` or `rollback`. Keys and values of transactions and those of `raw` do not mix. */
  begin(options?: TxnOptions): Transaction { return this.#txn.begin(options) }

  /** One whose writes need not fit into memory: for loads and migrations. */
  beginLarge(options?: LargeTxnOptions): LargeTransaction { return this.#txn.beginLarge(options) }

  /**
   * Runs `body` in a transaction and commits it. After a retryable error `body` runs again from the start, so it must be safe to
   * repeat. An exception from `body` rolls back. A commit with an unknown outcome (CommitUndeterminedError) is never retried.
   * It resolves only if the transaction committed, or if `body` called `commit` or `rollback` itself.
   */
  transact<T>(body: (txn: Transaction) => Promise<T> | T, options?: TransactOptions): Promise<T> {
    return this.#txn.transact(body, options)
  }

  /** Reads that agree with each other. @param ts  a timestamp of this cluster; default: the moment of the first read */
  snapshot(ts?: bigint, options?: SnapshotOptions): Snapshot { return this.#txn.snapshot(ts, options) }

  /** `for await (const change of client.watch({ prefix: 'user/' }))`: what transactions commit there, from now on or since. */
  watch(options: WatchOptions): Watch { return this.#txn.watch(options) }

  /**
   * What became of a transaction whose `commit` ended in CommitUndeterminedError; takes the error, or its `startTs` and `primary`. If
   * nobody has decided yet it is rolled back, so that the answer is final. Ask within `gc.life-time`: later the record of a commit may be
   * gone, and where none is found it rejects with TooOldError.
   */
  fateOf(txn: TxnTicket, options?: ReadOptions): Promise<TxnFate> { return this.#txn.fateOf(txn, options) }

  /**
   * Deletes all that stands between two engine keys, for good: of transactions and raw, of every keyspace, with all versions, and
   * without a look at it. Who is at work there meanwhile may keep a part.
   */
  destroyRange(range: EngineRange, timeoutMs = this.#timeoutMs): Promise<void> {
    return destroyRange(this.#router, this.pd, range, toTimeoutMs(timeoutMs))
  }

  /** Its retries, by the names of Prometheus' series. `clientMetrics` makes a page of them. */
  metrics(): Readonly<Record<string, number>> { return this.#router.retries.metrics() }

  /** Learns the stores, so that the first request need not. Rejects with what PdClient rejects with. */
  warmUp(): Promise<void> { return this.#pool.refresh() }

  /**
   * Rolls back open transactions and lets running commits finish, for at most a second. Requests that are still running then reject
   * with ClosedError, or UndeterminedError for writes that were sent. Idempotent.
   */
  close(): void {
    if (this.#isClosed) return
    this.#isClosed = true
    const farewell = this.#txn.close()
    if (farewell === undefined) this.#leave()
    else void farewell.then(() => { this.#leave() })
  }

  #leave(): void {
    this.#pool.close()
    this.pd.close()
    this.#onClose?.()
  }
}
