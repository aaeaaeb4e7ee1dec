import { compareDistances } from '../../common/cluster/distance.js'
import type { Env } from '../../common/env.js'
import { Stability } from '../../meta/stability.js'
import type { Locality } from '../../raft/driver.js'
import { raftTiming } from '../../raft/timing.js'
import type { Responses } from '../../wire/messages.js'
import type { PdConfig } from '../config.js'
import { clearlyFaster } from './follower-syncs.js'
import type { RaftGroup } from './raft-group.js'
import { recentMedian, RecentSamples } from './recent-samples.js'

export interface PreferencePorts {
  readonly env: Env
  readonly config: PdConfig
  readonly memberId: number
  readonly group: () => Pick<
    RaftGroup,
    'voterIds' | 'leaderId' | 'isLeader' | 'transferee' | 'isStalled' | 'stalledMs' | 'syncs' | 'isInStep'
  >
  readonly priorityOf: (memberId: number) => number
}

type Report = Pick<
  Responses['GreetMember'],
  'majorityRttMs' | 'isUnfit' | 'degradation' | 'syncMs' | 'loopDelayMs' | 'recentRttMs'
>

interface Other {
  /** The latest round-trip times, oldest first. They are kept while the member is down, so an outage changes no ranking. */
  readonly rtts: number[]
  readonly stability: Stability
  /** Like `stability`, but only by the member's own reports: an interruption may be this member's fault. */
  readonly fitness: Stability
  report: Report
  respondedAtMs: number
}

/** Timeouts follow the lowest of the latest samples. Ranking needs more of them, so that a busy member does not look distant. */
const samples = { timeouts: 4, rankingMin: 6, rankingMax: 30 } as const
/** A new leader serves at least this long, plus `tenureRoundTrips`, so that the client of a transfer sees its result. */
const tenureMs = 3_000
const tenureRoundTrips = 4
/** How long a leader that an administrator chose stays, and how long one that the stores could not reach is avoided at first. */
const chosenMs = 60_000
const lockedOutMs = 60_000
/** A member is degraded if its log syncs or its event-loop iterations usually take this long. */
const slow = { syncMs: 500, iterationMs: 100 } as const
/** A member that has not responded for this long is no part of a majority, and no alternative as the leader. */
const absentMs = 5_000
/** A degraded leader waits this long, plus a round trip, for the others' reports: the same condition may affect all of them. */
const reliefMs = 2_500

/** For a comparison with a recent distance. A member's lowest round trip can be from before a change of all links. */
const recentDistanceOf = ({ majorityRttMs = 0, recentRttMs = 0 }: Report): number =>
  Math.max(majorityRttMs, recentRttMs)

/** The degradation of a member that responds to the leader, but cannot acknowledge entries. */
export const diskStalls = 'its disk stalls'

/**
 * Ranks PD's members as leaders: degraded members last, then by their priority, and then by their round-trip time to a majority. Each
 * member computes the ranking from the greetings. It decides every planned transfer, and only delays the campaigns of the other members.
 */
export class LeaderPreference implements Locality {
  readonly #ports: PreferencePorts
  readonly #others = new Map<number, Other>()
  readonly #lockout = new Stability(lockedOutMs)
  #staysUntilMs = -Infinity
  #chosenUntilMs = -Infinity
  #handOvers = 0
  readonly #iterations = new RecentSamples()
  /** The CPU time that this member used in those iterations. */
  readonly #iterationWork = new RecentSamples()
  /** The longest delay of a tick or a sampled iteration in each second. */
  readonly #loopDelays = new RecentSamples()
  #loopDelayMs = 0
  #tickedAtMs: number | undefined
  /** Since when another member has ranked above this leader only by its distance. */
  #fartherSinceMs: number | undefined
  /** Since when this member has been a degraded leader while another member could take over. */
  #relievableSinceMs: number | undefined

  constructor(ports: PreferencePorts) {
    this.#ports = ports
  }

