import { equalBytes } from '../../common/encoding/bytes.js'
import { ts, type Ts } from '../../common/ids.js'
import type { KeyError, LockInfo } from '../../common/keys/key-error.js'
import { regionContains } from '../../common/cluster/region.js'
import { laterTs, tsNext, tsZero } from '../../common/keys/ts-codec.js'
import { engineKeyOf } from '../../rawkv/codec.js'
import { noExtras } from '../../wire/context.js'
import type { RequestContext, Requests, Responses } from '../../wire/messages.js'
import type { CarriedReads } from '../../wire/txn-messages.js'
import { ClosedError, givenMsOf, KarstError, OverloadedError, TimeoutError } from '../errors.js'
import type { Background } from './background.js'
import type { Deadline, TxnCalls } from './calls.js'
import type { CommitBound } from './commit-bound.js'
import { mayBeDestroyed, mayHaveLostRecord, tracesAt } from './commit-records.js'
import { checkLockedPut } from './entry-size.js'
import { CommitUndeterminedError, isBulkWriteConflict, lockOf, txnErrorOf, TxnLostError, userKey } from './errors.js'
import { HotKeys, queueMsWithin } from './hot-keys.js'
import { ttlFrom } from './keeper.js'
import { hasExpired, type LockResolver } from './lock-resolver.js'
import type { Mutation } from './write-buffer.js'

export interface CommitPlan {
  readonly startTs: Ts
  readonly startedAtMs: number
  readonly ttlMs: number
  readonly mutations: readonly Mutation[]
  /** The key of a mutation that leaves a lock. */
  readonly primary: Uint8Array
  /** The latest for-update timestamp of its pessimistic locks; 0 if it has none. */
  readonly forUpdateTs: Ts
  readonly asyncCommit: boolean
  readonly onePc: boolean
  /** The mutations will probably go into one prewrite, which may then commit them beyond the size limits of async commit. */
  readonly isOneRequest?: boolean
  /** A timestamp above every commit acknowledged before `commit` was called; undefined if one must be fetched from PD. */
  readonly minCommitTs: Ts | undefined
  /** Called whenever the primary key's prewrite may have left a lock, with the time from which its TTL counts at the earliest. */
  readonly onPrimaryLocked: (atMs: number) => void
  /**
   * Runs after all prewrites, and throws if the transaction must not commit at this timestamp. Without `carried` it forces two phases,
   * because with async or one-phase commit a prewrite already decides the transaction.
   */
  readonly checkAt?: ((commitTs: Ts) => Promise<unknown>) | undefined
  /** All that `checkAt` checks, if the leader of the written keys can do that instead. */
  readonly carried?: CarriedReads | undefined
  /** Limits the commit timestamp. A store that would exceed its `safeTs` falls back to two phases. */
  readonly bound?: CommitBound | undefined
}

export interface CommitParts {
  readonly calls: TxnCalls
  readonly resolver: LockResolver
  readonly background: Background
  readonly isClosed: () => boolean
}

/** With async commit the primary lock lists all other keys, so their number and size are limited, as in TiKV's clients. */
const asyncKeysMax = 256
const asyncKeyBytesMax = 4_096
/** In a transaction of up to this many keys, those in the primary's region are committed in the same request. */
const togetherMax = 256
/** The largest value for async commit. With a larger one, the list of secondaries might not fit into the raft entry. */
const asyncValueBytesMax = 4 << 20
const afterwardsMsMin = 10_000
/** The `maxCommitTs` that the protocol requires with `obtainsTs`: without a new timestamp, the commit falls back to two phases. */
const tooLow = ts(1n)

/**
 * Commits a transaction's writes atomically (Percolator §2.2, with TiKV's optimizations).
 *
 *   two phases     prewrite all ─▶ timestamp ─▶ commit the primary: decided ─▶ the others, in the background
 *   async commit   timestamp ─▶ prewrite all: decided ─▶ commit all, in the background
 *   one phase      timestamp ─▶ prewrite the only region: decided, nothing is left to do
 *
 * Far from PD, the stores obtain the timestamp before a prewrite. A store may fall back to a slower mode.
 *
 * Every failure before the deciding request is sent is definite. After that, a failure is a CommitUndeterminedError unless a store
 * reports the outcome.
 */
