import { ignore } from '../../common/assert.js'
import type { Timer } from '../../common/env.js'
import type { Ts } from '../../common/ids.js'
import type { TxnCalls } from './calls.js'

/** The callbacks of the transaction that owns the locks. */
export interface LockUser {
  /** When the transaction became idle; undefined while an operation is running. */
  idleSinceMs(): number | undefined
  readonly idleMsMax: number
  /** Another transaction rolled this one back. */
  onLost(): void
  onForgotten(): void
  /** The client is being closed. */
  onClosed(): void
}

/** A transaction that holds locks. The lock on its primary key shows whether it is alive. */
export interface LockHolder {
  readonly startTs: Ts
  readonly primary: Uint8Array
  /** Monotonic time from before the start timestamp was requested, so that a lock never expires early. */
  readonly startedAtMs: number
  readonly ttlMs: number
  readonly user: LockUser
}

/** The LockUser of a commit in progress, which is never idle and learns its outcome from the stores. */
export const committing: LockUser = {
  idleSinceMs: () => undefined,
  idleMsMax: Infinity,
  onLost: () => undefined,
  onForgotten: () => undefined,
  onClosed: () => undefined,
}

/** Reports the attempts of the request for a transaction's first lock. */
export interface LockAttempts {
  readonly onSent: () => void
  readonly onUndetermined: () => void
}

const checkMs = 500
const heartbeatMsMax = 5_000

/** A lock's TTL counts from the start timestamp, so the time since then is added. */
export const ttlFrom = (startedAtMs: number, nowMs: number, ttlMs: number): bigint =>
  BigInt(Math.ceil(nowMs - startedAtMs + ttlMs))

/** Sends heartbeats for transactions that hold locks, and rolls back idle ones. One timer serves all of them. */
export class Keeper {
  readonly #calls: TxnCalls
  /** Each holder, and the time of its last heartbeat. */
  readonly #kept = new Map<LockHolder, number>()
  /** The holders whose heartbeat is in flight. A second one would only lengthen the queue at a slow primary key. */
  readonly #beating = new Set<LockHolder>()
  #timer: Timer | undefined
  #isClosed = false

  constructor(calls: TxnCalls) {
    this.#calls = calls
  }

  get size(): number {
    return this.#kept.size
  }

  /**
   * Call it once the primary lock may exist. Heartbeats for a request that is still queued would only lengthen the queue.
   * @param lockedAtMs  the time from which the lock's TTL counts
   */
  keep(txn: LockHolder, lockedAtMs = this.#calls.nowMs): void {
    if (this.#isClosed) return txn.user.onClosed()
    this.#kept.set(txn, lockedAtMs)
    this.#timer ??= this.#calls.env.setTimer(checkMs, this.#check)
  }

  /**
   * Runs `lock`, which takes the primary lock. After an attempt with an unknown outcome the lock may exist, so it gets heartbeats until
   * `lock` ends. It may also not exist yet, so their errors are ignored.
   *
   * @returns the time from which the lock's TTL counts, for `keep`
   */
  async whileLocking(txn: LockHolder, lock: (attempts: LockAttempts) => Promise<void>): Promise<number> {
    let sentAtMs = this.#calls.nowMs
    let unconfirmed: LockHolder | undefined
    try {
      await lock({
        onSent: () => {
          if (unconfirmed === undefined) sentAtMs = this.#calls.nowMs
        },
        onUndetermined: () => {
          if (unconfirmed === undefined) this.keep((unconfirmed = { ...txn, user: committing }), sentAtMs)
        },
      })
      return sentAtMs
    } finally {
      if (unconfirmed !== undefined) this.leave(unconfirmed)
    }
  }

  leave(txn: LockHolder): void {
    this.#kept.delete(txn)
  }

  readonly #check = (): void => {
    this.#timer = undefined
    const { nowMs } = this.#calls
    for (const [txn, heartbeatAtMs] of this.#kept) {
      const { user } = txn
      const idleSinceMs = user.idleSinceMs()
      if (idleSinceMs !== undefined && nowMs - idleSinceMs >= user.idleMsMax) {
        this.#kept.delete(txn)
        user.onForgotten()
      } else if (!this.#beating.has(txn) && nowMs - heartbeatAtMs >= Math.min(heartbeatMsMax, txn.ttlMs / 3)) {
        this.#kept.set(txn, nowMs)
        this.#beating.add(txn)
        this.#heartbeat(txn)
          .catch((error: unknown) => {
            ignore(error, 'the next heartbeat comes soon')
          })
          .finally(() => this.#beating.delete(txn))
      }
    }
    if (this.#kept.size > 0) this.#timer = this.#calls.env.setTimer(checkMs, this.#check)
  }

  async #heartbeat(txn: LockHolder): Promise<void> {
    const { startTs, primary, ttlMs, startedAtMs } = txn
    const adviseLockTtl = ttlFrom(startedAtMs, this.#calls.nowMs, ttlMs)
    const { errors } = await this.#calls.ask(
      'KvTxnHeartBeat',
      primary,
      context => ({ context, primary, startTs, adviseLockTtl, minCommitTs: 0n as Ts }),
      this.#calls.deadline(ttlMs),
    )
    if (errors.length > 0 && txn.user !== committing && this.#kept.delete(txn)) txn.user.onLost()
  }

  close(): void {
    this.#isClosed = true
    this.#timer?.cancel()
    const left = [...this.#kept.keys()]
    this.#kept.clear()
    for (const txn of left) txn.user.onClosed()
  }
}
