import { equalBytes } from '../../common/bytes.js'
import type { Ts } from '../../common/ids.js'
import type { KeyError, LockInfo } from '../../common/key-error.js'
import { regionContains } from '../../common/region.js'
import { laterTs, tsNext, tsZero } from '../../common/ts-codec.js'
import { engineKeyOf } from '../../rawkv/codec.js'
import type { RequestContext, Requests, Responses } from '../../wire/messages.js'
import { ClosedError, KarstError, TimeoutError } from '../errors.js'
import type { Background } from './background.js'
import type { Deadline, TxnCalls } from './calls.js'
import { checkLockedPut } from './entry-size.js'
import { CommitUndeterminedError, lockOf, txnErrorOf, userKey } from './errors.js'
import { HotKeys, queueMsWithin } from './hot-keys.js'
import { ttlFrom } from './keeper.js'
import type { LockResolver } from './lock-resolver.js'
import type { Mutation } from './write-buffer.js'

export interface CommitPlan {
  readonly startTs: Ts
  readonly startedAtMs: number
  readonly ttlMs: number
  readonly mutations: readonly Mutation[]
  /** Of a mutation that leaves a lock. */
  readonly primary: Uint8Array
  /** The latest of its pessimistic locks; 0: it has none. */
  readonly forUpdateTs: Ts
  readonly asyncCommit: boolean
  readonly onePc: boolean
  /** Above all that was acknowledged before commit was called; undefined: a timestamp has to be fetched for that. */
  readonly minCommitTs: Ts | undefined
}

export interface CommitParts {
  readonly calls: TxnCalls
  readonly resolver: LockResolver
  readonly background: Background
  readonly isClosed: () => boolean
}

/** With async commit the primary's lock lists all other keys: as many as are worth it, as in TiKV's clients. */
const asyncKeysMax = 256
const asyncKeyBytesMax = 4_096
/** Keys that are committed together with the primary, when they are in its region. */
const togetherMax = 256
/** Next to a larger value, the list of secondaries might not fit into the raft entry. */
const asyncValueBytesMax = 4 << 20
const afterwardsMsMin = 10_000

/**
 * Carries a transaction's writes out, all or none (Percolator §2.2 with TiKV's shortcuts).
 *
 *   two phases     prewrite all ─▶ timestamp ─▶ commit the primary: decided ─▶ the others, in the background
 *   async commit   timestamp ─▶ prewrite all: decided ─▶ commit all, in the background
 *   one phase      timestamp ─▶ prewrite the only region: decided, nothing is left to do
 *
 * The store may grant less than it is asked for. Until the request that decides is sent, each failure is certain; later it is
 * CommitUndeterminedError unless a store says what became of it.
 */
export class Committer {
  readonly #parts: CommitParts
  readonly #calls: TxnCalls
  readonly #plan: CommitPlan
  /** Those that leave locks behind. */
  readonly #locking: readonly Uint8Array[]
  readonly #secondaries: readonly Uint8Array[] | undefined
  readonly #tryOnePc: boolean
  /** What has to be rolled back if it comes to that: all, unless it is certain that less was prewritten. */
  #prewritten: readonly Uint8Array[]
  #minCommitTs = tsZero
  #onePcCommitTs = tsZero
  #asyncCommitTs = tsZero
  #isAsync: boolean
  /** One phase was asked for, and the region was cut before it was granted: it may be all over since the answer that never came. */
  #isCut = false
  #askedOnePc = false
  /** Set once a prewrite has met a lock. */
  #hotKeys: HotKeys | undefined

  constructor(parts: CommitParts, plan: CommitPlan) {
    this.#parts = parts
    this.#calls = parts.calls
    this.#plan = plan
    this.#locking = plan.mutations.filter(({ op }) => op !== 'CheckNotExists').map(({ key }) => key)
    this.#prewritten = this.#locking
    const isSmall = this.#locking.length <= asyncKeysMax && this.#locking.reduce((sum, key) => sum + key.length, 0) <= asyncKeyBytesMax
    // CheckNotExists leaves no lock or record. A resolver would commit an async commit whose check failed, and a repeated one-phase
    // prewrite could fail the check after its first copy has committed.
    const mayDecideEarly = isSmall && this.#locking.length === plan.mutations.length
    this.#isAsync = plan.asyncCommit && mayDecideEarly && plan.mutations.every(({ value }) => value.length <= asyncValueBytesMax)
    this.#tryOnePc = plan.onePc && mayDecideEarly
    this.#secondaries = this.#isAsync ? this.#locking.filter(key => !equalBytes(key, plan.primary)) : undefined
  }

