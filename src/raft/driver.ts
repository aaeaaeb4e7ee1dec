import type { Clock, Random } from '../common/env.js'
import type { Term } from '../common/ids.js'
import type { RaftConfig } from './config.js'
import { noHorizons, type HorizonSource } from './horizon.js'
import type { PromiseRequest } from './raft-promise.js'
import { RawNode, type ReadState } from './raw-node.js'
import { Lease, ReadRounds } from './read-rounds.js'
import type { RaftTiming } from './timing.js'
import type { VoteGuard } from './vote-guard.js'

/** The Raft settings that all of karst's groups share. */
type Rule =
  'preVote' | 'checkQuorum' | 'readOnly' | 'asyncStorageWrites' | 'disableConfChangeValidation' | 'stepDownOnRemoval'

/** Where a node is relative to the rest of its group. It affects only when the node campaigns, never whom it votes for. */
export interface Locality {
  /** The round-trip time in configured ticks, with fractions: to the leader if that is another node, or else to the farthest voter. */
  roundTripTicks(): number
  /** Whether another available voter should rather lead. */
  yields(): boolean
}

export interface DriverConfig extends Omit<RaftConfig, Rule | keyof RaftTiming | 'extraTicks'> {
  readonly locality?: Locality
  /** It also supplies the timing settings. */
  readonly voteGuard: VoteGuard
}

/** For this many ticks after a connection broke, messages that were sent before the break may still arrive. */
export const lateMessageTicks = 2
/** Timeouts grow by this many round trips, which covers a packet that is lost twice, and by at most `slackTicksMax`. */
const slackRoundTrips = 4
const slackTicksMax = 30
export const slackTicksFor = (roundTripTicks: number): number =>
  Math.min(slackTicksMax, Math.floor(slackRoundTrips * roundTripTicks))
/** The head start of a preferred voter in an early campaign: two attempts, plus their round trips. */
const headStartTicks = 7
const nearby: Locality = { roundTripTicks: () => 0, yields: () => false }

/**
 * Adds to RawNode what every group needs, whatever it replicates: ReadIndex rounds, the leader lease that they renew
 * (docs/design/leases.md), and early campaigns when the leader appears to be down. The caller persists, sends and applies, and
 * passes messages from the network to `node.receive`.
 */
export class Driver {
  readonly node: RawNode
  readonly rounds = new ReadRounds()
  readonly #lease = new Lease()
  readonly #clock: Clock
  readonly #random: Random
  readonly #timing: RaftTiming
  readonly #locality: Locality
  readonly #horizons: HorizonSource
  #roundStartedAtMs = -Infinity
  /** Ticks until an early campaign, which does not wait for the election timeout; undefined if none is scheduled. */
  #earlyTicksLeft: number | undefined
  #earlyTriesLeft = 0
  #earlyTicksElapsed = 0
  /** The term in which the early campaign was scheduled, and the number of elections seen since. */
  #earlyTerm = 0
  #earlyElections = 0

  constructor(clock: Clock, config: DriverConfig) {
    this.#clock = clock
    this.#random = config.random
    this.#timing = config.voteGuard.timing
    const { heartbeatTicks, electionTicks, leaseTicks } = this.#timing
    this.#locality = config.locality ?? nearby
    this.#horizons = config.horizons ?? noHorizons
    // Only a literal is compact in V8. A spread or `Object.assign` takes 600 to 1,400 bytes more for each group, and slows look-ups.
    this.node = new RawNode({
      preVote: true,
      checkQuorum: true,
      readOnly: 'safe',
      asyncStorageWrites: true,
      disableConfChangeValidation: false,
      stepDownOnRemoval: true,
      heartbeatTicks,
      electionTicks,
      leaseTicks,
      extraTicks: (ticks: number) => this.#extraTicks(ticks),
      id: config.id,
      storage: config.storage,
      applied: config.applied,
      maxSizePerMessage: config.maxSizePerMessage,
      maxCommittedSizePerReady: config.maxCommittedSizePerReady,
      maxUncommittedEntriesSize: config.maxUncommittedEntriesSize,
      maxInflightMessages: config.maxInflightMessages,
      maxInflightBytes: config.maxInflightBytes,
      random: config.random,
      ticks: config.ticks,
      forwardProposals: config.forwardProposals,
      resendsOncePerTick: config.resendsOncePerTick,
      guardVotesAtStart: config.guardVotesAtStart,
      voteGuard: config.voteGuard,
      horizons: config.horizons,
      catchUp: config.catchUp,
      trace: config.trace,
    } satisfies Record<keyof RaftConfig, unknown> & RaftConfig)
  }

  get isLeader(): boolean {
    return this.node.role === 'leader'
  }

  // Elections

  /**
   * The ticks that network distance adds to every timeout of this node. It is 0 if the round trip is below a quarter of a tick, as within
   * a data center.
   */
  get slackTicks(): number {
    return slackTicksFor(this.#roundTripTicks)
  }

  get #roundTripTicks(): number {
    return this.#locality.roundTripTicks() * this.#timing.ticksPerConfigured
  }

  /**
   * Extends the election timeout of a follower that is not the preferred leader, to just beyond the longest that another voter can have.
   */
  #extraTicks(drawn: number): number {
    if (this.node.role !== 'follower' || !this.#locality.yields()) return this.slackTicks
    const { electionTicks } = this.#timing
    const afterOthers = 2 * electionTicks + Math.max(0, Math.ceil((drawn - electionTicks) / 3))
    return afterOthers - drawn + Math.ceil(1.5 * this.slackTicks)
  }

