import type { Clock, Random } from '../common/env.js'
import type { Term } from '../common/ids.js'
import type { RaftConfig } from './config.js'
import { RawNode } from './raw-node.js'
import type { ReadState } from './raw-node.js'
import { Lease, ReadRounds } from './read-rounds.js'

/** What is the same for every group of ours. */
const rules = {
  preVote: true, checkQuorum: true, readOnly: 'safe', asyncStorageWrites: true, disableConfChangeValidation: false, stepDownOnRemoval: true,
} as const

export interface DriverConfig extends Omit<RaftConfig, keyof typeof rules> {
  readonly leaseTicks: number
  /** How long a leader reads alone after it has sent what a quorum answers: below (leaseTicks - 1) ticks, by the drift of two clocks. */
  readonly leaseMs: number
}

/** For so many ticks after a link broke, what comes from its other end may have been sent before. */
const lastWordsTicks = 2

/**
 * What the owner of a RawNode owes it, whatever the group replicates: rounds of ReadIndex and the lease that follows from them
 * (docs/design/leases.md), and a campaign that does not wait for the election timeout when the leader seems gone. The owner
 * writes, sends and applies, and steps what comes from outside through `node.receive`.
 */
export class Driver {
  readonly node: RawNode
  readonly rounds = new ReadRounds()
  readonly #lease = new Lease()
  readonly #clock: Clock
  readonly #random: Random
  readonly #leaseTicks: number
  readonly #leaseMs: number
  /** Ticks until a campaign that does not wait for the election timeout; undefined: no hurry. */
  #hurryTicks: number | undefined
  #hurryTries = 0
  #hurrySince = 0
  /** The term in which the hurry began, and how many elections were seen since. */
  #hurryTerm = 0
  #hurryElections = 0

  constructor(clock: Clock, config: DriverConfig) {
    this.#clock = clock
    this.#random = config.random
    this.#leaseTicks = config.leaseTicks
    this.#leaseMs = config.leaseMs
    // A spread that adds fields would give each copy a hidden class of its own: 600 bytes a group, and a slow look-up at each use.
    this.node = new RawNode(Object.assign({}, config, rules))
  }

  get isLeader(): boolean { return this.node.role === 'leader' }

  // Elections

  /**
   * Campaigns unless a leader is heard before.
   * @param ticks  dice for the first try, counted from the end of the vote guard
   */
  hurry(ticks: number, tries = 10): void {
    if (this.isLeader) return
    this.#hurryTicks = ticks
    this.#hurryTries = tries
    this.#hurrySince = this.#hurryElections = 0
    this.#hurryTerm = this.node.term
  }

  /** As RawNode's; 0 while a campaign is near. */
  get dueTick(): number { return this.#hurryTicks === undefined || this.isLeader ? this.node.dueTick : 0 }

  /**
   * @param isPatient  whose rows are damaged leads when nobody else does
   * @returns did it campaign in a hurry?
   */
  tick(isPatient = false): boolean {
    this.node.tick()
    if (this.#hurryTicks === undefined || this.isLeader) return false
    // What a dead leader has sent may still be read for a moment; who speaks after that is alive, and may be late later.
    const isSettled = isPatient || ++this.#hurrySince > lastWordsTicks && this.#hasHeardLeader
    if (isSettled || this.#hurryTries === 0 || !this.node.promotable) {
      this.#hurryTicks = undefined
      return false
    }
    if (this.node.guardTicksLeft > 0) return false
    this.#hurryTicks = this.#ticksForElection() ?? this.#hurryTicks
    if (this.#hurryTicks-- > 0) return false
    this.#hurryTries--
    this.#hurryTicks = 1 + this.#random.below(3)
    this.node.campaign()
    return true
  }

  /**
   * An election has begun since the last look: it gets time, more than the one before, for busy stores are slow to vote. Should the votes
   * be split, the voters try again one after the other.
   */
  #ticksForElection(): number | undefined {
    const { term, id } = this.node
    if (term - this.#hurryTerm === this.#hurryElections) return undefined
    this.#hurryElections = term - this.#hurryTerm
    return Math.min(3, this.#hurryElections) * (2 + 2 * this.node.confState.voters.indexOf(id)) - 1
  }

  /** Has a leader spoken since the tick before? Its word starts the vote guard anew. To be asked right after a tick. */
  get #hasHeardLeader(): boolean { return this.node.lead !== 0 && this.node.guardTicksLeft >= this.#leaseTicks - 1 }

  // Reads

  /** The lease's clock. */
  now(): number { return this.#clock.monotonicMs() }

  /** Starts a round for the reads that wait, or for the lease alone. */
  askQuorum(): void {
    this.node.readIndex(this.rounds.begin(this.node.term, this.now()))
  }

  /** What a Ready says of rounds. */
  confirm(states: readonly ReadState[]): void {
    for (const one of states) {
      const round = this.rounds.confirmed(one)
      if (round?.term === this.node.term) this.#lease.renew(round.term, round.askedAtMs)
    }
  }

  /** A quorum has answered something else that was sent in `term` at `sentAtMs`. */
  renewLease(term: Term, sentAtMs: number): void { this.#lease.renew(term, sentAtMs) }
  endLease(): void { this.#lease.clear() }

  /** Does the lease go on for more than `marginMs`? */
  hasLease(marginMs = 0): boolean { return this.#lease.isValid(this.node.term, this.now(), this.#leaseMs - marginMs) }

  /** Can nobody else have been elected? Whom we told to campaign goes round the vote guard, however late. */
  leadsAlone(isSoleVoter: boolean): boolean {
    if (this.node.leadTransferee !== 0 || this.node.timeoutNowSent) return false
    return isSoleVoter || this.hasLease()
  }
}
