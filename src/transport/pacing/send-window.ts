import { BaseRtt } from './base-rtt.js'

/** Sizes are in bytes and times in ms. */
const windowLimits = {
  /** The smallest window of a sender that has the link to itself. */
  loneBytesMin: 8 << 10,
  /** The most bytes sent at once on a path whose rate is unknown. */
  initialBytes: 32 << 10,
  bytesMax: 32 << 20,
  /** A delay above this always shrinks the window. */
  ceilingMs: 100,
  /** While there is no queue, the window is this multiple of the measured rate times the round-trip time. */
  probeGain: 1.4,
  paceGain: 1.25,
  /** A window that has not been needed for this long is measured again, because the path may have changed. */
  validMs: 2_000,
} as const

/** The rules for a link that other senders may use too. */
const sharing = {
  /** The senders divide `loneBytesMin`, down to `bytesMin`. If their number is not known, the smallest window is `floorBytes`. */
  bytesMin: 128,
  floorBytes: 512,
  /** The queue that the senders may cause if they all start at once, and the link's rate until a higher one is measured. */
  startQueueMs: 256,
  assumedBytesPerMs: 1_024,
  /** The link is congested when the delay exceeds the target by this much. */
  extraMs: 25,
  /** A sender then backs off to this share of the window that would leave no queue, but keeps at least `keptMin` of it. */
  drainGain: 0.9,
  keptMin: 1 / 3,
  /** While a queue remains, it shrinks to this share in further rounds, so that the senders empty the queue together. */
  drainRounds: 2,
  drainShare: 0.8,
  /** The window then grows by `stepBytes` and `stepShare` of itself in each round, until this many rounds have had no queue. */
  calmRounds: 8,
  stepBytes: 256,
  stepShare: 1 / 32,
  /** The same after the base round-trip time fell. It is shorter, because a slow handshake has that effect too. */
  calmRoundsAfterFall: 3,
  /** The urgent bytes that may be sent at once on a congested link. */
  urgentBurstBytes: 4 << 10,
} as const

