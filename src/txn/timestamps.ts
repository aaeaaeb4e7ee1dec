import type { Env } from '../common/env.js'
import type { ServerError } from '../common/errors.js'
import { physicalOf, ts, type RegionId, type Term, type Ts } from '../common/ids.js'
import type { Region } from '../common/cluster/region.js'
import { err, type Result } from '../common/result.js'
import { RoundTrip } from '../common/cluster/round-trip.js'
import { laterTs, tsMax, tsZero } from '../common/keys/ts-codec.js'
import type { ConcurrencyManager } from '../mvcc/concurrency-manager.js'
import type { ReadAt } from '../mvcc/read.js'
import { horizonLeadMsMax, type PdTime, type RegionObserver } from '../store/api.js'
import type { RpcHandlerContext } from '../transport/api.js'

/** Requests a fresh timestamp from PD. The result is undefined if PD is unreachable. */
export type RequestTimestamp = (done: (ts: Ts | undefined) => void) => void

/** A timestamp drops the fraction of its millisecond, so PD's clock may be this far ahead of the estimate. */
const roundingMs = 1
/** How long the PD timestamp with the least delay stays the basis for estimating PD's time. Clocks drift, and PD's leader changes. */
const sampleKeptMs = 1_000
/** A timestamp that is at most this far ahead is also accepted when the estimate reaches it, in case PD does not respond. */
const driftMsMax = 2_000
/** The age at which a sample is refreshed. Under requests it must be young, because it limits the horizons of the leases. */
const refreshMs = { idle: 10_000, busy: horizonLeadMsMax / 3 }
/** A client estimates the timestamps of stale reads from an age of 2 s on. The margin covers a store whose estimate lags behind. */
const estimatedAgeMsMin = 1_500
const moveAgainMs = 1_000
/** A request that has waited this long, plus four round trips to PD, shows that a write takes much longer than a timestamp. */
const slowWriteMs = 500
const physicalBits = 18n

interface Leadership {
  readonly regionId: RegionId
  readonly term: Term
  isInStep: boolean
}

/** Why a snapshot's timestamp is not served. `unproven`: a retry may succeed. `ahead`: it is invalid, because it lies in PD's future. */
export type Doubt = 'unproven' | 'ahead'

/** @param isKnown  false: PD did not respond */
type Waiter = (isKnown: boolean) => void

/**
 * The store's view of PD's time. It limits the horizons of the store's leases, and decides three things:
 *
 * - Whether a request's timestamp can be one that PD has issued. A later one would push max_ts, and with it calculated commit timestamps,
 *   into the future, where no reader sees them. The limit is PD's last timestamp plus the time since it arrived. A client's timestamp
 *   has travelled at least as far, so it is normally within the limit; otherwise the store requests a new one and compares again.
 * - Whether the store may calculate commit timestamps for a region. A new leader does not know what earlier leaders have read; a timestamp
 *   requested after their leases ended is above all of it. The same holds for the children of a split.
 * - Whether PD has reached a calculated commit timestamp, so that every timestamp that it issues from now on is above it.
 */
export class Timestamps implements PdTime, RegionObserver {
  readonly #env: Env
  readonly #requestTimestamp: RequestTimestamp
  readonly #concurrency: ConcurrencyManager
  readonly #roundTrip = new RoundTrip()
  readonly #led = new Map<RegionId, Leadership>()
  /** The waiters that arrived after the request in flight was sent. They need the next one. */
  #due: Waiter[] = []
  #isFetching = false
  #isRequesting = false
  #requestedAtMs = Number.NEGATIVE_INFINITY
  /** The sample that PD's time is estimated from, and when it arrived. */
  #known: { readonly ts: Ts; readonly atMs: number } | undefined
  /** The latest timestamp that was accepted. The limit never drops below it, because its request is checked again after its reads. */
  #accepted = tsZero
  /** The latest timestamp that PD has issued to this store. */
  #issued = tsZero
  /** The latest one that it has issued to any store, as far as this store knows. */
  #issuedToAny = tsZero
  /** The time of the latest of those that max_ts has reached. */
  #issuedMs = 0
  /** The latest one that a trusted client says it has from PD. */
  #vouched = tsZero
  #movedAtMs = Number.NEGATIVE_INFINITY

  constructor(env: Env, requestTimestamp: RequestTimestamp, concurrency: ConcurrencyManager) {
    this.#env = env
    this.#requestTimestamp = done => {
      const sentAtMs = (this.#requestedAtMs = env.clock.monotonicMs())
      requestTimestamp(now => {
        if (now === undefined) this.#roundTrip.reset()
        else {
          this.#roundTrip.observe(sentAtMs, env.clock.monotonicMs())
          this.#issued = laterTs(this.#issued, now)
          this.#learn(now)
        }
        done(now)
      })
    }
    this.#concurrency = concurrency
  }

