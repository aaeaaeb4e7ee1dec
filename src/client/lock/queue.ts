/**
 * One client's access to one lock. Its waiters and observers share a view, one watch that keeps the view current, and one task that
 * evicts expired entries. All entries age at the same time, so any number of dead waiters delay the queue by one TTL.
 *
 * The view only says when a transaction is worth trying. Each transaction reads the records again. So a watch that lags or fails delays a
 * waiter until the next entry seems to expire, and changes no outcome.
 */
import type { Timer } from '../../common/env.js'
import { tsMax } from '../../common/keys/ts-codec.js'
import { KarstError, PdUnreachableError, PermissionDeniedError, TimeoutError, TooOldError } from '../errors.js'
import { RetryableTxnError } from '../txn/errors.js'
import { Transaction, type TxnServices } from '../txn/transaction.js'
import { Watch, type WatchFeeds } from '../txn/watch.js'
import type { WatchEvent } from '../txn/watch-transactions.js'
import { Places } from './places.js'
import { QueueView, type QueueState } from './queue-view.js'
import {
  checkPlace,
  entryText,
  holderKey,
  holderTicket,
  lockKeys,
  toEntry,
  toHolder,
  type Holder,
} from '../fencing/records.js'

/** The watch outlives its last user by this long, so that a busy lock does not start one for each waiter. */
const lingerMs = 1_000
/** A client that dies in the middle of a commit blocks the lock's keys for this long. */
const lockTtlMs = 1_000

/** Whether the same transaction can succeed later. Those of a lock can all be repeated after an unknown outcome. */
export const isTransient = (error: unknown): boolean =>
  error instanceof RetryableTxnError ||
  error instanceof TimeoutError ||
  error instanceof PdUnreachableError ||
  error instanceof TooOldError ||
  (error instanceof KarstError && error.isUndetermined)

export class LockQueue {
  readonly name: string
  readonly services: TxnServices
  readonly view = new QueueView()
  readonly places: Places
  /** The tickets of this client's contenders. They count before their entries are visible, so that its calls are served in order. */
  readonly #own = new Set<bigint>()
  readonly #feeds: WatchFeeds
  /** Called after each change. */
  readonly #sleepers = new Set<() => void>()
  #firstTicket: bigint | undefined
  #followers = 0
  #following: AbortController | undefined
  #linger: Timer | undefined
  /** An error of the watch or the eviction that a retry cannot fix. The followers get it. */
  #failure: Error | undefined

  constructor(services: TxnServices, feeds: WatchFeeds, name: string) {
    this.services = services
    this.#feeds = feeds
    this.name = name
    this.places = new Places(services.calls.env)
  }

  get nowMs(): number {
    return this.services.calls.nowMs
  }

  // ---- the order ----

  enter(ticket: bigint): void {
    this.#own.add(ticket)
    this.#firstTicket = undefined
  }

