/**
 * Admission by waiting time, for both protocols, on stores and on PD.
 *
 * A server that runs every request as it reads it has its queue in the sockets, where it can neither measure the wait nor choose what
 * runs next. Under overload, every request is then served just after its client has given up. So requests run at once only for a slice of
 * each event-loop iteration. The rest wait here, which is cheap, and the event loop keeps reading its sockets and serving Raft.
 *
 * Keyspaces and resource groups get the working time by their weights, and within each, connections take turns. Requests wait for as long
 * as their deadlines allow, unless their share is overloaded. They then wait only briefly, so that those that do run are still of use,
 * and the oldest are refused. A refused request has not begun, so its outcome is never unknown. The rules are in the folder `admission`.
 */
import { assert } from '../assert.js'
import type { Env, Timer } from '../env.js'
import { knob, knobValues, type KnobValues } from '../knobs.js'
import { admissionLimits } from './admission/limits.js'
import { lastStartMs, type Ticket } from './admission/ticket.js'
import { backgroundClaim, urgencyWeights } from './claim.js'
import type { Priority } from './priority.js'
import type { BacklogCounts, Placement, Refusal } from './waiting-request.js'
import { WaitingShare } from './waiting-share.js'
import { WorkClock } from './work-clock.js'

const knobs = {
  /** The working time of an event-loop iteration after which requests wait. Half as much is then spent on them in each iteration. */
  sliceUs: knob('admission.slice-us', { usual: 4_000, least: 400 }),
  /** An iteration is timed from this request on, so that a lightly loaded server times few. */
  untimedRequests: knob('admission.untimed-requests', { usual: 16, least: 0 }),
  /** The requests that run between two readings of the clock. */
  batchRequests: knob('admission.batch-requests', { usual: 8, least: 1 }),
}

const { floodSlice, saturated, slowBatchMs } = admissionLimits
const overflowShare = -2
/** The least that a request counts for, in ms. It bounds a slice if the clock stands still. */
const requestMsMin = 0.001

export const expired: Refusal = { ok: false, error: { kind: 'DeadlineExceeded' } }

// Hot path: measure changes with bench get, client-go raw get.
export class AdmissionQueue {
  readonly #env: Env
  readonly #isBlocked: (() => boolean) | undefined
  readonly #knobs: KnobValues<typeof knobs>
  readonly #work: WorkClock
  readonly #shares = new Map<string | number, WaitingShare>()
  #length = 0
  /** The `usedMs` of the share that ran last. A share that was empty starts from here, so it cannot save up time. */
  #usedMs = 0
  #isDrainDue = false
  #timer: Timer | undefined
  #drainedAtMs = -Infinity
  #isSaturated = false
  /** The working time at the end of the last slice, and the requests that have been held or refused early since. */
  #sliceEndMs = 0
  #flooded = 0
  /** Working time that the running batch is charged in advance. */
  #advanceMs = 0
  #sweptAtMs = 0
  #periodFromMs = 0
  #refusal: { readonly waitMs: number; readonly result: Refusal } | undefined

  /** The state of `mayRun`. */
  #arrivedAtMs = 0
  #nowMs = 0
  #unclocked = 0
  #untimed = 0
  #isTiming = false
  #timedFromMs = 0

  /** Whether some share is overloaded. */
  isOverloaded = false
  /** The longest wait at the last check. */
  waitMs = 0
  readonly refused: Record<Priority, number> = { background: 0, new: 0, continuing: 0, finishing: 0, exempt: 0 }
  expired = 0
  /** The number of requests that have entered the queue. */
  queued = 0
  /** The number of periods in which some request had waited for the least of `overloadedWaitMs`. */
  slowPeriods = 0
  #isSlowPeriod = false

  /** @param isBlocked  for a queue in front of something other than the event loop: whether that has no capacity now */
  constructor(env: Env, isBlocked?: () => boolean) {
    this.#env = env
    this.#isBlocked = isBlocked
    this.#knobs = knobValues(knobs, env.knobs)
    this.#work = new WorkClock(env.clock)
  }

  get length(): number {
    return this.#length
  }

  /** Whether requests have waited in this period, or a share is overloaded. */
  get isActive(): boolean {
    return this.#timer !== undefined
  }