  /** @returns the commit timestamp */
  async run(deadline: Deadline): Promise<Ts> {
    const { mutations, primary, forUpdateTs } = this.#plan
    // A single one-phase write needs no lock, and `put` has checked its size.
    if (mutations.length > 1 || !this.#tryOnePc) {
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

  /** The caller waits no longer, and the outcome is open. Others would wait for its locks until they expire: we know that it is over. */
  async #settle(): Promise<void> {
    const { startTs, primary } = this.#plan
    const commitTs = await this.#parts.resolver.end(startTs, primary, this.#afterwards())
    if (commitTs === tsZero) this.#rollBack()
    else await this.#commitLater(this.#locking, commitTs)
  }

  async #run(deadline: Deadline): Promise<Ts> {
    try {
      if (this.#isAsync || this.#tryOnePc) {
        this.#minCommitTs = this.#plan.minCommitTs ?? tsNext(await this.#calls.timestamp(deadline))
      } else this.#minCommitTs = tsNext(this.#plan.startTs)
      const refusal = await this.#prewrite(deadline)
      if (refusal !== undefined) return await this.#giveUp(refusal, deadline)
    } catch (error) {
      if (!(error instanceof CommitUndeterminedError)) this.#rollBack()
      throw error
    }
    if (this.#onePcCommitTs !== tsZero) return this.#onePcCommitTs
    if (this.#locking.length === 0) return this.#plan.startTs
    if (!this.#isAsync) return await this.#committedInOnePhase(deadline) ?? await this.#commitPrimary(deadline)
    await this.#commitLater(this.#locking, this.#asyncCommitTs)
    return this.#asyncCommitTs
  }

  // ---- first phase ----

  /** @returns why a store will not have it */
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
        name: 'KvPrewrite' as const, keys: round.map(({ key }) => key), valueBytes: (at: number) => round[at]!.value.length,
        request: (context: RequestContext, part: readonly number[]) => this.#request(context, part.map(at => round[at]!), deadline),
        take: (part: readonly number[], answer: Responses['KvPrewrite']): number => {
          for (const error of answer.errors) {
            const lock = lockOf(error)
            if (lock === undefined) refusal ??= error
            else locks.push(lock)
          }
          if (answer.errors.length > 0) left.push(...part.map(at => round[at]!))
          else {
            for (const at of part) granted.push(round[at]!.key)
            this.#granted(answer)
          }
          return part.length
        },
      }
      try {
        await this.#calls.batch(shape, deadline)
        if (refusal !== undefined && this.#plan.forUpdateTs === tsZero) this.#prewritten = granted
      } catch (error) {
        // That a store will never have a part of it outweighs that another's answer is missing.
        if (refusal === undefined) throw this.#lost(error, deadline)
      }
      if (refusal !== undefined) return refusal
      const rival = this.#rivalIn(locks, granted.length > 0)
      // The first time we only wait a moment.
      if (rival !== undefined && backoff.times('lock') > 0 && await this.#parts.resolver.clearDead([rival], deadline) !== undefined) {
        this.#prewritten = granted
        return { kind: 'Locked', lock: rival }
      }
      if (locks.length > 0) await this.#parts.resolver.clear(locks, deadline, backoff)
      wanted = left
    }
    return undefined
  }

  /**
   * The lock to which this commit yields. It can queue for one hot key, but several are never free together: `transact` then locks them
   * one by one.
   */
  #rivalIn(locks: readonly LockInfo[], hasLocks: boolean): LockInfo | undefined {
    if (locks.length === 0) return undefined
    const hot = (this.#hotKeys ??= new HotKeys()).add(locks)
    return locks.find(lock => hasLocks && this.#mayWaitForUs(lock)) ?? (this.#hotKeys.size > 1 ? hot : undefined)
  }

  /**
   * Two that have locked a part of their keys and wait for the rest would wait for ever, as both live. So the younger one gives way to the
   * older, and both to a pessimistic lock, whose owner may wait for anybody.
   */
  #mayWaitForUs({ lockType, lockVersion }: LockInfo): boolean {
    return lockType === 'PessimisticLock' || lockVersion < this.#plan.startTs
  }

  #request(context: RequestContext, mutations: readonly Mutation[], deadline: Deadline): Requests['KvPrewrite'] {
    const { startTs, startedAtMs, ttlMs, primary, forUpdateTs } = this.#plan
    const tryOnePc = this.#tryOnePc && mutations.length === this.#plan.mutations.length
    if (tryOnePc) this.#askedOnePc = true
    else if (this.#askedOnePc) this.#isCut = true
    const hasPrimary = this.#secondaries !== undefined && mutations.some(({ key }) => equalBytes(key, primary))
    return {
      context, mutations, primary, startTs, forUpdateTs, tryOnePc, skipConstraintCheck: false, isRetryRequest: false, assertionLevel: 'Off',
      generation: 0n, lockTtl: ttlFrom(startedAtMs, this.#calls.nowMs, ttlMs), txnSize: BigInt(this.#locking.length),
      minCommitTs: this.#minCommitTs, maxCommitTs: tsZero, txnSource: 0n,
      waitMs: (this.#hotKeys?.size ?? 0) > 0 ? queueMsWithin(deadline, this.#calls.nowMs) : undefined,
      secondaries: tryOnePc || this.#secondaries === undefined ? undefined : hasPrimary ? this.#secondaries : [],
    }
  }

  #granted({ minCommitTs, onePcCommitTs }: Responses['KvPrewrite']): void {
    this.#onePcCommitTs = laterTs(this.#onePcCommitTs, onePcCommitTs)
    this.#asyncCommitTs = laterTs(this.#asyncCommitTs, minCommitTs)
    if (minCommitTs === tsZero) this.#isAsync = false
  }

  /** A prewrite whose outcome is open may have been the one that decides. In two phases it never is. */
  #lost(error: unknown, { timeoutMs }: Deadline): unknown {
    if (!(error instanceof KarstError) || !error.isUndetermined) return error
    if (this.#isAsync || this.#tryOnePc) return this.#undetermined(error)
    const cause = causeOf(error)
    return cause.isUndetermined ? new TimeoutError(timeoutMs, cause.message) : cause
  }

  #undetermined(error: KarstError): CommitUndeterminedError {
    return new CommitUndeterminedError(this.#plan.startTs, userKey(this.#plan.primary), causeOf(error).message, { cause: error })
  }

  /**
   * A key that was changed stays so: no copy of the request will ever do better. Any other refusal may be of the moment; where a prewrite
   * may decide, a copy that comes late could still succeed, so one key has to say that all is over.
   */
  async #giveUp(refusal: KeyError, deadline: Deadline): Promise<Ts> {
    const { startTs, primary } = this.#plan
    const isFinal = refusal.kind === 'WriteConflict' || refusal.kind === 'AlreadyExist'
    if (!isFinal && (this.#isAsync || this.#tryOnePc)) {
      const commitTs = await this.#parts.resolver.end(startTs, primary, deadline).catch((error: unknown) => {
        throw error instanceof KarstError ? this.#undetermined(error) : error
      })
      if (commitTs !== tsZero) {
        await this.#commitLater(this.#locking, commitTs)
        return commitTs
      }
    }
    throw txnErrorOf(refusal, startTs)
  }

