import { textKey } from '../../common/encoding/bytes.js'
import { tsLogicalBits, type Ts } from '../../common/ids.js'
import type { KeyError, LockInfo } from '../../common/keys/key-error.js'
import { laterTs, tsMax, tsZero } from '../../common/keys/ts-codec.js'
import type { Backoff } from '../flow/backoff.js'
import { KarstError, keyText } from '../errors.js'
import type { Background } from './background.js'
import type { Deadline, TxnCalls } from './calls.js'
import { DestroyedReadError, isBulkWriteConflict, lockOf, txnErrorOf, userKey } from './errors.js'

/** The status of the transaction that a lock belongs to. */
type Verdict =
  /** The transaction committed at `commitTs`, or was rolled back if that is 0. */
  | { readonly kind: 'ended'; readonly commitTs: Ts }
  /** The transaction is live, and cannot commit below `minCommitTs` (0: unknown). If `pushed`, it can only commit above the reader. */
  | { readonly kind: 'pushed' | 'alive'; readonly minCommitTs: Ts }
  /** A pessimistic lock that is no longer needed. `isAll`: nor are the transaction's other pessimistic locks. */
  | { readonly kind: 'stray'; readonly isAll: boolean }

/** The key that a prewritten lock names as its primary has a lock that names another. */
class PrimaryMismatchError extends KarstError {}

const alive: Verdict = { kind: 'alive', minCommitTs: tsZero }

/** The transactions whose locks a snapshot's reads skip (`resolved`) or read through (`committed`). */
export interface Passes {
  readonly ts: Ts
  resolved: readonly Ts[]
  committed: readonly Ts[]
}

/** The most transaction outcomes that are cached. The oldest is evicted first. */
const fatesMax = 2_048
/** How many transactions' statuses a snapshot remembers, unless one read meets more. Older ones are checked again. */
const passesMax = 256
/** A transaction with at least this many keys has its locks resolved per region instead of per key. */
const largeTxnSize = 16n

export const hasExpired = (lock: Pick<LockInfo, 'lockVersion' | 'lockTtl'>, now: Ts): boolean =>
  (lock.lockVersion >> tsLogicalBits) + lock.lockTtl < now >> tsLogicalBits

/** An outcome holds for one primary only: at any other key, a committed transaction looks rolled back. */
const txnOf = ({ lockVersion, primaryLock }: LockInfo): string => `${lockVersion} ${textKey(primaryLock)}`

/**
 * Resolves the locks of other transactions: checks the status at the primary key, and applies the outcome to the other keys. A
 * transaction whose primary lock has expired is rolled back.
 */
export class LockResolver {
  readonly #calls: TxnCalls
  readonly #background: Background
  readonly #fates = new Map<string, Ts>()

  constructor(calls: TxnCalls, background: Background) {
    this.#calls = calls
    this.#background = background
  }

