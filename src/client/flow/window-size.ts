import { knob, knobValue } from '../../common/knobs.js'
import type { Knobs } from '../../common/knobs.js'

/** The smallest window. Fewer requests than this are too few to be the cause of a queue. */
const leastKnob = knob('client.window.least', { usual: 8, least: 2 })
const roundMs = 100
/** A round that no response has ended for this long describes the past, and is dropped. */
const staleRoundMs = 5_000
/** A refusal leaves this share of the window, which then does not grow for `cutHoldsMs`. */
const cutShare = 0.7
const cutHoldsMs = 500
/** How long a delay that the window could not shorten is tolerated before the window tries again. */
const baseKeptMs = 10_000
/** How often the smallest window tries twice its size while calls wait for it. */
const probeEveryMs = 10_000

/**
 * How many requests a client may have in flight to one server, so that responses take about a target time.
 *
 * Delay is the signal, because it comes before any loss, and because servers of 0.5.0 give no other. A request that had `ahead` requests
 * in flight with it and took `tookMs` shows a rate of ahead ÷ tookMs, so by Little's law a window of that rate times the target would
 * have met the target. Each round moves the limit towards that figure, as FAST TCP does. It adds twice the square root, so that
 * clients that share a server converge on equal windows, and one that needs little is not squeezed by the delay of the others.
 *
 * Distance, a slow disk or clients without a window also cause delay, and sending less does not shorten that. If halving the requests
 * in flight, or going down to the smallest window, leaves the delay as it was, the window accepts that delay as its base for a while.
 * A stall of the server looks the same at first, and a false base would keep a long queue at an overloaded server. So the delay must
 * also stay for the requests that are sent afterwards.
 * A window that is already the smallest has nothing to compare with. If calls wait for it, it doubles for one response time, and the
 * way back down shows whether the delay is its own.
 *
 * The limit stays at `most` until responses are late, so a server below its capacity never sees the window.
 */
export class WindowSize {
  readonly least: number
  readonly #most: number
  limit: number
  /** The mean response time of the last round. */
  responseMs = 0
  /** Set by the owner when a call waits for a place. Each round clears it. */
  hasWaiting = false
  #baseMs = 0
  #baseAtMs = -Infinity
  #cutAtMs = -Infinity
  #probedAtMs = -Infinity
  #probeUntilMs = -Infinity
  /** The late round that a smaller window has to improve on, and from when on a round that does not improve on it proves a base. */
  #anchor: { readonly ahead: number; readonly responseMs: number; provesAtMs?: number } | undefined
  readonly #round = { atMs: 0, count: 0, ahead: 0, tookMs: 0, lateness: 0, hasLoss: false }

  constructor(most: number, knobs: Knobs | undefined) {
    this.least = knobValue(leastKnob, knobs)
    this.limit = this.#most = most
  }

  /** The server has been late or has refused a request, and the window has not grown back since. */
  get isNarrowed(): boolean {
    return this.limit < this.#most
  }

  /** @param isLoss  the request was refused or got no response */
  observe(nowMs: number, ahead: number, tookMs: number, targetMs: number, isLoss: boolean): void {
    const round = this.#round
    if (round.count > 0 && (nowMs - round.atMs >= roundMs || round.count >= this.limit)) this.#endRound(nowMs)
    const lateness = tookMs / (targetMs + this.#baseMs)
    if (round.count === 0) {
      if (lateness <= 1 && !this.isNarrowed) return
      round.atMs = nowMs
    }
    round.count++
    round.ahead += ahead
    round.tookMs += tookMs
    round.lateness += lateness
    round.hasLoss ||= isLoss
  }

  /** The server has refused a request for overload. The refusals of one round count once. */
  cut(nowMs: number, inFlight: number): void {
    if (nowMs - this.#cutAtMs < roundMs) return
    this.#cutAtMs = nowMs
    this.#probeUntilMs = -Infinity
    this.limit = Math.max(this.least, Math.floor(cutShare * Math.min(this.limit, inFlight)))
  }

  /** The server has sent no response for a long time. More requests would only add to its backlog, with an unknown outcome each. */
  hold(inFlight: number): void {
    this.limit = Math.max(this.least, Math.min(this.limit, inFlight))
  }

  #endRound(nowMs: number): void {
    const round = this.#round
    if (nowMs - round.atMs < staleRoundMs) {
      const [ahead, lateness] = [round.ahead / round.count, round.lateness / round.count]
      this.responseMs = round.tookMs / round.count
      const next = this.#nextLimit(ahead, lateness)
      const most = nowMs - this.#cutAtMs < cutHoldsMs ? this.limit : this.#most
      this.limit = Math.max(this.least, Math.min(most, Math.ceil(next)))
      const isLate = lateness > 1 && !round.hasLoss
      this.#reviewBase(nowMs, ahead, isLate)
      if (isLate) this.#probe(nowMs)
    }
    round.count = round.ahead = round.tookMs = round.lateness = 0
    round.hasLoss = this.hasWaiting = false
  }

  #nextLimit(ahead: number, lateness: number): number {
    const { limit } = this
    const fit = ahead / Math.max(lateness, 1e-3)
    const wanted = fit + 2 * Math.sqrt(fit)
    if (!this.isNarrowed) return lateness > 1 ? wanted : limit
    const halfway = Math.min((limit + wanted) / 2, 2 * limit)
    // Few requests in flight say little about how many the server could take, so timely responses never narrow the window.
    return lateness > 1 ? halfway : Math.max(halfway, lateness < 0.5 ? 1.25 * limit : limit)
  }

  #reviewBase(nowMs: number, ahead: number, isLate: boolean): void {
    const { responseMs } = this
    const anchor = this.#anchor
    this.#baseMs = nowMs - this.#baseAtMs > baseKeptMs ? 0 : Math.min(this.#baseMs, responseMs)
    if (!isLate) this.#anchor = undefined
    else if (anchor === undefined || ahead > anchor.ahead || responseMs < 0.75 * anchor.responseMs)
      this.#anchor = { ahead, responseMs }
    else if (ahead <= anchor.ahead / 2 || (ahead <= this.least && anchor.ahead > this.least)) {
      // A delay that is the window's own falls in proportion. Half of that fall is enough to blame the window.
      if (responseMs < (anchor.responseMs * (1 + ahead / anchor.ahead)) / 2) {
        this.#anchor = { ahead, responseMs }
        return
      }
      const isRenewal = nowMs - this.#baseAtMs < 2 * baseKeptMs
      anchor.provesAtMs ??= isRenewal ? nowMs : nowMs + responseMs
      if (nowMs < anchor.provesAtMs) return
      this.#baseMs = responseMs
      this.#baseAtMs = nowMs
      this.#anchor = undefined
      this.limit = Math.max(this.limit, Math.ceil(anchor.ahead))
    }
  }

  #probe(nowMs: number): void {
    const isStuck = this.limit === this.least && (this.#anchor?.ahead ?? Infinity) <= this.least && this.hasWaiting
    if (isStuck && nowMs - Math.max(this.#probedAtMs, this.#cutAtMs) >= probeEveryMs) {
      this.#probedAtMs = nowMs
      this.#probeUntilMs = nowMs + this.responseMs
    }
    if (nowMs < this.#probeUntilMs) this.limit = Math.max(this.limit, Math.min(this.#most, 2 * this.least))
  }
}
