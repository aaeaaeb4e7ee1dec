import { assert } from '../common/assert.js'
import type { LogIndex } from '../common/ids.js'
import { checkConfig, type RaftConfig } from './config.js'
import type { Membership } from './confchange/changer.js'
import { restoreMembership, sameConfState } from './confchange/restore.js'
import { GroupTiming } from './group-timing.js'
import { KnownHorizon, noHorizons, withHorizon } from './horizon.js'
import { draft, noNode, promisesDurability, stamped, type MessageFields } from './message.js'
import { asIndex } from './numbers.js'
import { RaftLog } from './raft-log.js'
import { ReadOnly } from './read-only.js'
import { SlowVotes } from './slow-votes.js'
import { TickCount, type Ticks } from './ticks.js'
import type { RaftTrace } from './trace.js'
import { describeTrackerConfig, ProgressTracker } from './tracker/tracker.js'
import { MessageType, type ConfState, type HardState, type Message, type NodeId, type Role } from './types.js'

/** The outcome of stepping a message. `dropped`: it had no effect, and the caller may retry later or on another node. */
export type StepResult =
  | 'ok'
  | 'dropped'
  /** A configuration change was rejected, and an empty entry was appended in its place. */
  | 'refused'
  /** A response from a node that is not in the configuration. */
  | 'notFound'
  /** A local-only message type came from another node. */
  | 'localMessage'

export type Handler = (raft: Raft, message: Message) => StepResult
/** One role's handlers, by message type. The role ignores types that have no handler. */
export type HandlerTable = Readonly<Partial<Record<MessageType, Handler>>>

/** A confirmed read, which may be served once `index` is applied. */
export interface ReadState {
  readonly index: LogIndex
  readonly context: Uint8Array
}

/**
 * The state of one node of one Raft group. Only raft-step.ts and the role files (raft-election, raft-follower, raft-leader,
 * raft-replication, raft-confchange) operate on it, and it imports none of them. Code outside this module uses RawNode.
 */
export class Raft {
  readonly id: NodeId
  readonly config: RaftConfig
  readonly log: RaftLog
  readonly tracker: ProgressTracker
  readonly readOnly = new ReadOnly()
  readonly trace: ((event: RaftTrace) => void) | undefined
  /** Whether the strict vote guard (RaftConfig.leaseTicks) replaces etcd's rule. */
  readonly strictGuard: boolean
  readonly leaseTicks: number
  readonly timing: GroupTiming | undefined
  /** Like `timing`, it is undefined in a group that follows only etcd's rules. */
  readonly slowVotes: SlowVotes | undefined
  readonly maxUncommittedBytes: number
  readonly horizon: KnownHorizon

  term = 0
  vote: NodeId = noNode
  lead: NodeId = noNode
  role: Role = 'follower'
  isLearner = false

  /** Outgoing messages that may be sent at once. */
  readonly messages: Message[] = []
  /** Messages that may be sent, or stepped if addressed to this node, only when all earlier log writes are durable. */
  readonly messagesAfterAppend: Message[] = []
  readonly readStates: ReadState[] = []
  /** Reads that arrived before the first commit of this leader's term. */
  pendingReads: Message[] = []

  leadTransferee: NodeId = noNode
  /** The tick at which the latest transfer began. */
  transferSince = 0
  /** TimeoutNow was sent in this term. It may still be in flight after the transfer is abandoned, so the leader then renews its term. */
  timeoutNowSent = false
  /** No configuration change may be proposed until this index is applied. */
  pendingConfIndex = 0
  uncommittedBytes = 0

  readonly ticks: Ticks
  /** The node's own tick counter, used if the caller supplies none. Each tick() advances it. */
  readonly #ownTicks: TickCount | undefined
  /** The tick at which the election timer started. On a leader, the timer triggers the next quorum check. */
  electionSince: number
  /** The `clockTick` of the last heartbeat. */
  heartbeatSince: number
  /** The configured heartbeat interval, unless the caller has lengthened it for an idle leader. */
  heartbeatTicks: number
  /** Whether the heartbeats of a ReadIndex round restart the interval. */
  countsReadRounds = false
  /** Whether a new commit index waits for the next append or heartbeat instead of being broadcast (RawNode.deferCommits). */
  defersCommits = false
  randomizedElectionTicks = 0
  /** Strict guard only: (pre-)votes are refused before this tick. */
  guardUntil = 0
  /** The tick of the last message from a leader. */
  leaderContactAt = -1
  /** The term whose leader has this node's promise (raft-promise.ts), or 0. A later term alone does not end it. */
  promisedTerm = 0
  /** On a leader: the horizon of its latest ReadIndex round, which its heartbeats carry. */
  offeredHorizonMs = 0
  /** On the target of a transfer: its leader's floor, which replaces `horizon` if it wins, because that leader has given up its lease. */
  transferFloorMs: number | undefined

