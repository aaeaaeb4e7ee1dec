import { compareBytes } from '../../common/encoding/bytes.js'
import { encodeBytes } from '../../common/encoding/memcomparable.js'
import { regionContains } from '../../common/cluster/region.js'
import { physicalOf } from '../../common/ids.js'
import type { Ts } from '../../common/ids.js'
import type { LockInfo } from '../../common/keys/key-error.js'
import { laterTs, tsPrevious, tsZero } from '../../common/keys/ts-codec.js'
import { tenantLimits } from '../../common/tenant.js'
import { sampleOf } from '../../mvcc/lock-index.js'
import type { OpenTxn } from '../../mvcc/lock-index.js'
import type { Lock } from '../../mvcc/lock.js'
import type { LedRegion } from '../resolved-ts/resolved-ts.js'
import type { LeaderCalls } from './leader-calls.js'

/** The transactions that are checked at once, and that wait for it. */
const runningMax = 32
const waitingMax = 4_096
/** The outcomes that one request applies to a region. */
const fatesMax = 256
/** The secondary keys that one request checks. */
const secondariesMax = 256

interface Blocker {
  readonly led: LedRegion
  readonly txn: OpenTxn
  readonly lock: Lock
  /** A timestamp that PD issued before the check began. */
  readonly now: Ts
}

/** What a check has found out. Undefined: nothing. */
type Status =
  /** The transaction has ended. `commitTs` is 0 for a rollback. */
  | { readonly commitTs: Ts }
  /** It can commit only above this timestamp. */
  | { readonly commitsAbove: Ts }
  | undefined

interface Fate {
  readonly startTs: Ts
  readonly commitTs: Ts
}

interface Key {
  readonly key: Uint8Array
  readonly engineKey: Uint8Array
}

const sortedKeys = (keys: readonly Uint8Array[]): Key[] =>
  keys.toSorted(compareBytes).map(key => ({ key, engineKey: encodeBytes(key) }))

const hasExpired = (startTs: Ts, ttlMs: bigint, now: Ts): boolean =>
  BigInt(physicalOf(startTs)) + ttlMs < BigInt(physicalOf(now))

/**
 * Deals with the transactions that hold subscriptions back, as a reader would. It checks each at its primary key, which
 * pushes the `min_commit_ts` of a live one, and resolves the region's locks of one that has ended or expired. What
 * fails is tried again when the region is next found lagging.
 */
export class LockClearer {
  readonly #calls: LeaderCalls
  readonly #onProgress: (led: LedRegion) => void
  readonly #isGranted: (engineKey: Uint8Array) => boolean
  readonly #waiting: Blocker[] = []
  /** The transactions that are waiting, being checked, or being resolved. */
  readonly #busy = new Set<OpenTxn>()
  /** For each region whose locks are being resolved, the outcomes that wait for the next request. */
  readonly #fates = new Map<LedRegion, (Fate & Pick<Blocker, 'txn' | 'now'>)[]>()
  #running = 0
  /** The transactions whose locks were resolved, counted once for each region. */
  resolvedCount = 0

  constructor(calls: LeaderCalls, onProgress: (led: LedRegion) => void, isGranted: (engineKey: Uint8Array) => boolean) {
    this.#isGranted = isGranted
    this.#calls = calls
    this.#onProgress = onProgress
  }

