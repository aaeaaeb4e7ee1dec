/**
 * One call of `lock` or `campaign`, from its place in the queue to its release.
 *
 * Every transaction of a contender writes its entry. So any two of them conflict, and so does each with the contender's eviction. That
 * makes unknown outcomes harmless: the next transaction either sees the earlier one or keeps it from committing.
 */
import type { Timer } from '../../common/env.js'
import { physicalOf, type Ts } from '../../common/ids.js'
import { ClosedError, KeyspaceReplacedError } from '../errors.js'
import { RetryableTxnError } from '../txn/errors.js'
import type { Transaction } from '../txn/transaction.js'
import { LockLostError } from '../fencing/errors.js'
import { lossOf } from '../txn/fence-check.js'
import { isTransient, type LockQueue } from './queue.js'
import { entryText, holderKey, holderText, lockKeys } from '../fencing/records.js'

/** The part of the TTL after which an entry is renewed. */
const renewShare = 0.25
/** The part of the TTL for which a holder trusts a renewal. The rest allows for clock drift, a late timer, and stopping its work. */
const leaseShare = 0.8
/** A grant that took half of the TTL is renewed before the caller gets it, at most so many times. */
const slowGrantsMax = 2
/** How long a failed call waits for the deletion of its entry. */
const withdrawMsMax = 500
/** How often a holder checks whether the client has learnt of a new history, which may have ended its tenure. That sends nothing. */
const historyCheckMs = 1_000
/**
 * No lock is granted for this long after a restore. An earlier holder learns of the restore within 7 s. If it is cut off, its lease of the
 * default TTL ends within 8 s.
 */
const afterRestoreMs = 10_000

export class Contender {
  readonly #queue: LockQueue
  readonly #ttlMs: number
  readonly #onEnd: () => void
  readonly #onReplaced: (error: KeyspaceReplacedError) => void
  /** Aborted when the contender stops waiting or holding. */
  readonly #stop = new AbortController()
  #value: string
  /** A timestamp from PD, which orders the queue. */
  #ticket = 0n
  /** 0 until the lock is granted. */
  token = 0n
  /** When the last successful write of the entry began. Nobody can have seen that version earlier. */
  #renewedAtMs = -Infinity
  /** The client's history mark at that time. */
  #renewedMark: number | undefined
  #mayHaveEntry = false
  #expiry: Timer | undefined
  #proclaiming: Promise<unknown> = Promise.resolve()
  #leaving: Promise<void> | undefined

  /**
   * @param onEnd  called once, when the contender has stopped
   * @param onReplaced  must interrupt this contender. The keyspace that has the name now grants the lock to others
   */
  constructor(
    queue: LockQueue,
    ttlMs: number,
    value: string,
    onEnd: () => void,
    onReplaced: (error: KeyspaceReplacedError) => void,
  ) {
    this.#onReplaced = onReplaced
    this.#queue = queue
    this.#ttlMs = ttlMs
    this.#value = value
    this.#onEnd = onEnd
  }

