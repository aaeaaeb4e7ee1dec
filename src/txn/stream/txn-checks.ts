import { compareBytes } from '../../common/encoding/bytes.js'
import { encodeBytes } from '../../common/encoding/memcomparable.js'
import { regionContains } from '../../common/cluster/region.js'
import { physicalOf, type Ts } from '../../common/ids.js'
import type { LockInfo } from '../../common/keys/key-error.js'
import { laterTs, tsPrevious, tsZero } from '../../common/keys/ts-codec.js'
import type { LeaderCalls } from '../leader-calls.js'

/** The secondary keys that one request checks. */
const secondariesMax = 256

export interface TxnCheck {
  /** A prewritten lock of the transaction. */
  readonly lock: LockInfo
  /** A timestamp that PD issued before the check began. */
  readonly now: Ts
  /** Whether to push the `min_commit_ts` of a live transaction above `now`. */
  readonly pushes: boolean
}

/** What a check has found out. Undefined: nothing. */
export type Status =
  /** The transaction has ended. `commitTs` is 0 for a rollback. */
  | { readonly commitTs: Ts }
  /** It is undecided, and can commit only above this timestamp, which may be 0. */
  | { readonly commitsAbove: Ts }
  /** Its primary key names another primary. */
  | { readonly isMalformed: true }
  | undefined

const undecided: Status = { commitsAbove: tsZero }

interface Key {
  readonly key: Uint8Array
  readonly engineKey: Uint8Array
}

const sortedKeys = (keys: readonly Uint8Array[]): Key[] =>
  keys.toSorted(compareBytes).map(key => ({ key, engineKey: encodeBytes(key) }))

export const hasExpired = (startTs: Ts, ttlMs: bigint, now: Ts): boolean =>
  BigInt(physicalOf(startTs)) + ttlMs < BigInt(physicalOf(now))

/** Finds a transaction's status at its primary key, as a reader would, and decides one that has expired. */
export class TxnChecks {
  readonly #calls: LeaderCalls

  constructor(calls: LeaderCalls) {
    this.#calls = calls
  }

  check(check: TxnCheck, done: (status: Status) => void): void {
    this.#check(check, {}, done)
  }

  #check(
    check: TxnCheck,
    { rollbackIfNotExist = false, forceSyncCommit = false },
    done: (status: Status) => void,
  ): void {
    const { lock, now, pushes } = check
    const { primaryLock: primary, lockVersion: startTs } = lock
    const request = {
      primary,
      lockTs: startTs,
      callerStartTs: pushes ? now : tsZero,
      currentTs: now,
      rollbackIfNotExist,
      forceSyncCommit,
      resolvingPessimisticLock: false,
      verifyIsPrimary: true,
    }
    // A two-phase commit gets its timestamp from PD after its primary key is prewritten.
    const beforePrewrite = lock.useAsyncCommit ? undecided : { commitsAbove: now }
    this.#calls.call(
      'KvCheckTxnStatus',
      encodeBytes(primary),
      () => request,
      response => {
        if (response === undefined) return done(undefined)
        const { errors, lock: held, commitTs } = response
        if (errors.length > 0) {
          if (errors[0]!.kind === 'PrimaryMismatch') return done({ isMalformed: true })
          if (errors[0]!.kind !== 'TxnNotFound' || rollbackIfNotExist) return done(undefined)
          // The primary key may have committed, and then been removed by a range delete. So this proves nothing.
          if (!hasExpired(startTs, lock.lockTtl, now)) return done(undecided)
          return this.#check(check, { rollbackIfNotExist: true, forceSyncCommit }, done)
        }
        if (held === undefined) return done({ commitTs })
        // A pessimistic lock may exist only in its leader's memory, so its `min_commit_ts` proves nothing.
        if (held.lockType === 'PessimisticLock') return done(beforePrewrite)
        if (!held.useAsyncCommit || forceSyncCommit)
          return done(held.minCommitTs === tsZero ? undecided : { commitsAbove: tsPrevious(held.minCommitTs) })
        if (!hasExpired(startTs, held.lockTtl, now)) return done(undefined)
        this.#checkSecondaries(held, sortedKeys(held.secondaries), held.minCommitTs, true, (status, isAsync) => {
          if (isAsync) done(status)
          else this.#check(check, { rollbackIfNotExist, forceSyncCommit: true }, done)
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
}