  constructor(config: RaftConfig) {
    checkConfig(config)
    this.id = config.id
    this.config = config
    this.trace = config.trace
    this.#ownTicks = config.ticks === undefined ? new TickCount() : undefined
    this.ticks = config.ticks ?? this.#ownTicks!
    this.electionSince = this.ticks.now
    this.heartbeatSince = this.clockTick
    this.timing = config.voteGuard && new GroupTiming(config.voteGuard)
    this.slowVotes = config.voteGuard && new SlowVotes()
    this.horizon = new KnownHorizon(config.horizons ?? noHorizons)
    this.heartbeatTicks = config.heartbeatTicks
    this.leaseTicks = config.leaseTicks ?? config.electionTicks
    this.strictGuard = config.leaseTicks !== undefined || config.guardVotesAtStart === true
    this.maxUncommittedBytes = config.maxUncommittedEntriesSize || Infinity
    this.log = new RaftLog(config.storage, config.maxCommittedSizePerReady || config.maxSizePerMessage || 1)
    this.tracker = new ProgressTracker(config)

    const { hardState, confState } = config.storage.initialState()
    const restored = restoreMembership(confState, this.log.lastIndex(), this.tracker.limits)
    assert(restored.ok, 'the stored configuration is not a valid one')
    const state = this.use(restored.value)
    assert(sameConfState(state, confState), 'the stored configuration was not restored as it is')
    this.#load(hardState)
    if (config.applied > 0) this.log.appliedTo(config.applied, 0)
    this.becomeFollower(this.term, noNode)
    const ownTicks = config.guardVotesAtStart === true ? this.leaseTicks : 0
    this.guardUntil = this.ticks.now + Math.max(ownTicks, config.voteGuard?.earlierTicksLeft ?? 0)
  }

  get electionElapsed(): number {
    return this.ticks.now - this.electionSince
  }
  /** Strict guard only: ticks for which (pre-)votes are still refused. */
  get guardTicksLeft(): number {
    return Math.max(this.promisedTerm === 0 ? 0 : this.leaseTicks, this.guardUntil - this.ticks.now)
  }

  /** The number of ticks by the clock, including those that a late timer missed. */
  get clockTick(): number {
    return this.ticks.now + this.ticks.missed
  }
  /** On a leader: the tick of the next heartbeat. It comes earlier if the timer after this one would be too late. */
  get heartbeatTick(): number {
    const interval = Math.min(this.heartbeatTicks, this.timing?.heartbeatTicksMax ?? this.heartbeatTicks)
    return this.heartbeatSince + interval - this.ticks.missed - this.ticks.lag
  }
  /** The ticks that other members' slower timing adds to the election timer. */
  get extraTicks(): number {
    return this.timing?.extraTicks(this.role) ?? 0
  }

  /** Whether this node has voted, and waits for slow disks to complete the election. */
  get awaitsVotes(): boolean {
    return this.slowVotes?.isWaiting(this.ticks.now) === true
  }

  /** Votes in the current term. */
  castVote(candidate: NodeId): void {
    if (this.vote === candidate) return
    this.vote = candidate
    if (this.slowVotes !== undefined)
      this.messagesAfterAppend.push(this.slowVotes.onCast(this.id, this.term, this.ticks.now))
  }

  onVoteDurable(): void {
    this.electionSince = this.slowVotes?.onDurable(this.ticks.now, this.config.electionTicks) ?? this.electionSince
  }

  /** Restarts the vote guard. That never shortens one that is running, which may stem from an earlier process. */
  restartGuard(): void {
    if (!this.strictGuard) return
    this.leaderContactAt = this.ticks.now
    this.guardUntil = Math.max(this.guardUntil, this.ticks.now + (this.timing?.guardTicks ?? this.leaseTicks))
  }

  /**
   * Whether an election timer of this length has expired, including its extensions. It does not expire with a late tick:
   * timers run before the input that arrived during a pause is read.
   */
  hasTimedOut(ticks: number): boolean {
    const elapsed = this.electionElapsed - this.extraTicks - Math.min(1, this.ticks.lag)
    return elapsed >= ticks && elapsed >= ticks + (this.config.extraTicks?.(ticks) ?? 0)
  }

  countTick(): void {
    this.#ownTicks?.count()
  }

