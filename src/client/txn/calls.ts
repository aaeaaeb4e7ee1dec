import type { Env } from '../../common/env.js'
import { tsLogicalBits, type StoreId, type Ts } from '../../common/ids.js'
import { tsZero } from '../../common/keys/ts-codec.js'
import { PdUnavailableError, type PdClient, type WallSample } from '../../pd/api.js'
import { engineKeyOf } from '../../rawkv/codec.js'
import type { AbortListeners } from '../../transport/outgoing/abort-listeners.js'
import type { GcStatus, RequestContext, Requests, Responses } from '../../wire/messages.js'
import type { TxnRequests } from '../../wire/txn-messages.js'
import type { Priority } from '../arguments.js'
import { Backoff } from '../flow/backoff.js'
import { Batch, type BatchShape } from '../batch.js'
import {
  AbortedError,
  givenMsOf,
  KarstError,
  OverloadedError,
  PartialWriteError,
  PdUnreachableError,
  PermissionDeniedError,
  TimeoutError,
} from '../errors.js'
import type { Progress } from '../progress.js'
import { outcomeError } from '../raw-scan.js'
import { pdDenial, type Build, type CallKind, type CallSettings, type ReadSource } from '../routing/region-call.js'
import { ResponseTime } from '../flow/response-time.js'
import { HistoryCache, type History } from '../history.js'
import type { Router } from '../routing/router.js'
import { tracePromise } from '../tracing.js'
import { ScanHolds } from './scan-holds.js'
import { Waits } from '../flow/waits.js'
import { WatchBarrier } from './watch-barrier.js'

export type TxnRpc = keyof TxnRequests

/** The deadline of an operation, shared by all its requests. */
export interface Deadline {
  /** The deadline, in monotonic time. */
  readonly atMs: number
  /** The timeout that the caller passed. */
  readonly timeoutMs: number
  /** The transaction's `withinMs`, if that ends first. Errors then report it. */
  readonly givenMs?: number | undefined
  readonly signal: AbortSignal | undefined
  /** The priority of all requests of the operation. */
  readonly priority?: Priority | undefined
  /** That of the transaction or scan. */
  readonly progress?: Progress | undefined
}

export interface TxnParts {
  readonly env: Env
  readonly router: Router
  readonly pd: PdClient
  readonly aborts: AbortListeners
  /** Makes stores fetch timestamps from PD for the client even where that saves no time. */
  readonly prefersStoreTimestamps?: boolean | undefined
}

/** A command waits for Raft, so it gets longer than a read before another peer is tried. All commands are safe to repeat. */
const attemptMs = 3_000
const recentMs = 1_000
/** A store obtains the timestamp only if that saves this much, and a quarter of the client's round trip to PD. */
const savingMsMin = 10
const pdIsSilent = 'PD did not return a timestamp'
/** Only these requests can decide a transaction, so only their unknown outcomes are tracked. The others are retried like reads. */
const deciding: ReadonlySet<TxnRpc> = new Set<TxnRpc>(['KvPrewrite', 'KvCommit'])
const kindOf = (name: TxnRpc): CallKind => (deciding.has(name) ? 'idempotentWrite' : 'read')

/** Sends transactional requests to the regions of their keys, within a deadline. */
export class TxnCalls {
  readonly env: Env
  readonly router: Router
  readonly scanHolds: ScanHolds = new ScanHolds(this)
  readonly #parts: TxnParts
  readonly #waits: Waits
  readonly #history: HistoryCache
  readonly #responseTime = new ResponseTime()
  #barrier: WatchBarrier | undefined
  #last = tsZero
  #lastAtMs = 0

  constructor(parts: TxnParts) {
    this.#history = new HistoryCache(parts.pd)
    this.#parts = parts
    this.env = parts.env
    this.router = parts.router
    this.#waits = new Waits(parts.env, parts.aborts)
  }