  get name(): string {
    return this.#queue.name
  }
  get value(): string {
    return this.#value
  }
  /** Checks the clock first, because the timer is late after a pause. */
  get signal(): AbortSignal {
    if (this.token !== 0n && this.#queue.nowMs >= this.#leaseEndsAtMs) this.#expire()
    return this.#stop.signal
  }
  get #leaseEndsAtMs(): number {
    return this.#renewedAtMs + this.#ttlMs * leaseShare
  }
  get #renewAtMs(): number {
    return this.#renewedAtMs + this.#ttlMs * renewShare
  }

  // ---- waiting ----

  /** @returns false if living contenders are still ahead after `waitMs` */
  async acquire(waitMs: number): Promise<boolean> {
    try {
      const giveUpAtMs = this.#queue.nowMs + waitMs
      const token = (await this.#queue.places.take(this, waitMs)) ? await this.#wait(giveUpAtMs) : undefined
      this.#stop.signal.throwIfAborted()
      if (token === undefined) {
        await this.leave()
        return false
      }
      this.token = token
      // The last of several slow grants may have outlasted its own lease.
      this.signal.throwIfAborted()
      this.#armExpiry()
      void this.#keep()
      return true
    } catch (error) {
      const { aborted, reason } = this.#stop.signal as { aborted: boolean; reason: unknown }
      await this.withdraw()
      throw aborted ? reason : error
    }
  }

  async #wait(giveUpAtMs: number): Promise<bigint | undefined> {
    const queue = this.#queue
    const { calls, timeoutMs } = queue.services
    const { signal } = this.#stop
    // A caller that gave up behind a dead holder would never get the lock, since it takes a TTL to prove the holder dead.
    const givesUp = (): boolean => queue.nowMs >= giveUpAtMs && !queue.isAbandoned(this.#ticket)
    let backoff = calls.backoff()
    let mustRead = true
    let slowGrants = 0
    let retriesUntilMs = giveUpAtMs
    let unfollow: (() => void) | undefined
    try {
      for (;;) {
        signal.throwIfAborted()
        try {
          if (this.#ticket === 0n) {
            this.#ticket = await this.#newTicket()
            // The calls that have waited for a restore all claim the lock at the same moment, and conflict.
            retriesUntilMs = Math.max(giveUpAtMs, queue.nowMs)
            signal.throwIfAborted()
            queue.enter(this.#ticket)
          } else if (mustRead || queue.isTurn(this.#ticket)) {
            mustRead = true
            const token = await this.#write(timeoutMs, txn => this.#claim(txn, givesUp))
            if (token === undefined) mustRead = false
            else if (queue.nowMs < this.#renewedAtMs + this.#ttlMs / 2 || ++slowGrants > slowGrantsMax) return token
          } else if (givesUp()) return undefined
          else if (queue.nowMs >= this.#renewAtMs) await this.#write(timeoutMs, txn => this.#renewEntry(txn))
          else {
            unfollow ??= queue.follow()
            backoff = calls.backoff()
            const atMs = Math.min(this.#renewAtMs, queue.nowMs < giveUpAtMs ? giveUpAtMs : Infinity)
            await queue.until(() => queue.isTurn(this.#ticket) || givesUp(), atMs, signal)
          }
        } catch (error) {
          const graceMs = error instanceof RetryableTxnError ? timeoutMs : 0
          if (!isTransient(error) || queue.nowMs >= retriesUntilMs + graceMs) throw error
          await queue.sleep(backoff.nextMs('conflict'), signal)
        }
      }
    } finally {
      unfollow?.()
    }
  }

  /**
   * Waits first if the keyspace has just been restored. A holder in the rows that were replaced has no record here, and trusts its lock
   * until it learns of the restore. Like the wait for a dead holder, this is not limited by `waitMs`.
   */
  async #newTicket(): Promise<bigint> {
    const { calls, keyspace, timeoutMs } = this.#queue.services
    const { signal } = this.#stop
    const deadline = calls.deadline(timeoutMs, signal)
    const ticket = await calls.timestamp(deadline)
    const { beganTs, pointTs } = await calls.history(keyspace, deadline)
    const leftMs = afterRestoreMs - (physicalOf(ticket) - physicalOf(beganTs as Ts))
    if (pointTs !== 0n && leftMs > 0) await this.#queue.sleep(Math.min(leftMs, afterRestoreMs), signal)
    return ticket
  }

  /** Takes the lock, or else a place in the queue. @returns the token if this contender is the holder */
  async #claim(txn: Transaction, givesUp: () => boolean): Promise<bigint | undefined> {
    const queue = this.#queue
    const ticket = this.#ticket
    const { holder } = await queue.read(txn)
    if (holder === undefined && queue.isTurn(ticket)) {
      // The previous token is below the commit of its grant, and that is in this snapshot. So tokens increase.
      const token = txn.startTs!
      txn.put(holderKey(this.name), holderText({ ticket, token, value: this.#value }))
      this.#putEntry(txn)
      return token
    }
    // An earlier attempt was slow, or has committed without a response.
    if (holder?.ticket === ticket) {
      this.#putEntry(txn)
      return holder.token
    }
    if (givesUp()) return undefined
    queue.checkLength(ticket)
    this.#putEntry(txn)
    return undefined
  }

  /** A waiter that was evicted returns to its place. */
  async #renewEntry(txn: Transaction): Promise<void> {
    await txn.get(lockKeys.key(this.name, this.#ticket))
    this.#putEntry(txn)
  }

  #putEntry(txn: Transaction): void {
    this.#mayHaveEntry = true
    txn.put(lockKeys.key(this.name, this.#ticket), entryText({ beat: txn.startTs!, ttlMs: this.#ttlMs }))
  }

  async #write<T>(withinMs: number, body: (txn: Transaction) => Promise<T>): Promise<T> {
    const startedAtMs = this.#queue.nowMs
    const mark = this.#queue.services.calls.historyMark
    let result: T
    try {
      result = await this.#queue.attempt(withinMs, this.#stop.signal, body)
    } catch (error) {
      if (error instanceof KeyspaceReplacedError) this.#onReplaced(error)
      throw error
    }
    this.#renewedMark = mark
    // A renewal that ends after the lease does not revive it.
    if (this.#mayHaveEntry && !this.signal.aborted) this.#renewedAtMs = Math.max(this.#renewedAtMs, startedAtMs)
    return result
  }

  // ---- holding ----

  async #keep(): Promise<void> {
    const queue = this.#queue
    const { calls } = queue.services
    for (let backoff = calls.backoff(); !this.signal.aborted;) {
      if (queue.nowMs < this.#renewAtMs && calls.historyMark === this.#renewedMark) {
        backoff = calls.backoff()
        await queue.sleep(Math.min(historyCheckMs, Math.ceil(this.#renewAtMs - queue.nowMs)), this.#stop.signal)
      } else {
        // Whatever else has failed, trying again is all that can save the lease.
        await this.#renew(this.#leaseEndsAtMs - queue.nowMs).catch(() =>
          this.#stop.signal.aborted ? undefined : queue.sleep(backoff.nextMs('conflict'), this.#stop.signal),
        )
      }
    }
  }

  async #renew(withinMs: number, value?: string): Promise<void> {
    await this.#write(withinMs, async txn => {
      const holder = await this.#queue.readHolder(txn)
      const { calls, keyspace, timeoutMs } = this.#queue.services
      const history = await calls.history(keyspace, calls.deadline(timeoutMs, this.#stop.signal))
      const loss = lossOf(this.token, holder?.token, history)
      if (loss !== undefined) {
        this.#end(new LockLostError(this.name, this.token, loss))
        throw this.#stop.signal.reason
      }
      if (value !== undefined) txn.put(holderKey(this.name), holderText({ ...holder!, value }))
      this.#putEntry(txn)
    })
    this.#armExpiry()
  }

  #armExpiry(): void {
    this.#expiry?.cancel()
    if (!this.signal.aborted)
      this.#expiry = this.#queue.services.calls.env.setTimer(this.#leaseEndsAtMs - this.#queue.nowMs, this.#expire)
  }

  /** The records stay until the holder releases or another client evicts them, so the holder has the rest of the TTL to stop. */
  readonly #expire = (): void => {
    if (this.#stop.signal.aborted) return
    const reason = `no renewal has succeeded for ${Math.round(this.#queue.nowMs - this.#renewedAtMs)} ms`
    this.#end(new LockLostError(this.name, this.token, `${reason}, and its ttlMs is ${this.#ttlMs}`))
  }

  /** Replaces the announced value, after earlier calls. It retries until it succeeds or the lock is lost. @throws LockLostError */
  proclaim(value: string): Promise<void> {
    const queue = this.#queue
    const proclaim = async (): Promise<void> => {
      for (const backoff = queue.services.calls.backoff(); ;) {
        this.signal.throwIfAborted()
        try {
          await this.#renew(this.#leaseEndsAtMs - queue.nowMs, value)
          this.#value = value
          return
        } catch (error) {
          this.signal.throwIfAborted()
          if (!isTransient(error)) throw error
          await queue.sleep(backoff.nextMs('conflict'), this.#stop.signal)
        }
      }
    }
    const done = this.#proclaiming.then(proclaim)
    this.#proclaiming = done.catch(() => undefined)
    return done
  }

  // ---- leaving ----

  #end(reason: Error): void {
    if (this.#stop.signal.aborted) return
    this.#expiry?.cancel()
    this.#queue.exit(this.#ticket)
    this.#queue.places.leave(this)
    this.#onEnd()
    this.#stop.abort(reason)
  }

  /** Ends a wait with `error`, or a tenure with `reason`. */
  interrupt(error: Error, reason: string): void {
    void this.#leave(this.token === 0n ? error : new LockLostError(this.name, this.token, reason))
  }

  /** Stops, and deletes the records. Never rejects: what cannot be deleted expires. */
  leave(): Promise<void> {
    return this.#leave(new LockLostError(this.name, this.token, 'it was released'))
  }

  /** Like `leave`, for a call that is about to reject. Its process may exit then, and a remaining entry would block the queue. */
  async withdraw(): Promise<void> {
    const { calls } = this.#queue.services
    const left = this.leave()
    if (this.#mayHaveEntry) await calls.within(left, calls.deadline(withdrawMsMax), '').catch(() => undefined)
  }

  #leave(reason: Error): Promise<void> {
    // An abort listener may close the client, which waits only for the work that has begun by then.
    if (this.#mayHaveEntry) this.#leaving ??= this.#queue.services.background.run(() => this.#deleteRecords())
    this.#end(reason)
    return this.#leaving ?? Promise.resolve()
  }

  async #deleteRecords(): Promise<void> {
    const queue = this.#queue
    const { calls, timeoutMs } = queue.services
    const deadline = calls.deadline(timeoutMs)
    for (const backoff = calls.backoff(); ;) {
      try {
        return await queue.attempt(deadline.atMs - queue.nowMs, undefined, async txn => {
          if ((await queue.readHolder(txn))?.ticket === this.#ticket) txn.delete(holderKey(this.name))
          txn.delete(lockKeys.key(this.name, this.#ticket))
        })
      } catch (error) {
        // `client.close()` interrupts a commit, and then waits briefly for this task. Once the connections are closed, the pause rejects.
        if (!isTransient(error) && !(error instanceof ClosedError)) throw error
        await calls.pause(backoff.nextMs('conflict'), deadline, 'the lock is not released yet')
      }
    }
  }
}