  #load(hardState: HardState): void {
    if (hardState.term === 0 && hardState.vote === 0 && hardState.commit === 0) return
    assert(
      hardState.commit >= this.log.committed && hardState.commit <= this.log.lastIndex(),
      () => `stored commit ${hardState.commit} is not in [${this.log.committed}, ${this.log.lastIndex()}]`,
    )
    this.log.committed = hardState.commit
    this.term = hardState.term
    this.vote = hardState.vote
  }

  /** Sends a message with this node's id and term. Vote messages specify their own term, and forwarded requests have none. */
  send(fields: MessageFields, horizonMs = 0): void {
    const { type } = fields
    let term = fields.term ?? 0
    const isVote =
      type === MessageType.Vote ||
      type === MessageType.VoteResponse ||
      type === MessageType.PreVote ||
      type === MessageType.PreVoteResponse
    assert(isVote || term === 0, 'only votes bring their own term')
    if (!isVote && type !== MessageType.Propose && type !== MessageType.ReadIndex) term = this.term
    this.post(withHorizon(stamped(fields, fields.from || this.id, term), horizonMs))
  }

  /** Acknowledges to the leader, which may be this node, that the logs match up to `index`. */
  acknowledge(leader: NodeId, index: number): void {
    const response = draft(MessageType.AppendResponse, this.id, leader, this.term)
    response.index = asIndex(index)
    if (leader === this.id || this.timing?.report(response) !== false) this.post(response)
  }

  /** Queues a complete message for sending. */
  post(sent: Message): void {
    if (promisesDurability(sent.type)) {
      this.messagesAfterAppend.push(sent)
    } else {
      assert(sent.to !== this.id, 'a node does not send this to itself')
      this.messages.push(sent)
    }
  }

  becomeFollower(term: number, lead: NodeId): void {
    this.#reset(term)
    this.lead = lead
    this.#become('follower')
  }

  becomeCandidate(): void {
    assert(this.role !== 'leader', 'a leader does not become candidate')
    this.#reset(this.term + 1)
    this.castVote(this.id)
    this.timing?.onCandidate()
    this.#become('candidate')
  }

  /** Becoming a pre-candidate changes neither the term nor the vote. */
  becomePreCandidate(): void {
    assert(this.role !== 'leader', 'a leader does not become pre-candidate')
    if (this.role === 'candidate' && this.slowVotes !== undefined) this.slowVotes.earlier = new Map(this.tracker.votes)
    this.tracker.resetVotes()
    this.lead = noNode
    this.#become('preCandidate')
  }

  /** Makes a pre-candidate the candidate of the current term again, if it was that and has only timed out since. */
  resumeCandidacy(): void {
    const votes = this.slowVotes?.earlier
    if (this.role !== 'preCandidate' || votes === undefined) return
    this.tracker.resetVotes()
    for (const [id, isGranted] of votes) this.tracker.recordVote(id, isGranted)
    this.#become('candidate')
  }

  /** Call only through startLeading, because a new leader must append an entry of its own term. */
  becomeLeader(): void {
    assert(this.role !== 'follower', 'a follower does not become leader')
    this.#reset(this.term)
    this.lead = this.id
    this.promisedTerm = 0
    this.#become('leader')
    const own = this.tracker.get(this.id)
    assert(own !== undefined, 'a leader is a member')
    own.becomeReplicate()
    own.recentActive = true
    this.reviewTiming()
    // The log may hold an unapplied configuration change. Waiting until all of it is applied is cheaper than searching.
    this.pendingConfIndex = this.log.lastIndex()
  }

  #become(role: Role): void {
    this.role = role
    this.trace?.({ kind: 'role', role, term: this.term, lead: this.lead })
  }

  #reset(term: number): void {
    if (this.term !== term) {
      this.term = term
      this.vote = noNode
    }
    this.lead = noNode
    this.electionSince = this.ticks.now
    this.heartbeatSince = this.clockTick
    this.timing?.reset()
    this.slowVotes?.reset()
    const { electionTicks, random } = this.config
    this.randomizedElectionTicks = electionTicks + random.below(electionTicks)
    this.leadTransferee = noNode
    this.timeoutNowSent = false
    this.offeredHorizonMs = 0
    this.pendingConfIndex = 0
    this.uncommittedBytes = 0
    this.readOnly.reset()
    if (this.pendingReads.length > 0) this.pendingReads = []
    this.tracker.resetVotes()
    const last = this.log.lastIndex()
    for (const progress of this.tracker.members) progress.reset(progress.id === this.id ? last : 0, last + 1)
  }

  /** Activates a membership. raft-confchange.ts handles the consequences for a leader. */
  use(membership: Membership): ConfState {
    const { tracker } = this
    tracker.use(membership.config, membership.members)
    this.readOnly.retain(id => tracker.get(id as NodeId) !== undefined)
    this.trace?.({ kind: 'configuration', configuration: describeTrackerConfig(membership.config) })
    this.isLearner = tracker.get(this.id)?.isLearner === true
    this.reviewTiming()
    return tracker.confState()
  }

  reviewTiming(): void {
    if (this.role === 'leader') this.timing?.review(this.id, this.tracker.members)
  }

  /** Whether this node may become leader: it is a voter and is not installing a snapshot. */
  promotable(): boolean {
    const own = this.tracker.get(this.id)
    return own !== undefined && !own.isLearner && !this.log.hasPendingSnapshot
  }
}
