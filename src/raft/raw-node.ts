import { assert } from '../common/assert.js'
import type { LogIndex, Term } from '../common/ids.js'
import type { RaftConfig } from './config.js'
import {
  encodeConfChange,
  encodeConfChangeV2,
  toConfChangeV2,
  type ConfChange,
  type ConfChangeV2,
} from './confchange/conf-change.js'
import { drain } from './drain.js'
import {
  draft,
  entriesBytes,
  entry,
  isLocalMessage,
  isLocalTarget,
  isResponse,
  message,
  noEntries,
  noNode,
} from './message.js'
import { asIndex, asTerm } from './numbers.js'
import { implausibility, isPlausibleSteady } from './outside.js'
import { jointCommittedIndex } from './quorum/joint.js'
import type { AckedIndexes } from './quorum/majority.js'
import { applyConfChange, confChangeRefusal, type ConfChangeRefusal } from './raft-confchange.js'
import { maybeSendAppend, maybeSendSnapshot, sendCommit, sendWithheld, withhold } from './raft-replication.js'
import { proposeData } from './raft-leader.js'
import { endPromise, promise, type PromiseRequest } from './raft-promise.js'
import { dueTick, step, tick } from './raft-step.js'
import { Raft, type ReadState, type StepResult } from './raft.js'
import {
  needsStorageAppend,
  storageAppend,
  storageAppendResponse,
  storageApply,
  storageApplyResponse,
  type StorageWrite,
} from './storage-messages.js'
import { statusOf, type Status } from './status.js'
import type { Progress } from './tracker/progress.js'
import {
  EntryType,
  MessageType,
  type ConfState,
  type Entry,
  type HardState,
  type Message,
  type NodeId,
  type RaftSnapshot,
  type Role,
} from './types.js'

export type { RaftConfig, ReadOnlyOption } from './config.js'
export type {
  ConfChange,
  ConfChangeSingle,
  ConfChangeTransition,
  ConfChangeType,
  ConfChangeV2,
} from './confchange/conf-change.js'
export type { ConfChangeRefusal } from './raft-confchange.js'
export type { ReadState, StepResult } from './raft.js'
export type { ProgressStatus, Status } from './status.js'
export type { RaftTrace } from './trace.js'

/**
 * The outcome of a proposal.
 * - `dropped`: not appended, because of a missing leader, a leader transfer, or the limit on uncommitted bytes.
 * - `refused`: a configuration change was rejected, and an empty entry was appended in its place.
 */
export type ProposeResult = 'ok' | 'dropped' | 'refused'

export interface SoftState {
  readonly lead: NodeId
  readonly role: Role
}

/**
 * The caller's work, in this order: make `entries`, `hardState` and `snapshot` durable, send `messages`, apply `snapshot` and
 * `committedEntries`, and call advance().
 *
 * With asyncStorageWrites, send `messages` at once. They include StorageAppend and StorageApply messages, which repeat the other fields and
 * carry the responses to deliver on completion. Messages of each of these two types must be processed in order.
 */
export interface Ready {
  /** Set if the leader or the role changed. It is not persisted. */
  readonly softState: SoftState | undefined
  /** Set if the HardState changed. */
  readonly hardState: HardState | undefined
  /** Reads that may be served once `index` is applied. */
  readonly readStates: readonly ReadState[]
  readonly entries: readonly Entry[]
  readonly snapshot: RaftSnapshot | undefined
  readonly committedEntries: readonly Entry[]
  readonly messages: readonly Message[]
  /** Whether the write needs an fsync. A change of only the commit index does not. */
  readonly mustSync: boolean
}

/** The work of a Ready with asynchronous writes, without its StorageAppend message. See RawNode.steadyReady. */
export interface SteadyReady {
  /** The messages to send at once. */
  readonly messages: readonly Message[]
  /** The entries to write and sync, in order with the writes of other Readys. */
  readonly entries: readonly Entry[]
  /** The responses to deliver when `entries` are durable; empty without entries. */
  readonly responses: readonly Message[]
  readonly isCommitNew: boolean
  /** The committed entries to apply and the responses to deliver afterwards, as in a StorageApply message. */
  readonly apply: Pick<Message, 'entries' | 'responses'> | undefined
}