/** The rules for a delay that is caused by busy event loops. */
const stall = {
  /** One receipt for this many bytes shows a stall: if the window is small or mostly in that receipt, and for any window. */
  smallBatchBytes: 3 << 10,
  batchBytes: 32 << 10,
  /** Receipts that arrive within this time were held up together, and count as one. */
  batchMs: 0.05,
  /** Receipts show that there was a stall, but not its length. They excuse at most this delay, because the rest may be a queue. */
  inferredMsMax: 250,
  decayPerRound: 0.9,
  /**
   * A window grows to this size while the measured lag explains the delay. The lag can hide a queue, so several busy paths to one zone
   * get less, even together.
   */
  laggingBytesMax: 64 << 10,
  /** Beyond this lag the limit grows with its square, or an entry of 8 MiB would block its region for a minute. */
  longLagMs: 150,
  gain: 1.5,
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
 *
 * Other processes may send over the same link. They all see the same queue, and need no other coordination: once it is too long, each
 * changes to additive increase and multiplicative decrease, which converges to equal shares. The decrease aims below an empty queue,
 * so that a sender that started behind a queue learns the real round-trip time. A window below one segment acts through the pace.
 */
export class SendWindow {
  /** How many senders may share the link; undefined if that is not known, as in a client. */
  senders: number | undefined
  /** The round-trip time of similar paths, while this one is so new that all its samples may include a queue. */
  expectedRttMs = Infinity
  /** The lowest round-trip time of the path's latest pings. */
  pingRttMs = 0
  /** The measured lag of the event loops at both ends together. */
  lagMs = 0
  /** Returns the windows of this process's other paths that probably cross the same link. */
  siblings = (): readonly SendWindow[] => []
  #bytes: number = windowLimits.initialBytes
  readonly #base = new BaseRtt()
  /** A lower bound for the link's bandwidth, in bytes per ms. */
  #linkRate: number = sharing.assumedBytesPerMs
  /** When the window was last needed. `#peakBytes` is the largest window wanted more than `validMs / 2` after that. */
  #neededAtMs = -Infinity
  #peakBytes = 0
  #inFlight = 0
  #urgentInFlight = 0
  #delivered = 0
  /** When the path last stopped being idle, and `#delivered` at that time. */
  #busySinceMs = 0
  #deliveredWhenIdle = 0
  #credit: number = windowLimits.initialBytes
  #urgentCredit = 0
  #creditAtMs = 0
  #round = roundFrom(0)
  /** The rounds without a queue that are still needed to end additive increase. */
  #sharedRounds = 0
  #drainRounds = 0
  #congestedAtMs = -Infinity
  /** The recent delay that was caused by stalled event loops, which backing off does not shorten. */
  #stallMs = 0
  #batchAtMs = -Infinity
  #batchBytes = 0

  get bytes(): number {
    return this.#bytes
  }

  get #isLone(): boolean {
    return this.senders === 1
  }
  get #isShared(): boolean {
    return this.#sharedRounds > 0 && !this.#isLone
  }
  get #bytesMin(): number {
    if (this.senders === undefined) return sharing.floorBytes
    return Math.max(sharing.bytesMin, Math.floor(windowLimits.loneBytesMin / this.senders))
  }
  get #bytesPerMs(): number {
    return (windowLimits.paceGain * this.#bytes) / (this.#base.ms + this.#base.targetMs)
  }

  /** Records a measured round-trip time. Call it at least once before anything is sent. */
  observeRtt(ms: number): void {
    this.#base.observe(ms)
  }

  /**
   * Urgent data may use half a window even when bulk data has filled all of it. It is paced only on a congested link, and separately.
   * @returns the time until more may be sent; Infinity: not before a receipt
   */
  waitMs(isUrgent: boolean, nowMs: number): number {
    if (nowMs - this.#neededAtMs > windowLimits.validMs && this.#inFlight < this.#bytes / 2) this.#restart(nowMs)
    const isFull = this.#inFlight >= this.#bytes
    const hasSpace = !isFull || (isUrgent && this.#urgentInFlight < this.#bytes / 2)
    if (isUrgent && hasSpace && !this.#isShared) return 0
    const perMs = this.#bytesPerMs
    // A sender whose timers run very late sends at once what it has earned meanwhile.
    const burstMs = this.#base.targetMs / 2 + (this.lagMs > stall.longLagMs ? this.lagMs : 0)
    const burstBytes = Math.max(Math.min(this.#bytes, windowLimits.initialBytes), perMs * burstMs)
    const earnedBytes = (nowMs - this.#creditAtMs) * perMs
    this.#credit = Math.min(burstBytes, this.#credit + earnedBytes)
    this.#urgentCredit = Math.min(Math.max(burstBytes, sharing.urgentBurstBytes), this.#urgentCredit + earnedBytes)
    this.#creditAtMs = nowMs
    const credit = isUrgent ? this.#urgentCredit : this.#credit
    if (hasSpace && credit > 0) return 0
    this.#round.isLimited = true
    this.#needed(nowMs)
    return hasSpace ? Math.max(1, -credit / perMs) : Infinity
  }

  /** Counts bytes of an urgent stream against its pace. Control messages cannot wait, so they do not count. */
  spendUrgent(bytes: number): void {
    if (this.#isShared) this.#urgentCredit -= bytes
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
    const newest = flights.at(-1)!
    const round = this.#round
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
    this.#measureLink(newest, nowMs)
    this.#noticeStall(bytes, rttMs, nowMs)
    if (wantedBytes > this.#bytes && !this.#isShared) this.#resize(wantedBytes)
    if (newest.sentAtMs < round.startMs) return
    this.#endRound(round, nowMs)
    this.#round = roundFrom(nowMs)
  }

  /** The window for the rate at which bytes were delivered while `flight` was under way. */
  #wantedBytes(flight: Flight, nowMs: number): number {
    const baseMs = this.#base.ms
    const targetMs = this.#base.targetMs
    const rttMs = nowMs - flight.sentAtMs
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

  /** The first bytes after a pause are sent at once, so their delay shows the link's bandwidth. */
  #measureLink({ isUrgent, deliveredBefore }: Flight, nowMs: number): void {
    if (isUrgent || deliveredBefore > this.#deliveredWhenIdle) return
    const burstMs = Math.max(nowMs - this.#busySinceMs - this.#base.ms, 1)
    this.#linkRate = Math.max(this.#linkRate, (this.#delivered - this.#deliveredWhenIdle) / burstMs)
  }

  #noticeStall(bytes: number, rttMs: number, nowMs: number): void {
    if (nowMs - this.#batchAtMs > stall.batchMs) {
      this.#batchAtMs = nowMs
      this.#batchBytes = 0
    }
    const batchBytes = (this.#batchBytes += bytes)
    const needsLittle = this.#bytes <= windowLimits.loneBytesMin || batchBytes >= (3 / 4) * this.#bytes
    if (batchBytes >= Math.max(needsLittle ? stall.smallBatchBytes : stall.batchBytes, this.#bytes / 4))
      this.#stallMs = Math.max(this.#stallMs, Math.min(rttMs - this.#base.ms, stall.inferredMsMax))
  }

  #endRound({ rttMsMin, wantedBytes, batchBytes, isLimited }: Round, nowMs: number): void {
    const base = this.#base
    const isLone = this.#isLone
    const queueMs = rttMsMin - base.ms
    const isQueued = queueMs > base.targetMs
    // A large window has more samples, so its lowest one would let it overlook congestion that makes small windows back off.
    const delayMs = this.#isShared ? base.latestMs - base.ms : queueMs
    const isLagging = !isLone && this.lagMs > base.targetMs && this.#bytes <= this.#loneLaggingBytesMax
    const stallMs = Math.max(this.#stallMs, isLagging ? this.lagMs : 0)
    const isCongested = isQueued && (isLone || delayMs > base.targetMs + sharing.extraMs + stallMs)
    const isStalling = !isLone && stallMs > base.targetMs
    const hasFallen = base.takeFall()
    if (isCongested) this.#congestedAtMs = nowMs
    this.#stallMs *= stall.decayPerRound
    if (!isCongested || this.#bytes > Math.max(this.#bytesMin, sharing.floorBytes)) base.leaveFloor()
    else this.#stallMs = Math.max(this.#stallMs, base.stayAtFloor(rttMsMin, isLone, nowMs))

    // A bottleneck delivers evenly. Receipts for much of the window at once mean that a busy event loop caused the delay.
    const isBatched = batchBytes >= this.#bytes / 4 && queueMs < windowLimits.ceilingMs
    const mustReact = isQueued && (isLimited || queueMs >= windowLimits.ceilingMs)
    if (isLone || isStalling) this.#sharedRounds = 0
    else if (hasFallen && isLimited) return this.#backOff(1 / 2, sharing.calmRoundsAfterFall)
    else if (isCongested && mustReact && !isBatched)
      return this.#backOff((sharing.drainGain * base.ms) / rttMsMin, sharing.calmRounds)

    const stalledBytesMax = isStalling ? this.#fairBytes(stallMs, nowMs) : Infinity
    const laggingBytesMax = isLagging ? this.#laggingBytesMax : 0
    if (this.#isShared) {
      this.#sharedRounds = isQueued ? sharing.calmRounds : this.#sharedRounds - 1
      if (!isQueued) this.#drainRounds = 0
      if (this.#drainRounds-- > 0) this.#resize(this.#bytes * sharing.drainShare)
      else if (isLimited) this.#resize(this.#bytes * (1 + sharing.stepShare) + sharing.stepBytes)
    } else if (this.#bytes < laggingBytesMax && isLimited && queueMs <= this.lagMs + base.targetMs)
      this.#resize(Math.min(this.#bytes * stall.gain, laggingBytesMax))
    else if (mustReact && isBatched)
      this.#resize(this.#bytes * (isStalling && batchBytes >= (3 / 4) * this.#bytes ? 2 : windowLimits.paceGain))
    else if (mustReact && (isCongested || !isStalling)) this.#resize(Math.max(this.#bytes / 2, wantedBytes))
    if (this.#bytes > stalledBytesMax) this.#resize(stalledBytesMax)
  }

  get #laggingBytesMax(): number {
    const busyPaths = 1 + this.siblings().filter(other => other.#inFlight > other.#urgentInFlight).length
    return this.#loneLaggingBytesMax / busyPaths ** 2
  }

  get #loneLaggingBytesMax(): number {
    return stall.laggingBytesMax * Math.max(1, this.lagMs / stall.longLagMs) ** 2
  }

  /** Stalls hide a queue from this path, but not from the others. While they back off, it sends no faster than they do. */
  #fairBytes(stallMs: number, nowMs: number): number {
    const rates = this.siblings()
      .filter(other => other.#isShared && nowMs - other.#congestedAtMs < windowLimits.validMs)
      .map(other => other.#bytes / (other.#base.ms + other.#base.targetMs))
    return rates.length === 0 ? Infinity : Math.max(...rates) * (this.#base.ms + stallMs)
  }

  #backOff(share: number, calmRounds: number): void {
    this.#sharedRounds = Math.max(this.#sharedRounds, calmRounds)
    this.#drainRounds = sharing.drainRounds
    this.#linkRate = sharing.assumedBytesPerMs
    this.#resize(this.#bytes * Math.max(sharing.keptMin, share))
  }

  #needed(nowMs: number): void {
    this.#neededAtMs = nowMs
    this.#peakBytes = 0
  }

  #restart(nowMs: number): void {
    const base = this.#base
    const startBytes = Math.min(
      windowLimits.initialBytes,
      (this.#linkRate * sharing.startQueueMs) / (this.senders ?? 1),
    )
    this.#resize(Math.min(this.#bytes, Math.max(startBytes, this.#peakBytes)))
    base.restart(this.#isLone, this.pingRttMs)
    if (!this.#isLone) base.ms = Math.min(base.ms, this.expectedRttMs)
    this.#sharedRounds = base.latestMs - base.ms > base.targetMs ? sharing.calmRounds : 0
    this.#needed(nowMs)
  }

  #resize(bytes: number): void {
    this.#bytes = Math.min(Math.max(Math.round(bytes), this.#bytesMin), windowLimits.bytesMax)
  }
}
