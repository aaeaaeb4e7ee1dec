import { assert } from '../common/assert.js'
import type { LogIndex } from '../common/ids.js'
import { checkConfig } from './config.js'
import type { RaftConfig } from './config.js'
import type { Membership } from './confchange/changer.js'
import { restoreMembership, sameConfState } from './confchange/restore.js'
import { draft, noNode, promisesDurability, stamped } from './message.js'
import type { MessageFields } from './message.js'
import { asIndex } from './numbers.js'
import { RaftLog } from './raft-log.js'
import { ReadOnly } from './read-only.js'
import { TickCount } from './ticks.js'
import type { Ticks } from './ticks.js'
import type { RaftTrace } from './trace.js'
import { describeTrackerConfig, ProgressTracker } from './tracker/tracker.js'
import { MessageType } from './types.js'
import type { ConfState, HardState, Message, NodeId, Role } from './types.js'

/** `dropped`: no effect, and the caller may try again later or elsewhere. */
export type StepResult =
  | 'ok'
  | 'dropped'
  /** A configuration change was not acceptable now; an empty entry took its place. */
  | 'refused'
  /** A response from a node that is not in the configuration. */
  | 'notFound'
  /** A message that only this node may send to itself came from another one. */
  | 'localMessage'

export type Handler = (raft: Raft, asked: Message) => StepResult
/** Role × message type. A missing cell means: the role ignores that message. */
export type HandlerTable = Readonly<Partial<Record<MessageType, Handler>>>

/** A read that was confirmed: serve it once `index` is applied. */
export interface ReadState {
  readonly index: LogIndex
  readonly context: Uint8Array
}

/**
 * One node of one raft group: the state that the role files (raft-election, raft-follower, raft-leader,
 * raft-replication, raft-confchange) work on, and raft-step.ts above them. It knows none of them. Not for use outside
 * of raft/: RawNode is the door. Fields are written by those files only.
 */
export class Raft {
  readonly id: NodeId
  readonly config: RaftConfig
  readonly log: RaftLog
  readonly tracker: ProgressTracker
  readonly readOnly = new ReadOnly()
  readonly trace: ((event: RaftTrace) => void) | undefined
  /** Refuse votes by the counted guard instead of etcd's rule. */
  readonly strictGuard: boolean
  readonly leaseTicks: number
  readonly maxUncommittedBytes: number

  term = 0
  vote: NodeId = noNode
  lead: NodeId = noNode
  role: Role = 'follower'
  isLearner = false

  /** May leave at once. */
  messages: Message[] = []
  /** May leave (or, to ourselves, be stepped) when everything handed out before is durable. */
  messagesAfterAppend: Message[] = []
  readStates: ReadState[] = []
  /** Reads that came before the first commit of our term. */
  pendingReads: Message[] = []

  leadTransferee: NodeId = noNode
  /** In this term; it may still be under way long after the transfer was given up. Then the term is renewed. */
  timeoutNowSent = false
  /** No configuration change may be proposed before everything up to here is applied. */
  pendingConfIndex = 0
  uncommittedBytes = 0

  readonly ticks: Ticks
  /** Nobody counts for us: each tick() does. */
  readonly #ownTicks: TickCount | undefined
  /** The tick from which this node waits for a leader; a leader, until it looks for its quorum. */
  electionSince: number
  heartbeatSince: number
  /** As configured, unless the owner of a quiet leader asks for fewer. */
  heartbeatTicks: number
  /** See RawNode.deferCommits. */
  defersCommits = false
  randomizedElectionTicks = 0
  /** Strict guard only: (pre-)votes are refused before this tick. */
  guardUntil = 0

  constructor(config: RaftConfig) {
    checkConfig(config)
    this.id = config.id
    this.config = config
    this.trace = config.trace
    this.#ownTicks = config.ticks === undefined ? new TickCount() : undefined
    this.ticks = config.ticks ?? this.#ownTicks!
    this.electionSince = this.heartbeatSince = this.ticks.now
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
    if (config.guardVotesAtStart === true) this.guardUntil = this.ticks.now + this.leaseTicks
  }