  /** The number of leaderships that are tracked. */
  get size(): number {
    return this.#led.size
  }

  /** The round-trip time to PD; undefined if the last request failed. */
  get roundTripMs(): number | undefined {
    return this.#roundTrip.ms
  }

  /** PD's time: a timestamp plus the monotonic time since it arrived. */
  get estimate(): Ts | undefined {
    const known = this.#known
    return known && ts(known.ts + (BigInt(Math.floor(this.#env.clock.monotonicMs() - known.atMs)) << physicalBits))
  }

  get estimateMs(): number {
    return this.ageMs(tsZero)
  }
  get issuedMs(): number {
    return this.#issuedMs
  }

  onLeading({ regionId }: Region, term: Term): void {
    this.isInStep(regionId, term)
  }
  onFollowing(regionId: RegionId): void {
    this.#led.delete(regionId)
  }

  /** Whether max_ts is synced for this leadership. Until it is, transactions use two-phase commit. The caller must lead in `term`. */
  isInStep(regionId: RegionId, term: Term): boolean {
    const known = this.#led.get(regionId)
    if (known?.term === term) return known.isInStep
    const begun = { regionId, term, isInStep: false }
    this.#led.set(regionId, begun)
    this.fetch(isKnown => {
      if (isKnown) begun.isInStep = true
      // PD did not respond. Forget the attempt, so that the next call retries.
      else if (this.#led.get(regionId) === begun) this.#led.delete(regionId)
    })
    return false
  }

  /** Whether a prewrite that finds max_ts unsynced is done sooner by a retry than by the further writes of two-phase commit. */
  isRetryQuicker(arrivedAtMs: number): boolean {
    return this.#env.clock.monotonicMs() - arrivedAtMs >= slowWriteMs + 4 * (this.roundTripMs ?? Infinity)
  }

  /** Calls `then` once PD's time is known well enough to validate `latest`, the highest timestamp of a request. */
  whenKnown(latest: Ts, refuse: (error: Result<never, ServerError>) => void, then: () => void): void {
    this.confirm(latest, isKnown => {
      if (isKnown) then()
      else refuse(err({ kind: 'MaxTimestampNotSynced' }))
    })
  }

  /**
   * Like `whenKnown`, for a snapshot's timestamp. PD must be known to have reached one that a client may have estimated: if PD was paused,
   * its time is behind all estimates, and commits will land below them.
   * Only `isIssued` saves that proof, because a client need not set `isEstimated` on an estimate. The gateway sets it for all of TiKV's
   * clients, so a timestamp that is old when it is first seen needs the proof in any case.
   */
  whenReadable(readTs: Ts, at: Pick<ReadAt, 'isIssued' | 'isEstimated'>, then: (doubt?: Doubt) => void): void {
    const isSuspect = at.isIssued !== true || (readTs > this.#accepted && this.ageMs(readTs) >= estimatedAgeMsMin)
    const check = (isKnown: boolean): void => {
      then(isKnown ? undefined : 'unproven')
    }
    if (!isSuspect || readTs <= this.#issuedToAny) return this.confirm(readTs, check)
    this.fetch(isKnown => {
      if (readTs <= this.#issuedToAny) this.confirm(readTs, check)
      else then(isKnown && at.isEstimated !== true && !this.#accepts(readTs) ? 'ahead' : 'unproven')
    })
  }

  /**
   * Brings the limit of the concurrency manager up to date for `latest`, the latest timestamp of a request. Calls back at once if it is
   * within the limit; otherwise after PD has responded, because PD's clock may have jumped. The caller still has to compare.
   */
  confirm(latest: Ts, then: Waiter): void {
    this.#keepUp(refreshMs.busy)
    if (latest === tsMax || this.#accepts(latest)) return then(true)
    let isDone = false
    const finish = (isKnown: boolean): void => {
      if (isDone) return
      isDone = true
      timer?.cancel()
      then(this.#accepts(latest) || isKnown)
    }
    const aheadMs = this.#known === undefined ? Infinity : -this.ageMs(latest)
    const timer =
      aheadMs > driftMsMax
        ? undefined
        : this.#env.setTimer(Math.max(0, aheadMs), () => {
            if (this.#accepts(latest)) finish(true)
          })
    this.fetch(finish)
  }

  /**
   * Calls back once PD has issued a timestamp at or above `awaited`. The estimate of PD's time is no proof of that.
   * @param then  gets false if PD does not respond, or will not get there by `untilMs`
   */
  whenReached(awaited: Ts, untilMs: number, then: (isReached: boolean) => void): void {
    if (awaited <= this.#issued) return then(true)
    this.fetch(isKnown => {
      if (awaited <= this.#issued) return then(true)
      const pauseMs = Math.max(1, physicalOf(awaited) - physicalOf(this.#issued))
      if (!isKnown || this.#env.clock.monotonicMs() + pauseMs > untilMs) return then(false)
      this.#env.setTimer(pauseMs, () => {
        this.whenReached(awaited, untilMs, then)
      })
    })
  }

  /**
   * Records a client's statement that PD has issued a timestamp, once the store has accepted it. The statements of tenants, read-only
   * certificates and TiKV's clients do not count.
   */
  vouch(issued: Ts, { identity, protocol }: RpcHandlerContext): void {
    if (protocol === 'kvproto' || identity?.role === 'read-only') return
    if (issued > this.#vouched && issued <= this.#accepted) this.#vouched = issued
  }

  /** Whether PD is known to have reached `ts`, also by the word of a client. max_ts is no proof of that. */
  isReached(ts: Ts): boolean {
    return ts <= this.#vouched || ts <= this.#issuedToAny
  }

  #accepts(latest: Ts): boolean {
    if (latest <= this.#accepted) return true
    if (this.#known === undefined) return false
    if (this.#concurrency.isAhead(latest)) this.#move(this.#env.clock.monotonicMs())
    if (this.#concurrency.isAhead(latest)) return false
    this.#accepted = latest
    return true
  }

  /**
   * Takes a timestamp that PD has issued to another store. A store that cannot reach PD then has an estimate for its reads, and sees
   * PD pass the leases of earlier leaders.
   */
  observe(issued: Ts): void {
    if (this.#known === undefined && issued !== tsZero) this.#learn(issued)
    else this.#onIssued(issued)
    this.#keepUp(refreshMs.idle)
  }

  /** The approximate time since PD issued `ts`. */
  ageMs(ts: Ts): number {
    if (this.#known === undefined) return 0
    return (
      Number((this.#known.ts >> physicalBits) - (ts >> physicalBits)) + this.#env.clock.monotonicMs() - this.#known.atMs
    )
  }

  /** Requests a new timestamp from PD and raises max_ts to it, so all later calculated commit timestamps are above it. */
  fresh(done: (now: Ts | undefined) => void): void {
    this.#requestTimestamp(done)
  }

  /**
   * Waits for a new timestamp, after which the leaderships that have begun so far are in step. Waiters share one request, because a store
   * gains thousands of leaders at startup or failover.
   */
  fetch(then: Waiter): void {
    this.#due.push(then)
    this.#serveDue()
  }

  #serveDue(): void {
    if (this.#isFetching || this.#due.length === 0) return
    this.#isFetching = true
    const due = this.#due
    this.#due = []
    this.#requestTimestamp(now => {
      this.#isFetching = false
      for (const then of due) then(now !== undefined)
      this.#serveDue()
    })
  }

  /** Advances the limit with time, and refreshes the sample now and then. */
  #keepUp(sampleAgeMsMax: number): void {
    const nowMs = this.#env.clock.monotonicMs()
    if (nowMs - this.#movedAtMs >= moveAgainMs) this.#move(nowMs)
    if (this.#isRequesting || nowMs - this.#requestedAtMs < sampleAgeMsMax) return
    this.#isRequesting = true
    this.#requestTimestamp(() => {
      this.#isRequesting = false
    })
  }

  #learn(now: Ts): void {
    const nowMs = this.#env.clock.monotonicMs()
    const known = this.#known
    const isBetter =
      known === undefined || this.ageMs(now) <= 0 || (now > known.ts && nowMs - known.atMs > sampleKeptMs)
    if (isBetter) this.#known = { ts: now, atMs: nowMs }
    this.#accepted = laterTs(this.#accepted, now)
    this.#move(nowMs)
    this.#onIssued(now)
  }

  #onIssued(issued: Ts): void {
    this.#issuedToAny = laterTs(this.#issuedToAny, issued)
    if (this.#accepts(issued) && this.#concurrency.raiseMaxTs(issued))
      this.#issuedMs = Math.max(this.#issuedMs, physicalOf(issued))
  }

  #move(nowMs: number): void {
    this.#movedAtMs = nowMs
    if (this.#known === undefined) return
    const limitMs = (this.#known.ts >> physicalBits) + BigInt(Math.floor(nowMs - this.#known.atMs) + roundingMs)
    this.#concurrency.limitMaxTs(laterTs(this.#accepted, ts(((limitMs + 1n) << physicalBits) - 1n)))
  }
}