export class Committer {
  readonly #parts: CommitParts
  readonly #calls: TxnCalls
  readonly #plan: CommitPlan
  /** The keys whose mutations leave a lock. */
  readonly #locking: readonly Uint8Array[]
  readonly #secondaries: readonly Uint8Array[] | undefined
  readonly #tryOnePc: boolean
  /** The keys to roll back on failure: all of them, unless fewer were certainly prewritten. */
  #prewritten: readonly Uint8Array[]
  #minCommitTs = tsZero
  /** Whether the stores, instead of the client, fetch the lower bound of the commit timestamp from PD. */
  #obtainsTs = false
  #onePcCommitTs = tsZero
  #asyncCommitTs = tsZero
  #isAsync: boolean
  /**
   * A one-phase request may have committed although its response was lost, and the next response need not say so: the region has split,
   * or the store does not know carried reads.
   */
  #mayHaveCommitted = false
  #triedOnePc = false
  /** The mutations of the prewrites that got no response, and may yet arrive. */
  #unanswered: Set<Mutation> | undefined
  /** A store has refused keys that no unanswered prewrite had, so those cannot have decided the transaction. */
  #isRefusedOutright = false
  /** The prewrite has met locks, but its unanswered copies would decide the transaction once those are gone. */
  #isInDoubt = false
  #primarySentAtMs = Infinity
  /** No lock of the transaction has a shorter TTL. Pessimistic locks may be as old as the transaction. */
  #lockTtlMin: bigint | undefined
  /** Set once a prewrite has met a lock. */
  #hotKeys: HotKeys | undefined

  constructor(parts: CommitParts, plan: CommitPlan) {
    this.#parts = parts
    this.#calls = parts.calls
    this.#plan = plan
    this.#locking = plan.mutations.filter(({ op }) => op !== 'CheckNotExists').map(({ key }) => key)
    this.#prewritten = this.#locking
    const isSmall =
      this.#locking.length <= asyncKeysMax &&
      this.#locking.reduce((sum, key) => sum + key.length, 0) <= asyncKeyBytesMax
    // CheckNotExists leaves no lock or record. A resolver would commit an async commit whose check failed, and a repeated one-phase
    // prewrite could fail the check after its first copy has committed.
    const mayDecideEarly = (isSmall || plan.isOneRequest === true) && this.#locking.length === plan.mutations.length
    this.#isAsync =
      plan.asyncCommit &&
      isSmall &&
      mayDecideEarly &&
      plan.checkAt === undefined &&
      plan.mutations.every(({ value }) => value.length <= asyncValueBytesMax)
    this.#tryOnePc = plan.onePc && mayDecideEarly && (plan.checkAt === undefined || plan.carried !== undefined)
    this.#secondaries = this.#isAsync ? this.#locking.filter(key => !equalBytes(key, plan.primary)) : undefined
  }

  /** @returns the commit timestamp */
  async run(deadline: Deadline): Promise<Ts> {
    const { mutations, primary, forUpdateTs } = this.#plan
    // A single one-phase write needs no lock, and `put` has checked its size.
    if (mutations.length > 1 || !this.#tryOnePc || this.#plan.carried !== undefined) {
      const kind = forUpdateTs === tsZero ? 'optimistic' : 'pessimistic'
      for (const { key, value } of mutations) checkLockedPut(key, value.length, primary, kind)
    }
    try {
      return await this.#run(deadline)
    } catch (error) {
      if (error instanceof CommitUndeterminedError) void this.#parts.background.run(() => this.#settle())
      throw error
    }
  }

  /** Whether a prewrite whose response was lost may have decided the transaction. */
  get #mayBeDecided(): boolean {
    if (this.#unanswered === undefined || this.#isRefusedOutright) return false
    return this.#triedOnePc || this.#secondaries !== undefined
  }

