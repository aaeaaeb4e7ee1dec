import { assert } from '../../common/assert.js'
import { emptyBytes } from '../../common/encoding/bytes.js'
import type { Env } from '../../common/env.js'
import type { RegionError, ServerError } from '../../common/errors.js'
import { logIndex, term, type LogIndex, type PeerId, type RegionId, type StoreId, type Term } from '../../common/ids.js'
import { votes, type PeerRef, type Region } from '../../common/cluster/region.js'
import type { RaftLog } from '../../engine/api.js'
import type { CatchUpPace } from '../../raft/config.js'
import { Driver, type Locality } from '../../raft/driver.js'
import type { HorizonSource } from '../../raft/horizon.js'
import type { RawNode } from '../../raft/raw-node.js'
import {
  MessageType,
  type Entry,
  type HardState,
  type Message,
  type NodeId,
  type RaftSnapshot,
} from '../../raft/types.js'
import type { RaftEnvelope } from '../../wire/messages.js'
import type { StoreConfig, TtlClock } from '../api.js'
import type { ApplyWork, ReplicaState } from './apply/applier.js'
import { ApplyDeferral } from './apply/apply-deferral.js'
import { AwaitingReads } from './awaiting-reads.js'
import { storeLimits } from '../config.js'
import { endsEpoch } from './apply/entry.js'
import { confStateOf, endsVoteOf, membersEntry, votersKept, type MemberChange } from './apply/members.js'
import type { FollowerChoice } from './follower-choice.js'
import { damagedRowsIn, withDamagedRows } from './heartbeat-signals.js'
import { LeaderPace, type PaceContext } from './leader-pace.js'
import { LogProgress } from './log-progress.js'
import { rememberNonMember } from './non-members.js'
import { PeerStatus } from './peer-status.js'
import { PeerStorage } from './peer-storage.js'
import { encodeData, PendingProposals, takeEntry, type EntryLimits, type AdminDone } from './propose/proposals.js'
import type { RegionLoad } from './region-load.js'
import { Removals } from './removals.js'
import type { DestroyedPeer } from './apply/state-records.js'
import type { QueuedWrite, WriteLedger } from './propose/write-ledger.js'
import { failWrites, withoutStale } from './propose/stale-writes.js'
import type { ProposalTracker } from './propose/proposal-tracker.js'

const noPeers: readonly DestroyedPeer[] = []
const noMembers: readonly PeerId[] = []
const noRefs: ReadonlyMap<PeerId, PeerRef> = new Map()
const noIds: ReadonlySet<PeerId> = new Set()

export interface PeerStart {
  readonly regionId: RegionId
  readonly self: PeerRef
  /** undefined for an uninitialized peer, which gets its region from a Raft snapshot. */
  readonly state: ReplicaState | undefined
  readonly hardState: HardState
  /** For an uninitialized peer: the `confVer` in the message that created it. */
  readonly invitedAt?: number
  /** Start with the vote guard on, because a lease may have been granted before a restart. */
  readonly guardVotes: boolean
}

export interface PeerContext extends PaceContext {
  readonly env: Env
  readonly log: RaftLog
  readonly ledger: WriteLedger
  /** Delays proposals while compaction is behind; see CompactionBacklog. */
  readonly backlog: { delays(peer: Peer): boolean; isWaiting(peer: Peer): boolean; onProposed(bytes: number): void }
  readonly config: StoreConfig
  readonly entryLimits: EntryLimits
  readonly ttlClock: TtlClock
  readonly leaderChoice: { roundTripTicks(peer: Peer): number; yields(peer: Peer): boolean }
  readonly horizons: HorizonSource
  readonly catchUpOf: (peer: Peer) => CatchUpPace
  /** Called when enough was written to the region that its size should be checked. */
  readonly onGrown: (peer: Peer) => void
  readonly makeSnapshot: (peer: Peer, requestIndex: LogIndex, to: NodeId) => RaftSnapshot | 'temporarilyUnavailable'
}

/**
 * One replica: its Raft node, and the requests that wait for it. It does no I/O; the store's Turn does that for it.
 * peer-status.ts lists its states.
 */
