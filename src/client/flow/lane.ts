import type { Env } from '../../common/env.js'
import { CallQueue } from './call-queue.js'
import type { QueuedCall, QueueEntry } from './call-queue.js'
import { Rank } from '../progress.js'
import { RetryBudget } from './retry-budget.js'
import { WindowSize } from './window-size.js'

/** A response should take at most this share of its call's time limit, which leaves time for the other steps of a transaction. */
const targetShare = 0.1
const targetMsMin = 25
/** The time that a call must have left to be sent is at most this share of its limit, so that a pause of the store fails no call. */
const reserveShareMax = 0.25
/** The same for a prewrite. One that gets no response leaves its transaction undetermined, which is worse than a failure. */
const commitReserveShareMax = 0.4
/** For how long after a call was too late the lane sheds load, and for how much of that time it keeps its queue short. */
const shedding = { ms: 10_000, strictMs: 5_000 }
/** While it sheds, the share of its time that a new call may expect to wait, strictly and later, and may have waited when it is sent. */
const waitShares = { strict: 0.25, lenient: 1 / 3, most: 0.4 }
const rateSpanMs = 2_000

/**
 * The window and the queue for one kind of work at one store. Refusing a request costs a store almost as much as serving it, so the
 * excess of an overload has to stay in the client.
 *
 * A queued call normally waits as long as it can still finish in time. No forecast refuses it, because a burst, a cold start and a pause
 * look like an overload at first. Only a call that was too late proves one. The lane then sheds load: it refuses a new call at once if
 * the queue would take a quarter of its time, so that the admitted calls have time to finish. After some seconds it allows a third, and
 * only a refusal at that length prolongs the shedding. A closed loop, whose queue does not grow, therefore stops failing.
 */
export class Lane {
  readonly size: WindowSize
  readonly retries = new RetryBudget()
  inFlight = 0
  /** When the store last responded to a watched request, or when the lane began to watch. */
  movedAtMs = 0
  readonly #env: Env
  readonly #targetMsMax: number
  readonly #queue = new CallQueue()
  /** When a call was last too late, and its time limit. Calls with a much longer limit are not shed. */
  #provenAtMs = -Infinity
  #provenLimitMs = 0
  /** For each rank, the calls that were sent recently. The counts decay over `rateSpanMs`. */
  readonly #sent = Object.values(Rank).map(() => 0)
  #sentAtMs = 0
  #isDraining = false

  constructor(env: Env, inFlightMax: number, targetMsMax: number) {
    this.#env = env
    this.#targetMsMax = targetMsMax
    this.size = new WindowSize(inFlightMax, env.knobs)
  }

  get isFull(): boolean {
    return this.inFlight >= this.size.limit
  }

  /** Whether the response time of a request that is sent now could change the window. */
  get isWatching(): boolean {
    return this.inFlight >= this.size.least || this.size.isNarrowed
  }

  targetMsOf(limitMs: number): number {
    return Math.max(targetMsMin, Math.min(this.#targetMsMax, targetShare * limitMs))
  }

  /** @returns undefined if the call is refused */
  enqueue(call: QueuedCall): QueueEntry | undefined {
    const nowMs = this.#env.clock.monotonicMs()
    const length = this.#queue.lengthOf(call.rank)
    if (call.rank <= Rank.admitted && length >= this.size.least && this.#sheds(call, nowMs)) {
      this.#decay(nowMs)
      const waitShare = (length * rateSpanMs) / Math.max(1, this.#sent[call.rank]!) / (call.deadlineMs - nowMs)
      const isStrict = nowMs - this.#provenAtMs < shedding.strictMs
      if (waitShare > waitShares.lenient && !isStrict) this.#prove(call, nowMs)
      if (waitShare > (isStrict ? waitShares.strict : waitShares.lenient)) return undefined
    }
    return this.#queue.push(call, nowMs)
  }

  /** Removes a call that has ended while it was queued. */
  withdraw(entry: QueueEntry, hasExpired: boolean): void {
    this.#queue.remove(entry)
    if (hasExpired && this.size.isNarrowed) this.#prove(entry.call, this.#env.clock.monotonicMs())
  }

  /** Counts a call that is sent while the window is narrowed. */
  countSent(rank: Rank, nowMs: number): void {
    this.#decay(nowMs)
    this.#sent[rank] = this.#sent[rank]! + 1
  }

  /** Frees a place after `ms`, or earlier when the returned function is called. */
  leaveWithin(ms: number): () => void {
    let hasLeft = false
    const leave = (): void => {
      if (hasLeft) return
      hasLeft = true
      timer.cancel()
      this.leave()
    }
    const timer = this.#env.setTimer(ms, leave, true)
    return leave
  }

  leave(): void {
    this.inFlight--
    if (this.#queue.size === 0) return
    this.size.hasWaiting = true
    if (!this.#isDraining) this.#drain()
  }

  #drain(): void {
    const nowMs = this.#env.clock.monotonicMs()
    this.#isDraining = true
    try {
      while (!this.isFull) {
        const entry = this.#queue.first
        if (entry === undefined) return
        this.#queue.remove(entry)
        entry.call.resume(!this.size.isNarrowed || this.#isInTime(entry, nowMs))
      }
    } finally {
      this.#isDraining = false
    }
  }

  #isInTime({ call, sinceMs }: QueueEntry, nowMs: number): boolean {
    const leftMs = call.deadlineMs - nowMs
    const shareMax = call.rank === Rank.committing ? commitReserveShareMax : reserveShareMax
    if (leftMs < Math.min(call.steps * this.size.responseMs, shareMax * call.limitMs)) {
      this.#prove(call, nowMs)
      return false
    }
    // When shedding begins, the queue is far too long, and each of its calls would start at the last moment.
    return (
      call.rank > Rank.new ||
      nowMs - sinceMs < waitShares.most * (call.deadlineMs - sinceMs) ||
      !this.#sheds(call, nowMs)
    )
  }

  #sheds({ limitMs }: QueuedCall, nowMs: number): boolean {
    return nowMs - this.#provenAtMs < shedding.ms && limitMs <= 2 * this.#provenLimitMs && this.size.isNarrowed
  }

  #prove({ limitMs }: QueuedCall, nowMs: number): void {
    // A call with a short limit must not prolong the shedding of those with a long one.
    if (nowMs - this.#provenAtMs < shedding.ms && 2 * limitMs < this.#provenLimitMs) return
    this.#provenAtMs = nowMs
    this.#provenLimitMs = limitMs
  }

  #decay(nowMs: number): void {
    if (nowMs - this.#sentAtMs < rateSpanMs / 50) return
    const kept = Math.exp((this.#sentAtMs - nowMs) / rateSpanMs)
    this.#sentAtMs = nowMs
    for (const [rank, count] of this.#sent.entries()) this.#sent[rank] = count * kept
  }
}