  /** Whether the event loop has time for a request now. If not, the caller adds it. */
  mayRun(arrivedAtMs: number, timeoutMs: number): boolean {
    if (this.#length > 0) return false
    this.#untimed++
    if (arrivedAtMs !== this.#arrivedAtMs || ++this.#unclocked >= this.#knobs.batchRequests) {
      this.#arrivedAtMs = arrivedAtMs
      this.#unclocked = 0
      this.#nowMs = this.#env.clock.monotonicMs()
      if (this.#isSliceSpent()) return false
    }
    const waitedMs = this.#nowMs - arrivedAtMs
    return waitedMs < admissionLimits.lagMs && waitedMs < timeoutMs
  }

  #isSliceSpent(): boolean {
    if (this.#isTiming) return 1_000 * (this.#work.now() - this.#timedFromMs) >= this.#knobs.sliceUs
    if (this.#untimed < this.#knobs.untimedRequests) return false
    this.#isTiming = true
    this.#timedFromMs = this.#work.now()
    this.#env.defer(this.#endTiming)
    return false
  }

  readonly #endTiming = (): void => {
    this.#isTiming = false
    this.#untimed = 0
  }

  /** Queues a request. If it could not wait long enough, it is refused before this returns. */
  add(ticket: Ticket): void {
    const share = this.#shareOf(ticket)
    if (share.detector.refusesRetry(ticket)) {
      this.refused[ticket.priority]++
      return ticket.refuse(this.#busy(admissionLimits.overloadedWaitMs.new))
    }
    const isFull = share.length >= admissionLimits.waitingMax
    if (isFull || ticket.waitMsMax < Infinity) {
      const waitMs = ticket.arrivedAtMs - (share.aheadOf(ticket) ?? ticket).arrivedAtMs
      if (isFull || waitMs > ticket.waitMsMax) return this.#refuse(ticket, waitMs)
    }
    if (share.length === 0) share.usedMs = Math.max(share.usedMs, this.#usedMs)
    share.push(ticket)
    this.#length++
    this.queued++
    if (this.#isBlocked === undefined) this.wake()
    if (this.#timer !== undefined) return
    this.#periodFromMs = this.#env.clock.monotonicMs()
    this.#timer = this.#env.setTimer(admissionLimits.sweepMs, this.#onTimer)
  }

  /** Whether the requests of that share may wait only briefly. Background work gives way to an overload of any share. */
  hasOverload(key: Ticket['share']): boolean {
    if (!this.isOverloaded || key === backgroundClaim.share) return this.isOverloaded
    const share = this.#existing(key)
    return share !== undefined && (share.detector.isOverloaded || this.#parentOf(share)?.detector.isOverloaded === true)
  }

  report({ share, priority }: Placement, counts: BacklogCounts): void {
    this.#existing(share)?.detector.report(counts)
    this.refused[priority] += counts.refused
    this.#flooded += Math.max(0, counts.heldChange + counts.refused)
  }

  #existing(key: Ticket['share']): WaitingShare | undefined {
    return this.#shares.get(key) ?? this.#shares.get(overflowShare)
  }

  /** Runs waiting requests at the end of this event-loop iteration. Without this call, a blocked queue is checked at each sweep. */
  wake(): void {
    if (this.#isDrainDue || this.#length === 0) return
    this.#isDrainDue = true
    this.#env.defer(this.#drain)
  }

  #shareOf(ticket: Ticket): WaitingShare {
    const known = this.#shares.get(ticket.share)
    if (known !== undefined) return known
    const key = this.#shares.size < admissionLimits.sharesMax ? ticket.share : overflowShare
    if (!this.#shares.has(key)) this.#shares.set(key, new WaitingShare())
    return this.#shares.get(key)!
  }

  readonly #drain = (): void => {
    this.#isDrainDue = false
    const { clock } = this.#env
    const nowMs = clock.monotonicMs()
    this.#isSaturated = this.#isBlocked === undefined && nowMs - this.#drainedAtMs >= saturated.iterationMs
    this.#drainedAtMs = nowMs
    if (nowMs - this.#sweptAtMs >= admissionLimits.sweepMs) this.#sweep()
    let atMs = this.#work.now()
    let spentMs = 0
    let batch = 1
    const readMs = Math.min(atMs - this.#sliceEndMs, this.#flooded * floodSlice.readMsMax)
    const sliceMs = Math.max(this.#knobs.sliceUs / 2_000, Math.min(floodSlice.fraction * readMs, floodSlice.msMax))
    this.#flooded = 0
    // A request that finds no capacity after all is added again. It must wait for the next check.
    let left = this.#isBlocked === undefined ? Infinity : this.#length
    while (left > 0 && this.#length > 0 && this.#isBlocked?.() !== true) {
      const share = this.#nextShare()
      const count = this.#runBatch(share, Math.min(batch, left), clock.monotonicMs())
      const endMs = this.#work.now()
      const tookMs = Math.max(endMs - atMs, count * requestMsMin) + this.#advanceMs
      this.#advanceMs = 0
      this.#usedMs = share.usedMs
      // In front of another resource, the time of a handler says nothing about what its request takes of that.
      share.usedMs += (this.#isBlocked === undefined ? tookMs : count) / this.#weightOf(share)
      left -= count
      atMs = this.#sliceEndMs = endMs
      spentMs += tookMs
      batch = tookMs < slowBatchMs ? this.#knobs.batchRequests : 1
      if (spentMs >= sliceMs) return this.wake()
    }
  }

  #parentOf({ yieldsTo }: WaitingShare): WaitingShare | undefined {
    return yieldsTo === undefined ? undefined : this.#shares.get(yieldsTo)
  }

  #weightOf(share: WaitingShare): number {
    const yields = (this.#parentOf(share)?.length ?? 0) > 0
    return yields ? share.weight * urgencyWeights.low : share.weight
  }

  #nextShare(): WaitingShare {
    let next: WaitingShare | undefined
    for (const share of this.#shares.values())
      if (share.length > 0 && (next === undefined || share.usedMs < next.usedMs)) next = share
    return next!
  }

  /** @returns the number of requests that have left the queue, at least one */
  #runBatch(share: WaitingShare, most: number, nowMs: number): number {
    let count = 0
    do {
      const ticket = share.shift()
      const waitMs = nowMs - ticket.arrivedAtMs
      this.#length--
      if (waitMs >= lastStartMs(ticket) || share.detector.refusesInTurn(ticket)) this.#refuse(ticket, waitMs)
      else this.#run(ticket)
    } while (++count < most && this.#advanceMs === 0 && share.length > 0 && this.#isBlocked?.() !== true)
    return count
  }

  #run(ticket: Ticket): void {
    if (this.#isSaturated && ticket.addsToBacklog?.() === true)
      this.#advanceMs = this.#knobs.sliceUs / 2_000 / saturated.requests
    ticket.run()
  }

  readonly #onTimer = (): void => {
    const { periodMs, sweepMs } = admissionLimits
    try {
      this.#sweep()
      if (this.#sweptAtMs - this.#periodFromMs >= periodMs) this.#endPeriod()
      if (this.#isBlocked?.() === false) this.wake()
    } finally {
      // While the queue drains, it sweeps by itself.
      const delayMs = this.#isBlocked === undefined ? periodMs : sweepMs
      this.#timer = this.#shares.size === 0 ? undefined : this.#env.setTimer(delayMs, this.#onTimer)
    }
  }

  /** A period counts once however long it took, so that a pause of the process is not taken for a lasting overload. */
  #endPeriod(): void {
    this.#periodFromMs = this.#sweptAtMs
    if (this.#isSlowPeriod) this.slowPeriods++
    this.#isSlowPeriod = false
    for (const [key, share] of this.#shares) if (!share.detector.endPeriod(share.length)) this.#shares.delete(key)
    const shares = [...this.#shares.values()]
    assert(shares.reduce((sum, { length }) => sum + length, 0) === this.#length, 'every waiting request is in a share')
    this.isOverloaded = shares.some(({ detector }) => detector.isOverloaded)
  }

  /** Refuses the requests that have waited too long. */
  #sweep(): void {
    const nowMs = (this.#sweptAtMs = this.#env.clock.monotonicMs())
    const { overloadedWaitMs } = admissionLimits
    let longestMs = 0
    for (const [key, share] of [...this.#shares]) {
      const isOverloaded = this.hasOverload(key)
      const removed = share.remove(nowMs, ticket => {
        const waitMs = nowMs - ticket.arrivedAtMs
        if (ticket.priority !== 'background') longestMs = Math.max(longestMs, waitMs)
        return waitMs >= lastStartMs(ticket) || (isOverloaded && waitMs >= overloadedWaitMs[ticket.priority])
      })
      this.#length -= removed.length
      for (const ticket of removed) this.#refuse(ticket, nowMs - ticket.arrivedAtMs)
    }
    this.waitMs = longestMs
    this.#isSlowPeriod ||= longestMs >= overloadedWaitMs.background
  }

  #refuse(ticket: Ticket, exactMs: number): void {
    if (exactMs >= ticket.timeoutMs) {
      this.expired++
      return ticket.refuse(expired)
    }
    this.refused[ticket.priority]++
    ticket.refuse(this.#busy(exactMs))
  }

  #busy(exactMs: number): Refusal {
    // The rounding lets many requests share one error, and its encoding.
    const waitMs = exactMs < 100 ? Math.max(1, Math.ceil(exactMs)) : 50 * Math.ceil(exactMs / 50)
    if (this.#refusal?.waitMs !== waitMs) {
      const reason = `overloaded: requests wait ${waitMs} ms`
      const backoffMs = Math.min(waitMs, admissionLimits.overloadedWaitMs.new)
      const error = { kind: 'ServerIsBusy', reason, backoffMs, estimatedWaitMs: waitMs } as const
      this.#refusal = { waitMs, result: { ok: false, error } }
    }
    return this.#refusal.result
  }
}