export class Peer extends PeerStatus implements Locality {
  readonly regionId: RegionId
  readonly peerId: PeerId
  readonly driver: Driver
  readonly node: RawNode
  readonly pending: PendingProposals
  readonly deferral: ApplyDeferral
  readonly awaiting = new AwaitingReads()
  readonly logProgress: LogProgress
  readonly removals: Removals
  /** Committed entries that raft handed out and the applier has not got yet. */
  readonly applying: ApplyWork[] = []
  /** The writes that are not proposed yet. */
  readonly queue: QueuedWrite[] = []
  /** Raft's log writes that wait, in order, while a Raft snapshot is being installed. */
  readonly held: { readonly request: Message; readonly mustSync: boolean }[] = []

  // These fields are the state that other components keep for each peer. They are stored here, and not in maps of those
  // components, to save a lookup for every request or tick. Peer never writes them: each has one writer, which its comment names.
  /** Turn: the peer is queued for the next turn. */
  isDirty = false
  /** Timetable: the tick for which the peer is scheduled. */
  plannedTick = 0
  /** GroupCommit: the queued writes wait for others to share their log sync. */
  awaitsGroup = false
  /** LoadSplits: the region's request load; undefined if it had no recent requests. */
  load: RegionLoad | undefined
  /** PeerView: the state of read/cache-misses.ts. */
  cacheMisses = 0
  /** LazyFollowers: which followers get new entries at once. */
  followers: FollowerChoice | undefined
  /** CatchUp: the members that have been catching up for a second or more. */
  pacedMembers = noMembers
  /** proposal-tracker.ts: set while the expiry sweeper reads rows to delete, and must know of concurrent writes. */
  proposalTracker: ProposalTracker | undefined
  /** proposal-tracker.ts: the index of the last transactional write or ingest that was proposed here. */
  lastTxnIndex = 0
  /** SupportGiven: the store whose leader has this peer's promise, while `isPromised`. */
  promisedStore: StoreId | undefined

  #state: ReplicaState | undefined
  /** The term in which this leader saw an entry of its own become visible. */
  #knownTerm: Term | undefined
  /** The latest term that was reported to the observers. */
  #notifiedTerm: Term
  #hasPendingReplicas = false
  #isPreparingTransfer = false
  #isProbingVoters = false
  #hasUnknownOperator = false
  #shapeIndex = logIndex(0)
  #grownIndex = logIndex(0)
  #absorbed: readonly DestroyedPeer[] = noPeers
  #leaderContactTick: number
  #membershipCheckTick = 0
  #lastReadMs = -Infinity
  #lastPollMs = -Infinity
  /** Bytes proposed here since the last size check. */
  #writtenBytes = 0
  #damagedMembers: Set<PeerId> | undefined
  readonly #lastContactMs = new Map<PeerId, number>()
  #nonMembers: Map<PeerId, PeerRef> | undefined
  /** The index of the last committed entry that may change the epoch. */
  #epochEnds = logIndex(0)
  readonly #pace: LeaderPace
  readonly #invitedAt: number
  readonly #context: PeerContext
  readonly #createdAs: PeerRef

