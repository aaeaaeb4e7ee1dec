/**
 * The window and the queue for one kind of work at one store. Refusing a request costs a store almost as much as serving it, so the
 * excess of an overload has to stay in the client.
 *
 * A queued call waits as long as it can still finish in time. No forecast refuses it, because a burst, a cold start and a pause look
 * like an overload at first. Only a call that was too late proves one. Until the window is mostly unused, the lane then *sheds* load:
 * it refuses a new call at once if the queue would leave it too little time.
 */
import type { Env } from '../../common/env.js'
import { CallQueue, type QueuedCall } from './call-queue.js'
import { Rank } from '../progress.js'
import { WindowSize } from './window-size.js'

/** A request should queue at the store for at most this share of its call's time limit, which leaves time for further steps. */
const targetShare = 0.1
const targetMsMin = 25
/** By rank: the share of the window that it may use even if the other ranks have filled it. So no rank stops another. */
const reservedShares = [1 / 64, 1 / 16, 1 / 8, 1 / 2, Infinity] as const
const queuedRanks = [Rank.continuing, Rank.high, Rank.normal, Rank.low] as const
/** The bound on the bytes of large requests in flight. It is below a channel's own limit, which would refuse small requests too. */
const bytesMax = 20 << 20
/** The estimates of the time that a call needs are at most these shares of its limit, so that a pause of the store fails no call. */
const neededSharesMax = { response: 1 / 6, laterSteps: 0.6 }
/**
 * A store's speed varies, so a call that is sent at the last moment often times out, and takes the place of one that would not. While
 * new calls are being refused, a call must have these shares of its limit to spare: by the forecast, and when it is sent.
 */
const spareShares = { forecast: 1 / 3, sending: 0.25 }
/** Shedding also ends when no call has failed for this long. */
const sheddingMs = 3_000
/** A call that follows such a gap begins a new burst, of which the failures of the last one say nothing. */
const arrivalGapMs = 1_000
/** How often a lane that sheds measures its window's base again. A false base would keep a long queue at the store. */
const baseKeptMs = 10_000
/** The time over which the rates of the queue and the duration of later steps are remembered. */
const memoryMs = { rates: 2_000, laterSteps: 8_000 }

/** A first request is followed by at least one more. */
const responsesOf = ({ stage }: QueuedCall): number => (stage === 'first' ? 2 : 1)

interface Shedding {
  /** The time limit of the calls that were too late. Calls with a much longer one are not shed. */
  limitMs: number
  failedAtMs: number
  /** Whether a call has been refused on arrival. A single burst causes no such refusal. */
  isLasting: boolean
  baseDroppedAtMs: number
}

export class Lane {
  readonly size: WindowSize
  inFlight = 0
  readonly #env: Env
  readonly #targetMsMax: number
  readonly #queue = new CallQueue()
  readonly #inFlightOf = reservedShares.map(() => 0)
  /** Counts the requests that were sent. */
  #turn = 0
  readonly #lastTurnOf = reservedShares.map(() => 0)
  #bytes = 0
  /** When the store last responded, or had too few requests for its silence to matter. */
  #movedAtMs = 0
  /** Set while the store is silent: the requests that were in flight when that was noticed. */
  #stalledAt: number | undefined
  #shedding: Shedding | undefined
  #arrivedAtMs = 0
  /** For each rank, the calls that have left the queue for the store in `#sentSpanMs`. Both decay. */
  readonly #sent = reservedShares.map(() => 0)
  #sentSpanMs = 0
  /** The longest time between the first request of a call and its last. */
  #laterStepsMs = 0
  #decayedAtMs = 0
  #isDraining = false

  constructor(env: Env, inFlightMax: number, targetMsMax: number) {
    this.#env = env
    this.#targetMsMax = targetMsMax
    this.size = new WindowSize(inFlightMax, env.knobs)
  }

  /** Whether the store's load, or its silence, limits the requests. */
  get isLimited(): boolean {
    return this.size.isNarrowed || this.#stalledAt !== undefined
  }