const noReadStates: readonly ReadState[] = []
const noMessages: readonly Message[] = []

const takeMessages = (list: Message[]): readonly Message[] => (list.length > 0 ? drain(list) : noMessages)

/**
 * The public interface of this module: one node of one Raft group. It is not re-entrant, and it never blocks, reads a clock or
 * throws on bad input.
 */
export class RawNode {
  readonly #raft: Raft
  readonly #asyncWrites: boolean
  #previousLead: NodeId
  #previousRole: Role
  readonly #previousHard: { -readonly [Field in keyof HardState]: HardState[Field] }
  /** With synchronous storage, the messages that advance() steps. */
  #stepsOnAdvance: Message[] = []

  constructor(config: RaftConfig) {
    this.#raft = new Raft(config)
    this.#asyncWrites = config.asyncStorageWrites
    this.#previousLead = this.#raft.lead
    this.#previousRole = this.#raft.role
    this.#previousHard = this.#hardState()
  }

  get id(): NodeId {
    return this.#raft.id
  }
  get role(): Role {
    return this.#raft.role
  }
  get term(): Term {
    return asTerm(this.#raft.term)
  }
  get vote(): NodeId {
    return this.#raft.vote
  }
  get lead(): NodeId {
    return this.#raft.lead
  }
  get committed(): LogIndex {
    return asIndex(this.#raft.log.committed)
  }
  get applied(): LogIndex {
    return asIndex(this.#raft.log.applied)
  }
  get firstIndex(): LogIndex {
    return asIndex(this.#raft.log.firstIndex())
  }
  get lastIndex(): LogIndex {
    return asIndex(this.#raft.log.lastIndex())
  }
  get leadTransferee(): NodeId {
    return this.#raft.leadTransferee
  }
  /**
   * Whether this leader sent TimeoutNow in this term. The target may campaign much later and bypass the vote guard, so no lease
   * is safe for the rest of the term. With leaseTicks, the leader starts a new term after a failed transfer.
   */
  get timeoutNowSent(): boolean {
    return this.#raft.timeoutNowSent
  }
  get electionElapsed(): number {
    return this.#raft.electionElapsed
  }
  /** Configuration changes are rejected until this index is applied. */
  get pendingConfIndex(): LogIndex {
    return asIndex(this.#raft.pendingConfIndex)
  }
  get uncommittedBytes(): number {
    return this.#raft.uncommittedBytes
  }
  /**
   * Ticks for which this node neither votes nor campaigns; always 0 without leaseTicks or guardVotesAtStart.
   */
  get guardTicksLeft(): number {
    return this.#raft.guardTicksLeft
  }
  /** Whether this node has voted, and waits for slow disks to complete the election. A campaign would disrupt that. */
  get awaitsVotes(): boolean {
    return this.#raft.awaitsVotes
  }
  /** Whether a message from a leader arrived since the previous tick. Valid only right after a tick, and with leaseTicks. */
  get hasRecentLeaderContact(): boolean {
    return this.#raft.lead !== noNode && this.#raft.ticks.now - this.#raft.leaderContactAt <= 1
  }
  /** On a leader: the longest lease that all vote guards reported in this term protect; Infinity if there are none. */
  get shortestGuardMs(): number {
    return this.#raft.timing?.shortestGuardMs ?? Infinity
  }
  /** The index of an accepted snapshot that is not durable yet, or 0. */
  get pendingSnapshotIndex(): LogIndex {
    return asIndex(this.#raft.log.unstable.snapshot?.meta.index ?? 0)
  }
  /** Backpressure from the applier: while held, no committed entries are handed out. */
  holdApply(isHeld: boolean): void {
    this.#raft.log.isApplyHeld = isHeld
  }
  get promotable(): boolean {
    return this.#raft.promotable()
  }
  get confState(): ConfState {
    return this.#raft.tracker.confState()
  }

  /** The term of the entry at `index`, or undefined if it is outside the log. */
  termAt(index: LogIndex): Term | undefined {
    const term = this.#raft.log.term(index)
    return typeof term === 'number' ? asTerm(term) : undefined
  }

  tick(): void {
    tick(this.#raft)
  }
  /** With a shared tick counter: the first tick at which tick() has work to do. Any other call may change it. */
  get dueTick(): number {
    return dueTick(this.#raft)
  }

  /** On a leader that has skipped ticks: restarts its quorum check, and sends heartbeats at the next tick. */
  resume(): void {
    this.restartTimers()
    this.#raft.heartbeatSince -= this.#raft.heartbeatTicks
  }

  /** Like `resume`, but the next heartbeats follow only after a whole interval. */
  restartTimers(): void {
    this.#raft.electionSince = this.#raft.ticks.now
    this.#raft.heartbeatSince = this.#raft.clockTick
  }

  /** The term whose leader has this node's promise, or 0. */
  get promisedTerm(): Term {
    return asTerm(this.#raft.promisedTerm)
  }
  /** Keeps the vote guard on until `endPromise`, or until a later term has a leader. @returns false if the request is refused */
  promise(request: PromiseRequest): boolean {
    return promise(this.#raft, request)
  }
  endPromise(contactTick: number): void {
    endPromise(this.#raft, contactTick)
  }

  /** The highest horizon of another leader's lease, or 0 if PD has passed it (horizon.ts). */
  get horizonMs(): number {
    return this.#raft.horizon.ms
  }
  /** For a horizon that this node has accepted outside of Raft's messages. */
  raiseHorizon(ms: number): void {
    this.#raft.horizon.raise(ms)
  }

  /** The highest value that a quorum of the voters has reached. */
  quorumValue(values: AckedIndexes): number {
    return jointCommittedIndex(this.#raft.tracker.config, values)
  }

  /** Starts an election now, unless this node leads, is not promotable, has an unapplied configuration change or is in its vote guard. */
  campaign(): void {
    step(this.#raft, message({ type: MessageType.Hup }))
  }

  /** @param data kept, not copied */
  propose(data: Uint8Array): ProposeResult {
    return this.#raft.role === 'leader' ? proposeData(this.#raft, data) : this.#propose(EntryType.Normal, data)
  }

  proposeConfChange(change: ConfChange | ConfChangeV2): ProposeResult {
    return 'changes' in change
      ? this.#propose(EntryType.ConfChangeV2, encodeConfChangeV2(change))
      : this.#propose(EntryType.ConfChange, encodeConfChange(change))
  }

  #propose(type: EntryType, data: Uint8Array): ProposeResult {
    const proposal = draft(MessageType.Propose, this.#raft.id, noNode, 0)
    proposal.entries = [entry({ term: 0, index: 0 }, type, data)]
    const result = step(this.#raft, proposal)
    return result === 'notFound' || result === 'localMessage' ? 'dropped' : result
  }

  /** The reason why a leader would reject this change now, or undefined if it would accept it. */
  confChangeRefusal(change: ConfChange | ConfChangeV2): ConfChangeRefusal | undefined {
    return confChangeRefusal(this.#raft, toConfChangeV2(change))
  }

  /** Must be called for each applied ConfChange entry, unless the application cancels the change. */
  applyConfChange(change: ConfChange | ConfChangeV2): ConfState {
    return applyConfChange(this.#raft, toConfChangeV2(change))
  }

  /**
   * Validates and steps an untrusted message from another process.
   * @returns the reason if no correct node could have sent the message, which is then not stepped
   */
  receive(received: Message): string | undefined {
    const defect = implausibility(this.#raft, received)
    if (defect === undefined) this.step(received)
    return defect
  }

  /**
   * Like `receive`, for an append or acknowledgement whose form the caller has checked (see `isPlausibleSteady`).
   * @returns false, without stepping it, if it needs the checks of `receive`
   */
  receiveSteady(received: Message): boolean {
    if (!isPlausibleSteady(this.#raft, received)) return false
    step(this.#raft, received)
    return true
  }

  /** Steps a message from local storage or from a trusted node, without validating its contents. */
  step(received: Message): StepResult {
    if (!isLocalTarget(received.from)) {
      if (isLocalMessage(received.type)) return 'localMessage'
      if (isResponse(received.type) && this.#raft.tracker.get(received.from) === undefined) return 'notFound'
    }
    return step(this.#raft, received)
  }

  /**
   * Requests a read index, which arrives as a ReadState with this context. `dropped`: no leader is known, or too many reads wait.
   * @param horizonMs  the voters that confirm the request know this horizon
   */
  readIndex(context: Uint8Array, horizonMs = 0): StepResult {
    this.#raft.offeredHorizonMs = Math.max(this.#raft.offeredHorizonMs, horizonMs)
    return step(this.#raft, message({ type: MessageType.ReadIndex, context }))
  }

  /** Starts a leader transfer, which ends when the target leads or after electionTicks. Proposals are dropped meanwhile. */
  transferLeader(to: NodeId): StepResult {
    return step(this.#raft, message({ type: MessageType.TransferLeader, from: to }))
  }

  /** Makes a leader a follower in the same term. It needs no other node: they elect a leader once its heartbeats have stopped. */
  stepDown(): void {
    if (this.#raft.role === 'leader') this.#raft.becomeFollower(this.#raft.term, noNode)
  }

  /** Makes a follower forget its leader without changing its term. */
  forgetLeader(): void {
    step(this.#raft, message({ type: MessageType.ForgetLeader }))
  }

  /** Reports that messages to `id` may have been lost. */
  reportUnreachable(id: NodeId): void {
    step(this.#raft, message({ type: MessageType.Unreachable, from: id }))
  }

  /** On a leader: steps down now, unless a quorum has responded since the last check. */
  checkQuorum(): void {
    step(this.#raft, message({ type: MessageType.CheckQuorum }))
  }

  /** On a leader that sends no heartbeats: reports whether a member counts as having responded since the last quorum check. */
  reportActive(id: NodeId, isActive: boolean): void {
    const progress = this.#raft.tracker.get(id)
    if (progress !== undefined) progress.recentActive = isActive
  }

  /** On a leader: while a member is stalled, its heartbeat responses cause no repeated append. To Raft that is a lost message. */
  reportStalled(id: NodeId, isStalled: boolean): void {
    const progress = this.#raft.tracker.get(id)
    if (progress !== undefined) progress.isStalled = isStalled
  }

  /** On the leader: sends a follower a snapshot although the log could serve it. @returns false if one is in flight or none is available */
  sendSnapshot(id: NodeId): boolean {
    const raft = this.#raft
    const to = raft.role === 'leader' && id !== raft.id ? raft.tracker.get(id) : undefined
    return to !== undefined && to.state !== 'snapshot' && maybeSendSnapshot(raft, to)
  }

  /** Reports whether the snapshot sent to `id` arrived. */
  reportSnapshot(id: NodeId, ok: boolean): void {
    step(this.#raft, message({ type: MessageType.SnapshotStatus, from: id, reject: !ok }))
  }

  /** Overrides the election timeout until the role or term changes. For tests, and to make this node campaign sooner. */
  setRandomizedElectionTicks(ticks: number): void {
    this.#raft.randomizedElectionTicks = ticks
  }

  /**
   * Sets the heartbeat interval of an idle leader. Keep it below electionTicks, and below leaseTicks to keep the vote guards active.
   * @param countsReadRounds  the heartbeats of a ReadIndex round restart the interval
   */
  setHeartbeatTicks(ticks: number, countsReadRounds = false): void {
    this.#raft.heartbeatTicks = ticks
    this.#raft.countsReadRounds = countsReadRounds
  }

  /**
   * While set, followers learn of a commit with the next append or heartbeat, not from a separate message (skip_bcast_commit in
   * raft-rs). Useful when more entries are expected soon. Turning it off also sends withheld appends.
   */
  deferCommits(isDeferred: boolean): void {
    this.#raft.defersCommits = isDeferred
    if (!isDeferred) sendWithheld(this.#raft)
  }

  /** Sends a deferred commit index now. */
  sendCommit(): void {
    sendCommit(this.#raft)
  }

  get defersCommits(): boolean {
    return this.#raft.defersCommits
  }

  /**
   * The leader sends no appends to these followers until `sendWithheld`, a leader transfer or a report of an unreachable node. To Raft
   * that is a delayed message. The other voters must be a quorum, or nothing commits meanwhile.
   */
  withhold(ids: readonly NodeId[]): void {
    withhold(this.#raft, ids)
  }
  sendWithheld(): void {
    sendWithheld(this.#raft)
  }

  /** On a leader: sends a follower the appends that it still needs, after `CatchUpPace` has refused one. */
  resumeAppends(id: NodeId): void {
    const to = this.#raft.role === 'leader' ? this.#raft.tracker.get(id) : undefined
    if (to === undefined) return
    to.awaitsPace = false
    while (maybeSendAppend(this.#raft, to, false)) continue
  }

  /** On a leader: see `Progress.isReplicating`. */
  isReplicating(id: NodeId): boolean {
    return this.#raft.tracker.get(id)?.isReplicating === true
  }

  /** On a leader: how far replication to this member has come. Undefined if it is no member. */
  progressOf(id: NodeId): Readonly<Pick<Progress, 'state' | 'match' | 'next' | 'awaitsPace'>> | undefined {
    return this.#raft.tracker.get(id)
  }

  /** On a leader: the last index that this member has acknowledged. */
  matchOf(id: NodeId): number {
    return this.#raft.tracker.get(id)?.match ?? 0
  }

  /** On a leader: whether this member has acknowledged the whole log, and awaits no snapshot. */
  isCaughtUp(id: NodeId): boolean {
    const progress = this.#raft.tracker.get(id)
    return progress?.match === this.#raft.log.lastIndex() && progress.state !== 'snapshot'
  }

  /** On a leader: what this member needs in order to catch up; undefined if it has the whole log, or a snapshot is on its way. */
  needOf(id: NodeId): 'entries' | 'snapshot' | undefined {
    const { tracker, log } = this.#raft
    const progress = tracker.get(id)
    if (progress === undefined || progress.state === 'snapshot' || progress.match === log.lastIndex()) return undefined
    return progress.next < log.firstIndex() ? 'snapshot' : 'entries'
  }

  /** Entries up to this index are applied and, on a leader, replicated to all followers. Raft will not read them again in this role. */
  get unneededIndex(): LogIndex {
    const { role, log, tracker } = this.#raft
    let index = log.applied
    if (role === 'leader') for (const { match } of tracker.members) if (match < index) index = match
    return asIndex(index)
  }

  status(): Status {
    return statusOf(this.#raft)
  }

  /** Whether ready() has work to return. Allocates nothing. */
  hasReady(): boolean {
    const raft = this.#raft
    return (
      raft.messages.length > 0 ||
      raft.messagesAfterAppend.length > 0 ||
      raft.log.unstable.hasNext ||
      raft.log.hasNextCommitted(!this.#asyncWrites) ||
      raft.role !== this.#previousRole ||
      raft.lead !== this.#previousLead ||
      this.#hardStateChanged() ||
      raft.log.unstable.nextSnapshot() !== undefined ||
      raft.readStates.length > 0
    )
  }

  #hardState(): HardState {
    const raft = this.#raft
    return { term: asTerm(raft.term), vote: raft.vote, commit: asIndex(raft.log.committed) }
  }

  #hardStateChanged(): boolean {
    const previous = this.#previousHard
    return (
      this.#raft.term !== previous.term ||
      this.#raft.vote !== previous.vote ||
      this.#raft.log.committed !== previous.commit
    )
  }

  /** Returns all pending work. With synchronous storage, advance() must be called before the next ready(). */
  ready(): Ready {
    const raft = this.#raft
    assert(this.#stepsOnAdvance.length === 0, 'ready() twice without advance()')
    const entries = raft.log.unstable.hasNext ? raft.log.unstable.nextEntries() : noEntries
    const snapshot = raft.log.unstable.nextSnapshot()
    const committedEntries = raft.log.nextCommitted(!this.#asyncWrites)
    const hardState = this.#hardStateChanged() ? this.#hardState() : undefined
    const softChanged = raft.role !== this.#previousRole || raft.lead !== this.#previousLead
    const mustSync =
      entries.length > 0 || raft.term !== this.#previousHard.term || raft.vote !== this.#previousHard.vote
    const write = { entries, snapshot, hardState }
    const ready: Ready = {
      softState: softChanged ? { lead: raft.lead, role: raft.role } : undefined,
      hardState,
      readStates: raft.readStates.length > 0 ? drain(raft.readStates) : noReadStates,
      entries,
      snapshot,
      committedEntries,
      messages: this.#asyncWrites ? this.#messagesWithStorageWork(write, committedEntries) : this.#messagesForOthers(),
      mustSync,
    }
    if (!this.#asyncWrites) this.#planAdvance(write, committedEntries)
    this.#accept(ready)
    return ready
  }

  /**
   * A cheaper ready() for asynchronous writes, when only entries and the commit index have changed.
   * @returns undefined, without any effect, if ready() is needed
   */
  // Hot path: measure changes with bench put --regions 100.
  steadyReady(): SteadyReady | undefined {
    const raft = this.#raft
    const { log, messages, messagesAfterAppend } = raft
    const { unstable } = log
    const previous = this.#previousHard
    const isSame =
      raft.term === previous.term &&
      raft.vote === previous.vote &&
      raft.role === this.#previousRole &&
      raft.lead === this.#previousLead
    if (!isSame || !this.#asyncWrites || unstable.snapshot !== undefined || raft.readStates.length > 0) return undefined
    let entries = noEntries
    let responses = noMessages
    if (unstable.hasNext) {
      entries = unstable.nextEntries()
      unstable.acceptInProgress()
      messagesAfterAppend.push(storageAppendResponse(raft, undefined)!)
      responses = drain(messagesAfterAppend)
    } else if (messagesAfterAppend.length > 0) return undefined
    const isCommitNew = log.committed !== previous.commit
    previous.commit = asIndex(log.committed)
    return {
      messages: takeMessages(messages),
      entries,
      responses,
      isCommitNew,
      apply: this.#takeCommitted(),
    }
  }

  #takeCommitted(): SteadyReady['apply'] {
    const { log } = this.#raft
    const entries = log.nextCommitted(false)
    if (entries.length === 0) return undefined
    log.acceptApplying(entries[entries.length - 1]!.index, entriesBytes(entries), false)
    return { entries, responses: [storageApplyResponse(this.#raft, entries)] }
  }

  #messagesWithStorageWork(write: StorageWrite, committedEntries: readonly Entry[]): readonly Message[] {
    const { messages } = this.#raft
    if (needsStorageAppend(this.#raft, write)) messages.push(storageAppend(this.#raft, write))
    if (committedEntries.length > 0) messages.push(storageApply(this.#raft, committedEntries))
    return takeMessages(messages)
  }

  #messagesForOthers(): readonly Message[] {
    const { messages, messagesAfterAppend, id } = this.#raft
    for (const after of messagesAfterAppend) if (after.to !== id) messages.push(after)
    return takeMessages(messages)
  }

  #planAdvance(write: StorageWrite, committedEntries: readonly Entry[]): void {
    const raft = this.#raft
    const steps = this.#stepsOnAdvance
    for (const after of raft.messagesAfterAppend) if (after.to === raft.id) steps.push(after)
    const response = storageAppendResponse(raft, write.snapshot)
    if (response !== undefined) steps.push(response)
    if (committedEntries.length > 0) steps.push(storageApplyResponse(raft, committedEntries))
  }

  #accept(ready: Ready): void {
    const raft = this.#raft
    this.#previousLead = raft.lead
    this.#previousRole = raft.role
    if (ready.hardState !== undefined) Object.assign(this.#previousHard, ready.hardState)
    // With synchronous storage, the Ready and the steps of advance() have these messages by now.
    if (raft.messagesAfterAppend.length > 0) raft.messagesAfterAppend.length = 0
    raft.log.unstable.acceptInProgress()
    const { committedEntries } = ready
    if (committedEntries.length > 0) {
      const last = committedEntries[committedEntries.length - 1]!.index
      raft.log.acceptApplying(last, entriesBytes(committedEntries), !this.#asyncWrites)
    }
  }

  /** With synchronous storage, reports that all work of the last Ready is done. */
  advance(): void {
    assert(!this.#asyncWrites, 'advance() has no place with asyncStorageWrites')
    const steps = this.#stepsOnAdvance
    this.#stepsOnAdvance = []
    for (const done of steps) step(this.#raft, done)
  }
}