  exit(ticket: bigint): void {
    if (this.#own.delete(ticket)) this.#notify()
  }

  /** Whether the lock seems free for one of this client's tickets. */
  isTurn(ticket: bigint): boolean {
    if (this.view.holder !== undefined) return false
    this.#firstTicket ??= [...this.view.tickets, ...this.#own].reduce((low, one) => (one < low ? one : low), tsMax)
    return this.#firstTicket === ticket
  }

  isOverdue(ticket: bigint): boolean {
    return !this.#own.has(ticket) && this.view.isOverdue(ticket, this.nowMs, this.services.calls.about)
  }

  /** For the error of a call that leaves now: what it has been waiting for, if the holder is probably dead. */
  get expiryText(): string | undefined {
    const { leader } = this.view
    if (leader === undefined || !this.isOverdue(leader.ticket)) return undefined
    const leftMs = this.view.leftMs(leader.ticket, this.nowMs)
    return (
      `the holder of lock ${JSON.stringify(this.name)} seems dead, and a caller must stay ${leftMs} ms longer for it to expire: ` +
      "raise the signal's timeout, or call again"
    )
  }

  /** Whether the holder and all waiters before `ticket` are probably dead. */
  isAbandoned(ticket: bigint): boolean {
    const { holder, tickets } = this.view
    if (holder !== undefined && !this.isOverdue(holder.ticket)) return false
    return [...tickets, ...this.#own].every(other => other >= ticket || this.isOverdue(other))
  }

  /** Dead contenders do not count, or nobody could join to evict them. @throws LimitExceededError */
  checkLength(ticket: bigint): void {
    const all = new Set([...this.view.tickets, ...this.#own])
    checkPlace([...all].filter(other => other < ticket && !this.isOverdue(other)).length + 1)
  }

  // ---- transactions ----

  /** Runs one attempt of a transaction on the lock's keys. */
  async attempt<T>(
    withinMs: number,
    signal: AbortSignal | undefined,
    body: (txn: Transaction) => Promise<T>,
  ): Promise<T> {
    const limitMs = Math.max(1, Math.ceil(withinMs))
    const options = { timeoutMs: limitMs, withinMs: limitMs, lockTtlMs, priority: 'high', readFrom: 'leader' } as const
    const txn = new Transaction(this.services, { ...options, isolation: 'snapshot', ...(signal && { signal }) })
    try {
      const result = await body(txn)
      await txn.commit()
      return result
    } finally {
      void txn.rollback()
    }
  }

  async readHolder(txn: Transaction): Promise<Holder | undefined> {
    const key = holderKey(this.name)
    return toHolder(key, await txn.get(key))
  }

  /** Reads the holder and the entries, and updates the view. */
  async read(txn: Transaction): Promise<QueueState> {
    const { view, name } = this
    const { ts: before, floor } = view
    const holder = await this.readHolder(txn)
    const start = lockKeys.key(name, holder !== undefined && holder.ticket < floor ? holder.ticket : floor)
    const rows = await txn.scan({ start, end: lockKeys.range(name).end }).toArray()
    const entries = new Map(rows.map(({ key, value }) => [lockKeys.parse(key)[1], toEntry(key, value)]))
    const state = { ts: txn.startTs!, holder, entries }
    // A view that has not changed since the read began is older, even if the cluster was put back to a copy with earlier timestamps.
    if (state.ts > view.ts || view.ts === before) {
      view.load(state, this.nowMs)
      this.#notify()
    }
    return state
  }

  // ---- waiting ----

  /** Resolves when `isDue` holds after a change, at the monotonic time `atMs`, or when `signal` aborts. @throws the queue's failure */
  async until(isDue: () => boolean, atMs: number, signal: AbortSignal): Promise<void> {
    const { env, aborts } = this.services.calls
    const isOver = (): boolean => signal.aborted || this.#failure !== undefined || isDue()
    if (!isOver()) {
      await new Promise<void>(resolve => {
        const wake = (): void => {
          timer?.cancel()
          this.#sleepers.delete(check)
          aborts.remove(signal, wake)
          resolve()
        }
        const check = (): void => {
          if (isOver()) wake()
        }
        const timer = atMs === Infinity ? undefined : env.setTimer(Math.max(1, atMs - this.nowMs), wake)
        this.#sleepers.add(check)
        aborts.add(signal, wake)
      })
    }
    if (this.#failure !== undefined) throw this.#failure
  }

  /** Resolves after `ms`, or when `signal` aborts or the client's connections close. */
  async sleep(ms: number, signal?: AbortSignal): Promise<void> {
    await this.services.calls.router.sleep(ms, signal).catch(() => undefined)
  }

  #notify(): void {
    this.#firstTicket = undefined
    for (const check of this.#sleepers) check()
  }

  // ---- following ----

  /** Keeps the view current and evicts expired entries, until the returned function is called. The view must have been read. */
  follow(): () => void {
    this.#followers++
    this.#linger?.cancel()
    // An observer whose consumer is not reading keeps an old failure alive. A new follower starts afresh.
    if (this.#failure !== undefined) this.stop()
    if (this.#following === undefined && !this.#feeds.isClosed) {
      const { signal } = (this.#following = new AbortController())
      for (const task of [this.#watch(signal), this.#evict(signal)]) {
        task.catch((error: unknown) => {
          if (signal.aborted) return
          this.#failure ??= error as Error
          this.#notify()
          if (this.#followers === 0) this.stop()
        })
      }
    }
    return () => {
      if (--this.#followers > 0) return
      if (this.#failure !== undefined || this.#following === undefined) this.stop()
      else this.#linger = this.services.calls.env.setTimer(lingerMs, this.stop)
    }
  }

  readonly stop = (): void => {
    this.#linger?.cancel()
    this.#following?.abort()
    this.#following = this.#failure = undefined
  }

  async #watch(signal: AbortSignal): Promise<void> {
    const { calls, timeoutMs } = this.services
    for (let backoff = calls.backoff(); !signal.aborted;) {
      try {
        const watch = new Watch(this.#feeds, { ...lockKeys.range(this.name), from: this.view.ts, signal })
        for await (const event of watch.transactions()) {
          this.#apply(event)
          backoff = calls.backoff()
        }
      } catch (error) {
        // Whatever has ended the watch, a new read makes up for it, and reports an error that lasts.
        if (!(error instanceof KarstError)) throw error
      }
      if (!signal.aborted) await this.sleep(backoff.nextMs('pd'), signal)
      if (!signal.aborted) await this.attempt(timeoutMs, signal, txn => this.read(txn)).catch(skipTransient)
    }
  }

  #apply({ commitTs, changes }: WatchEvent): void {
    const { view, nowMs } = this
    if (commitTs <= view.ts) return
    view.ts = commitTs
    for (const { key, value } of changes) {
      const [, ticket] = lockKeys.parse(key)
      if (ticket === holderTicket) view.holder = toHolder(key, value)
      else view.set(ticket, value && toEntry(key, value), nowMs)
    }
    this.#notify()
  }

  async #evict(signal: AbortSignal): Promise<void> {
    const { calls, timeoutMs } = this.services
    for (let backoff = calls.backoff(); !signal.aborted;) {
      const atMs = this.view.dueAtMs
      const nowMs = this.nowMs
      if (nowMs < atMs) {
        backoff = calls.backoff()
        await this.until(() => this.view.dueAtMs < atMs, atMs, signal)
        continue
      }
      try {
        await this.attempt(timeoutMs, signal, txn => this.#deleteExpired(txn))
      } catch (error) {
        // An observer with the role read-only cannot evict. The attempt's read has still confirmed what has expired.
        if (error instanceof PermissionDeniedError) {
          this.view.markDead(nowMs)
          this.#notify()
        } else skipTransient(error)
        await this.sleep(backoff.nextMs('conflict'), signal)
      }
    }
  }

  /** Also records the silence of a suspect holder. A renewal writes the entry too, so the two cannot both commit. */
  async #deleteExpired(txn: Transaction): Promise<void> {
    const { holder, entries } = await this.read(txn)
    const { view, name, nowMs } = this
    const held = holder && entries.get(holder.ticket)
    const isHeld = holder !== undefined && held !== undefined && !view.hasExpired(holder.ticket, held, nowMs)
    for (const [ticket, entry] of entries) {
      // PD's time is enough to remove a waiter from a free lock's queue: if it is alive, it only loses its turn.
      if (view.hasExpired(ticket, entry, nowMs) || (!isHeld && view.isSuspect(ticket, entry, nowMs)))
        txn.delete(lockKeys.key(name, ticket))
    }
    if (holder === undefined) return
    const key = lockKeys.key(name, holder.ticket)
    if (!isHeld) {
      txn.delete(holderKey(name))
      txn.delete(key)
    } else if (view.isSuspect(holder.ticket, held, nowMs))
      txn.put(key, entryText({ ...held, silentMs: held.ttlMs - view.leftMs(holder.ticket, nowMs) }))
  }
}

export function skipTransient(error: unknown): void {
  if (!isTransient(error)) throw error
}