  get nowMs(): number {
    return this.router.nowMs
  }
  /** The one GC barrier of the client's watches and slow scans. */
  get barrier(): WatchBarrier {
    return (this.#barrier ??= new WatchBarrier(this.env, this.#parts.pd))
  }
  get aborts(): AbortListeners {
    return this.#parts.aborts
  }

  /** An estimate of PD's time, from the last timestamp. It is too low if there has been none, or if PD's clock has jumped since. */
  get about(): Ts {
    return (this.#last + (BigInt(Math.floor(this.nowMs - this.#lastAtMs)) << tsLogicalBits)) as Ts
  }

  /** Whether this timestamp, or a later one, has arrived from PD. */
  hasReceived(ts: Ts): boolean {
    return ts <= this.#last
  }

  /** The time since the last timestamp arrived. */
  get sampleAgeMs(): number {
    return this.#last === tsZero ? Infinity : this.nowMs - this.#lastAtMs
  }

  /** Records a timestamp that PD has just issued. */
  observe(ts: Ts): void {
    if (ts <= this.#last) return
    this.#last = ts
    this.#lastAtMs = this.nowMs
  }

  /** Whether any store could save time by obtaining a timestamp. */
  get isPdFar(): boolean {
    return (this.#parts.pd.path?.roundTripMs ?? 0) >= savingMsMin || this.#parts.prefersStoreTimestamps === true
  }

  /** Whether letting this store obtain a timestamp saves enough time, compared with the client's own round trip to PD. */
  isShortcut(storeId: StoreId): boolean {
    const ownMs = this.#parts.pd.path?.roundTripMs ?? 0
    const storeMs = this.router.pool.pdRoundTripMs(storeId)
    return this.#parts.prefersStoreTimestamps === true
      ? storeMs < Infinity
      : ownMs - storeMs >= Math.max(savingMsMin, ownMs / 4)
  }

  /** Whether `isShortcut` holds for the leaders of all these wire keys, as far as the cache knows them. */
  isShortcutFor(keys: readonly Uint8Array[]): boolean {
    return (
      this.isPdFar &&
      keys.every(key => {
        const leader = this.router.find({ key: engineKeyOf(key), isBefore: false })?.leader
        return leader !== undefined && this.isShortcut(leader.storeId)
      })
    )
  }

  /** An estimate of PD's time, based on a timestamp that is at most a second old. */
  async recent(deadline: Deadline): Promise<Ts> {
    return this.#last !== tsZero && this.nowMs - this.#lastAtMs <= recentMs
      ? this.about
      : await this.timestamp(deadline)
  }

  /** @param whole  the deadline of the whole transaction */
  deadline(
    timeoutMs: number,
    signal?: AbortSignal,
    whole?: Deadline,
    priority?: Priority,
    progress?: Progress,
  ): Deadline {
    const atMs = this.nowMs + timeoutMs
    return whole !== undefined && whole.atMs < atMs
      ? { atMs: whole.atMs, timeoutMs, givenMs: whole.timeoutMs, signal, priority, progress }
      : { atMs, timeoutMs, givenMs: undefined, signal, priority, progress }
  }

  /** The deadline of a wait after which a request must still have time to decide a commit. */
  beforeCommit(deadline: Deadline): Deadline {
    return { ...deadline, atMs: deadline.atMs - this.#responseTime.marginMs(givenMsOf(deadline)) }
  }

  /** @throws AbortedError, TimeoutError */
  settings(kind: CallKind, deadline: Deadline, obstacle = 'no time was left'): CallSettings {
    const { atMs, signal, priority, progress } = deadline
    if (signal?.aborted) throw new AbortedError({ cause: signal.reason })
    const timeoutMs = Math.ceil(atMs - this.nowMs)
    const givenMs = givenMsOf(deadline)
    if (timeoutMs <= 0) throw new TimeoutError(givenMs, obstacle)
    const responseTime = kind === 'read' ? undefined : this.#responseTime
    return { kind, timeoutMs, givenMs, signal, attemptMs, priority, readFrom: undefined, responseTime, progress }
  }

  /** @throws AbortedError, TimeoutError */
  reading(deadline: Deadline, readFrom: ReadSource | undefined, kind: CallKind = 'read'): CallSettings {
    const settings = this.settings(kind, deadline)
    return readFrom === undefined ? settings : { ...settings, readFrom }
  }

  /** Sends a request to the region of the wire key `key`. */
  ask<N extends TxnRpc>(
    name: N,
    key: Uint8Array,
    build: Build<N>,
    deadline: Deadline,
    readFrom?: ReadSource,
    onUndetermined?: () => void,
  ): Promise<Responses[N]> {
    return new Promise((resolve, reject) => {
      const usual = this.reading(deadline, readFrom, kindOf(name))
      const settings = onUndetermined === undefined ? usual : { ...usual, onUndetermined }
      this.router.request(name, { key: engineKeyOf(key), isBefore: false }, build, settings, outcome =>
        outcome.kind === 'done' ? resolve(outcome.value) : reject(outcomeError(outcome)),
      )
    })
  }

  /** Sends requests to the regions of many keys concurrently. Rejects with an unknown outcome if any, else with the first failure. */
  async batch<N extends TxnRpc>(shape: BatchShape<N>, deadline: Deadline, readFrom?: ReadSource): Promise<void> {
    try {
      await new Batch(this.router, shape, this.reading(deadline, readFrom, kindOf(shape.name))).run()
    } catch (error) {
      throw error instanceof PartialWriteError && error.cause instanceof KarstError ? error.cause : error
    }
  }

  /** Like `batch`, but ignores the responses. For cleanup that another client can finish. */
  each<N extends TxnRpc>(
    name: N,
    keys: readonly Uint8Array[],
    request: (context: RequestContext, keys: readonly Uint8Array[]) => Requests[N],
    deadline: Deadline,
  ): Promise<void> {
    return this.batch(
      {
        name,
        keys,
        valueBytes: () => 0,
        request: (context, part) =>
          request(
            context,
            part.map(at => keys[at]!),
          ),
        take: part => part.length,
      },
      deadline,
    )
  }

  /** A new timestamp from PD: the last of `count` consecutive ones. */
  timestamp(deadline: Deadline, count = 1): Promise<Ts> {
    const requests = this.router.tracing?.requests
    return requests?.hasSubscribers === true
      ? tracePromise(requests, { method: 'Tso', attempts: 0 }, () => this.#timestamp(deadline, count))
      : this.#timestamp(deadline, count)
  }

  async #timestamp(deadline: Deadline, count: number): Promise<Ts> {
    this.settings('read', deadline)
    let ts: Ts
    try {
      ts = await this.within(this.#parts.pd.tso(count), deadline, pdIsSilent)
    } catch (error) {
      const overload = error instanceof TimeoutError ? this.#parts.pd.path?.overload : undefined
      if (overload !== undefined) throw new OverloadedError(givenMsOf(deadline), 'PD', overload)
      ts = await this.#retryAtPd(error, 'no timestamp', () => this.#parts.pd.tso(count), deadline)
    }
    if (count > 1) ts = (ts + BigInt(count - 1)) as Ts
    this.observe(ts)
    return ts
  }

  /** Changes when the client learns that a history of any keyspace has ended. */
  get historyMark(): number | undefined {
    return this.#parts.pd.path?.historyMark
  }

  /** Undefined before the first timestamp from PD. */
  get wallSample(): WallSample | undefined {
    return this.#parts.pd.path?.wallSample
  }

  /** The keyspace's history as of the last timestamp from PD, or later. */
  async history(keyspace: number, deadline: Deadline): Promise<History> {
    const request = (): Promise<History> => this.#history.fetch(keyspace)
    return (
      this.#history.get(keyspace) ??
      (await this.within(request(), deadline, pdIsSilent).catch((error: unknown) =>
        this.#retryAtPd(error, 'no history', request, deadline),
      ))
    )
  }

  /** The GC safe point. No store has collected versions above it. */
  async safePoint(deadline: Deadline): Promise<Ts> {
    this.settings('read', deadline)
    const request = (): Promise<GcStatus> => this.#parts.pd.getGcStatus()
    const status = await this.within(request(), deadline, pdIsSilent).catch((error: unknown) =>
      this.#retryAtPd(error, 'no safe point', request, deadline),
    )
    return status.safePoint
  }

  #throwIfDenied(error: unknown): void {
    const refusal = error instanceof TimeoutError ? this.#parts.pd.path?.certificateRefusal : undefined
    const denial = refusal === undefined ? pdDenial(error) : new PermissionDeniedError(refusal)
    if (denial !== undefined) throw denial
  }

  /** The PD client gives up after the client's timeout, and an operation may have a longer one. */
  async #retryAtPd<T>(first: unknown, what: string, request: () => Promise<T>, deadline: Deadline): Promise<T> {
    this.#throwIfDenied(first)
    if (!(first instanceof PdUnavailableError)) throw first
    for (const backoff = this.backoff(); ;) {
      try {
        await this.pause(backoff.nextMs('pd'), deadline, pdIsSilent)
        return await this.within(request(), deadline, pdIsSilent)
      } catch (error) {
        this.#throwIfDenied(error)
        if (error instanceof TimeoutError) throw new PdUnreachableError(`${what}: ${first.message}`, { cause: first })
        if (!(error instanceof PdUnavailableError)) throw error
      }
    }
  }

  /**
   * Resolves once the requests that were just started have reached their sockets, which is at the end of the event-loop iteration. A call
   * that leaves cleanup to the background ends with this, because its process may exit or be frozen as soon as the call settles.
   */
  flushed(): Promise<void> {
    // A closed client runs no deferred calls.
    return new Promise(resolve => (this.router.pool.isClosed ? resolve() : this.env.defer(resolve)))
  }

  /** See Waits.within. */
  within<T>(work: Promise<T>, deadline: Deadline, obstacle: string): Promise<T> {
    return this.#waits.within(work, deadline, obstacle)
  }

  backoff(): Backoff {
    return new Backoff(this.env.random, this.router.retries)
  }

  /** @param obstacle  what the caller waits for, reported if the deadline expires */
  async pause(ms: number, deadline: Deadline, obstacle: string): Promise<void> {
    const leftMs = deadline.atMs - this.nowMs
    if (leftMs <= 1) throw new TimeoutError(givenMsOf(deadline), obstacle)
    await this.router.sleep(Math.min(ms, leftMs), deadline.signal)
    this.settings('read', deadline, obstacle)
  }
}
