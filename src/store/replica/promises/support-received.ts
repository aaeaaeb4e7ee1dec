import { assert } from '../../../common/assert.js'
import type { Env } from '../../../common/env.js'
import type { PeerId, RegionId } from '../../../common/ids.js'
import { DiskState } from '../../../meta/conditions.js'
import type { HorizonSource } from '../../../raft/horizon.js'
import {
  noticesMax,
  releaseOf,
  type LeaseHeartbeat,
  type LeaseResponse,
  type Notice,
} from '../../../wire/lease-heartbeat.js'
import { drawId, intervalTicks, silentTicks, timeoutTicks, type PairTiming } from './lease-timing.js'

/** The most heartbeats with notices that await a response. Further notices wait, at most one for each region. */
const batchesMax = 4
/** Raft's quorum check also takes up to two election timeouts. With one, a sudden long round trip would depose every leader at once. */
const contactTimeouts = 2

/** While a heartbeat awaits its response, the next round waits this long. Nearby stores respond sooner, so more reads share a round. */
export const roundSpacingMs = 1

/** A leader's record of one follower's promise. Once released it is never used again, so a late response cannot revive it. */
export interface FollowerPromise {
  readonly leader: {
    readonly regionId: RegionId
    readonly hasQuorum: boolean
    /** undefined if the replica has stopped leading. */
    noticeFor(follower: PeerId): Notice | undefined
    recordContacts(): void
  }
  readonly follower: PeerId
  readonly support: SupportReceived
  /** `granted` always refers to the current epoch of `support`. */
  status: 'none' | 'requested' | 'granted'
  /** The follower's last acknowledged index at the leader's last review. */
  match: number
  /** The ticks since then in which the follower lagged, and its disk explained that. */
  stalledTicks: number
}

interface Batch {
  readonly sequence: number
  readonly epoch: number
  readonly notices: readonly Notice[]
  readonly requested: readonly FollowerPromise[]
}

interface Ports extends PairTiming {
  readonly env: Pick<Env, 'clock' | 'random'>
  readonly horizons: Pick<HorizonSource, 'offerMs'>
  /** Numbers the heartbeats of this store to all others. */
  readonly nextSequence: () => number
  /** The leader of this region must check whether it may stay quiet. */
  readonly recheck: (id: RegionId) => void
  /** The leader of this region has no quorum of promises any more. */
  readonly checkQuorum: (id: RegionId) => void
}

/**
 * The support that one other store gives to this store's leaders, and the notices on their way to it.
 *
 * A notice is built when it is sent, from the region's state at that time, and the receiver ignores a heartbeat that a later one
 * has overtaken. So the last notice that it gets for a region is the true one, and a lost notice is simply built again.
 */
export class SupportReceived {
  readonly #ports: Ports
  readonly #promises = new Map<RegionId, FollowerPromise>()
  readonly #due = new Set<RegionId>()
  #inFlight: Batch[] = []
  #session = 0
  #sessionStartMs = 0
  #sequence = 0
  #respondedSequence = 0
  /** 0 while the store is out of contact. */
  #epoch = 0
  #leaseMs: number
  #sentClockTick = -Infinity
  #sentAtMs = -Infinity
  /** Whether a read that needs this store has arrived since the last heartbeat. */
  #isRoundDue = false
  #respondedTick = 0
  #respondedAtMs = -Infinity
  /** `ticks.missed` at the last response. */
  #respondedMissed = 0
  #untilMs = -Infinity
  #horizonMs = 0
  #diskState: DiskState = DiskState.Healthy

  constructor(ports: Ports) {
    this.#ports = ports
    this.#leaseMs = ports.timing.leaseMs
    this.#startSession()
  }