  // ---- second phase ----

  /** @returns the timestamp at which it stands, which is another than we would choose now */
  async #committedInOnePhase(deadline: Deadline): Promise<Ts | undefined> {
    if (!this.#isCut) return undefined
    const { startTs, primary } = this.#plan
    const { commitTs } = await this.#calls.ask('KvCheckTxnStatus', primary, context => ({
      context, primary, lockTs: startTs, callerStartTs: tsZero, currentTs: startTs, rollbackIfNotExist: false, forceSyncCommit: false,
      resolvingPessimisticLock: false, verifyIsPrimary: false,
    }), deadline).catch((error: unknown) => { throw error instanceof KarstError ? this.#undetermined(error) : error })
    return commitTs === tsZero ? undefined : commitTs
  }

  async #commitPrimary(deadline: Deadline): Promise<Ts> {
    const { startTs, primary } = this.#plan
    const places = this.#locking.length <= togetherMax ? this.#locking.map(key => ({ key, engineKey: engineKeyOf(key) })) : []
    for (;;) {
      let together: readonly Uint8Array[] = [primary]
      try {
        const commitTs = await this.#calls.timestamp(deadline)
        const { errors: [error] } = await this.#calls.ask('KvCommit', primary, (context, { region }) => {
          together = places.length === 0 ? [primary] : places.filter(place => regionContains(region, place.engineKey)).map(({ key }) => key)
          return { context, keys: together, startTs, commitTs }
        }, deadline)
        if (error === undefined) {
          const done = new Set(together)
          await this.#commitLater(this.#locking.filter(key => !done.has(key)), commitTs)
          return commitTs
        }
        // A reader who came in between was promised a later one.
        if (error.kind === 'CommitTsExpired') continue
        throw txnErrorOf(error, startTs)
      } catch (error) {
        if (error instanceof KarstError && error.isUndetermined) throw this.#undetermined(error)
        this.#rollBack()
        throw error
      }
    }
  }

  /** It is decided. @returns when the next transaction may come: at once, unless too much waits for its end */
  async #commitLater(keys: readonly Uint8Array[], commitTs: Ts): Promise<void> {
    if (keys.length === 0) return
    const { startTs } = this.#plan
    const { background } = this.#parts
    const done = background.run(() => this.#calls.each('KvCommit', keys, (context, part) => ({ context, startTs, commitTs, keys: part }),
      this.#afterwards()))
    if (background.isFull) await done
  }

  /** For what is left to do when the caller has its answer: a short time-out of the commit would leave locks behind. */
  #afterwards(): Deadline { return this.#calls.deadline(Math.max(afterwardsMsMin, this.#plan.ttlMs)) }

  #rollBack(): void {
    const { startTs } = this.#plan
    if (this.#prewritten.length === 0) return
    void this.#parts.background.run(() => this.#calls.each('KvBatchRollback', this.#prewritten, (context, keys) =>
      ({ context, startTs, keys }), this.#afterwards()))
  }
}

/** What has left an outcome open: a time-out, an abort, a lost link. */
function causeOf(error: KarstError): KarstError {
  let cause = error
  while (cause.isUndetermined && cause.cause instanceof KarstError) cause = cause.cause
  return cause
}