  /**
   * Looks for the commit of a request whose response was lost, and completes it. Call it before any rollback.
   * @param isRefusalTrusted  the caller knows what it means if the keys show nothing; otherwise the outcome is then unknown
   */
  async #survivingCommit(deadline: Deadline, isRefusalTrusted = false): Promise<Ts | undefined> {
    const keys = this.#locking.length <= togetherMax ? this.#locking : [this.#plan.primary]
    const { commitTs, locked, isRolledBack } = await tracesAt(this.#calls, this.#plan, keys, deadline)
    if (commitTs !== tsZero) {
      await this.#commitLater(keys === this.#locking ? locked : this.#locking, commitTs)
      return commitTs
    }
    if (isRefusalTrusted || isRolledBack || locked.some(key => equalBytes(key, this.#plan.primary))) return undefined
    throw mayBeDestroyed(this.#plan)
  }

  /** Decides an undetermined commit in the background, so that other transactions need not wait for its locks to expire. */
  async #settle(): Promise<void> {
    const { startTs, primary } = this.#plan
    const commitTs = await this.#parts.resolver.end(startTs, primary, this.#afterwards())
    if (commitTs === tsZero) this.#rollBack()
    else await this.#commitLater(this.#locking, commitTs)
  }

  async #run(deadline: Deadline): Promise<Ts> {
    try {
      if (this.#isAsync || this.#tryOnePc) {
        // A store that obtains the timestamp ignores `maxCommitTs`.
        this.#obtainsTs =
          (this.#plan.minCommitTs ?? this.#plan.bound) === undefined && this.#calls.isShortcutFor(this.#locking)
        if (this.#obtainsTs) this.#calls.router.counts.add('client_store_timestamps_total')
        this.#minCommitTs =
          this.#plan.minCommitTs ?? tsNext(this.#obtainsTs ? this.#plan.startTs : await this.#calls.timestamp(deadline))
      } else this.#minCommitTs = tsNext(this.#plan.startTs)
      const refusal = await this.#prewrite(deadline)
      this.#isInDoubt = false
      if (refusal !== undefined) return await this.#giveUp(refusal, deadline)
    } catch (error) {
      if (error instanceof CommitUndeterminedError) throw error
      if (this.#isInDoubt && error instanceof KarstError) throw this.#undetermined(error)
      this.#rollBack()
      throw error
    }
    if (this.#onePcCommitTs !== tsZero) return this.#onePcCommitTs
    if (this.#locking.length === 0) {
      const { checkAt, bound } = this.#plan
      const now = (checkAt ?? bound) === undefined ? tsZero : await this.#calls.timestamp(deadline)
      bound?.check(now)
      await checkAt?.(now)
      return this.#plan.startTs
    }
    if (!this.#isAsync) return (await this.#committedInOnePhase(deadline)) ?? (await this.#commitPrimary(deadline))
    if (this.#mayHaveExpired(this.#asyncCommitTs)) await this.#confirmAsyncCommit(deadline)
    await this.#commitLater(this.#locking, this.#asyncCommitTs)
    return this.#asyncCommitTs
  }

  /**
   * Whether another transaction may have rolled this one back before its last prewrite. That prewrite normally fails on the rollback
   * record, but `destroyKeys` may have removed it, and the keys in other regions have lost their locks.
   */
  #mayHaveExpired(commitTs: Ts): boolean {
    const { startTs } = this.#plan
    return this.#locking.length > 1 && hasExpired({ lockVersion: startTs, lockTtl: this.#lockTtlMin! }, commitTs)
  }

  async #confirmAsyncCommit(deadline: Deadline): Promise<void> {
    // Slow disks make every commit this late, so the usual case must need no further write.
    const isTouched = await mayHaveLostRecord(this.#calls, this.#plan, deadline, this.#locking).catch(
      (error: unknown) => this.#throwUndetermined(error),
    )
    if (!isTouched || (await this.#forceOutcome(deadline)) !== tsZero) return
    // Another client may have committed the transaction, and then destroyed the record at its primary key.
    const { commitTs, locked, isRolledBack } = await tracesAt(this.#calls, this.#plan, this.#secondaries!, deadline)
    if (commitTs !== tsZero) return
    if (!isRolledBack && locked.length === 0) throw mayBeDestroyed(this.#plan)
    this.#rollBack()
    throw new TxnLostError(this.#plan.startTs, 'its locks had expired')
  }

  /** Decides the transaction at its primary key, as a reader would. @returns its commit timestamp, or 0 */
  #forceOutcome(deadline: Deadline): Promise<Ts> {
    return this.#parts.resolver
      .end(this.#plan.startTs, this.#plan.primary, deadline)
      .catch((error: unknown) => this.#throwUndetermined(error))
  }

  #throwUndetermined(error: unknown): never {
    throw error instanceof KarstError ? this.#undetermined(error) : error
  }

  // ---- first phase ----

  /** @returns the error if a store has refused the prewrite */
  async #prewrite(deadline: Deadline): Promise<KeyError | undefined> {
    const { mutations } = this.#plan
    const backoff = this.#calls.backoff()
    const granted: Uint8Array[] = []
    for (let wanted: readonly Mutation[] = mutations; wanted.length > 0;) {
      if (this.#parts.isClosed()) throw new ClosedError()
      const round = wanted
      const left: Mutation[] = []
      const locks: LockInfo[] = []
      let refusal: KeyError | undefined
      const shape = {
        name: 'KvPrewrite' as const,
        keys: round.map(({ key }) => key),
        valueBytes: (at: number) => round[at]!.value.length,
        request: (context: RequestContext, part: readonly number[]) =>
          this.#request(
            context,
            part.map(at => round[at]!),
            deadline,
          ),
        onUndetermined: (part: readonly number[]) => this.#onUndetermined(part.map(at => round[at]!)),
        take: (part: readonly number[], response: Responses['KvPrewrite']): number => {
          for (const error of response.errors) {
            const lock = lockOf(error)
            if (lock === undefined) {
              refusal ??= error
              this.#isRefusedOutright ||= part.some(at => this.#unanswered?.has(round[at]!) !== true)
            } else locks.push(lock)
          }
          if (response.errors.length > 0) left.push(...part.map(at => round[at]!))
          else {
            for (const at of part) granted.push(round[at]!.key)
            this.#granted(
              response,
              part.some(at => equalBytes(round[at]!.key, this.#plan.primary)),
            )
          }
          return part.length
        },
      }
      try {
        await this.#calls.batch(shape, deadline)
        if (refusal !== undefined && this.#plan.forUpdateTs === tsZero) this.#prewritten = granted
      } catch (error) {
        // The other keys were certainly not prewritten. Rolling them back would cost an overloaded store as much as the commit.
        const isUntouched = round === mutations && left.length === 0 && this.#plan.forUpdateTs === tsZero
        if (error instanceof OverloadedError && isUntouched) this.#prewritten = granted
        // A definite refusal of one part decides the transaction, even if another part's response is missing.
        if (refusal === undefined) throw this.#lost(error, deadline)
      }
      if (refusal !== undefined) return refusal
      this.#isInDoubt = (this.#isAsync || this.#triedOnePc) && left.every(one => this.#unanswered?.has(one) === true)
      const rival = this.#rivalIn(locks, granted.length > 0)
      // On the first encounter, only back off briefly.
      if (
        rival !== undefined &&
        backoff.times('lock') > 0 &&
        (await this.#parts.resolver.clearDead([rival], deadline)) !== undefined
      ) {
        this.#prewritten = granted
        return { kind: 'Locked', lock: rival }
      }
      if (locks.length > 0) await this.#parts.resolver.clear(locks, this.#calls.beforeCommit(deadline), backoff)
      wanted = left
    }
    return undefined
  }

  /**
   * The lock that this commit yields to, if any. A commit can queue for one hot key, but several are never free together, so `transact`
   * then locks them one by one.
   */
  #rivalIn(locks: readonly LockInfo[], hasLocks: boolean): LockInfo | undefined {
    if (locks.length === 0) return undefined
    const hot = (this.#hotKeys ??= new HotKeys()).add(locks)
    return locks.find(lock => hasLocks && this.#mayWaitForUs(lock)) ?? (this.#hotKeys.size > 1 ? hot : undefined)
  }

  /**
   * Two live transactions that each hold some locks and wait for the other's would deadlock. So the younger yields to the
   * older, and both yield to a pessimistic lock, whose owner may be waiting for any transaction.
   */
  #mayWaitForUs({ lockType, lockVersion }: LockInfo): boolean {
    return lockType === 'PessimisticLock' || lockVersion < this.#plan.startTs
  }

  #request(context: RequestContext, mutations: readonly Mutation[], deadline: Deadline): Requests['KvPrewrite'] {
    const { startTs, startedAtMs, ttlMs, primary, forUpdateTs } = this.#plan
    const isOnePhase = this.#isOnePhase(mutations)
    const carried = isOnePhase ? this.#plan.carried : undefined
    // A store that ignores the carried reads must not commit.
    const tryOnePc = isOnePhase && carried === undefined
    this.#mayHaveCommitted ||= this.#triedOnePc && !tryOnePc
    this.#triedOnePc ||= isOnePhase
    const hasPrimary = mutations.some(({ key }) => equalBytes(key, primary))
    if (hasPrimary) this.#primarySentAtMs = Math.min(this.#primarySentAtMs, this.#calls.nowMs)
    const lockTtl = ttlFrom(startedAtMs, this.#calls.nowMs, ttlMs)
    this.#lockTtlMin ??= forUpdateTs === tsZero ? lockTtl : BigInt(Math.floor(ttlMs))
    return {
      context,
      // With `wasRead`, a store reports that a key was destroyed, instead of writing it a second time.
      mutations: this.#mayBeDecided ? mutations.map(one => ({ ...one, wasRead: true })) : mutations,
      primary,
      startTs,
      forUpdateTs,
      tryOnePc,
      skipConstraintCheck: false,
      isRetryRequest: false,
      assertionLevel: 'Off',
      generation: 0n,
      lockTtl,
      txnSize: BigInt(this.#locking.length),
      minCommitTs: this.#minCommitTs,
      obtainsTs: this.#obtainsTs,
      maxCommitTs: this.#obtainsTs ? tooLow : (this.#plan.bound?.safeTs ?? tsZero),
      txnSource: 0n,
      waitMs: (this.#hotKeys?.size ?? 0) > 0 ? queueMsWithin(deadline, this.#calls.nowMs) : undefined,
      secondaries: tryOnePc || this.#secondaries === undefined ? undefined : hasPrimary ? this.#secondaries : [],
      readTs: carried?.readTs,
      readKeys: carried?.readKeys,
      readBounds: carried?.readBounds,
      readRegions: carried?.readRegions,
    }
  }

  #isOnePhase(mutations: readonly Mutation[]): boolean {
    return this.#tryOnePc && mutations.length === this.#plan.mutations.length
  }

  /** The primary lock may exist, and must outlast the retries. A one-phase prewrite normally leaves none. */
  #onUndetermined(mutations: readonly Mutation[]): void {
    for (const mutation of mutations) (this.#unanswered ??= new Set()).add(mutation)
    if (!this.#isOnePhase(mutations) && mutations.some(({ key }) => equalBytes(key, this.#plan.primary)))
      this.#plan.onPrimaryLocked(this.#primarySentAtMs)
  }

  #granted({ minCommitTs, onePcCommitTs }: Responses['KvPrewrite'], hasPrimary: boolean): void {
    if (hasPrimary && onePcCommitTs === tsZero) this.#plan.onPrimaryLocked(this.#primarySentAtMs)
    this.#onePcCommitTs = laterTs(this.#onePcCommitTs, onePcCommitTs)
    this.#asyncCommitTs = laterTs(this.#asyncCommitTs, minCommitTs)
    if (minCommitTs === tsZero) this.#isAsync = false
  }

  /** With async or one-phase commit, a prewrite with an unknown outcome may have decided the transaction. With two phases it cannot. */
  #lost(error: unknown, deadline: Deadline): unknown {
    if (!(error instanceof KarstError) || !error.isUndetermined) return error
    if (this.#isAsync || this.#tryOnePc) return this.#undetermined(error)
    const cause = causeOf(error)
    return cause.isUndetermined ? new TimeoutError(givenMsOf(deadline), cause.message) : cause
  }

  #undetermined(error: KarstError): CommitUndeterminedError {
    return new CommitUndeterminedError(this.#plan.startTs, userKey(this.#plan.primary), causeOf(error).message, {
      cause: error,
    })
  }

  /**
   * A write conflict or an existing key is permanent, so no copy of the request can succeed. Other refusals may be temporary. If a prewrite
   * can decide the transaction, a delayed copy could then still commit it, so the outcome is forced at the primary key.
   *
   * A destruction may have removed the commit record of a copy whose response was lost. If no key shows a commit, all may have been
   * destroyed, so the outcome is unknown.
   */
  async #giveUp(refusal: KeyError, deadline: Deadline): Promise<Ts> {
    const { startTs } = this.#plan
    const survivingTs = this.#mayBeDecided ? await this.#survivingCommit(deadline, true) : undefined
    if (survivingTs !== undefined) return survivingTs
    if (this.#mayBeDecided && isBulkWriteConflict(refusal)) throw mayBeDestroyed(this.#plan)
    const isFinal = refusal.kind === 'WriteConflict' || refusal.kind === 'AlreadyExist'
    if (!isFinal && (this.#isAsync || this.#tryOnePc)) {
      const commitTs = await this.#forceOutcome(deadline)
      if (commitTs !== tsZero) {
        await this.#commitLater(this.#locking, commitTs)
        return commitTs
      }
    }
    throw txnErrorOf(refusal, startTs)
  }

  // ---- second phase ----

  /** @returns the commit timestamp if an earlier one-phase request has already committed the transaction */
  async #committedInOnePhase(deadline: Deadline): Promise<Ts | undefined> {
    if (!this.#mayHaveCommitted) return undefined
    if (this.#mayBeDecided) return await this.#survivingCommit(deadline)
    const { commitTs } = await tracesAt(this.#calls, this.#plan, [this.#plan.primary], deadline)
    return commitTs === tsZero ? undefined : commitTs
  }

  async #commitPrimary(deadline: Deadline): Promise<Ts> {
    const { startTs, primary } = this.#plan
    const places =
      this.#locking.length <= togetherMax ? this.#locking.map(key => ({ key, engineKey: engineKeyOf(key) })) : []
    for (;;) {
      let together: readonly Uint8Array[] = [primary]
      let isRepeated = false as boolean
      try {
        const commitTs = await this.#commitTs(deadline)
        if (this.#mayHaveExpired(commitTs) && (await mayHaveLostRecord(this.#calls, this.#plan, deadline)))
          throw new TxnLostError(startTs, 'its locks had expired, and its primary key was destroyed or ingested')
        this.#plan.bound?.check(commitTs)
        if (this.#plan.checkAt !== undefined) await this.#plan.checkAt(commitTs)
        const {
          errors: [error],
        } = await this.#calls.ask(
          'KvCommit',
          primary,
          (context, { region }) => {
            together =
              places.length === 0
                ? [primary]
                : places.filter(place => regionContains(region, place.engineKey)).map(({ key }) => key)
            return { context, keys: together, startTs, commitTs }
          },
          deadline,
          undefined,
          () => (isRepeated = true),
        )
        if (error === undefined) {
          const done = new Set(together)
          await this.#commitLater(
            this.#locking.filter(key => !done.has(key)),
            commitTs,
          )
          return commitTs
        }
        // A reader has pushed the lock's minimum commit timestamp, so retry with a new one.
        if (error.kind === 'CommitTsExpired') continue
        const survivingTs = isRepeated ? await this.#survivingCommit(deadline) : undefined
        if (survivingTs !== undefined) return survivingTs
        throw txnErrorOf(error, startTs)
      } catch (error) {
        if (error instanceof CommitUndeterminedError) throw error
        if (error instanceof KarstError && error.isUndetermined) throw this.#undetermined(error)
        this.#rollBack()
        throw error
      }
    }
  }

  /**
   * A commit timestamp from PD. After a fallback, some keys have async-commit locks, whose timestamps can be ahead of PD. A reader
   * passes a lock that is above its own timestamp, so the commit must not be below any of them.
   */
  async #commitTs(deadline: Deadline): Promise<Ts> {
    for (;;) {
      const now = await this.#calls.timestamp(deadline)
      if (now >= this.#asyncCommitTs) return now
      await this.#calls.pause(1, deadline, 'PD has not reached the timestamp that a store calculated')
    }
  }

  /** Commits the remaining keys in the background. It waits for the responses only if too many background tasks are running. */
  async #commitLater(keys: readonly Uint8Array[], commitTs: Ts): Promise<void> {
    if (keys.length === 0) return
    const { startTs } = this.#plan
    const { background } = this.#parts
    const isAwaited = background.isFull
    // A store delays these commits to batch them, because usually no caller waits. It does not delay a request that has extras.
    const contextOf = (context: RequestContext): RequestContext =>
      isAwaited ? { ...context, extras: context.extras ?? noExtras } : context
    const done = background.run(() =>
      this.#calls.each(
        'KvCommit',
        keys,
        (context, part) => ({ context: contextOf(context), startTs, commitTs, keys: part }),
        this.#afterwards(),
      ),
    )
    await (isAwaited ? done : this.#calls.flushed())
  }

  /** The deadline for background cleanup. Reusing a short commit timeout would leave locks behind. */
  #afterwards(): Deadline {
    return this.#calls.deadline(Math.max(afterwardsMsMin, this.#plan.ttlMs))
  }

  #rollBack(): void {
    const { startTs } = this.#plan
    if (this.#prewritten.length === 0) return
    void this.#parts.background.run(() =>
      this.#calls.each(
        'KvBatchRollback',
        this.#prewritten,
        (context, keys) => ({ context, startTs, keys }),
        this.#afterwards(),
      ),
    )
  }
}

/** The underlying cause of an unknown outcome: a timeout, an abort or a lost connection. */
function causeOf(error: KarstError): KarstError {
  let cause = error
  while (cause.isUndetermined && cause.cause instanceof KarstError) cause = cause.cause
  return cause
}