  /** Handles the locks that a read met. Retry the read when it resolves. @throws the first error that is not a lock */
  async pass(errors: readonly KeyError[], passes: Passes, deadline: Deadline, backoff: Backoff): Promise<void> {
    const met = locksOf(errors, passes.ts)
    if (this.#isBrief(met, backoff)) return await this.#wait(met[0]!, deadline, backoff)
    let living: LockInfo | undefined
    const plus = (known: readonly Ts[], ts: Ts): Ts[] =>
      [...known, ts].slice(-Math.max(passesMax, known.length, 2 * met.length))
    for (const locks of groupsOf(met)) {
      const [lock] = locks as [LockInfo]
      const verdict = await this.#checkStatus(lock, passes.ts, deadline)
      if (verdict.kind === 'alive' || verdict.kind === 'stray') living = lock
      else if (verdict.kind === 'ended' && verdict.commitTs !== tsZero && verdict.commitTs <= passes.ts) {
        passes.committed = plus(passes.committed, lock.lockVersion)
      } else passes.resolved = plus(passes.resolved, lock.lockVersion)
      if (verdict.kind !== 'ended') continue
      void this.#background.run(() => this.#finish(locks, verdict.commitTs, this.#calls.deadline(deadline.timeoutMs)))
    }
    if (living !== undefined) await this.#wait(living, deadline, backoff)
  }

  /** Handles the locks that a write met. Retry the write when it resolves. */
  async clear(locks: readonly LockInfo[], deadline: Deadline, backoff: Backoff): Promise<void> {
    const living = this.#isBrief(locks, backoff) ? locks[0] : await this.clearDead(locks, deadline)
    if (living !== undefined) await this.#wait(living, deadline, backoff)
  }

  /** True if it is better to back off once before a status check. Most locks belong to running commits, which a check would slow down. */
  #isBrief(locks: readonly LockInfo[], backoff: Backoff): boolean {
    return (
      backoff.times('lock') === 0 &&
      locks.every(lock => !hasExpired(lock, this.#calls.about) && !this.#fates.has(txnOf(lock)))
    )
  }

  /** Removes the locks of finished and expired transactions. @returns a lock that remains */
  async clearDead(locks: readonly LockInfo[], deadline: Deadline): Promise<LockInfo | undefined> {
    let living: LockInfo | undefined
    for (const group of groupsOf(locks)) {
      const [lock] = group as [LockInfo]
      // Skip the status check of an unexpired pessimistic lock. All waiters would query the same primary, and hardly ever learn anything.
      const isHeld = lock.lockType === 'PessimisticLock' && !hasExpired(lock, await this.#calls.recent(deadline))
      if (isHeld || !(await this.#remove(group, deadline))) living = lock
    }
    return living
  }

  /**
   * For GC: checks every transaction, whether or not its locks have expired.
   *
   * A client that breaks the protocol can leave a lock that no outcome fits: its primary names yet another primary, or another key has
   * committed at a timestamp that the lock rules out. Such a lock would stop GC for ever.
   * @param mayDiscard  whether to roll back such a lock
   * @returns a lock of each transaction that still has any
   */
  async clearAll(
    locks: readonly LockInfo[],
    deadline: Deadline,
    mayDiscard: (lock: LockInfo) => boolean = () => false,
  ): Promise<LockInfo[]> {
    const remaining: LockInfo[] = []
    for (const group of groupsOf(locks)) {
      const isGone = group.every(mayDiscard) ? this.#removeOrDiscard(group, deadline) : this.#remove(group, deadline)
      if (!(await isGone)) remaining.push(group[0]!)
    }
    return remaining
  }

  /** @returns whether the locks are gone */
  async #removeOrDiscard(group: readonly LockInfo[], deadline: Deadline): Promise<boolean> {
    let commitTs = tsZero
    try {
      if (await this.#remove(group, deadline)) return true
      const verdict = await this.#checkStatus(group[0]!, tsZero, deadline)
      if (verdict.kind !== 'ended') return false
      commitTs = verdict.commitTs
    } catch (error) {
      if (!(error instanceof PrimaryMismatchError)) throw error
    }
    // One lock fails the request for all, so each gets its transaction's outcome alone before it is given up.
    let isGone = true
    for (const lock of group) {
      const alone = [{ ...lock, txnSize: 1n }]
      if (await this.#finish(alone, commitTs, deadline)) continue
      if (!(await this.#finish(alone, tsZero, deadline))) isGone = false
    }
    return isGone
  }

  /** @returns whether the locks are gone */
  async #remove(group: readonly LockInfo[], deadline: Deadline): Promise<boolean> {
    const verdict = await this.#checkStatus(group[0]!, tsZero, deadline)
    if (verdict.kind === 'ended') return await this.#finish(group, verdict.commitTs, deadline)
    if (verdict.kind === 'stray') await this.#giveBack(group, verdict.isAll, deadline)
    return verdict.kind === 'stray'
  }

  /**
   * For watches: the outcome of a prewritten lock's transaction (`commitTs` 0: rolled back), or else the lowest timestamp at which it
   * can still commit (0: unknown). That one is pushed above `readTs` where the transaction allows it.
   */
  async status(
    lock: LockInfo,
    readTs: Ts,
    deadline: Deadline,
  ): Promise<{ readonly commitTs: Ts } | { readonly minCommitTs: Ts }> {
    const verdict = await this.#checkStatus(lock, readTs, deadline)
    return verdict.kind === 'stray' ? { minCommitTs: tsZero } : verdict
  }

  /** Decides the transaction if it is still undecided. @returns its commit timestamp, or 0 if it is rolled back */
  async end(startTs: Ts, primary: Uint8Array, deadline: Deadline): Promise<Ts> {
    const lock: LockInfo = {
      primaryLock: primary,
      key: primary,
      lockVersion: startTs,
      lockTtl: 0n,
      txnSize: 0n,
      lockType: 'Put',
      lockForUpdateTs: tsZero,
      useAsyncCommit: false,
      minCommitTs: tsZero,
      secondaries: [],
    }
    for (const backoff = this.#calls.backoff(); ;) {
      const verdict = await this.#checkStatus(lock, tsZero, deadline)
      if (verdict.kind === 'ended') return verdict.commitTs
      await this.#wait(lock, deadline, backoff)
    }
  }

  #wait(lock: LockInfo, deadline: Deadline, backoff: Backoff): Promise<void> {
    return this.#calls.pause(
      backoff.nextMs('lock'),
      deadline,
      `transaction ${lock.lockVersion} has ${keyText(userKey(lock.key))} locked`,
    )
  }

  /** Checks the status of a lock's transaction at its primary key. @param readTs  0 if the caller is a writer */
  async #checkStatus(lock: LockInfo, readTs: Ts, deadline: Deadline): Promise<Verdict> {
    const { lockVersion: lockTs, primaryLock: primary } = lock
    const known = this.#fates.get(txnOf(lock))
    const resolvingPessimisticLock = lock.lockType === 'PessimisticLock'
    if (known !== undefined)
      return resolvingPessimisticLock ? { kind: 'stray', isAll: true } : { kind: 'ended', commitTs: known }
    const currentTs = lock.lockTtl === 0n ? tsMax : await this.#calls.timestamp(deadline)
    for (let [rollbackIfNotExist, forceSyncCommit] = [false, false]; ;) {
      const { errors, ...status } = await this.#calls.ask(
        'KvCheckTxnStatus',
        primary,
        context => ({
          context,
          primary,
          lockTs,
          callerStartTs: readTs,
          currentTs,
          rollbackIfNotExist,
          forceSyncCommit,
          resolvingPessimisticLock,
          verifyIsPrimary: true,
        }),
        deadline,
      )
      const [error] = errors
      if (error !== undefined) {
        if (error.kind === 'PrimaryMismatch' && resolvingPessimisticLock) return { kind: 'stray', isAll: false }
        if (error.kind === 'PrimaryMismatch')
          throw new PrimaryMismatchError('Refused', `the store returned ${error.kind}`)
        if (error.kind !== 'TxnNotFound') throw txnErrorOf(error, lockTs)
        if (!hasExpired(lock, currentTs)) return alive
        rollbackIfNotExist = true
      } else if (status.lock === undefined) {
        // The primary is locked first. If its lock is missing and the TTL has expired, the region's other locks are dead too.
        const isOver = status.action !== 'LockNotExistDoNothing' || hasExpired(lock, currentTs)
        if (resolvingPessimisticLock) return { kind: 'stray', isAll: isOver }
        return this.#learn(lock, status.commitTs)
      } else if (!status.lock.useAsyncCommit || forceSyncCommit) {
        // A pessimistic lock may exist only in its leader's memory, and its minCommitTs may be lost with it.
        const minCommitTs = status.lock.lockType === 'PessimisticLock' ? tsZero : status.lock.minCommitTs
        return { kind: status.action === 'MinCommitTSPushed' ? 'pushed' : 'alive', minCommitTs }
      } else if (!hasExpired(status.lock, currentTs)) return alive
      else {
        const commitTs = await this.#endOfAsyncCommit(status.lock, deadline)
        if (commitTs === undefined) forceSyncCommit = true
        else {
          await this.#finish(
            [status.lock, ...status.lock.secondaries.map(key => ({ ...lock, key, txnSize: 1n }))],
            commitTs,
            deadline,
          )
          return this.#learn(lock, commitTs)
        }
      }
    }
  }

  #learn(lock: LockInfo, commitTs: Ts): Verdict {
    this.#fates.set(txnOf(lock), commitTs)
    if (this.#fates.size > fatesMax) this.#fates.delete(this.#fates.keys().next().value!)
    return { kind: 'ended', commitTs }
  }

  /**
   * An async commit is committed if and only if all its keys were prewritten.
   * @returns the commit timestamp; 0 if it is rolled back; undefined if it has fallen back to two phases
   */
  async #endOfAsyncCommit(
    { lockVersion: startTs, minCommitTs, secondaries }: LockInfo,
    deadline: Deadline,
  ): Promise<Ts | undefined> {
    let commitTs = minCommitTs
    let ended: Ts | undefined
    let isAsync = true
    await this.#calls.batch(
      {
        name: 'KvCheckSecondaryLocks',
        keys: secondaries,
        valueBytes: () => 0,
        request: (context, part) => ({ context, startTs, keys: part.map(at => secondaries[at]!) }),
        take: (part, { errors: [error], locks, commitTs: committed }) => {
          if (error !== undefined) throw txnErrorOf(error, startTs)
          if (committed !== tsZero || locks.length < part.length) ended = laterTs(ended ?? tsZero, committed)
          for (const lock of locks) {
            isAsync &&= lock.useAsyncCommit
            commitTs = laterTs(commitTs, lock.minCommitTs)
          }
          return part.length
        },
      },
      deadline,
    )
    return ended ?? (isAsync ? commitTs : undefined)
  }