  /** Checks the region's transactions that may still commit at or below `heldTs`. */
  clear(led: LedRegion, heldTs: Ts, now: Ts): void {
    for (const txn of led.locks.open) {
      if (txn.startTs >= heldTs || this.#busy.size >= waitingMax) break
      const lock = txn.commitsAbove < heldTs && !this.#busy.has(txn) ? sampleOf(txn)?.lock : undefined
      if (lock === undefined) continue
      this.#busy.add(txn)
      this.#waiting.push({ led, txn, lock, now })
    }
    this.#next()
  }

  #next(): void {
    while (this.#running < runningMax && this.#waiting.length > 0) {
      const blocker = this.#waiting.shift()!
      this.#running++
      this.#check(blocker, {}, status => {
        this.#running--
        this.#apply(blocker, status)
        this.#next()
      })
    }
  }

  #check(
    blocker: Blocker,
    { rollbackIfNotExist = false, forceSyncCommit = false },
    done: (status: Status) => void,
  ): void {
    const { lock, now } = blocker
    const { primary, startTs } = lock
    const request = {
      primary,
      lockTs: startTs,
      callerStartTs: now,
      currentTs: now,
      rollbackIfNotExist,
      forceSyncCommit,
      resolvingPessimisticLock: false,
      verifyIsPrimary: true,
    }
    // A two-phase commit gets its timestamp from PD after its primary key is prewritten.
    const beforePrewrite = lock.useAsyncCommit ? undefined : { commitsAbove: now }
    this.#calls.call(
      'KvCheckTxnStatus',
      encodeBytes(primary),
      () => request,
      response => {
        if (response === undefined) return done(undefined)
        const { errors, lock: held, commitTs } = response
        if (errors.length > 0) {
          if (errors[0]!.kind === 'PrimaryMismatch' && this.#mayPass(blocker)) return done({ commitsAbove: now })
          if (errors[0]!.kind !== 'TxnNotFound' || rollbackIfNotExist) return done(undefined)
          // The primary key may have committed, and then been removed by a range delete. So this proves nothing.
          if (!hasExpired(startTs, lock.ttl, now)) return done(undefined)
          return this.#check(blocker, { rollbackIfNotExist: true, forceSyncCommit }, done)
        }
        if (held === undefined) return done({ commitTs })
        // A pessimistic lock may exist only in its leader's memory, so its `min_commit_ts` proves nothing.
        if (held.lockType === 'PessimisticLock') return done(beforePrewrite)
        if (!held.useAsyncCommit || forceSyncCommit)
          return done(held.minCommitTs === tsZero ? undefined : { commitsAbove: tsPrevious(held.minCommitTs) })
        if (!hasExpired(startTs, held.lockTtl, now)) return done(undefined)
        this.#checkSecondaries(held, sortedKeys(held.secondaries), held.minCommitTs, true, (status, isAsync) => {
          if (isAsync) done(status)
          else this.#check(blocker, { rollbackIfNotExist, forceSyncCommit: true }, done)
        })
      },
    )
  }

  /**
   * An async commit is committed if and only if all its keys were prewritten. The keys are checked one region at a
   * time.
   * @param done  `isAsync` is false if the transaction has fallen back to two phases, so that its primary key decides
   */
  #checkSecondaries(
    primary: LockInfo,
    keys: readonly Key[],
    commitTs: Ts,
    isAsync: boolean,
    done: (status: Status, isAsync: boolean) => void,
  ): void {
    if (keys.length === 0) return done({ commitTs }, isAsync)
    let part: readonly Key[] = []
    this.#calls.call(
      'KvCheckSecondaryLocks',
      keys[0]!.engineKey,
      region => {
        part = keys.slice(0, secondariesMax).filter(({ engineKey }) => regionContains(region, engineKey))
        return { startTs: primary.lockVersion, keys: part.map(({ key }) => key) }
      },
      response => {
        if (response === undefined || response.errors.length > 0 || part.length === 0) return done(undefined, true)
        const { locks } = response
        if (response.commitTs !== tsZero || locks.length < part.length)
          return done({ commitTs: response.commitTs }, true)
        this.#checkSecondaries(
          primary,
          keys.slice(part.length),
          locks.reduce((latest, { minCommitTs }) => laterTs(latest, minCommitTs), commitTs),
          isAsync && locks.every(({ useAsyncCommit }) => useAsyncCommit),
          done,
        )
      },
    )
  }

  /**
   * Whether to stop waiting for a transaction whose locks fit no outcome, because a tenant may have written them and its time is up. GC
   * rolls such locks back, but only below a log backup's checkpoint, which they would otherwise hold for ever.
   */
  #mayPass({ txn, now }: Pick<Blocker, 'txn' | 'now'>): boolean {
    return hasExpired(txn.startTs, BigInt(tenantLimits.lockTtlMsMax), now) && this.#isGranted(txn.sampleKey)
  }

  #apply({ led, txn, now }: Blocker, status: Status): void {
    if (status === undefined) return void this.#busy.delete(txn)
    if ('commitsAbove' in status) {
      this.#busy.delete(txn)
      txn.commitsAbove = laterTs(txn.commitsAbove, status.commitsAbove)
      return this.#onProgress(led)
    }
    const { commitTs } = status
    // The region need not wait until the locks of a large transaction are gone, except for those that commit.
    txn.commitsAbove = laterTs(txn.commitsAbove, commitTs === tsZero ? now : tsPrevious(commitTs))
    const fate = { txn, now, startTs: txn.startTs, commitTs }
    if (this.#fates.get(led)?.push(fate) === undefined) {
      this.#fates.set(led, [fate])
      this.#resolve(led)
    }
    this.#onProgress(led)
  }

  #resolve(led: LedRegion): void {
    const waiting = this.#fates.get(led)!
    // A transaction that a failure would pass goes alone, so that the failure is its own.
    const aloneAt = waiting.slice(0, fatesMax).findIndex(one => this.#mayPass(one))
    const batch = waiting.splice(0, aloneAt === -1 ? fatesMax : Math.max(1, aloneAt))
    if (batch.length === 0) return void this.#fates.delete(led)
    const fates: Fate[] = batch.map(({ startTs, commitTs }) => ({ startTs, commitTs }))
    this.#calls.call(
      'KvResolveLock',
      led.region.startKey,
      () => ({ fates, keys: [] }),
      response => {
        for (const { txn } of batch) this.#busy.delete(txn)
        if (response?.errors.length === 0) this.resolvedCount += batch.length
        else if (response !== undefined) {
          for (const { txn, now } of batch.filter(one => this.#mayPass(one)))
            txn.commitsAbove = laterTs(txn.commitsAbove, now)
        }
        this.#onProgress(led)
        this.#resolve(led)
      },
    )
  }
}