  /** Whether the store has responded within two election timeouts. */
  get isInContact(): boolean {
    return this.#epoch !== 0
  }
  /** The last heartbeat to which the store has responded. While a promise is granted, that response was of its epoch. */
  get respondedSequence(): number {
    return this.#respondedSequence
  }
  get isRoundDue(): boolean {
    return this.#isRoundDue
  }
  get respondedAtMs(): number {
    return this.#respondedAtMs
  }
  /** The time until which the store's followers keep their granted promises. */
  get untilMs(): number {
    return this.#untilMs
  }
  /** The horizon that the store has accepted in this epoch. */
  get horizonMs(): number {
    return this.#horizonMs
  }
  /** What the store has reported in its last response. */
  get diskState(): DiskState {
    return this.#diskState
  }
  get isUnused(): boolean {
    return this.#promises.size === 0 && this.#due.size === 0 && this.#inFlight.length === 0
  }

  /** Whether a time is less than the pair's election timeout ago. The ticks that this process missed during the silence do not count. */
  isRecent(atMs: number): boolean {
    const { env, ticks, timing } = this.#ports
    const missed = ticks.missed - this.#respondedMissed
    return env.clock.monotonicMs() - atMs < (timeoutTicks(this.#ports) + missed) * timing.tickMs
  }

  add(promise: FollowerPromise): void {
    this.#promises.set(promise.leader.regionId, promise)
  }

  /** Requests the promise, or sends the commit index to a follower that has granted it. */
  notify(promise: FollowerPromise): void {
    if (!this.isInContact) return
    if (promise.status === 'none') promise.status = 'requested'
    this.#due.add(promise.leader.regionId)
  }

  /** A store that is out of contact needs no release, because the new session ends all its promises. */
  release({ leader }: FollowerPromise): void {
    this.#promises.delete(leader.regionId)
    if (this.isInContact) this.#due.add(leader.regionId)
  }

  /** @returns the heartbeat to send in this tick, if one is due or there are notices */
  tick(): LeaseHeartbeat | undefined {
    const { ticks, env } = this.#ports
    if (
      this.isInContact &&
      silentTicks(this.#ports, this.#respondedTick) >= contactTimeouts * timeoutTicks(this.#ports)
    )
      this.#loseContact()
    const clockTick = ticks.now + ticks.missed
    const hasNotices = this.#due.size > 0 && this.#inFlight.length < batchesMax
    const isDue = clockTick + ticks.lag >= this.#sentClockTick + intervalTicks(this.#ports, this.#leaseMs)
    if (!hasNotices && !isDue) return undefined
    this.#sentClockTick = clockTick
    return this.#heartbeat(env.clock.monotonicMs(), hasNotices)
  }

  requestRound(): void {
    this.#isRoundDue = true
  }

  /** @returns the heartbeat for the reads that have arrived since the last one, unless it must wait */
  round(nowMs: number): LeaseHeartbeat | undefined {
    // A store that has let its support expire gets only the regular heartbeats.
    if (nowMs >= this.#untilMs) this.#isRoundDue = false
    const mustWait = this.#respondedSequence < this.#sequence && nowMs < this.#sentAtMs + roundSpacingMs
    return this.#isRoundDue && !mustWait ? this.#heartbeat(nowMs, false) : undefined
  }

  #heartbeat(nowMs: number, hasNotices: boolean): LeaseHeartbeat {
    const { timing, horizons, nextSequence } = this.#ports
    this.#sequence = nextSequence()
    this.#sentAtMs = nowMs
    this.#isRoundDue = false
    return {
      session: this.#session,
      sequence: this.#sequence,
      sentMs: Math.floor(nowMs - this.#sessionStartMs),
      epoch: this.#epoch,
      horizonMs: Math.max(1, horizons.offerMs()),
      electionMs: Math.floor(timing.electionTicks * timing.tickMs),
      notices: hasNotices ? this.#takeNotices() : [],
    }
  }

  #takeNotices(): readonly Notice[] {
    assert(this.isInContact, 'notices are sent only to a store whose epoch is known')
    const notices: Notice[] = []
    const requested: FollowerPromise[] = []
    for (const id of this.#due) {
      this.#due.delete(id)
      const promise = this.#promises.get(id)
      const notice = promise?.leader.noticeFor(promise.follower)
      if (promise !== undefined && notice !== undefined) requested.push(promise)
      if (notices.push(notice ?? releaseOf(id)) === noticesMax) break
    }
    this.#inFlight.push({ sequence: this.#sequence, epoch: this.#epoch, notices, requested })
    return notices
  }

  /** @returns false if the response is out of date, and has no effect */
  onResponse({ session, sequence, sentMs, epoch, horizonMs, guardMs, refused }: LeaseResponse): boolean {
    const { env, ticks, timing, recheck } = this.#ports
    if (session !== this.#session || sequence <= this.#respondedSequence || sequence > this.#sequence) return false
    if (epoch !== this.#epoch) this.#enterEpoch(epoch)
    this.#respondedSequence = sequence
    this.#respondedTick = ticks.now
    this.#respondedMissed = ticks.missed
    this.#respondedAtMs = env.clock.monotonicMs()
    this.#leaseMs = Math.min(timing.leaseMs, guardMs)
    this.#untilMs = Math.min(this.#sessionStartMs + sentMs, this.#respondedAtMs) + this.#leaseMs
    assert(this.#untilMs <= this.#respondedAtMs + timing.leaseMs, 'no response gives support for longer than the lease')
    this.#horizonMs = horizonMs
    if (refused.length === 0 && this.#inFlight.length === 0) return true
    const refusals = new Set(refused)
    for (const batch of this.#inFlight) {
      if (batch.sequence < sequence) this.#resend(batch)
      if (batch.sequence !== sequence) continue
      assert(batch.epoch === epoch, 'a promise is granted only in the epoch in which it was requested')
      for (const promise of batch.requested) if (!refusals.has(promise.leader.regionId)) promise.status = 'granted'
    }
    this.#inFlight = this.#inFlight.filter(batch => batch.sequence > sequence)
    for (const id of refusals) {
      const promise = this.#promises.get(id)
      if (promise === undefined) continue
      revoke(promise)
      recheck(id)
    }
    return true
  }

  /** Call it for each response that is not out of date. A disk that has improved may accept what its followers lack. */
  onDiskState(state: DiskState): void {
    const hasImproved = state < this.#diskState && this.#diskState >= DiskState.Full
    this.#diskState = state
    if (!hasImproved) return
    for (const [id, promise] of this.#promises) {
      if (promise.stalledTicks === 0) continue
      promise.leader.recordContacts()
      promise.stalledTicks = 0
      this.#ports.recheck(id)
    }
  }

  #resend({ notices }: Batch): void {
    for (const { regionId } of notices) this.#due.add(regionId)
  }

  /** Requests all promises again at once, because the followers' election timers are running. */
  #enterEpoch(epoch: number): void {
    this.#epoch = epoch
    for (const batch of this.#inFlight.splice(0)) this.#resend(batch)
    for (const [id, promise] of this.#promises) {
      revoke(promise)
      this.notify(promise)
      this.#ports.recheck(id)
    }
  }

  /** The store may still receive heartbeats that it cannot respond to. A new session keeps those from extending its promises. */
  #startSession(): void {
    const { random, clock } = this.#ports.env
    this.#session = drawId(random)
    this.#sessionStartMs = clock.monotonicMs()
    this.#enterEpoch(0)
    this.#due.clear()
  }

  /** A leader without a quorum must step down now: the followers that it still reaches elect no other before. */
  #loseContact(): void {
    this.#startSession()
    for (const [id, { leader }] of this.#promises) if (!leader.hasQuorum) this.#ports.checkQuorum(id)
  }
}

function revoke(promise: FollowerPromise): void {
  promise.leader.recordContacts()
  // A follower that takes back its promise has something to report in a Raft heartbeat.
  if (promise.status === 'granted') promise.stalledTicks = 0
  promise.status = 'none'
}