  targetMsOf(limitMs: number): number {
    // Calls of many steps pass the store's queue many times.
    const spentMs =
      this.#shedding === undefined ? 0 : Math.min(this.#laterStepsMs, neededSharesMax.laterSteps * limitMs)
    return Math.max(targetMsMin, Math.min(this.#targetMsMax, targetShare * (limitMs - spentMs)))
  }

  sheds(limitMs: number, nowMs: number): boolean {
    const shedding = this.#shedding
    return shedding !== undefined && nowMs - shedding.failedAtMs < sheddingMs && limitMs <= 2 * shedding.limitMs
  }

  /** Whether a call may be sent now. It does not overtake the queued calls of its rank. */
  admits(rank: Rank): boolean {
    return this.#hasPlace(rank) && (this.#isDraining || this.#queue.lengthOf(rank) === 0)
  }

  #hasPlace(rank: Rank): boolean {
    const limit = Math.min(this.size.limit, this.#stalledAt ?? Infinity)
    const own = this.#inFlightOf[rank]!
    if (this.#bytes >= bytesMax) return own === 0
    if (this.inFlight < limit) return true
    const share = reservedShares[rank]
    if (own >= share * limit) return false
    // Quick requests would pass through a single place without limit, so the share also bounds their turns.
    return (this.#turn - this.#lastTurnOf[rank]! + 1) * share >= 1 || !this.hasQueuedAbove(rank)
  }

  hasQueuedAbove(rank: Rank): boolean {
    return queuedRanks.some(other => other > rank && this.#queue.lengthOf(other) > 0)
  }

  // ---- requests in flight

  enter(rank: Rank, bytes: number, nowMs: number): void {
    this.inFlight++
    this.#inFlightOf[rank] = this.#inFlightOf[rank]! + 1
    this.#lastTurnOf[rank] = ++this.#turn
    this.#bytes += bytes
    if (this.inFlight <= this.size.least) this.#movedAtMs = nowMs
    this.size.onSend(nowMs, this.inFlight >= this.size.limit || this.#queue.size > 0)
  }

  /**
   * Stops the window at its present use if the store has not responded for too long, until it does. More writes would only add to its
   * backlog, with an unknown outcome each. @returns whether it has
   */
  stallAfter(silentMs: number, nowMs: number): boolean {
    if (nowMs - this.#movedAtMs <= silentMs + this.size.baseMs) return false
    this.#stalledAt ??= this.inFlight
    return true
  }

  onResponse(nowMs: number): void {
    this.#movedAtMs = nowMs
    this.#stalledAt = undefined
  }

  leave(rank: Rank, bytes: number): void {
    this.inFlight--
    this.#inFlightOf[rank] = this.#inFlightOf[rank]! - 1
    this.#bytes -= bytes
    this.drain()
    if (this.#queue.size === 0 && this.inFlight < this.size.limit / 4) this.#shedding = undefined
  }

  /** Records that a call sends a request this long after its first, under the same deadline. */
  onLaterStep(afterMs: number, nowMs: number): void {
    this.#decay(nowMs)
    this.#laterStepsMs = Math.max(this.#laterStepsMs, afterMs)
  }

  // ---- the queue

  /** @returns false if the call is refused */
  enqueue(call: QueuedCall): boolean {
    const nowMs = this.#env.clock.monotonicMs()
    this.#decay(nowMs)
    if (call.stage !== 'later') {
      if (nowMs - this.#arrivedAtMs > arrivalGapMs) this.#shedding = undefined
      this.#arrivedAtMs = nowMs
    }
    if (this.#queue.size === 0 && !this.sheds(0, nowMs)) {
      this.#sent.fill(0)
      this.#sentSpanMs = 0
    }
    const length = this.#queue.lengthOf(call.rank)
    if (call.stage !== 'later' && length >= this.size.least && this.sheds(call.limitMs, nowMs)) {
      const waitMs = (length * this.#sentSpanMs) / Math.max(1, this.#sent[call.rank]!)
      const neededMs =
        responsesOf(call) * this.#responseMs(call) +
        Math.max(this.#neededMs(call, nowMs), spareShares.forecast * call.limitMs)
      if (nowMs + waitMs + neededMs > call.deadlineMs) {
        this.#shedding!.failedAtMs = nowMs
        this.#shedding!.isLasting = true
        return false
      }
    }
    this.#queue.push(call)
    return true
  }

  /** Removes a call that has ended while it was queued. */
  withdraw(call: QueuedCall): void {
    this.#queue.remove(call)
  }

  /** Records that a call has run out of time, in the queue or after it was sent. */
  onExpired(limitMs: number): void {
    if (this.isLimited && this.#queue.size > 0) this.#onTooLate(limitMs, this.#env.clock.monotonicMs())
  }

  /** Gives the free places to queued calls. */
  drain(): void {
    if (this.#queue.size === 0 || this.#isDraining) return
    const nowMs = this.#env.clock.monotonicMs()
    this.#decay(nowMs)
    this.#isDraining = true
    try {
      for (let call = this.#next(); call !== undefined; call = this.#next()) {
        const isInTime = this.#isInTime(call, nowMs)
        this.#queue.remove(call)
        if (isInTime) this.#sent[call.rank] = this.#sent[call.rank]! + 1
        else this.#onTooLate(call.limitMs, nowMs)
        call.owner.onTurn(isInTime)
      }
    } finally {
      this.#isDraining = false
    }
  }

  #next(): QueuedCall | undefined {
    for (const rank of queuedRanks) {
      const call = this.#queue.firstOf(rank)
      if (call !== undefined && this.#hasPlace(rank)) return call
    }
    return undefined
  }

  #isInTime(call: QueuedCall, nowMs: number): boolean {
    const leftMs = call.deadlineMs - nowMs
    if (leftMs < this.#neededMs(call, nowMs)) return false
    if (call.stage === 'later' || !this.sheds(call.limitMs, nowMs) || !this.#shedding!.isLasting) return true
    return leftMs >= responsesOf(call) * this.#responseMs(call) + spareShares.sending * call.limitMs
  }

  #responseMs({ limitMs }: QueuedCall): number {
    return Math.min(this.size.responseMs, neededSharesMax.response * limitMs)
  }

  /** The time that a call must have left when it is sent. A write has a margin, because a late response leaves its outcome unknown. */
  #neededMs(call: QueuedCall, nowMs: number): number {
    const responseMs = this.#responseMs(call)
    const ownMs = call.writes ? 1.5 * responseMs : responseMs
    if (call.stage !== 'first') return ownMs
    // Until a call has failed, this one is given the benefit of the doubt: it may have fewer steps than the others.
    if (!this.sheds(call.limitMs, nowMs))
      return Math.min(ownMs + this.#laterStepsMs, spareShares.forecast * call.limitMs)
    return 1.5 * responseMs + Math.min(this.#laterStepsMs, neededSharesMax.laterSteps * call.limitMs)
  }

  #onTooLate(limitMs: number, nowMs: number): void {
    if (!this.sheds(0, nowMs))
      this.#shedding = { limitMs, failedAtMs: nowMs, isLasting: false, baseDroppedAtMs: nowMs - baseKeptMs }
    const shedding = this.#shedding!
    shedding.limitMs = Math.max(shedding.limitMs, limitMs)
    shedding.failedAtMs = nowMs
    if (nowMs - shedding.baseDroppedAtMs < baseKeptMs) return
    shedding.baseDroppedAtMs = nowMs
    this.size.baseMs = 0
  }

  #decay(nowMs: number): void {
    const passedMs = nowMs - this.#decayedAtMs
    if (passedMs < memoryMs.rates / 50) return
    const kept = Math.exp(-passedMs / memoryMs.rates)
    this.#decayedAtMs = nowMs
    this.#sentSpanMs = this.#sentSpanMs * kept + memoryMs.rates * (1 - kept)
    this.#laterStepsMs *= Math.exp(-passedMs / memoryMs.laterSteps)
    for (const [rank, count] of this.#sent.entries()) this.#sent[rank] = count * kept
  }
}