  get #nowMs(): number {
    return this.#ports.env.clock.monotonicMs()
  }
  get #otherVoters(): readonly number[] {
    return this.#ports.group().voterIds.filter(id => id !== this.#ports.memberId)
  }

  // --- measurements ------------------------------------------------------------------------------------------------

  onResponse(
    id: number,
    rttMs: number,
    { majorityRttMs = 0, isUnfit, degradation, syncMs, loopDelayMs, recentRttMs }: Report,
  ): void {
    let other = this.#others.get(id)
    if (other === undefined) {
      const { stableMs } = this.#ports.config
      other = {
        rtts: [],
        stability: new Stability(stableMs),
        fitness: new Stability(stableMs),
        report: {},
        respondedAtMs: 0,
      }
      this.#others.set(id, other)
    }
    other.respondedAtMs = this.#nowMs
    if (other.rtts.push(rttMs) > samples.rankingMax) other.rtts.shift()
    // Keep the previous distance while a restarted member has not measured its own again.
    other.report = {
      majorityRttMs: majorityRttMs > 0 ? majorityRttMs : other.report.majorityRttMs,
      isUnfit,
      degradation,
      syncMs,
      loopDelayMs,
      recentRttMs,
    }
    for (const one of [other.stability, other.fitness]) {
      if (isUnfit === true) one.failed(this.#nowMs)
      else one.responded(this.#nowMs)
    }
  }

  /** A greeting has failed, or the Raft connection has broken. */
  onLost(id: number): void {
    this.#others.get(id)?.stability.failed(this.#nowMs)
  }

  /** Measures how late the tick is. A process that gets the CPU only in bursts runs most single iterations quickly. */
  onTick(): void {
    const beforeMs = this.#tickedAtMs ?? Infinity
    const nowMs = this.#nowMs
    this.#tickedAtMs = nowMs
    this.#loopDelayMs = Math.max(this.#loopDelayMs, nowMs - beforeMs - raftTiming(this.#ports.config).tickMs)
  }

  /** Measures one event-loop iteration. A timer alone may fire before the sockets are polled. */
  sampleEventLoop(): void {
    const { env } = this.#ports
    const cpuMs = (): number => env.clock.cpuMs?.() ?? 0
    const sinceMs = this.#nowMs
    const sinceCpuMs = cpuMs()
    env.setTimer(1, () => {
      env.defer(() => {
        this.#iterations.add(this.#nowMs - sinceMs)
        this.#iterationWork.add(cpuMs() - sinceCpuMs)
        this.#loopDelays.add(Math.max(this.#loopDelayMs, this.#nowMs - sinceMs))
        this.#loopDelayMs = 0
      })
    })
  }

  /**
   * This member's distance and condition, for its greetings to the other members. The times err on the slow side, because a
   * leader compares them with its own to learn whether this member shares its slowdown.
   */
  report(): Report {
    const { syncs, stalledMs, isStalled } = this.#ports.group()
    const [recentMs = 0, degradation] = [this.#recentRttMs(), this.#degradation()]
    return {
      majorityRttMs: recentMs >= this.#leaseRttMs ? recentMs : this.#lowestRttMs(),
      isUnfit: degradation !== undefined || !this.#lockout.isStable(this.#nowMs),
      degradation,
      syncMs: Math.max(syncs.high, isStalled ? stalledMs : 0),
      loopDelayMs: this.#loopDelays.high,
      recentRttMs: recentMs,
    }
  }

  /** The round-trip time to a majority from which the lease has gaps. */
  get #leaseRttMs(): number {
    const { leaseMs, tickMs } = raftTiming(this.#ports.config)
    return Math.max(leaseMs - tickMs, tickMs)
  }

  /** @param rtts  the round-trip times to some of the other voters @returns undefined if they make no majority */
  #toMajority(rtts: number[]): number | undefined {
    return rtts.sort((left, right) => left - right)[((this.#otherVoters.length + 1) >> 1) - 1]
  }

  /** The round-trip time to a majority without queueing. Undefined until all voters are measured, because any may be the nearest. */
  #lowestRttMs(): number | undefined {
    const all = this.#otherVoters.flatMap(id => this.#others.get(id) ?? [])
    if (all.some(({ rtts }) => rtts.length < samples.rankingMin)) return undefined
    return this.#toMajority(all.map(({ rtts }) => Math.min(...rtts)))
  }

  /** The round-trip time to a majority in the last seconds. */
  #recentRttMs(): number | undefined {
    return this.#toMajority(this.#presentVoters().map(id => recentMedian(this.#others.get(id)!.rtts)))
  }

  #presentVoters(): readonly number[] {
    return this.#otherVoters.filter(id => this.#nowMs - (this.#others.get(id)?.respondedAtMs ?? -Infinity) < absentMs)
  }
  #fitVoters(): readonly number[] {
    return this.#presentVoters().filter(id => this.#reportOf(id).isUnfit !== true)
  }

  /** Why this member would serve badly as the leader, if it would. */
  #degradation(): string | undefined {
    const { isStalled, syncs } = this.#ports.group()
    const syncMs = syncs.median
    if (isStalled) return diskStalls
    const iterationMs = this.#iterations.median
    if (iterationMs >= slow.iterationMs) return `an iteration of its event loop takes ${Math.round(iterationMs)} ms`
    if (syncMs >= slow.syncMs) return `a sync of its disk takes ${Math.round(syncMs)} ms`
    const rttMs = this.#recentRttMs() ?? 0
    return this.#isTooFar(rttMs) ? `its round trip to a majority takes ${Math.round(rttMs)} ms` : undefined
  }

  /** Distance counts only if it costs the lease, and another member would keep the lease or is clearly nearer. */
  #isTooFar(rttMs: number): boolean {
    if (rttMs < this.#leaseRttMs) return false
    return this.#fitVoters().some(id => {
      const otherMs = recentDistanceOf(this.#reportOf(id))
      const keepsLease = otherMs > 0 && otherMs < this.#leaseRttMs
      return (
        (keepsLease && rttMs >= this.#leaseRttMs + raftTiming(this.#ports.config).tickMs) ||
        compareDistances(rttMs, otherMs) > 0
      )
    })
  }

  /**
   * Whether the member is clearly better at what makes this one degraded. Members that share a slowdown cross the limits at
   * different times, so being below them is not enough.
   *
   * The leader's work moves with the leadership, and would delay the member's iterations, syncs and round trips as it does here. An
   * overloaded leader must stay: each transfer makes all stores report their regions again, which overloads the next leader.
   */
  #isClearlyBetter(id: number): boolean {
    const { syncMs = 0, loopDelayMs = 0 } = this.#reportOf(id)
    const beats = (otherMs: number, ownMs: number, limitMs = 0): boolean =>
      ownMs >= limitMs && clearlyFaster * Math.max(otherMs, this.#iterationWork.median) <= ownMs
    const rttMs = this.#recentRttMs() ?? 0
    return (
      beats(syncMs, this.#ports.group().syncs.median, slow.syncMs) ||
      beats(loopDelayMs, this.#iterations.median, slow.iterationMs) ||
      (this.#isTooFar(rttMs) && beats(loopDelayMs, rttMs))
    )
  }

  /** Why the member would serve badly as the leader, by its own report. */
  degradationOf(id: number): string | undefined {
    return this.#reportOf(id).degradation
  }

  roundTripTicks(): number {
    const { leaderId } = this.#ports.group()
    const ids = leaderId === 0 || leaderId === this.#ports.memberId ? this.#otherVoters : [leaderId]
    const rttOf = (id: number): number => Math.min(...(this.#others.get(id)?.rtts.slice(-samples.timeouts) ?? [0]))
    return Math.max(0, ...ids.map(rttOf)) / this.#ports.config.tickMs
  }

  // --- ranking -----------------------------------------------------------------------------------------------------

  #reportOf(id: number): Report {
    return id === this.#ports.memberId ? this.report() : (this.#others.get(id)?.report ?? {})
  }
  #isStable(id: number): boolean {
    return this.#others.get(id)?.stability.isStable(this.#nowMs) === true
  }

  #compareRanks(left: number, right: number): number {
    const { priorityOf } = this.#ports
    const one = this.#reportOf(left)
    const other = this.#reportOf(right)
    const isLeaseAtRisk = Math.max(one.majorityRttMs ?? 0, other.majorityRttMs ?? 0) >= this.#leaseRttMs
    const distanceOf = (report: Report): number =>
      isLeaseAtRisk ? recentDistanceOf(report) : (report.majorityRttMs ?? 0)
    return (
      Number(one.isUnfit === true) - Number(other.isUnfit === true) ||
      priorityOf(right) - priorityOf(left) ||
      compareDistances(distanceOf(one), distanceOf(other))
    )
  }

  /** Orders other members as targets of a transfer that cannot wait, best first. */
  readonly compare = (left: number, right: number): number =>
    this.#compareRanks(left, right) || Number(this.#isStable(right)) - Number(this.#isStable(left))

  /** The other voters that rank above this member as leader. */
  #betters(): readonly number[] {
    return this.#otherVoters.filter(id => this.#compareRanks(id, this.#ports.memberId) < 0)
  }

  yields(): boolean {
    const { leaderId } = this.#ports.group()
    return this.#betters().some(id => id !== leaderId && this.#others.get(id)?.stability.isFailing === false)
  }

  /** On a healthy leader: the member to hand over to now, if any. Call it in every tick. */
  successor(): number | undefined {
    const { group, priorityOf, memberId } = this.#ports
    const betters = this.#degradation() === undefined ? this.#betters() : []
    const isOnlyNearer = (id: number): boolean =>
      priorityOf(id) === priorityOf(memberId) && this.#lockout.isStable(this.#nowMs)
    // A late event loop lengthens round trips too, and members learn of a change of all links at different times.
    const isPrompt = (id: number): boolean => (this.#reportOf(id).loopDelayMs ?? 0) < slow.iterationMs / 2
    const nearer = betters.filter(id => isOnlyNearer(id) && isPrompt(id) && isPrompt(memberId))
    this.#fartherSinceMs = nearer.length > 0 ? (this.#fartherSinceMs ?? this.#nowMs) : undefined
    const isFarther = this.#nowMs - (this.#fartherSinceMs ?? Infinity) >= this.#reportsMs
    if (this.#nowMs < Math.max(this.#staysUntilMs, this.#chosenUntilMs)) return undefined
    return betters
      .filter(id => !isOnlyNearer(id) || (isFarther && nearer.includes(id)))
      .filter(id => this.#isStable(id) && group().isInStep(id))
      .sort(this.compare)[0]
  }

  /** The time within which the other members report a slowdown that they share with this one. */
  get #reportsMs(): number {
    return reliefMs + (this.#recentRttMs() ?? 0)
  }

  /**
   * Call it in every tick. Unlike `successor`, it ignores priorities and an administrator's choice. If the others have only just
   * recovered, it waits `stableMs`, which limits how often an overload that follows the leader can move it.
   * @returns on a degraded leader, the member to hand over to now, if any
   */
  relief(isEligible: (memberId: number) => boolean): number | undefined {
    const group = this.#ports.group()
    const isDegraded = group.isLeader && group.transferee === 0 && this.#degradation() !== undefined
    const isBetter = (id: number): boolean => isEligible(id) && group.isInStep(id) && this.#isClearlyBetter(id)
    const fit = isDegraded ? this.#fitVoters().filter(isBetter) : []
    if (fit.length === 0) return (this.#relievableSinceMs = undefined)
    const waitedMs = this.#nowMs - (this.#relievableSinceMs ??= this.#nowMs)
    if (waitedMs < this.#reportsMs) return undefined
    const isOverdue = waitedMs >= this.#ports.config.stableMs
    return fit.filter(id => isOverdue || this.#others.get(id)!.fitness.isStable(this.#nowMs)).sort(this.compare)[0]
  }

  // --- events on the leader ----------------------------------------------------------------------------------------

  onElected(): void {
    const staysMs = tenureMs + tenureRoundTrips * (this.#recentRttMs() ?? 0)
    this.#staysUntilMs = Math.max(this.#staysUntilMs, this.#nowMs + staysMs)
    this.#chosenUntilMs = -Infinity
    this.#fartherSinceMs = undefined
  }

  /** An administrator has transferred the leadership to this member. */
  onChosen(): void {
    this.#chosenUntilMs = this.#nowMs + chosenMs
  }
  onPriorityChanged(): void {
    this.#chosenUntilMs = -Infinity
  }

  /** Records a leader transfer. The next one must wait, because a transfer that fails suspends the lease. */
  onHandOver(): void {
    this.#handOvers++
    this.#staysUntilMs = this.#nowMs + this.#ports.config.stableMs
  }

  /** Records that this member transferred leadership because most stores could not reach it. */
  onLockedOut(): void {
    this.#lockout.failed(this.#nowMs)
    this.#lockout.responded(this.#nowMs)
  }

  metrics(): Record<string, number> {
    const { priorityOf, memberId } = this.#ports
    return {
      pd_raft_leader_priority: priorityOf(memberId),
      pd_raft_majority_round_trip_seconds: (this.report().majorityRttMs ?? 0) / 1_000,
      pd_raft_member_degraded: Number(this.#degradation() !== undefined),
      pd_raft_members_unstable: this.#otherVoters.filter(id => !this.#isStable(id)).length,
      pd_raft_preferred_transfers_total: this.#handOvers,
    }
  }
}