  constructor(context: PeerContext, start: PeerStart) {
    super()
    const { config, env } = context
    this.#context = context
    this.pending = new PendingProposals(context.ledger)
    this.regionId = start.regionId
    this.peerId = start.self.peerId
    this.#createdAs = start.self
    this.#state = start.state
    this.#invitedAt = start.invitedAt ?? 0
    this.logProgress = new LogProgress(start.hardState.commit)
    this.#notifiedTerm = start.hardState.term
    this.removals = new Removals(context.log)
    this.#leaderContactTick = context.ticks.now
    const confState = confStateOf(start.state?.region)
    const storage = new PeerStorage(
      start.regionId,
      context.log,
      { hardState: start.hardState, confState },
      (requestIndex, to) => context.makeSnapshot(this, requestIndex, to),
    )
    this.driver = new Driver(env.clock, {
      id: start.self.peerId,
      storage,
      applied: start.state?.appliedIndex ?? logIndex(0),
      maxSizePerMessage: config.raftMessageBytesMax,
      maxCommittedSizePerReady: context.entryLimits.applyingBytesMax,
      maxUncommittedEntriesSize: config.uncommittedBytesMax,
      maxInflightMessages: config.raftInflightMessagesMax,
      maxInflightBytes: Math.max(config.raftMessageBytesMax, storeLimits.inflightBytesMax),
      random: env.random,
      ticks: context.ticks,
      forwardProposals: false,
      voteGuard: context.voteGuard,
      horizons: context.horizons,
      guardVotesAtStart: start.guardVotes,
      locality: this,
      catchUp: context.catchUpOf(this),
    })
    this.node = this.driver.node
    this.#pace = new LeaderPace(this.driver, context)
    this.deferral = new ApplyDeferral(this.node)
  }

