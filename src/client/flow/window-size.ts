/**
 * How many requests a client may have in flight to one server, so that they queue there for about a target time. It does no I/O.
 *
 * A request that had `ahead` requests in flight with it and took `tookMs` shows a rate of ahead ÷ tookMs. By Little's law, the window
 * that meets the target is that rate times the response time with the target in place of the time queued. Distance therefore widens the
 * window. Each round moves the limit towards that figure, as FAST TCP does. It adds twice the square root, so that clients that share a
 * server converge on equal windows.
 *
 * The server reports the time queued. A wait for admission is all queue. The time of a request that has begun also has a *base* that
 * sending less does not shorten, such as a slow disk or the way to the other replicas, and only the rest counts.
 */
import { knob, knobValue, type Knobs } from '../../common/knobs.js'

/** The smallest window. Fewer requests than this are too few to be the cause of a queue. */
const leastKnob = knob('client.window.least', { usual: 8, least: 2 })
const roundMs = 100
/** A refusal leaves this share of the window, which then does not grow for `cutHoldsMs`. */
const cutShare = 0.7
const cutHoldsMs = 500
/** A narrow window and a base are dropped when they have not been needed for this long, beyond a response time. */
const unneededMs = 1_000
/** As multiples of the smallest window: the limit of a probe, and the use that ends it. A base grows by less than `queueGrowth`. */
const probe = { limit: 1.5, used: 1.375, queueGrowth: 1.25 } as const

/** What one request has shown. */
export interface Sample {
  /** The requests in flight when it was sent, including itself. */
  readonly ahead: number
  readonly tookMs: number
  /** The part of `tookMs` that it spent in the server. */
  readonly serverMs: number
  /** Whether it had begun by then, so that `serverMs` includes the base. */
  readonly hasBase: boolean
  readonly targetMs: number
}

/**
 *            late round               late with a base
 *   open ───────────────► narrowed ◄──────────────────► testing ──► probing ──► narrowed
 *     ▲                    │    ▲
 *     └──── not needed ────┘    └──── cut ◄──── a refusal, in any state
 *
 * - `open`: the limit is `most`, so a server below its capacity never sees the window.
 * - `narrowed`: the limit follows the time queued.
 * - `testing`: like `narrowed`, but the delay may be a new base. It is one if it stays at half of the requests in flight. A pause of the
 *   server looks the same at first, so it must also stay for the requests that are sent after `halvedAtMs`.
 * - `probing`: the smallest window has kept the test from halving the requests. The base is kept if the delay stays with more of them.
 * - `cut`: the server has refused a request, and the limit does not grow.
 */
type State =
  | { readonly status: 'open' | 'narrowed' | 'probing' }
  | { readonly status: 'testing'; readonly ahead: number; readonly slowMs: number; halvedAtMs: number | undefined }
  | { readonly status: 'cut'; readonly atMs: number }

/** Sums over the samples of a round. Slow samples are those that have a base and exceed their target. */
class Round {
  count = 0
  ahead = 0
  tookMs = 0
  queuedMs = 0
  lateness = 0
  slowCount = 0
  slowMs = 0
  lastAtMs = 0

  constructor(readonly atMs: number) {}
}

export class WindowSize {
  readonly least: number
  readonly #most: number
  limit: number
  /** The response time to expect, while the window is narrowed. */
  responseMs = 0
  baseMs = 0
  #state: State = { status: 'open' }
  #round: Round | undefined
  /** When a request last queued, in the client or at the server, and when the last slow sample came. */
  #neededAtMs = 0
  #slowAtMs = 0

  constructor(most: number, knobs: Knobs | undefined) {
    this.least = knobValue(leastKnob, knobs)
    this.limit = this.#most = most
  }

  get status(): State['status'] {
    return this.#state.status
  }

  get isNarrowed(): boolean {
    return this.#state.status !== 'open'
  }