  get electionElapsed(): number { return this.ticks.now - this.electionSince }
  /** Strict guard only: ticks for which (pre-)votes are still refused. */
  get guardTicksLeft(): number { return Math.max(0, this.guardUntil - this.ticks.now) }

  countTick(): void { this.#ownTicks?.count() }

  #load(hardState: HardState): void {
    if (hardState.term === 0 && hardState.vote === 0 && hardState.commit === 0) return
    assert(hardState.commit >= this.log.committed && hardState.commit <= this.log.lastIndex(),
      () => `stored commit ${hardState.commit} is not in [${this.log.committed}, ${this.log.lastIndex()}]`)
    this.log.committed = hardState.commit
    this.term = hardState.term
    this.vote = hardState.vote
  }

  /**
   * Sends with our id, and our term unless the message brings its own (votes) or has none (forwarded
   * requests).
   */
  send(fields: MessageFields): void {
    const { type } = fields
    let term = fields.term ?? 0
    const isVote = type === MessageType.Vote || type === MessageType.VoteResponse
      || type === MessageType.PreVote || type === MessageType.PreVoteResponse
    assert(isVote || term === 0, 'only votes bring their own term')
    if (!isVote && type !== MessageType.Propose && type !== MessageType.ReadIndex) term = this.term
    this.post(stamped(fields, fields.from || this.id, term))
  }

  /** Tells a leader, who may be this node, that our log agrees with its own up to `index`. */
  acknowledge(leader: NodeId, index: number): void {
    const answer = draft(MessageType.AppendResponse, this.id, leader, this.term)
    answer.index = asIndex(index)
    this.post(answer)
  }

  /** Sends a message as it is. */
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
    this.vote = this.id
    this.#become('candidate')
  }

  /** Neither term nor vote change. */
  becomePreCandidate(): void {
    assert(this.role !== 'leader', 'a leader does not become pre-candidate')
    this.tracker.resetVotes()
    this.lead = noNode
    this.#become('preCandidate')
  }

  /** Only startLeading does this: a leader begins with an entry of its own. */
  becomeLeader(): void {
    assert(this.role !== 'follower', 'a follower does not become leader')
    this.#reset(this.term)
    this.lead = this.id
    this.#become('leader')
    const own = this.tracker.get(this.id)
    assert(own !== undefined, 'a leader is a member')
    own.becomeReplicate()
    own.recentActive = true
    // There may be an unapplied change anywhere in the tail; waiting for all of it is cheaper than looking.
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
    this.electionSince = this.heartbeatSince = this.ticks.now
    const { electionTicks, random } = this.config
    this.randomizedElectionTicks = electionTicks + random.below(electionTicks)
    this.leadTransferee = noNode
    this.timeoutNowSent = false
    this.pendingConfIndex = 0
    this.uncommittedBytes = 0
    this.readOnly.reset()
    if (this.pendingReads.length > 0) this.pendingReads = []
    this.tracker.resetVotes()
    const last = this.log.lastIndex()
    for (const progress of this.tracker.members) progress.reset(progress.id === this.id ? last : 0, last + 1)
  }

  /** Makes a membership the active one. What follows for a leader is raft-confchange's. */
  use(membership: Membership): ConfState {
    const { tracker } = this
    tracker.use(membership.config, membership.members)
    this.readOnly.retain(id => tracker.get(id as NodeId) !== undefined)
    this.trace?.({ kind: 'configuration', configuration: describeTrackerConfig(membership.config) })
    this.isLearner = tracker.get(this.id)?.isLearner === true
    return tracker.confState()
  }

  /** Member, voter, and not in the middle of taking a snapshot. */
  promotable(): boolean {
    const own = this.tracker.get(this.id)
    return own !== undefined && !own.isLearner && !this.log.hasPendingSnapshot
  }
}