  /** undefined while the peer is uninitialized. */
  get state(): ReplicaState | undefined {
    return this.#state
  }
  get region(): Region | undefined {
    return this.#state?.region
  }
  /** This peer with its current role: a learner may have been promoted since it was created. */
  get self(): PeerRef {
    return this.#member(this.peerId) ?? this.#createdAs
  }
  /** A conf version at which this peer was a member. Only a newer membership can prove that it was removed. */
  get confVerKnown(): number {
    if (this.region === undefined) return this.#invitedAt
    return this.region.epoch.confVer - (this.region.peers.some(one => one.peerId === this.peerId) ? 0 : 1)
  }
  get isLeader(): boolean {
    return this.node.role === 'leader'
  }
  /** Whether this peer leads and is not removed. Use it after a wait: the Raft node of a removed peer keeps its last role. */
  get isLiveLeader(): boolean {
    return this.isLeader && !this.isRemoved
  }
  /** Whether a leader transfer or the preparation of a merge is blocking proposals. */
  get isHandingOver(): boolean {
    return this.isLeader && (this.node.leadTransferee !== 0 || this.isFreezing)
  }
  /** Whether the region is frozen for a merge. It serves no reads or writes, because the target may already own its rows. */
  get isMerging(): boolean {
    return this.#state?.merge.merging !== undefined
  }
  /** Whether an entry that changes the region's range or members is proposed but not applied. */
  get isChanging(): boolean {
    return Math.max(this.#shapeIndex, this.node.pendingConfIndex) > (this.#state?.appliedIndex ?? 0)
  }
  get isSoleVoter(): boolean {
    const voters = this.region?.peers.filter(votes)
    return voters?.length === 1 && voters[0]?.peerId === this.peerId
  }
  get hasWork(): boolean {
    if (!this.runsRaft) return false
    return (
      (this.queue.length > 0 && !this.awaitsGroup && !this.isHandingOver && !this.#context.backlog.isWaiting(this)) ||
      this.driver.rounds.hasQueued ||
      this.node.hasReady() ||
      (this.held.length > 0 && !this.isInstalling)
    )
  }
  get hardState(): HardState {
    return { term: this.node.term, vote: this.node.vote, commit: this.node.committed }
  }

  /** The index of the last committed entry that Raft has handed out for applying. */
  get handedOutIndex(): LogIndex {
    let last = this.#state?.appliedIndex ?? logIndex(0)
    for (const { entries } of this.applying) last = entries[entries.length - 1]?.index ?? last
    return last
  }

  peerRef(id: PeerId): PeerRef | undefined {
    return this.#member(id) ?? this.#nonMembers?.get(id)
  }

  #member(id: PeerId): PeerRef | undefined {
    if (this.#state === undefined) return undefined
    const { peers } = this.#state.region
    for (let at = 0; at < peers.length; at++) if (peers[at]!.peerId === id) return peers[at]
    return undefined
  }

  get leaderRef(): PeerRef | undefined {
    return this.node.lead === 0 ? undefined : this.peerRef(this.node.lead)
  }

  notLeader(): RegionError {
    const leader = this.isLeader ? undefined : this.leaderRef
    return { kind: 'NotLeader', regionId: this.regionId, leader }
  }

  envelope(message: Message, to: PeerRef, isSteady = false): RaftEnvelope {
    const region = this.region
    return {
      regionId: this.regionId,
      epoch: region?.epoch ?? { confVer: 0, version: 0 },
      from: this.self,
      to,
      message,
      startKey: region?.startKey ?? emptyBytes,
      endKey: region?.endKey ?? emptyBytes,
      isTombstone: false,
      isSteady,
    }
  }

  // --- leadership ---------------------------------------------------------------------------------------------------

  /** Whether this peer leads and an entry of its own term is visible. From then on its view of the region is current. */
  get isEstablishedLeader(): boolean {
    return this.isLeader && this.#knownTerm === this.node.term
  }

  /** Call it when entries have become visible. @returns whether they have established this leader */
  establishLeader(): boolean {
    const { term } = this.node
    if (!this.isLeader || this.#state?.visibleTerm !== term || this.#knownTerm === term) return false
    this.#knownTerm = term
    return true
  }

  /** @returns whether the observers have yet to learn of this term. It then counts as reported. */
  takeNewTerm(term: Term): boolean {
    if (term <= this.#notifiedTerm) return false
    this.#notifiedTerm = term
    return true
  }

  /** Starts a new leader's timers, as if all members had just sent a message and a client had just read. */
  onElected(nowMs: number): void {
    for (const one of this.region?.peers ?? []) this.noteAlive(one.peerId, nowMs)
    this.noteRead(nowMs)
  }

  /** A leader transfer will start as soon as the target's log is warm and the observers are ready (HandOver). */
  get isPreparingTransfer(): boolean {
    return this.#isPreparingTransfer
  }
  beginTransferPreparation(): void {
    assert(!this.#isPreparingTransfer, 'a leader prepares one transfer at a time')
    this.#isPreparingTransfer = true
  }
  endTransferPreparation(): void {
    this.#isPreparingTransfer = false
  }

  /** A change of voters is waiting for the voters to prove that they are alive (Operators). */
  get isProbingVoters(): boolean {
    return this.#isProbingVoters
  }
  beginVoterProbe(): void {
    assert(!this.#isProbingVoters, 'a leader probes its voters for one operator at a time')
    this.#isProbingVoters = true
  }
  endVoterProbe(): void {
    this.#isProbingVoters = false
  }

  /** The last heartbeat reported pending replicas, so PD is waiting to learn that they have caught up. */
  get hasPendingReplicas(): boolean {
    return this.#hasPendingReplicas
  }
  /** PD sent an operator that this version does not support. The next heartbeat reports that. */
  get hasUnknownOperator(): boolean {
    return this.#hasUnknownOperator
  }
  onUnknownOperator(): void {
    this.#hasUnknownOperator = true
  }
  /** Call it when a full region heartbeat is built for PD. */
  onReportedToPd(hasPendingReplicas: boolean): void {
    this.#hasPendingReplicas = hasPendingReplicas
    this.#hasUnknownOperator = false
  }

  // --- leases between stores ----------------------------------------------------------------------------------------

  #hasStoreLease(readMs?: number): boolean {
    return this.promises !== undefined && this.driver.now() < this.promises.untilMs(readMs)
  }

  get isPromised(): boolean {
    return this.node.promisedTerm !== 0
  }
  /** Whether this follower has something to report to a leader that may be quiet: damaged rows, or a later term. */
  get needsHeartbeats(): boolean {
    return this.isPromised && (this.isDamaged || this.node.term !== this.node.promisedTerm)
  }
  /** Continues as if the leader's last heartbeat had arrived at this tick. Call `Timetable.plan` afterwards. */
  endPromise(contactTick: number): void {
    this.node.endPromise(contactTick)
    this.#leaderContactTick = Math.max(this.#leaderContactTick, contactTick)
  }
  /** Whether promises have stopped Raft's timers. */
  get isDormant(): boolean {
    return this.isPromised || this.promises?.isQuiet === true
  }

  // --- snapshots ----------------------------------------------------------------------------------------------------

  /** The peers of merged regions whose rows the incoming Raft snapshot replaces, along with this peer's. */
  get absorbed(): readonly DestroyedPeer[] {
    return this.#absorbed
  }
  absorb(peers: readonly DestroyedPeer[]): void {
    this.#absorbed = [...this.#absorbed, ...peers]
  }
  takeAbsorbed(): readonly DestroyedPeer[] {
    const absorbed = this.#absorbed
    this.#absorbed = noPeers
    return absorbed
  }

  /** Ends the installation of a Raft snapshot, whose state replaces this peer's. */
  onInstalled(state: ReplicaState): void {
    this.endInstall()
    this.#state = state
  }

  // --- time ---------------------------------------------------------------------------------------------------------

  roundTripTicks(): number {
    return this.#context.leaderChoice.roundTripTicks(this)
  }
  yields(): boolean {
    return this.#context.leaderChoice.yields(this)
  }

  /** The next tick that this peer needs (timetable.ts): 0 if it needs every tick, Infinity if it needs none. */
  get dueTick(): number {
    if (!this.runsRaft) return Infinity
    if (this.promises !== undefined) return this.promises.needsTick ? 0 : Infinity
    if (this.#isBusy || this.needsHeartbeats) return 0
    if (this.isPromised) return Infinity
    return this.isLeader ? this.driver.dueTick : Math.min(this.driver.dueTick, this.#staleTick)
  }

  /** The tick of the last message from a leader, or of the last membership check with PD. */
  get leaderContactTick(): number {
    return Math.max(this.#context.ticks.now - this.leaderlessTicks, this.#membershipCheckTick)
  }
  /** The ticks since the last message from a leader. */
  get leaderlessTicks(): number {
    return this.isPromised ? 0 : this.#context.ticks.now - this.#leaderContactTick
  }
  restartStaleTimer(): void {
    this.#membershipCheckTick = this.#context.ticks.now
  }

  /** @returns whether the periodic check of the waiting requests is due. It then counts as done. */
  takePoll(nowMs: number): boolean {
    if (nowMs - this.#lastPollMs < storeLimits.pollMs) return false
    this.#lastPollMs = nowMs
    return true
  }

  get #staleTick(): number {
    return this.leaderContactTick + Math.ceil(this.#context.config.peerStaleMs / this.#context.voteGuard.timing.tickMs)
  }
  /** Whether the peer has had no leader for so long that it may have been removed without noticing. */
  get isStale(): boolean {
    return !this.isLeader && this.#context.ticks.now >= this.#staleTick
  }

  get #hasRequests(): boolean {
    return this.queue.length > 0 || !this.pending.isEmpty || !this.driver.rounds.isEmpty || !this.awaiting.isEmpty
  }

  get #isBusy(): boolean {
    if (this.#hasRequests || this.isStuck) return true
    if (!this.isLeader) return false
    return this.#pace.isActive(this.#lastReadMs) || this.#hasPendingReplicas || this.node.leadTransferee !== 0
  }

  /** Whether the peer has pending work, other than waiting for a member that lags or is damaged. */
  get hasOwnWork(): boolean {
    return (
      this.#hasRequests ||
      !this.hasRowsInPlace ||
      this.isDamaged ||
      this.#isPreparingTransfer ||
      this.isFreezing ||
      this.isMerging ||
      this.#isProbingVoters ||
      this.node.leadTransferee !== 0
    )
  }

  /** Restarts the Raft heartbeats of a quiet leader. Call `Timetable.plan` afterwards. */
  wake(): void {
    this.promises?.wake({ isUrgent: true })
  }

  tick(now: number): void {
    this.wake()
    this.#pace.tick(now, this.#hasStoreLease() ? -Infinity : this.#lastReadMs)
    this.driver.tick(this.isDamaged)
  }

  // --- writes -------------------------------------------------------------------------------------------------------

  /** Proposes the queued writes. During a leader transfer they wait: usually for milliseconds, at most for an election timeout. */
  proposeQueued(callbacks: (() => void)[]): void {
    if (this.isHandingOver && !this.isRemoved) return
    const { ledger, backlog, entryLimits } = this.#context
    if (this.isLiveLeader && backlog.delays(this)) return
    for (let bytes = 0; this.queue.length > 0 && bytes < entryLimits.proposeTurnBytes;) {
      const region = this.region
      if (!this.isLiveLeader || region === undefined) return this.#refuseQueue(callbacks)
      const { writes: taken, isConditional } = takeEntry(this.queue, entryLimits)
      const writes = withoutStale(this, taken, ledger, callbacks)
      if (writes.length === 0) continue
      this.proposalTracker?.note(writes)
      const isShortLived = this.node.lastIndex - this.node.unneededIndex <= storeLimits.withheldProposalsMax
      const data = encodeData({ writes, isConditional }, region.epoch, this.#context.ttlClock.nowMs(), isShortLived)
      bytes += data.length
      this.#count(data.length)
      backlog.onProposed(data.length)
      for (let at = 0; at < writes.length; at++) writes[at]!.records = emptyBytes
      if (this.node.propose(data) === 'ok') this.#track(writes, undefined)
      else failWrites(writes, this.dropReason(), ledger, callbacks)
    }
  }

  #count(bytes: number): void {
    this.#writtenBytes += bytes
    if (this.#writtenBytes < this.#context.config.regionSplitBytes / storeLimits.splitCheckShare) return
    this.#writtenBytes = 0
    this.#context.onGrown(this)
  }

  /**
   * Proposes plain records at once, bypassing the queue, so that no write that `tracker` has not seen can precede them.
   * @returns false if they were not proposed, in which case `write.done` does not run
   */
  proposeTracked(tracker: ProposalTracker, write: QueuedWrite): boolean {
    const { region } = this
    if (region === undefined || this.isRemoved || this.isMerging) return false
    if (!tracker.isGoodFor(this) || write.version !== region.epoch.version) return false
    const data = encodeData({ writes: [write], isConditional: false }, region.epoch, this.#context.ttlClock.nowMs())
    if (!this.#propose(() => this.node.propose(data), [write], undefined)) return false
    this.#context.ledger.begin(write)
    return true
  }

  /** @returns false if the leader is not accepting proposals */
  proposeAdmin(data: Uint8Array, done: AdminDone): boolean {
    return this.#propose(() => this.node.propose(data), [], done)
  }

  /** The index of the last split or PrepareMerge proposed here. Until it is applied, another region may own part of this range. */
  get shapeIndex(): LogIndex {
    return this.#shapeIndex
  }

  /** Proposes an admin entry that moves part or all of the range to another region, which would not know the floor. */
  proposeShape(data: Uint8Array, done: AdminDone): boolean {
    if (this.floorMs !== 0 || !this.proposeAdmin(data, done)) return false
    this.#shapeIndex = this.node.lastIndex
    return true
  }

  /** @returns false if the change cannot be proposed now, for example because another is pending or this peer does not lead */
  proposeMembers(changes: readonly MemberChange[]): boolean {
    const { region } = this
    if (region === undefined || !this.isLeader || this.isMerging) return false
    assert(!endsVoteOf(this.self, changes), 'a leader stays a voter, or the others could elect one during its lease')
    // A sole voter forgets its floor.
    if (this.floorMs !== 0 && votersKept(region, changes) < 2) return false
    const change = membersEntry(changes, region.epoch.confVer)
    if (this.node.confChangeRefusal(change) !== undefined) return false
    return this.#propose(() => this.node.proposeConfChange(change), [], undefined)
  }

  /** Proposes an empty entry, to see which peers acknowledge it. @returns its index, or undefined if proposals are not accepted */
  proposeMark(): LogIndex | undefined {
    return this.#propose(() => this.node.propose(emptyBytes), [], undefined) ? this.node.lastIndex : undefined
  }

  /** Whether a member has acknowledged `index`. Valid only on the leader. */
  hasEntry(id: PeerId, index: LogIndex): boolean {
    return id === this.peerId || this.node.matchOf(id) >= index
  }

  dropReason(): ServerError {
    if (!this.isLeader) return this.notLeader()
    const reason =
      this.node.leadTransferee !== 0 ? 'a leader transfer is in progress' : 'too many bytes are not committed yet'
    return { kind: 'ServerIsBusy', reason, backoffMs: 20 }
  }

  #propose(
    run: () => 'ok' | 'dropped' | 'refused',
    writes: readonly QueuedWrite[],
    admin: AdminDone | undefined,
  ): boolean {
    if (writes.length === 0) this.node.deferCommits(false)
    const before = this.node.lastIndex
    if (run() !== 'ok' || this.node.lastIndex !== before + 1) return false
    this.#track(writes, admin)
    return true
  }

  /** Registers the entry that was just proposed. */
  #track(writes: readonly QueuedWrite[], admin: AdminDone | undefined): void {
    const { lastIndex: index, term } = this.node
    this.pending.add({ index, term, proposedAtMs: this.driver.now(), writes, admin })
    for (let at = 0; at < writes.length; at++) writes[at]!.options.onProposed?.({ index, term })
  }

  #refuseQueue(callbacks: (() => void)[]): void {
    failWrites(this.queue.splice(0), this.notLeader(), this.#context.ledger, callbacks)
  }

  // --- reads --------------------------------------------------------------------------------------------------------

  noteRead(nowMs: number): void {
    this.#lastReadMs = nowMs
  }

  /** The index of the last CommitMerge or ingest. Until it is visible, some of its rows may be missing here, so reads wait. */
  get grownIndex(): LogIndex {
    return this.#grownIndex
  }
  holdReadsUntil(index: LogIndex): void {
    this.#grownIndex = index
  }

  /** The time below which an earlier leader may still serve reads; 0 once PD has passed it, or if this peer does not lead. */
  get floorMs(): number {
    return this.isLeader ? this.node.horizonMs : 0
  }

  /** Whether this peer leads, and its engine has every acknowledged write of the region unless a later leader exists. */
  get hasCurrentRows(): boolean {
    if (!this.isLeader || this.#state === undefined || this.isMerging) return false
    if (this.#state.visibleTerm !== this.node.term) return false
    if (this.#state.visibleIndex < Math.max(this.#shapeIndex, this.#grownIndex)) return false
    return true
  }

  /**
   * Whether this leader has a lease, by its own clock, under which it may read from its engine.
   * @param readMs  the time of the read's timestamp, if it has one
   */
  canReadLocally(readMs?: number): boolean {
    if (!this.hasCurrentRows) return false
    return this.driver.leadsAlone(this.#hasStoreLease(readMs) || this.isSoleVoter, readMs)
  }

  /**
   * Reports a committed entry to its proposer at once, unless an unapplied entry before it may change the epoch and so
   * invalidate it. In that case it is reported at apply (`PendingProposals.applied`).
   */
  onHandedOut(entry: Entry): void {
    if (endsEpoch(entry)) this.#epochEnds = entry.index
    else if (this.pending.isWatched && this.#epochEnds <= (this.#state?.appliedIndex ?? 0))
      this.pending.committed(entry)
  }

  /** Clears leader-only state, because this peer's proposals may be overwritten. */
  onDeposed(): void {
    this.driver.endLease()
    this.releasePromises()
    this.#shapeIndex = logIndex(0)
    this.#hasPendingReplicas = false
  }

  /** Renews the lease when an entry of this term commits: a quorum acknowledged a message sent after the entry was proposed. */
  onCommitted(index: LogIndex, entryTerm: Term): void {
    if (!this.isLeader || entryTerm !== this.node.term) return
    const sentAt = this.pending.proposedAt(index, entryTerm)
    if (sentAt !== undefined) this.driver.renewLease(entryTerm, sentAt)
  }

  // --- messages -----------------------------------------------------------------------------------------------------

  /** The time of each member's last message. */
  get lastContactMs(): ReadonlyMap<PeerId, number> {
    this.promises?.recordContacts()
    return this.#lastContactMs
  }
  /** Counts a member's silence from now on, as for one that has just joined. */
  noteAlive(id: PeerId, nowMs: number): void {
    this.#lastContactMs.set(id, Math.max(nowMs, this.#lastContactMs.get(id) ?? nowMs))
  }
  /** The other members that have reported damaged rows. */
  get damagedMembers(): ReadonlySet<PeerId> {
    return this.#damagedMembers ?? noIds
  }
  /** Recent senders that are not known members, so that responses can be routed before the region is known. */
  get nonMembers(): ReadonlyMap<PeerId, PeerRef> {
    return this.#nonMembers ?? noRefs
  }

  /** Steps a message from another store. @returns the reason if no correct peer could have sent it, in which case it has no effect */
  step(envelope: RaftEnvelope): string | undefined {
    const now = this.#context.env.clock.monotonicMs()
    const { from, message } = envelope
    const defect = this.node.receive(this.#hasLostLog(message) ? { ...message, commit: logIndex(0) } : message)
    if (defect !== undefined) return defect
    this.deferral.onMessage(message, !this.awaiting.isEmpty)
    const isDamaged = damagedRowsIn(message)
    if (isDamaged !== undefined) this.#onHealth(from.peerId, isDamaged)
    if (this.#member(from.peerId) !== undefined) this.#lastContactMs.set(from.peerId, now)
    else rememberNonMember((this.#nonMembers ??= new Map<PeerId, PeerRef>()), from, this.node.lead)
    if (message.type === MessageType.Append || message.type === MessageType.Heartbeat)
      this.#leaderContactTick = this.#context.ticks.now
    return undefined
  }

  /** Steps a steady message from a member, with fewer checks. @returns false if it needs `step` instead, and had no effect */
  // Hot path: measure changes with bench put --regions 100.
  stepSteady({ from, message }: RaftEnvelope, nowMs: number): boolean {
    if (this.#member(message.from)?.storeId !== from.storeId || !this.node.receiveSteady(message)) return false
    this.#lastContactMs.set(message.from, nowMs)
    this.deferral.onMessage(message, !this.awaiting.isEmpty)
    if (message.type === MessageType.Append) this.#leaderContactTick = this.#context.ticks.now
    return true
  }

  #onHealth(id: PeerId, isDamaged: boolean): void {
    if (isDamaged) (this.#damagedMembers ??= new Set()).add(id)
    else this.#damagedMembers?.delete(id)
  }

  /** Drops the state kept for former members after a membership change. */
  onMembers(): void {
    this.driver.forgetHorizon()
    const isMember = (id: PeerId): boolean => this.region?.peers.some(peer => peer.peerId === id) === true
    for (const id of this.#lastContactMs.keys()) if (!isMember(id)) this.#lastContactMs.delete(id)
    for (const id of this.damagedMembers) if (!isMember(id)) this.#damagedMembers?.delete(id)
    for (const id of this.nonMembers.keys()) if (isMember(id)) this.#nonMembers?.delete(id)
  }

  /**
   * Whether a heartbeat commits entries that this peer acknowledged but lost: recovery from an interrupted snapshot deletes the
   * log (recovery.ts). The leader will notice and send another snapshot.
   */
  #hasLostLog(message: Message): boolean {
    return this.#state === undefined && message.type === MessageType.Heartbeat && message.commit > this.node.lastIndex
  }

  /** Whether a member has sent a message within silentMsMax. The leader itself always counts. */
  isAlive(id: PeerId, nowMs: number, silentMsMax: number): boolean {
    return id === this.peerId || nowMs - (this.lastContactMs.get(id) ?? -Infinity) <= silentMsMax
  }

  /** Reports damaged rows in an outgoing heartbeat response. */
  withSignals(message: Message): Message {
    return this.isDamaged ? withDamagedRows(message) : message
  }

  isOn(storeId: StoreId, id: PeerId): boolean {
    return this.peerRef(id)?.storeId === storeId
  }
}

export const freshHardState: HardState = { term: term(0), vote: 0 as PeerId, commit: logIndex(0) }
