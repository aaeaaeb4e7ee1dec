/** Sizes are in bytes and times in ms. */
const windowLimits = {
  bytesMin: 8 << 10,
  /** The bytes sent at once on a path whose rate is unknown. */
  initialBytes: 32 << 10,
  bytesMax: 32 << 20,
  /** The queueing delay that bulk data may cause is a quarter of the round-trip time, within these bounds. */
  targetMsMin: 15,
  targetMsMax: 50,
  /** A delay above this always shrinks the window. */
  ceilingMs: 100,
  /** While there is no queue, the window is this multiple of the measured rate times the round-trip time. */
  probeGain: 1.4,
  paceGain: 1.25,
  /**
   * After this many rounds at the smallest window, the remaining delay is not caused by this sender, and counts as the path's round-trip
   * time.
   */
  floorRoundsMax: 3,
  /** A window that has not been needed for this long is measured again, because the path may have changed. */
  validMs: 2_000,
} as const

/** Bytes that were sent and are not confirmed yet. */
export interface Flight {
  readonly bytes: number
  readonly isUrgent: boolean
  readonly sentAtMs: number
  readonly deliveredBefore: number
}

/** What the receipts of one round trip have shown. */
interface Round {
  readonly startMs: number
  rttMsMin: number
  wantedBytes: number
  /** The most bytes that a single receipt confirmed, not counting the newest send that it covers. */
  batchBytes: number
  /** Whether a sender had to wait during this round trip. */
  isLimited: boolean
}

const roundFrom = (startMs: number): Round => ({
  startMs,
  rttMsMin: Infinity,
  wantedBytes: 0,
  batchBytes: 0,
  isLimited: false,
})

/**
 * Decides how much may be in flight on a path: its measured rate times its round-trip time, plus a short queue. TCP alone would fill
 * the socket buffers and the bottleneck's queue, where a heartbeat can no longer overtake anything. Like TCP Vegas and BBR, this
 * reads the queue from the delay of receipts, and spreads a window over the round trip instead of sending it as a burst.
 */
export class SendWindow {
  #bytes: number = windowLimits.initialBytes
  /** The round-trip time without queues. */
  #baseMs = Infinity
  #latestRttMs = Infinity
  /** When the window was last needed. `#peakBytes` is the largest window wanted more than `validMs / 2` after that. */
  #neededAtMs = 0
  #peakBytes = 0
  #inFlight = 0
  #urgentInFlight = 0
  #delivered = 0
  /** When the path last stopped being idle, and `#delivered` at that time. */
  #busySinceMs = 0
  #deliveredWhenIdle = 0
  #credit: number = windowLimits.initialBytes
  #creditAtMs = 0
  #round = roundFrom(0)
  #floorRounds = 0

  get bytes(): number {
    return this.#bytes
  }

