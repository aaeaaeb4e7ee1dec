import { compareDistances } from '../../common/distance.js'
import type { Clock } from '../../common/env.js'
import { Stability } from '../../common/stability.js'
import type { Locality } from '../../raft/driver.js'
import type { Responses } from '../../wire/messages.js'
import type { PdConfig } from '../config.js'
import type { RaftGroup } from './raft-group.js'

export interface PreferencePorts {
  readonly clock: Clock
  readonly config: Pick<PdConfig, 'tickMs' | 'stableMs'>
  readonly memberId: number
  readonly group: () => Pick<RaftGroup, 'voterIds' | 'leaderId' | 'isStalled' | 'isInStep'>
  readonly priorityOf: (memberId: number) => number
}

type Report = Pick<Responses['GreetMember'], 'majorityRttMs' | 'isUnfit'>

interface Other {
  /** The latest round-trip times, oldest first. They are kept while the member is down, so an outage changes no ranking. */
  readonly rtts: number[]
  readonly stability: Stability
  report: Report
}

/** Timeouts follow the lowest of the latest samples. Ranking needs more of them, so that a busy member does not look distant. */
const samples = { timeouts: 8, rankingMin: 6, rankingMax: 30 } as const
/** A new leader serves at least this long, so that the client of a transfer sees its result. */
const tenureMs = 3_000
/** How long a leader that an administrator chose stays, and how long one that the stores could not reach is avoided at first. */
const chosenMs = 60_000
const lockedOutMs = 60_000

/**
 * Ranks PD's members as leaders: by their priority, and then by their round-trip time to a majority. Each member computes the ranking
 * from the greetings. It decides every planned transfer, and only delays the campaigns of the other members.
 */
export class LeaderPreference implements Locality {
  readonly #ports: PreferencePorts
  readonly #others = new Map<number, Other>()
  readonly #lockout = new Stability(lockedOutMs)
  #staysUntilMs = -Infinity
  #chosenUntilMs = -Infinity
  #handOvers = 0

  constructor(ports: PreferencePorts) {
    this.#ports = ports
  }

  get #nowMs(): number {
    return this.#ports.clock.monotonicMs()
  }
  get #otherVoters(): readonly number[] {
    return this.#ports.group().voterIds.filter(id => id !== this.#ports.memberId)
  }

  // --- measurements ------------------------------------------------------------------------------------------------

  onResponse(id: number, rttMs: number, { majorityRttMs = 0, isUnfit }: Report): void {
    let other = this.#others.get(id)
    if (other === undefined)
      this.#others.set(id, (other = { rtts: [], stability: new Stability(this.#ports.config.stableMs), report: {} }))
    if (other.rtts.push(rttMs) > samples.rankingMax) other.rtts.shift()
    // Keep the previous distance while a restarted member has not measured its own again.
    other.report = { majorityRttMs: majorityRttMs > 0 ? majorityRttMs : other.report.majorityRttMs, isUnfit }
    if (isUnfit === true) other.stability.failed(this.#nowMs)
    else other.stability.responded(this.#nowMs)
  }

  /** A greeting has failed, or the Raft connection has broken. */
  onLost(id: number): void {
    this.#others.get(id)?.stability.failed(this.#nowMs)
  }

  /** This member's distance and priority, for its greetings to the other members. */
  report(): Report {
    const voters = this.#otherVoters
    const rtts = voters
      .map(id => this.#others.get(id)?.rtts ?? [])
      .filter(({ length }) => length >= samples.rankingMin)
      .map(all => Math.min(...all))
      .sort((left, right) => left - right)
    // Report no round-trip time until all voters are measured, because an unmeasured one may be the nearest.
    const isComplete = voters.every(id => (this.#others.get(id)?.rtts.length ?? Infinity) >= samples.rankingMin)
    return {
      majorityRttMs: isComplete ? rtts[((voters.length + 1) >> 1) - 1] : undefined,
      isUnfit: this.#ports.group().isStalled || !this.#lockout.isStable(this.#nowMs),
    }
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
    const [one, other] = [this.#reportOf(left), this.#reportOf(right)]
    return (
      Number(one.isUnfit === true) - Number(other.isUnfit === true) ||
      priorityOf(right) - priorityOf(left) ||
      compareDistances(one.majorityRttMs ?? 0, other.majorityRttMs ?? 0)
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

  /** On the leader: the member to hand over to now, if any. */
  successor(): number | undefined {
    if (this.#nowMs < Math.max(this.#staysUntilMs, this.#chosenUntilMs) || this.#ports.group().isStalled)
      return undefined
    return this.#betters()
      .filter(id => this.#isStable(id) && this.#ports.group().isInStep(id))
      .sort(this.compare)[0]
  }

  // --- events on the leader ----------------------------------------------------------------------------------------

  onElected(): void {
    this.#staysUntilMs = Math.max(this.#staysUntilMs, this.#nowMs + tenureMs)
    this.#chosenUntilMs = -Infinity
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
      pd_raft_members_unstable: this.#otherVoters.filter(id => !this.#isStable(id)).length,
      pd_raft_preferred_transfers_total: this.#handOvers,
    }
  }
}