  /** Commits or rolls back locks of one transaction. @returns false: a store has refused, and some of them may remain */
  async #finish(locks: readonly LockInfo[], commitTs: Ts, deadline: Deadline): Promise<boolean> {
    const fates = [{ startTs: locks[0]!.lockVersion, commitTs }]
    const isLarge = locks.some(lock => lock.txnSize >= largeTxnSize && !lock.useAsyncCommit)
    const keys = locks.map(lock => lock.key)
    let isDone = true
    await this.#calls.batch(
      {
        name: 'KvResolveLock',
        keys,
        valueBytes: () => 0,
        request: (context, part) => ({ context, fates, keys: isLarge ? [] : part.map(at => keys[at]!) }),
        take: (part, { errors }) => {
          isDone &&= errors.length === 0
          return part.length
        },
      },
      deadline,
    )
    return isDone
  }

  #giveBack(locks: readonly LockInfo[], isAll: boolean, deadline: Deadline): Promise<void> {
    const startTs = locks[0]!.lockVersion
    return this.#calls.each(
      'KvPessimisticRollback',
      locks.map(lock => lock.key),
      (context, keys) => ({ context, startTs, forUpdateTs: tsMax, keys: isAll ? [] : keys }),
      deadline,
    )
  }
}

/** @throws the first error that is not a lock */
function locksOf(errors: readonly KeyError[], startTs: Ts): LockInfo[] {
  return errors.map(error => {
    const lock = lockOf(error)
    if (error.kind === 'WriteConflict' && isBulkWriteConflict(error))
      throw new DestroyedReadError(userKey(error.key), startTs, error.conflictCommitTs)
    if (lock === undefined) throw txnErrorOf(error, startTs)
    return lock
  })
}

/**
 * Locks that one status check decides. Pessimistic locks of a transaction are separate from its prewritten ones: they are released
 * whatever the outcome is, and they may name an earlier primary.
 */
export function groupsOf(locks: readonly LockInfo[]): Iterable<readonly LockInfo[]> {
  if (locks.length === 1) return [locks]
  const groups = new Map<string, LockInfo[]>()
  for (const lock of locks) {
    const name = `${lock.lockType === 'PessimisticLock'} ${txnOf(lock)}`
    const group = groups.get(name)
    if (group === undefined) groups.set(name, [lock])
    else group.push(lock)
  }
  return groups.values()
}