  get #targetMs(): number {
    return Math.min(Math.max(this.#baseMs / 4, windowLimits.targetMsMin), windowLimits.targetMsMax)
  }
  get #bytesPerMs(): number {
    return (windowLimits.paceGain * this.#bytes) / (this.#baseMs + this.#targetMs)
  }

  /** Records a measured round-trip time. Call it at least once before anything is sent. */
  observeRtt(ms: number): void {
    this.#latestRttMs = ms
    this.#baseMs = Math.min(this.#baseMs, ms)
  }

  /**
   * Urgent data is not paced, and may use half a window even when bulk data has filled all of it.
   * @returns the time until more may be sent; Infinity: not before a receipt
   */
  waitMs(isUrgent: boolean, nowMs: number): number {
    if (nowMs - this.#neededAtMs > windowLimits.validMs && this.#inFlight < this.#bytes / 2) this.#restart(nowMs)
    const isFull = this.#inFlight >= this.#bytes
    if (isUrgent && (!isFull || this.#urgentInFlight < this.#bytes / 2)) return 0
    const perMs = this.#bytesPerMs
    const burstBytes = Math.max(Math.min(this.#bytes, windowLimits.initialBytes), (perMs * this.#targetMs) / 2)
    this.#credit = Math.min(burstBytes, this.#credit + (nowMs - this.#creditAtMs) * perMs)
    this.#creditAtMs = nowMs
    if (!isFull && this.#credit > 0) return 0
    this.#round.isLimited = true
    this.#needed(nowMs)
    return isFull ? Infinity : Math.max(1, -this.#credit / perMs)
  }

  sent(bytes: number, isUrgent: boolean, nowMs: number): Flight {
    if (this.#inFlight === 0) {
      this.#busySinceMs = nowMs
      this.#deliveredWhenIdle = this.#delivered
    }
    this.#inFlight += bytes
    if (isUrgent) this.#urgentInFlight += bytes
    else this.#credit -= bytes
    return { bytes, isUrgent, sentAtMs: nowMs, deliveredBefore: this.#delivered }
  }

  /** Forgets flights without measuring them, because their connection is closed. @returns their bytes */
  release(flights: readonly Flight[]): number {
    const before = this.#inFlight
    for (const { bytes, isUrgent } of flights) {
      this.#inFlight -= bytes
      if (isUrgent) this.#urgentInFlight -= bytes
    }
    return before - this.#inFlight
  }

  /** @param flights  all that one receipt confirms, oldest first; at least one */
  confirmed(flights: readonly Flight[], nowMs: number): void {
    const [newest, round] = [flights.at(-1)!, this.#round]
    const bytes = this.release(flights)
    this.#delivered += bytes
    const rttMs = nowMs - newest.sentAtMs
    this.observeRtt(rttMs)
    const wantedBytes = this.#wantedBytes(newest, nowMs)
    round.rttMsMin = Math.min(round.rttMsMin, rttMs)
    round.wantedBytes = Math.max(round.wantedBytes, wantedBytes)
    round.batchBytes = Math.max(round.batchBytes, bytes - newest.bytes)
    if (nowMs - this.#neededAtMs > windowLimits.validMs / 2) this.#peakBytes = Math.max(this.#peakBytes, wantedBytes)
    if (wantedBytes >= this.#bytes / 2) this.#needed(nowMs)
    if (wantedBytes > this.#bytes) this.#resize(wantedBytes)
    if (newest.sentAtMs < round.startMs) return
    this.#endRound(round)
    this.#round = roundFrom(nowMs)
  }

  /** The window for the rate at which bytes were delivered while `flight` was under way. */
  #wantedBytes(flight: Flight, nowMs: number): number {
    const [baseMs, targetMs, rttMs] = [this.#baseMs, this.#targetMs, nowMs - flight.sentAtMs]
    const steadyRate = (this.#delivered - flight.deliveredBefore) / Math.max(rttMs, 1)
    // A short burst shows a higher rate than its size per round trip. A traffic shaper may let it pass faster than its limit, so the
    // interval has a lower bound.
    const burstRate =
      flight.deliveredBefore > this.#deliveredWhenIdle
        ? 0
        : (this.#delivered - this.#deliveredWhenIdle) / Math.max(nowMs - this.#busySinceMs - baseMs, baseMs / 4, 5)
    const fullMs = baseMs + targetMs
    return (
      Math.max(steadyRate, burstRate) *
      (rttMs - baseMs < targetMs / 2 ? Math.max(fullMs, windowLimits.probeGain * baseMs) : fullMs)
    )
  }

  #endRound({ rttMsMin, wantedBytes, batchBytes, isLimited }: Round): void {
    const queueMs = rttMsMin - this.#baseMs
    const isQueued = queueMs > this.#targetMs
    this.#floorRounds = isQueued && this.#bytes === windowLimits.bytesMin ? this.#floorRounds + 1 : 0
    if (this.#floorRounds >= windowLimits.floorRoundsMax) this.#baseMs = rttMsMin
    if (!isQueued || (!isLimited && queueMs < windowLimits.ceilingMs)) return
    // A bottleneck delivers evenly. Receipts for much of the window at once mean that a busy event loop caused the delay.
    const isBatched = batchBytes >= this.#bytes / 4 && queueMs < windowLimits.ceilingMs
    this.#resize(isBatched ? this.#bytes * windowLimits.paceGain : Math.max(this.#bytes / 2, wantedBytes))
  }

  #needed(nowMs: number): void {
    this.#neededAtMs = nowMs
    this.#peakBytes = 0
  }

  #restart(nowMs: number): void {
    this.#resize(Math.min(this.#bytes, Math.max(windowLimits.initialBytes, this.#peakBytes)))
    this.#baseMs = this.#latestRttMs
    this.#needed(nowMs)
  }

  #resize(bytes: number): void {
    this.#bytes = Math.min(Math.max(Math.round(bytes), windowLimits.bytesMin), windowLimits.bytesMax)
  }
}
