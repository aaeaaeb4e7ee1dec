import type { Ts } from '../../common/ids.js'
import { tsPrevious, tsZero } from '../../common/keys/ts-codec.js'
import { tenantLimits } from '../../common/tenant.js'
import { raiseBound, sampleOf, type OpenTxn } from '../../mvcc/lock-index.js'
import { lockInfo } from '../../mvcc/lock.js'
import type { LedRegion } from '../resolved-ts/resolved-ts.js'
import type { FloorRaiser } from './floor-raiser.js'
import type { LeaderCalls } from '../leader-calls.js'
import { hasExpired, TxnChecks, type Status, type TxnCheck } from './txn-checks.js'

/** The transactions that are checked at once, and that wait for it. */
const runningMax = 32
const waitingMax = 4_096
/** The outcomes that one request applies to a region. */
const fatesMax = 256

interface Blocker extends TxnCheck {
  readonly led: LedRegion
  readonly txn: OpenTxn
}

/** A transaction that has ended. `commitTs` is 0 for a rollback. */
interface Fate {
  readonly blocker: Blocker
  readonly commitTs: Ts
}

/**
 * Whether to roll back a transaction's locks if no outcome fits them: a tenant may have written them, and its time is up. GC does so too,
 * but only below a log backup's checkpoint, which they would hold for ever.
 */
const mayDiscard = ({ txn, now }: Blocker): boolean =>
  txn.isGuarded && hasExpired(txn.startTs, BigInt(tenantLimits.lockTtlMsMax), now)

/**
 * Deals with the transactions that hold subscriptions back, as a reader would. It checks each at its primary key, which
 * pushes the `min_commit_ts` of a live one, and resolves the region's locks of one that has ended or expired. What
 * fails is tried again when the region is next found lagging.
 */
export class LockClearer {
  readonly #calls: LeaderCalls
  readonly #floors: FloorRaiser
  readonly #onProgress: (led: LedRegion) => void
  readonly #checks: TxnChecks
  readonly #waiting: Blocker[] = []
  /** The transactions that are waiting, being checked, or being resolved. */
  readonly #busy = new Set<OpenTxn>()
  readonly #rolledBack = new WeakSet<OpenTxn>()
  /** For each region whose locks are being resolved, the outcomes that wait for the next request. */
  readonly #fates = new Map<LedRegion, Fate[]>()
  #running = 0
  /** The transactions whose locks were resolved, counted once for each region. */
  resolvedCount = 0

  constructor(calls: LeaderCalls, floors: FloorRaiser, onProgress: (led: LedRegion) => void) {
    this.#checks = new TxnChecks(calls)
    this.#calls = calls
    this.#floors = floors
    this.#onProgress = onProgress
  }

  /** Checks the region's transactions that may still commit at or below `heldTs`. */
  clear(led: LedRegion, heldTs: Ts, now: Ts): void {
    for (const txn of led.locks.open) {
      if (txn.startTs >= heldTs || this.#busy.size >= waitingMax) break
      if (txn.commitsAbove >= heldTs) continue
      if (txn.isGuarded && this.#rolledBack.has(txn)) this.#floors.raise(led, txn, now)
      const sample = this.#busy.has(txn) ? undefined : sampleOf(txn)
      if (sample === undefined) continue
      this.#busy.add(txn)
      const pushes = !txn.isGuarded || !txn.hasUnguarded
      this.#waiting.push({ led, txn, lock: lockInfo(sample.key, sample.lock), now, pushes })
    }
    this.#next()
  }

  #next(): void {
    while (this.#running < runningMax && this.#waiting.length > 0) {
      const blocker = this.#waiting.shift()!
      this.#running++
      this.#checks.check(blocker, status => {
        this.#running--
        this.#apply(blocker, status)
        this.#next()
      })
    }
  }

  #apply(blocker: Blocker, status: Status): void {
    const { led, txn, now } = blocker
    if (status !== undefined && 'isMalformed' in status)
      return this.#apply(blocker, mayDiscard(blocker) ? { commitTs: tsZero } : undefined)
    if (status === undefined) return void this.#busy.delete(txn)
    if ('commitsAbove' in status) {
      this.#busy.delete(txn)
      if (txn.isGuarded) return this.#floors.raise(led, txn, status.commitsAbove < now ? status.commitsAbove : now)
      raiseBound(txn, status.commitsAbove)
      if (status.commitsAbove !== tsZero) this.#onProgress(led)
      return
    }
    const { commitTs } = status
    // The region need not wait until the locks of a large transaction are gone, except for those that commit. The client of
    // an async commit does not consult its primary key, which a tenant may have rolled back.
    if (!blocker.lock.useAsyncCommit) raiseBound(txn, commitTs === tsZero ? now : tsPrevious(commitTs))
    if (!blocker.lock.useAsyncCommit && commitTs === tsZero) this.#rolledBack.add(txn)
    const fate = { blocker, commitTs }
    if (this.#fates.get(led)?.push(fate) === undefined) {
      this.#fates.set(led, [fate])
      this.#resolve(led)
    }
    this.#onProgress(led)
  }

  #resolve(led: LedRegion): void {
    const waiting = this.#fates.get(led)!
    // A transaction that a failure would discard goes alone, so that the failure is its own.
    const aloneAt = waiting.slice(0, fatesMax).findIndex(({ blocker }) => mayDiscard(blocker))
    const batch = waiting.splice(0, aloneAt === -1 ? fatesMax : Math.max(1, aloneAt))
    if (batch.length === 0) return void this.#fates.delete(led)
    const fates = batch.map(({ blocker, commitTs }) => ({ startTs: blocker.txn.startTs, commitTs }))
    this.#calls.call(
      'KvResolveLock',
      led.region.startKey,
      () => ({ fates, keys: [] }),
      response => {
        const isUnfit = response?.errors[0]?.kind === 'CommitTsExpired'
        for (const { blocker } of batch) {
          if (isUnfit && mayDiscard(blocker)) waiting.push({ blocker, commitTs: tsZero })
          else this.#busy.delete(blocker.txn)
        }
        if (response?.errors.length === 0) this.resolvedCount += batch.length
        this.#onProgress(led)
        this.#resolve(led)
      },
    )
  }
}