  /**
   * Schedules an early campaign. A message from a leader cancels it.
   * @param ticks  random delay of the first attempt, counted from the end of the vote guard
   */
  campaignEarly(ticks: number, tries = 10): void {
    if (this.isLeader || this.node.promisedTerm !== 0) return
    this.#earlyTicksLeft = ticks + (this.#locality.yields() ? headStartTicks + this.slackTicks : 0)
    this.#earlyTriesLeft = tries
    this.#earlyTicksElapsed = this.#earlyElections = 0
    this.#earlyTerm = this.node.term
  }

  /** Like RawNode.promise. A promise also cancels an early campaign. */
  promise(request: PromiseRequest): boolean {
    if (!this.node.promise(request)) return false
    this.#earlyTicksLeft = undefined
    return true
  }

  /** Like RawNode.dueTick, but 0 while an early campaign is scheduled. */
  get dueTick(): number {
    return this.#earlyTicksLeft === undefined || this.isLeader ? this.node.dueTick : 0
  }

  /**
   * @param mustWait  cancels an early campaign: a replica with damaged data should lead only if no other does
   * @returns whether an early campaign started
   */
  tick(mustWait = false): boolean {
    this.node.tick()
    if (this.#earlyTicksLeft === undefined || this.isLeader) return false
    // Messages from a dead leader can arrive for a short time. A later one proves that the leader is alive, even if it is slow.
    const isSettled = mustWait || (++this.#earlyTicksElapsed > lateMessageTicks && this.node.hasRecentLeaderContact)
    if (isSettled || this.#earlyTriesLeft === 0 || !this.node.promotable) {
      this.#earlyTicksLeft = undefined
      return false
    }
    if (this.node.guardTicksLeft > 0 || this.node.awaitsVotes) return false
    this.#earlyTicksLeft = this.#ticksForElection() ?? this.#earlyTicksLeft
    if (this.#earlyTicksLeft-- > 0) return false
    this.#earlyTriesLeft--
    this.#earlyTicksLeft = 1 + this.#random.below(3)
    this.node.campaign()
    return true
  }

  /**
   * The delay before the next attempt, if an election has started since the last call. It grows with each election, because
   * busy stores are slow to vote, and differs per voter, so that after a split vote they retry one at a time.
   */
  #ticksForElection(): number | undefined {
    const { term, id } = this.node
    if (term - this.#earlyTerm === this.#earlyElections) return undefined
    this.#earlyElections = term - this.#earlyTerm
    return Math.min(3, this.#earlyElections) * (2 + 2 * this.node.confState.voters.indexOf(id)) - 1 + this.slackTicks
  }

  // Reads

  /** The duration of this leader's lease: the configured one, unless a voter has reported a shorter vote guard. */
  get leaseMs(): number {
    return Math.min(this.#timing.leaseMs, this.node.shortestGuardMs)
  }

  /** The monotonic clock that the lease uses. */
  now(): number {
    return this.#clock.monotonicMs()
  }

  /** Starts a ReadIndex round for the queued reads. Without any, the round only renews the lease. */
  startReadRound(): void {
    this.#roundStartedAtMs = this.now()
    const horizonMs = this.#horizons.offerMs()
    this.node.readIndex(this.rounds.begin(this.node.term, this.#roundStartedAtMs, horizonMs), horizonMs)
  }

  /**
   * Starts a ReadIndex round if the lease would otherwise expire before the next tick can renew it. Over a long distance several rounds
   * are in flight, because each round trip uses up part of the lease that it grants.
   * @param lagTicks  how late the next tick will probably be
   */
  keepLease(lagTicks: number): void {
    const isFar = this.slackTicks > 0
    const marginMs = this.#timing.tickMs * (2 + lagTicks + (isFar ? this.#roundTripTicks : 0))
    const isRenewing = isFar ? this.now() - this.#roundStartedAtMs < this.leaseMs - marginMs : !this.rounds.isEmpty
    if (isRenewing) return
    // A commit renews the lease, but not its horizon.
    const isHorizonNear = this.#horizons.offerMs() - this.#lease.horizonMs > Math.max(0, this.leaseMs - marginMs)
    if (isHorizonNear || !this.hasLease(marginMs)) this.startReadRound()
  }

  /** Marks the rounds that a Ready's read states confirm, and renews the lease. */
  confirm(states: readonly ReadState[]): void {
    for (const one of states) {
      const round = this.rounds.confirmed(one)
      if (round?.term === this.node.term) this.#lease.renew(round.term, round.startedAtMs, round.horizonMs)
    }
  }

  /** Renews the lease because a quorum acknowledged some other message, sent in `term` at `sentAtMs`. */
  renewLease(term: Term, sentAtMs: number): void {
    this.#lease.renew(term, sentAtMs)
  }
  endLease(): void {
    this.#lease.clear()
  }

  /** Call it when the voters change. The next ones may not know the horizon. */
  forgetHorizon(): void {
    this.#lease.forgetHorizon()
    this.rounds.forgetHorizons()
  }

  /** Whether the lease lasts for more than `marginMs`. */
  hasLease(marginMs = 0): boolean {
    return this.#lease.isValid(this.node.term, this.now(), this.leaseMs - marginMs)
  }

  /**
   * True if no other leader can have been elected. False once a transfer starts: its target bypasses the vote guard, however late.
   * @param hasQuorum  a quorum is known to refuse votes now: this node is the sole voter, or has enough promises
   * @param readMs  the time of the read's timestamp, if it has one
   */
  leadsAlone(hasQuorum: boolean, readMs = -1): boolean {
    if (this.node.leadTransferee !== 0 || this.node.timeoutNowSent) return false
    return hasQuorum || (this.hasLease() && readMs < this.#lease.horizonMs)
  }
}
