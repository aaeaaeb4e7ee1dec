import type { Ts } from '../../common/ids.js'
import { committing, type Keeper, type LockAttempts, type LockHolder, type LockUser } from './keeper.js'
import type { TxnOptions } from './txn-options.js'

/**
 * Default TTLs: for pessimistic locks, and for the locks of an optimistic commit.
 *
 * A long TTL lets a client stall, but a call that waits for a dead client's lock times out after 10 s. So `transact`, which can run its
 * body again, starts with a short one: for a pessimistic transaction, or for the locks that an optimistic one takes in `add` or after a
 * conflict.
 */
const ttlMsDefault = { long: 20_000, pessimistic: 7_000, implicit: 5_000, optimistic: 3_000 } as const

/** The lock on a transaction's primary key, which the Keeper renews from when it may exist until the transaction ends. */
export class PrimaryLock {
  readonly pessimisticTtlMs: number
  readonly #keeper: Keeper
  readonly #startedAtMs: number
  readonly #ttlMs: number | undefined
  #holder: LockHolder | undefined
  #isStopped = false

  constructor(keeper: Keeper, startedAtMs: number, { lockTtlMs, pessimistic }: TxnOptions, hasShortLocks = false) {
    this.#keeper = keeper
    this.#startedAtMs = startedAtMs
    this.#ttlMs = lockTtlMs
    const shortMs = pessimistic ? ttlMsDefault.pessimistic : ttlMsDefault.implicit
    this.pessimisticTtlMs = lockTtlMs ?? (hasShortLocks ? shortMs : ttlMsDefault.long)
  }

  /** undefined until a key is locked. */
  get key(): Uint8Array | undefined {
    return this.#holder?.primary
  }
  get prewriteTtlMs(): number {
    return this.#holder?.ttlMs ?? this.#ttlMs ?? ttlMsDefault.optimistic
  }

  /** Runs `lock`, which takes the transaction's first pessimistic lock, and starts the heartbeats. */
  async takePessimistic(
    startTs: Ts,
    primary: Uint8Array,
    user: LockUser,
    lock: (attempts: LockAttempts) => Promise<void>,
  ): Promise<void> {
    const holder = { startTs, primary, startedAtMs: this.#startedAtMs, ttlMs: this.pessimisticTtlMs, user }
    const lockedAtMs = await this.#keeper.whileLocking(holder, lock)
    if (this.#isStopped) return
    this.#holder = holder
    this.#keeper.keep(holder, lockedAtMs)
  }

  /** Starts the heartbeats for a prewrite's lock, unless a pessimistic lock or an earlier attempt has started them. */
  keepPrewritten(startTs: Ts, primary: Uint8Array, lockedAtMs: number): void {
    if (this.#holder !== undefined) return
    this.#holder = { startTs, primary, startedAtMs: this.#startedAtMs, ttlMs: this.prewriteTtlMs, user: committing }
    this.#keeper.keep(this.#holder, lockedAtMs)
  }

  stopHeartbeats(): void {
    this.#isStopped = true
    if (this.#holder !== undefined) this.#keeper.leave(this.#holder)
  }
}
