import { textKey } from '../../common/encoding/bytes.js'
import type { Env, Timer } from '../../common/env.js'
import type { RegionId, Ts } from '../../common/ids.js'
import type { LockInfo } from '../../common/keys/key-error.js'
import type { LockQueue } from '../../wire/messages.js'

/** A request that waits for another transaction's lock. */
export interface Waiter {
  readonly regionId: RegionId
  readonly startTs: Ts
  readonly lock: LockInfo
  readonly tag?: Uint8Array | undefined
  readonly untilMs: number
  readonly resume: (why: WaitEnd) => void
}

/** `released`: it is the request's turn. `recheck`: it should try again, but the key is probably still locked. `late`: it has timed out. */
export type WaitEnd = 'released' | 'recheck' | 'late'

interface Place {
  readonly timer: Timer
  /** The start of the wait, on the monotonic clock. */
  readonly sinceMs: number
}

/** A waiter retries after this time, in case a lock was released without a notification. */
const recheckMs = 1_000
/**
 * After a release, the deadlock detector still has the remaining waiters down as waiting for the old holder. They retry once the lock has
 * stayed with a new one for this long. The part for each waiter bounds the rate of retries on a crowded key.
 */
const settledMs = { base: 20, perWaiter: 0.5 } as const
/** A new request for the same lock within this time continues the previous wait, because clients wait about a second per request. */
const sameWaitMs = 2_000
const endedMax = 65_536

/**
 * Per-key queues of lock waiters, with the oldest transaction first (TiKV's lock wait queues). One waiter is woken at a time,
 * and calls `next` if it does not take the lock.
 */
export class LockWaits {
  readonly #env: Env
  readonly #queues = new Map<string, Waiter[]>()
  /** All waiters, by region. */
  readonly #inRegions = new Map<RegionId, Map<Waiter, Place>>()
  /** Recently ended waits, oldest first. */
  readonly #ended = new Map<string, { readonly sinceMs: number; readonly atMs: number }>()
  /** By key: the timer after its last release, while it has waiters. */
  readonly #settling = new Map<string, Timer>()
  /** By key, while it has waiters: the last pessimistic lock that one of them has met. */
  readonly #lastMet = new Map<string, LockInfo>()
  #count = 0

  /** Called when a request has begun to wait. */
  onWait: (waiter: Waiter) => void = () => {}

  constructor(env: Env) {
    this.#env = env
  }

  get count(): number {
    return this.#count
  }

  /** The start timestamp of the oldest transaction that blocks a waiter. */
  get oldestHolder(): Ts | undefined {
    let oldest: Ts | undefined
    for (const [first] of this.#queues.values()) {
      const { lockVersion } = first!.lock
      if (oldest === undefined || lockVersion < oldest) oldest = lockVersion
    }
    return oldest
  }

  add(waiter: Waiter): void {
    const nowMs = this.#env.clock.monotonicMs()
    const leftMs = waiter.untilMs - nowMs
    const timer = this.#env.setTimer(Math.min(leftMs, recheckMs), () => {
      this.#resume(waiter, leftMs <= recheckMs ? 'late' : 'recheck')
    })
    this.#count++
    const place: Place = { timer, sinceMs: this.#takeEnded(waiter, nowMs) ?? nowMs }
    const inRegion = this.#inRegions.get(waiter.regionId)
    if (inRegion === undefined) this.#inRegions.set(waiter.regionId, new Map([[waiter, place]]))
    else inRegion.set(waiter, place)
    const key = textKey(waiter.lock.key)
    const queue = this.#queues.get(key) ?? []
    if (queue.length === 0) this.#queues.set(key, queue)
    if (waiter.lock.lockType === 'PessimisticLock') this.#lastMet.set(key, waiter.lock)
    let at = queue.length
    while (at > 0 && queue[at - 1]!.startTs > waiter.startTs) at--
    queue.splice(at, 0, waiter)
    this.onWait(waiter)
  }

  has(key: Uint8Array): boolean {
    return this.#count > 0 && this.#queues.has(textKey(key))
  }

  lastPessimisticLock(key: Uint8Array): LockInfo | undefined {
    return this.#lastMet.get(textKey(key))
  }

  /** Wakes the key's first waiter, because the lock was released or the previously woken waiter did not take it. */
  next(key: Uint8Array): void {
    if (this.#count === 0) return
    const name = textKey(key)
    const queue = this.#queues.get(name)
    if (queue === undefined) return
    if (queue.length > 1) {
      this.#settling.get(name)?.cancel()
      this.#settling.set(
        name,
        this.#env.setTimer(settledMs.base + settledMs.perWaiter * (queue.length - 1), () => {
          this.#settling.delete(name)
          for (const waiter of [...queue]) this.#resume(waiter, 'recheck')
        }),
      )
    }
    this.#resume(queue[0]!, 'released')
  }

  /** Wakes all waiters of a region that has split or lost its leader. Their retries return the new route. */
  wakeAll(regionId: RegionId): void {
    for (const waiter of [...(this.#inRegions.get(regionId)?.keys() ?? [])]) this.#resume(waiter, 'recheck')
  }

  /** Removes a waiter without resuming it. @returns false if it was not waiting */
  cancel(waiter: Waiter): boolean {
    const inRegion = this.#inRegions.get(waiter.regionId)
    const place = inRegion?.get(waiter)
    if (inRegion === undefined || place === undefined) return false
    place.timer.cancel()
    this.#keepEnded(waiter, place)
    inRegion.delete(waiter)
    if (inRegion.size === 0) this.#inRegions.delete(waiter.regionId)
    const key = textKey(waiter.lock.key)
    const queue = this.#queues.get(key)!
    queue.splice(queue.indexOf(waiter), 1)
    if (queue.length === 0) {
      this.#queues.delete(key)
      this.#lastMet.delete(key)
      this.#settling.get(key)?.cancel()
      this.#settling.delete(key)
    }
    this.#count--
    return true
  }

  /** The longest queues. */
  queues(queuesMax: number, waitersMax: number): LockQueue[] {
    const nowMs = this.#env.clock.monotonicMs()
    const waitedMs = (waiter: Waiter): number => nowMs - this.#inRegions.get(waiter.regionId)!.get(waiter)!.sinceMs
    return [...this.#queues.values()]
      .sort((left, right) => right.length - left.length)
      .slice(0, queuesMax)
      .map(queue => ({
        key: queue[0]!.lock.key,
        waiting: queue.length,
        waiters: queue.slice(0, waitersMax).map(waiter => ({
          txn: waiter.startTs,
          waitedMs: waitedMs(waiter),
          waitForTxn: waiter.lock.lockVersion,
          ...(waiter.tag && { tag: waiter.tag }),
        })),
      }))
  }

  #keepEnded(waiter: Waiter, { sinceMs }: Place): void {
    const atMs = this.#env.clock.monotonicMs()
    for (const [name, ended] of this.#ended) {
      if (ended.atMs + sameWaitMs >= atMs && this.#ended.size < endedMax) break
      this.#ended.delete(name)
    }
    this.#ended.set(nameOf(waiter), { sinceMs, atMs })
  }

  #takeEnded(waiter: Waiter, nowMs: number): number | undefined {
    const name = nameOf(waiter)
    const ended = this.#ended.get(name)
    this.#ended.delete(name)
    return ended && ended.atMs + sameWaitMs >= nowMs ? ended.sinceMs : undefined
  }

  #resume(waiter: Waiter, why: WaitEnd): void {
    if (this.cancel(waiter)) waiter.resume(why)
  }
}

const nameOf = ({ startTs, lock }: Waiter): string => `${startTs} ${textKey(lock.key)}`