  /** Call it before a request is sent. An earlier load must not limit the next burst. @param isFull  the request takes the last place */
  onSend(nowMs: number, isFull: boolean): void {
    if (isFull) this.#neededAtMs = nowMs
    else if (nowMs - this.#neededAtMs > unneededMs + this.responseMs) this.#open()
  }

  observe(nowMs: number, sample: Sample): void {
    const { ahead, tookMs, serverMs, hasBase, targetMs } = sample
    // An open window's round begins at a late response. If a gap and a timely response follow, it saw only the end of a burst.
    if (!this.isNarrowed && serverMs <= targetMs && nowMs - (this.#round?.lastAtMs ?? nowMs) >= roundMs)
      this.#round = undefined
    const last = this.#round
    if (last !== undefined && (nowMs - last.atMs >= roundMs || last.count >= this.limit)) this.#endRound(last, nowMs)
    const isSlow = hasBase && serverMs > targetMs
    if (nowMs - this.#slowAtMs > unneededMs + 2 * this.baseMs) this.baseMs = 0
    if (isSlow) this.#slowAtMs = nowMs
    if (isSlow && ahead === 1) this.baseMs = serverMs
    const queuedMs = Math.min(tookMs, hasBase ? Math.max(0, serverMs - this.baseMs) : serverMs)
    if (queuedMs > targetMs / 2) this.#neededAtMs = nowMs
    if (this.#round === undefined && queuedMs <= targetMs && !this.isNarrowed) return
    const round = (this.#round ??= new Round(nowMs))
    round.lastAtMs = nowMs
    round.count++
    round.ahead += ahead
    round.tookMs += tookMs
    round.queuedMs += queuedMs
    round.lateness += queuedMs / targetMs
    if (!isSlow) return
    round.slowCount++
    round.slowMs += serverMs
  }

  /**
   * Stops an open window at its present use if a request that is sent now would be late. Until a late response shows that, a flood
   * would send more than the server can finish in time. Only a wait for admission is known to grow with the requests ahead.
   */
  anticipate(nowMs: number, { ahead, serverMs, targetMs }: Sample, inFlight: number): void {
    if (this.isNarrowed || serverMs < targetMs / 4 || ahead < this.least || inFlight < 2 * ahead) return
    if ((serverMs * inFlight) / ahead < 2 * targetMs) return
    this.#state = { status: 'narrowed' }
    this.#neededAtMs = nowMs
    this.limit = Math.min(this.#most, inFlight)
  }

  /** The server has refused a request for overload. The refusals of one round count once. */
  cut(nowMs: number, inFlight: number): void {
    if (this.#state.status === 'cut' && nowMs - this.#state.atMs < roundMs) return
    this.#state = { status: 'cut', atMs: nowMs }
    this.#neededAtMs = nowMs
    this.limit = Math.max(this.least, Math.floor(cutShare * Math.min(this.limit, inFlight)))
  }

  #open(): void {
    this.#round = undefined
    if (!this.isNarrowed) return
    this.#state = { status: 'open' }
    this.limit = this.#most
    this.responseMs = 0
  }

  #endRound(round: Round, nowMs: number): void {
    this.#round = undefined
    const isLate = round.lateness > round.count
    if (!isLate && !this.isNarrowed) return
    const isHeld = this.#state.status === 'cut' && nowMs - this.#state.atMs < cutHoldsMs
    const ahead = round.ahead / round.count
    this.limit = Math.max(this.least, Math.min(isHeld ? this.limit : this.#most, Math.ceil(this.#nextLimit(round))))
    // After a burst, the next request has fewer ahead of it than these had.
    this.responseMs = (round.tookMs - round.queuedMs * Math.max(0, 1 - this.limit / ahead)) / round.count
    if (isHeld) return
    const slowMs = round.slowCount === 0 ? this.baseMs : round.slowMs / round.slowCount
    this.baseMs = Math.min(this.baseMs, slowMs)
    if (this.#state.status === 'probing') this.#probeBase(ahead, slowMs)
    else if (isLate && round.slowMs > round.queuedMs / 2) this.#testBase(nowMs, ahead, slowMs)
    else this.#state = { status: 'narrowed' }
  }

  #nextLimit(round: Round): number {
    const { limit } = this
    const ahead = round.ahead / round.count
    const lateness = round.lateness / round.count
    // Few requests in flight say little about how many the server could take, so timely responses never narrow the window.
    if (lateness < 0.25) return Math.max(limit, Math.min(2 * limit, 4 * ahead))
    const fit = (ahead * (round.tookMs - round.queuedMs + round.queuedMs / lateness)) / round.tookMs
    const wanted = fit + 2 * Math.sqrt(fit)
    if (!this.isNarrowed) return wanted
    return Math.max(Math.min((limit + wanted) / 2, 2 * limit), lateness > 1 ? 0 : limit)
  }

  #testBase(nowMs: number, ahead: number, slowMs: number): void {
    const test = this.#state
    if (test.status !== 'testing' || ahead > test.ahead || slowMs < 0.75 * test.slowMs) {
      this.#state = { status: 'testing', ahead, slowMs, halvedAtMs: undefined }
      return
    }
    if (ahead > Math.max(this.least, test.ahead / 2)) return
    test.halvedAtMs ??= nowMs
    if (nowMs - slowMs < test.halvedAtMs) return
    this.baseMs = slowMs
    this.limit = Math.max(this.limit, Math.ceil(test.ahead))
    const isUnproven = ahead > Math.max(this.least - 1, test.ahead / 2)
    this.#state = { status: isUnproven ? 'probing' : 'narrowed' }
  }

  #probeBase(ahead: number, slowMs: number): void {
    if (slowMs > probe.queueGrowth * this.baseMs) {
      this.baseMs = 0
      this.limit = this.least
      this.#state = { status: 'narrowed' }
    } else if (ahead >= probe.used * this.least) this.#state = { status: 'narrowed' }
    else this.limit = Math.min(this.limit, Math.ceil(probe.limit * this.least))
  }
}
